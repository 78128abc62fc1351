//! Cluster faults other than a single crash: blocked or suspended nodes, and a crash of all nodes.

use std::time::{Duration, Instant};

use crate::harness::cluster::{Cluster, Node, wait_for_agreement, wait_long};
use crate::harness::load::{Kept, Load, keys_in};
use crate::harness::text_of;

const CONF: [&str; 3] = [
    "cluster-node-timeout 2000",
    "appendonly no",
    "enable-debug-command yes",
];

/// The command outlasts the node timeout, but the cluster bus runs on its own thread and keeps
/// answering pings.
#[test]
#[ignore = "slow"]
fn command_slightly_longer_than_node_timeout_causes_no_failover() {
    let cluster = Cluster::start(&CONF);
    let before = cluster.wait_until_healthy();
    let (primary, others) = cluster.nodes.split_first().unwrap();
    let mut client = primary.client();
    let slow = std::thread::spawn(move || {
        let started = Instant::now();
        client.ok(&["DEBUG", "SLEEP", "2.5"]);
        started.elapsed()
    });
    while !slow.is_finished() {
        for node in others {
            let view = node.view().unwrap();
            let about = view.of(primary).unwrap();
            assert!(about.is_primary() && about.is_steady(), "{about:?}");
        }
    }
    let took = slow.join().unwrap();
    assert!(took >= Duration::from_millis(2500), "{took:?}");
    assert_eq!(cluster.wait_until_healthy(), before);
}

/// Once the data thread has made no progress for a node timeout, the node stops answering on the
/// cluster bus, so its peers detect the failure.
#[test]
#[ignore = "slow"]
fn command_much_longer_than_node_timeout_causes_failover() {
    let cluster = Cluster::start(&CONF);
    cluster.wait_until_healthy();
    let (primary, replica) = cluster.shard_of(0);
    let (primary, replica) = (&cluster.nodes[primary], &cluster.nodes[replica]);
    let mut client = primary.client();
    let slow = std::thread::spawn(move || client.text(&["DEBUG", "SLEEP", "7"]));
    wait_long("a new primary", || {
        let view = replica.view()?;
        view.of(replica)?.is_primary().then_some(())
    });
    assert!(!slow.is_finished());
    assert_eq!(slow.join().unwrap(), "OK");
    primary.wait_until_synced();
}

#[test]
#[ignore = "slow"]
fn suspended_primary_fails_over_and_rejoins_as_replica() {
    let cluster = Cluster::start(&CONF);
    let (primary, replica) = cluster.shard_of(0);
    let (primary, replica) = (&cluster.nodes[primary], &cluster.nodes[replica]);
    let seeds = cluster.addresses();
    let load = Load::start(seeds, keys_in("k", 0..=5460, 100), Kept::Most);
    wait_long("writes to be acknowledged", || {
        load.acknowledged_by(&primary.address()) > 500
    });
    primary.signal("STOP");
    wait_long("writes at the replica", || {
        load.acknowledged_by(&replica.address()) > 500
    });
    primary.signal("CONT");
    primary.wait_until_synced();
    let report = load.stop();
    report.assert_only_expected_errors();
    cluster.wait_until_healthy();
    let values = |node: &Node| {
        let mut client = node.client();
        client.text(&["READONLY"]);
        let value = |key: &String| text_of(&client.ask(&["GET", key]));
        report.keys.keys().map(value).collect::<Vec<_>>()
    };
    wait_long("equal contents", || values(primary) == values(replica));
}

#[test]
#[ignore = "slow"]
fn cluster_recovers_after_all_nodes_are_killed() {
    let mut cluster = Cluster::start(&CONF);
    let before = cluster.wait_until_healthy();
    for node in &mut cluster.nodes {
        node.kill();
    }
    for node in &mut cluster.nodes {
        node.restart();
    }
    let after = cluster.wait_until_healthy();
    assert_eq!(after.0.len(), before.0.len());
    for (id, line) in &before.0 {
        // Roles are not compared, because a replica that started first may have been promoted.
        assert_eq!(after.0[id].address, line.address);
    }
    let slots = |view: &crate::harness::cluster::View| {
        let mut slots: Vec<String> = view
            .0
            .values()
            .flat_map(|line| line.slots.clone())
            .collect();
        slots.sort();
        slots
    };
    assert_eq!(slots(&after), slots(&before));
    wait_for_agreement(&cluster.all(), crate::harness::cluster::AGREEMENT_TIMEOUT);
}
