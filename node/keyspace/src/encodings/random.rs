//! Uniform random sampling, which is deterministic for a given seed.

use core::ops::ControlFlow;
use std::collections::BTreeSet;

use rand_core::Rng;

/// Returns a random number below `bound`, or zero if `bound` is zero.
#[inline]
pub(crate) fn below<R: Rng>(rng: &mut R, bound: usize) -> usize {
    ((u128::from(rng.next_u64()) * bound as u128) >> 64) as usize
}

/// Draws `count` random items from `all` with replacement and passes each to `f`. Stops early if
/// `f` returns `Break`.
pub(crate) fn draw_repeating<R: Rng, T: Copy>(
    all: &[T],
    count: u64,
    rng: &mut R,
    f: impl FnMut(T) -> ControlFlow<()>,
) {
    let mut drawn = (0..count).map_while(|_| all.get(below(rng, all.len())).copied());
    let _: ControlFlow<()> = drawn.try_for_each(f);
}

/// Selects `count` random items from `items`, which must yield `len` items, without replacement.
/// The selected items keep their order.
pub(crate) fn draw_some<R: Rng, I: Iterator>(
    items: I,
    len: usize,
    count: usize,
    rng: &mut R,
) -> impl Iterator<Item = I::Item> {
    let mut selection = Selection::new(count.min(len), len);
    items.filter(move |_| selection.select_next(rng))
}

/// The state of selection sampling, which picks a uniformly random subset in a single pass.
///
/// `wanted` items remain to be selected among the `left` items that have not been considered yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Selection {
    wanted: usize,
    left: usize,
}

impl Selection {
    pub(crate) const fn new(wanted: usize, left: usize) -> Self {
        Self { wanted, left }
    }

    /// Decides at random whether the next item belongs to the sample, and returns `true` if it
    /// does.
    pub(crate) fn select_next<R: Rng>(&mut self, rng: &mut R) -> bool {
        let selected = below(rng, self.left) < self.wanted;
        self.left = self.left.saturating_sub(1);
        self.wanted -= usize::from(selected);
        selected
    }
}

/// Returns `count` distinct random numbers below `bound`, or all of them if there are fewer.
pub(crate) fn distinct_below<R: Rng>(rng: &mut R, bound: usize, count: usize) -> BTreeSet<usize> {
    let mut chosen = BTreeSet::new();
    // This is Floyd's sampling algorithm. At the start of each iteration, `chosen` is a uniformly
    // random subset of `0..last`.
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

    /// Asserts that `round`, which samples two of five items, is unbiased: in 10,000 calls, each of
    /// the ten possible pairs must occur 850 to 1150 times. A uniform sampler passes with a
    /// probability above 0.9999.
    fn assert_fair(mut round: impl FnMut(&mut Pcg64Mcg) -> Vec<usize>) {
        let (mut rng, mut counts) = (Pcg64Mcg::seed_from_u64(5), [0; 25]);
        for _ in 0..10_000 {
            let [a, b] = round(&mut rng)[..] else {
                panic!("expected exactly two sampled items");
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
    fn sampling_two_of_five_items_returns_each_pair_equally_often() {
        assert_fair(|rng| distinct_below(rng, 5, 2).into_iter().collect());
        assert_fair(|rng| {
            let mut selection = Selection::new(2, 5);
            (0..5).filter(|_| selection.select_next(rng)).collect()
        });
    }

    #[test]
    fn sampling_from_empty_or_too_small_population_returns_only_available_items() {
        let mut rng = Pcg64Mcg::seed_from_u64(6);
        assert_eq!(below(&mut rng, 0), 0);
        assert_eq!(distinct_below(&mut rng, 3, 10).len(), 3);
        assert_eq!(distinct_below(&mut rng, 0, 1).len(), 0);
        assert!(!Selection::new(0, 4).select_next(&mut rng));
        assert!(Selection::new(4, 4).select_next(&mut rng));
    }
}
