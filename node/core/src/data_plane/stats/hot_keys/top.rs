//! Top-k estimation with the Space-Saving algorithm (Metwally, Agrawal and El Abbadi, 2005).

use std::collections::{BTreeMap, BTreeSet};

/// Maximum length of a tracked key in bytes, which bounds memory usage.
const KEY_LEN_MAX: usize = 4096;

/// A key and its accumulated weight, such as its access count or CPU time.
#[derive(Debug)]
pub(super) struct Counter {
    pub(super) db: usize,
    pub(super) key: Vec<u8>,
    weight: u64,
    /// The maximum amount by which `weight` overestimates the key's true weight. It equals the
    /// weight inherited from the key that this one replaced.
    error: u64,
}

impl Counter {
    /// Returns an estimate of the key's total weight, such as its access count. The true value lies
    /// between `weight - error` and `weight`, so this returns the midpoint.
    pub(super) const fn weight(&self) -> u64 {
        self.weight - self.error / 2
    }
}

/// A bounded table of the hottest keys, ranked by a weight such as access count or CPU time.
///
/// When the table is full, a new key replaces the key with the lowest weight and inherits that
/// weight. Weights can therefore be overestimated, but a sufficiently hot key is never missed.
#[derive(Debug)]
pub(super) struct Top {
    /// The counters by key hash.
    counters: BTreeMap<u64, Counter>,
    /// `(weight, key hash)` of each counter, to find the lowest and highest weights.
    order: BTreeSet<(u64, u64)>,
    len_max: usize,
}

impl Top {
    /// Creates a table of at most `len_max` counters.
    pub(super) const fn new(len_max: usize) -> Self {
        Self {
            counters: BTreeMap::new(),
            order: BTreeSet::new(),
            len_max,
        }
    }

    /// Adds `more` to a key's weight. `hash` identifies the key and its database.
    pub(super) fn add(&mut self, hash: u64, db: usize, key: &[u8], more: u64) {
        let weight = if let Some(counter) = self.counters.get_mut(&hash) {
            self.order.remove(&(counter.weight, hash));
            counter.weight += more;
            counter.weight
        } else if key.len() > KEY_LEN_MAX {
            return;
        } else {
            let mut error = 0;
            if self.counters.len() >= self.len_max
                && let Some((lightest, other)) = self.order.pop_first()
            {
                self.counters.remove(&other);
                error = lightest;
            }
            let counter = Counter {
                db,
                key: key.to_vec(),
                weight: error + more,
                error,
            };
            self.counters.insert(hash, counter);
            error + more
        };
        self.order.insert((weight, hash));
    }

    /// Returns the counters, heaviest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Counter> {
        let hashes = self.order.iter().rev().map(|(_, hash)| hash);
        hashes.filter_map(|hash| self.counters.get(hash))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequent_keys_are_found_among_many_rare_keys() {
        let mut top = Top::new(8);
        let add = |top: &mut Top, key: u64| top.add(key, 0, &key.to_le_bytes(), 1);
        for light in 100..2000 {
            add(&mut top, light);
            for heavy in 0..3 {
                (heavy..3).for_each(|_| add(&mut top, heavy));
            }
        }
        let found: Vec<_> = top.iter().map(|it| (it.key[0], it.weight())).collect();
        assert_eq!(found.len(), 8);
        for (heavy, times) in [3, 2, 1].into_iter().enumerate() {
            let (key, weight) = found[heavy];
            assert_eq!(usize::from(key), heavy);
            assert!(weight.abs_diff(times * 1900) < 300, "{found:?}");
        }
    }

    #[test]
    fn oversized_key_is_not_tracked() {
        let mut top = Top::new(8);
        top.add(1, 0, &[0; KEY_LEN_MAX + 1], 1);
        assert_eq!(top.iter().count(), 0);
    }
}
