//! Scenario benchmarks for applications, persistence, replication, resharding, expiration and
//! failover.
//!
//! Servers, clients and latency probes run concurrently on all cores, because their interaction is
//! the subject. Other load on the machine affects the results, so runs are interleaved and only the
//! ratios are meaningful.

mod aof;
mod applications;
mod expiry;
mod failover;
mod fairness;
mod idle;
mod import;
mod large_slot;
mod reshard;
mod sentinel;
mod snapshot;
mod start;
mod sync;

use std::error::Error;

use crate::datasets::Dataset;
use crate::load::Load;
use crate::parts::{self, comparison::Comparison};
use crate::program::Program;
use crate::server::Server;
use crate::{DATASETS, Scale, chosen};

type Measured = Result<Vec<f64>, Box<dyn Error>>;

/// A benchmark scenario and its metrics.
#[derive(Clone, Copy)]
struct Scenario {
    name: &'static str,
    /// The name and unit of each value that `run` returns.
    measures: &'static [&'static str],
    run: fn(Program, Scale) -> Measured,
}

const SCENARIOS: [Scenario; 33] = [
    applications::CACHE,
    applications::SESSIONS,
    applications::JOBS,
    start::FROM_RDB,
    start::FROM_AOF,
    sync::FULL,
    sync::PARTIAL,
    import::SMALL,
    import::LARGE,
    snapshot::SAVE,
    snapshot::SAVE_UNDER_OVERWRITE,
    snapshot::REWRITE,
    snapshot::REWRITE_UNDER_OVERWRITE,
    aof::EVERYSEC,
    aof::ALWAYS,
    reshard::STEP_BY_STEP,
    reshard::FASTEST_METHOD,
    reshard::OF_EMPTY_SLOTS,
    large_slot::MANY_KEYS,
    large_slot::STREAM,
    large_slot::BUSY_HASH,
    expiry::MEMORY,
    expiry::OF_SMALL_HASHES,
    expiry::OF_ONE_HASH,
    idle::IN_A_CLUSTER,
    fairness::BESIDE_LRANGE,
    failover::BY_TIMEOUT,
    failover::BY_REFUSALS,
    failover::SHORT,
    failover::SYNCHRONOUS,
    failover::WITH_READ_LEASE,
    sentinel::ONE_SECOND,
    sentinel::FIVE_SECONDS,
];

/// Runs the selected scenarios on all servers, and prints the results.
pub(crate) fn compare(scale: Scale) -> Result<(), Box<dyn Error>> {
    println!("\n{}", Comparison::header("Scenario"));
    let mut scenarios = SCENARIOS.to_vec();
    scenarios.retain(|scenario| chosen("scenarios", scenario.name));
    parts::for_each(&scenarios, scale.concurrency, |scenario| {
        let mut programs: Vec<Program> = Program::all().collect();
        let metrics = Comparison::measure(&mut programs, scale.scenarios, |program| {
            (scenario.run)(*program, scale)
        })?;
        for (metric, name) in metrics.iter().zip(scenario.measures) {
            println!("{}", metric.row(&format!("{}: {name}", scenario.name)));
        }
        Ok(())
    })
}

/// Starts a server and loads `dataset` into it.
fn filled(
    program: Program,
    options: &[&str],
    dataset: &Dataset,
    scale: Scale,
) -> Result<Server, Box<dyn Error>> {
    let server = Server::start_alone(program, options);
    server.wait_for_keys(0)?;
    overwrite(&server, dataset, scale)?;
    Ok(server)
}

fn overwrite(server: &Server, dataset: &Dataset, scale: Scale) -> Result<(), Box<dyn Error>> {
    let mut load = Load::connect(server.port(), 1, scale.keys)?;
    load.write_all(scale.keys, |key, out| {
        (dataset.write)(key, out);
        1
    })?;
    Ok(())
}

/// Returns the dataset with 16-byte values.
const fn short_strings() -> &'static Dataset {
    &DATASETS[0]
}

/// Returns the dataset with 100-byte values.
const fn long_strings() -> &'static Dataset {
    &DATASETS[1]
}
