//! The option `standby` as a shared setting.

use super::{founded, founding_lines, serving_node};
use crate::harness::cluster::{Node, wait_long};
use crate::harness::{Client, words};
use crate::proxy::{ProxyProcess, connect};

fn follower(node: &Node) -> Client {
    let mut client = node.client();
    client.ok(&words("CLIENT IMPORT-SOURCE ON"));
    client
}

fn switch(node: &Node, value: &str) {
    super::edit(node, &format!("CLUSTER CONFIG-SET standby {value}"));
}

#[test]
#[ignore = "slow"]
fn standby_covers_the_proxy_and_new_nodes_and_moves_expired_keys_with_their_slot() {
    let nodes = founded(3, &["cluster-autopilot-replicas 0"]);
    switch(&nodes[0], "yes");
    let proxy = ProxyProcess::start(&nodes[0].address(), &[crate::proxy::SPLIT_ARG]);
    let mut client = connect(proxy.port).long_timeout();
    for write in [
        "SET a 1",
        "MSET a 1 b 2",
        "FLUSHALL",
        "FUNCTION FLUSH",
        "BLPOP a 0",
        "EVAL redis.call('SET',KEYS[1],1) 1 a",
    ] {
        assert_contains!(client.text(&words(write)), "STANDBY");
    }
    assert!(
        client
            .text(&words("CLIENT IMPORT-SOURCE ON"))
            .starts_with('-')
    );

    let stores = |node: &Node| follower(node).text(&words("SET b 1 PXAT 1")) == "OK";
    let source = nodes.iter().position(stores).unwrap();
    let (source, target) = (&nodes[source], &nodes[(source + 1) % 3]);
    assert_eq!(source.migrate_slots("3300", "3300", target), "OK");
    let mut follower = follower(target);
    wait_long("the moved key", || follower.text(&["PERSIST", "b"]) == "1");

    let seeds = founding_lines(&Vec::from_iter(nodes.iter().map(|it| it.port)));
    let new = serving_node(&[&seeds]);
    assert_contains!(new.text(&["FLUSHALL"]), "STANDBY");

    switch(&nodes[0], "no");
    assert_contains!(follower.text(&["INCR", "b"]), "has been promoted");
    assert_eq!(client.text(&["INCR", "b"]), "2");
    let outdated = serving_node(&[&seeds, "standby yes"]);
    assert!(!outdated.text(&["INFO", "replication"]).contains("standby"));
}
