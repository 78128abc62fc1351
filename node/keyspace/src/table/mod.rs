//! A table of entries: extendible hashing over small segments.
//!
//! A table begins as one segment. When that is full it is split by the next bit of the hash, and a
//! directory over the top bits finds the right one. So growth moves a few hundred entries at a time,
//! however large the table is, and the directory doubles by copying numbers. All positions are ordered
//! by the hash, which makes a prefix of it a scan cursor that survives every growth and shrinking.

mod iter;
mod leaves;
mod random;
mod scan;
mod segment;
#[cfg(test)]
mod tests;
mod volatile;

pub(crate) use iter::TableIter;
pub(crate) use scan::{END, POSITION_BITS, mirrored, position_of};
pub(crate) use segment::Cells;

use crate::census::Among;
use crate::entry::Entry;
use crate::hashing::KeyHasher;
use leaves::Leaves;
use segment::{MAX_ENTRIES, Segment};
use volatile::VolatileCounts;

/// The tag of a hash in a segment that is reached by `depth` bits of it.
#[inline]
const fn tag_at(hash: u64, depth: u32) -> u16 {
    ((hash << depth) >> 48) as u16
}

/// Where an entry is; valid until the table is changed.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Position {
    leaf: u32,
    cell: u32,
}

/// A set of entries with distinct keys.
#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    /// The only segment, while there is no directory.
    single: Segment,
    leaves: Option<Box<Leaves>>,
    /// How many entries have an expiry.
    expiring: u32,
    /// How many entries are hashes in which a field has one.
    timed: u32,
    /// The memory of the entries.
    entry_bytes: usize,
}

impl Table {
    /// How many entries there are.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        match &self.leaves {
            None => self.single.len(),
            Some(leaves) => leaves.len(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// How many entries have an expiry.
    pub(crate) const fn expiring(&self) -> usize {
        self.expiring as usize
    }

    /// How many entries are hashes in which a field has a time to live.
    pub(crate) const fn timed(&self) -> usize {
        self.timed as usize
    }

    /// Returns the number of entries of one kind.
    pub(crate) fn count(&self, among: Among) -> usize {
        match among {
            Among::All => self.len(),
            Among::Expiring => self.expiring(),
            Among::Timed => self.timed(),
        }
    }

    /// The memory of the entries with all that they own.
    pub(crate) const fn entry_bytes(&self) -> usize {
        self.entry_bytes
    }

    /// The memory of the table and all that is in it.
    pub(crate) fn memory(&self) -> usize {
        self.bytes() + self.entry_bytes
    }

    /// The memory of the table itself, without its entries.
    pub(crate) fn bytes(&self) -> usize {
        self.single.bytes() + self.leaves.as_ref().map_or(0, |leaves| leaves.bytes())
    }

    #[inline]
    fn segment(&self, leaf: u32) -> Option<&Segment> {
        match &self.leaves {
            None => Some(&self.single),
            Some(leaves) => leaves.segment(leaf),
        }
    }

    /// All entries, in the order of the segments.
    pub(crate) fn iter(&self) -> TableIter<'_> {
        TableIter::new(self)
    }

    /// Where a key is.
    #[inline]
    pub(crate) fn find(&self, hash: u64, key: &[u8]) -> Option<Position> {
        let (leaf, cell) = match &self.leaves {
            None => (0, self.single.find(tag_at(hash, 0), key)?),
            Some(leaves) => leaves.find(hash, key)?,
        };
        Some(Position {
            leaf,
            cell: cell as u32,
        })
    }

    /// Sends for the cells where an entry of this hash should be.
    #[inline]
    pub(crate) fn prefetch_cells(&self, hash: u64) {
        if let Some((segment, tag)) = self.segment_of(hash) {
            segment.prefetch_cells(tag);
        }
    }

    /// Sends for an entry that looks like the one of this hash, and says which it is.
    #[inline]
    pub(crate) fn prefetch_entry(&self, hash: u64) -> Option<&Entry> {
        let (segment, tag) = self.segment_of(hash)?;
        segment.prefetch_entry(tag)
    }

    /// Prepares an empty table for so many entries, so that it need not be divided while they come. Only a promise: what
    /// is reserved for it is bounded.
    pub(crate) fn expect(&mut self, entries: usize) {
        if self.is_empty() && entries > MAX_ENTRIES {
            self.single = Segment::default();
            self.leaves = Some(Box::new(Leaves::for_entries(entries)));
        }
    }

    /// The segment that a hash belongs to, and its tag there.
    #[inline]
    fn segment_of(&self, hash: u64) -> Option<(&Segment, u16)> {
        match &self.leaves {
            None => Some((&self.single, tag_at(hash, 0))),
            Some(leaves) => {
                let leaf = leaves.leaf_of(hash)?;
                Some((&leaf.segment, tag_at(hash, leaf.depth)))
            }
        }
    }

    /// The entry at a position.
    #[inline]
    pub(crate) fn at(&self, position: Position) -> Option<&Entry> {
        self.segment(position.leaf)?.get(position.cell as usize)
    }

    /// Changes the entry at a position (but not its key), and keeps the books.
    #[inline]
    pub(crate) fn edit<R>(
        &mut self,
        position: Position,
        change: impl FnOnce(&mut Entry) -> R,
    ) -> Option<R> {
        let segment = match &mut self.leaves {
            None => &mut self.single,
            Some(leaves) => leaves.segment_mut(position.leaf)?,
        };
        let entry = segment.get_mut(position.cell as usize)?;
        let (memory, before) = (entry.memory(), VolatileCounts::of(entry));
        let result = change(entry);
        entry.note_timed_fields();
        let after = VolatileCounts::of(entry);
        self.entry_bytes = (self.entry_bytes + entry.memory()).saturating_sub(memory);
        if before != after {
            segment.recount(before, after);
            self.recount(position.leaf, before, after);
        }
        Some(result)
    }

    /// Updates the totals and the index after an entry of `leaf` gained or lost a TTL.
    fn recount(&mut self, leaf: u32, before: VolatileCounts, after: VolatileCounts) {
        self.expiring =
            (self.expiring + u32::from(after.expiring)).saturating_sub(before.expiring.into());
        self.timed = (self.timed + u32::from(after.timed)).saturating_sub(before.timed.into());
        if let Some(leaves) = &mut self.leaves {
            leaves.reindex(leaf);
        }
    }

    /// The entry of a key.
    #[inline]
    pub(crate) fn get(&self, hash: u64, key: &[u8]) -> Option<&Entry> {
        self.at(self.find(hash, key)?)
    }

    /// Adds an entry whose key is not in the table.
    pub(crate) fn insert(&mut self, hash: u64, mut entry: Entry, hasher: &KeyHasher) {
        self.expiring += u32::from(entry.has_expiry());
        self.timed += u32::from(entry.note_timed_fields());
        self.entry_bytes += entry.memory();
        if let Some(leaves) = &mut self.leaves {
            leaves.insert(hash, entry, hasher);
        } else if self.single.len() < MAX_ENTRIES {
            entry.set_tag(tag_at(hash, 0));
            self.single.insert(entry);
        } else {
            let mut leaves = Box::new(Leaves::new(core::mem::take(&mut self.single)));
            leaves.insert(hash, entry, hasher);
            self.leaves = Some(leaves);
        }
    }

    /// Moves the cells from segment `first` on, at least `budget` bytes of them, and adds the old ones to `left_behind`.
    /// Returns the segment to go on with, or `None` after the last one. Positions stay valid.
    pub(crate) fn relocate_some(
        &mut self,
        first: usize,
        budget: usize,
        left_behind: &mut Vec<Cells>,
    ) -> Option<usize> {
        let Some(leaves) = &mut self.leaves else {
            left_behind.push(self.single.relocate());
            return None;
        };
        let mut moved = 0;
        for (index, segment) in leaves.segments_mut().enumerate().skip(first) {
            if moved >= budget {
                return Some(index);
            }
            moved += segment.bytes();
            left_behind.push(segment.relocate());
        }
        None
    }

    /// Takes out the entry at a position.
    pub(crate) fn remove_at(&mut self, position: Position) -> Option<Entry> {
        let entry = match &mut self.leaves {
            None => self.single.remove(position.cell as usize),
            Some(leaves) => {
                let entry = leaves.remove(position.leaf, position.cell as usize);
                if let Some(single) = leaves.take_single() {
                    self.single = single;
                    self.leaves = None;
                }
                entry
            }
        };
        let entry = entry?;
        self.expiring = self.expiring.saturating_sub(u32::from(entry.has_expiry()));
        self.timed = (self.timed).saturating_sub(u32::from(entry.has_timed_fields()));
        self.entry_bytes = self.entry_bytes.saturating_sub(entry.memory());
        Some(entry)
    }

    /// Takes out the entry of a key.
    pub(crate) fn remove(&mut self, hash: u64, key: &[u8]) -> Option<Entry> {
        let position = self.find(hash, key)?;
        self.remove_at(position)
    }

    /// Drops up to about `budget` entries, for freeing a detached table step by step. Returns what is
    /// left of the budget; the table is empty if that is not zero.
    pub(crate) fn free_some(
        &mut self,
        budget: usize,
        mut free: impl FnMut(Entry) -> usize,
    ) -> usize {
        let mut left = budget;
        while left > 0 {
            let segment = match &mut self.leaves {
                Some(leaves) => leaves.pop(),
                None => (self.single.len() > 0).then(|| core::mem::take(&mut self.single)),
            };
            let Some(mut segment) = segment else {
                *self = Self::default();
                return left;
            };
            segment.prefetch_all();
            for entry in segment.drain() {
                left = left.saturating_sub(free(entry));
            }
        }
        0
    }
}
