//! One database, which has a hash table per slot in cluster mode, and a single hash table
//! otherwise.

use crate::compaction::Compaction;
use crate::defrag::Mover;
use crate::entry::Entry;
use crate::expiring_bytes::ExpiringBytes;
use crate::hashing::KeyHasher;
use crate::key_counts::{GROUP, KeyCounts, KeyFilter, find_nth};
use crate::table::{Cells, Position, Table, TableCursor};

#[derive(Debug)]
pub(crate) struct Database {
    /// The allocated tables: none, one or all. All tables of a cluster take 800 kB, and an unsharded
    /// database needs only one.
    tables: Box<[Table]>,
    /// The index of the first allocated table.
    first: usize,
    table_count: usize,
    key_counts: KeyCounts,
    /// Memory usage of the entries, in bytes.
    entry_bytes: usize,
    expiring_bytes: ExpiringBytes,
    /// Memory usage of the hash tables themselves, excluding their entries, in bytes.
    table_bytes: usize,
    /// Average TTL in milliseconds, as estimated by active expiry.
    average_ttl: i64,
    compaction: Compaction,
}

impl Database {
    pub(crate) fn new(tables: usize) -> Self {
        Self {
            tables: empty_tables(tables),
            ..Self::unallocated(tables)
        }
    }

    /// Creates a database that allocates its tables when they get keys.
    pub(crate) fn unallocated(tables: usize) -> Self {
        Self {
            tables: Box::default(),
            first: 0,
            table_count: tables,
            key_counts: KeyCounts::new(tables),
            entry_bytes: 0,
            expiring_bytes: ExpiringBytes::default(),
            table_bytes: 0,
            average_ttl: 0,
            compaction: Compaction::default(),
        }
    }

    pub(crate) const fn len(&self) -> usize {
        self.key_counts.total(KeyFilter::All)
    }

    pub(crate) const fn expiring(&self) -> usize {
        self.key_counts.total(KeyFilter::Expiring)
    }

    pub(crate) const fn count(&self, filter: KeyFilter) -> usize {
        self.key_counts.total(filter)
    }

    pub(crate) const fn key_counts(&self) -> &KeyCounts {
        &self.key_counts
    }

    /// Returns the total memory usage in bytes, in constant time.
    pub(crate) const fn memory(&self) -> usize {
        self.entry_bytes + self.overhead()
    }

    /// Returns the memory usage of the entries with a TTL, in bytes.
    pub(crate) const fn expiring_memory(&self) -> usize {
        self.expiring_bytes.total()
    }

    /// Returns the memory usage in bytes, excluding keys and values.
    pub(crate) const fn overhead(&self) -> usize {
        self.table_bytes + size_of_val::<[Table]>(&self.tables)
    }

    /// Returns the table at `index`, unless it is not allocated.
    #[inline]
    pub(crate) fn table(&self, index: usize) -> Option<&Table> {
        self.tables.get(index.wrapping_sub(self.first))
    }

    /// Returns the allocated tables with their indexes.
    pub(crate) fn tables(&self) -> impl Iterator<Item = (usize, &Table)> {
        (self.first..).zip(&self.tables)
    }

    /// Allocates the missing table at `index`, and all others if it is the second one.
    #[cold]
    fn allocate(&mut self, index: usize) {
        match &mut *self.tables {
            [] => (self.tables, self.first) = (empty_tables(1), index),
            [only] => {
                let mut all = empty_tables(self.table_count);
                if let Some(place) = all.get_mut(self.first) {
                    core::mem::swap(place, only);
                }
                (self.tables, self.first) = (all, 0);
            }
            _ => {}
        }
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = &Entry> {
        let mut next = 0;
        let tables = core::iter::from_fn(move || {
            let index = self.next_occupied(next)?;
            next = index + 1;
            self.table(index)
        });
        tables.flat_map(Table::iter)
    }

    /// Returns the index of the first non-empty table at or after `index`.
    pub(crate) fn next_occupied(&self, index: usize) -> Option<usize> {
        self.next_with(index, KeyFilter::All)
    }

    /// Returns the index of the first table at or after `index` that has an entry matching
    /// `filter`.
    pub(crate) fn next_with(&self, index: usize, filter: KeyFilter) -> Option<usize> {
        let mut index = index.max(self.first);
        loop {
            index = self.key_counts.skip_empty(index, filter)?;
            if self.table(index)?.count(filter) > 0 {
                return Some(index);
            }
            index += 1;
        }
    }

    /// Returns the index of the table that holds the `nth` key among those that match `filter`.
    pub(crate) fn index_of_nth(&self, nth: usize, filter: KeyFilter) -> Option<usize> {
        let (first, left) = self.key_counts.group_of_nth(nth, filter)?;
        let count = |at| self.table(at).map_or(0, |table| table.count(filter));
        find_nth(first..first + GROUP, left, count).map(|(index, _)| index)
    }

    pub(crate) fn insert(&mut self, table: usize, hash: u64, entry: Entry, hasher: &KeyHasher) {
        if self.table(table).is_none() {
            self.allocate(table);
        }
        let Some(target) = self.tables.get_mut(table.wrapping_sub(self.first)) else {
            return;
        };
        self.key_counts.change(table, 1, entry.has_expiry().into());
        let memory = entry.memory();
        self.entry_bytes += memory;
        if entry.has_expiry() {
            (self.expiring_bytes).change(table, self.table_count, 0, memory);
        }
        let (before, timed) = (target.bytes(), target.timed());
        target.insert(hash, entry, hasher);
        self.table_bytes = self.table_bytes + target.bytes() - before;
        if target.timed() != timed {
            self.key_counts.change_field_ttl_count(table, 1);
        }
    }

    /// Reserves capacity for `keys` keys in the table at `index`, if that is empty.
    pub(crate) fn reserve(&mut self, index: usize, keys: usize) {
        if self.table(index).is_none() {
            self.allocate(index);
        }
        if let Some(table) = self.tables.get_mut(index.wrapping_sub(self.first)) {
            let before = table.bytes();
            table.reserve(keys);
            self.table_bytes = self.table_bytes + table.bytes() - before;
        }
    }

    pub(crate) fn remove(&mut self, table: usize, position: Position) -> Option<Entry> {
        let target = self.tables.get_mut(table.wrapping_sub(self.first))?;
        let before = target.bytes();
        let entry = target.remove_at(position)?;
        self.table_bytes = self.table_bytes + target.bytes() - before;
        self.key_counts
            .change(table, -1, -i32::from(entry.has_expiry()));
        if entry.has_field_ttls() {
            self.key_counts.change_field_ttl_count(table, -1);
        }
        let memory = entry.memory();
        self.entry_bytes = self.entry_bytes.saturating_sub(memory);
        if entry.has_expiry() {
            (self.expiring_bytes).change(table, self.table_count, memory, 0);
        }
        Some(entry)
    }

    /// Modifies an entry, and updates the memory accounting and the key counts.
    #[inline]
    pub(crate) fn edit<R>(
        &mut self,
        table: usize,
        position: Position,
        change: impl FnOnce(&mut Entry) -> R,
    ) -> Option<R> {
        let target = self.tables.get_mut(table.wrapping_sub(self.first))?;
        let (memory, expiring) = (target.entry_bytes(), target.expiring());
        let timed = target.timed();
        let result = target.edit(position, change)?;
        self.entry_bytes = (self.entry_bytes + target.entry_bytes()).saturating_sub(memory);
        if (target.expiring() != expiring || (expiring > 0 && target.entry_bytes() != memory))
            && let Some(entry) = target.at(position)
        {
            let had_expiry = entry.has_expiry() == (target.expiring() == expiring);
            if had_expiry || entry.has_expiry() {
                let new = entry.memory();
                let old = (new + memory).saturating_sub(target.entry_bytes());
                let old = if had_expiry { old } else { 0 };
                let new = if entry.has_expiry() { new } else { 0 };
                (self.expiring_bytes).change(table, self.table_count, old, new);
            }
        }
        if target.expiring() != expiring {
            let more = if target.expiring() > expiring { 1 } else { -1 };
            self.key_counts.change(table, 0, more);
        }
        if target.timed() != timed {
            let more = if target.timed() > timed { 1 } else { -1 };
            self.key_counts.change_field_ttl_count(table, more);
        }
        Some(result)
    }

    /// Removes and returns the hash table at `index` in constant time, and leaves an empty table in
    /// its place.
    pub(crate) fn detach(&mut self, index: usize) -> Table {
        let Some(target) = self.tables.get_mut(index.wrapping_sub(self.first)) else {
            return Table::default();
        };
        let table = core::mem::take(target);
        self.expiring_bytes.remove_table(index);
        let fewer = |count: usize| -i32::try_from(count).unwrap_or(i32::MAX);
        self.key_counts
            .change(index, fewer(table.len()), fewer(table.expiring()));
        if table.timed() > 0 {
            self.key_counts
                .change_field_ttl_count(index, fewer(table.timed()));
        }
        self.entry_bytes = self.entry_bytes.saturating_sub(table.entry_bytes());
        self.table_bytes = self.table_bytes.saturating_sub(table.bytes());
        table
    }

    /// Defragments about `budget` bytes of hash table memory, if necessary. Returns the old
    /// allocations for the caller to free. See [`Compaction`].
    pub(crate) fn compact(&mut self, budget: usize) -> Vec<Cells> {
        self.compaction
            .advance(&mut self.tables, self.table_bytes, budget)
    }

    /// Calls [`Table::defragment`] on the table at `index`.
    pub(crate) fn defragment(
        &mut self,
        index: usize,
        at: &mut TableCursor,
        mover: &mut Mover<'_>,
        visit: impl FnMut(&mut Entry, &mut Mover<'_>) -> bool,
    ) -> bool {
        let table = self.tables.get_mut(index.wrapping_sub(self.first));
        table.is_none_or(|table| table.defragment(at, mover, visit))
    }

    pub(crate) const fn average_ttl(&self) -> i64 {
        self.average_ttl
    }

    /// Updates the moving average of the TTL. As in Redis, a new sample has a weight of 1/50.
    pub(crate) const fn note_average_ttl(&mut self, average: i64) {
        if self.average_ttl == 0 {
            self.average_ttl = average;
        }
        self.average_ttl = self.average_ttl / 50 * 49 + average / 50;
    }
}

fn empty_tables(count: usize) -> Box<[Table]> {
    (0..count).map(|_| Table::default()).collect()
}
