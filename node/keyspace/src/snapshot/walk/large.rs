//! Incremental writing of large values during a snapshot.
//!
//! The snapshot queues each large value that its traversal finds. It writes the value in parts
//! before the traversal continues.
//!
//! If a command modifies a queued value, the rest of the value must first be written in one slow
//! step. The caller can avoid that stall:
//!
//! 1. Check the key with [`Snapshot::must_write_first`].
//! 2. Call [`Snapshot::prioritize`] to have the value written next.
//! 3. Delay the command until the value is written.
//!
//! Other keys that must be saved while a value is partly written go to a [side
//! buffer](super::Output) until the value is complete.

use super::Snapshot;
use crate::database::Database;
use crate::entry::Entry;
use crate::keyspace::Location;
use crate::rdb::LargeValue;
use crate::table::Table;

/// A key with a large value that is queued to be written in parts.
#[derive(Debug)]
pub(super) struct QueuedValue {
    pub(super) db: usize,
    /// The index of the key's hash table within its database. `None` means that the table was
    /// removed, as by `FLUSHDB`. The key is then in the first table of `Snapshot::detached`.
    pub(super) table: Option<usize>,
    pub(super) hash: u64,
    pub(super) key: Box<[u8]>,
}

/// Size in bytes above which a value is too large to serialize in one step. A command that modifies
/// such a value should wait until the snapshot has written it. Serializing a smaller value takes at
/// most about 1 ms.
const HUGE: usize = 512 * 1024;

impl Snapshot {
    /// Returns `true` if a command that modifies `entry` should be delayed. That is the case if the
    /// value is larger than [`HUGE`] and the snapshot has not finished writing it.
    pub(crate) fn must_write_first(&self, location: &Location, entry: &Entry) -> bool {
        let huge = LargeValue::large(entry).is_some() && entry.memory() > HUGE;
        huge && (self.position_of_large(location, entry).is_some()
            || entry.mark() != self.mark && self.is_ahead(location) && self.output.includes(entry))
    }

    /// Queues a large value for the snapshot to write next, because a command is waiting to modify
    /// it. Does nothing if [`Self::must_write_first`] is false or the value is already queued.
    pub(crate) fn prioritize(&mut self, location: &Location, entry: &Entry) {
        if !self.must_write_first(location, entry)
            || self.position_of_large(location, entry).is_some()
        {
            return;
        }
        entry.set_mark(self.mark);
        // Insert at the front of the queue. If the value at the front is partly written, insert
        // behind it instead, because that value must be finished first.
        let next = usize::from(self.output.is_open()).min(self.large.len());
        self.large.insert(
            next,
            QueuedValue {
                db: self.original(location.db),
                table: Some(location.table),
                hash: location.hash,
                key: entry.key().into(),
            },
        );
    }

    /// Writes a part of the first queued large value. Returns `false` if the queue is empty.
    pub(super) fn step_large(&mut self, databases: &[Database]) -> bool {
        let Some(large) = self.large.front() else {
            return false;
        };
        let table = match large.table {
            Some(table) => {
                let current = self
                    .current_dbs
                    .get(large.db)
                    .and_then(|&current| databases.get(current));
                current.and_then(|database| database.table(table))
            }
            None => self.detached.front().map(|kept| &kept.table),
        };
        let entry = table.and_then(|table| table.get(large.hash, &large.key));
        debug_assert!(
            entry.is_some(),
            "a value was removed while it was queued for the snapshot"
        );
        if !entry.is_some_and(|entry| self.output.write_part(large.db, entry)) {
            self.large.pop_front();
            self.large_done += 1;
        }
        true
    }

    /// Writes the rest of a queued large value, because it is about to be modified.
    pub(super) fn finish_before_change(&mut self, location: &Location, entry: &Entry) {
        if let Some(touched) = self.position_of_large(location, entry) {
            self.finish(touched, entry);
        }
    }

    fn position_of_large(&self, location: &Location, entry: &Entry) -> Option<usize> {
        if self.large.is_empty() {
            return None;
        }
        let (db, table) = (self.original(location.db), Some(location.table));
        self.large.iter().position(|large| {
            (large.hash, large.db, large.table) == (location.hash, db, table)
                && *large.key == *entry.key()
        })
    }

    /// Dequeues the large value at `index` and writes the rest of it.
    fn finish(&mut self, index: usize, entry: &Entry) {
        let Some(large) = self.large.remove(index) else {
            return;
        };
        if index == 0 && self.output.is_open() {
            while self.output.write_part(large.db, entry) {}
        } else {
            self.output.write(large.db, entry);
        }
    }

    /// Finishes writing all queued large values of `table`. Called when the table is removed from
    /// its database.
    pub(super) fn finish_all_in(&mut self, db: usize, index: usize, table: &Table) {
        let here = |large: &QueuedValue| large.db == db && large.table == Some(index);
        while let Some(first) = self.large.iter().position(here) {
            let large = self.large.get(first);
            match large.and_then(|large| table.get(large.hash, &large.key)) {
                Some(entry) => self.finish(first, entry),
                None => drop(self.large.remove(first)),
            }
        }
    }
}
