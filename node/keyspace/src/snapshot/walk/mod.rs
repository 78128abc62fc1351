//! The keyspace traversal that writes a snapshot, and the handling of concurrent writes.
//!
//! The traversal visits keys in the order of (database index, table index, key hash). Comparing a
//! key with the traversal's cursor therefore shows whether the key was already visited. Visited
//! keys can change freely. For all other keys, these rules apply:
//!
//! - Before an entry is changed or removed, it is written and [marked](super::marks).
//! - A new entry is marked too, because it does not belong in the snapshot.
//! - The traversal skips marked entries.
//!
//! If a whole table is removed, as by `FLUSHDB`, the snapshot keeps that table until the traversal
//! has written it. Such a table is called *detached*. The snapshot also keeps a deleted key whose
//! value is too large to write at once.

mod large;

use std::collections::VecDeque;

use shoal_rdb::StringParts;
use shoal_slots::UnixMillis;

use super::marks;
use super::output::Output;
use super::queues::{Place, Queues};
use super::writer::Divisible;
use crate::access::Location;
use crate::database::Database;
use crate::encodings::original::Original;
use crate::entry::Entry;
use crate::hashing::KeyHasher;
use crate::lazy_free::LazyFreeQueue;
use crate::table::{self, END, Table};
use large::{HUGE, QueuedValue, Source, is_queue};

/// Number of bytes that each traversal step is charged in addition to the bytes that it writes.
/// Steps that write nothing thus still use up the byte budget of `Snapshot::advance`.
const STEP_COST: usize = 32;
/// The further charge for a step in a queue, which may only examine pending entries.
const QUEUE_STEP_COST: usize = 1024;

/// The position of the traversal. `db` is the database's index when the snapshot began.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct Cursor {
    db: usize,
    table: usize,
    position: u64,
}

/// A hash table that was removed from its database, as by `FLUSHDB`, before the snapshot had
/// finished writing it.
#[derive(Debug)]
struct Detached {
    db: usize,
    table: Table,
    position: u64,
}

/// A snapshot in progress.
#[derive(Debug)]
pub(crate) struct Snapshot {
    output: Output,
    /// The number with which this snapshot marks the entries that it must skip. An entry is marked
    /// if it was already written, or if it was created after the snapshot began.
    mark: u8,
    /// The hasher of the tables that the snapshot writes. The snapshot has its own copy, because a
    /// full resync may replace the keyspace with one that has a different seed.
    hasher: KeyHasher,
    cursor: Cursor,
    detached: VecDeque<Detached>,
    /// Memory usage in bytes of the removed tables and keys that the snapshot has yet to write.
    detached_bytes: usize,
    /// Large values that are queued to be written in parts. The first may be partly written.
    large: VecDeque<QueuedValue>,
    /// Deleted keys that join `large` once it is empty. They are kept apart, because every write
    /// searches `large`.
    deleted: VecDeque<QueuedValue>,
    /// Number of large values for which writes no longer have to wait.
    large_done: u64,
    /// Maps the index that each database had when the snapshot began to its current index. The two
    /// differ after `SWAPDB`.
    current_dbs: Vec<usize>,
    queues: Queues,
    /// The memory of `queues`, in bytes, above which they are written before other keys.
    queues_max: usize,
    /// The bytes that writes may make `output` hold.
    output_max: usize,
    /// The database and key of a write for whose old value there was no room. Such a snapshot has
    /// *given way*, and can only be aborted.
    obstacle: Option<(usize, Box<[u8]>)>,
    complete: bool,
}

impl Snapshot {
    pub(crate) fn new(output: Output, databases: usize, mark: u8, hasher: KeyHasher) -> Self {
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
            deleted: VecDeque::new(),
            large_done: 0,
            current_dbs: (0..databases).collect(),
            queues: Queues::default(),
            queues_max: usize::MAX,
            output_max: usize::MAX,
            obstacle: None,
            complete: false,
        }
    }

    pub(crate) const fn output(&self) -> &Output {
        &self.output
    }

    pub(crate) fn into_output(self) -> Output {
        self.output
    }

    pub(crate) const fn output_mut(&mut self) -> &mut Output {
        &mut self.output
    }

    /// Returns the extra memory that the snapshot holds, in bytes: its buffered output, and the
    /// removed data that it has yet to write.
    pub(crate) fn memory(&self) -> usize {
        self.output.memory() + self.detached_bytes()
    }

    pub(crate) const fn detached_bytes(&self) -> usize {
        self.detached_bytes + self.queues.memory()
    }

    pub(crate) fn limit(&mut self, room: usize, queues_max: usize) {
        self.output_max = self.output.memory().saturating_add(room);
        self.queues_max = queues_max;
    }

    fn room(&self) -> usize {
        self.output_max.saturating_sub(self.output.memory())
    }

    pub(crate) fn obstacle(&self) -> Option<(usize, &[u8])> {
        self.obstacle.as_ref().map(|(db, key)| (*db, &**key))
    }

    fn give_way(&mut self, db: usize, key: &[u8]) {
        self.obstacle.get_or_insert_with(|| (db, key.into()));
    }

    pub(crate) const fn large_done(&self) -> u64 {
        self.large_done
    }

    pub(crate) const fn is_complete(&self) -> bool {
        self.complete
    }

    /// Returns the index that a database had when the snapshot began.
    fn original(&self, db: usize) -> usize {
        let found = self.current_dbs.iter().position(|&current| current == db);
        found.unwrap_or(usize::MAX)
    }

    fn is_ahead(&self, location: &Location) -> bool {
        let at = Cursor {
            db: self.original(location.db),
            table: location.table,
            position: table::position_of(location.hash),
        };
        at >= self.cursor && !self.complete
    }

    /// Marks a newly created entry so that the snapshot skips it. No mark is needed if the
    /// traversal has already passed the entry's position.
    pub(crate) fn mark_new(&mut self, location: &Location, entry: &Entry) {
        let ahead = self.is_ahead(location);
        entry.set_mark(if ahead { self.mark } else { marks::NONE });
        if self.queues.has_departures() {
            self.queues.arrive(self.place(location, entry), entry);
        }
    }

    /// Returns `true` if `entry` belongs in the snapshot, and is neither written nor queued.
    fn awaits(&self, location: &Location, entry: &Entry) -> bool {
        entry.mark() != self.mark && self.is_ahead(location) && self.output.includes(entry)
    }

    fn place(&self, location: &Location, entry: &Entry) -> Place {
        Place {
            db: self.original(location.db),
            table: location.table,
            hash: location.hash,
            key: entry.key().into(),
        }
    }

    /// Returns the place of `entry` if it is a queue that remains to be written.
    fn place_of_queue(&self, location: &Location, entry: &Entry) -> Option<Place> {
        if is_queue(entry) && self.awaits(location, entry) {
            return Some(self.place(location, entry));
        }
        if self.queues.is_empty() || !Original::supports(entry) {
            return None;
        }
        Some(self.place(location, entry)).filter(|place| self.queues.contains(place))
    }

    /// Like [`Self::place_of_queue`], but also creates the original if the queue has none yet.
    fn track_queue(&mut self, location: &Location, entry: &Entry) -> Option<Place> {
        let place = self.place_of_queue(location, entry)?;
        if self.awaits(location, entry) {
            entry.set_mark(self.mark);
            self.queues.add(place.clone(), entry);
        }
        Some(place)
    }

    /// Prepares for a change of `entry`. Returns `true` if [`Self::after_edit`] must follow it.
    pub(crate) fn before_edit(&mut self, location: &Location, entry: &mut Entry) -> bool {
        let Some(place) = self.track_queue(location, entry) else {
            self.save_early(location, entry);
            return false;
        };
        if let Some(original) = self.queues.swap_original(&place, None) {
            original.lend(entry, self.room().max(HUGE));
        }
        true
    }

    pub(crate) fn after_edit(&mut self, location: &Location, entry: &mut Entry) {
        let (place, original) = (self.place(location, entry), Original::take_back(entry));
        if original.is_none() {
            self.give_way(location.db, entry.key());
        }
        self.queues.swap_original(&place, original);
    }

    /// Prepares for the removal of `entry`. A queue must be inserted again before the next step.
    pub(crate) fn before_remove(&mut self, location: &Location, entry: &Entry) {
        match self.track_queue(location, entry) {
            Some(place) => self.queues.depart(&place, entry),
            None => self.save_early(location, entry),
        }
    }

    /// Writes an entry that is about to be changed or removed, unless it is already written.
    fn save_early(&mut self, location: &Location, entry: &Entry) {
        if entry.memory() > self.room().max(HUGE) && self.must_write_first(location, entry) {
            self.give_way(location.db, entry.key());
        }
        if self.obstacle.is_some() {
            return;
        }
        if !self.large.is_empty() {
            self.finish_before_change(location, entry);
        }
        if entry.mark() != self.mark && self.is_ahead(location) {
            self.output.write(self.original(location.db), entry);
            entry.set_mark(self.mark);
        }
    }

    /// Takes ownership of a hash table that was removed from its database, as by `FLUSHDB`, so that
    /// the snapshot can still write its keys.
    ///
    /// Returns the table to the caller instead if none of its keys remain to be written.
    pub(crate) fn keep(&mut self, db: usize, index: usize, mut table: Table) -> Option<Table> {
        let db = self.original(db);
        self.keep_queued_values(db, index, &mut table);
        self.queues.keep_flushed(db, index, &mut table);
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

    /// Records that two databases were swapped.
    pub(crate) fn swap(&mut self, a: usize, b: usize) {
        for current in &mut self.current_dbs {
            *current = match *current {
                current if current == a => b,
                current if current == b => a,
                current => current,
            };
        }
    }

    /// Stops traversing the live databases, because a new dataset has replaced their contents. The
    /// snapshot continues with the tables of the old dataset that were passed to `keep`.
    pub(crate) const fn leave_databases(&mut self) {
        self.cursor.db = usize::MAX;
    }

    /// Moves the removed tables and keys that the snapshot has not yet written to the lazy-free
    /// queue.
    pub(crate) fn release_tables(&mut self, lazy_free_queue: &mut LazyFreeQueue) {
        self.detached_bytes = 0;
        core::mem::take(&mut self.queues).free_lazily(lazy_free_queue);
        for kept in self.detached.drain(..) {
            lazy_free_queue.lazy_free_table(kept.table);
        }
        for queued in self.large.drain(..).chain(self.deleted.drain(..)) {
            if let Source::Deleted(entry) = queued.source {
                lazy_free_queue.lazy_free_entry(entry);
            }
        }
    }

    /// Writes about `budget` bytes. Returns `true` if more remain.
    pub(crate) fn advance(
        &mut self,
        databases: &[Database],
        now: UnixMillis,
        budget: usize,
        lazy_free_queue: &mut LazyFreeQueue,
    ) -> bool {
        self.output.now = now;
        let mut left = budget.max(1);
        while left > 0 && self.obstacle.is_none() {
            let before = self.output.buffered();
            let is_urgent = self.queues.memory() > self.queues_max;
            let has_stepped = !self.queues.is_open()
                && (self.output.append_side_buffer()
                    || self.step_large(databases, lazy_free_queue)
                    || !is_urgent
                        && (self.step_detached(lazy_free_queue) || self.step_databases(databases)));
            if !has_stepped {
                if self.queues.is_empty() {
                    self.complete = true;
                    return false;
                }
                self.step_queue(is_urgent, databases, lazy_free_queue);
                left = left.saturating_sub(QUEUE_STEP_COST);
            }
            let mut written = self.output.buffered().saturating_sub(before);
            if self.output.has_costly_parts() {
                written = written.max(StringParts::LEN);
            }
            left = left.saturating_sub(written + STEP_COST);
        }
        true
    }

    fn step_queue(
        &mut self,
        is_urgent: bool,
        databases: &[Database],
        lazy_free_queue: &mut LazyFreeQueue,
    ) {
        let find = |place: &Place| {
            let database = databases.get(*self.current_dbs.get(place.db)?)?;
            database.table(place.table)?.get(place.hash, &place.key)
        };
        let done = (self.queues).step(is_urgent, find, &mut self.output, lazy_free_queue);
        debug_assert!(done.is_some(), "a change to a queue bypassed the snapshot");
        if done.is_none() {
            self.give_way(0, b"");
        }
    }

    /// Writes a few entries from a hash table that was removed, as by `FLUSHDB`, before the
    /// snapshot had written it. Returns `false` if no such table remains.
    fn step_detached(&mut self, lazy_free_queue: &mut LazyFreeQueue) -> bool {
        let Some(mut kept) = self.detached.pop_front() else {
            return false;
        };
        if kept.position == END {
            self.detached_bytes = self.detached_bytes.saturating_sub(kept.table.memory());
            lazy_free_queue.lazy_free_table(kept.table);
            return true;
        }
        kept.position = self.write_entries(kept.db, None, &kept.table, kept.position);
        self.detached.push_front(kept);
        true
    }

    /// Advances the traversal of the live databases by one step. Returns `false` at the end.
    fn step_databases(&mut self, databases: &[Database]) -> bool {
        let Cursor { db, table, .. } = self.cursor;
        let Some(&current) = self.current_dbs.get(db) else {
            return false;
        };
        let database = databases.get(current);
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
            self.write_entries(db, Some(occupied), entries, self.cursor.position)
        });
        if self.cursor.position == END {
            self.cursor.table = occupied + 1;
            self.cursor.position = 0;
        }
        true
    }

    /// Writes the next few entries of a table to the snapshot, starting at the scan position
    /// `position`, and returns the next position. Large values are queued to be written in parts.
    fn write_entries(
        &mut self,
        db: usize,
        index: Option<usize>,
        table: &Table,
        position: u64,
    ) -> u64 {
        let (output, large, hasher) = (&mut self.output, &mut self.large, &self.hasher);
        table.scan_once(position, hasher, &mut |entry| {
            let mark = entry.mark();
            if mark != marks::NONE {
                entry.set_mark(marks::NONE);
            }
            if mark == self.mark {
                return;
            }
            if Divisible::of(entry).is_none() || !output.includes(entry) {
                return output.write(db, entry);
            }
            let (hash, key) = (hasher.hash(entry.key()), entry.key().into());
            if let Some(table) = index.filter(|_| is_queue(entry)) {
                let place = Place {
                    db,
                    table,
                    hash,
                    key,
                };
                self.queues.add(place, entry);
            } else {
                let source = Source::Table { index, hash, key };
                large.push_back(QueuedValue { db, source });
            }
        })
    }
}
