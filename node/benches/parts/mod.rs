//! Shared benchmark code: servers, clusters, latency probes and process statistics.
#![allow(dead_code, reason = "every bench uses its own part")]

pub(crate) mod cluster;
pub(crate) mod comparison;
pub(crate) mod cpu_time;
pub(crate) mod prober;
pub(crate) mod process;
pub(crate) mod program;
pub(crate) mod recommended;
pub(crate) mod server;

use std::error::Error;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use program::Program;

/// Runs a benchmark. `compare` receives `true` under `cargo bench`, and `false` for a smoke test.
#[allow(clippy::print_stdout, clippy::print_stderr)]
pub(crate) fn run(compare: impl FnOnce(bool) -> Result<(), Box<dyn Error>>) -> ExitCode {
    if shoal_testkit::REDIS_7.find().is_none() {
        eprintln!(
            "the benchmarks need redis-server: install it with `apt-get install redis-server`"
        );
        return ExitCode::FAILURE;
    }
    for peer in Program::peers() {
        let Some(version) = peer.version() else {
            eprintln!("{peer:?}, which SIDE_BY_SIDE_PEER names, is not installed");
            return ExitCode::FAILURE;
        };
        println!("peer: {version}");
    }
    let is_measured = std::env::args().any(|argument| argument == "--bench");
    match compare(is_measured) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns whether the servers record a profile for `node/packaging/optimize`.
pub(crate) fn is_training() -> bool {
    std::env::var_os("LLVM_PROFILE_FILE").is_some()
}

/// Stops a server during training, because it writes its profile only if it exits normally.
pub(crate) fn save_profile(server: &mut shoal_testkit::Server) {
    if is_training() && matches!(server.process.try_wait(), Ok(None)) {
        server.signal("TERM");
        server.wait_for_exit();
    }
}

/// Runs `job` for every item on `concurrency` threads. Measurements use one thread. Smoke tests use
/// several, because they mostly wait for servers.
pub(crate) fn for_each<T: Sync>(
    items: &[T],
    concurrency: usize,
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
        let workers: Vec<_> = (0..concurrency).map(|_| scope.spawn(work)).collect();
        for worker in workers {
            worker.join().map_err(|_| "a job panicked")??;
        }
        Ok(())
    })
}

/// Returns the median (the upper one for an even count), or NaN if there are no values. NaN values,
/// which stand for failed runs, are ignored.
pub(crate) fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut sorted: Vec<f64> = values.filter(|value| !value.is_nan()).collect();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).copied().unwrap_or(f64::NAN)
}
