//! The runs of the recommended configuration file.

use shoal_sim::RecommendedRun;

use crate::seeds::{seeds, sweep};

#[test]
fn recommended_runs_pass() {
    sweep(seeds(12), RecommendedRun::from_seed, RecommendedRun::run);
}

#[test]
fn one_broken_machine_needs_no_operator() {
    let draw = |seed| RecommendedRun::from_seed(seed).with_broken_machine();
    sweep(seeds(100), draw, RecommendedRun::run);
}
