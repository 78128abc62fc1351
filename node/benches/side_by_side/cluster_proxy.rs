//! The CPU time, latency and memory of `shoal proxy`, and of Predixy if `predixy` is in `PATH`.
//!
//! Both have one thread, and serve the same cluster. All processes share all cores.

use std::error::Error;
use std::fs;
use std::process::Command;
use std::time::Duration;

use rustix::process::{Resource, getrlimit, setrlimit};
use shoal_slots::Slot;
use shoal_testkit::{Connection, command, find_program, free_port, poll_until};

use crate::clients::{Clients, Workload};
use crate::load::Load;
use crate::operations::{GET, SET};
use crate::parts::comparison::Comparison;
use crate::parts::{cluster, cpu_time, process};
use crate::program::Program;
use crate::server::Server;
use crate::{Scale, chosen};

/// The number of shards over which commands are measured.
const SHARDS: usize = 3;
const RUN_TIME: Duration = Duration::from_millis(100);
const START_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) fn compare(scale: Scale) -> Result<(), Box<dyn Error>> {
    if !chosen("proxy", "proxy") {
        return Ok(());
    }
    let mut nodes = cluster::create(Program::Shoal, &[], SHARDS, 0)?;
    compare_speed(&nodes, scale)?;
    if scale.shards != SHARDS {
        nodes = cluster::create(Program::Shoal, &[], scale.shards, 0)?;
    }
    compare_memory(&nodes, scale)
}

fn compare_speed(nodes: &[Server], scale: Scale) -> Result<(), Box<dyn Error>> {
    let proxies = Proxy::start_all(nodes)?;
    let names = Vec::from_iter(proxies.iter().map(|it| it.name.to_owned()));
    println!("\n{}", Comparison::header_of("Proxy", &names));
    Load::connect(proxies[0].server.port, 1, scale.keys)?.prepare(&SET)?;
    let time = RUN_TIME.mul_f64(scale.time);
    for (operation, pipeline) in [(GET, 1), (SET, 1), (GET, 16), (SET, 16)] {
        let workload = Workload {
            operation,
            clients: scale.connections,
            pipeline,
            keys: scale.keys,
        };
        let connect = |it: &Proxy| Clients::connect(it.server.port, workload);
        let clients = proxies.iter().map(connect).collect::<Result<Vec<_>, _>>()?;
        let mut sides = Vec::from_iter(proxies.iter().zip(clients));
        let metrics = Comparison::measure(&mut sides, scale.runs, |(proxy, clients)| {
            // Warm up the caches and the branch predictor, which another proxy has just used.
            clients.run(time / 20)?;
            let before = cpu_time::nanos(proxy.server.pid())?;
            let outcome = clients.run(time)?;
            let spent = cpu_time::nanos(proxy.server.pid())? - before;
            let cpu = spent as f64 / 1000.0 / outcome.replies as f64;
            Ok(vec![cpu, outcome.latencies.per_mille(990)])
        })?;
        for (metric, unit) in metrics.iter().zip(["CPU µs", "99th percentile, ms"]) {
            let label = format!("{operation}, pipeline {pipeline}: {unit}");
            println!("{}", metric.row(&label));
        }
    }
    Ok(())
}

/// Measures the peak resident memory of new proxies, whose clients all write to every shard at once.
fn compare_memory(nodes: &[Server], scale: Scale) -> Result<(), Box<dyn Error>> {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit)?;
    let count = (5000.0 * scale.time) as usize;
    let writes = write_to_every_shard(nodes.len());
    let megabytes = Comparison::measure(&mut Proxy::start_all(nodes)?, 1, |proxy| {
        let clients = (0..count).map(|_| Connection::open(proxy.server.port));
        let mut clients = clients.collect::<Result<Vec<_>, _>>()?;
        for client in &mut clients {
            client.send(&writes)?;
        }
        for client in &mut clients {
            client.read_replies(nodes.len())?;
        }
        Ok(vec![process::peak_bytes(proxy.server.pid())? as f64 / 1e6])
    })?;
    let label = format!("{count} clients, {} shards: peak resident MB", nodes.len());
    println!("{}", megabytes[0].row(&label));
    Ok(())
}

/// Waits until the proxy on `port` reaches all `shards` shards.
pub(crate) fn wait_until_serving(port: u16, shards: usize) -> Result<(), String> {
    let writes = write_to_every_shard(shards);
    poll_until(START_TIMEOUT, Duration::from_millis(5), || {
        let mut client = Connection::open(port).ok()?;
        client.send(&writes).ok()?;
        client.read_replies(shards).ok()
    })
    .ok_or_else(|| format!("the proxy on port {port} does not serve the cluster"))
}

/// Returns one `SET` for each of `shards` shards that share the slots evenly.
fn write_to_every_shard(shards: usize) -> Vec<u8> {
    let mut writes = Vec::new();
    for shard in 0..shards {
        let slots = cluster::slots_of(shard, shards);
        let keys = (0..u32::MAX).map(|number| format!("key:{number}"));
        let keys = keys.filter(|key| slots.contains(&Slot::of_key(key.as_bytes()).index()));
        for key in keys.take(1) {
            command(&mut writes, &["SET", &key, "value"]);
        }
    }
    writes
}

/// A running proxy; killed when dropped.
struct Proxy {
    name: &'static str,
    server: shoal_testkit::Server,
}

impl Proxy {
    /// Starts Shoal's proxy and then any peer, and waits until they reach every shard.
    fn start_all(nodes: &[Server]) -> Result<Vec<Self>, Box<dyn Error>> {
        let seed = format!("127.0.0.1:{}", nodes[0].port());
        let mut proxies = vec![Self::start_shoal(&seed)?];
        if let Some(path) = find_program("predixy") {
            proxies.push(Self::start_predixy(Command::new(path), &seed)?);
        }
        for proxy in &proxies {
            wait_until_serving(proxy.server.port, nodes.len())
                .map_err(|error| format!("{}: {error}", proxy.name))?;
        }
        Ok(proxies)
    }

    fn start_shoal(seed: &str) -> Result<Self, Box<dyn Error>> {
        let (port, home) = (free_port(), tempfile::tempdir()?);
        let mut command = Program::Shoal.command();
        command.args(["proxy", seed, "--bind", "127.0.0.1"]);
        // Like the other proxies, send a pipeline to all shards at once.
        command.args(["--proxy-order", "slot"]);
        command.args(["--port", &port.to_string()]);
        Ok(Self {
            name: "Shoal",
            server: shoal_testkit::Server::spawn(command, port, home),
        })
    }

    fn start_predixy(mut command: Command, seed: &str) -> Result<Self, Box<dyn Error>> {
        let (port, home) = (free_port(), tempfile::tempdir()?);
        let conf = format!(
            "Bind 127.0.0.1:{port}\nWorkerThreads 1\nLogInfoSample 0\nLogNoticeSample 0\n\
             ClusterServerPool {{\nServers {{\n+ {seed}\n}}\n}}\n"
        );
        fs::write(home.path().join("predixy.conf"), conf)?;
        command.arg("predixy.conf");
        Ok(Self {
            name: "Predixy",
            server: shoal_testkit::Server::spawn(command, port, home),
        })
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        crate::parts::save_profile(&mut self.server);
    }
}
