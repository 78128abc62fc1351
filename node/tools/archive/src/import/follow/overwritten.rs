//! The keys that a snapshot has written over an earlier copy.

use std::hash::{DefaultHasher, Hash, Hasher};

/// A set of key names that takes 8 bytes for each.
///
/// If two names have the same hash, an outdated key can remain in the target. The comparison of the
/// key counts then prevents the cut-over.
#[derive(Debug)]
pub(super) struct Overwritten {
    salt: u64,
    hashes: Vec<u64>,
}

impl Overwritten {
    /// Returns an empty set. A random `salt` keeps clients from choosing names with equal hashes.
    pub(super) const fn new(salt: u64) -> Self {
        Self {
            salt,
            hashes: Vec::new(),
        }
    }

    pub(super) fn insert(&mut self, db: u32, name: &[u8]) {
        self.hashes.push(self.hash(db, name));
    }

    /// Returns a function that accepts all keys that are not in the set.
    pub(super) fn into_complement(mut self) -> impl Fn(u32, &[u8]) -> bool {
        self.hashes.sort_unstable();
        move |db, name| self.hashes.binary_search(&self.hash(db, name)).is_err()
    }

    fn hash(&self, db: u32, name: &[u8]) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.salt, db, name).hash(&mut hasher);
        hasher.finish()
    }
}
