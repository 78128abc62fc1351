//! Slots that stay half migrated.

use redis::cluster::ClusterClient;
use redis::{AsyncCommands, Commands};
use shoal_test_cluster::ErrorKind::{InvalidInput, InvalidState, Rejected};
use shoal_test_cluster::{Node, TestCluster, slot_of};

use crate::support::*;

/// Starts to migrate the slot of `{a}`, and moves the key `{a}moved` but not `{a}kept`. Returns the
/// source and the target.
fn half_migrate(cluster: &TestCluster) -> (Node, Node) {
    let (source, target) = (cluster.primary_of("a").unwrap(), cluster.nodes()[0]);
    assert_eq!(send(source, "MSET {a}moved 1 {a}kept 2"), "OK");
    cluster.start_migration(slot_of("a"), target).unwrap();
    cluster.migrate_keys(&["{a}moved"]).unwrap();
    (source, target)
}

#[test]
fn half_migrated_slot_replies_ask_and_tryagain_until_it_is_finished() {
    let cluster = start();
    let (source, target) = half_migrate(&cluster);
    let mut stream = socket(
        source,
        "GET {a}kept\r\nGET {a}moved\r\nMGET {a}kept {a}moved\r\n",
    );
    let ask = format!("-ASK 15495 {}\r\n", target.address());
    expect(&mut stream, &format!("$1\r\n2\r\n{ask}-TRYAGAIN"));
    let mut stream = socket(target, "GET {a}moved\r\nASKING\r\nGET {a}moved\r\n");
    let moved = |to: Node| format!("-MOVED 15495 {}\r\n", to.address());
    expect(&mut stream, &format!("{}+OK\r\n$1\r\n1\r\n", moved(source)));
    assert_eq!(cluster.primary_of("a").unwrap(), source);

    cluster.finish_migration(slot_of("a")).unwrap();
    expect(&mut socket(source, "GET {a}kept\r\n"), &moved(target));
    assert_eq!(try_send(target, "MGET {a}moved {a}kept"), Ok((1, 2)));
    for node in cluster.nodes() {
        assert!(!send(*node, "CLUSTER NODES").contains("[15495"));
    }
}

#[test]
fn cluster_client_follows_ask_for_moved_and_new_keys() {
    let cluster = start();
    let (source, target) = half_migrate(&cluster);
    let mut redis = cluster_client(&cluster);
    assert_eq!(redis.incr("{a}moved", 1), Ok(2));
    assert_eq!(redis.incr("{a}new", 1), Ok(1));
    assert_eq!(redis.incr("{a}kept", 1), Ok(3));
    assert_eq!(try_send(source, "DBSIZE"), Ok(1));
    assert_eq!(try_send(target, "DBSIZE"), Ok(2));
}

#[tokio::test]
async fn async_client_fails_with_tryagain_until_the_migration_is_finished() {
    let cluster = start();
    half_migrate(&cluster);
    let builder = ClusterClient::builder(cluster.urls()).retries(2);
    let client = builder.min_retry_wait(1).max_retry_wait(2).build().unwrap();
    let mut redis = client.get_async_connection().await.unwrap();
    let keys = ["{a}moved", "{a}kept"];
    let error = redis.mget::<_, (u8, u8)>(&keys).await.unwrap_err();
    assert_eq!(error.code(), Some("TRYAGAIN"));
    cluster.finish_migration(slot_of("a")).unwrap();
    assert_eq!(redis.mget(&keys).await, Ok((1, 2)));
}

#[test]
#[ignore = "slow"]
fn migration_continues_after_failovers_of_both_primaries() {
    for voters in [0, 3] {
        let cluster = TestCluster::builder(3, 1).voters(voters).start().unwrap();
        let (source, target) = half_migrate(&cluster);
        cluster.kill(target).unwrap();
        let new_target = cluster.wait_for_failover(target).unwrap();
        cluster.restart(target).unwrap();
        let new_source = cluster.failover(source).unwrap();
        let ask = format!("-ASK 15495 {}\r\n", new_target.address());
        expect(&mut socket(new_source, "GET {a}moved\r\n"), &ask);
        cluster.finish_migration(slot_of("a")).unwrap();
        assert_eq!(try_send(new_target, "MGET {a}moved {a}kept"), Ok((1, 2)));
    }
}

#[test]
fn finish_moves_many_keys_of_all_databases_despite_a_password() {
    let builder = TestCluster::builder(2, 0).config("requirepass secret\ncluster-databases 4");
    let cluster = builder.start().unwrap();
    let (source, target) = (cluster.nodes()[1], cluster.nodes()[0]);
    let login = |node, database: u8| {
        let mut redis = client(node);
        redis::cmd("AUTH").arg("secret").exec(&mut redis).unwrap();
        redis::cmd("SELECT").arg(database).exec(&mut redis).unwrap();
        redis
    };
    let pairs: Vec<_> = (0..1500).map(|n| (format!("{{a}}{n}"), n)).collect();
    for database in [0, 3] {
        let () = login(source, database).mset(&pairs).unwrap();
    }
    cluster.start_migration(slot_of("a"), target).unwrap();
    cluster.finish_migration(slot_of("a")).unwrap();
    for database in [0, 3] {
        let count = redis::cmd("DBSIZE").query(&mut login(target, database));
        assert_eq!(count, Ok(1500));
    }
}

#[test]
fn failed_finish_returns_the_reason_and_can_be_repeated() {
    let cluster = start();
    let (_, target) = half_migrate(&cluster);
    send(target, "CONFIG SET maxmemory 1");
    assert_error(cluster.finish_migration(slot_of("a")), Rejected, "OOM");
    send(target, "CONFIG SET maxmemory 0");
    cluster.finish_migration(slot_of("a")).unwrap();
    assert_eq!(send(target, "GET {a}kept"), "2");
}

#[test]
fn migration_step_in_the_wrong_state_returns_an_error() {
    let cluster = TestCluster::builder(2, 1).start().unwrap();
    let [target, source, replica, _] = cluster.nodes().try_into().unwrap();
    let slot = slot_of("a");
    assert_error(
        cluster.start_migration(16384, target),
        InvalidInput,
        "16383",
    );
    assert_error(cluster.finish_migration(16384), InvalidInput, "16383");
    assert_error(
        cluster.start_migration(slot, source),
        InvalidState,
        "already owns",
    );
    assert_error(
        cluster.start_migration(slot, replica),
        InvalidState,
        "is a replica",
    );
    assert_error(
        cluster.migrate_keys(&["a"]),
        InvalidState,
        "call start_migration",
    );
    assert_error(
        cluster.finish_migration(slot),
        InvalidState,
        "call start_migration",
    );
    cluster.pause(replica).unwrap();
    assert_error(
        cluster.start_migration(slot, target),
        InvalidState,
        "resume",
    );
    cluster.resume(replica).unwrap();

    half_migrate(&cluster);
    assert_error(
        cluster.migrate_keys(&["{a}moved"]),
        InvalidState,
        "has no key",
    );
    assert_error(
        cluster.start_migration(slot, target),
        Rejected,
        "finish_migration",
    );
    assert_error(
        cluster.move_slots(0..=16383, target),
        Rejected,
        "finish_migration",
    );
    cluster.pause(replica).unwrap();
    assert_error(cluster.finish_migration(slot), InvalidState, "resume");
    cluster.kill(target).unwrap();
    assert_error(
        cluster.migrate_keys(&["{a}kept"]),
        InvalidState,
        "the target of slot",
    );
}

#[test]
fn key_by_key_migration_with_synchronous_replication_returns_an_error() {
    let cluster = TestCluster::builder(2, 1)
        .sync_replication()
        .start()
        .unwrap();
    let result = cluster.start_migration(slot_of("a"), cluster.nodes()[0]);
    assert_error(result, InvalidState, "call move_slots");
}
