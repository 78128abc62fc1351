//! A hash table of entries, using extendible hashing over small segments.
//!
//! A *segment* is a small open-addressing table. Its *cells* are the buckets, each of which is
//! empty or points to an entry. The pointer includes a *tag*: 16 bits of the key's hash.
//!
//! A table starts as one segment. A full segment is split by the next bit of the hash, and a
//! directory maps the top bits of a hash to its segment. Growth therefore moves only a few hundred
//! entries at a time, and doubling the directory copies only indexes. Entries are ordered by hash,
//! so a hash prefix is a scan cursor that stays valid while the table grows or shrinks.

mod defrag;
mod iter;
mod leaves;
mod random;
mod scan;
mod segment;
#[cfg(test)]
mod tests;
mod volatile;

pub(crate) use defrag::TableCursor;
pub(crate) use iter::TableIter;
pub(crate) use scan::{END, POSITION_BITS, position_of, reverse_cursor_bits};
pub(crate) use segment::Cells;

use crate::entry::Entry;
use crate::hashing::KeyHasher;
use crate::key_counts::KeyFilter;
use crate::keyspace::prefetch::PrefetchAddress;
use leaves::Leaves;
use segment::{MAX_ENTRIES, Segment};
use volatile::VolatileCounts;

/// Returns the 16 bits of `hash` that follow its first `depth` bits. The first bits select a
/// segment, and these 16 bits (the tag) locate the entry within that segment.
#[inline]
const fn tag_at(hash: u64, depth: u32) -> u16 {
    ((hash << depth) >> 48) as u16
}

/// The position of an entry. Valid until the table is modified.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Position {
    leaf: u32,
    cell: u32,
}

/// A set of entries with distinct keys.
#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    /// The storage of a small table, whose entries fit in one segment. A larger table stores its
    /// segments in `leaves`, and this field is then empty.
    single: Segment,
    leaves: Option<Box<Leaves>>,
    /// Number of entries with a TTL.
    expiring: u32,
    /// Number of hashes with field TTLs.
    timed: u32,
    /// Memory usage of the entries, in bytes.
    entry_bytes: usize,
}

impl Table {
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

    /// Returns the number of entries with a TTL.
    pub(crate) const fn expiring(&self) -> usize {
        self.expiring as usize
    }

    /// Returns the number of hashes with field TTLs.
    pub(crate) const fn timed(&self) -> usize {
        self.timed as usize
    }

    /// Returns the number of entries that match `filter`.
    pub(crate) fn count(&self, filter: KeyFilter) -> usize {
        match filter {
            KeyFilter::All => self.len(),
            KeyFilter::Expiring => self.expiring(),
            KeyFilter::FieldTtls => self.timed(),
        }
    }

    /// Returns the memory usage of the entries and their values, in bytes.
    pub(crate) const fn entry_bytes(&self) -> usize {
        self.entry_bytes
    }

    /// Returns the memory usage of the table including its entries, in bytes.
    pub(crate) fn memory(&self) -> usize {
        self.bytes() + self.entry_bytes
    }

    /// Returns the memory usage of the table excluding its entries, in bytes.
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

    pub(crate) fn iter(&self) -> TableIter<'_> {
        TableIter::new(self)
    }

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

    /// Prefetches the cells (buckets) in which a lookup of `hash` starts.
    #[inline]
    pub(crate) fn prefetch_cells(&self, hash: u64) {
        if let Some(address) = self.cells_address(hash) {
            address.prefetch();
        }
    }

    /// Returns the address of the header of the segment that `hash` belongs to, without reading it.
    #[inline]
    pub(crate) fn segment_address(&self, hash: u64) -> Option<PrefetchAddress> {
        let leaf = self.leaves.as_ref()?.leaf_of(hash)?;
        Some(PrefetchAddress::of(leaf))
    }

    /// Returns the address of the cells in which a lookup of `hash` starts.
    #[inline]
    pub(crate) fn cells_address(&self, hash: u64) -> Option<PrefetchAddress> {
        let (segment, tag) = self.segment_of(hash)?;
        Some(segment.cells_address(tag))
    }

    /// Prefetches and returns the [likely entry](Self::likely_entry) for `hash`.
    #[inline]
    pub(crate) fn prefetch_entry(&self, hash: u64) -> Option<&Entry> {
        self.likely_entry(hash).inspect(|entry| entry.prefetch())
    }

    /// Prefetches the cells for `hash` in step 0, and the entry in step 1. Returns `true` if a step
    /// remains.
    pub(crate) fn prefetch_step(&self, hash: u64, step: usize) -> bool {
        if step == 0 {
            self.prefetch_cells(hash);
        } else {
            self.prefetch_entry(hash);
        }
        step == 0
    }

    /// Returns the entry that probably has the given `hash`, without reading it. Only the 16 stored
    /// hash bits are compared, so the entry may belong to another key.
    #[inline]
    pub(crate) fn likely_entry(&self, hash: u64) -> Option<&Entry> {
        let (segment, tag) = self.segment_of(hash)?;
        segment.likely_entry(tag)
    }

    /// Presizes an empty table for `entries` entries, to avoid splits while they are inserted. The
    /// number is only a hint, so the reservation is capped.
    pub(crate) fn reserve(&mut self, entries: usize) {
        if self.is_empty() && entries > MAX_ENTRIES {
            self.single = Segment::default();
            self.leaves = Some(Box::new(Leaves::for_entries(entries)));
        }
    }

    /// Creates a table for `entries` entries that the caller is about to insert. Unlike
    /// [`Self::reserve`], this allocates the cells at once.
    pub(crate) fn with_capacity(entries: usize) -> Self {
        let mut table = Self::default();
        table.reserve(entries);
        match &mut table.leaves {
            Some(leaves) => leaves.allocate_expected(),
            None => table.single = Segment::with_room_for(entries),
        }
        table
    }

    /// Returns the segment that `hash` belongs to, and the 16 hash bits (the tag) that locate an
    /// entry within that segment.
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

    #[inline]
    pub(crate) fn at(&self, position: Position) -> Option<&Entry> {
        self.segment(position.leaf)?.get(position.cell as usize)
    }

    /// Modifies an entry, except for its key, and updates the memory and TTL accounting.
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
        entry.update_field_ttl_flag();
        let after = VolatileCounts::of(entry);
        self.entry_bytes = (self.entry_bytes + entry.memory()).saturating_sub(memory);
        if before != after {
            segment.recount(before, after);
            self.recount(position.leaf, before, after);
        }
        Some(result)
    }

    /// Updates the table's TTL counts and its bitmap of segments with TTLs, after an entry in
    /// segment `leaf` gained or lost a TTL.
    fn recount(&mut self, leaf: u32, before: VolatileCounts, after: VolatileCounts) {
        self.expiring =
            (self.expiring + u32::from(after.expiring)).saturating_sub(before.expiring.into());
        self.timed = (self.timed + u32::from(after.timed)).saturating_sub(before.timed.into());
        if let Some(leaves) = &mut self.leaves {
            leaves.reindex(leaf);
        }
    }

    #[inline]
    pub(crate) fn get(&self, hash: u64, key: &[u8]) -> Option<&Entry> {
        self.at(self.find(hash, key)?)
    }

    /// Adds an entry whose key is not in the table.
    pub(crate) fn insert(&mut self, hash: u64, mut entry: Entry, hasher: &KeyHasher) {
        self.expiring += u32::from(entry.has_expiry());
        self.timed += u32::from(entry.update_field_ttl_flag());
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

    /// Defragments the table by reallocating about `budget` bytes of cell arrays, starting at
    /// segment `first`. Adds the old arrays to `old_cells` for the caller to free.
    ///
    /// Returns the segment at which to resume, or `None` at the end. The [`Position`]s of entries
    /// stay valid.
    pub(crate) fn relocate_some(
        &mut self,
        first: usize,
        budget: usize,
        old_cells: &mut Vec<Cells>,
    ) -> Option<usize> {
        let Some(leaves) = &mut self.leaves else {
            old_cells.push(self.single.relocate());
            return None;
        };
        let mut moved = 0;
        for (index, segment) in leaves.segments_mut().enumerate().skip(first) {
            if moved >= budget {
                return Some(index);
            }
            moved += segment.bytes();
            old_cells.push(segment.relocate());
        }
        None
    }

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
        self.timed = (self.timed).saturating_sub(u32::from(entry.has_field_ttls()));
        self.entry_bytes = self.entry_bytes.saturating_sub(entry.memory());
        Some(entry)
    }

    pub(crate) fn remove(&mut self, hash: u64, key: &[u8]) -> Option<Entry> {
        let position = self.find(hash, key)?;
        self.remove_at(position)
    }

    /// Frees a part of a discarded table. Removes entries and passes each to `free`, which returns
    /// the cost of freeing it. Stops when the total cost reaches about `budget`.
    ///
    /// Returns the unused budget, which is nonzero only if the table is now empty.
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
