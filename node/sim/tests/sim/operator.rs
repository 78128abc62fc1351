//! Resharding under writes and faults loses no durable write and leaves no stray keys.

use shoal_sim::OperatorDay;

use crate::seeds::run_half;

/// The default number of seeds.
const SEEDS: u64 = 40;

#[test]
fn resharding_under_faults_preserves_keys_even_seeds() {
    let sum = run_half(0, SEEDS, |seed| OperatorDay::from_seed(seed).run());
    assert!(sum.acknowledged > 100 * sum.days, "they write: {sum:?}");
}

#[test]
fn resharding_under_faults_preserves_keys_odd_seeds() {
    run_half(1, SEEDS, |seed| OperatorDay::from_seed(seed).run());
}
