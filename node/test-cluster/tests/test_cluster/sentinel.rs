//! The Sentinel port.

use std::collections::BTreeMap;
use std::net::TcpStream;

use redis::Commands;
use redis::sentinel::Sentinel;
use shoal_test_cluster::{Node, TestCluster};

use crate::support::*;

/// Returns the entries of `SENTINEL <subcommand> mymaster`.
fn instances(node: Node, subcommand: &str) -> Vec<BTreeMap<String, String>> {
    let url = format!("redis://{}", node.sentinel_address().unwrap());
    let mut connection = redis::Client::open(url).unwrap().get_connection().unwrap();
    let mut command = redis::cmd("SENTINEL");
    command.arg(subcommand).arg("mymaster");
    command.query(&mut connection).unwrap()
}

#[test]
fn sentinel_port_lists_the_real_addresses_of_replicas_and_other_sentinels() {
    let cluster = TestCluster::builder(1, 2).sentinel().start().unwrap();
    let (nodes, me) = (cluster.nodes(), cluster.nodes()[0]);
    let (replicas, sentinels) = (instances(me, "REPLICAS"), instances(me, "SENTINELS"));
    assert_eq!((replicas.len(), sentinels.len()), (2, 2));
    let address = |it: &BTreeMap<String, String>| format!("{}:{}", it["ip"], it["port"]).parse();
    for node in &nodes[1..] {
        let replica = replicas.iter().find(|it| address(it) == Ok(node.address()));
        assert_eq!(replica.unwrap()["master-link-status"], "ok");
        assert!(
            sentinels
                .iter()
                .any(|it| address(it).ok() == node.sentinel_address())
        );
    }
    assert_eq!(send(me, "MSET a 1 b 2"), "OK");
}

#[test]
#[ignore = "slow"]
fn sentinel_client_finds_the_new_primary_after_a_partition() {
    let cluster = TestCluster::builder(1, 2).sentinel().start().unwrap();
    let mut sentinel = Sentinel::build(cluster.sentinel_urls()).unwrap();
    let mut primary = || sentinel.master_for("mymaster", None).unwrap();
    assert_eq!(primary().incr("a", 1), Ok(1));
    let old = cluster.nodes()[0];
    cluster.partition(&[old]).unwrap();
    let new = cluster.wait_for_failover(old).unwrap();
    assert_eq!(primary().incr("a", 1), Ok(2));
    assert_eq!(send(new, "GET a"), "2");
}

#[test]
#[ignore = "slow"]
fn sentinel_port_closes_with_its_node_and_reopens_after_a_restart() {
    let builder = TestCluster::builder(1, 2).sentinel().sync_replication();
    let cluster = builder.start().unwrap();
    let old = cluster.nodes()[0];
    cluster.failover(old).unwrap();
    cluster.kill(old).unwrap();
    assert!(TcpStream::connect(old.sentinel_address().unwrap()).is_err());
    cluster.restart(old).unwrap();
    let replicas = instances(old, "REPLICAS");
    assert_eq!(replicas.len(), 2);
    assert!(replicas.iter().all(|it| it["master-link-status"] == "ok"));
}
