//! A sorted list of node IDs whose lookups touch few cache lines. A table of a thousand nodes is
//! searched many times per packet and is rarely in the CPU cache.

use alloc::vec;
use alloc::vec::Vec;
use core::hash::BuildHasher;
use core::ops::Range;

use shoal_prefetch::{prefetch, prefetch_all};
use shoal_slots::NodeId;

/// Sorted node IDs, divided into buckets by their leading hex digits so that a lookup searches only
/// one bucket.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ids {
    ids: Vec<NodeId>,
    /// For each bucket, the index in `ids` just past its last ID. Node IDs are random, so most
    /// buckets hold at most one.
    ends: Vec<u32>,
}

/// Returns the first four hex digits of a node ID as a 16-bit number. The conversion preserves the
/// sort order of IDs.
#[inline]
fn prefix(id: &NodeId) -> usize {
    let [first, second, third, fourth, ..] = *id.as_bytes();
    let text = u32::from_be_bytes([first, second, third, fourth]);
    // Convert all four ASCII hex digits to their values at once, without branches. For random IDs,
    // a branch between digits and letters would often be mispredicted.
    let values = (text & 0x0f0f_0f0f) + 9 * (text >> 6 & 0x0101_0101);
    // Node IDs may also contain the letters `g` to `z`, which are not hex digits. Treat such a
    // letter and all characters after it as `f`. A greater ID then never gets a smaller number.
    let beyond = (text + 0x1919_1919) & 0x8080_8080;
    let values = values | u32::MAX.checked_shr(beyond.leading_zeros()).unwrap_or(0);
    let pairs = values & 0x0f0f_0f0f;
    let pairs = pairs | pairs >> 4;
    (pairs >> 8 & 0xff00 | pairs & 0xff) as usize
}

/// Compares two IDs inline; `==` would call `memcmp` for this length.
#[inline]
pub(crate) fn same(one: &NodeId, other: &NodeId) -> bool {
    let pairs = one.as_bytes().iter().zip(other.as_bytes());
    pairs.fold(0, |differs, (one, other)| differs | (one ^ other)) == 0
}

/// Returns a fast hash of an ID, for use within this process only.
pub(crate) fn quick_digest(id: &NodeId) -> u64 {
    foldhash::quality::FixedState::default().hash_one(id)
}

impl Ids {
    pub(crate) const fn len(&self) -> usize {
        self.ids.len()
    }

    pub(crate) fn as_slice(&self) -> &[NodeId] {
        &self.ids
    }

    fn bucket(&self, id: &NodeId) -> usize {
        (prefix(id) * self.ends.len()) >> 16
    }

    /// Returns the index range in `ids` to search for `id`: the bucket for its leading digits.
    #[inline]
    fn candidates(&self, id: &NodeId) -> Range<usize> {
        let bucket = self.bucket(id);
        let end_of = |bucket| self.ends.get(bucket).map_or(0, |end: &u32| *end as usize);
        bucket.checked_sub(1).map_or(0, end_of)..end_of(bucket)
    }

    pub(crate) fn prefetch_bucket(&self, id: &NodeId) {
        prefetch(self.ends.as_ptr().wrapping_add(self.bucket(id)));
    }

    /// Prefetches the first IDs in the bucket that `id` belongs to, and returns the index at which
    /// that bucket starts.
    pub(crate) fn prefetch_ids(&self, id: &NodeId) -> usize {
        let Range { start, end } = self.candidates(id);
        prefetch_all(&self.ids[start..end.min(start + 4)]);
        start
    }

    /// Returns the index of `id`, or the index at which to insert it, like `binary_search`.
    #[inline]
    pub(crate) fn find(&self, id: &NodeId) -> Result<usize, usize> {
        let range = self.candidates(id);
        let (start, bucket) = (range.start, &self.ids[range]);
        // Fast path: most buckets hold only one ID, so check the first one. This branch is
        // predictable, so the CPU can start loading the node at index `start` during the
        // comparison.
        if bucket.first().is_some_and(|first| same(first, id)) {
            return Ok(start);
        }
        search(bucket, start, id)
    }

    pub(crate) fn insert(&mut self, index: usize, id: NodeId) {
        if self.ends.len() <= 2 * self.ids.len() {
            self.ends = vec![0; (4 * self.ids.len()).max(1)];
            for (id, end) in self.ids.iter().zip(1..) {
                let bucket = self.bucket(id);
                self.ends[bucket] = end;
            }
            for bucket in 1..self.ends.len() {
                self.ends[bucket] = self.ends[bucket].max(self.ends[bucket - 1]);
            }
        }
        let bucket = self.bucket(&id);
        self.ends[bucket..].iter_mut().for_each(|end| *end += 1);
        self.ids.insert(index, id);
    }

    pub(crate) fn remove(&mut self, index: usize) {
        let id = self.ids.remove(index);
        let bucket = self.bucket(&id);
        self.ends[bucket..].iter_mut().for_each(|end| *end -= 1);
    }
}

/// Searches a bucket that begins at index `start`; the slow path of [`Ids::find`].
#[inline(never)]
fn search(bucket: &[NodeId], start: usize, id: &NodeId) -> Result<usize, usize> {
    let found = match bucket {
        [] => Err(0),
        [_, second, ..] if same(second, id) => Ok(1),
        _ => bucket.binary_search(id),
    };
    found.map(|at| start + at).map_err(|at| start + at)
}

#[cfg(test)]
mod tests {
    use rand_core::SeedableRng;
    use rand_pcg::Pcg64Mcg;

    use super::*;

    #[test]
    fn node_id_search_finds_every_id_even_if_ids_share_long_prefixes() {
        let mut rng = Pcg64Mcg::seed_from_u64(1);
        for shape in 0..5 {
            let mut ids = Ids::default();
            let mut all = Vec::new();
            for n in 0..300_u32 {
                let random = NodeId::random(&mut rng);
                let text = match shape {
                    0 => alloc::format!("{random}"),
                    1 => alloc::format!("{n:040x}"),
                    2 => alloc::format!("z{:039}", n * 7919 % 300),
                    3 => alloc::format!("{random}")
                        .replace('3', "g")
                        .replace('7', "z"),
                    _ => alloc::format!("{}{n:032}", n % 3 * 11_111_111 + 10_000_000),
                };
                let id = NodeId::parse(text.as_bytes()).unwrap();
                let index = ids.find(&id).unwrap_err();
                ids.insert(index, id);
                all.push(id);
            }
            for id in all.split_off(200) {
                ids.remove(ids.find(&id).unwrap());
            }
            assert!(ids.as_slice().is_sorted());
            for id in &all {
                let index = ids.find(id).unwrap();
                assert_eq!(ids.as_slice()[index], *id);
            }
            let absent = NodeId::random(&mut rng);
            assert_eq!(ids.find(&absent), ids.as_slice().binary_search(&absent));
        }
    }

    /// The prefix is computed from the first four characters.
    #[test]
    fn sorting_node_ids_by_their_numeric_prefix_agrees_with_sorting_them_as_text() {
        let digits = b"09afgz";
        let prefixes = (0..digits.len().pow(4)).map(|number| {
            let mut text = [b'0'; 40];
            for (digit, power) in text.iter_mut().zip([3, 2, 1, 0]) {
                *digit = digits[number / digits.len().pow(power) % digits.len()];
            }
            prefix(&NodeId::parse(&text).unwrap())
        });
        let prefixes: Vec<usize> = prefixes.collect();
        assert!(prefixes.is_sorted());
        assert_eq!(prefixes[..7], [0, 9, 0xa, 0xf, 0xf, 0xf, 0x90]);
        assert_eq!(prefixes.last(), Some(&0xffff));
    }
}
