#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![no_std]
extern crate alloc;
#[cfg(test)]
extern crate std;

mod checksum;
mod compat;
mod form;
mod item;
mod manifest;
mod names;
mod reader;
mod writer;

pub use checksum::AofChecksum;
#[doc(hidden)]
pub use compat::*;
pub use form::{BaseFormat, FileFormat};
pub use item::{
    AofEntry, AofError, AofErrorKind, TransactionPosition, TruncatedAof, TruncationKind,
};
pub use manifest::{FileInfo, FileKind, Fingerprint, Manifest, ManifestError, ManifestErrorKind};
pub use names::Names;
pub use reader::{AofLimits, AofReader};
pub use writer::{AofWriter, write_timestamp};

// The crates that appear in the public API, and their most used types.
pub use shoal_resp::{self, Args, RequestError};
pub use shoal_slots::{self, UnixMillis};
