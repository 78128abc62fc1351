//! What all comparisons with redis-server need: a server, connections to it, a prober, and what the kernel counts.
#![allow(dead_code, reason = "every bench uses its own part")]

pub(crate) mod cluster;
pub(crate) mod connection;
pub(crate) mod prober;
pub(crate) mod process;
pub(crate) mod program;
pub(crate) mod server;

use std::error::Error;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use program::Program;

/// Runs a comparison. It is told whether this is a measurement; otherwise everything is tried once, with little.
#[allow(clippy::print_stdout, clippy::print_stderr)]
pub(crate) fn run(compare: impl FnOnce(bool) -> Result<(), Box<dyn Error>>) -> ExitCode {
    if Program::Redis.version().is_none() {
        if std::env::var_os("SHOAL_REQUIRE_REAL").is_some_and(|value| value == "1") {
            eprintln!("redis-server is not installed and SHOAL_REQUIRE_REAL=1");
            return ExitCode::FAILURE;
        }
        println!("skipped: redis-server is not installed");
        return ExitCode::SUCCESS;
    }
    let Some(peer) = Program::peer().version() else {
        eprintln!("the server of SIDE_BY_SIDE_PEER is not installed");
        return ExitCode::FAILURE;
    };
    println!("peer: {peer}\n");
    let is_measured = std::env::args().any(|argument| argument == "--bench");
    match compare(is_measured) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs a job for every item: `at_once` is 1 for a measurement. When everything is only tried, several jobs run side by
/// side, because servers wait for most of that time.
pub(crate) fn for_each<T: Sync>(
    items: &[T],
    at_once: usize,
    job: impl Fn(&T) -> Result<(), Box<dyn Error>> + Sync,
) -> Result<(), Box<dyn Error>> {
    let next = AtomicUsize::new(0);
    let work = || -> Result<(), String> {
        while let Some(item) = items.get(next.fetch_add(1, Ordering::Relaxed)) {
            job(item).map_err(|error| error.to_string())?;
        }
        Ok(())
    };
    thread::scope(|scope| {
        let workers: Vec<_> = (0..at_once).map(|_| scope.spawn(work)).collect();
        for worker in workers {
            worker.join().map_err(|_| "a job panicked")??;
        }
        Ok(())
    })
}

/// The middle value (the upper one of an even count); NaN without values.
pub(crate) fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut sorted: Vec<f64> = values.collect();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).copied().unwrap_or(f64::NAN)
}
