//! Key counts of a database, summed over ranges of adjacent hash tables.
//!
//! In cluster mode, a database has 16384 tables. Checking them one by one is too slow for picking a
//! random key or finding the next non-empty table. This module therefore keeps a sum for each
//! *group* of 8 tables and each *block* of 128 tables. The sums answer both queries within a few
//! cache lines, and cost two additions per inserted key.

use core::ops::Range;

use crate::entry::Entry;

/// Number of adjacent hash tables in a *group*. A database keeps one key count per group, so that a
/// search can skip a group without checking each of its tables.
pub(crate) const GROUP: usize = 8;
/// Number of adjacent hash tables in a *block*, which is 16 groups of 8 tables. A database keeps
/// one key count per block, so that a search can skip a whole block at once.
pub(crate) const BLOCK: usize = 128;

/// Selects the keys that a count or a scan covers.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum KeyFilter {
    All,
    /// Keys with a TTL.
    Expiring,
    /// Hashes with field TTLs.
    FieldTtls,
}

impl KeyFilter {
    /// Returns `true` if `entry` matches the filter. Reads only the flags in the entry's pointer,
    /// so it causes no cache miss.
    #[inline]
    pub(crate) fn includes(self, entry: &Entry) -> bool {
        match self {
            Self::All => true,
            Self::Expiring => entry.has_expiry(),
            Self::FieldTtls => entry.has_field_ttls(),
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Count {
    keys: u32,
    expiring: u32,
    timed: u32,
}

impl Count {
    const fn of(self, filter: KeyFilter) -> usize {
        match filter {
            KeyFilter::All => self.keys as usize,
            KeyFilter::Expiring => self.expiring as usize,
            KeyFilter::FieldTtls => self.timed as usize,
        }
    }

    const fn change(&mut self, keys: i32, expiring: i32) {
        self.keys = self.keys.saturating_add_signed(keys);
        self.expiring = self.expiring.saturating_add_signed(expiring);
    }
}

/// The key counts of a database, whose keys are spread over one hash table per cluster slot. Holds
/// the total, a sum for each *block* of 128 tables, and a sum for each *group* of 8 tables.
#[derive(Debug)]
pub(crate) struct KeyCounts {
    blocks: Box<[Count]>,
    groups: Box<[Count]>,
    total: Count,
}

impl KeyCounts {
    pub(crate) fn new(tables: usize) -> Self {
        Self {
            blocks: vec![Count::default(); tables.div_ceil(BLOCK)].into(),
            groups: vec![Count::default(); tables.div_ceil(GROUP)].into(),
            total: Count::default(),
        }
    }

    pub(crate) const fn total(&self, filter: KeyFilter) -> usize {
        self.total.of(filter)
    }

    /// Returns the number of keys that match `filter` in a block of 128 tables.
    pub(crate) fn in_block(&self, block: usize, filter: KeyFilter) -> usize {
        self.blocks.get(block).map_or(0, |count| count.of(filter))
    }

    /// Returns the number of keys that match `filter` in a group of 8 tables.
    pub(crate) fn in_group(&self, group: usize, filter: KeyFilter) -> usize {
        self.groups.get(group).map_or(0, |count| count.of(filter))
    }

    /// Adds signed deltas to a table's number of keys and number of keys with a TTL.
    #[inline]
    pub(crate) fn change(&mut self, table: usize, keys: i32, expiring: i32) {
        self.total.change(keys, expiring);
        if let Some(block) = self.blocks.get_mut(table / BLOCK) {
            block.change(keys, expiring);
        }
        if let Some(group) = self.groups.get_mut(table / GROUP) {
            group.change(keys, expiring);
        }
    }

    /// Adjusts the number of hashes with field TTLs by `timed`, which may be negative. `table` is
    /// the index of the table that holds their keys. Marked cold, because few datasets have such
    /// hashes.
    #[cold]
    pub(crate) fn change_field_ttl_count(&mut self, table: usize, timed: i32) {
        let (block, group) = (table / BLOCK, table / GROUP);
        let sums = self
            .blocks
            .get_mut(block)
            .into_iter()
            .chain(self.groups.get_mut(group));
        for sum in sums.chain([&mut self.total]) {
            sum.timed = sum.timed.saturating_add_signed(timed);
        }
    }

    /// Returns the first table index at or after `table` that may have a key matching `filter`.
    /// Keys are counted only per group of 8 tables, so the caller must still check the returned
    /// table itself.
    pub(crate) fn skip_empty(&self, table: usize, filter: KeyFilter) -> Option<usize> {
        let mut table = table;
        loop {
            let block = self.blocks.get(table / BLOCK)?;
            if block.of(filter) == 0 {
                table = (table / BLOCK + 1) * BLOCK;
                continue;
            }
            let group = self.groups.get(table / GROUP)?;
            if group.of(filter) > 0 {
                return Some(table);
            }
            table = (table / GROUP + 1) * GROUP;
        }
    }

    /// Locates the `nth` key that matches `filter`, to within a group of 8 tables. Returns
    /// `(table, offset)`:
    ///
    /// - `table` is the index of the group's first table.
    /// - `offset` is the number of matching keys in the group that precede the wanted key.
    pub(crate) fn group_of_nth(&self, nth: usize, filter: KeyFilter) -> Option<(usize, usize)> {
        let (block, left) = find_nth(0..self.blocks.len(), nth, |at| self.in_block(at, filter))?;
        let groups = block * (BLOCK / GROUP)..self.groups.len();
        let (group, left) = find_nth(groups, left, |at| self.in_group(at, filter))?;
        Some((group * GROUP, left))
    }
}

/// Finds the `nth` key in consecutive blocks, groups or tables, where `count` returns the number of
/// keys at each of the `indexes`. Returns `(index, offset of the key among those at that index)`.
pub(crate) fn find_nth(
    indexes: Range<usize>,
    nth: usize,
    count: impl Fn(usize) -> usize,
) -> Option<(usize, usize)> {
    let mut left = nth;
    for at in indexes {
        let here = count(at);
        if left < here {
            return Some((at, left));
        }
        left -= here;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn per_table_key_counts_find_which_range_of_tables_contains_the_nth_key() {
        let keys = [
            (3, 2, 1),
            (7, 1, 0),
            (8, 4, 4),
            (127, 1, 0),
            (128, 2, 1),
            (16383, 3, 2),
        ];
        let mut counts = KeyCounts::new(16384);
        for (table, keys, expiring) in keys {
            counts.change(table, keys, expiring);
        }
        for filter in [KeyFilter::All, KeyFilter::Expiring] {
            let mut nth = 0;
            for (table, keys, expiring) in keys {
                let here = if filter == KeyFilter::All {
                    keys
                } else {
                    expiring
                };
                for _ in 0..here {
                    let (group, _) = counts.group_of_nth(nth, filter).unwrap();
                    assert_eq!(group, table / GROUP * GROUP, "key {nth} of {filter:?}");
                    nth += 1;
                }
            }
            assert_eq!(counts.total(filter), nth);
            assert_eq!(counts.group_of_nth(nth, filter), None);
        }
    }

    #[test]
    fn search_for_the_next_table_with_keys_skips_ranges_of_empty_tables() {
        let mut counts = KeyCounts::new(16384);
        counts.change(300, 1, 0);
        assert_eq!(counts.skip_empty(0, KeyFilter::All), Some(296));
        assert_eq!(counts.skip_empty(301, KeyFilter::All), Some(301));
        assert_eq!(counts.skip_empty(304, KeyFilter::All), None);
        assert_eq!(counts.skip_empty(0, KeyFilter::Expiring), None);
        counts.change(300, -1, 0);
        assert_eq!(counts.skip_empty(0, KeyFilter::All), None);
    }
}
