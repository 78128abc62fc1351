//! redis-server and shoal side by side, on loopback.
//!
//! First come histories (`histories/`): starts, synchronisations, snapshots and logged writes; then `threads.rs`; both on all cores. For the rest,
//! servers and load generator are pinned to the same core and take turns: the load writes one batch to
//! every connection, then reads every answer. The server therefore always finds all connections ready,
//! at every pipeline depth, and what is measured is its own CPU (all threads, from the kernel's accounting),
//! not latency. Runs are interleaved, so that a machine that changes its speed changes both alike.
//!
//! `cargo bench -p shoal-node --bench side_by_side` prints these tables, one of memory and one of CPU; `cargo test --benches` makes
//! one short round. `SIDE_BY_SIDE=GET,zset` keeps to rows with such names;
//! `SIDE_BY_SIDE_SHOAL=path` measures another build; `SIDE_BY_SIDE_PEER=valkey`, `redis8` or a path takes the place of redis-server.

#![allow(clippy::print_stdout)]

mod affinity;
mod clients;
mod cut;
mod datasets;
mod histories;
mod load;
mod operations;
#[path = "../parts/mod.rs"]
mod parts;
mod report;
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

/// How much work one measurement does.
#[derive(Clone, Copy)]
struct Scale {
    /// Distinct keys, and steps of a dataset, at most.
    keys: u32,
    connections: usize,
    /// Measurements of each program per row; the median counts. Many short ones: whatever else the machine does
    /// then falls on few of them.
    runs: usize,
    /// Commands of one measurement, at least.
    commands: u64,
    /// Measurements of each program per history; the median counts.
    histories: usize,
    /// How often a primary is killed for one measurement.
    failovers: usize,
    /// What part of its time a measurement takes whose length is a time.
    time: f64,
    /// How many histories and datasets are under way at once.
    at_once: usize,
    /// How long a server rests before it is weighed. Memory that gets free goes back to the system only some seconds
    /// later, and what growth leaves behind is tidied up in the background.
    rest: Duration,
}

const FULL: Scale = Scale {
    keys: 1_000_000,
    connections: 50,
    runs: 21,
    commands: 60_000,
    histories: 3,
    failovers: 7,
    time: 1.0,
    at_once: 1,
    rest: Duration::from_secs(20),
};
const SMOKE: Scale = Scale {
    keys: 2_000,
    connections: 10,
    runs: 1,
    commands: 2_000,
    histories: 1,
    failovers: 1,
    time: 0.03,
    at_once: 8,
    rest: Duration::ZERO,
};
const PIPELINES: [usize; 3] = [1, 16, 64];

fn main() -> ExitCode {
    parts::run(|is_measured| compare(if is_measured { FULL } else { SMOKE }))
}

fn compare(scale: Scale) -> Result<(), Box<dyn Error>> {
    histories::compare(scale)?;
    threads::compare(scale)?;
    compare_memory(scale)?;
    let _pinned = OneCore::pin()?;
    compare_speed(scale)
}

/// Each dataset in a server of its own.
fn compare_memory(scale: Scale) -> Result<(), Box<dyn Error>> {
    println!("{}", report::MEMORY_HEADER);
    let mut datasets = DATASETS.to_vec();
    datasets.retain(|dataset| chosen(dataset.name));
    parts::for_each(&datasets, scale.at_once, |dataset| {
        let peer = weigh(Program::peer(), dataset, scale)?;
        let shoal = weigh(Program::Shoal, dataset, scale)?;
        println!("{}", report::memory(dataset.name, peer, shoal));
        Ok(())
    })?;
    println!();
    Ok(())
}

/// Bytes per thing of a dataset, when all is quiet again.
fn weigh(program: Program, dataset: &Dataset, scale: Scale) -> Result<f64, Box<dyn Error>> {
    let server = Server::start(program, &[])?;
    let mut load = Load::connect(server.port(), 1, scale.keys)?;
    let empty = server.resident_bytes()?;
    let steps = dataset.steps.min(scale.keys);
    load.write_all(steps, |step, out| {
        (dataset.write)(step, out);
        1
    })?;
    thread::sleep(scale.rest);
    let grown = server.resident_bytes()?.saturating_sub(empty);
    Ok(grown as f64 / f64::from(steps * dataset.things_per_step))
}

/// All operations on the same two servers.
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

/// Interleaved runs of one operation at one depth.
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

/// Whether a name is asked for: `SIDE_BY_SIDE=ZADD,hash` narrows the tables to names that contain one of these words.
fn chosen(name: &str) -> bool {
    std::env::var("SIDE_BY_SIDE").map_or(true, |words| {
        words.split(',').any(|word| name.contains(word))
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

    /// Starts anew with connections of another kind.
    fn begin(&mut self, session: &Session, scale: Scale) -> Result<(), Box<dyn Error>> {
        let port = self.server.port();
        self.load = Load::connect(port, scale.connections, scale.keys)?;
        self.load.prepare(&session.operation)?;
        self.load.introduce(session.introduction)?;
        self.load
            .add_listeners(port, session.listeners, Session::CHANNEL)?;
        Ok(())
    }

    /// The server's CPU time per command, in microseconds.
    fn cpu_per_command(
        &mut self,
        operation: &Operation,
        pipeline: usize,
        commands: u64,
    ) -> Result<f64, Box<dyn Error>> {
        // One unmeasured round: caches and the branch predictor belong to the other program by now.
        self.load.run(operation, pipeline, commands / 20)?;
        let before = self.server.cpu_nanos()?;
        let done = self.load.run(operation, pipeline, commands)?;
        let spent = self.server.cpu_nanos()? - before;
        Ok(spent as f64 / 1000.0 / done as f64)
    }
}
