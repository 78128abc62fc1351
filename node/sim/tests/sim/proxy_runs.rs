//! Plain clients behind proxies, during faults.

#![allow(clippy::print_stdout, reason = "a test prints its totals")]

use shoal_sim::{ProxyOutcome, ProxyRun};

use crate::seeds::{print_minimized, replay_hint, seeds};
use crate::support::extensions;

/// The number of seeds in each mode in the full tier.
const SEEDS: u64 = 100;

/// Runs all seeds, and then fails with a list of those that failed. A single seed prints its log.
fn run_all(create: fn(u64) -> ProxyRun) {
    let is_replay = seeds(SEEDS).count() == 1;
    let (mut passed, mut failed) = (Vec::new(), Vec::new());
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
        } else {
            passed.push(report);
        }
    }
    let sum = |count: fn(&ProxyOutcome) -> u64| passed.iter().map(count).sum::<u64>();
    let (runs, lossless) = (sum(|_| 1), sum(|it| it.is_lossless.into()));
    let (appends, retries) = (sum(|it| it.outcome.acknowledged), sum(|it| it.retries));
    let streamed = sum(|it| it.streamed);
    let (errors, closed) = (sum(|it| it.errors), sum(|it| it.closed));
    let (promoted, moved) = (sum(|it| it.outcome.promoted), sum(|it| it.outcome.moved));
    println!(
        "{runs} runs passed, {lossless} lossless: {appends} appends, {retries} retries, {errors} \
         errors, {closed} clients closed, {promoted} promotions, {moved} slots moved, \
         {streamed} streamed"
    );
    assert!(
        failed.is_empty(),
        "failed seeds: {failed:?}\n{}",
        replay_hint("<n>")
    );
    if runs >= SEEDS {
        assert!(lossless > runs / 4);
        assert!(appends > 50 * runs);
        assert!(retries > 2 * runs);
        assert!(streamed > runs);
        assert!(errors > runs / 10);
        assert!(closed > runs / 2);
        assert!(promoted > runs / 2);
        assert!(moved > runs / 5);
    }
}

#[test]
fn proxy_runs_pass_with_sync_replication_for_all_seeds() {
    run_all(ProxyRun::from_seed);
}

#[test]
fn proxy_runs_pass_without_sync_replication_for_all_seeds() {
    run_all(|seed| ProxyRun::from_seed(seed).with_mode_off());
}

/// Even seeds have synchronous replication.
#[test]
fn proxy_runs_pass_with_extensions_for_all_seeds() {
    run_all(|seed| match seed % 2 {
        0 => ProxyRun::from_seed(seed).with_extensions(extensions()),
        _ => ProxyRun::from_seed(seed)
            .with_extensions(extensions())
            .with_mode_off(),
    });
}

#[test]
fn proxy_run_is_deterministic() {
    let fingerprint = |seed| {
        let run = ProxyRun::from_seed(seed).with_extensions(extensions());
        run.run().outcome.log.fingerprint()
    };
    assert_eq!(fingerprint(2), fingerprint(2));
}
