//! Compares Shoal with redis-server on loopback.
//!
//! The scenarios in `scenarios/` and the I/O thread benchmark in `threads.rs` run first, on all
//! cores, followed by the memory benchmark.
//!
//! For the command benchmarks, the servers and the load generator share one core. The generator
//! writes one pipeline to every connection and then reads all replies, so the server always finds
//! all connections ready. The metric is the CPU time of all server threads as reported by the
//! kernel, not latency. Runs are interleaved, so that changes in machine speed affect both servers
//! equally.
//!
//! `cargo bench -p shoal-node --bench side_by_side` prints the tables, and `cargo test --benches`
//! runs one short round. Environment variables:
//!
//! - `SIDE_BY_SIDE=GET,zset` filters rows by name.
//! - `SIDE_BY_SIDE_SHOAL=path` measures another build.
//! - `SIDE_BY_SIDE_PEER=valkey`, `redis8` or a path replaces redis-server.

#![allow(clippy::print_stdout)]

mod affinity;
mod clients;
mod datasets;
mod load;
mod operations;
#[path = "../parts/mod.rs"]
mod parts;
mod proxy;
mod report;
mod scenarios;
mod sessions;
mod threads;

use std::error::Error;
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use affinity::OneCore;
use datasets::{DATASETS, Dataset};
use load::Load;
use operations::{OPERATIONS, Operation};
use parts::program::Program;
use parts::server::Server;
use parts::{connection, median, prober, program, server};
use report::Row;
use sessions::{SESSIONS, Session};

/// The parameters of a full run or a smoke test.
#[derive(Clone, Copy)]
struct Scale {
    /// The maximum number of distinct keys, and of commands per dataset.
    keys: u32,
    connections: usize,
    /// The number of runs per program and row. The median is reported. With many short runs, other
    /// load on the machine affects few of them.
    runs: usize,
    /// The minimum number of commands per run.
    commands: u64,
    /// The number of runs per program and scenario. The median is reported.
    scenarios: usize,
    /// The number of failovers per run.
    failovers: usize,
    /// The factor applied to the duration of timed runs.
    time: f64,
    /// The number of scenarios or datasets that run concurrently.
    concurrency: usize,
    /// The idle time before memory is measured. Servers need some seconds to finish background
    /// cleanup and return freed memory to the system.
    settle_time: Duration,
}

const FULL: Scale = Scale {
    keys: 1_000_000,
    connections: 50,
    runs: 21,
    commands: 60_000,
    scenarios: 3,
    failovers: 7,
    time: 1.0,
    concurrency: 1,
    settle_time: Duration::from_secs(20),
};
const SMOKE: Scale = Scale {
    keys: 2_000,
    connections: 10,
    runs: 1,
    commands: 2_000,
    scenarios: 1,
    failovers: 1,
    time: 0.03,
    concurrency: 8,
    settle_time: Duration::ZERO,
};
const PIPELINES: [usize; 3] = [1, 16, 64];

fn main() -> ExitCode {
    parts::run(|is_measured| compare(if is_measured { FULL } else { SMOKE }))
}

fn compare(scale: Scale) -> Result<(), Box<dyn Error>> {
    scenarios::compare(scale)?;
    threads::compare(scale)?;
    compare_memory(scale)?;
    let _pinned = OneCore::pin()?;
    compare_speed(scale)
}

/// Compares memory use, with a new server for each dataset.
fn compare_memory(scale: Scale) -> Result<(), Box<dyn Error>> {
    println!("{}", report::MEMORY_HEADER);
    let mut datasets = DATASETS.to_vec();
    datasets.retain(|dataset| chosen(dataset.name));
    parts::for_each(&datasets, scale.concurrency, |dataset| {
        let peer = measure_memory(Program::peer(), dataset, scale)?;
        let shoal = measure_memory(Program::Shoal, dataset, scale)?;
        println!("{}", report::memory(dataset.name, peer, shoal));
        Ok(())
    })?;
    println!();
    Ok(())
}

/// Returns the RSS growth per key or member of a dataset, in bytes, after an idle period.
fn measure_memory(
    program: Program,
    dataset: &Dataset,
    scale: Scale,
) -> Result<f64, Box<dyn Error>> {
    let server = Server::start(program, &[])?;
    let mut load = Load::connect(server.port(), 1, scale.keys)?;
    let empty = server.resident_bytes()?;
    let steps = dataset.steps.min(scale.keys);
    load.write_all(steps, |step, out| {
        (dataset.write)(step, out);
        1
    })?;
    thread::sleep(scale.settle_time);
    let grown = server.resident_bytes()?.saturating_sub(empty);
    Ok(grown as f64 / f64::from(steps * dataset.items_per_step))
}

/// Compares the CPU time per command, using the same two servers for all operations.
fn compare_speed(scale: Scale) -> Result<(), Box<dyn Error>> {
    let mut peer = Side::start(Program::peer(), scale)?;
    let mut shoal = Side::start(Program::Shoal, scale)?;
    println!("{}", report::HEADER);
    let mut ratios = PIPELINES.map(|_| Vec::new());
    for operation in OPERATIONS.iter().filter(|operation| chosen(operation.name)) {
        peer.load.prepare(operation)?;
        shoal.load.prepare(operation)?;
        for (pipeline, ratios) in PIPELINES.into_iter().zip(&mut ratios) {
            let row = compare_at(&mut peer, &mut shoal, operation, pipeline, scale)?;
            ratios.push(row.ratio);
            println!("{row}");
        }
    }
    for session in SESSIONS
        .iter()
        .filter(|session| chosen(session.operation.name))
    {
        peer.begin(session, scale)?;
        shoal.begin(session, scale)?;
        let scale = Scale {
            commands: scale.commands / session.weight,
            ..scale
        };
        for pipeline in PIPELINES {
            let row = compare_at(&mut peer, &mut shoal, &session.operation, pipeline, scale)?;
            println!("{row}");
        }
    }
    let medians = ratios.map(|ratios| median(ratios.into_iter()));
    println!("median of the ratios at pipeline {PIPELINES:?}: {medians:.3?}");
    Ok(())
}

/// Measures one operation at one pipeline depth, alternating between the servers.
fn compare_at(
    peer: &mut Side,
    shoal: &mut Side,
    operation: &Operation,
    pipeline: usize,
    scale: Scale,
) -> Result<Row, Box<dyn Error>> {
    let mut pairs = Vec::new();
    for _ in 0..scale.runs {
        let a = peer.cpu_per_command(operation, pipeline, scale.commands)?;
        let b = shoal.cpu_per_command(operation, pipeline, scale.commands)?;
        pairs.push((a, b));
    }
    Ok(Row {
        name: operation.name,
        pipeline,
        peer_us: median(pairs.iter().map(|pair| pair.0)),
        shoal_us: median(pairs.iter().map(|pair| pair.1)),
        ratio: median(pairs.iter().map(|pair| pair.1 / pair.0)),
    })
}

/// Returns `true` if `SIDE_BY_SIDE` is unset, or `name` contains one of its comma-separated words.
fn chosen(name: &str) -> bool {
    std::env::var("SIDE_BY_SIDE").map_or(true, |filters| {
        filters.split(',').any(|word| name.contains(word))
    })
}

/// One program under test with its connections.
struct Side {
    server: Server,
    load: Load,
}

impl Side {
    fn start(program: Program, scale: Scale) -> Result<Self, Box<dyn Error>> {
        let server = Server::start(program, &[])?;
        let load = Load::connect(server.port(), scale.connections, scale.keys)?;
        Ok(Self { server, load })
    }

    /// Replaces the connections with new ones that are set up for `session`.
    fn begin(&mut self, session: &Session, scale: Scale) -> Result<(), Box<dyn Error>> {
        let port = self.server.port();
        self.load = Load::connect(port, scale.connections, scale.keys)?;
        self.load.prepare(&session.operation)?;
        self.load.set_up(session.setup)?;
        self.load
            .add_subscribers(port, session.subscribers, Session::CHANNEL)?;
        Ok(())
    }

    /// Returns the server's CPU time per command, in microseconds.
    fn cpu_per_command(
        &mut self,
        operation: &Operation,
        pipeline: usize,
        commands: u64,
    ) -> Result<f64, Box<dyn Error>> {
        // Warm up the caches and the branch predictor, which the other server has just used.
        self.load.run(operation, pipeline, commands / 20)?;
        let before = self.server.cpu_nanos()?;
        let done = self.load.run(operation, pipeline, commands)?;
        let spent = self.server.cpu_nanos()? - before;
        Ok(spent as f64 / 1000.0 / done as f64)
    }
}
