//! A snapshot in the making: the walk over all tables, and what is saved ahead of it because it is about to change.
//!
//! The walk goes through the databases, their tables, and the entries of a table in the order of their hashes. So
//! one comparison tells whether it has passed a place. What is behind it does not concern it any more. Ahead of it:
//!
//! * an entry is written before it is changed or removed, and marked; the walk passes over it;
//! * an entry that is added is marked;
//! * a whole table that is removed stays here until the walk has been through it.

mod large;

use std::collections::VecDeque;

use shoal_slots::UnixMillis;

use super::marks;
use super::output::Output;
use crate::database::Database;
use crate::entry::Entry;
use crate::graveyard::Graveyard;
use crate::hashing::KeyHasher;
use crate::keyspace::Place;
use crate::stored::Whole;
use crate::table::{self, END, Table};
use large::Large;

/// What a step of the walk costs besides the bytes that it writes: it may find nothing to write.
const STEP_COST: usize = 32;

/// Where the walk is: everything before has been taken. Databases have the numbers that they had in the beginning.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct Cursor {
    db: usize,
    table: usize,
    position: u64,
}

/// A table that was removed before the walk was through with it.
#[derive(Debug)]
struct Detached {
    db: usize,
    table: Table,
    position: u64,
}

/// A snapshot that is being made.
#[derive(Debug)]
pub(crate) struct Snapshot {
    output: Output,
    /// What marks an entry that need not be written.
    mark: u8,
    /// How keys are hashed in these tables, even after they were replaced by others.
    hasher: KeyHasher,
    cursor: Cursor,
    detached: VecDeque<Detached>,
    /// The memory of these, in bytes.
    detached_bytes: usize,
    /// Keys that the last step came by. The first one may be open.
    large: VecDeque<Large>,
    /// How many of them are written.
    large_done: u64,
    /// Where the databases are now that had these numbers in the beginning.
    homes: Vec<usize>,
    complete: bool,
}

impl Snapshot {
    pub(super) fn new(output: Output, databases: usize, mark: u8, hasher: KeyHasher) -> Self {
        Self {
            output,
            mark,
            hasher,
            cursor: Cursor {
                db: 0,
                table: 0,
                position: 0,
            },
            detached: VecDeque::new(),
            detached_bytes: 0,
            large: VecDeque::new(),
            large_done: 0,
            homes: (0..databases).collect(),
            complete: false,
        }
    }

    pub(super) const fn output(&self) -> &Output {
        &self.output
    }

    pub(super) fn into_output(self) -> Output {
        self.output
    }

    pub(super) const fn output_mut(&mut self) -> &mut Output {
        &mut self.output
    }

    /// See [`Keyspace::snapshot_memory`](crate::Keyspace::snapshot_memory).
    pub(super) fn memory(&self) -> usize {
        self.output.memory() + self.detached_bytes
    }

    pub(super) const fn detached_bytes(&self) -> usize {
        self.detached_bytes
    }

    /// How many large values were written.
    pub(super) const fn large_done(&self) -> u64 {
        self.large_done
    }

    /// Whether everything is written.
    pub(crate) const fn is_complete(&self) -> bool {
        self.complete
    }

    /// The number that a database had in the beginning.
    fn original(&self, db: usize) -> usize {
        let found = self.homes.iter().position(|&home| home == db);
        found.unwrap_or(usize::MAX)
    }

    fn is_ahead(&self, place: &Place) -> bool {
        let at = Cursor {
            db: self.original(place.db),
            table: place.table,
            position: table::position_of(place.hash),
        };
        at >= self.cursor && !self.complete
    }

    /// An entry is added at a place.
    pub(crate) fn mark_new(&self, place: &Place, entry: &Entry) {
        let ahead = self.is_ahead(place);
        entry.set_mark(if ahead { self.mark } else { marks::NONE });
    }

    /// The entry at a place will be changed or removed.
    pub(crate) fn save_early(&mut self, place: &Place, entry: &Entry) {
        if !self.large.is_empty() {
            self.finish_touched(place, entry);
        }
        if entry.mark() != self.mark && self.is_ahead(place) {
            self.output.write(self.original(place.db), entry);
            entry.set_mark(self.mark);
        }
    }

    /// A whole table was removed. Gives it back if nothing of it is needed.
    pub(crate) fn keep(&mut self, db: usize, index: usize, table: Table) -> Option<Table> {
        let db = self.original(db);
        self.finish_all_in(db, index, &table);
        let (here, walk) = ((db, index), (self.cursor.db, self.cursor.table));
        if here < walk || self.complete || table.is_empty() {
            return Some(table);
        }
        let position = if here == walk {
            self.cursor.position
        } else {
            0
        };
        self.detached_bytes += table.memory();
        self.detached.push_back(Detached {
            db,
            table,
            position,
        });
        None
    }

    /// Two databases change places.
    pub(crate) fn swap(&mut self, a: usize, b: usize) {
        for home in &mut self.homes {
            *home = match *home {
                home if home == a => b,
                home if home == b => a,
                home => home,
            };
        }
    }

    /// The databases are no longer those of the beginning. What is needed of them was kept.
    pub(crate) const fn leave_databases(&mut self) {
        self.cursor.db = usize::MAX;
    }

    /// Gives back what was kept.
    pub(super) fn bury(&mut self, graveyard: &mut Graveyard) {
        self.detached_bytes = 0;
        for kept in self.detached.drain(..) {
            graveyard.bury_table(kept.table);
        }
    }

    /// Goes on until about `budget` bytes are written. Returns whether there is more to do.
    pub(super) fn advance(
        &mut self,
        databases: &[Database],
        now: UnixMillis,
        budget: usize,
        graveyard: &mut Graveyard,
    ) -> bool {
        self.output.now = now;
        let mut left = budget.max(1);
        while left > 0 {
            let before = self.output.buffered();
            let more = self.step_large(databases)
                || self.step_detached(graveyard)
                || self.step_databases(databases);
            if !more {
                self.complete = true;
                return false;
            }
            let written = self.output.buffered().saturating_sub(before);
            left = left.saturating_sub(written + STEP_COST);
        }
        true
    }

    /// A step through the tables that were removed. False if there are none.
    fn step_detached(&mut self, graveyard: &mut Graveyard) -> bool {
        let Some(mut kept) = self.detached.pop_front() else {
            return false;
        };
        if kept.position == END {
            self.detached_bytes = self.detached_bytes.saturating_sub(kept.table.memory());
            graveyard.bury_table(kept.table);
            return true;
        }
        kept.position = self.take_from(kept.db, None, &kept.table, kept.position);
        self.detached.push_front(kept);
        true
    }

    /// A step through the databases. False behind the last.
    fn step_databases(&mut self, databases: &[Database]) -> bool {
        let Cursor { db, table, .. } = self.cursor;
        let Some(&home) = self.homes.get(db) else {
            return false;
        };
        let database = databases.get(home);
        let next = database.and_then(|database| Some((database, database.next_occupied(table)?)));
        let Some((database, occupied)) = next else {
            self.cursor = Cursor {
                db: db + 1,
                table: 0,
                position: 0,
            };
            return true;
        };
        if occupied != table {
            self.cursor.table = occupied;
            self.cursor.position = 0;
        }
        self.cursor.position = database.table(occupied).map_or(END, |entries| {
            self.take_from(db, Some(occupied), entries, self.cursor.position)
        });
        if self.cursor.position == END {
            self.cursor.table = occupied + 1;
            self.cursor.position = 0;
        }
        true
    }

    /// Takes a few entries from a position of a table on. Returns the position to go on with.
    fn take_from(&mut self, db: usize, index: Option<usize>, table: &Table, position: u64) -> u64 {
        let (output, large, hasher) = (&mut self.output, &mut self.large, &self.hasher);
        table.scan_once(position, hasher, &mut |entry| {
            let mark = entry.mark();
            if mark != marks::NONE {
                entry.set_mark(marks::NONE);
            }
            if mark == self.mark {
                return;
            }
            if Whole::large(entry).is_some() && output.wants(entry) {
                large.push_back(Large {
                    db,
                    table: index,
                    hash: hasher.hash(entry.key()),
                    key: entry.key().into(),
                });
            } else {
                output.write(db, entry);
            }
        })
    }
}
