//! Point-in-time snapshots without a fork.
//!
//! A snapshot contains exactly the keys and values that existed when it began. A [traversal](walk)
//! of the keyspace writes them in bounded steps.
//!
//! Commands may change keys in the meantime. Every change goes through
//! [`Databases`](crate::databases::Databases). If the traversal has not reached the key yet,
//! `Databases` writes the old value to the snapshot before making the change.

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

use crate::access::Access;
use crate::keyspace::Keyspace;

/// Maximum number of bytes that one batch of expiry or eviction may add to the snapshot's buffer.
/// During a snapshot, deleting a key first serializes its old value.
const BATCH_MAX: usize = 1024 * 1024;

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

impl Keyspace {
    /// Begins a snapshot of the current contents of all databases.
    ///
    /// # Errors
    /// Returns [`SnapshotBusy`] if a snapshot is already in progress.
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

    /// Writes about `budget` more bytes of the snapshot. Returns `true` if more remain.
    pub fn advance_snapshot(&mut self, now: UnixMillis, budget: usize) -> bool {
        let Some((snapshot, databases)) = self.databases.snapshot_mut() else {
            return false;
        };
        snapshot.advance(databases, now, budget, &mut self.lazy_free_queue)
    }

    /// Returns the number of snapshot bytes that are ready to be taken. This includes the old
    /// values that were serialized because commands changed them.
    #[must_use]
    pub fn snapshot_buffered(&self) -> usize {
        let snapshot = self.databases.snapshot();
        snapshot.map_or(0, |snapshot| snapshot.output().buffered())
    }

    /// Returns the extra memory that the snapshot holds, in bytes. This includes:
    ///
    /// - its buffered output, which is mostly old values of changed keys, and
    /// - the flushed databases, dropped slots and deleted huge values that it has yet to write.
    #[must_use]
    pub fn snapshot_memory(&self) -> usize {
        self.databases.snapshot().map_or(0, Snapshot::memory)
    }

    /// Returns the bytes used by flushed databases, dropped slots and deleted huge values that
    /// cannot be freed yet, because the snapshot still has to write them.
    /// [`Self::snapshot_memory`] includes this amount.
    #[must_use]
    pub fn snapshot_flushed_memory(&self) -> usize {
        self.databases
            .snapshot()
            .map_or(0, Snapshot::detached_bytes)
    }

    /// Returns a memory limit for a batch of deletions. Call this when the batch starts, and end
    /// the batch when [`Self::snapshot_memory`] exceeds the result.
    ///
    /// During a snapshot, each deletion may serialize the old value into the snapshot's buffer.
    /// Ending the batch lets the caller drain that buffer before it grows further.
    #[must_use]
    pub fn snapshot_batch_limit(&self) -> usize {
        self.snapshot_memory() + BATCH_MAX
    }

    /// Returns the buffered snapshot bytes and clears the buffer.
    #[must_use]
    pub fn take_snapshot_bytes(&mut self) -> Vec<u8> {
        let snapshot = self.databases.snapshot_mut();
        snapshot.map_or_else(Vec::new, |(snapshot, _)| snapshot.output_mut().take())
    }

    /// Ends a complete snapshot and returns its remaining bytes, including the file's trailer and
    /// checksum. Returns `None` if there is no snapshot or it is incomplete.
    #[must_use]
    pub fn finish_snapshot(&mut self) -> Option<Vec<u8>> {
        self.databases.snapshot().filter(|all| all.is_complete())?;
        Some(self.databases.end()?.into_output().finish())
    }

    /// Returns `true` if `key` has a huge value that the snapshot has not finished writing.
    ///
    /// Modifying the key now would serialize the value in one slow step. The caller should instead
    /// delay the command and call [`Self::prioritize_in_snapshot`].
    #[must_use]
    pub fn must_wait_for_snapshot(&self, db: usize, key: &[u8], now: UnixMillis) -> bool {
        let location = self.locate(Access::plain(db, now), key);
        self.databases.must_write_first(location)
    }

    /// Makes the snapshot write `key` next, incrementally, so that a command that is waiting to
    /// modify the key can run soon. Does nothing unless [`Self::must_wait_for_snapshot`] returns
    /// `true`.
    pub fn prioritize_in_snapshot(&mut self, db: usize, key: &[u8], now: UnixMillis) {
        let location = self.locate(Access::plain(db, now), key);
        self.databases.prioritize(location);
    }

    /// Returns a counter that increases whenever the snapshot has written or taken over a large
    /// value. Then retry the commands that were delayed because of [`Self::must_wait_for_snapshot`].
    #[must_use]
    pub fn snapshot_large_values_written(&self) -> u64 {
        self.databases.snapshot().map_or(0, Snapshot::large_done)
    }

    /// Aborts the snapshot in progress, if any.
    pub fn abort_snapshot(&mut self) {
        if let Some(mut snapshot) = self.databases.end() {
            snapshot.release_tables(&mut self.lazy_free_queue);
        }
    }

    /// Returns the progress of the snapshot, or `None` if there is no snapshot.
    #[must_use]
    pub fn snapshot_progress(&self) -> Option<SnapshotProgress> {
        let snapshot = self.databases.snapshot();
        snapshot.map(|snapshot| snapshot.output().progress)
    }
}
