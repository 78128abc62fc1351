#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![no_std]
extern crate alloc;
#[cfg(any(test, feature = "std"))]
extern crate std;

mod assembly;
mod blob;
mod check;
mod compare;
mod compat;
mod crc64;
mod cursor;
pub mod dump;
pub mod dump_functions;
mod encode;
mod error;
mod header;
mod input;
pub mod intset;
mod item;
#[cfg(feature = "std")]
mod item_iter;
pub mod listpack;
mod long_string;
pub mod lzf;
mod module;
mod module_parts;
mod parts;
#[cfg(feature = "serde")]
pub mod readable;
mod reader;
mod record;
pub mod score;
mod skip;
mod stream;
pub mod stream_node;
mod string_assembly;
mod string_parts;
mod template;
mod types;
mod value;
mod value_writer;
mod writer;
mod ziplist;
mod zipmap;

#[doc(hidden)]
pub use compat::root::*;
pub use crc64::Crc64;
pub use error::{DamagedValue, RdbError, RdbErrorKind, StreamError, VersionTooOld};
pub use header::{Family, Header, VersionCheck};
pub use item::{Attributes, Checksum, Item, Limits};
#[cfg(feature = "std")]
pub use item_iter::ItemIter;
pub use module::{ModuleName, ModuleReadError, ModuleReader, ModuleValue, ModuleWriter};
pub use module_parts::ModuleParts;
pub use reader::{Reader, SlotImport};
pub use stream::extended::{ExtendedStream, StreamIdempotency, StreamProducer};
pub use stream::writer::{StreamMetadata, StreamWriter};
pub use stream::{
    ParseStreamIdError, PendingEntry, Stream, StreamConsumer, StreamGroup, StreamId, StreamNode,
};
pub use string_parts::StringParts;
pub use types::{VERSION_MAX, VERSION_WITH_FIELD_TTLS, ValueType};
pub use value::{FieldWithTtl, ListNode, Value};
pub use value_writer::{CollectionWriter, ValueWriter};
pub use writer::{Writer, WriterConfig};
pub use ziplist::ZiplistError;
pub use zipmap::ZipmapError;

// The crates that appear in the public API, and their most used types.
pub use bytes::{self, Bytes};
