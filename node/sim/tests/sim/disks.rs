//! Durability of acknowledged writes under crashes and disk faults.

use shoal_sim::{DiskFaultRun, Fsync, InjectedBug};

use crate::seeds::{first_detection, minimizing, run_half};

/// The number of seeds in the full tier.
const SEEDS: u64 = 100;

#[test]
fn durable_writes_survive_crashes_and_disk_faults_with_even_seeds() {
    let totals = run_half(0, SEEDS, |seed| {
        minimizing(DiskFaultRun::from_seed(seed), DiskFaultRun::run)
    });
    assert!(
        totals.acknowledged > 100 * totals.runs,
        "too few writes: {totals:?}"
    );
}

#[test]
fn durable_writes_survive_crashes_and_disk_faults_with_odd_seeds() {
    run_half(1, SEEDS, |seed| {
        minimizing(DiskFaultRun::from_seed(seed), DiskFaultRun::run)
    });
}

/// Returns the message of the check that detects a deliberate bug.
fn failure_message(fsync: Fsync, bug: InjectedBug) -> String {
    let text = first_detection(100, |seed| {
        let mut run = DiskFaultRun::from_seed(seed).with_bug(bug);
        run.set_fsync(fsync);
        run.run()
    });
    text.expect("a check detects the injected bug")
}

#[test]
fn checker_detects_disk_that_skips_fsync() {
    for fsync in [Fsync::Always, Fsync::Everysec] {
        let text = failure_message(fsync, InjectedBug::LieAboutSyncs);
        assert!(text.contains("Allowed"), "{fsync:?}: {text}");
    }
}

#[test]
fn simulator_detects_injected_bug_that_persists_only_part_of_a_transaction() {
    let text = failure_message(Fsync::Everysec, InjectedBug::LogWithoutTransactions);
    // The first part of a transaction can also look like another write.
    assert!(
        text.contains("write") && text.contains("of key group"),
        "{text}"
    );
}

#[test]
fn disk_fault_run_is_deterministic() {
    let run = DiskFaultRun::from_seed(5);
    assert_eq!(run.run().log, run.run().log);
}
