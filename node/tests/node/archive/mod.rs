//! The continuous archive, restores to a point in time, and standbys.

mod archiver;
pub(crate) mod fixture;
mod inspection;
mod restore;
mod standby;
mod writer;

use std::path::Path;

use jiff::Timestamp;

use crate::comparison::expect_unverified;
use crate::harness::cluster::{Cluster, Node, wait_long};
use crate::harness::{
    Server, dataset, expect_failure, expect_success, free_port, run_shoal, shoal, words,
};
use fixture::Archive;

fn start_server() -> Server {
    start_program(&shoal())
}

fn start_program(program: &Path) -> Server {
    let options = "--repl-diskless-sync-delay 0 --enable-debug-command yes";
    Server::start_program(program, &words(options))
}

/// Starts a cluster whose last node is a replica of the first.
fn start_cluster(program: &Path, primaries: usize, more: &str) -> Cluster {
    let start = |_| Node::start(program.into(), &["repl-diskless-sync-delay 0", more]);
    Cluster::form_with_primaries((0..=primaries).map(start).collect(), primaries)
}

/// Promotes the replica of a cluster from [`start_cluster`], without losing a write.
fn fail_over(cluster: &Cluster) {
    let first = cluster.nodes[0].address();
    expect_success(run_shoal(&["failover", &first, "--from", &first, "--yes"]));
    cluster.wait_until_healthy();
}

/// Adds a shard and rebalances the slots.
fn add_shard(cluster: &mut Cluster, more: &str) {
    let node = Node::start(shoal(), &["repl-diskless-sync-delay 0", more]);
    let (member, new) = (cluster.nodes[1].address(), node.address());
    expect_success(run_shoal(&["add-shard", &member, &new, "--yes"]));
    expect_success(run_shoal(&["rebalance", &member, "--yes"]));
    assert!(!node.view().unwrap().of(&node).unwrap().slots.is_empty());
    cluster.nodes.push(node);
}

fn metric(port: u16, name: &str) -> f64 {
    let page = crate::metrics::scrape(port);
    let value = page.lines().find_map(|line| line.strip_prefix(name));
    value.unwrap().trim().parse().unwrap()
}
