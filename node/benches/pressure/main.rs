//! Checks that a full cluster on the recommended file stays within `maxmemory-rss` under a random
//! mix of everything that needs memory, and that each node then restarts within it.
//!
//! ```sh
//! cargo bench -p shoal-node --bench pressure -- --budget 1024 --variant sync --seed 7
//! ```
//!
//! Each *round* runs one of the [`operations`] and several [`loads`] at once, beside a steady writer.
//! The seed determines the rounds, but not their timing. [`Options`] describes the arguments.
//! `cargo test --benches` runs nothing, because the peaks of a test build are not those of a release.

#![allow(clippy::print_stdout, clippy::unwrap_used)]

mod cluster;
mod data;
mod loads;
mod operations;
mod options;
#[path = "../parts/process.rs"]
#[allow(dead_code, reason = "every bench uses its own part")]
mod process;
#[path = "../parts/recommended.rs"]
mod recommended;
mod report;
mod task;

use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use cluster::Cluster;
use options::Options;
use report::Report;
use task::{Draw, Load, Task};

const MIB: usize = 1 << 20;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

fn main() -> ExitCode {
    let args = Vec::from_iter(std::env::args().skip(1));
    if !args.iter().any(|it| it == "--bench") {
        return ExitCode::SUCCESS;
    }
    let Some(options) = Options::parse(&args) else {
        println!("{}", options::USAGE);
        return ExitCode::FAILURE;
    };
    println!("{options:?}");
    let report = Report::new(options.budget);
    let mut cluster = Cluster::found(&options);
    let mut draw = Draw::new(options.seed);
    let run = |loads: &[Load], draw: &mut Draw| run_round(&cluster, &report, loads, draw);
    run(&[data::FILL], &mut draw);

    let (start, cpu_before) = (Instant::now(), cluster.cpu_seconds());
    let is_over = || start.elapsed() >= options.duration;
    let mut operations = Deck::new(operations::ALL, &options);
    let mut loads = Deck::new(loads::ALL, &options);
    while !is_over() {
        let mut round = vec![data::CHURN];
        round.extend(operations.deal(&mut draw));
        round.extend((0..2 + draw.below(4)).filter_map(|_| loads.deal(&mut draw)));
        run(&round, &mut draw);
        let due = Duration::from_secs_f64((cluster.cpu_seconds() - cpu_before) / options.cores);
        thread::sleep(due.min(options.duration).saturating_sub(start.elapsed()));
    }

    cluster.restart(&report);
    if report.finish() {
        return ExitCode::SUCCESS;
    }
    println!("The nodes' logs are in {}", cluster.keep_logs().display());
    ExitCode::FAILURE
}

/// Runs `loads` at once, and watches the nodes until all loads have ended.
fn run_round(cluster: &Cluster, report: &Report, loads: &[Load], draw: &mut Draw) {
    let tasks = Vec::from_iter(loads.iter().map(|it| Task::new(*it, cluster, report, draw)));
    let names = Vec::from_iter(tasks.iter().map(Task::name)).join(", ");
    thread::scope(|scope| {
        let threads = Vec::from_iter(tasks.into_iter().map(|it| scope.spawn(|| it.run())));
        while !threads.iter().all(|it| it.is_finished()) {
            thread::sleep(SAMPLE_INTERVAL);
            report.sample(cluster);
        }
    });
    report.end_round(cluster, &names);
}

/// Deals every load once before it repeats any, so that a short run omits none.
struct Deck {
    all: Vec<Load>,
    left: Vec<Load>,
}

impl Deck {
    fn new(loads: &[Load], options: &Options) -> Self {
        let is_chosen =
            |load: &Load| options.only.is_empty() || options.only.iter().any(|it| it == load.name);
        Self {
            all: loads.iter().copied().filter(is_chosen).collect(),
            left: Vec::new(),
        }
    }

    fn deal(&mut self, draw: &mut Draw) -> Option<Load> {
        if self.left.is_empty() {
            self.left.clone_from(&self.all);
        }
        (!self.left.is_empty()).then(|| self.left.swap_remove(draw.below(self.left.len())))
    }
}
