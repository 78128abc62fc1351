//! Voters and synchronous replication.

use std::time::Duration;

use shoal_test_cluster::ErrorKind::{InvalidState, TimedOut};
use shoal_test_cluster::{Node, TestCluster};

use crate::support::*;

fn one_shard() -> (TestCluster, [Node; 3]) {
    let cluster = TestCluster::builder(1, 2)
        .sync_replication()
        .start()
        .unwrap();
    let nodes = cluster.nodes().try_into().unwrap();
    (cluster, nodes)
}

#[test]
fn only_shard_with_voters_fails_over_after_a_partition() {
    let cluster = TestCluster::builder(1, 2).voters(3).start().unwrap();
    let old = cluster.nodes()[0];
    assert_eq!(field(old, "CLUSTER INFO", "cluster_voters"), "3");
    assert_eq!(send(old, "SET a 1"), "OK");
    cluster.partition(&[old]).unwrap();
    let new = cluster.wait_for_failover(old).unwrap();
    assert_eq!(try_send(new, "INCR a"), Ok(2));
    wait_until(|| error_code(old, "GET a").as_deref() == Some("CLUSTERDOWN"));
    cluster.heal().unwrap();
    assert!(cluster.replicas_of(new).unwrap().contains(&old));
}

#[test]
#[ignore = "slow"]
fn second_failover_does_not_return_the_first_primary_that_is_still_cut_off() {
    let cluster = TestCluster::builder(1, 4).voters(5).start().unwrap();
    let first = cluster.nodes()[0];
    cluster.partition(&[first]).unwrap();
    let second = cluster.wait_for_failover(first).unwrap();
    cluster.kill(second).unwrap();
    assert_ne!(cluster.primary_of("a").ok(), Some(first));
    let third = cluster.wait_for_failover(second).unwrap();
    assert_ne!(third, first);
    assert_eq!(send(third, "SET a 1"), "OK");
}

#[test]
fn side_without_a_majority_of_the_voters_converges_but_cannot_fail_over() {
    let builder = TestCluster::builder(1, 3)
        .voters(4)
        .config("appendonly yes");
    let cluster = builder.start().unwrap();
    let (primary, replica) = (cluster.nodes()[0], cluster.nodes()[1]);
    cluster.partition(&[primary, replica]).unwrap();
    assert_error(
        cluster.failover(primary),
        InvalidState,
        "majority of the voters",
    );
    cluster.restart(replica).unwrap();
    cluster.pause(primary).unwrap();
    cluster.resume(primary).unwrap();
    wait_until(|| error_code(primary, "SET a 1").as_deref() == Some("CLUSTERDOWN"));
    cluster.restart(replica).unwrap();
}

#[test]
fn wait_for_failover_of_the_only_voter_times_out_with_the_reason() {
    let builder = TestCluster::builder(1, 1).sync_replication();
    let cluster = builder.timeout(Duration::ZERO).start().unwrap();
    let old = cluster.nodes()[0];
    assert_eq!(send(old, "SET a 1"), "OK");
    cluster.kill(old).unwrap();
    assert_error(
        cluster.wait_for_failover(old),
        TimedOut,
        "majority of the voters",
    );
}

#[test]
fn synchronous_cluster_starts_with_complete_sync_sets() {
    for (shards, replicas) in [(1, 2), (3, 1), (2, 3)] {
        let builder = TestCluster::builder(shards, replicas).sync_replication();
        let cluster = builder.start().unwrap();
        for primary in cluster.primaries().unwrap() {
            let size = field(primary, "INFO", "sync_set_size");
            assert_eq!(size, (replicas + 1).to_string());
        }
        for key in ["a", "b", "c"] {
            let primary = cluster.primary_of(key).unwrap();
            assert_eq!(send(primary, &format!("SET {key} 1")), "OK");
        }
    }
}

#[test]
fn partitioned_synchronous_primary_acknowledges_nothing_and_is_replaced() {
    let (cluster, [old, ..]) = one_shard();
    assert_eq!(send(old, "SET a 1"), "OK");
    cluster.partition(&[old]).unwrap();
    assert!(try_send::<()>(old, "SET a 7").is_err());
    let new = cluster.wait_for_failover(old).unwrap();
    assert_eq!(field(new, "INFO", "sync_set_size"), "2");
    assert_eq!(try_send(new, "INCR a"), Ok(2));
    cluster.heal().unwrap();
    assert_eq!(field(new, "INFO", "sync_set_size"), "3");
}

#[test]
#[ignore = "slow"]
fn write_is_acknowledged_after_a_member_of_the_sync_set_has_failed() {
    // The long node timeout keeps a slow machine from closing the connection first.
    let builder = TestCluster::builder(1, 2).node_timeout(Duration::from_secs(5));
    let cluster = builder.sync_replication().start().unwrap();
    let (primary, replica) = (cluster.nodes()[0], cluster.nodes()[1]);
    cluster.kill(replica).unwrap();
    assert_eq!(send(primary, "SET a 1"), "OK");
    cluster.restart(replica).unwrap();
    assert_eq!(field(primary, "INFO", "sync_set_size"), "3");
}

#[test]
#[ignore = "slow"]
fn synchronous_shard_accepts_a_write_after_each_operation() {
    let (cluster, _) = one_shard();
    let primary = || cluster.primary_of("a").unwrap();
    let mut count = 0;
    let mut write = || {
        count += 1;
        assert_eq!(try_send(primary(), "INCR a"), Ok(count));
    };
    cluster.failover(primary()).unwrap();
    write();
    cluster.restart(primary()).unwrap();
    write();
    let old = primary();
    cluster.pause(old).unwrap();
    cluster.wait_for_failover(old).unwrap();
    write();
    cluster.resume(old).unwrap();
    write();
    let old = primary();
    cluster.kill(old).unwrap();
    cluster.wait_for_failover(old).unwrap();
    write();
}

#[test]
#[ignore = "slow"]
fn synchronous_shard_of_two_refuses_writes_until_its_second_copy_returns() {
    let cluster = TestCluster::builder(3, 1)
        .sync_replication()
        .start()
        .unwrap();
    let old = cluster.primary_of("a").unwrap();
    assert_eq!(send(old, "SET a 1"), "OK");
    cluster.kill(old).unwrap();
    let new = cluster.wait_for_failover(old).unwrap();
    wait_until(|| error_code(new, "GET a").as_deref() == Some("NOSYNCREPLICAS"));
    let moved = cluster.move_slots(0..=9, new);
    assert_error(moved, InvalidState, "fewer than min-sync-replicas");
    cluster.restart(old).unwrap();
    assert_eq!(try_send(new, "INCR a"), Ok(2));
    let target = cluster.nodes()[0];
    cluster.move_slots(0..=16383, target).unwrap();
    assert_eq!(try_send(target, "INCR a"), Ok(3));
}

#[test]
#[ignore = "slow"]
fn restart_of_a_whole_synchronous_shard_returns_whether_or_not_it_can_recover() {
    let always = "appendonly yes\nappendfsync always";
    let newest = "appendonly yes\nsync-promote-newest-copy yes";
    for (config, recovers) in [(always, true), (newest, true), ("", false)] {
        let builder = TestCluster::builder(1, 2).sync_replication();
        let cluster = builder.config(config).start().unwrap();
        let nodes = cluster.nodes();
        assert_eq!(send(nodes[0], "SET a 1"), "OK");
        nodes.iter().for_each(|it| cluster.kill(*it).unwrap());
        nodes.iter().for_each(|it| cluster.restart(*it).unwrap());
        if !recovers {
            assert_eq!(error_code(nodes[0], "GET a").unwrap(), "CLUSTERDOWN");
            assert_eq!(send(nodes[1], "CLUSTER FAILOVER UNCLEAN"), "OK");
            assert_eq!(cluster.wait_for_failover(nodes[0]).unwrap(), nodes[1]);
        }
        let count = try_send(cluster.primary_of("a").unwrap(), "INCR a");
        assert_eq!(count, Ok(1 + u8::from(recovers)), "{config}");
    }
}

#[test]
fn manual_failover_skips_a_replica_outside_the_sync_set() {
    let (cluster, [primary, distant, member]) = one_shard();
    send(distant, "CONFIG SET sync-eligible no");
    wait_until(|| field(primary, "INFO", "sync_set_size") == "2");
    assert_eq!(cluster.failover(primary).unwrap(), member);
}
