//! Incremental writing of large values during a snapshot.
//!
//! The traversal queues each large value that it finds, and writes it in parts before it continues.
//! Modifying a queued value forces the rest of it to be written in one slow step. To avoid that,
//! the caller can [check](Snapshot::must_write_first) beforehand, and delay the command while the
//! value is written [next](Snapshot::prioritize). Other keys that are saved in the meantime go to a
//! [side buffer](super::Output) until the value is complete.

use super::Snapshot;
use crate::database::Database;
use crate::entry::Entry;
use crate::keyspace::Location;
use crate::stored::LargeValue;
use crate::table::Table;

/// A key with a large value that is queued to be written in parts.
#[derive(Debug)]
pub(super) struct Large {
    pub(super) db: usize,
    /// The table index, or `None` for the first of the detached tables.
    pub(super) table: Option<usize>,
    pub(super) hash: u64,
    pub(super) key: Box<[u8]>,
}

/// Size in bytes above which a write should wait for the snapshot. Smaller values take about 1 ms.
const HUGE: usize = 512 * 1024;

impl Snapshot {
    /// Returns `true` if the entry is not yet written, and is so large that a change should wait.
    pub(crate) fn must_write_first(&self, location: &Location, entry: &Entry) -> bool {
        let huge = LargeValue::large(entry).is_some() && entry.memory() > HUGE;
        huge && (self.position_of_large(location, entry).is_some()
            || entry.mark() != self.mark && self.is_ahead(location) && self.output.wants(entry))
    }

    /// Queues the entry to be written next, if [`Self::must_write_first`] is true.
    pub(crate) fn prioritize(&mut self, location: &Location, entry: &Entry) {
        if !self.must_write_first(location, entry)
            || self.position_of_large(location, entry).is_some()
        {
            return;
        }
        entry.set_mark(self.mark);
        // Insert after a value that is already partly written.
        let next = usize::from(self.output.is_open()).min(self.large.len());
        self.large.insert(
            next,
            Large {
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
            "no command removes a value that is being written"
        );
        if !entry.is_some_and(|entry| self.output.write_part(large.db, entry)) {
            self.large.pop_front();
            self.large_done += 1;
        }
        true
    }

    /// Writes the rest of a queued large value, because it is about to be modified.
    pub(super) fn finish_touched(&mut self, location: &Location, entry: &Entry) {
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

    /// Calls [`Self::finish`] for all queued values in a table.
    pub(super) fn finish_all_in(&mut self, db: usize, index: usize, table: &Table) {
        let here = |large: &Large| large.db == db && large.table == Some(index);
        while let Some(first) = self.large.iter().position(here) {
            let large = self.large.get(first);
            match large.and_then(|large| table.get(large.hash, &large.key)) {
                Some(entry) => self.finish(first, entry),
                None => drop(self.large.remove(first)),
            }
        }
    }
}
