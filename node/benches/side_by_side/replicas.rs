//! The CPU time per write of a standalone primary and of its asynchronous replica.
//!
//! The servers and the clients share one core.

use std::error::Error;
use std::io;
use std::time::Duration;

use shoal_testkit::{Connection, poll_until};

use crate::affinity::OneCore;
use crate::clients::Clients;
use crate::parts::comparison::Comparison;
use crate::program::Program;
use crate::server::Server;
use crate::strings::{SMALL, Strings};
use crate::{Scale, chosen};

const CASES: [Strings; 3] = [
    Strings::set::<SMALL>(),
    Strings::set_ex::<SMALL>(),
    Strings::set::<4096>(),
];
const RUN_TIME: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) fn compare(scale: Scale) -> Result<(), Box<dyn Error>> {
    let mut cases = CASES.to_vec();
    cases.retain(|case| chosen("replicas", &format!("replicated {case}")));
    if cases.is_empty() {
        return Ok(());
    }
    let _pinned = OneCore::pin()?;
    let pairs = Program::all()
        .map(start_pair)
        .collect::<Result<Vec<_>, _>>()?;
    println!("\n{}", Comparison::header("CPU µs per command"));
    for case in cases {
        for [_, primary] in &pairs {
            case.load(primary.port(), scale)?;
        }
        for workload in case.workloads(scale) {
            let mut sides = Vec::new();
            for pair @ [_, primary] in &pairs {
                sides.push((pair, Clients::connect(primary.port(), workload)?));
            }
            let metrics =
                Comparison::measure(&mut sides, scale.runs, |([replica, primary], clients)| {
                    let (mut to_replica, mut to_primary) = (replica.connect()?, primary.connect()?);
                    clients.cpu_per_command(RUN_TIME.mul_f64(scale.time), || {
                        catch_up(&mut to_replica, &mut to_primary)?;
                        Ok([replica.cpu_nanos()?, primary.cpu_nanos()?])
                    })
                })?;
            for (metric, role) in metrics.iter().zip(["replica", "primary"]) {
                let label = format!("replicated {case}, pipeline {}: {role}", workload.pipeline);
                println!("{}", metric.row(&label));
            }
        }
    }
    Ok(())
}

/// Waits until the replica has applied every write, so that its CPU time includes them all. `WAIT`
/// would add acknowledgments that asynchronous replication does not need.
fn catch_up(replica: &mut Connection, primary: &mut Connection) -> io::Result<()> {
    let written = primary.info_number("replication", "master_repl_offset")?;
    poll_until(TIMEOUT, Duration::from_millis(2), || {
        match replica.info_number("replication", "slave_repl_offset") {
            Ok(applied) => (applied >= written).then_some(Ok(())),
            Err(error) => Some(Err(error)),
        }
    })
    .ok_or_else(|| io::Error::other("the replica does not catch up with its primary"))?
}

/// Returns a replica and its primary.
fn start_pair(program: Program) -> Result<[Server; 2], Box<dyn Error>> {
    let primary = Server::start_standalone(program, &["--repl-diskless-sync-delay", "0"])?;
    let port = primary.port().to_string();
    let replica = Server::start_standalone(program, &["--replicaof", "127.0.0.1", &port])?;
    replica.wait_until("a link that is up", |admin| {
        Ok(admin.info("replication", "master_link_status")? == "up")
    })?;
    Ok([replica, primary])
}
