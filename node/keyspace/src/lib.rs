#![doc = include_str!("../README.md")]
#![deny(unsafe_code)]

mod access;
mod blocking;
mod call_state;
pub mod command;
mod commands;
mod compaction;
mod comparison;
mod compat;
mod ctx;
mod database;
mod databases;
mod defrag;
mod digest;
mod double;
mod effects;
mod encodings;
mod entry;
mod error_reply;
mod events;
mod eviction;
mod expiring_bytes;
mod expiry;
mod export;
pub mod extension;
mod field_expiry;
mod forecast;
mod hashing;
mod hidden;
mod hyperloglog;
mod idle_timers;
mod interest;
mod key_counts;
mod keyspace;
mod lazy_free;
mod long_double;
mod numbers;
mod options;
mod placement;
mod rdb;
mod reply_room;
mod room;
mod signals;
mod snapshot;
mod store;
mod table;
mod tables;
mod times;
mod tracking;
mod usage;
mod value;

pub use blocking::{Awaited, BlockOn, Blocking, NullReply};
#[doc(hidden)]
pub use commands::streams::idmpauto_id;
#[doc(hidden)]
pub use comparison::RangeCursor;
#[doc(hidden)]
pub use compat::*;
pub use ctx::Ctx;
pub use defrag::{Allocation, DefragCursor, DefragHint, DefragStats};
pub use effects::{Effects, ExpiredKey, Propagation};
pub use events::{EventClass, KeyEvent};
pub use eviction::{Eviction, EvictionPolicy};
pub use expiry::{CycleReport, ExpiredKeys};
pub use export::{ExportEncoding, ExportProgress, SlotExporter};
pub use extension::{Extension, Extensions};
pub use field_expiry::FieldCycleReport;
#[doc(hidden)]
pub use forecast::Forecast;
#[doc(hidden)]
pub use keyspace::inspect::{KeyInfo, QuicklistStats, StringInfo};
pub use keyspace::loading::Loaded;
pub use keyspace::migrate::DumpedValue;
#[doc(hidden)]
pub use keyspace::migrate_chunks::{ChunkCursor, NextChunk};
pub use keyspace::prefetch::HashedKey;
#[doc(hidden)]
pub use keyspace::prefetch::{KeyHashing, PrefetchAddress, PrefetchHint};
#[doc(hidden)]
pub use keyspace::reload::ReloadError;
pub use keyspace::{Keyspace, KeyspaceConfig, KeyspaceStats};
pub use lazy_free::LazyFreeQueue;
pub use options::Options;
#[doc(hidden)]
pub use rdb::{IncrementalDump, IncrementalRestore};
#[doc(hidden)]
pub use room::Shortage;
pub use signals::{Interest, KeyName};
pub use snapshot::{
    CommandWriter, SnapshotBusy, SnapshotOptions, SnapshotProgress, SnapshotWriter,
};
pub use store::{CallError, LoadError, Store, StoreEvent};
#[doc(hidden)]
pub use tracking::{TrackingClients, TrackingStats};

// The crates that appear in the public API, and their most used types.
pub use bytes::{self, Bytes};
pub use shoal_commands::{self, glob_matches};
pub use shoal_rdb::{self, RdbError, Writer, WriterConfig};
pub use shoal_resp::{self, Args, Frame, ReplyWriter, Version};
pub use shoal_slots::{self, Slot, SlotSet, UnixMillis};
