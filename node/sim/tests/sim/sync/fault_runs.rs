//! Randomized faults, with checks for linearizability.

#![allow(clippy::print_stdout, reason = "a test prints its totals")]

use core::cell::Cell;

use shoal_sim::{SimError, SyncRun};

use crate::seeds::{minimizing, run_half};

/// The number of seeds in the full tier.
const SEEDS: u64 = 300;

fn run(parity: u64) {
    let [verified, replica_reads, unclean] = [const { Cell::new(0) }; 3];
    let totals = run_half(parity, SEEDS, |seed| {
        let result = SyncRun::from_seed(seed).run();
        verified.update(|sum| sum + result.verified);
        replica_reads.update(|sum| sum + result.replica_reads);
        unclean.update(|sum| sum + result.unclean_failovers);
        minimizing(SyncRun::from_seed(seed), |_| result.outcome)
    });
    let [verified, replica_reads, unclean] =
        [verified, replica_reads, unclean].map(Cell::into_inner);
    println!(
        "{verified} lists verified, {replica_reads} replica reads, {unclean} unclean failovers"
    );
    if totals.runs >= SEEDS / 2 {
        assert!(totals.acknowledged > 100 * totals.runs);
        assert!(replica_reads > 50 * totals.runs);
        assert!(totals.promoted > totals.runs);
        assert!(totals.moved > totals.runs / 10);
        assert!(verified > 2 * totals.runs);
        assert!((1..totals.runs / 2).contains(&unclean));
    }
}

#[test]
fn histories_are_linearizable_with_even_seeds() {
    run(0);
}

#[test]
fn histories_are_linearizable_with_odd_seeds() {
    run(1);
}

#[test]
fn histories_with_read_leases_and_tolerated_drift_are_linearizable_for_all_seeds() {
    let totals = run_half(0, SEEDS, |seed| {
        minimizing(SyncRun::from_seed(seed).with_read_leases(10), |it| {
            it.run().outcome
        })
    });
    assert!(totals.runs < SEEDS / 2 || totals.promoted > totals.runs);
}

#[test]
fn read_leases_with_excessive_drift_return_stale_reads_but_lose_no_write() {
    let is_stale = |seed: &u64| match SyncRun::from_seed(*seed)
        .with_read_leases(75)
        .run()
        .outcome
        .result
    {
        Ok(()) => false,
        Err(SimError::Wrong(text)) if text.contains("missed the earlier entry") => true,
        Err(error) => panic!("seed {seed}: {error}"),
    };
    assert!((0..100).find(is_stale).is_some());
}

#[test]
fn same_runs_with_the_mode_off_are_not_linearizable() {
    let violations = (0..20).filter(|seed| {
        let result = SyncRun::from_seed(*seed)
            .with_mode_off()
            .run()
            .outcome
            .result;
        matches!(result, Err(SimError::Wrong(text)) if text.contains("not linearizable") || text.contains("lost the"))
    });
    let violations = violations.count();
    assert!(violations >= 5, "{violations}");
}

#[test]
fn sync_run_is_deterministic() {
    let fingerprint = |seed| SyncRun::from_seed(seed).run().outcome.log.fingerprint();
    assert_eq!(fingerprint(1), fingerprint(1));
    assert_ne!(fingerprint(1), fingerprint(2));
}
