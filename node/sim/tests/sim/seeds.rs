//! Which seeds a test tries.

#![allow(clippy::print_stdout, reason = "a test prints its totals")]

use shoal_sim::{Outcome, Scenario, Stuck};

/// What a number of days came to.
#[derive(Debug, Default)]
pub struct Sum {
    pub days: u64,
    pub acknowledged: u64,
    pub confirmed: u64,
    pub promoted: u64,
    pub moved: u64,
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// So many seeds; `SHOAL_SEEDS=<n>` or `SHOAL_SEEDS=<from>..<to>` tries others, `SHOAL_SEED=<n>` replays one.
fn seeds(count: u64) -> std::ops::Range<u64> {
    if let Some(seed) = number("SHOAL_SEED") {
        return seed..seed + 1;
    }
    let wanted = std::env::var("SHOAL_SEEDS").unwrap_or_else(|_| count.to_string());
    let (from, to) = wanted.split_once("..").unwrap_or(("0", &wanted));
    let seed = |text: &str| text.parse().expect("SHOAL_SEEDS is a number, or two");
    seed(from)..seed(to)
}

/// Lives through one of two shares of the days (two tests run side by side), and fails with the first that goes wrong.
pub fn live(share: u64, count: u64, day: impl Fn(u64) -> Outcome) -> Sum {
    let seeds = seeds(count);
    let all = seeds.end - seeds.start == 1;
    live_through(seeds.filter(|seed| all || seed % 2 == share), day)
}

/// Lives through these days, and fails with the first that goes wrong.
pub fn live_through(seeds: impl IntoIterator<Item = u64>, day: impl Fn(u64) -> Outcome) -> Sum {
    let mut sum = Sum::default();
    for seed in seeds {
        let outcome = day(seed);
        if let Err(stuck) = &outcome.result {
            let name = std::thread::current().name().map(str::to_owned);
            let name = name.unwrap_or_default();
            panic!(
                "{}\n{stuck}\nreplay: SHOAL_SEED={seed} cargo test -p shoal-sim {name}",
                outcome.log
            );
        }
        sum.days += 1;
        sum.acknowledged += outcome.acknowledged;
        sum.confirmed += outcome.confirmed;
        sum.promoted += outcome.promoted;
        sum.moved += outcome.moved;
    }
    println!("{sum:?}");
    sum
}

/// How many runs may be spent to make a scenario smaller that went wrong.
const RUNS: u32 = 200;

/// Lives through one of two shares of the scenarios; the first that goes wrong is told as a file, as small as it gets.
pub fn survive(share: u64, count: u64, draw: fn(u64) -> Scenario) -> Sum {
    live(share, count, |seed| {
        let scenario = draw(seed);
        let outcome = scenario.run(&mut |_| {}).outcome;
        if let Some(shrunk) = outcome.result.is_err().then(|| scenario.shrink(RUNS)) {
            let shrunk = shrunk.expect("it goes wrong again");
            println!(
                "{}: shoal simulate --scenario FILE\n\n{}",
                shrunk.stuck, shrunk.scenario
            );
        }
        outcome
    })
}

/// Whether a rule that is broken is noticed within so many days: what was found that should not be there.
pub fn caught(count: u64, day: impl Fn(u64) -> Outcome) -> Option<String> {
    (0..count).find_map(|seed| match day(seed).result {
        Err(Stuck::Wrong(text)) => Some(text),
        // A node may refuse to start from what such a disk has left, which proves nothing.
        _ => None,
    })
}
