//! Resolves key name collisions when `--databases merge` copies several databases into database 0.
//! The key from the lowest-numbered database wins.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use foldhash::fast::FixedState;

use super::entry::{Entry, time_to_live};

/// Detects keys that have the same name in several source databases. Maps each key name to the
/// lowest-numbered database in which it has been seen.
///
/// Checking whether the key exists in the target would not work, because the target may hold an
/// outdated copy of the same source key.
///
/// Names are stored as 128-bit hashes, so memory usage does not depend on their length.
#[derive(Debug)]
pub(super) struct MergedNames {
    salt: u64,
    lowest: HashMap<[u64; 2], u32, FixedState>,
}

impl MergedNames {
    /// Returns an empty set. A random `salt` keeps clients from choosing names with equal hashes.
    pub(super) fn new(salt: u64) -> Self {
        Self {
            salt,
            lowest: HashMap::default(),
        }
    }

    /// Records the names of the entries that have not expired.
    pub(super) fn record(&mut self, entries: &[Entry], now: i64) {
        let alive = entries
            .iter()
            .filter(|entry| time_to_live(entry, now).is_some());
        for entry in alive {
            let hash = self.hash(entry);
            let lowest = self.lowest.entry(hash).or_insert(entry.database);
            *lowest = entry.database.min(*lowest);
        }
    }

    /// Returns whether a lower-numbered source database has a key with the same name as `entry`.
    pub(super) fn is_shadowed(&self, entry: &Entry) -> bool {
        let lowest = self.lowest.get(&self.hash(entry));
        lowest.is_some_and(|lowest| *lowest < entry.database)
    }

    fn hash(&self, entry: &Entry) -> [u64; 2] {
        [0_u8, 1].map(|half| {
            let mut hasher = DefaultHasher::new();
            (self.salt, half, &entry.key).hash(&mut hasher);
            hasher.finish()
        })
    }
}
