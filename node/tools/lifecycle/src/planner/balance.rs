//! Evens out the load of the shards.
//!
//! Each migration goes from a shard above the mean to one below it, and takes neither past the mean
//! unless a single slot is too heavy for that. The total movement is therefore minimal for equal
//! weights. Each migration also reduces the variance of the loads, so the process ends.

use shoal_slots::{Slot, SlotSet};

use super::{Next, slots};
use crate::cluster::Cluster;
use crate::weights::Weights;

pub(super) fn next(cluster: &Cluster, weights: &Weights) -> Next {
    let primaries = Vec::from_iter(cluster.primaries());
    let shards = Vec::from_iter(primaries.iter().map(|node| &node.slots));
    match next_move(&shards, weights) {
        Some((moved, from, to)) => slots::migrate(moved, primaries[from], primaries[to]),
        None => Next::Done,
    }
}

/// Returns the slots to move next, and the indices of their source and target in `shards`.
fn next_move(shards: &[&SlotSet], weights: &Weights) -> Option<(SlotSet, usize, usize)> {
    let mut loads = Vec::from_iter(shards.iter().map(|slots| weights.sum(slots)).zip(0..));
    loads.sort_unstable();
    let &(lightest, to) = loads.first()?;
    let (total, count) = (loads.iter().map(|it| it.0).sum::<u64>(), loads.len() as u64);
    let (floor, ceiling) = (total / count, total.div_ceil(count));
    let sources = loads.iter().rev();
    let mut sources = sources.take_while(|(load, _)| load - lightest > weights.tolerance(floor));
    sources.find_map(|&(load, from)| {
        let budget = load.saturating_sub(ceiling).min(floor - lightest);
        let moved = highest_within(shards[from], weights, budget);
        let moved = moved.or_else(|| best_single(shards[from], weights, load - lightest))?;
        Some((moved, from, to))
    })
}

/// Selects slots with a total weight of at most `budget`, starting at the highest, so that both
/// shards keep few ranges. Returns `None` if no slot with a positive weight fits.
fn highest_within(slots: &SlotSet, weights: &Weights, mut budget: u64) -> Option<SlotSet> {
    let (mut selected, mut empty) = (SlotSet::new(), Vec::new());
    for slot in descending(slots) {
        match weights.of(slot) {
            // Slots without weight move only if that closes a gap between ranges.
            0 => empty.push(slot),
            weight if weight <= budget => {
                budget -= weight;
                selected.extend(empty.drain(..).chain([slot]));
            }
            _ => empty.clear(),
        }
    }
    (!selected.is_empty()).then_some(selected)
}

/// Selects the slot whose move narrows the `gap` between two loads most.
fn best_single(slots: &SlotSet, weights: &Weights, gap: u64) -> Option<SlotSet> {
    let narrowing = descending(slots).filter(|slot| (1..gap).contains(&weights.of(*slot)));
    let best = narrowing.min_by_key(|slot| gap.abs_diff(2 * weights.of(*slot)))?;
    Some([best].into_iter().collect())
}

pub(crate) fn descending(slots: &SlotSet) -> impl Iterator<Item = Slot> {
    Vec::from_iter(slots.iter()).into_iter().rev()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    /// Splits the slots at `cuts`.
    fn shards(mut cuts: Vec<usize>) -> Vec<SlotSet> {
        cuts.extend([0, Slot::all().count()]);
        cuts.sort_unstable();
        let shard = |cut: &[usize]| Slot::all().take(cut[1]).skip(cut[0]).collect();
        cuts.windows(2).map(shard).collect()
    }

    /// Applies all moves, and returns the number of moved slots and of migrations.
    fn balance(shards: &mut [SlotSet], weights: &Weights) -> (usize, usize) {
        let (mut moved, mut migrations) = (0, 0);
        while let Some((slots, from, to)) = next_move(&Vec::from_iter(&*shards), weights) {
            assert!(slots.is_subset(&shards[from]));
            shards[from].subtract(&slots);
            shards[to].union_with(&slots);
            assert!(!shards[from].is_empty(), "a source keeps a slot");
            (moved, migrations) = (moved + slots.len(), migrations + 1);
        }
        (moved, migrations)
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 24,
            rng_seed: RngSeed::Fixed(1),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn equal_weights_are_evened_out_with_the_least_movement(
            cuts in prop::collection::vec(0..=16384_usize, 0..12),
        ) {
            let mut shards = shards(cuts);
            let (mut sizes, count) = (Vec::from_iter(shards.iter().map(SlotSet::len)), shards.len());
            sizes.sort_unstable_by(|a, b| b.cmp(a));
            let even = |rank| 16384 / count + usize::from(rank < 16384 % count);
            let surplus = sizes.iter().enumerate().map(|(rank, it)| it.saturating_sub(even(rank)));
            let (moved, migrations) = balance(&mut shards, &Weights::default());
            prop_assert_eq!(moved, surplus.sum::<usize>());
            prop_assert!(migrations < 2 * count);
            prop_assert!(shards.iter().all(|it| it.len().abs_diff(16384 / count) <= 1));
        }

        #[test]
        fn measured_loads_end_within_the_tolerance_or_one_slot(
            cuts in prop::collection::vec(0..=16384_usize, 1..6),
            pattern in prop::collection::vec(0..1000_u64, 1..40),
        ) {
            let weights = Weights::measured(pattern.iter().copied().cycle().take(16384).collect());
            let mut shards = shards(cuts);
            balance(&mut shards, &weights);
            let loads = Vec::from_iter(shards.iter().map(|slots| weights.sum(slots)));
            let mean = loads.iter().sum::<u64>() / loads.len() as u64;
            let gap = loads.iter().max().unwrap() - loads.iter().min().unwrap();
            prop_assert!(gap <= weights.tolerance(mean).max(1000));
        }
    }

    #[test]
    fn slots_that_are_heavier_than_the_mean_are_spread_over_the_shards() {
        let mut weights = vec![0; 16384];
        (weights[5], weights[9]) = (10, 10);
        let (weights, mut shards) = (Weights::measured(weights), shards(vec![100, 200]));
        assert_eq!(balance(&mut shards, &weights), (1, 1));
        assert!(shards.iter().all(|slots| weights.sum(slots) <= 10));
    }
}
