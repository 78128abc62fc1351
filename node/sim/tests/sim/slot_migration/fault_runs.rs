//! Migrations under writes that are interrupted at a random step.

#![allow(clippy::print_stdout, reason = "a test prints its histogram")]

use std::cell::RefCell;
use std::collections::BTreeMap;

use shoal_sim::MigrationRun;

use crate::seeds::{minimizing, run_half};

/// The number of seeds in the full tier.
const SEEDS: u64 = 200;
/// The number of protocol steps at which a run can aim its fault.
const STEPS: usize = 9;

/// Runs the even (`parity` 0) or odd (1) seeds, and checks that they cover the protocol.
fn run(parity: u64) {
    let histograms = RefCell::new([BTreeMap::new(), BTreeMap::new()]);
    let totals = run_half(parity, SEEDS, |seed| {
        let run = MigrationRun::from_seed(seed).run();
        let mut histograms = histograms.borrow_mut();
        for (histogram, name) in histograms.iter_mut().zip([run.step, run.fault]) {
            *histogram.entry(name).or_insert(0u64) += 1;
        }
        minimizing(MigrationRun::from_seed(seed), |_| run.outcome)
    });
    let [steps, faults] = histograms.into_inner();
    println!("{steps:?}\n{faults:?}");
    if totals.runs >= SEEDS / 2 {
        let frequent = steps.values().filter(|runs| **runs * 30 > totals.runs);
        assert!(frequent.count() >= STEPS, "a step is rare: {steps:?}");
        assert!(totals.confirmed > 30 * totals.runs, "{totals:?}");
    }
}

#[test]
fn interrupted_migration_preserves_data_with_even_seeds() {
    run(0);
}

#[test]
fn interrupted_migration_preserves_data_with_odd_seeds() {
    run(1);
}

#[test]
fn migration_run_is_deterministic() {
    let run = MigrationRun::from_seed(5);
    assert_eq!(run.run().outcome.log, run.run().outcome.log);
}
