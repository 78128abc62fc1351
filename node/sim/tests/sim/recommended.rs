//! The runs of the recommended configuration file.

use shoal_sim::RecommendedRun;

use crate::seeds::{seeds, sweep};

#[test]
fn recommended_runs_pass_for_all_seeds() {
    sweep(seeds(12), RecommendedRun::from_seed, RecommendedRun::run);
}

#[test]
fn one_broken_machine_needs_no_operator_for_all_seeds() {
    let draw = |seed| RecommendedRun::from_seed(seed).with_broken_machine();
    sweep(seeds(100), draw, RecommendedRun::run);
}
