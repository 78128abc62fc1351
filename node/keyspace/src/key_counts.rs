//! Key counts of a database, aggregated over ranges of adjacent tables.
//!
//! Checking 16384 tables one by one is too slow for picking a random key or finding the next
//! non-empty table. Two levels of sums answer both queries within a few cache lines, and cost two
//! additions per inserted key.

use crate::entry::Entry;

/// Tables per group, the lower level.
pub(crate) const GROUP: usize = 8;
/// Tables per block, the upper level.
pub(crate) const BLOCK: usize = 128;

/// Selects the keys that a count or a scan covers.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum KeyFilter {
    All,
    /// Keys with a TTL.
    Expiring,
    /// Hashes with field TTLs.
    Timed,
}

impl KeyFilter {
    /// Returns whether the entry is of this kind. Reads only the tagged pointer.
    #[inline]
    pub(crate) fn includes(self, entry: &Entry) -> bool {
        match self {
            Self::All => true,
            Self::Expiring => entry.has_expiry(),
            Self::Timed => entry.has_timed_fields(),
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
            KeyFilter::Timed => self.timed as usize,
        }
    }

    const fn change(&mut self, keys: i32, expiring: i32) {
        self.keys = self.keys.saturating_add_signed(keys);
        self.expiring = self.expiring.saturating_add_signed(expiring);
    }
}

/// Key counts per group of tables, per block of tables, and in total.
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

    /// Adds a signed delta to a table's number of hashes with field TTLs. Few datasets have any.
    #[cold]
    pub(crate) fn change_timed(&mut self, table: usize, timed: i32) {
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

    /// Returns `table` if its group has matching keys, or else the first table of the next group
    /// that has any.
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

    /// Returns the first table of the group that holds the `nth` matching key, and the rank of the
    /// key within that group.
    pub(crate) fn group_of_nth(&self, nth: usize, filter: KeyFilter) -> Option<(usize, usize)> {
        let (block, left) = walk(&self.blocks, nth, filter)?;
        let first = block * (BLOCK / GROUP);
        let (group, left) = walk(self.groups.get(first..)?, left, filter)?;
        Some(((first + group) * GROUP, left))
    }
}

/// Returns the index of the count that contains the `nth` key, and the key's rank in it.
fn walk(counts: &[Count], nth: usize, filter: KeyFilter) -> Option<(usize, usize)> {
    let mut left = nth;
    for (at, count) in counts.iter().enumerate() {
        let here = count.of(filter);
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
    fn group_of_nth_finds_group_of_every_key() {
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
    fn skip_empty_skips_groups_without_keys() {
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
