//! The traversal of the exported slots, in the order of (slot, database, key hash).

use shoal_slots::{SLOT_COUNT, Slot, SlotSet};

use crate::encodings::transfer::scan_table;
use crate::entry::Entry;
use crate::hashing::KeyHasher;
use crate::keyspace::Keyspace;
use crate::table::{END, Table, position_of};

/// The position of the traversal. Every possible key, whether or not it exists, is either before
/// the position or not.
#[derive(Debug)]
pub(super) struct SlotScan {
    slots: SlotSet,
    /// The current slot, or `None` at the end.
    slot: Option<Slot>,
    db: usize,
    position: u64,
    /// Number of keys that were visited in the current table.
    table_keys: usize,
    /// Memory usage in bytes of the keys that were visited in the current table.
    table_bytes: usize,
    visited: u64,
}

impl SlotScan {
    pub(super) fn new(slots: SlotSet) -> Self {
        Self {
            slot: slots.first(),
            slots,
            db: 0,
            position: 0,
            table_keys: 0,
            table_bytes: 0,
            visited: 0,
        }
    }

    pub(super) const fn is_finished(&self) -> bool {
        self.slot.is_none()
    }

    /// Returns the number of keys that were visited.
    pub(super) const fn visited(&self) -> u64 {
        self.visited
    }

    /// Returns `true` if `key`, whose slot is `slot`, is exported and lies before the position.
    #[inline]
    pub(super) fn has_passed(&self, slot: Slot, db: usize, key: &[u8], hasher: &KeyHasher) -> bool {
        self.slots.contains(slot)
            && self.slot.is_none_or(|current| {
                let order = (slot, db).cmp(&(current, self.db));
                order.is_lt() || (order.is_eq() && position_of(hasher.hash(key)) < self.position)
            })
    }

    /// Skips finished and empty tables. Returns the database and the table in which the traversal
    /// continues, or `None` at the end.
    pub(super) fn seek<'k>(&mut self, keyspace: &'k Keyspace) -> Option<(usize, &'k Table)> {
        let next = self.tables_ahead(keyspace).next();
        let Some((slot, db, table)) = next else {
            self.slot = None;
            return None;
        };
        if (Some(slot), db) != (self.slot, self.db) {
            (self.slot, self.db, self.position) = (Some(slot), db, 0);
            (self.table_keys, self.table_bytes) = (0, 0);
        }
        Some((db, table))
    }

    /// Visits entries of `table`, the result of [`Self::seek`], as [`scan_table`] does.
    #[inline]
    pub(super) fn visit<'t>(
        &mut self,
        table: &'t Table,
        hasher: &KeyHasher,
        mut visit: impl FnMut(&'t Entry) -> bool,
    ) {
        self.position = scan_table(table, self.position, hasher, |entry| {
            self.visited += 1;
            self.table_keys += 1;
            self.table_bytes += entry.memory();
            visit(entry)
        });
    }

    /// Estimates the number and the memory usage in bytes of the keys that are yet to be visited.
    pub(super) fn remaining(&self, keyspace: &Keyspace) -> (usize, usize) {
        let (mut keys, mut bytes) = (0, 0);
        for (slot, db, table) in self.tables_ahead(keyspace) {
            let is_current = (Some(slot), db) == (self.slot, self.db);
            let (visited_keys, visited_bytes) = if is_current {
                (self.table_keys, self.table_bytes)
            } else {
                (0, 0)
            };
            keys += table.len().saturating_sub(visited_keys);
            bytes += table.entry_bytes().saturating_sub(visited_bytes);
        }
        (keys, bytes)
    }

    /// Returns the non-empty tables that the traversal has not finished.
    fn tables_ahead<'k>(
        &self,
        keyspace: &'k Keyspace,
    ) -> impl Iterator<Item = (Slot, usize, &'k Table)> {
        let first_slot = self.slot.map_or(SLOT_COUNT, Slot::get);
        let first_db = self.db + usize::from(self.position >= END);
        let slots = (first_slot..SLOT_COUNT).filter_map(Slot::new);
        let exported = slots.filter(|slot| self.slots.contains(*slot));
        exported.flat_map(move |slot| {
            let skipped = if slot.get() == first_slot {
                first_db
            } else {
                0
            };
            let databases = keyspace.tables.databases().iter().enumerate().skip(skipped);
            let occupied = databases.filter(|(_, database)| database.len() > 0);
            occupied.filter_map(move |(db, database)| {
                let table = database.table(slot.index())?;
                (!table.is_empty()).then_some((slot, db, table))
            })
        })
    }
}
