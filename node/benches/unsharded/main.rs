//! Measures an unsharded database on the recommended file: its cost beside a standalone server, and
//! its conversion in both directions under checked writes.
//!
//! `cargo bench -p shoal-node --bench unsharded` prints both tables, and `-- cost` or `-- conversion`
//! selects one. `cargo test --benches` runs them at a small size.

#![allow(clippy::print_stdout)]

#[path = "../parts/mod.rs"]
mod parts;

use std::error::Error;
use std::io;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use parts::comparison::Comparison;
use parts::prober::Prober;
use parts::program::Program;
use parts::server::Server;
use shoal_resp::Frame;
use shoal_testkit::{Connection, Worker, command, free_port, text_of};

type Result<T> = core::result::Result<T, Box<dyn Error>>;

const RECOMMENDED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/recommended.conf");
const SECRET: &str = "0123456789abcdef0123456789abcdef";
const MIB: f64 = (1 << 20) as f64;
/// The names of the values that [`cost`] returns.
const COSTS: [&str; 7] = [
    "SET of a new key, CPU ns",
    "Growth, max latency ms",
    "GET, CPU ns",
    "Resident MiB",
    "Snapshot, max latency ms",
    "Expiry, max latency ms",
    "Eviction, max latency ms",
];

fn main() -> ExitCode {
    let names = Vec::from_iter(std::env::args().skip(1).filter(|it| !it.starts_with('-')));
    let is_chosen = |name| names.is_empty() || names.iter().any(|it| it == name);
    parts::run(|is_measured| {
        let (sizes, runs) = match is_measured {
            true => (&[1_000_000, 10_000_000][..], 3),
            false => (&[10_000][..], 1),
        };
        if is_chosen("cost") {
            let subjects = ["Unsharded".into(), "Standalone".into()];
            println!("\n{}", Comparison::header_of("Cost", &subjects));
            let measure = |is_cluster: &mut bool| cost(*is_cluster, sizes[sizes.len() - 1]);
            let rows = Comparison::measure(&mut [true, false], runs, measure)?;
            (rows.iter().zip(COSTS)).for_each(|(row, name)| println!("{}", row.row(name)));
        }
        if is_chosen("conversion") {
            println!("\n| Keys | Conversion | Seconds | Max latency ms | Peak MiB | Budget MiB |");
            println!("| ---: | --- | ---: | ---: | ---: | ---: |");
            sizes.iter().try_for_each(|keys| conversion(*keys))?;
        }
        Ok(())
    })
}

/// Founds a cluster of three nodes, of which `copies` have data, and the others are arbiters. Returns
/// the nodes, the primary first, and the port of a proxy.
fn found(copies: usize, options: &[&str]) -> Result<(Vec<Server>, u16)> {
    let ports = Vec::from_iter((0..3).map(|_| [free_port(), free_port()]));
    let names = Vec::from_iter(ports.iter().map(|it| format!("127.0.0.1:{}", it[0]))).join(" ");
    let mut servers = Vec::from_iter(ports.iter().enumerate().map(|(index, [port, proxy])| {
        let is_arbiter = if index < copies { "no" } else { "yes" };
        let own = format!(
            "--cluster-name bench --cluster-auth-secret {SECRET} --cluster-founders {names} \
             --cluster-seeds {names} --proxy-port {proxy} --cluster-arbiter {is_arbiter} \
             --cluster-autopilot-replicas {} --metrics-port 0",
            copies - 1
        );
        let args = [&[RECOMMENDED], &Vec::from_iter(own.split(' '))[..], options].concat();
        Server::start_on(Program::Shoal, *port, &args)
    }));
    for server in &servers[..copies] {
        server.wait_until("the first layout", |admin| {
            let is_up = text_of(&admin.ask(&["CLUSTER", "INFO"])?).contains("cluster_state:ok");
            let is_served = admin.ask(&["GET", "key"])?.as_error().is_none();
            Ok(is_up && (is_served || admin.info("replication", "master_link_status")? == "up"))
        })?;
    }
    let role = |it: &Server| it.connect().ok()?.info("replication", "role").ok();
    servers[..copies].sort_by_key(role);
    Ok((servers, ports[0][1]))
}

fn key(number: u32) -> String {
    format!("key:{number:012}")
}

/// Sends the command `name` for the first `keys` keys, and returns the server's CPU nanoseconds per key.
fn for_keys(server: &Server, name: &str, keys: u32, args: &[&str]) -> Result<f64> {
    let (mut client, before) = (server.connect()?, server.cpu_nanos()?);
    client.write_all(keys, |number, batch| {
        command(batch, &[&[name, &key(number)], args].concat())
    })?;
    Ok((server.cpu_nanos()? - before) as f64 / f64::from(keys))
}

fn await_snapshots(server: &Server) -> Result<()> {
    server.wait_until("the end of the snapshot", |admin| {
        let info = text_of(&admin.ask(&["INFO", "persistence"])?);
        Ok(!info.contains("in_progress:1"))
    })
}

/// Measures one node without replicas or an AOF, whose cost would hide the difference.
fn cost(is_cluster: bool, keys: u32) -> Result<Vec<f64>> {
    let options = ["--appendonly", "no", "--save", "", "--maxmemory-rss", "4gb"];
    let servers = match is_cluster {
        true => found(1, &options)?.0,
        false => vec![Server::start_standalone(Program::Shoal, &options)?],
    };
    let server = &servers[0];
    let (mut admin, mut values) = (server.connect()?, Vec::new());
    let probe = || Prober::start(server.port());

    let prober = probe()?;
    values.push(for_keys(server, "SET", keys, &["0123456789abcdef"])?);
    values.push(prober.stop()?.per_mille(1000));
    values.push(for_keys(server, "GET", keys, &[])?);
    values.push(server.resident_bytes()? as f64 / MIB);

    let prober = probe()?;
    admin.run_all(&[&["BGSAVE"]])?;
    await_snapshots(server)?;
    values.push(prober.stop()?.per_mille(1000));

    let prober = probe()?;
    for_keys(server, "PEXPIRE", keys / 5, &["500"])?;
    server.wait_for_keys(keys - keys / 5)?;
    values.push(prober.stop()?.per_mille(1000));

    let prober = probe()?;
    let limit = admin.info("memory", "used_memory")?;
    admin.run_all(&[&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]])?;
    admin.run_all(&[&["CONFIG", "SET", "maxmemory", &limit]])?;
    for_keys(server, "SET", keys / 5, &["0123456789abcdef"])?;
    values.push(prober.stop()?.per_mille(1000));
    Ok(values)
}

/// Shards and unshards database 0 of three nodes, while a client increments its keys in turn.
fn conversion(keys: u32) -> Result<()> {
    let budget = (128 << 20) + u64::from(keys) * 64;
    let (servers, proxy) = found(3, &["--maxmemory-rss", &budget.to_string()])?;
    let (primary, mut writes) = (&servers[0], 0);
    for_keys(primary, "SET", keys, &["0"])?;
    let history = || primary.connect()?.info("replication", "master_replid");
    for (name, set) in [("Shard", "1-15"), ("Unshard", "0-15")] {
        servers.iter().try_for_each(|it| it.wait_for_keys(keys))?;
        servers.iter().try_for_each(await_snapshots)?;
        let (history_before, start) = (history()?, Instant::now());
        let writer = Worker::start(move |is_running| increment(proxy, keys, writes, is_running));
        let change = format!("CLUSTER CONFIG-SET cluster-unsharded-databases {set} KEEPKEYS");
        let change = Vec::from_iter(change.split(' '));
        primary.wait_until("the change", |it| Ok(it.ask(&change)?.as_error().is_none()))?;
        for server in &servers {
            server.wait_until("all keys in their slots", |admin| {
                Ok(!text_of(&admin.ask(&["INFO", "cluster"])?).contains("placing_keys"))
            })?;
        }
        let (seconds, (total, latency)) = (start.elapsed().as_secs_f64(), writer.stop()?);
        writes = total;
        if history()? != history_before {
            return Err("the conversion has caused a failover".into());
        }
        let (millis, peak) = (latency.as_millis(), primary.peak_bytes()? >> 20);
        let budget = budget >> 20;
        println!("| {keys} | {name} | {seconds:.2} | {millis} | {peak} | {budget} |");
    }
    servers.iter().try_for_each(|it| it.wait_for_keys(keys))?;
    let mut client = primary.connect()?;
    for number in 0..writes.min(keys) {
        let expected = (writes - number).div_ceil(keys).to_string();
        if text_of(&client.ask(&["GET", &key(number)])?) != expected {
            return Err(format!("a write of {} is lost", key(number)).into());
        }
    }
    Ok(())
}

/// Continues after `writes` increments. Returns their new number, and the longest latency.
fn increment(
    port: u16,
    keys: u32,
    mut writes: u32,
    is_running: &dyn Fn() -> bool,
) -> io::Result<(u32, Duration)> {
    let (mut client, mut longest) = (Connection::open(port)?, Duration::ZERO);
    while is_running() {
        let sent = Instant::now();
        let reply = client.ask(&["INCR", &key(writes % keys)])?;
        if reply != Frame::Integer((writes / keys + 1).into()) {
            return Err(io::Error::other(format!("write {writes} got {reply:?}")));
        }
        (writes, longest) = (writes + 1, longest.max(sent.elapsed()));
    }
    Ok((writes, longest))
}
