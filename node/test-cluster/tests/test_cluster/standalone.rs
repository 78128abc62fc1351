//! Servers without cluster mode.

use shoal_test_cluster::ErrorKind::InvalidState;
use shoal_test_cluster::{Node, TestCluster};

use crate::support::*;

fn with_two_replicas() -> (TestCluster, [Node; 3]) {
    let cluster = TestCluster::builder(1, 2).standalone().start().unwrap();
    let nodes = cluster.nodes().try_into().unwrap();
    (cluster, nodes)
}

#[test]
fn standalone_server_has_databases_no_slots_and_its_data_after_a_restart() {
    let builder = TestCluster::builder(1, 0).standalone();
    let cluster = builder.config("appendonly yes").start().unwrap();
    let node = cluster.primary_of("any").unwrap();
    assert_eq!(field(node, "INFO", "redis_mode"), "standalone");
    assert_eq!((node.id(), node.sentinel_address()), (None, None));
    assert_eq!(send(node, "MSET a 1 b 2"), "OK");
    assert_eq!(send(node, "SELECT 15"), "OK");
    cluster.kill(node).unwrap();
    assert_error(cluster.primary_of("any"), InvalidState, "restart it");
    cluster.restart(node).unwrap();
    assert_eq!(try_send(node, "MGET a b"), Ok((1, 2)));
}

#[test]
fn standalone_replicas_catch_up_after_a_partition_a_pause_and_a_restart() {
    let (cluster, [primary, first, second]) = with_two_replicas();
    assert_eq!(cluster.primaries().unwrap(), [primary]);
    assert_eq!(cluster.replicas_of(primary).unwrap(), [first, second]);
    assert_eq!(error_code(first, "SET a 1").unwrap(), "READONLY");
    cluster.partition(&[first]).unwrap();
    cluster.pause(second).unwrap();
    assert_eq!(send(primary, "SET a 1"), "OK");
    assert_eq!(try_send(first, "EXISTS a"), Ok(0));
    cluster.heal().unwrap();
    assert_eq!(send(first, "GET a"), "1");
    cluster.resume(second).unwrap();
    assert_eq!(send(second, "GET a"), "1");
    cluster.restart(second).unwrap();
    assert_eq!(send(second, "GET a"), "1");
}

#[test]
#[ignore = "slow"]
fn standalone_primary_that_restarts_without_files_empties_its_replicas() {
    let (cluster, [primary, replica, _]) = with_two_replicas();
    assert_eq!(send(primary, "SET a 1"), "OK");
    cluster.restart(primary).unwrap();
    assert_eq!(try_send(replica, "EXISTS a"), Ok(0));
}

#[test]
fn standalone_failover_changes_the_roles_also_across_restarts() {
    let (cluster, [old, new, other]) = with_two_replicas();
    assert_eq!(send(old, "SET a 1"), "OK");
    assert_eq!(cluster.failover(old).unwrap(), new);
    assert_eq!(cluster.replicas_of(new).unwrap(), [old, other]);
    assert_eq!(try_send(new, "INCR a"), Ok(2));
    assert_eq!(send(new, "SAVE"), "OK");
    for node in [old, new] {
        cluster.restart(node).unwrap();
        assert_eq!(cluster.primaries().unwrap(), [new]);
    }
    assert_eq!(send(old, "GET a"), "2");
}

#[test]
fn cluster_operation_on_a_standalone_server_returns_an_error() {
    let (cluster, [primary, replica, _]) = with_two_replicas();
    assert_error(cluster.failover(replica), InvalidState, "is a replica");
    assert_error(
        cluster.wait_for_failover(primary),
        InvalidState,
        "Builder::sentinel",
    );
    for result in [
        cluster.move_slots(0..=9, primary),
        cluster.start_migration(0, primary),
        cluster.migrate_keys(&["a"]),
        cluster.finish_migration(0),
    ] {
        assert_error(result, InvalidState, "has no slots");
    }
}
