#![doc = include_str!("../README.md")]
#![deny(unsafe_code)]

mod audit;
mod blocking;
pub mod command;
mod commands;
mod compaction;
mod compat;
mod ctx;
mod database;
mod databases;
mod digest;
mod double;
mod effects;
mod encodings;
mod entry;
mod events;
mod eviction;
mod expiry;
mod extended;
mod field_expiry;
mod hashing;
mod hyperloglog;
mod inspect;
mod interest;
mod key_counts;
mod keyspace;
mod lazy_free;
mod numbers;
mod options;
mod parcel;
mod pieces;
mod prefetch;
mod refusal;
mod reload;
mod signals;
mod snapshot;
mod stored;
mod table;
mod text;
mod times;
mod tracking;
mod usage;
mod value;

pub use blocking::{Awaited, BlockOn, Blocking, NullReply};
pub use ctx::Ctx;
pub use effects::{Effects, ExpiredKey, Propagation};
pub use events::{EventClass, KeyEvent};
pub use eviction::{Eviction, EvictionPolicy};
pub use expiry::CycleReport;
pub use field_expiry::FieldCycleReport;
pub use inspect::{KeyFacts, NodeFacts, StringFacts};
pub use keyspace::{Keyspace, KeyspaceConfig, KeyspaceStats};
pub use lazy_free::Graveyard;
pub use options::Options;
pub use parcel::Parcel;
pub use pieces::{Piece, Pieces};
pub use prefetch::{KeyAhead, KnownKey};
pub use reload::ReloadError;
pub use shoal_commands::glob_matches;
pub use signals::{Interest, KeyName};
pub use snapshot::{
    CommandWriter, SnapshotBusy, SnapshotOptions, SnapshotProgress, SnapshotWriter,
};
pub use stored::{Loaded, Packing, Unpacking};
pub use tracking::{CopyCounts, Readers};
