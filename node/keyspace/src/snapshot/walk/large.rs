//! Large values on the way of a walk.
//!
//! The walk notes them in passing, and writes them in parts before it goes on. A command that touches one of them before it is
//! complete has the rest of it written first, in one go, which takes long. So it can be [asked](Snapshot::owes) before, and
//! the value be written [next](Snapshot::hurry) while a command that wants to touch it waits. What else is saved meanwhile waits [aside](super::Output) until the
//! value is complete.

use super::Snapshot;
use crate::database::Database;
use crate::entry::Entry;
use crate::keyspace::Place;
use crate::stored::Whole;
use crate::table::Table;

/// A key whose value is large: the walk has passed it, and writes it in parts before it goes on.
#[derive(Debug)]
pub(super) struct Large {
    pub(super) db: usize,
    /// The number of its table; `None`: the first one that was removed.
    pub(super) table: Option<usize>,
    pub(super) hash: u64,
    pub(super) key: Box<[u8]>,
}

/// The memory of a value, in bytes, that is worth waiting for. Less is written in a millisecond.
const HUGE: usize = 512 * 1024;

impl Snapshot {
    /// Whether an entry is so large that a change of it should wait until it is written, and is not written yet.
    pub(crate) fn owes(&self, place: &Place, entry: &Entry) -> bool {
        let huge = Whole::large(entry).is_some() && entry.memory() > HUGE;
        huge && (self.position_of_large(place, entry).is_some()
            || entry.mark() != self.mark && self.is_ahead(place) && self.output.wants(entry))
    }

    /// An entry that is owed is written next.
    pub(crate) fn hurry(&mut self, place: &Place, entry: &Entry) {
        if !self.owes(place, entry) || self.position_of_large(place, entry).is_some() {
            return;
        }
        entry.set_mark(self.mark);
        // Behind the one that is begun.
        let next = usize::from(self.output.is_open()).min(self.large.len());
        self.large.insert(
            next,
            Large {
                db: self.original(place.db),
                table: Some(place.table),
                hash: place.hash,
                key: entry.key().into(),
            },
        );
    }

    /// A part of a large value. False if there is none.
    pub(super) fn step_large(&mut self, databases: &[Database]) -> bool {
        let Some(large) = self.large.front() else {
            return false;
        };
        let table = match large.table {
            Some(table) => {
                let home = self
                    .homes
                    .get(large.db)
                    .and_then(|&home| databases.get(home));
                home.and_then(|database| database.table(table))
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

    /// A large value must not be changed before all of it is written.
    pub(super) fn finish_touched(&mut self, place: &Place, entry: &Entry) {
        if let Some(touched) = self.position_of_large(place, entry) {
            self.finish(touched, entry);
        }
    }

    fn position_of_large(&self, place: &Place, entry: &Entry) -> Option<usize> {
        if self.large.is_empty() {
            return None;
        }
        let (db, table) = (self.original(place.db), Some(place.table));
        self.large.iter().position(|large| {
            (large.hash, large.db, large.table) == (place.hash, db, table)
                && *large.key == *entry.key()
        })
    }

    /// Writes all that is missing of one of the large values.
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

    /// As `finish`, for all that are in a table.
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
