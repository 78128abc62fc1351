//! Durability of acknowledged writes under crashes and disk faults.

use shoal_sim::{DiskDay, Fsync, Sabotage};

use crate::seeds::{first_detection, run_half, run_seeds};

/// The default number of seeds.
const SEEDS: u64 = 100;

#[test]
fn durable_writes_survive_crashes_even_seeds() {
    let sum = run_half(0, SEEDS, |seed| DiskDay::from_seed(seed).run());
    assert!(sum.acknowledged > 100 * sum.days, "they write: {sum:?}");
}

#[test]
fn durable_writes_survive_crashes_odd_seeds() {
    run_half(1, SEEDS, |seed| DiskDay::from_seed(seed).run());
}

const REGRESSION_SEEDS: [u64; 1] = [562];

#[test]
fn disk_fault_run_passes_with_seeds_that_once_failed() {
    run_seeds(REGRESSION_SEEDS, |seed| DiskDay::from_seed(seed).run());
}

/// Returns the message of the check that detects a deliberate bug.
fn failure_message(fsync: Fsync, sabotage: Sabotage) -> String {
    let text = first_detection(100, |seed| {
        let mut day = DiskDay::from_seed(seed).sabotaged(sabotage);
        day.promise(fsync);
        day.run()
    });
    text.expect("it is noticed")
}

#[test]
fn checker_detects_disk_that_skips_fsync() {
    for fsync in [Fsync::Always, Fsync::Everysec] {
        let text = failure_message(fsync, Sabotage::LieAboutSyncs);
        assert!(text.contains("Allowed"), "{fsync:?}: {text}");
    }
}

#[test]
fn checker_detects_partially_applied_transaction() {
    let text = failure_message(Fsync::Everysec, Sabotage::LogWithoutTransactions);
    assert!(text.contains("half a write"), "{text}");
}

#[test]
fn disk_fault_run_is_deterministic() {
    let day = DiskDay::from_seed(5);
    assert_eq!(day.run().log, day.run().log);
}
