//! The operator commands on clusters with voters.

use shoal_observer::Voters;

use super::{Deployment, MASTER_ADDRESS};
use crate::dashboard::Dashboard;
use crate::dashboard_page::browse;
use crate::harness::cluster::{Node, run_to_end, wait_long};
use crate::harness::local::Local;
use crate::harness::{
    Client, expect_failure, expect_success, free_port, free_ports, shoal, shoal_command,
};
use crate::metrics;

const CONF: [&str; 3] = [
    "bind 127.0.0.1",
    "cluster-node-timeout 2000",
    "repl-diskless-sync-delay 0",
];

/// Starts one node per element of `extra`, with that line added to its configuration.
fn start(extra: &[&str]) -> Vec<Node> {
    let start = |line: &&str| Node::start(shoal(), &[&CONF[..], &[line]].concat());
    extra.iter().map(start).collect()
}

/// Runs a subcommand on `nodes`. Returns whether it succeeded, and its output.
fn run(args: &[&str], nodes: &[Node]) -> (bool, String) {
    let mut command = shoal_command(args);
    command.args(nodes.iter().map(Node::address));
    run_to_end(command)
}

#[track_caller]
fn succeed(args: &[&str], nodes: &[Node]) -> String {
    expect_success(run(args, nodes))
}

/// Waits until `shoal doctor` reports `finding` for the cluster of `node`.
fn wait_for_finding(node: &Node, finding: &str) {
    let report = || run(&["doctor", &node.address()], &[]).1;
    wait_long(finding, || report().contains(finding));
}

fn voters(node: &Node) -> Voters {
    Voters::parse(&node.client().ask(&["CLUSTER", "VOTERS"]))
}

#[test]
#[ignore = "slow"]
fn primary_replica_and_arbiter_are_created_and_examined() {
    let port = free_port();
    let mut nodes = start(&["cluster-arbiter yes", &format!("metrics-port {port}"), ""]);
    let output = succeed(&["create", "--voters", "3"], &nodes);
    assert_contains!(output, "3 nodes with 1 primary");
    assert_contains!(output, "arbiter  no data (voter)");
    assert!(
        !output.contains("Note") && !output.contains("Warning"),
        "{output}"
    );
    assert!(nodes[2].is_synced_replica() && !nodes[0].is_replica());
    assert_contains!(
        succeed(&["create", "--voters", "3"], &nodes),
        "already form"
    );
    let output = succeed(&["doctor"], &nodes[1..2]);
    assert!(!output.contains("uneven"), "{output}");
    assert_contains!(
        succeed(&["rebalance", "--yes"], &nodes[1..2]),
        "no migration"
    );

    nodes[0].kill();
    wait_for_finding(&nodes[1], "Unreachable voters");
    let (_, page) = metrics::get(port, "/metrics");
    assert_contains!(page, "\nredis_cluster_voters 3\n");
    assert_contains!(page, "\nredis_cluster_voters_reachable 2\n");
    nodes[2].kill();
    wait_for_finding(&nodes[1], "No majority: 1 of 3");
}

#[test]
#[ignore = "needs Chromium and Node.js with playwright-core"]
fn browser_shows_the_voters_and_the_arbiter() {
    let nodes = start(&["cluster-arbiter yes", "", ""]);
    succeed(&["create", "--voters", "3"], &nodes);
    let dashboard = Dashboard::start(&[&nodes[1].address()]);
    browse("voters", &dashboard.url(), &[]);
}

#[test]
#[ignore = "slow"]
fn create_adds_an_arbiter_and_voters_to_a_running_cluster_and_warns_of_a_shared_zone() {
    let zone = "availability-zone a";
    let nodes = start(&[zone, zone, "cluster-arbiter yes\navailability-zone b"]);
    let result = run(&["create", "--voters", "3"], &nodes[..2]);
    expect_failure(result, "Too few nodes");
    let output = succeed(&["create", "--replicas", "1"], &nodes[..2]);
    assert_contains!(output, "all its replicas are in availability zone 'a'");
    let output = succeed(&["create", "--voters", "3"], &nodes);
    assert_contains!(
        output,
        "a majority of the voters is in availability zone 'a'"
    );
    assert_eq!(voters(&nodes[1]).voters.len(), 3);
    assert!(!nodes[2].is_replica());
}

#[test]
fn create_with_voters_forms_two_shards_of_four_nodes() {
    let nodes = start(&[""; 4]);
    let output = succeed(&["create", "--voters", "3"], &nodes);
    assert_contains!(output, "4 nodes with 2 primaries");
    assert_eq!(voters(&nodes[3]).voters.len(), 3);
}

#[test]
fn create_refuses_two_shards_with_sentinel_port() {
    let nodes = start(&[&format!("sentinel-port {}", free_port()), ""]);
    let result = run(&["create", "--replicas", "0"], &nodes);
    expect_failure(result, "supports only one");
}

#[test]
fn replace_moves_the_vote_and_the_role_behind_the_sentinel_port() {
    let (deployment, new) = (Deployment::start(), super::start_node(&[]));
    let [old, member] = [0, 1].map(|index| deployment.nodes[index].address());
    succeed(
        &["replace", "--yes", &member, &old],
        std::slice::from_ref(&new),
    );
    let mut sentinel = deployment.sentinel(1);
    sentinel.wait_for_reply(&MASTER_ADDRESS, &format!("127.0.0.1 {}", new.port));
    let sentinels = sentinel.text(&["SENTINEL", "SENTINELS", "mymaster"]);
    assert_contains!(sentinels, &format!("port {} ", new.port + 1));
    assert_eq!(sentinels.matches("runid").count(), 2, "{sentinels}");
}

#[test]
fn local_with_sentinel_port_runs_one_shard_with_three_voters() {
    let (first, home) = (free_ports(6), tempfile::tempdir().unwrap());
    let args = ["--sentinel-port", &(first + 3).to_string()];
    let local = Local::start(first, home.path(), &args);
    assert!(local.wait_for("Sentinels:").starts_with("Sentinels:"));
    let mut sentinel = Client::try_connect(first + 5).unwrap();
    sentinel.wait_for_reply(&MASTER_ADDRESS, &format!("127.0.0.1 {first}"));
    sentinel.wait_for_text(&["SENTINEL", "CKQUORUM", "mymaster"], "OK 3 usable");
    local.interrupt();
}
