//! The runs of the recommended configuration file.

use shoal_sim::RecommendedRun;

use crate::seeds::{minimizing, run_seeds, seeds};

#[test]
fn recommended_runs_pass() {
    run_seeds(seeds(12), |seed| {
        minimizing(RecommendedRun::from_seed(seed), RecommendedRun::run)
    });
}

#[test]
fn one_broken_machine_needs_no_operator() {
    run_seeds(seeds(100), |seed| {
        minimizing(
            RecommendedRun::from_seed(seed).with_broken_machine(),
            RecommendedRun::run,
        )
    });
}
