//! The heaviest of many names, with few counters: Space-Saving (Metwally, Agrawal and El Abbadi, 2005).

use std::collections::{BTreeMap, BTreeSet};

/// A longer key is not counted, or a few of them would fill the memory.
const KEY_LEN_MAX: usize = 4096;

/// A key and what it gathered.
#[derive(Debug)]
pub(super) struct Counter {
    pub(super) db: usize,
    pub(super) key: Vec<u8>,
    weight: u64,
    /// By how much the weight may be too high.
    error: u64,
}

impl Counter {
    /// The middle between what it has gathered at least and at most.
    pub(super) const fn weight(&self) -> u64 {
        self.weight - self.error / 2
    }
}

/// The keys that gathered the most. One that is not among them takes over the lightest counter, with its weight: so none that is heavy
/// enough is ever missing.
#[derive(Debug)]
pub(super) struct Top {
    /// By the hash of the key.
    counters: BTreeMap<u64, Counter>,
    /// Weights with hashes.
    order: BTreeSet<(u64, u64)>,
    len_max: usize,
}

impl Top {
    /// So many counters.
    pub(super) const fn new(len_max: usize) -> Self {
        Self {
            counters: BTreeMap::new(),
            order: BTreeSet::new(),
            len_max,
        }
    }

    /// A key gathers weight. `hash` is that of the key in its database.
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

    /// All of them, the heaviest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Counter> {
        let hashes = self.order.iter().rev().map(|(_, hash)| hash);
        hashes.filter_map(|hash| self.counters.get(hash))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_heavy_is_found_among_many() {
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
    fn a_huge_key_is_not_kept() {
        let mut top = Top::new(8);
        top.add(1, 0, &[0; KEY_LEN_MAX + 1], 1);
        assert_eq!(top.iter().count(), 0);
    }
}
