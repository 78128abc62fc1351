//! Runs randomized tests over ranges of seeds.

#![allow(clippy::print_stdout, reason = "a test prints its totals")]

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use shoal_sim::{CombinedRun, Minimize, Outcome, Scenario, SimError};
use shoal_testkit::{by_tier, is_full_tier};

/// The maximum number of seeds of a test in the quick tier.
const QUICK_SEEDS: u64 = 4;

/// The number of runs after which a sweep prints its progress.
const PROGRESS_INTERVAL: u64 = 50;

/// The endings of the names of the quick tests that call [`seeds`]. `.ci/run` selects those tests by
/// name to run their further seeds.
const NAME_ENDINGS: [&str; 3] = ["with_even_seeds", "with_odd_seeds", "for_all_seeds"];

/// How often each event has occurred.
pub type Counts = BTreeMap<String, u64>;

/// Totals over several runs.
#[derive(Debug, Default)]
pub struct Totals {
    pub runs: u64,
    pub acknowledged: u64,
    pub confirmed: u64,
    pub promoted: u64,
    pub moved: u64,
}

/// Returns the seed that `SHOAL_SEED` replays.
fn replayed_seed() -> Option<u64> {
    let text = std::env::var("SHOAL_SEED").ok()?;
    let seed = text.parse().ok();
    assert!(
        seed.is_some(),
        "SHOAL_SEED must be one number, not '{text}'"
    );
    seed
}

/// Returns `0..count`, or the first few of those seeds in the quick tier. `SHOAL_SEEDS=<n>`,
/// `SHOAL_SEEDS=<from>..<to>` and `SHOAL_SEED=<n>` override the range in both tiers.
pub fn seeds(count: u64) -> std::ops::Range<u64> {
    let thread = std::thread::current();
    // With `--test-threads 1`, tests run on the main thread.
    if let Some(test) = thread.name().filter(|name| *name != "main") {
        assert!(
            is_full_tier() || NAME_ENDINGS.iter().any(|ending| test.ends_with(ending)),
            "end the name of this test with one of {NAME_ENDINGS:?}"
        );
    }
    if let Some(seed) = replayed_seed() {
        return seed..seed + 1;
    }
    let count = by_tier(count.min(QUICK_SEEDS), count);
    let wanted = std::env::var("SHOAL_SEEDS").unwrap_or_else(|_| count.to_string());
    let (from, to) = wanted.split_once("..").unwrap_or(("0", &wanted));
    match (from.parse(), to.parse()) {
        (Ok(from), Ok(to)) if from < to => from..to,
        _ => panic!(
            "SHOAL_SEEDS must be a count or a range such as 100..200, with at least one seed, not '{wanted}'"
        ),
    }
}

/// Runs the even (`parity` 0) or odd (1) seeds, so that two tests can share the work in parallel.
pub fn run_half(parity: u64, count: u64, run: impl Fn(u64) -> Outcome) -> Totals {
    let seeds = seeds(count);
    let all = seeds.end - seeds.start == 1;
    run_seeds(seeds.filter(|seed| all || seed % 2 == parity), run)
}

/// Runs the given seeds, and panics with a replay command on the first failure.
pub fn run_seeds(seeds: impl IntoIterator<Item = u64>, run: impl Fn(u64) -> Outcome) -> Totals {
    let mut totals = Totals::default();
    for seed in seeds {
        let outcome = run(seed);
        if let Err(error) = &outcome.result {
            panic!(
                "{}\n{error}\n{}",
                outcome.log,
                replay_hint(&seed.to_string())
            );
        }
        totals.runs += 1;
        totals.acknowledged += outcome.acknowledged;
        totals.confirmed += outcome.confirmed;
        totals.promoted += outcome.promoted;
        totals.moved += outcome.moved;
    }
    println!("{totals:?}");
    totals
}

/// Runs all `seeds`, and then panics with a list of those that have failed, or if the runs have used
/// an excuse too often. Returns the summed counts that `execute` returns with each outcome.
///
/// Prints the log and the fewest faults of a failure only if it is replayed, so that one does not
/// delay a long search.
pub fn sweep<R: Minimize>(
    seeds: impl IntoIterator<Item = u64>,
    draw: impl Fn(u64) -> R,
    execute: impl Fn(&R) -> (Outcome, Counts),
) -> Counts {
    let is_replay = replayed_seed().is_some();
    let (mut runs, mut totals, mut failed) = (0, Counts::new(), Vec::new());
    for seed in seeds {
        if runs > 0 && runs % PROGRESS_INTERVAL == 0 {
            println!(
                "{runs} runs so far, of which {} failed; the next seed is {seed}",
                failed.len()
            );
        }
        runs += 1;
        let run = draw(seed);
        // The product checks its own invariants with assertions.
        let Ok((outcome, counts)) = catch_unwind(AssertUnwindSafe(|| execute(&run))) else {
            println!("seed {seed}: panicked");
            failed.push(seed);
            continue;
        };
        if is_replay {
            println!("{}", outcome.log);
        }
        if let Err(error) = &outcome.result {
            println!("seed {seed}: {error}");
            if is_replay {
                print_minimized(&run);
            }
            failed.push(seed);
        }
        for (name, count) in counts {
            *totals.entry(name).or_default() += count;
        }
    }
    println!("{runs} runs: {totals:#?}");
    assert!(
        failed.is_empty(),
        "failed seeds: {failed:?}\n{}",
        replay_hint("<n>")
    );
    assert_eq!(CombinedRun::find_excess(&totals, runs), None);
    totals
}

/// Returns the command that repeats the current test with one seed. It selects the whole workspace,
/// because Cargo would build a single package again, with other features.
pub fn replay_hint(seed: &str) -> String {
    format!(
        "replay: SHOAL_SEED={seed} cargo test --workspace --test sim {} -- --include-ignored --nocapture",
        std::thread::current().name().unwrap_or_default()
    )
}

/// Returns the outcome of `run`, which `execute` produces. Prints its fewest faults if it fails.
pub fn minimizing<R: Minimize>(run: R, execute: impl FnOnce(&R) -> Outcome) -> Outcome {
    let outcome = execute(&run);
    if outcome.result.is_err() {
        print_minimized(&run);
    }
    outcome
}

/// Prints the fewest faults with which a failed run still fails.
pub fn print_minimized(run: &impl Minimize) {
    let minimized = run.minimize().expect("the failure is reproducible");
    println!("minimized:\n{minimized}");
}

/// The maximum number of runs for minimizing a failed scenario.
const SHRINK_RUNS: u32 = 200;

/// Runs the scenarios generated from the even (`parity` 0) or odd (1) seeds. A scenario that fails
/// is minimized and printed.
pub fn run_scenarios(parity: u64, count: u64, draw: fn(u64) -> Scenario) -> Totals {
    run_half(parity, count, |seed| {
        let scenario = draw(seed);
        let outcome = scenario.run(&mut |_| {}).outcome;
        if let Some(shrunk) = outcome
            .result
            .is_err()
            .then(|| scenario.shrink(SHRINK_RUNS))
        {
            let shrunk = shrunk.expect("the failure is reproducible");
            println!(
                "{}: shoal simulate --scenario FILE\n\n{}",
                shrunk.stuck, shrunk.scenario
            );
        }
        outcome
    })
}

/// Returns the message of the first failed data check within `count` seeds.
pub fn first_detection(count: u64, run: impl Fn(u64) -> Outcome) -> Option<String> {
    (0..count).find_map(|seed| match run(seed).result {
        Err(SimError::Wrong(text)) => Some(text),
        // Ignore other errors. A node may refuse to start from a disk with an injected bug, but
        // that does not show that the data checks work.
        _ => None,
    })
}
