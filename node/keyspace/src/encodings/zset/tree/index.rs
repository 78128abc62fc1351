//! The hash index of a large sorted set, which maps a member to its [`Handle`], a four-byte ID.
//!
//! The index uses extendible hashing. It consists of *segments*, which are small hash tables, and a
//! *directory*, which maps the leading bits of a hash to a segment. A full segment is split in two
//! by the next bit of the hash, so growth never moves more than about a thousand buckets at once.
//!
//! Each bucket stores 32 bits of the hash next to the handle. These bits suffice for inserting,
//! splitting and scanning, so the member itself is read only to confirm a match.

mod segment;

use segment::{Bucket, PLANNED_ITEMS, Segment};

use shoal_prefetch::prefetch;

use super::members::Handle;
use crate::defrag::Mover;

/// Maximum number of leading hash bits that select a segment (a sub-table of the index). A full
/// segment that already uses this many bits keeps growing instead of splitting.
const MAX_DEPTH: u32 = 24;
/// The cursor value which indicates that a scan is complete. All other cursors are lower.
pub(crate) const END: u64 = 1 << 32;

/// A hash table that maps each member of a sorted set to its [`Handle`], the ID under which the
/// member and its score are stored.
#[derive(Clone, Debug)]
pub(super) struct Index {
    /// The extendible-hashing directory, which maps the first `depth` bits of a hash to an index in
    /// `segments`.
    directory: Vec<u32>,
    depth: u32,
    segments: Vec<Segment>,
    /// Total size of the bucket arrays of all segments, in bytes.
    bucket_bytes: usize,
}

impl Default for Index {
    fn default() -> Self {
        Self {
            directory: vec![0],
            depth: 0,
            segments: vec![Segment::default()],
            bucket_bytes: 0,
        }
    }
}

/// Returns the upper 32 bits of a hash, which are the part that the index stores.
const fn stored_bits(hash: u64) -> u32 {
    (hash >> 32) as u32
}

impl Index {
    /// Creates an index from the hashes and IDs of members. Returns `None` if `is_same` returns
    /// `true` for two members with the same hash.
    pub(super) fn from_members(
        members: &[(u64, Handle)],
        is_same: impl Fn(Handle, Handle) -> bool,
    ) -> Option<Self> {
        let bucket = |&(hash, handle): &(u64, Handle)| Bucket::new(stored_bits(hash), handle);
        let mut buckets = Vec::from_iter(members.iter().map(bucket));
        buckets.sort_unstable();
        for run in buckets.chunk_by(|a, b| a.hash() == b.hash()) {
            for (at, later) in run.iter().enumerate().skip(1) {
                if run[..at]
                    .iter()
                    .any(|it| is_same(it.handle(), later.handle()))
                {
                    return None;
                }
            }
        }
        let count = buckets.len().div_ceil(PLANNED_ITEMS).next_power_of_two();
        let depth = count.ilog2().min(MAX_DEPTH);
        let mut rest = buckets.as_slice();
        let segments = Vec::from_iter((0..1 << depth).map(|prefix| {
            let len = rest.partition_point(|it| u64::from(it.hash()) >> (32 - depth) <= prefix);
            Segment::from_sorted(depth, rest.split_off(..len).unwrap_or_default())
        }));
        Some(Self {
            directory: (0..1 << depth).collect(),
            depth,
            bucket_bytes: segments.iter().map(Segment::bytes).sum(),
            segments,
        })
    }

    /// Returns the heap memory in bytes.
    pub(super) const fn bytes(&self) -> usize {
        self.bucket_bytes
            + self.segments.capacity() * size_of::<Segment>()
            + self.directory.capacity() * size_of::<u32>()
    }

    pub(super) const fn segments(&self) -> usize {
        self.segments.len()
    }

    /// Returns the position in `self.segments` of the sub-table that holds `hash`.
    #[inline]
    fn segment_of(&self, hash: u32) -> usize {
        // Take the top `depth` bits of the hash. This uses two shifts because a single shift by 32
        // bits, at depth 0, would overflow.
        let at = (hash >> 1) >> (31 - self.depth);
        self.directory.get(at as usize).copied().unwrap_or(0) as usize
    }

    /// Prefetches the metadata of the segment (sub-table) that holds `hash` into the CPU cache.
    /// `prefetch_buckets` prefetches the segment's contents.
    pub(super) fn prefetch_segment(&self, hash: u64) {
        if let Some(segment) = self.segments.get(self.segment_of(stored_bits(hash))) {
            prefetch(core::ptr::from_ref(segment));
        }
    }

    /// Prefetches the bucket at which a lookup of `hash` starts.
    pub(super) fn prefetch_buckets(&self, hash: u64) {
        let hash = stored_bits(hash);
        if let Some(segment) = self.segments.get(self.segment_of(hash)) {
            segment.prefetch(hash);
        }
    }

    /// Looks up a member by its hash and returns its ID. `is_match` is called for each candidate
    /// with this hash, and must compare the actual member.
    #[inline]
    pub(super) fn find(&self, hash: u64, is_match: impl FnMut(Handle) -> bool) -> Option<Handle> {
        let hash = stored_bits(hash);
        self.segments
            .get(self.segment_of(hash))?
            .find(hash, is_match)
    }

    /// Adds a member that is not yet in the index, given its hash and its ID.
    pub(super) fn insert(&mut self, hash: u64, handle: Handle) {
        let bucket = Bucket::new(stored_bits(hash), handle);
        // While the segment (sub-table) for this hash is full, split it and try again. The loop
        // ends because a segment at `MAX_DEPTH` accepts the member even when it is full.
        loop {
            let at = self.segment_of(bucket.hash());
            let Some(segment) = self.segments.get_mut(at) else {
                return;
            };
            if !segment.is_full() || segment.depth() >= MAX_DEPTH {
                let before = segment.bytes();
                segment.insert(bucket);
                self.bucket_bytes = self.bucket_bytes + segment.bytes() - before;
                return;
            }
            self.split(at);
        }
    }

    /// Splits the full sub-table `self.segments[at]` in two by the next bit of the hash, doubling
    /// the directory if necessary.
    fn split(&mut self, at: usize) {
        let Some(segment) = self.segments.get_mut(at) else {
            return;
        };
        let before = segment.bytes();
        let (sibling, first) = segment.split();
        self.bucket_bytes = self.bucket_bytes + segment.bytes() + sibling.bytes() - before;
        let depth = sibling.depth();
        if depth > self.depth {
            let doubled = self.directory.iter().flat_map(|&at| [at, at]);
            self.directory = doubled.collect();
            self.depth = depth;
        }
        // The directory maps each hash prefix to a segment. Point the prefixes of the moved members
        // at the new segment, `sibling`.
        let start = (first >> (32 - self.depth)) as usize;
        let width = 1 << (self.depth - depth);
        if let Some(slots) = self.directory.get_mut(start..start + width) {
            slots.fill(self.segments.len() as u32);
        }
        self.segments.push(sibling);
    }

    pub(super) fn remove(&mut self, hash: u64, handle: Handle) {
        let bucket = Bucket::new(stored_bits(hash), handle);
        let at = self.segment_of(bucket.hash());
        if let Some(segment) = self.segments.get_mut(at) {
            let before = segment.bytes();
            segment.remove(bucket);
            self.bucket_bytes = self.bucket_bytes + segment.bytes() - before;
        }
    }

    /// Performs one step of `ZSCAN`: calls `f` for a few members, starting at `cursor`. Returns the
    /// next cursor, or [`END`] if the scan is complete.
    ///
    /// A full scan returns every member that stays in the set throughout the scan. This holds even
    /// if the index is resized, because members are visited in the order of their hashes.
    pub(super) fn scan(&self, cursor: u64, f: impl FnMut(Handle)) -> u64 {
        let Ok(hash) = u32::try_from(cursor) else {
            return END;
        };
        match self.segments.get(self.segment_of(hash)) {
            Some(segment) => segment.scan(hash, f),
            None => END,
        }
    }

    /// Frees one segment (sub-table), as a step of freeing the index incrementally. The index is
    /// unusable afterwards. Returns `false` if no segment is left.
    pub(super) fn free_segment(&mut self) -> bool {
        self.segments.pop().is_some()
    }

    /// Moves the segment at `index`, if there is one. Index 0 also moves the directory.
    pub(super) fn defragment_segment(&mut self, index: usize, mover: &mut Mover<'_>) {
        if index == 0 {
            mover.vec(&mut self.directory);
            mover.vec(&mut self.segments);
        }
        if let Some(segment) = self.segments.get_mut(index) {
            segment.defragment(mover);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    /// Returns a well-distributed hash, except that each group of three consecutive keys shares one
    /// hash value, to exercise collisions.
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
        fn hash_index_matches_btreemap_after_random_inserts_and_removals(steps in prop::collection::vec((0u32..4000, any::<bool>()), 1..4000)) {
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
            prop_assert_eq!(index.bucket_bytes, bytes);
        }
    }

    #[test]
    fn scan_returns_every_original_member_while_others_are_inserted_and_removed() {
        let mut index = Index::default();
        for key in 0..50_000 {
            index.insert(hash_of(key), Handle(key));
        }
        let (mut found, mut cursor, mut other) = (Vec::new(), 0, 50_000);
        while cursor < END {
            cursor = index.scan(cursor, |handle| found.push(handle.0));
            // Keep the index changing during the scan: insert a new key at each step, and remove it
            // again 10,000 steps later.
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
        assert!(index.bucket_bytes == 0, "{}", index.bucket_bytes);
    }
}
