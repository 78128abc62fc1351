//! Uniform random sampling, which is deterministic for a given seed.

use core::ops::ControlFlow;
use std::collections::BTreeSet;

use rand_core::Rng;

/// Returns a random number below `bound`, or zero if `bound` is zero.
#[inline]
pub(crate) fn below<R: Rng>(rng: &mut R, bound: usize) -> usize {
    ((u128::from(rng.next_u64()) * bound as u128) >> 64) as usize
}

/// Samples `count` items with replacement, and passes each to `visit` until it breaks.
pub(crate) fn draw_repeating<R: Rng, T: Copy>(
    all: &[T],
    count: u64,
    rng: &mut R,
    visit: impl FnMut(T) -> ControlFlow<()>,
) {
    let mut drawn = (0..count).map_while(|_| all.get(below(rng, all.len())).copied());
    let _: ControlFlow<()> = drawn.try_for_each(visit);
}

/// Samples up to `count` of `len` items without replacement, preserving their order.
pub(crate) fn draw_some<R: Rng, I: Iterator>(
    items: I,
    len: usize,
    count: usize,
    rng: &mut R,
) -> impl Iterator<Item = I::Item> {
    let mut selection = Selection::new(count.min(len), len);
    items.filter(move |_| selection.takes(rng))
}

/// Selection sampling: decides item by item, and picks a uniformly random subset of `wanted` out of
/// `left` items.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Selection {
    wanted: usize,
    left: usize,
}

impl Selection {
    pub(crate) const fn new(wanted: usize, left: usize) -> Self {
        Self { wanted, left }
    }

    /// Returns `true` if the next item is selected.
    pub(crate) fn takes<R: Rng>(&mut self, rng: &mut R) -> bool {
        let takes = below(rng, self.left) < self.wanted;
        self.left = self.left.saturating_sub(1);
        self.wanted -= usize::from(takes);
        takes
    }
}

/// Returns `count` distinct random numbers below `bound`, or all of them if there are fewer.
pub(crate) fn distinct_below<R: Rng>(rng: &mut R, bound: usize, count: usize) -> BTreeSet<usize> {
    let mut chosen = BTreeSet::new();
    // Floyd's algorithm. Invariant: `chosen` is a uniform sample of the numbers below `last`.
    for last in bound.saturating_sub(count)..bound {
        let number = below(rng, last + 1);
        if !chosen.insert(number) {
            chosen.insert(last);
        }
    }
    chosen
}

#[cfg(test)]
mod tests {
    use rand_core::SeedableRng;
    use rand_pcg::Pcg64Mcg;

    use super::*;

    /// Asserts that each of the ten pairs of five items occurs 850 to 1150 times in 10,000 rounds.
    /// A uniform sampler passes with a probability above 0.9999.
    fn assert_fair(mut round: impl FnMut(&mut Pcg64Mcg) -> Vec<usize>) {
        let (mut rng, mut counts) = (Pcg64Mcg::seed_from_u64(5), [0; 25]);
        for _ in 0..10_000 {
            let [a, b] = round(&mut rng)[..] else {
                panic!("not a pair");
            };
            counts[a.min(b) * 5 + a.max(b)] += 1;
        }
        let pairs: Vec<u32> = counts.into_iter().filter(|&count| count > 0).collect();
        assert_eq!(pairs.len(), 10);
        assert!(
            pairs.iter().all(|count| (850..1150).contains(count)),
            "{pairs:?}"
        );
    }

    #[test]
    fn sampled_pairs_are_uniformly_distributed() {
        assert_fair(|rng| distinct_below(rng, 5, 2).into_iter().collect());
        assert_fair(|rng| {
            let mut selection = Selection::new(2, 5);
            (0..5).filter(|_| selection.takes(rng)).collect()
        });
    }

    #[test]
    fn sampling_handles_empty_and_full_selections() {
        let mut rng = Pcg64Mcg::seed_from_u64(6);
        assert_eq!(below(&mut rng, 0), 0);
        assert_eq!(distinct_below(&mut rng, 3, 10).len(), 3);
        assert_eq!(distinct_below(&mut rng, 0, 1).len(), 0);
        assert!(!Selection::new(0, 4).takes(&mut rng));
        assert!(Selection::new(4, 4).takes(&mut rng));
    }
}
