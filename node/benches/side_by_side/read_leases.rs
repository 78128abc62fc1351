//! Reads with `sync-read-lease` on a primary whose replica is 2 ms away.
//!
//! They are compared with asynchronous replication, in Shoal and its peers, and with synchronous
//! replication without a lease.

use std::error::Error;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use shoal_testkit::command;

use crate::operations::GET;
use crate::parts::comparison::Comparison;
use crate::program::Program;
use crate::proxy::Proxy;
use crate::sync_replication::{Durability, Pair, median_latency};
use crate::{Scale, chosen};

const ROUND_TRIP: Duration = Duration::from_millis(2);
/// The writer sends this many commands per interval, so that its load is the same in every mode.
const WRITES: (usize, Duration) = (10, Duration::from_millis(4));

pub(crate) fn compare(scale: Scale) -> Result<(), Box<dyn Error>> {
    if !chosen("read-leases", "read-leases") {
        return Ok(());
    }
    let mut sides = vec![
        ("lease".to_owned(), Program::Shoal, Durability::ReadLease),
        ("async".to_owned(), Program::Shoal, Durability::None),
        (
            "no lease".to_owned(),
            Program::Shoal,
            Durability::SyncReplication,
        ),
    ];
    sides.extend(Program::peers().map(|peer| (peer.label(), peer, Durability::None)));
    let (mut names, mut pairs, mut proxies) = (Vec::new(), Vec::new(), Vec::new());
    for (name, program, durability) in sides {
        names.push(name);
        let mut pair = Pair::start(program, durability, scale)?;
        proxies.push(delay_replica(&mut pair)?);
        pairs.push(pair);
    }
    println!("\n{}", Comparison::header_of("2 ms to the replica", &names));
    let samples = scale.commands / 400;
    let metrics = Comparison::measure(&mut pairs, scale.runs, |pair| {
        Ok(vec![
            read_latency(pair, samples)?,
            while_writing(pair, samples)?,
        ])
    })?;
    println!("{}", metrics[0].row("one client, GET: median µs"));
    println!(
        "{}",
        metrics[1].row("the same while another slot is written")
    );
    for (pipeline, commands) in [(1, scale.commands / 20), (16, scale.commands)] {
        let metrics = Comparison::measure(&mut pairs, scale.runs, |pair| {
            pair.measure_load(GET, pipeline, commands)
        })?;
        println!(
            "{}",
            metrics[1].row(&format!("GET, pipeline {pipeline}: 1000 commands/s"))
        );
    }
    Ok(())
}

/// Makes the replica connect through a proxy that delays its link.
fn delay_replica(pair: &mut Pair) -> Result<Proxy, Box<dyn Error>> {
    let proxy = Proxy::start(pair.servers[0].port(), ROUND_TRIP)?;
    let port = proxy.port().to_string();
    let announce: &[&str] = &["CONFIG", "SET", "cluster-announce-port", &port];
    pair.single.run_all(&[announce])?;
    pair.servers[1].wait_until("a link through the proxy", |admin| {
        Ok(admin.info("replication", "master_port")? == port
            && admin.info("replication", "master_link_status")? == "up")
    })?;
    pair.wait_for_replica()?;
    Ok(proxy)
}

fn read_latency(pair: &mut Pair, samples: u64) -> Result<f64, Box<dyn Error>> {
    median_latency(&mut pair.single, samples, |out| (GET.write)(0, 0, out))
}

fn while_writing(pair: &mut Pair, samples: u64) -> Result<f64, Box<dyn Error>> {
    let (mut writer, is_done) = (pair.servers[0].connect()?, AtomicBool::new(false));
    let mut set = Vec::new();
    command(&mut set, &["SET", "written", "1"]);
    let (batch, interval) = (set.repeat(WRITES.0), WRITES.1);
    thread::scope(|scope| {
        let writing = scope.spawn(|| -> std::io::Result<()> {
            while !is_done.load(Ordering::Relaxed) {
                writer.send(&batch)?;
                thread::sleep(interval);
                writer.read_replies(WRITES.0)?;
            }
            Ok(())
        });
        let latency = read_latency(pair, samples);
        is_done.store(true, Ordering::Relaxed);
        writing.join().map_err(|_| "the writer panicked")??;
        latency
    })
}
