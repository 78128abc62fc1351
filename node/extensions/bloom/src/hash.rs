//! Maps an item to bit positions by double hashing with MurmurHash2.

use murmur2::{murmur2, murmur64a};

use crate::options::Options;

const SEED_32: u32 = 0x9747_b28c;
const SEED_64: u64 = 0xc6a4_a793_5bd1_e995;

/// The two hashes of an item, from which every sub-filter derives its bit positions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ItemHash {
    start: u64,
    step: u64,
}

impl ItemHash {
    /// Hashes `item` twice. The first hash is the seed of the second.
    pub(crate) fn new(item: &[u8], options: Options) -> Self {
        let (start, step) = if options.has(Options::HASH_64) {
            let start = murmur64a(item, SEED_64);
            (start, murmur64a(item, start))
        } else {
            let start = murmur2(item, SEED_32);
            (start.into(), murmur2(item, start).into())
        };
        Self { start, step }
    }

    /// Returns `count` positions below `modulus`, which must not be zero.
    pub(crate) fn positions(self, count: u32, modulus: u64) -> impl Iterator<Item = u64> {
        (0..u64::from(count))
            .map(move |index| self.start.wrapping_add(index.wrapping_mul(self.step)) % modulus)
    }
}
