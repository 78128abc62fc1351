//! Compares Shoal with Redis and Valkey on loopback.
//!
//! This file has the sections `commands` and `memory`. The other sections have their own modules.
//!
//! For the command benchmarks, the servers and the load generator share one core. The generator
//! writes one pipeline to every connection and then reads all replies, so the server always finds
//! all connections ready. The metric is the CPU time of all server threads as reported by the
//! kernel, not latency. Runs are interleaved, so that changes in machine speed affect all servers
//! equally.
//!
//! `cargo bench -p shoal-node --bench side_by_side` prints the tables, and `cargo test --benches`
//! runs one short round. Environment variables:
//!
//! - `SIDE_BY_SIDE=GET,zset` selects rows by a part of their name. The filters `commands`,
//!   `families`, `reporting`, `memory`, `threads`, `scenarios`, `sync-replication`, `read-leases`,
//!   `self-management`, `proxy`, `proxy-port`, `recommended`, `wake-ups`, `replicas`, `values` and
//!   `json` each select a whole section.
//! - `SIDE_BY_SIDE_SHOAL=path` measures another build.
//! - `SIDE_BY_SIDE_PEER=redis8,valkey` lists the servers to compare with. Each is `redis` (the
//!   default), `redis8`, `valkey` or a path. An empty list measures only Shoal.
//! - `SIDE_BY_SIDE_JSON_MODULE=path` names the library of valkey-json, the peer in `json`.
//! - `SIDE_BY_SIDE_CHART=path` writes an SVG chart of the command benchmarks.
//! - `SIDE_BY_SIDE_HOT_FUNCTIONS=path` only writes a new `node/hot_functions.ld` to that path.

#![allow(clippy::print_stdout)]

mod affinity;
mod bare_server;
mod chart;
mod clients;
mod cluster_proxy;
mod datasets;
mod families;
mod json;
mod load;
mod operations;
#[path = "../parts/mod.rs"]
mod parts;
mod proxy;
mod proxy_port;
mod read_leases;
mod recommended;
mod replicas;
mod scenarios;
mod self_management;
mod sessions;
mod strings;
mod sync_replication;
mod threads;
mod values;

use std::error::Error;
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use affinity::OneCore;
use chart::Chart;
use datasets::{DATASETS, Dataset};
use load::Load;
use operations::{OPERATIONS, Operation};
use parts::comparison::Comparison;
use parts::program::Program;
use parts::server::Server;
use parts::{median, prober, program, server};
use sessions::{SESSIONS, Session};

/// The parameters of a full run or a smoke test.
#[derive(Clone, Copy)]
struct Scale {
    /// The maximum number of distinct keys, and of commands per dataset.
    keys: u32,
    connections: usize,
    /// The number of shards over which the memory of a proxy is measured.
    shards: usize,
    /// The number of runs per program and row. The median is reported. With many short runs, other
    /// load on the machine affects few of them.
    runs: usize,
    /// The minimum number of commands per run.
    commands: u64,
    /// The number of runs per program and scenario. The median is reported.
    scenarios: usize,
    /// The number of failovers per run.
    failovers: usize,
    /// The number of requests of each kind whose wake-ups Valgrind records.
    wake_ups: usize,
    /// The factor applied to the duration of timed runs.
    time: f64,
    /// The number of scenarios or sections that run concurrently.
    concurrency: usize,
    /// The idle time before memory is measured. Servers need some seconds to finish background
    /// cleanup and return freed memory to the system.
    settle_time: Duration,
}

const FULL: Scale = Scale {
    keys: 1_000_000,
    connections: 50,
    shards: 10,
    runs: 21,
    commands: 60_000,
    scenarios: 3,
    failovers: 7,
    wake_ups: 30,
    time: 1.0,
    concurrency: 1,
    settle_time: Duration::from_secs(20),
};
const SMOKE: Scale = Scale {
    keys: 2_000,
    connections: 10,
    shards: 3,
    runs: 1,
    commands: 2_000,
    scenarios: 1,
    failovers: 1,
    wake_ups: 8,
    time: 0.03,
    concurrency: 8,
    settle_time: Duration::ZERO,
};
/// Long enough for loops to outweigh the setup in a profile of the server.
const TRAINING: Scale = Scale {
    keys: 50_000,
    connections: 50,
    commands: 30_000,
    time: 0.3,
    concurrency: 2,
    ..SMOKE
};
const PIPELINES: [usize; 3] = [1, 16, 64];
/// The number of datasets that are measured at once, because each mostly waits for `settle_time`.
const CONCURRENT_DATASETS: usize = 8;

fn main() -> ExitCode {
    let unmeasured = if parts::is_training() {
        TRAINING
    } else {
        SMOKE
    };
    parts::run(|is_measured| compare(if is_measured { FULL } else { unmeasured }))
}

fn compare(scale: Scale) -> Result<(), Box<dyn Error>> {
    if let Some(path) = std::env::var_os("SIDE_BY_SIDE_HOT_FUNCTIONS") {
        return recommended::hot_functions::write(path.as_ref());
    }
    scenarios::compare(scale)?;
    threads::compare(scale)?;
    sync_replication::compare(scale)?;
    // In a smoke test, these sections mostly wait for their clusters to start.
    let sections = [
        read_leases::compare,
        self_management::compare,
        cluster_proxy::compare,
        proxy_port::compare,
        recommended::compare,
        replicas::compare,
        values::compare,
    ];
    parts::for_each(&sections, scale.concurrency, |compare| compare(scale))?;
    // This section needs every core, even in a smoke test.
    recommended::wake_ups::compare(scale)?;
    compare_memory(scale)?;
    let _pinned = OneCore::pin()?;
    compare_speed(scale)?;
    families::compare(scale)?;
    json::compare(scale)
}

/// Compares memory use, with a new server for each dataset.
fn compare_memory(scale: Scale) -> Result<(), Box<dyn Error>> {
    println!(
        "\n{}",
        Comparison::header("Resident bytes per key or member")
    );
    let mut datasets = DATASETS.to_vec();
    datasets.retain(|dataset| chosen("memory", dataset.name));
    parts::for_each(&datasets, CONCURRENT_DATASETS, |dataset| {
        let mut programs: Vec<Program> = Program::all().collect();
        let bytes = Comparison::measure(&mut programs, 1, |program| {
            Ok(vec![measure_memory(*program, dataset, scale)?])
        })?;
        println!("{}", bytes[0].row(dataset.name));
        Ok(())
    })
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

/// Compares the CPU time per command, using the same servers for all operations.
fn compare_speed(scale: Scale) -> Result<(), Box<dyn Error>> {
    let is_chosen = |operation: &Operation| chosen("commands", operation.name);
    let operations = Vec::from_iter(OPERATIONS.iter().filter(|it| is_chosen(it)));
    let sessions = Vec::from_iter(SESSIONS.iter().filter(|it| is_chosen(&it.operation)));
    if operations.is_empty() && sessions.is_empty() {
        return Ok(());
    }
    let sides = Program::all().map(|program| Side::start(program, scale));
    let mut sides = sides.collect::<Result<Vec<_>, _>>()?;
    println!("\n{}", Comparison::header("CPU µs per command"));
    let mut rows = Vec::new();
    for operation in operations {
        for side in &mut sides {
            side.load.prepare(operation)?;
        }
        rows.push((
            operation.name,
            compare_pipelines(&mut sides, operation, scale)?,
        ));
    }
    for session in sessions {
        for side in &mut sides {
            side.begin(session, scale)?;
        }
        let scale = Scale {
            commands: scale.commands / session.weight,
            ..scale
        };
        compare_pipelines(&mut sides, &session.operation, scale)?;
    }
    if rows.is_empty() {
        return Ok(());
    }
    println!();
    for (index, pipeline) in PIPELINES.into_iter().enumerate() {
        let ratio = median(rows.iter().map(|(_, ratios)| ratios[index]));
        println!("median ratio to the fastest peer at pipeline {pipeline}: {ratio:.3}");
    }
    let chart = Chart {
        peers: Program::peers().map(Program::label).collect(),
        pipelines: &PIPELINES,
        rows: &rows,
    };
    // Drawn even if it is not saved, so that the smoke test covers the drawing code.
    let svg = chart.to_string();
    if let Some(path) = std::env::var_os("SIDE_BY_SIDE_CHART") {
        std::fs::write(path, svg)?;
    }
    Ok(())
}

/// Measures one operation at each pipeline depth, alternating between the servers. Prints the
/// results, and returns Shoal's ratio to the fastest peer at each depth.
fn compare_pipelines(
    sides: &mut [Side],
    operation: &Operation,
    scale: Scale,
) -> Result<Vec<f64>, Box<dyn Error>> {
    let mut ratios = Vec::new();
    for pipeline in PIPELINES {
        // A command without a pipeline takes about ten times as long.
        let commands = scale.commands / if pipeline == 1 { 6 } else { 1 };
        let cpu = Comparison::measure(sides, scale.runs, |side| {
            Ok(vec![side.cpu_per_command(operation, pipeline, commands)?])
        })?;
        println!(
            "{}",
            cpu[0].row(&format!("{operation}, pipeline {pipeline}"))
        );
        ratios.push(cpu[0].ratio_to_best());
    }
    Ok(ratios)
}

/// Returns `true` if `SIDE_BY_SIDE` is unset, or if one of its comma-separated filters equals
/// `section` or is contained in `name`.
fn chosen(section: &str, name: &str) -> bool {
    std::env::var("SIDE_BY_SIDE").map_or(true, |filters| {
        filters
            .split(',')
            .any(|filter| filter == section || name.contains(filter))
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
        // Warm up the caches and the branch predictor, which another server has just used.
        self.load.run(operation, pipeline, commands / 20)?;
        let before = self.server.cpu_nanos()?;
        let done = self.load.run(operation, pipeline, commands)?;
        let spent = self.server.cpu_nanos()? - before;
        Ok(spent as f64 / 1000.0 / done as f64)
    }
}
