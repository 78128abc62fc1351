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
//! Deleting a large value needs no delay, because the snapshot takes over the deleted entry.
//!
//! Other keys that must be saved while a value is partly written go to a [side
//! buffer](super::Output) until the value is complete.

use super::Snapshot;
use crate::access::Location;
use crate::database::Database;
use crate::encodings::original::Original;
use crate::entry::Entry;
use crate::lazy_free::LazyFreeQueue;
use crate::snapshot::writer::Divisible;
use crate::table::Table;

/// A key with a large value that is queued to be written in parts.
#[derive(Debug)]
pub(super) struct QueuedValue {
    pub(super) db: usize,
    pub(super) source: Source,
}

/// The owner of a queued value.
#[derive(Debug)]
pub(super) enum Source {
    /// A hash table.
    Table {
        /// The index of the table within its database. `None` means that the table was removed, as
        /// by `FLUSHDB`. The key is then in the first table of `Snapshot::detached`.
        index: Option<usize>,
        hash: u64,
        key: Box<[u8]>,
    },
    /// The snapshot itself, because the key was deleted.
    Deleted(Entry),
}

/// Size in bytes above which a value is too large to serialize in one step. A command that modifies
/// such a value should wait until the snapshot has written it. Serializing a smaller value takes at
/// most about 1 ms.
pub(super) const HUGE: usize = 512 * 1024;

/// Returns `true` if the snapshot writes `entry` as a [queue](crate::snapshot::queues).
pub(super) fn is_queue(entry: &Entry) -> bool {
    Original::supports(entry) && entry.memory() > HUGE
}

impl Snapshot {
    /// Returns `true` if a command that modifies `entry` should be delayed. That is the case if the
    /// snapshot has not finished writing the value, and serializing it at once would take too long
    /// or too much memory.
    pub(crate) fn must_write_first(&self, location: &Location, entry: &Entry) -> bool {
        let size = entry.memory();
        (size > HUGE && Divisible::of(entry).is_some() || size > self.room())
            && !is_queue(entry)
            && (self.position_of_large(location, entry).is_some() || self.awaits(location, entry))
    }

    /// Returns `true` if a deletion of `entry` must pass it to [`Self::keep_deleted`].
    pub(crate) fn takes_over(&self, location: &Location, entry: &Entry) -> bool {
        self.must_write_first(location, entry) || self.place_of_queue(location, entry).is_some()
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
                source: Source::Table {
                    index: Some(location.table),
                    hash: location.hash,
                    key: entry.key().into(),
                },
            },
        );
    }

    /// Takes over an entry that was deleted from `location` while [`Self::takes_over`] was true.
    pub(crate) fn keep_deleted(&mut self, location: &Location, entry: Entry) {
        if let Some(place) = self.track_queue(location, &entry) {
            return self.queues.keep_deleted(&place, entry);
        }
        let queued = self.position_of_large(location, &entry);
        self.own(self.original(location.db), queued, entry);
    }

    /// Moves the queued large values out of a table that was removed from its database.
    pub(super) fn keep_queued_values(&mut self, db: usize, index: usize, table: &mut Table) {
        for at in (0..self.large.len()).rev() {
            if let Some(queued) = self.large.get(at).filter(|queued| queued.db == db)
                && let Source::Table {
                    index: Some(source),
                    hash,
                    key,
                } = &queued.source
                && *source == index
                && let Some(entry) = table.remove(*hash, key)
            {
                self.own(db, Some(at), entry);
            }
        }
    }

    /// Queues an entry that has left its table. `queued` is its current position in the queue.
    fn own(&mut self, db: usize, queued: Option<usize>, entry: Entry) {
        self.detached_bytes += entry.memory();
        self.large_done += 1;
        let source = Source::Deleted(entry);
        let owned = QueuedValue { db, source };
        if let Some(at) = queued {
            self.large.remove(at);
        }
        if queued == Some(0) && self.output.is_open() {
            self.large.push_front(owned);
        } else {
            self.deleted.push_back(owned);
        }
    }

    /// Writes a part of the first queued large value. Returns `false` if the queue is empty.
    pub(super) fn step_large(
        &mut self,
        databases: &[Database],
        lazy_free_queue: &mut LazyFreeQueue,
    ) -> bool {
        if self.large.is_empty() {
            self.large.extend(self.deleted.pop_front());
        }
        let Some(large) = self.large.front() else {
            return false;
        };
        let entry = match &large.source {
            Source::Deleted(entry) => Some(entry),
            Source::Table { index, hash, key } => {
                let table = match *index {
                    Some(index) => {
                        let current = self.current_dbs.get(large.db);
                        current.and_then(|&current| databases.get(current)?.table(index))
                    }
                    None => self.detached.front().map(|kept| &kept.table),
                };
                table.and_then(|table| table.get(*hash, key))
            }
        };
        debug_assert!(
            entry.is_some(),
            "a value was removed while it was queued for the snapshot"
        );
        if entry.is_some_and(|entry| self.output.write_part(large.db, entry)) {
            return true;
        }
        self.large_done += 1;
        if let Some(Source::Deleted(entry)) = self.large.pop_front().map(|large| large.source) {
            self.detached_bytes = self.detached_bytes.saturating_sub(entry.memory());
            lazy_free_queue.lazy_free_entry(entry);
        }
        true
    }

    /// Dequeues a large value and writes the rest of it, because it is about to be modified.
    pub(super) fn finish_before_change(&mut self, location: &Location, entry: &Entry) {
        let Some(at) = self.position_of_large(location, entry) else {
            return;
        };
        self.large.remove(at);
        self.large_done += 1;
        let db = self.original(location.db);
        if at == 0 && self.output.is_open() {
            while self.output.write_part(db, entry) {}
        } else {
            self.output.write(db, entry);
        }
    }

    fn position_of_large(&self, location: &Location, entry: &Entry) -> Option<usize> {
        if self.large.is_empty() {
            return None;
        }
        let wanted = (
            location.hash,
            self.original(location.db),
            Some(location.table),
        );
        self.large.iter().position(|large| match &large.source {
            Source::Table { index, hash, key } => {
                (*hash, large.db, *index) == wanted && **key == *entry.key()
            }
            Source::Deleted(_) => false,
        })
    }
}
