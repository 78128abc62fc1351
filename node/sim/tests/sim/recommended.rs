//! The runs of the recommended configuration file.

use shoal_sim::{Outcome, RecommendedRun};

use crate::seeds::{Counts, seeds, sweep};

fn execute(run: &RecommendedRun) -> (Outcome, Counts) {
    let result = run.run_with_counts();
    (result.outcome, result.counts)
}

#[test]
fn recommended_runs_pass_for_all_seeds() {
    sweep(seeds(12), RecommendedRun::from_seed, execute);
}

#[test]
fn one_broken_machine_needs_no_operator_for_all_seeds() {
    let draw = |seed| RecommendedRun::from_seed(seed).with_broken_machine();
    sweep(seeds(100), draw, execute);
}
