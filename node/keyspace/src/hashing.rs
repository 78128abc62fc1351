//! The hash function for keys: foldhash with a per-keyspace seed.
//!
//! The seed is independent of client input, so clients cannot precompute colliding keys. The same
//! seed gives the same iteration order on every machine.

use core::hash::{BuildHasher, Hasher};

use foldhash::quality::FixedState;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct KeyHasher {
    seed: u64,
}

impl KeyHasher {
    pub(crate) const fn new(seed: u64) -> Self {
        Self { seed }
    }

    pub(crate) const fn seed(&self) -> u64 {
        self.seed
    }

    #[inline]
    pub(crate) fn hash(&self, key: &[u8]) -> u64 {
        let state = FixedState::with_seed(self.seed);
        let mut hasher = state.build_hasher();
        hasher.write(key);
        hasher.finish()
    }
}
