//! Resharding under writes and faults loses no durable write and leaves no stray keys.

use shoal_sim::OperatorRun;

use crate::seeds::{minimizing, run_half};

/// The number of seeds in the full tier.
const SEEDS: u64 = 40;

#[test]
fn resharding_during_random_faults_loses_no_keys_with_even_seeds() {
    let totals = run_half(0, SEEDS, |seed| {
        minimizing(OperatorRun::from_seed(seed), OperatorRun::run)
    });
    assert!(
        totals.acknowledged > 100 * totals.runs,
        "too few writes: {totals:?}"
    );
}

#[test]
fn resharding_during_random_faults_loses_no_keys_with_odd_seeds() {
    run_half(1, SEEDS, |seed| {
        minimizing(OperatorRun::from_seed(seed), OperatorRun::run)
    });
}
