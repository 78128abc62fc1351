//! A segment of a sorted set's hash index: a small linear-probing hash table that is sorted by
//! hash.
//!
//! The *ideal bucket* of a hash, where probing starts, is computed by scaling the hash to the table
//! size, so a larger hash never starts at an earlier bucket. On a collision, items move to later
//! buckets in a way that keeps them sorted by hash. As a result, a lookup stops at the first larger
//! hash, a removal shifts the displaced items back by one, and a scan is a linear pass.

use shoal_prefetch::prefetch;

use crate::defrag::Mover;
use crate::encodings::zset::tree::members::Handle;

/// Maximum number of buckets in a segment, including the overflow buckets. A full segment of this
/// size is split instead of grown. The buckets then take two 4 KiB pages.
const BUCKETS_MAX: usize = 1024;
/// Number of overflow buckets at the end of the table. Probing does not wrap around, so items that
/// collide near the end spill into these buckets.
const OVERFLOW_BUCKETS: usize = 16;
/// Minimum number of buckets in an allocated table, not counting the overflow buckets at its end.
const BUCKETS_MIN: usize = 16;

/// The most items that a segment holds on average when an index is built at once. It is below the
/// maximum, because random hashes fill the segments unevenly.
pub(super) const PLANNED_ITEMS: usize = max_items(BUCKETS_MAX) * 7 / 8;

/// A hash table bucket. The upper 32 bits hold part of a member's hash, and the lower 32 bits hold
/// the member's ID ([`Handle`]) plus one, so that zero can denote an empty bucket.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Bucket(u64);

impl Bucket {
    const EMPTY: Self = Self(0);

    pub(super) const fn new(hash: u32, handle: Handle) -> Self {
        Self(((hash as u64) << 32) | (handle.0 as u64 + 1))
    }

    pub(super) const fn hash(self) -> u32 {
        (self.0 >> 32) as u32
    }

    pub(super) const fn handle(self) -> Handle {
        Handle((self.0 as u32).wrapping_sub(1))
    }

    const fn is_empty(self) -> bool {
        self.0 == 0
    }
}

/// One sub-table of the hash index. It holds the members whose hashes share their first `depth`
/// bits.
#[derive(Clone, Debug, Default)]
pub(super) struct Segment {
    buckets: Vec<Bucket>,
    len: u32,
    depth: u32,
}

impl Segment {
    /// Returns the length in bits of the hash prefix that all members of this segment share.
    pub(super) const fn depth(&self) -> u32 {
        self.depth
    }

    /// Returns the size of the bucket array in bytes.
    pub(super) const fn bytes(&self) -> usize {
        self.buckets.capacity() * size_of::<Bucket>()
    }

    /// Returns `true` if the segment should be split.
    pub(super) const fn is_full(&self) -> bool {
        self.len as usize >= max_items(BUCKETS_MAX)
    }

    /// Returns the index of the bucket at which linear probing for `hash` starts.
    #[inline]
    const fn ideal_bucket(&self, hash: u32) -> usize {
        let regular = self.buckets.len().saturating_sub(OVERFLOW_BUCKETS);
        let inside = (hash as u64) << self.depth & 0xffff_ffff;
        ((inside * regular as u64) >> 32) as usize
    }

    /// Prefetches the bucket at which a lookup of `hash` starts.
    pub(super) fn prefetch(&self, hash: u32) {
        if let Some(bucket) = self.buckets.get(self.ideal_bucket(hash)) {
            prefetch(core::ptr::from_ref(bucket));
        }
    }

    /// Looks up a member by its hash and returns its ID. `is_match` is called for each candidate
    /// with this hash, and must compare the actual member.
    #[inline]
    pub(super) fn find(
        &self,
        hash: u32,
        mut is_match: impl FnMut(Handle) -> bool,
    ) -> Option<Handle> {
        let run = self.buckets.get(self.ideal_bucket(hash)..)?;
        for &bucket in run {
            if bucket.is_empty() || bucket.hash() > hash {
                return None;
            }
            if bucket.hash() == hash && is_match(bucket.handle()) {
                return Some(bucket.handle());
            }
        }
        None
    }

    pub(super) fn insert(&mut self, bucket: Bucket) {
        if self.len as usize >= max_items(self.buckets.len()) {
            self.resize(buckets_for(self.len as usize + 1));
        }
        // Linear probing does not wrap around, so an insertion can reach the end of the table
        // without finding a free bucket. Grow the table, which spreads the items out, and retry.
        while !self.try_insert(bucket) {
            self.resize(next_size(self.buckets.len()));
        }
        self.len += 1;
    }

    /// Inserts an item at its position in hash order. To make room, the following items move one
    /// bucket toward the end, up to the next empty bucket. Returns `false` if no empty bucket
    /// follows.
    fn try_insert(&mut self, bucket: Bucket) -> bool {
        let start = self.ideal_bucket(bucket.hash());
        let Some(run) = self.buckets.get_mut(start..) else {
            return false;
        };
        let Some(free) = run.iter().position(|bucket| bucket.is_empty()) else {
            return false;
        };
        let Some(run) = run.get_mut(..=free) else {
            return false;
        };
        let at = run
            .iter()
            .position(|other| other.is_empty() || *other > bucket);
        if let Some(moved) = at.and_then(|at| run.get_mut(at..)) {
            moved.rotate_right(1);
            if let Some(first) = moved.first_mut() {
                *first = bucket;
            }
        }
        true
    }

    /// Rebuilds the table with `size` buckets. Uses more buckets if collisions would otherwise push
    /// an item past the end of the table.
    fn resize(&mut self, size: usize) {
        let old = core::mem::take(&mut self.buckets);
        self.fill(&old, size);
    }

    /// Replaces the table with one of at least `size` buckets that holds the nonempty ones of the
    /// `sorted` buckets.
    fn fill(&mut self, sorted: &[Bucket], mut size: usize) {
        loop {
            self.buckets = vec![Bucket::EMPTY; size];
            let mut free = 0;
            let fits = sorted.iter().filter(|it| !it.is_empty()).all(|&bucket| {
                let at = self.ideal_bucket(bucket.hash()).max(free);
                free = at + 1;
                self.buckets.get_mut(at).map(|it| *it = bucket).is_some()
            });
            if fits {
                return;
            }
            size = next_size(size);
        }
    }

    /// Removes an item, and shrinks the table if it is less than a third full.
    pub(super) fn remove(&mut self, bucket: Bucket) {
        let start = self.ideal_bucket(bucket.hash());
        let run = self.buckets.iter().skip(start);
        let Some(found) = run
            .take_while(|bucket| !bucket.is_empty())
            .position(|&other| other == bucket)
        else {
            return;
        };
        self.shift_back(start + found);
        self.len -= 1;
        let (len, buckets) = (self.len as usize, self.buckets.len());
        if len == 0 {
            self.buckets = Vec::new();
        } else if buckets > BUCKETS_MIN + OVERFLOW_BUCKETS && len < buckets / 3 {
            self.resize(buckets_for(len + len / 3));
        }
    }

    /// Removes the item in bucket `at`, and closes the gap by moving the following items back by
    /// one bucket. Moving stops at an empty bucket, or at an item that is already in the bucket
    /// where probing for it starts.
    fn shift_back(&mut self, at: usize) {
        let rest = self.buckets.get(at + 1..).unwrap_or_default();
        let displaced = |(i, bucket): &(usize, &Bucket)| {
            !bucket.is_empty() && self.ideal_bucket(bucket.hash()) < at + 1 + i
        };
        let moving = rest.iter().enumerate().take_while(displaced).count();
        if let Some(run) = self.buckets.get_mut(at..=at + moving) {
            run.rotate_left(1);
            if let Some(last) = run.last_mut() {
                *last = Bucket::EMPTY;
            }
        }
    }

    /// Splits the segment in two by the first hash bit after the shared prefix. Members with that
    /// bit set move to a new segment. Returns the new segment and the lowest hash that it covers.
    pub(super) fn split(&mut self) -> (Self, u32) {
        let mut all = core::mem::take(&mut self.buckets);
        all.retain(|bucket| !bucket.is_empty());
        let bit = 1 << (31 - self.depth);
        let any = all.first().map_or(0, |bucket| bucket.hash());
        let (low, high) = all.split_at(all.partition_point(|bucket| bucket.hash() & bit == 0));
        let depth = self.depth + 1;
        *self = Self::from_sorted(depth, low);
        (Self::from_sorted(depth, high), (any & !(bit - 1)) | bit)
    }

    /// Creates a segment from nonempty buckets whose hashes share their first `depth` bits.
    pub(super) fn from_sorted(depth: u32, sorted: &[Bucket]) -> Self {
        let mut segment = Self {
            buckets: Vec::new(),
            len: sorted.len() as u32,
            depth,
        };
        segment.fill(sorted, buckets_for(sorted.len()));
        segment
    }

    /// Performs one step of `ZSCAN`, which visits members in hash order. Finds the lowest stored
    /// hash that is at least `from`, and calls `f` for each member with that hash.
    ///
    /// Returns the `from` for the next step. That hash may belong to the next segment of the index.
    pub(super) fn scan(&self, from: u32, mut f: impl FnMut(Handle)) -> u64 {
        let shift = 32 - self.depth;
        let end = ((u64::from(from) >> shift) + 1) << shift;
        let run = self
            .buckets
            .get(self.ideal_bucket(from)..)
            .unwrap_or_default();
        let mut left = run
            .iter()
            .filter(|bucket| !bucket.is_empty() && bucket.hash() >= from);
        let Some(first) = left.next() else {
            return end;
        };
        // Return all members with the same hash in one step. The cursor is only a hash value, so a
        // scan cannot resume between two of them.
        f(first.handle());
        for bucket in left {
            if bucket.hash() != first.hash() {
                return u64::from(bucket.hash());
            }
            f(bucket.handle());
        }
        end
    }

    pub(super) fn defragment(&mut self, mover: &mut Mover<'_>) {
        mover.vec(&mut self.buckets);
    }
}

/// Returns the maximum number of items in a table of `buckets` buckets. The load factor is 90%, not
/// counting the overflow buckets.
const fn max_items(buckets: usize) -> usize {
    let regular = buckets.saturating_sub(OVERFLOW_BUCKETS);
    regular - regular / 10
}

/// Returns the number of buckets to allocate for `len` items. This is the first size in the growth
/// sequence (see [`next_size`]) that is large enough.
const fn buckets_for(len: usize) -> usize {
    let mut buckets = BUCKETS_MIN + OVERFLOW_BUCKETS;
    while max_items(buckets) < len {
        buckets = next_size(buckets);
    }
    buckets
}

/// Returns the next larger table size, in buckets. The steps follow the size classes of common
/// allocators.
const fn next_size(buckets: usize) -> usize {
    buckets + (buckets + 1).next_power_of_two() / 8
}
