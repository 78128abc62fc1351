//! The CPU time of all nodes of a cluster behind `proxy-port`, and that of standalone peers.
//!
//! All clients connect to the first node. The servers and the clients share one core, except in
//! the last cluster. Both cases matter, because the proxy collects larger batches on a shared core.

use std::error::Error;
use std::io;
use std::time::Duration;

use shoal_testkit::free_port;

use crate::affinity::OneCore;
use crate::clients::Clients;
use crate::cluster_proxy::wait_until_serving;
use crate::parts::comparison::Comparison;
use crate::parts::{self, cluster};
use crate::program::Program;
use crate::server::Server;
use crate::strings::{SMALL, Strings};
use crate::{Scale, chosen};

/// Each cluster's name, its number of shards, and whether it is pinned to one core.
const CLUSTERS: [(&str, usize, bool); 3] = [
    ("one shard", 1, true),
    ("three shards", 3, true),
    ("three shards on all cores", 3, false),
];
const CASES: [Strings; 2] = [Strings::get::<SMALL>(), Strings::set::<SMALL>()];
const RUN_TIME: Duration = Duration::from_millis(35);

pub(crate) fn compare(scale: Scale) -> Result<(), Box<dyn Error>> {
    let mut clusters = CLUSTERS.to_vec();
    clusters.retain(|(name, ..)| chosen("proxy-port", name));
    parts::for_each(
        &clusters,
        scale.concurrency,
        |&(name, shards, is_pinned)| {
            let _pinned = is_pinned.then(OneCore::pin).transpose()?;
            let mut endpoints = vec![start_cluster(shards)?];
            for peer in Program::peers() {
                let server = Server::start_standalone(peer, &[])?;
                endpoints.push((server.port(), vec![server]));
            }
            println!(
                "\n{}",
                Comparison::header("CPU µs of all nodes, through proxy-port")
            );
            for case in CASES {
                for (port, _) in &endpoints {
                    case.load(*port, scale)?;
                }
                for workload in case.workloads(scale) {
                    let mut sides = Vec::new();
                    for (port, nodes) in &endpoints {
                        sides.push((nodes, Clients::connect(*port, workload)?));
                    }
                    let cpu = Comparison::measure(&mut sides, scale.runs, |(nodes, clients)| {
                        clients.cpu_per_command(RUN_TIME.mul_f64(scale.time), || {
                            Ok([nodes.iter().map(Server::cpu_nanos).sum::<io::Result<_>>()?])
                        })
                    })?;
                    let label = format!("{name}, {case}, pipeline {}", workload.pipeline);
                    println!("{}", cpu[0].row(&label));
                }
            }
            Ok(())
        },
    )
}

/// Starts a cluster with a proxy in each node. Returns the first proxy's port, and the nodes.
fn start_cluster(shards: usize) -> Result<(u16, Vec<Server>), Box<dyn Error>> {
    let ports = Vec::from_iter((0..shards).map(|_| free_port()));
    let start = |port: &u16| {
        let port = ["--proxy-port", &port.to_string()];
        let parallel = ["--proxy-order", "slot", "--proxy-multi-key", "split"];
        cluster::start_node(Program::Shoal, &[&port[..], &parallel].concat())
    };
    let nodes = cluster::form(ports.iter().map(start), shards)?;
    wait_until_serving(ports[0], shards)?;
    Ok((ports[0], nodes))
}
