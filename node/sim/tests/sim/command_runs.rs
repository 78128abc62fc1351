//! Randomized commands, options and faults.

#![allow(clippy::print_stdout, reason = "a test prints its totals")]

use std::collections::BTreeSet;

use shoal_sim::{CommandOutcome, CommandRun};

use crate::seeds::{print_minimized, replay_hint, seeds};
use crate::support::extensions;

/// The number of seeds in each mode in the full tier.
const SEEDS: u64 = 100;

/// Runs all seeds, and then fails with a list of those that failed. A single seed prints its log.
fn run_all(create: fn(u64) -> CommandRun) {
    let is_replay = seeds(SEEDS).count() == 1;
    let (mut passed, mut failed) = (Vec::new(), Vec::new());
    let mut unexecuted: Option<BTreeSet<&str>> = None;
    for seed in seeds(SEEDS) {
        let Ok(mut report) = std::panic::catch_unwind(|| create(seed).run()) else {
            println!("seed {seed}: panicked");
            failed.push(seed);
            continue;
        };
        let log = std::mem::take(&mut report.outcome.log);
        if is_replay {
            println!("{log}");
        }
        if let Err(error) = &report.outcome.result {
            println!("seed {seed}: {error}");
            if failed.is_empty() {
                print_minimized(&create(seed));
            }
            failed.push(seed);
            continue;
        }
        let names = std::mem::take(&mut report.unexecuted);
        unexecuted = Some(unexecuted.as_ref().unwrap_or(&names) & &names);
        passed.push(report);
    }
    let sum = |count: fn(&CommandOutcome) -> u64| passed.iter().map(count).sum::<u64>();
    let (runs, lossless) = (sum(|_| 1), sum(|it| it.is_lossless.into()));
    let (compared, reads) = (
        sum(|it| it.outcome.acknowledged),
        sum(|it| it.replica_reads),
    );
    let (promoted, moved) = (sum(|it| it.outcome.promoted), sum(|it| it.outcome.moved));
    let unexecuted = unexecuted.unwrap_or_default();
    println!(
        "{runs} runs passed, {lossless} lossless: {compared} results compared, {reads} replica \
         reads, {promoted} promotions, {moved} slots moved\nnever executed: {unexecuted:?}"
    );
    assert!(
        failed.is_empty(),
        "failed seeds: {failed:?}\n{}",
        replay_hint("<n>")
    );
    if runs >= SEEDS {
        assert!(lossless > runs / 20);
        assert!(compared > 20 * runs);
        assert!(reads > 5 * runs);
        assert!(promoted > runs / 2);
        assert!(moved > runs / 10);
        assert!(unexecuted.len() < 60);
        // Only the commands of extensions have a dot in their names.
        assert!(!unexecuted.iter().any(|name| name.contains('.')));
    }
}

#[test]
fn random_commands_pass_with_sync_replication_for_all_seeds() {
    run_all(CommandRun::from_seed);
}

#[test]
fn random_commands_pass_without_sync_replication_for_all_seeds() {
    run_all(|seed| CommandRun::from_seed(seed).with_mode_off());
}

/// Even seeds have synchronous replication.
#[test]
fn random_commands_pass_with_extensions_for_all_seeds() {
    run_all(|seed| match seed % 2 {
        0 => CommandRun::from_seed(seed).with_extensions(extensions()),
        _ => CommandRun::from_seed(seed)
            .with_extensions(extensions())
            .with_mode_off(),
    });
}

#[test]
fn command_run_is_deterministic() {
    let fingerprint = |seed| {
        let run = CommandRun::from_seed(seed).with_extensions(extensions());
        run.run().outcome.log.fingerprint()
    };
    for seed in 0..4 {
        assert_eq!(fingerprint(seed), fingerprint(seed));
    }
    assert_ne!(fingerprint(1), fingerprint(2));
}
