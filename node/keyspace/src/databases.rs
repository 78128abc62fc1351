//! The databases of a keyspace. All modifications of entries go through this module.
//!
//! A snapshot in progress must save an entry before the entry changes. Callers therefore get no
//! mutable access to a database, so that no command can bypass the snapshot.

use core::ops::Deref;

use crate::access::Location;
use crate::database::Database;
use crate::entry::Entry;
use crate::hashing::KeyHasher;
use crate::lazy_free::LazyFreeQueue;
use crate::snapshot::{Marks, Snapshot};

/// Maximum number of bytes that one batch of expiry or eviction may add to the snapshot's buffer.
/// During a snapshot, deleting a key first serializes its old value.
const BATCH_MAX: usize = 1024 * 1024;

/// All databases. Dereferences to a slice for read access.
#[derive(Debug)]
pub(crate) struct Databases {
    all: Vec<Database>,
    /// The snapshot in progress.
    snapshot: Option<Box<Snapshot>>,
    marks: Marks,
}

impl Deref for Databases {
    type Target = [Database];

    #[inline]
    fn deref(&self) -> &[Database] {
        &self.all
    }
}

impl Databases {
    /// Creates `databases` databases with `tables` tables each.
    pub(crate) fn new(databases: u16, tables: usize) -> Self {
        let create = |db| match db > 0 && tables > 1 {
            true => Database::unallocated(tables),
            false => Database::new(tables),
        };
        Self {
            all: (0..databases).map(create).collect(),
            snapshot: None,
            marks: Marks::default(),
        }
    }

    /// Looks up a key in one table.
    #[inline]
    pub(crate) fn locate(&self, db: usize, table: usize, hash: u64, key: &[u8]) -> Location {
        let entries = self.all.get(db).and_then(|db| db.table(table));
        let position = entries.and_then(|entries| entries.find(hash, key));
        Location {
            db,
            table,
            hash,
            position,
        }
    }

    #[inline]
    pub(crate) fn entry(&self, location: Location) -> Option<&Entry> {
        self.all
            .get(location.db)?
            .table(location.table)?
            .at(location.position?)
    }

    /// Inserts a new key. `location` must come from a lookup that did not find the key.
    #[inline(always)]
    pub(crate) fn insert(&mut self, location: Location, entry: Entry, hasher: &KeyHasher) {
        if self.snapshot.is_some() {
            self.mark_new(&location, &entry);
        }
        if let Some(db) = self.all.get_mut(location.db) {
            db.insert(location.table, location.hash, entry, hasher);
        }
    }

    /// Reserves capacity for `keys` keys in an empty table.
    pub(crate) fn reserve(&mut self, db: usize, table: usize, keys: usize) {
        if let Some(db) = self.all.get_mut(db) {
            db.reserve(table, keys);
        }
    }

    /// Modifies an entry. If [`Self::snapshot_takes_over`] is true, `change` must keep its type.
    #[inline]
    pub(crate) fn edit<R>(
        &mut self,
        location: Location,
        change: impl FnOnce(&mut Entry) -> R,
    ) -> Option<R> {
        let is_lent = self.snapshot.is_some()
            && self.with_snapshot(&location, Snapshot::before_edit) == Some(true);
        let db = self.all.get_mut(location.db)?;
        let result = db.edit(location.table, location.position?, change);
        if is_lent {
            self.with_snapshot(&location, Snapshot::after_edit);
        }
        result
    }

    /// Removes an entry whose value the caller then [inserts](Self::insert) elsewhere.
    pub(crate) fn remove(&mut self, location: Location) -> Option<Entry> {
        if self.snapshot.is_some() {
            self.with_snapshot(&location, |it, at, entry| it.before_remove(at, entry));
        }
        let db = self.all.get_mut(location.db)?;
        db.remove(location.table, location.position?)
    }

    /// Deletes an entry and frees it lazily, after passing it to `inspect`. Returns `None` if there
    /// is no such entry.
    ///
    /// If the snapshot in progress still needs the value and cannot write it at once, the snapshot
    /// takes ownership of the entry.
    #[inline]
    pub(crate) fn delete<R>(
        &mut self,
        location: Location,
        lazy_free_queue: &mut LazyFreeQueue,
        inspect: impl FnOnce(&Entry) -> R,
    ) -> Option<R> {
        if self.snapshot_takes_over(location)
            && let Some(snapshot) = &mut self.snapshot
        {
            let db = self.all.get_mut(location.db)?;
            let entry = db.remove(location.table, location.position?)?;
            let result = inspect(&entry);
            snapshot.keep_deleted(&location, entry);
            return Some(result);
        }
        let entry = self.remove(location)?;
        let result = inspect(&entry);
        lazy_free_queue.lazy_free_entry(entry);
        Some(result)
    }

    /// Returns `true` if [`Self::delete`] would give the entry to the snapshot in progress.
    #[inline]
    pub(crate) fn snapshot_takes_over(&self, location: Location) -> bool {
        self.snapshot.as_ref().is_some_and(|snapshot| {
            let entry = self.entry(location);
            entry.is_some_and(|entry| snapshot.takes_over(&location, entry))
        })
    }

    /// Returns `true` if modifying the entry at `location` would make the snapshot in progress
    /// serialize a huge value in one step.
    #[inline]
    pub(crate) fn must_write_first(&self, location: Location) -> bool {
        self.snapshot.as_ref().is_some_and(|snapshot| {
            let entry = self.entry(location);
            entry.is_some_and(|entry| snapshot.must_write_first(&location, entry))
        })
    }

    /// Marks a new entry so that the snapshot in progress omits it, because it was created after
    /// the snapshot began.
    #[cold]
    #[inline(never)]
    fn mark_new(&mut self, location: &Location, entry: &Entry) {
        if let Some(snapshot) = &mut self.snapshot {
            snapshot.mark_new(location, entry);
        }
    }

    /// Calls `hook` with the snapshot in progress and the entry at `location`.
    #[cold]
    #[inline(never)]
    fn with_snapshot<R>(
        &mut self,
        location: &Location,
        hook: fn(&mut Snapshot, &Location, &mut Entry) -> R,
    ) -> Option<R> {
        let (snapshot, db) = (self.snapshot.as_mut()?, self.all.get_mut(location.db)?);
        db.edit(location.table, location.position?, |entry| {
            hook(snapshot, location, entry)
        })
    }

    /// Moves the entry at `location` to the front of the snapshot's queue, so that a command
    /// waiting to modify the entry can run soon. Applies only to a very large value that the
    /// snapshot has yet to write.
    pub(crate) fn prioritize(&mut self, location: Location) {
        let entry = location.position.and_then(|position| {
            let table = self.all.get(location.db)?.table(location.table)?;
            table.at(position)
        });
        if let (Some(entry), Some(snapshot)) = (entry, &mut self.snapshot) {
            snapshot.prioritize(&location, entry);
        }
    }

    /// Removes one of a database's hash tables in constant time, and returns the table's number of
    /// keys.
    ///
    /// The table normally goes to the lazy-free queue. If a snapshot in progress still has to write
    /// the table, the snapshot takes ownership of it instead.
    pub(crate) fn detach(
        &mut self,
        db: usize,
        table: usize,
        lazy_free_queue: &mut LazyFreeQueue,
    ) -> usize {
        let Some(database) = self.all.get_mut(db) else {
            return 0;
        };
        let detached = database.detach(table);
        let keys = detached.len();
        let unneeded = match &mut self.snapshot {
            Some(snapshot) => snapshot.keep(db, table, detached),
            None => Some(detached),
        };
        if let Some(unneeded) = unneeded {
            lazy_free_queue.lazy_free_table(unneeded);
        }
        keys
    }

    /// Removes all tables of a database and returns their total number of keys.
    pub(crate) fn clear(&mut self, db: usize, lazy_free_queue: &mut LazyFreeQueue) -> usize {
        let (mut keys, mut next) = (0, 0);
        while let Some(table) = self.all.get(db).and_then(|db| db.next_occupied(next)) {
            keys += self.detach(db, table, lazy_free_queue);
            next = table + 1;
        }
        keys
    }

    /// Defragments about `budget` bytes of hash table memory in each database that needs it.
    pub(crate) fn compact(&mut self, budget: usize, lazy_free_queue: &mut LazyFreeQueue) {
        // Compaction changes neither entries nor their positions, so the snapshot is unaffected.
        for db in &mut self.all {
            lazy_free_queue.lazy_free_cells(db.compact(budget));
        }
    }

    /// Returns a database for a change that alters only where values are stored, such as active
    /// defragmentation. The snapshot in progress needs no old values for such a change.
    pub(crate) fn for_relocation(&mut self, db: usize) -> Option<&mut Database> {
        self.all.get_mut(db)
    }

    /// Swaps two databases. Returns `false` if either index is out of range.
    pub(crate) fn swap(&mut self, a: usize, b: usize) -> bool {
        let exist = a < self.all.len() && b < self.all.len();
        if exist {
            self.all.swap(a, b);
            if let Some(snapshot) = &mut self.snapshot {
                snapshot.swap(a, b);
            }
        }
        exist
    }

    /// Takes over the snapshot in progress from `old`, the databases that `self` replaces. The
    /// snapshot continues to write the old data, and ignores the data in `self`.
    ///
    /// The caller must have cleared `old` first. Clearing gives the snapshot ownership of the
    /// tables that it has not yet written.
    pub(crate) fn take_over_from(&mut self, old: &mut Self) {
        self.snapshot = old.snapshot.take();
        if let Some(snapshot) = &mut self.snapshot {
            snapshot.leave_databases();
        }
    }

    /// Adds a sample to the average TTL of a database.
    pub(crate) fn note_average_ttl(&mut self, db: usize, average: i64) {
        if let Some(db) = self.all.get_mut(db) {
            db.note_average_ttl(average);
        }
    }

    pub(crate) fn snapshot(&self) -> Option<&Snapshot> {
        self.snapshot.as_deref()
    }

    /// Returns the extra memory that the snapshot in progress holds, in bytes.
    pub(crate) fn snapshot_memory(&self) -> usize {
        self.snapshot().map_or(0, Snapshot::memory)
    }

    /// Returns the [snapshot memory](Self::snapshot_memory) at which a batch of deletions that
    /// starts now must end.
    pub(crate) fn snapshot_batch_limit(&self) -> usize {
        self.snapshot_memory() + BATCH_MAX
    }

    /// Returns the snapshot in progress, and the databases that it reads.
    pub(crate) fn snapshot_mut(&mut self) -> Option<(&mut Snapshot, &[Database])> {
        let snapshot = self.snapshot.as_deref_mut()?;
        Some((snapshot, &self.all))
    }

    /// Starts a snapshot, which the `snapshot` closure creates from the databases and a number that
    /// no entry is marked with. The snapshot marks an entry with that number to record that the
    /// entry must be skipped (see [`Marks`]).
    pub(crate) fn begin(&mut self, snapshot: impl FnOnce(&[Database], u8) -> Snapshot) {
        let mark = self.marks.begin(&self.all);
        self.snapshot = Some(Box::new(snapshot(&self.all, mark)));
    }

    /// Removes and returns the snapshot, whether or not it is complete.
    pub(crate) fn end(&mut self) -> Option<Snapshot> {
        let snapshot = *self.snapshot.take()?;
        self.marks.end(snapshot.is_complete());
        Some(snapshot)
    }

    /// Returns `true` if some entries may be marked as already handled by a snapshot. Such marks
    /// exist while a snapshot is in progress. They also remain after an aborted snapshot, which
    /// does not clear them.
    pub(crate) const fn may_have_marks(&self) -> bool {
        self.marks.may_be_left()
    }
}
