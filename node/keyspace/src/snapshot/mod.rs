//! Point-in-time snapshots without a fork.
//!
//! A snapshot has exactly the keys and values of the moment when it began, whatever is written meanwhile. It is
//! written a bounded piece at a time by [a walk](walk) over everything. What is about to change before the walk has
//! come by is written first; [`Databases`](crate::databases::Databases), through which every change goes, sees to that.

mod commands;
mod marks;
mod output;
mod walk;
mod writer;

pub use commands::CommandWriter;
pub use writer::SnapshotWriter;

pub(crate) use marks::Marks;
pub(crate) use output::Output;
pub(crate) use walk::Snapshot;

use shoal_slots::UnixMillis;

use crate::keyspace::{Access, Keyspace};

/// The bytes of old values after which a batch of expiry or eviction stops.
const BATCH_MAX: usize = 1024 * 1024;

/// What is written of the keys.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SnapshotOptions {
    /// The moment of the snapshot.
    pub now: UnixMillis,
    /// How recently or often a key was used too, as a server with an eviction policy does. Only RDB has a place
    /// for that.
    pub with_usage: bool,
    /// Keys that were past their time at that moment too, as the reference server does: a reader that loads them decides.
    pub keep_expired: bool,
}

impl SnapshotOptions {
    /// All keys, nothing of their use.
    #[must_use]
    pub const fn new(now: UnixMillis) -> Self {
        Self {
            now,
            with_usage: false,
            keep_expired: true,
        }
    }
}

/// A snapshot cannot begin, because another one has not ended.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("a snapshot is in progress")]
pub struct SnapshotBusy;

/// How far a snapshot is.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct SnapshotProgress {
    /// Keys that are written.
    pub done: u64,
    /// Keys that there were when it began.
    pub total: u64,
}

impl Keyspace {
    /// Begins a snapshot of all databases as they are now.
    ///
    /// # Errors
    /// [`SnapshotBusy`]: one at a time.
    pub fn begin_snapshot(
        &mut self,
        writer: SnapshotWriter,
        options: SnapshotOptions,
    ) -> Result<(), SnapshotBusy> {
        if self.databases.snapshot().is_some() {
            return Err(SnapshotBusy);
        }
        let (keyspace, hasher) = (&self.options, self.hasher.clone());
        self.databases.begin(|databases, mark| {
            let output = Output::new(writer, options, keyspace, databases);
            Snapshot::new(output, databases.len(), mark, hasher)
        });
        Ok(())
    }

    /// Writes about `budget` bytes more. Returns whether there is more to write.
    pub fn advance_snapshot(&mut self, now: UnixMillis, budget: usize) -> bool {
        let Some((snapshot, databases)) = self.databases.snapshot_mut() else {
            return false;
        };
        snapshot.advance(databases, now, budget, &mut self.graveyard)
    }

    /// How many bytes wait to be taken. Writes that save old values add to them too.
    #[must_use]
    pub fn snapshot_buffered(&self) -> usize {
        let snapshot = self.databases.snapshot();
        snapshot.map_or(0, |snapshot| snapshot.output().buffered())
    }

    /// The memory that a snapshot holds because of what happened since it began: what is written and not yet taken, old
    /// values above all, and tables that were removed and are still to be written. In bytes.
    #[must_use]
    pub fn snapshot_memory(&self) -> usize {
        self.databases.snapshot().map_or(0, Snapshot::memory)
    }

    /// Returns the part of [`Self::snapshot_memory`] that belongs to removed tables, in bytes.
    #[must_use]
    pub fn snapshot_flushed_memory(&self) -> usize {
        self.databases
            .snapshot()
            .map_or(0, Snapshot::detached_bytes)
    }

    /// Returns a value of [`Self::snapshot_memory`] at which a batch of deletions should stop, so
    /// that the caller can take the old values before more are serialized.
    #[must_use]
    pub fn snapshot_batch_limit(&self) -> usize {
        self.snapshot_memory() + BATCH_MAX
    }

    /// Takes what was written since the last time.
    #[must_use]
    pub fn take_snapshot_bytes(&mut self) -> Vec<u8> {
        let snapshot = self.databases.snapshot_mut();
        snapshot.map_or_else(Vec::new, |(snapshot, _)| snapshot.output_mut().take())
    }

    /// Ends a snapshot of which everything is written: gives the bytes that were not taken before, the end and
    /// the checksum of the file included. `None` if there is no such snapshot.
    #[must_use]
    pub fn finish_snapshot(&mut self) -> Option<Vec<u8>> {
        self.databases.snapshot().filter(|all| all.is_complete())?;
        Some(self.databases.end()?.into_output().finish())
    }

    /// Whether a change of this key would have to write a huge value into the snapshot first, at once. Better it waits, and
    /// [the value is written next](Self::hurry_snapshot).
    #[must_use]
    pub fn is_owed_to_snapshot(&self, db: usize, key: &[u8], now: UnixMillis) -> bool {
        let place = self.locate(Access::plain(db, now), key);
        let entry = self.databases.entry(place);
        let snapshot = self.databases.snapshot();
        snapshot
            .zip(entry)
            .is_some_and(|(snapshot, entry)| snapshot.owes(&place, entry))
    }

    /// If a key is [owed](Self::is_owed_to_snapshot), it is written next, in parts.
    pub fn hurry_snapshot(&mut self, db: usize, key: &[u8], now: UnixMillis) {
        let place = self.locate(Access::plain(db, now), key);
        self.databases.hurry(place);
    }

    /// How many large values the snapshot has written: when it grows, those who wait for one may try again.
    #[must_use]
    pub fn snapshot_large_done(&self) -> u64 {
        self.databases.snapshot().map_or(0, Snapshot::large_done)
    }

    /// Gives up the snapshot, if there is one.
    pub fn abort_snapshot(&mut self) {
        if let Some(mut snapshot) = self.databases.end() {
            snapshot.bury(&mut self.graveyard);
        }
    }

    /// How far the snapshot is; `None` if there is none.
    #[must_use]
    pub fn snapshot_progress(&self) -> Option<SnapshotProgress> {
        let snapshot = self.databases.snapshot();
        snapshot.map(|snapshot| snapshot.output().progress)
    }
}
