//! Measures full and partial resyncs.

use std::error::Error;
use std::io;
use std::time::{Duration, Instant};

use super::{Measured, Scenario, filled, short_strings};
use crate::Scale;
use crate::load::Load;
use crate::operations::set_string;
use crate::prober::Prober;
use crate::program::Program;
use crate::proxy::Proxy;
use crate::server::Server;

/// Disables snapshots and the sync delay, and sizes the backlog for the writes during [`CUT`].
pub(super) const OPTIONS: &[&str] = &[
    "--save",
    "",
    "--repl-diskless-sync-delay",
    "0",
    "--repl-backlog-size",
    "256mb",
];
const CUT: Duration = Duration::from_secs(2);

pub(super) const FULL: Scenario = Scenario {
    name: "full sync",
    measures: &["s", "CPU s of both", "p99 ms", "p99.9 ms"],
    run: full,
};

pub(super) const PARTIAL: Scenario = Scenario {
    name: "partial sync",
    measures: &["s after reconnecting"],
    run: partial,
};

/// Starts a primary that has all keys, and an empty server.
fn pair(program: Program, scale: Scale) -> Result<(Server, Server), Box<dyn Error>> {
    let primary = filled(program, OPTIONS, short_strings(), scale)?;
    let replica = Server::start_alone(program, OPTIONS);
    replica.wait_for_keys(0)?;
    Ok((primary, replica))
}

/// Makes a server a replica, and waits until it has caught up.
fn attach(replica: &Server, port: u16, keys: u32) -> Result<(), Box<dyn Error>> {
    let mut admin = replica.connect()?;
    admin.ask(&["REPLICAOF", "127.0.0.1", &port.to_string()])?;
    replica.wait_until("the replication link to come up", |admin| {
        Ok(admin.info("replication", "master_link_status")? == "up")
    })?;
    replica.wait_for_keys(keys)
}

fn full(program: Program, scale: Scale) -> Measured {
    let (primary, replica) = pair(program, scale)?;
    let spent = || io::Result::Ok(primary.cpu_seconds()? + replica.cpu_seconds()?);
    let before = spent()?;
    let prober = Prober::start(primary.port())?;
    let began = Instant::now();
    attach(&replica, primary.port(), scale.keys)?;
    let took = began.elapsed().as_secs_f64();
    let latencies = prober.stop()?;
    let cpu = spent()? - before;
    let (p99, p999) = (latencies.per_mille(990), latencies.per_mille(999));
    Ok(vec![took, cpu, p99, p999])
}

fn partial(program: Program, scale: Scale) -> Measured {
    let (primary, replica) = pair(program, scale)?;
    let proxy = Proxy::start(primary.port(), Duration::ZERO)?;
    attach(&replica, proxy.port(), scale.keys)?;
    proxy.cut_for(CUT, || {
        let mut load = Load::connect(primary.port(), 1, scale.keys)?;
        load.write_all(scale.keys / 4, set_string)
    })?;
    let began = Instant::now();
    let mut admin = primary.connect()?;
    let target = admin.info_number("replication", "master_repl_offset")?;
    replica.wait_until("the replica to catch up", |admin| {
        Ok(admin.info_number("replication", "slave_repl_offset")? >= target)
    })?;
    let took = began.elapsed().as_secs_f64();
    match admin.info_number("stats", "sync_full")? {
        1 => Ok(vec![took]),
        n => Err(format!("{program:?} performed {n} full resyncs").into()),
    }
}
