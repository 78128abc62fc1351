//! Nodes whose IP addresses changed while the cluster was down find each other by host name.

use crate::harness::cluster::{Cluster, Node};
use crate::harness::shoal;

/// An address on which no node listens.
const STALE_IP: &str = "127.0.0.9";

fn restart_with_stale_addresses(cluster: &mut Cluster) {
    for node in &mut cluster.nodes {
        node.kill();
        let path = node.file("nodes.conf");
        let text = std::fs::read_to_string(&path).unwrap();
        assert_contains!(text, "127.0.0.1:");
        std::fs::write(&path, text.replace("127.0.0.1:", &format!("{STALE_IP}:"))).unwrap();
    }
    for node in &mut cluster.nodes {
        node.restart();
    }
}

#[test]
#[ignore = "slow"]
fn cluster_with_stale_addresses_recovers_through_announced_hostnames() {
    let lines = [
        "bind 127.0.0.1",
        "cluster-node-timeout 5000",
        "cluster-announce-hostname localhost",
    ];
    let mut cluster = Cluster::start(&lines);
    restart_with_stale_addresses(&mut cluster);
    let view = cluster.wait_until_healthy();
    let back = |line: &crate::harness::cluster::Line| line.address.starts_with("127.0.0.1:");
    assert!(view.0.values().all(back), "{view:#?}");
}

#[test]
fn cluster_meet_and_cluster_seeds_accept_hostnames() {
    let lines = ["bind 127.0.0.1", "cluster-node-timeout 5000"];
    let nodes: Vec<Node> = (0..2).map(|_| Node::start(shoal(), &lines)).collect();
    let port = nodes[1].port.to_string();
    nodes[0].ok(&["CLUSTER", "MEET", "localhost", &port]);
    nodes[0].ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    let mut cluster = Cluster { nodes };
    cluster.wait_until_healthy();

    let seeds: Vec<String> = cluster
        .nodes
        .iter()
        .map(|node| format!("localhost:{}", node.port))
        .collect();
    for node in &cluster.nodes {
        node.ok(&["CONFIG", "SET", "cluster-seeds", &seeds.join(" ")]);
        node.ok(&["CONFIG", "REWRITE"]);
        let refused = node.text(&["CONFIG", "SET", "cluster-seeds", "a:b"]);
        assert_contains!(refused, "'a:b' is not a valid seed");
    }
    restart_with_stale_addresses(&mut cluster);
    let view = cluster.wait_until_healthy();
    assert_eq!(view.0.len(), 2, "{view:#?}");
}
