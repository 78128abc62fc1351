//! Point-in-time snapshots without a fork.
//!
//! A snapshot contains exactly the keys and values that existed when it began. A [traversal](walk)
//! of the keyspace writes them in bounded steps.
//!
//! Commands may change keys in the meantime. Every change goes through
//! [`Databases`](crate::databases::Databases). If the traversal has not reached the key yet,
//! `Databases` writes the old value to the snapshot before making the change. Of a huge list or
//! stream, the snapshot [keeps only the changed parts](queues).

mod commands;
mod marks;
mod output;
mod queues;
mod walk;
mod writer;

pub use commands::CommandWriter;
pub use writer::SnapshotWriter;

pub(crate) use marks::Marks;
pub(crate) use output::Output;
pub(crate) use walk::Snapshot;

use shoal_slots::UnixMillis;

/// Options that select the contents of a snapshot.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SnapshotOptions {
    /// The time of the snapshot.
    pub now: UnixMillis,
    /// Whether to include the LRU or LFU data of each key, as a server with an eviction policy
    /// does. Applies to RDB only.
    pub with_usage: bool,
    /// Whether to include keys that had already expired, as Redis does. The loader then decides
    /// whether to keep them.
    pub keep_expired: bool,
}

impl SnapshotOptions {
    /// Returns options that include all keys, without LRU or LFU data.
    #[must_use]
    pub const fn new(now: UnixMillis) -> Self {
        Self {
            now,
            with_usage: false,
            keep_expired: true,
        }
    }
}

/// The error for starting a snapshot while another one is in progress.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("a snapshot is in progress")]
pub struct SnapshotBusy;

/// The progress of a snapshot.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct SnapshotProgress {
    /// Number of keys written so far.
    pub done: u64,
    /// Number of keys when the snapshot began.
    pub total: u64,
}
