//! The cost of synchronous replication for a primary with one replica.
//!
//! Shoal with `sync-replication yes` is compared with Shoal without it, and with peers whose clients
//! send `WAIT 1 0` after each write. The `WAIT` is in the same pipeline as its write, so it adds no
//! round trip to the client.
//!
//! The benchmark runs on all cores and then on one. On one core, every batch is as large as it can
//! be, and no round trip has to wake an idle core.

use std::error::Error;
use std::time::Instant;

use shoal_testkit::{Connection, command};

use crate::affinity::OneCore;
use crate::load::Load;
use crate::operations::{GET, Operation, SET, set_string};
use crate::parts::comparison::Comparison;
use crate::parts::{cluster, median};
use crate::program::Program;
use crate::server::Server;
use crate::{Scale, chosen};

const SET_AND_WAIT: Operation = Operation {
    write: |key, _, out| set_string(key, out) + command(out, &["WAIT", "1", "0"]),
    ..SET
};

/// The method by which a write reaches the replica before its client continues.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Durability {
    SyncReplication,
    /// Synchronous replication with `sync-read-lease`.
    ReadLease,
    None,
    Wait,
}

/// A primary and its replica, with the connections to the primary.
pub(crate) struct Pair {
    pub(crate) servers: Vec<Server>,
    durability: Durability,
    load: Load,
    pub(crate) single: Connection,
}

pub(crate) fn compare(scale: Scale) -> Result<(), Box<dyn Error>> {
    if !chosen("sync-replication", "sync-replication") {
        return Ok(());
    }
    compare_on("All cores", scale)?;
    let _pinned = OneCore::pin()?;
    compare_on("One core", scale)
}

fn compare_on(cores: &str, scale: Scale) -> Result<(), Box<dyn Error>> {
    let mut names = vec!["sync".to_owned(), "async".to_owned()];
    let mut pairs = vec![
        Pair::start(Program::Shoal, Durability::SyncReplication, scale)?,
        Pair::start(Program::Shoal, Durability::None, scale)?,
    ];
    for peer in Program::peers() {
        names.push(peer.label());
        pairs.push(Pair::start(peer, Durability::Wait, scale)?);
    }
    let label = format!("{cores}; peers send WAIT 1 0 after each SET");
    println!("\n{}", Comparison::header_of(&label, &names));

    let runs = scale.runs.div_ceil(3);
    for (operation, pipeline) in [(SET, 16), (SET, 1), (GET, 16), (GET, 1)] {
        let commands = scale.commands / if pipeline == 1 { 6 } else { 1 };
        let metrics = Comparison::measure(&mut pairs, runs, |pair| {
            pair.measure_load(operation, pipeline, commands)
        })?;
        let units = ["primary's CPU µs", "1000 commands/s"];
        for (metric, unit) in metrics.iter().zip(units) {
            let label = format!("{operation}, pipeline {pipeline}: {unit}");
            println!("{}", metric.row(&label));
        }
    }

    let metrics = Comparison::measure(&mut pairs, runs, |pair| {
        pair.measure_latencies(scale.commands / 200)
    })?;
    for (metric, name) in metrics.iter().zip(["SET", "GET", "PING to the replica"]) {
        println!("{}", metric.row(&format!("one client, {name}: median µs")));
    }
    println!();
    for (metric, name) in metrics.iter().zip(["SET", "GET"]) {
        let growth = metric.median(0) - metric.median(1);
        let round_trips = growth / metrics[2].median(0);
        println!("{name} latency grows by {growth:.1} µs, or {round_trips:.2} replica round trips");
    }
    Ok(())
}

impl Pair {
    pub(crate) fn start(
        program: Program,
        durability: Durability,
        scale: Scale,
    ) -> Result<Self, Box<dyn Error>> {
        let mut options = vec!["--repl-diskless-sync-delay", "0"];
        let is_sync = matches!(
            durability,
            Durability::SyncReplication | Durability::ReadLease
        );
        if is_sync {
            options.extend(["--sync-replication", "yes"]);
        }
        if durability == Durability::ReadLease {
            options.extend(["--sync-read-lease", "1000"]);
        }
        let servers = cluster::create(program, &options, 1, 1)?;
        let primary = &servers[0];
        if program == Program::Shoal {
            let id = primary.node_id()?;
            primary.wait_until("a voter", |admin| {
                let reply = admin.ask(&["CLUSTER", "ADDVOTER", &id])?;
                Ok(reply.as_error().is_none())
            })?;
        }
        if is_sync {
            primary.wait_until("a sync set", |admin| {
                Ok(admin.info("replication", "sync_state")? == "ok")
            })?;
        }
        let mut pair = Self {
            durability,
            load: Load::connect(primary.port(), scale.connections, scale.keys)?,
            single: primary.connect()?,
            servers,
        };
        pair.load.prepare(&SET)?;
        pair.wait_for_replica()?;
        Ok(pair)
    }

    /// Adds `WAIT` to a `SET` if this pair needs it.
    fn adapt(&self, operation: Operation) -> Operation {
        match self.durability {
            Durability::Wait if operation.name == SET.name => SET_AND_WAIT,
            _ => operation,
        }
    }

    /// Waits until the replica is current, so that its work does not disturb the next run.
    pub(crate) fn wait_for_replica(&mut self) -> Result<(), Box<dyn Error>> {
        let commands: [&[&str]; 2] = [&["SET", "last", "1"], &["WAIT", "1", "0"]];
        Ok(self.single.run_all(&commands)?)
    }

    /// Returns the primary's CPU time per command in microseconds, and the number of commands per
    /// millisecond.
    pub(crate) fn measure_load(
        &mut self,
        operation: Operation,
        pipeline: usize,
        commands: u64,
    ) -> Result<Vec<f64>, Box<dyn Error>> {
        let operation = self.adapt(operation);
        // Warm up the caches and the branch predictor, which another server has just used.
        self.load.run(&operation, pipeline, commands / 20)?;
        let (before, start) = (self.servers[0].cpu_nanos()?, Instant::now());
        let done = self.load.run(&operation, pipeline, commands)? as f64;
        self.wait_for_replica()?;
        let (took, spent) = (start.elapsed(), self.servers[0].cpu_nanos()? - before);
        let rate = done / 1000.0 / took.as_secs_f64();
        Ok(vec![spent as f64 / 1000.0 / done, rate])
    }

    /// Returns the median latencies of `SET`, of `GET`, and of `PING` to the replica, in
    /// microseconds. The last is the cost of a bare round trip to the replica.
    fn measure_latencies(&mut self, samples: u64) -> Result<Vec<f64>, Box<dyn Error>> {
        let (set, mut replica) = (self.adapt(SET), self.servers[1].connect()?);
        let ping = |out: &mut Vec<u8>| command(out, &["PING"]);
        Ok(vec![
            median_latency(&mut self.single, samples, |out| (set.write)(0, 0, out))?,
            median_latency(&mut self.single, samples, |out| (GET.write)(0, 0, out))?,
            median_latency(&mut replica, samples, ping)?,
        ])
    }
}

/// Returns the median time in microseconds until all replies to the request from `write` arrive.
pub(crate) fn median_latency(
    connection: &mut Connection,
    samples: u64,
    write: impl Fn(&mut Vec<u8>) -> usize,
) -> Result<f64, Box<dyn Error>> {
    let mut request = Vec::new();
    let replies = write(&mut request);
    let mut micros = Vec::new();
    for _ in 0..samples {
        let start = Instant::now();
        connection.send(&request)?;
        connection.read_replies(replies)?;
        micros.push(start.elapsed().as_secs_f64() * 1e6);
    }
    Ok(median(micros.into_iter()))
}
