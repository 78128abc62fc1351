//! The hash index of a large sorted set, which maps a member to its handle.
//!
//! The index uses extendible hashing: a directory maps the first bits of the hash to a segment, and
//! a full segment is split by the next bit, so growth moves at most about a thousand cells. Each
//! cell stores 32 bits of the hash with the handle. That suffices for inserting, splitting and
//! scanning, so members are read only to confirm a match.

mod segment;

use segment::{Cell, Segment};

use shoal_prefetch::prefetch;

use super::members::Handle;

/// Maximum number of hash bits that index the directory. A segment at this depth grows beyond its
/// usual size instead of splitting.
const MAX_DEPTH: u32 = 24;
/// The cursor that ends a scan. All other cursors are lower.
pub(crate) const END: u64 = 1 << 32;

/// A hash index of the handles of all members.
#[derive(Clone, Debug)]
pub(super) struct Index {
    /// The segment index for each value of the first `depth` bits of a hash.
    directory: Vec<u32>,
    depth: u32,
    segments: Vec<Segment>,
    /// Total size of the cell arrays in bytes.
    cell_bytes: usize,
}

impl Default for Index {
    fn default() -> Self {
        Self {
            directory: vec![0],
            depth: 0,
            segments: vec![Segment::default()],
            cell_bytes: 0,
        }
    }
}

/// Returns the upper 32 bits of a hash, which are the part that the index stores.
const fn stored_bits(hash: u64) -> u32 {
    (hash >> 32) as u32
}

impl Index {
    /// Returns the heap memory in bytes.
    pub(super) const fn bytes(&self) -> usize {
        self.cell_bytes
            + self.segments.capacity() * size_of::<Segment>()
            + self.directory.capacity() * size_of::<u32>()
    }

    pub(super) const fn segments(&self) -> usize {
        self.segments.len()
    }

    /// Returns the index of the segment for `hash`.
    #[inline]
    fn segment_of(&self, hash: u32) -> usize {
        // Two shifts, because shifting by 32 at depth 0 would not be defined.
        let at = (hash >> 1) >> (31 - self.depth);
        self.directory.get(at as usize).copied().unwrap_or(0) as usize
    }

    /// Prefetches the header of the segment for `hash`.
    pub(super) fn prefetch_segment(&self, hash: u64) {
        if let Some(segment) = self.segments.get(self.segment_of(stored_bits(hash))) {
            prefetch(core::ptr::from_ref(segment));
        }
    }

    /// Prefetches the cells that may hold `hash`.
    pub(super) fn prefetch_cells(&self, hash: u64) {
        let hash = stored_bits(hash);
        if let Some(segment) = self.segments.get(self.segment_of(hash)) {
            segment.prefetch(hash);
        }
    }

    /// Returns the handle with this hash for which `is_match` returns `true`.
    #[inline]
    pub(super) fn find(&self, hash: u64, is_match: impl FnMut(Handle) -> bool) -> Option<Handle> {
        let hash = stored_bits(hash);
        self.segments
            .get(self.segment_of(hash))?
            .find(hash, is_match)
    }

    /// Inserts the handle of a member that is not yet in the index.
    pub(super) fn insert(&mut self, hash: u64, handle: Handle) {
        let cell = Cell::new(stored_bits(hash), handle);
        // Each iteration splits a full segment. The depth limit guarantees termination.
        loop {
            let at = self.segment_of(cell.hash());
            let Some(segment) = self.segments.get_mut(at) else {
                return;
            };
            if !segment.is_full() || segment.depth() >= MAX_DEPTH {
                let before = segment.bytes();
                segment.insert(cell);
                self.cell_bytes = self.cell_bytes + segment.bytes() - before;
                return;
            }
            self.split(at);
        }
    }

    /// Splits a segment by the next bit of the hash.
    fn split(&mut self, at: usize) {
        let Some(segment) = self.segments.get_mut(at) else {
            return;
        };
        let before = segment.bytes();
        let (sibling, first) = segment.split();
        self.cell_bytes = self.cell_bytes + segment.bytes() + sibling.bytes() - before;
        let depth = sibling.depth();
        if depth > self.depth {
            let doubled = self.directory.iter().flat_map(|&at| [at, at]);
            self.directory = doubled.collect();
            self.depth = depth;
        }
        // Point all directory slots with the sibling's prefix to the sibling.
        let start = (first >> (32 - self.depth)) as usize;
        let width = 1 << (self.depth - depth);
        if let Some(slots) = self.directory.get_mut(start..start + width) {
            slots.fill(self.segments.len() as u32);
        }
        self.segments.push(sibling);
    }

    pub(super) fn remove(&mut self, hash: u64, handle: Handle) {
        let cell = Cell::new(stored_bits(hash), handle);
        let at = self.segment_of(cell.hash());
        if let Some(segment) = self.segments.get_mut(at) {
            let before = segment.bytes();
            segment.remove(cell);
            self.cell_bytes = self.cell_bytes + segment.bytes() - before;
        }
    }

    /// Visits a few members, starting at `cursor`. Returns the next cursor, or [`END`] at the end.
    ///
    /// Members are visited in hash order, regardless of how the index is segmented, so a scan
    /// returns every member that is present throughout.
    pub(super) fn scan(&self, cursor: u64, visit: impl FnMut(Handle)) -> u64 {
        let Ok(hash) = u32::try_from(cursor) else {
            return END;
        };
        match self.segments.get(self.segment_of(hash)) {
            Some(segment) => segment.scan(hash, visit),
            None => END,
        }
    }

    /// Frees the last segment without updating the directory. Returns `false` if there is none.
    pub(super) fn free_segment(&mut self) -> bool {
        self.segments.pop().is_some()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    /// A well-distributed hash in which every three consecutive keys collide.
    fn hash_of(key: u32) -> u64 {
        u64::from(key / 3).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }

    fn scan_all(index: &Index, mut between: impl FnMut()) -> Vec<u32> {
        let (mut found, mut cursor) = (Vec::new(), 0);
        while cursor < END {
            let next = index.scan(cursor, |handle| found.push(handle.0));
            assert!(next > cursor);
            cursor = next;
            between();
        }
        found
    }

    proptest! {
        #[test]
        fn index_matches_map_model(steps in prop::collection::vec((0u32..4000, any::<bool>()), 1..4000)) {
            let mut index = Index::default();
            let mut model = BTreeMap::new();
            for (key, add) in steps {
                let found = index.find(hash_of(key), |handle| handle.0 == key);
                prop_assert_eq!(found.is_some(), model.contains_key(&key));
                if add && found.is_none() {
                    index.insert(hash_of(key), Handle(key));
                    model.insert(key, ());
                } else if !add {
                    index.remove(hash_of(key), Handle(key));
                    model.remove(&key);
                }
            }
            let mut all = scan_all(&index, || ());
            all.sort_unstable();
            prop_assert!(all.iter().eq(model.keys()));
            let bytes: usize = index.segments.iter().map(Segment::bytes).sum();
            prop_assert_eq!(index.cell_bytes, bytes);
        }
    }

    #[test]
    fn scan_during_resizing_returns_all_stable_members() {
        let mut index = Index::default();
        for key in 0..50_000 {
            index.insert(hash_of(key), Handle(key));
        }
        let (mut found, mut cursor, mut other) = (Vec::new(), 0, 50_000);
        while cursor < END {
            cursor = index.scan(cursor, |handle| found.push(handle.0));
            // Insert other keys during the scan, and remove them again later.
            index.insert(hash_of(other), Handle(other));
            if other >= 60_000 {
                index.remove(hash_of(other - 10_000), Handle(other - 10_000));
            }
            other += 1;
        }
        found.sort_unstable();
        found.dedup();
        assert!((0..50_000).all(|key| found.binary_search(&key).is_ok()));
    }

    #[test]
    fn index_takes_about_ten_bytes_per_member() {
        let mut index = Index::default();
        for key in 0..1_000_000 {
            index.insert(hash_of(key), Handle(key));
        }
        assert!(index.bytes() < 11_000_000, "{}", index.bytes());
        for key in 0..1_000_000 {
            index.remove(hash_of(key), Handle(key));
        }
        assert!(index.cell_bytes == 0, "{}", index.cell_bytes);
    }
}
