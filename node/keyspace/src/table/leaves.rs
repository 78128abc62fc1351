//! The directory and the segments of a hash table that has outgrown a single segment.
//!
//! This is extendible hashing. The *directory* is an array that is indexed by the top bits of a
//! hash, and each *directory slot* points to a leaf. A *leaf* is a segment together with the hash
//! prefix that its entries share. The *depth* is the number of bits in a prefix.

use super::segment::{FEW_ENTRIES, MAX_ENTRIES, Segment};
use super::tag_at;
use super::volatile::{VolatileCounts, VolatileIndex};
use crate::defrag::Mover;
use crate::entry::Entry;
use crate::hashing::KeyHasher;
use crate::key_counts::KeyFilter;

/// Maximum number of hash bits that index the directory. A segment whose hash prefix already has
/// this many bits cannot be split, so it grows beyond its usual size instead.
pub(super) const MAX_DEPTH: u32 = 22;

// Each removal merges at most one pair of segments, and merging begins with `FEW_ENTRIES` entries
// left. Those removals suffice for every level, so deletions never leave two empty siblings.
const _: () = assert!(FEW_ENTRIES > MAX_DEPTH as usize);

/// A segment of the hash table, which holds the entries whose hash starts with the `depth` bits of
/// `prefix`.
#[derive(Clone, Debug)]
pub(super) struct Leaf {
    pub(super) segment: Segment,
    pub(super) prefix: u32,
    pub(super) depth: u32,
}

#[derive(Clone, Debug)]
pub(super) struct Leaves {
    /// Maps the first `depth` bits of a hash to an index in `leaves`.
    directory: Vec<u32>,
    depth: u32,
    leaves: Vec<Leaf>,
    volatile: VolatileIndex,
    len: usize,
    /// Total size of the cell arrays in bytes.
    cell_bytes: usize,
    /// The largest number of cells (buckets) that any segment has had.
    cells_max: usize,
    /// The number of entries that each segment of a presized table is expected to reach at least.
    /// Up to this size, segments grow in larger steps to save resizes. Zero if the table was not
    /// presized.
    expected: usize,
}

impl Leaves {
    /// Creates a directory with `single` as its only segment. A table calls this when its first
    /// segment is full and is about to be split.
    pub(super) fn new(single: Segment) -> Self {
        let (len, cell_bytes) = (single.len(), single.bytes());
        let cells_max = single.capacity();
        let mut volatile = VolatileIndex::new(1);
        volatile.set(0, single.volatile());
        let leaves = vec![Leaf {
            segment: single,
            prefix: 0,
            depth: 0,
        }];
        Self {
            directory: vec![0],
            depth: 0,
            leaves,
            volatile,
            len,
            cell_bytes,
            cells_max,
            expected: 0,
        }
    }

    /// Creates enough empty segments to hold `entries` entries, usually without splitting.
    pub(super) fn for_entries(entries: usize) -> Self {
        /// Limits presizing to 2^14 segments, which take about 512 KiB while empty. Larger tables
        /// grow by splitting segments.
        const DEPTH_MAX: u32 = 14;
        /// The planned number of entries per segment. It is below the maximum, because random
        /// hashes fill the segments unevenly.
        const TARGET_LOAD: usize = MAX_ENTRIES - MAX_ENTRIES / 8;
        let wanted = entries.div_ceil(TARGET_LOAD).min(1 << DEPTH_MAX);
        let depth = wanted.next_power_of_two().trailing_zeros();
        let leaf = |prefix| Leaf {
            segment: Segment::default(),
            prefix,
            depth,
        };
        let share = (entries >> depth).min(TARGET_LOAD);
        Self {
            directory: (0..1 << depth).collect(),
            depth,
            leaves: (0..1 << depth).map(leaf).collect(),
            volatile: VolatileIndex::new(1 << depth),
            len: 0,
            cell_bytes: 0,
            cells_max: 0,
            expected: share - share / 8,
        }
    }

    /// Gives each segment of an empty, presized table room for its expected entries.
    pub(super) fn allocate_expected(&mut self) {
        for leaf in &mut self.leaves {
            leaf.segment = Segment::with_room_for(self.expected);
            self.cell_bytes += leaf.segment.bytes();
            self.cells_max = leaf.segment.capacity();
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) const fn bytes(&self) -> usize {
        self.cell_bytes
            + self.leaves.capacity() * size_of::<Leaf>()
            + self.directory.capacity() * size_of::<u32>()
            + self.volatile.bytes()
    }

    /// Returns the index in `leaves` of the segment that `hash` belongs to.
    #[inline]
    fn index_of(&self, hash: u64) -> u32 {
        // Take the top `depth` bits of the hash. This needs two shifts, because a single shift by
        // 64 would overflow when `depth` is 0.
        let index = (hash >> 1) >> (63 - self.depth);
        self.directory
            .get(index as usize)
            .copied()
            .unwrap_or_default()
    }

    #[inline]
    pub(super) fn leaf_of(&self, hash: u64) -> Option<&Leaf> {
        self.leaves.get(self.index_of(hash) as usize)
    }

    /// Returns the first leaf (segment) that may have entries matching `filter`. The search starts
    /// at the leaf that `hash` belongs to, and continues in hash order.
    pub(super) fn leaf_with(&self, hash: u64, filter: KeyFilter) -> Option<&Leaf> {
        let leaf = self.leaf_of(hash)?;
        if leaf.segment.count(filter) > 0 {
            return Some(leaf);
        }
        let end = self.directory_index(leaf.prefix + 1, leaf.depth);
        let index = self.directory.get(self.volatile.next(end, filter)?)?;
        self.leaves.get(*index as usize)
    }

    /// Returns the first directory index that a hash prefix covers. `depth` is the length of
    /// `prefix` in bits.
    const fn directory_index(&self, prefix: u32, depth: u32) -> usize {
        (prefix as usize) << (self.depth - depth)
    }

    /// Records in the TTL bitmaps whether segment `index` holds entries with TTLs. Call this when
    /// the segment's number of such entries has changed.
    #[inline]
    pub(super) fn reindex(&mut self, index: u32) {
        if let Some(leaf) = self.leaves.get(index as usize) {
            let slot = self.directory_index(leaf.prefix, leaf.depth);
            self.volatile.set(slot, leaf.segment.volatile());
        }
    }

    #[inline]
    pub(super) fn segment(&self, leaf: u32) -> Option<&Segment> {
        self.leaves.get(leaf as usize).map(|leaf| &leaf.segment)
    }

    #[inline]
    pub(super) fn segment_mut(&mut self, leaf: u32) -> Option<&mut Segment> {
        self.leaves
            .get_mut(leaf as usize)
            .map(|leaf| &mut leaf.segment)
    }

    pub(super) fn segments_mut(&mut self) -> impl Iterator<Item = &mut Segment> {
        self.leaves.iter_mut().map(|leaf| &mut leaf.segment)
    }

    /// Moves the directory, but not the segments.
    pub(super) fn defragment(mut self: Box<Self>, mover: &mut Mover<'_>) -> Box<Self> {
        mover.vec(&mut self.directory);
        mover.vec(&mut self.leaves);
        mover.owned(self)
    }

    pub(super) fn as_slice(&self) -> &[Leaf] {
        &self.leaves
    }

    /// Returns an upper bound on the number of cells in any segment.
    pub(super) const fn cells_max(&self) -> usize {
        self.cells_max
    }

    /// Returns the number of segments.
    pub(super) const fn count(&self) -> usize {
        self.leaves.len()
    }

    #[inline]
    pub(super) fn find(&self, hash: u64, key: &[u8]) -> Option<(u32, usize)> {
        let index = self.index_of(hash);
        let leaf = self.leaves.get(index as usize)?;
        Some((index, leaf.segment.find(tag_at(hash, leaf.depth), key)?))
    }

    pub(super) fn insert(&mut self, hash: u64, mut entry: Entry, hasher: &KeyHasher) {
        self.len += 1;
        // Split the target segment until it has room. The loop terminates, because a segment at
        // `MAX_DEPTH` accepts the entry even if it is full.
        loop {
            let index = self.index_of(hash);
            let Some(leaf) = self.leaves.get_mut(index as usize) else {
                return;
            };
            if leaf.segment.len() < MAX_ENTRIES || leaf.depth >= MAX_DEPTH {
                entry.set_tag(tag_at(hash, leaf.depth));
                let before = leaf.segment.bytes();
                let volatile = !VolatileCounts::of(&entry).is_zero();
                leaf.segment.insert_towards(entry, self.expected);
                self.cell_bytes = self.cell_bytes + leaf.segment.bytes() - before;
                self.cells_max = self.cells_max.max(leaf.segment.capacity());
                if volatile {
                    self.reindex(index);
                }
                return;
            }
            self.split(index, hasher);
        }
    }

    /// Splits a full segment in two, dividing its entries by the next bit of their hashes.
    fn split(&mut self, index: u32, hasher: &KeyHasher) {
        let Some(leaf) = self.leaves.get_mut(index as usize) else {
            return;
        };
        let (depth, prefix) = (leaf.depth + 1, leaf.prefix << 1);
        self.cell_bytes -= leaf.segment.bytes();
        let entries = leaf.segment.cells().iter().flatten();
        let lower = entries.filter(|entry| is_lower(entry)).count();
        let upper = leaf.segment.len() - lower;
        let mut halves = [lower, upper].map(Segment::with_room_for);
        let [low, high] = &mut halves;
        // Entries do not store their full hash, so every key must be read and hashed again.
        // Prefetch all entries first, so that their cache misses overlap.
        leaf.segment.prefetch_all();
        for mut entry in leaf.segment.drain() {
            let half = if is_lower(&entry) {
                &mut *low
            } else {
                &mut *high
            };
            entry.set_tag(tag_at(hasher.hash(entry.key()), depth));
            half.insert(entry);
        }
        let [low, high] = halves;
        self.cell_bytes += low.bytes() + high.bytes();
        *leaf = Leaf {
            segment: low,
            prefix,
            depth,
        };
        let sibling = self.leaves.len() as u32;
        self.leaves.push(Leaf {
            segment: high,
            prefix: prefix | 1,
            depth,
        });
        if depth > self.depth {
            self.directory = self
                .directory
                .iter()
                .flat_map(|&leaf| [leaf, leaf])
                .collect();
            self.depth = depth;
            self.volatile = self.volatile.doubled(self.directory.len());
        }
        self.update_directory(prefix | 1, depth, sibling);
        self.reindex(index);
        self.reindex(sibling);
    }

    /// Updates the directory so that all hashes that start with the `depth` bits of `prefix` map to
    /// `leaf`.
    fn update_directory(&mut self, prefix: u32, depth: u32, leaf: u32) {
        let width = self.depth - depth;
        let start = (prefix as usize) << width;
        if let Some(range) = self.directory.get_mut(start..start + (1 << width)) {
            range.fill(leaf);
        }
    }

    pub(super) fn remove(&mut self, leaf: u32, cell: usize) -> Option<Entry> {
        let segment = self.segment_mut(leaf)?;
        let before = segment.bytes();
        let entry = segment.remove(cell)?;
        let after = segment.bytes();
        let few = segment.len() <= FEW_ENTRIES;
        self.len -= 1;
        self.cell_bytes = self.cell_bytes + after - before;
        if !VolatileCounts::of(&entry).is_zero() {
            self.reindex(leaf);
        }
        if few {
            self.merge_with_sibling(leaf);
        }
        Some(entry)
    }

    /// Merges a segment with its sibling if both have few entries. Siblings are segments whose hash
    /// prefixes differ only in the last bit.
    ///
    /// No key is rehashed. An entry's tag is the 16 hash bits that follow its segment's prefix.
    /// Merging removes the last bit from the prefix, so that bit becomes the first bit of the new
    /// tag, and the old tag shifts right by one.
    fn merge_with_sibling(&mut self, index: u32) {
        let Some(leaf) = self.leaves.get(index as usize) else {
            return;
        };
        if leaf.depth == 0 {
            return;
        }
        let (prefix, depth) = (leaf.prefix, leaf.depth);
        let sibling_at = ((prefix ^ 1) as usize) << (self.depth - depth);
        let Some(&sibling) = self.directory.get(sibling_at) else {
            return;
        };
        let mergeable = self.leaves.get(sibling as usize).is_some_and(|other| {
            other.depth == depth && sibling != index && other.segment.len() <= FEW_ENTRIES
        });
        if !mergeable {
            return;
        }
        let mut merged = Segment::default();
        let mut freed = 0;
        for (at, bit) in [(index, prefix & 1), (sibling, !prefix & 1)] {
            let Some(segment) = self.segment_mut(at) else {
                return;
            };
            freed += segment.bytes();
            for mut entry in segment.drain() {
                entry.set_tag((entry.tag() >> 1) | ((bit as u16) << 15));
                merged.insert(entry);
            }
        }
        self.cell_bytes = self.cell_bytes + merged.bytes() - freed;
        self.update_directory(prefix >> 1, depth - 1, index);
        if let Some(leaf) = self.leaves.get_mut(index as usize) {
            *leaf = Leaf {
                segment: merged,
                prefix: prefix >> 1,
                depth: depth - 1,
            };
        }
        let upper_half = self.directory_index(prefix | 1, depth);
        self.volatile.set(upper_half, VolatileCounts::default());
        self.reindex(index);
        self.remove_leaf(sibling);
    }

    /// Removes a leaf that the directory no longer points to. The last element of `leaves` moves
    /// into the gap, and the directory is updated for it.
    fn remove_leaf(&mut self, index: u32) {
        self.leaves.swap_remove(index as usize);
        if let Some(moved) = self.leaves.get(index as usize) {
            self.update_directory(moved.prefix, moved.depth, index);
        }
    }

    /// Takes the only segment, or returns `None` if there are several.
    pub(super) fn take_single(&mut self) -> Option<Segment> {
        match self.leaves.as_mut_slice() {
            [leaf] if leaf.depth == 0 => Some(core::mem::take(&mut leaf.segment)),
            _ => None,
        }
    }

    /// Removes a segment in order to free it. Does not update the directory.
    pub(super) fn pop(&mut self) -> Option<Segment> {
        self.leaves.pop().map(|leaf| leaf.segment)
    }
}

/// Returns `true` if the entry goes to the lower half when its segment is split.
fn is_lower(entry: &Entry) -> bool {
    entry.tag() >> 15 == 0
}
