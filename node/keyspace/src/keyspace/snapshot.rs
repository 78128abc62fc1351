//! The control of a [snapshot](crate::snapshot).

use shoal_slots::UnixMillis;

use super::Keyspace;
use crate::access::{Access, Location};
use crate::entry::{Entry, Payload};
use crate::snapshot::{
    Output, Snapshot, SnapshotBusy, SnapshotOptions, SnapshotProgress, SnapshotWriter,
};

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
        if self.tables.databases().snapshot().is_some() {
            return Err(SnapshotBusy);
        }
        let (keyspace, hasher) = (&self.options, self.hasher().clone());
        self.tables.for_maintenance().0.begin(|databases, mark| {
            let output = Output::new(writer, options, keyspace, databases);
            Snapshot::new(output, databases.len(), mark, hasher)
        });
        Ok(())
    }

    /// Writes about `budget` more bytes of the snapshot. Returns `true` if more remain.
    pub fn advance_snapshot(&mut self, now: UnixMillis, budget: usize) -> bool {
        let (databases, queue) = self.tables.for_maintenance();
        let Some((snapshot, databases)) = databases.snapshot_mut() else {
            return false;
        };
        snapshot.advance(databases, now, budget, queue)
    }

    /// Returns the number of snapshot bytes that are ready to be taken. This includes the old
    /// values that were serialized because commands changed them.
    #[must_use]
    pub fn snapshot_buffered(&self) -> usize {
        let snapshot = self.tables.databases().snapshot();
        snapshot.map_or(0, |snapshot| snapshot.output().buffered())
    }

    /// Returns the extra memory that the snapshot holds, in bytes. This includes:
    ///
    /// - its buffered output, which is mostly old values of changed keys, and
    /// - the flushed databases, dropped slots, deleted huge values and old parts of huge lists and
    ///   streams that it has yet to write.
    #[must_use]
    pub fn snapshot_memory(&self) -> usize {
        self.tables.databases().snapshot_memory()
    }

    /// Returns the buffered snapshot bytes and clears the buffer.
    #[must_use]
    pub fn take_snapshot_bytes(&mut self) -> Vec<u8> {
        let snapshot = self.tables.for_maintenance().0.snapshot_mut();
        snapshot.map_or_else(Vec::new, |(snapshot, _)| snapshot.output_mut().take())
    }

    /// Ends a complete snapshot and returns its remaining bytes, including the file's trailer and
    /// checksum. Returns `None` if there is no snapshot or it is incomplete.
    #[must_use]
    pub fn finish_snapshot(&mut self) -> Option<Vec<u8>> {
        self.tables
            .databases()
            .snapshot()
            .filter(|all| all.is_complete())?;
        Some(
            self.tables
                .for_maintenance()
                .0
                .end()?
                .into_output()
                .finish(),
        )
    }

    /// Aborts the snapshot in progress, if any.
    pub fn abort_snapshot(&mut self) {
        if let Some(mut snapshot) = self.tables.for_maintenance().0.end() {
            snapshot.release_tables(self.lazy_free_queue_mut());
        }
    }

    /// Returns the progress of the snapshot, or `None` if there is no snapshot.
    #[must_use]
    pub fn snapshot_progress(&self) -> Option<SnapshotProgress> {
        let snapshot = self.tables.databases().snapshot();
        snapshot.map(|snapshot| snapshot.output().progress)
    }

    /// Prepares to replace the value at `location`, and returns the key's new location.
    #[inline]
    pub(crate) fn before_overwrite(&mut self, location: Location) -> Location {
        if self.tables.databases().snapshot_takes_over(location) {
            return self.give_to_snapshot(location).unwrap_or(location);
        }
        location
    }

    /// Moves a value to the snapshot, and leaves an empty string in its place.
    #[cold]
    fn give_to_snapshot(&mut self, location: Location) -> Option<Location> {
        let old = self.entry(location)?;
        let key = old.key().to_vec();
        let empty = Entry::new(&key, Payload::Bytes(&[]), old.expiry());
        empty.set_clock(old.clock());
        self.delete(location);
        let position = None;
        self.insert_with_clock(
            Location {
                position,
                ..location
            },
            empty,
        );
        Some((self.tables).locate_in(location.db, location.table, location.hash, &key))
    }
}

#[doc(hidden)]
impl Keyspace {
    /// Returns the bytes used by flushed databases, dropped slots, deleted huge values and old
    /// parts of huge lists and streams. They cannot be freed until the snapshot has written them.
    /// [`Self::snapshot_memory`] includes this amount.
    #[must_use]
    pub fn snapshot_flushed_memory(&self) -> usize {
        self.tables
            .databases()
            .snapshot()
            .map_or(0, Snapshot::detached_bytes)
    }

    /// Limits the memory of the snapshot until the next call. Both sizes are in bytes.
    ///
    /// Writes may serialize or copy `room` more bytes. If a write to a huge value needs more, it
    /// becomes the [obstacle](Self::snapshot_obstacle). Huge lists and streams are written before
    /// other keys while their old parts exceed `queues_max`.
    pub fn limit_snapshot(&mut self, room: usize, queues_max: usize) {
        if let Some((snapshot, _)) = self.tables.for_maintenance().0.snapshot_mut() {
            snapshot.limit(room, queues_max);
        }
    }

    /// Returns the database and the key of a write whose old value the snapshot could not keep.
    /// The snapshot then makes no more progress, and the caller must abort it.
    #[must_use]
    #[inline]
    pub fn snapshot_obstacle(&self) -> Option<(usize, &[u8])> {
        self.tables.databases().snapshot()?.obstacle()
    }

    /// Returns a memory limit for a batch of deletions. Call this when the batch starts, and end
    /// the batch when [`Self::snapshot_memory`] exceeds the result.
    ///
    /// During a snapshot, each deletion may serialize the old value into the snapshot's buffer.
    /// Ending the batch lets the caller drain that buffer before it grows further.
    #[must_use]
    pub fn snapshot_batch_limit(&self) -> usize {
        self.tables.databases().snapshot_batch_limit()
    }

    /// Returns `true` if `key` has a huge value that the snapshot has not finished writing. Huge
    /// lists and streams never have to wait.
    ///
    /// Modifying the key now would serialize the value in one slow step. The caller should instead
    /// delay the command and call [`Self::prioritize_in_snapshot`].
    #[must_use]
    pub fn must_wait_for_snapshot(&self, db: usize, key: &[u8], now: UnixMillis) -> bool {
        let location = self.locate(Access::plain(db, now), key);
        self.tables.databases().must_write_first(location)
    }

    /// Makes the snapshot write `key` next, incrementally, so that a command that is waiting to
    /// modify the key can run soon. Does nothing unless [`Self::must_wait_for_snapshot`] returns
    /// `true`.
    pub fn prioritize_in_snapshot(&mut self, db: usize, key: &[u8], now: UnixMillis) {
        let location = self.locate(Access::plain(db, now), key);
        self.tables.for_maintenance().0.prioritize(location);
    }

    /// Returns a counter that increases whenever the snapshot has written or taken over a large
    /// value. Then retry the commands that were delayed because of
    /// [`Self::must_wait_for_snapshot`].
    #[must_use]
    pub fn snapshot_large_values_written(&self) -> u64 {
        self.tables
            .databases()
            .snapshot()
            .map_or(0, Snapshot::large_done)
    }
}
