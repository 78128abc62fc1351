//! Nodes that have moved while nobody ran find each other by names.

use crate::harness::cluster::{Cluster, Node};
use crate::harness::shoal;

/// Where nobody listens.
const ELSEWHERE: &str = "127.0.0.9";

/// All nodes start again, and remember addresses that have gone.
fn move_all(cluster: &mut Cluster) {
    for node in &mut cluster.nodes {
        node.kill();
        let path = node.file("nodes.conf");
        let text = std::fs::read_to_string(&path).unwrap();
        assert_contains!(text, "127.0.0.1:");
        std::fs::write(&path, text.replace("127.0.0.1:", &format!("{ELSEWHERE}:"))).unwrap();
    }
    for node in &mut cluster.nodes {
        node.restart();
    }
}

#[test]
fn a_cluster_comes_back_at_new_addresses_by_its_host_names() {
    let lines = [
        "bind 127.0.0.1",
        "cluster-node-timeout 5000",
        "cluster-announce-hostname localhost",
    ];
    let mut cluster = Cluster::start(&lines);
    move_all(&mut cluster);
    let view = cluster.wait_until_healthy();
    let back = |line: &crate::harness::cluster::Line| line.address.starts_with("127.0.0.1:");
    assert!(view.0.values().all(back), "{view:#?}");
}

#[test]
fn seeds_and_meet_take_names() {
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
        assert_contains!(refused, "'a:b' is no host");
    }
    move_all(&mut cluster);
    let view = cluster.wait_until_healthy();
    assert_eq!(view.0.len(), 2, "{view:#?}");
}
