//! The values that nodes announce for the use of clients, in clusters with Redis and Valkey.

use std::path::Path;

use crate::harness::cluster::{Node, wait_long};
use crate::harness::{peers, shoal, valkey};

/// Starts a Shoal node and a peer that know each other and own half of the slots each.
fn pair(peer: &Path) -> [Node; 2] {
    let conf = ["cluster-node-timeout 2000", "save \"\""];
    let nodes = [shoal(), peer.into()].map(|program| Node::start(program, &conf));
    nodes[0].ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "8191"]);
    nodes[1].ok(&["CLUSTER", "ADDSLOTSRANGE", "8192", "16383"]);
    nodes[0].ok(&["CLUSTER", "MEET", "127.0.0.1", &nodes[1].port.to_string()]);
    nodes.iter().for_each(|node| node.wait_for_state("ok"));
    nodes
}

/// Returns the address and the auxiliary fields of the node `id` in the nodes.conf of `node`.
fn saved_fields(node: &Node, id: &str) -> String {
    node.ok(&["CLUSTER", "SAVECONFIG"]);
    let file = std::fs::read_to_string(node.file("nodes.conf")).unwrap();
    let line = file.lines().find(|line| line.starts_with(id)).unwrap();
    line.split(' ').nth(1).unwrap().into()
}

/// Sets every option on `node`, with values that end in the digit `n`.
fn announce(node: &Node, n: u8) {
    for (option, prefix) in [
        ("availability-zone", "zone-"),
        ("cluster-announce-client-ipv4", "192.0.2."),
        ("cluster-announce-client-ipv6", "2001:db8::"),
        ("cluster-announce-client-port", "700"),
        ("cluster-announce-client-tls-port", "800"),
    ] {
        node.ok(&["CONFIG", "SET", option, &format!("{prefix}{n}")]);
    }
}

#[test]
#[ignore = "needs Valkey 9"]
fn shoal_and_valkey_report_and_save_the_same_client_info() {
    let valkey = valkey();
    let [ours, theirs] = pair(valkey);
    announce(&ours, 1);
    announce(&theirs, 2);
    for id in [ours.id(), theirs.id()] {
        wait_long("both nodes to save the same fields", || {
            saved_fields(&ours, &id) == saved_fields(&theirs, &id)
        });
    }
    assert_contains!(
        saved_fields(&theirs, &ours.id()),
        "availability-zone=zone-1"
    );
    let slots = ours.text(&["CLUSTER", "SLOTS"]);
    assert_contains!(slots, "availability-zone zone-2");
    assert_eq!(slots, theirs.text(&["CLUSTER", "SLOTS"]));
    assert_eq!(ours.text(&["GET", "foo"]), "-MOVED 12182 192.0.2.2:7002");
    assert_eq!(theirs.text(&["GET", "bar"]), "-MOVED 5061 192.0.2.1:7001");
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn redis_receives_no_client_info_extension() {
    for redis in peers().iter().filter(|peer| peer.name.starts_with("Redis")) {
        let [ours, theirs] = pair(&redis.program);
        theirs.ok(&["CONFIG", "SET", "loglevel", "debug"]);
        announce(&ours, 1);
        // Set the hostname last. Once Redis reports it, Redis has received a heartbeat that was
        // built after all other options were set.
        ours.ok(&["CONFIG", "SET", "cluster-announce-hostname", "last.example"]);
        let nodes = ["CLUSTER", "NODES"];
        theirs.client().wait_for_text(&nodes, "last.example");
        assert!(
            !theirs.log().contains("unknown extension"),
            "{}",
            redis.name
        );
    }
}
