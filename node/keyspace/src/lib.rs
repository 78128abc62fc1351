#![doc = include_str!("../README.md")]
#![deny(unsafe_code)]

mod ahead;
mod attention;
mod audit;
mod blocking;
mod census;
pub mod command;
mod commands;
mod compaction;
mod compat;
mod copies;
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
mod graveyard;
mod hashing;
mod hyperloglog;
mod inspect;
mod keyspace;
mod numbers;
mod options;
mod parcel;
mod pieces;
mod refusal;
mod reload;
mod signals;
mod snapshot;
mod stored;
mod table;
mod text;
mod times;
mod usage;
mod value;

pub use ahead::{KeyAhead, KnownKey};
pub use blocking::{Awaited, BlockOn, Blocking, NullReply};
pub use copies::{CopyCounts, Readers};
pub use ctx::Ctx;
pub use effects::{Effects, ExpiredKey, Propagation};
pub use events::{EventClass, KeyEvent};
pub use eviction::{Eviction, EvictionPolicy};
pub use expiry::CycleReport;
pub use field_expiry::FieldCycleReport;
pub use graveyard::Graveyard;
pub use inspect::{KeyFacts, NodeFacts, StringFacts};
pub use keyspace::{Keyspace, KeyspaceConfig, KeyspaceStats};
pub use options::Options;
pub use parcel::Parcel;
pub use pieces::{Piece, Pieces};
pub use reload::ReloadError;
pub use shoal_commands::glob_matches;
pub use signals::{Interest, KeyName};
pub use snapshot::{
    CommandWriter, SnapshotBusy, SnapshotOptions, SnapshotProgress, SnapshotWriter,
};
pub use stored::{Loaded, Packing, Unpacking};
