//! The keys that a snapshot has written over an earlier copy. Performs no I/O.

use std::hash::{BuildHasher, RandomState};

/// A set of key names that takes 8 bytes for each.
///
/// If two names have the same hash, an outdated key can remain in the target. The comparison of the
/// key counts then prevents the cut-over.
#[derive(Debug, Default)]
pub(super) struct Overwritten {
    hasher: RandomState,
    hashes: Vec<u64>,
}

impl Overwritten {
    pub(super) fn insert(&mut self, db: u32, name: &[u8]) {
        self.hashes.push(self.hasher.hash_one((db, name)));
    }

    /// Returns a function that accepts all keys that are not in the set.
    pub(super) fn into_complement(mut self) -> impl Fn(u32, &[u8]) -> bool {
        self.hashes.sort_unstable();
        move |db, name| {
            let hash = self.hasher.hash_one((db, name));
            self.hashes.binary_search(&hash).is_err()
        }
    }
}
