//! Clients of replicas see only committed data.

use super::*;

fn reader(world: &mut World, host: HostId) -> Connection {
    let client = world.client(host);
    assert_eq!(world.call(client, "READONLY"), OK);
    client
}

#[test]
fn replica_serves_committed_data_without_the_other_members() {
    let mut world = shard("");
    ok(&mut world, A, "SET key 1");
    world.advance_ms(50);
    world.suspend_data_plane(A);
    let client = reader(&mut world, C);
    assert_eq!(world.ask(client, "GET key"), bulk("1"));
}

#[test]
fn replica_read_waits_for_the_commit() {
    let mut world = shard("");
    let client = reader(&mut world, C);
    world.suspend_data_plane(B);
    held(&mut world, A, "SET key 1");
    assert_eq!(world.ask(client, "GET key"), "");
    assert_waits_for(&mut world, B, client, &bulk("1"));
}

#[test]
fn replica_notification_waits_for_the_commit() {
    let mut world = shard("notify-keyspace-events KEA\n");
    let subscriber = world.client(C);
    world.call(subscriber, "SUBSCRIBE __keyevent@0__:set");
    world.suspend_data_plane(B);
    held(&mut world, A, "SET key 1");
    assert_silent(&mut world, subscriber);
    resume(&mut world, B);
    assert!(world.read(subscriber).ends_with(&bulk("key")));
}

#[test]
fn disconnected_replica_refuses_reads_of_uncommitted_data() {
    let mut world = shard("");
    let client = reader(&mut world, C);
    world.suspend_data_plane(B);
    held(&mut world, A, "SET key 1");
    world.kill(A);
    // The replica waits for `sync-replica-timeout` first.
    world.advance_ms(1200);
    assert!(world.ask(client, "GET key").starts_with("-MASTERDOWN "));
}

#[test]
fn disconnected_replica_serves_committed_data() {
    let mut world = shard("");
    let client = reader(&mut world, C);
    ok(&mut world, A, "SET key 1");
    world.advance_ms(50);
    world.kill(A);
    until(&mut world, |world| !world.is_in_sync(C));
    assert_eq!(world.ask(client, "GET key"), bulk("1"));
}

#[test]
fn full_resync_discards_a_held_read() {
    let mut world = shard("");
    let client = reader(&mut world, C);
    world.network_mut().cut(A, B);
    held(&mut world, A, "SET key lost");
    assert_eq!(world.ask(client, "GET key"), "");
    world.kill(A);
    ok(&mut world, B, "CLUSTER FAILOVER FORCE");
    assert_eq!(await_primary(&mut world, &[B, C]), B);
    assert_eq!(call(&mut world, B, "GET key"), NIL);
    assert!(!world.is_connected(client));
    assert_eq!(world.read(client), "");
}

#[test]
fn promoted_replica_releases_a_held_read_with_its_own_commit() {
    let mut world = shard("");
    let client = reader(&mut world, B);
    world.suspend_data_plane(C);
    held(&mut world, A, "SET key 1");
    assert_eq!(world.ask(client, "GET key"), "");
    world.kill(A);
    resume(&mut world, C);
    assert_silent(&mut world, client);
    ok(&mut world, B, "CLUSTER FAILOVER FORCE");
    await_primary(&mut world, &[B]);
    assert_eq!(call(&mut world, B, "GET key"), bulk("1"));
    assert_eq!(world.read(client), bulk("1"));
}

#[test]
fn replica_is_read_only_despite_its_options() {
    let mut world = shard("replica-read-only no\n");
    ok(&mut world, A, "SET key 1");
    fails(&mut world, B, "FLUSHALL", "READONLY");
    assert_eq!(world.digest_of(B), world.digest_of(A));
}

#[test]
fn replica_does_not_evict_despite_its_options() {
    let mut world = shard("replica-ignore-maxmemory no\nmaxmemory-policy allkeys-random\n");
    ok(&mut world, A, "SET key 1");
    ok(&mut world, B, "CONFIG SET maxmemory 1");
    ok(&mut world, A, "SET other 1");
    world.advance_ms(500);
    assert_eq!(call(&mut world, B, "DBSIZE"), ":2\r\n");
}

#[test]
fn eviction_on_the_primary_is_replicated() {
    let mut world = shard("maxmemory-policy allkeys-random\n");
    ok(&mut world, A, "SET key 1");
    world.suspend_data_plane(B);
    world.cmd(A, "CONFIG SET maxmemory 1");
    let client = held(&mut world, A, "GET key");
    resume(&mut world, B);
    assert_eq!(world.read(client), NIL);
    assert_eq!(call(&mut world, B, "DBSIZE"), ":0\r\n");
}

#[test]
fn replies_withheld_for_a_stalled_replica_evict_no_keys() {
    let mut world = shard("maxmemory-policy allkeys-random\n");
    assert_eq!(call(&mut world, A, "SETRANGE key 199999 x"), ":200000\r\n");
    let info = call(&mut world, A, "INFO memory");
    let limit = info_field(&info, "used_memory").parse::<u64>().unwrap() + 1_000_000;
    ok(&mut world, A, &format!("CONFIG SET maxmemory {limit}"));
    world.suspend_data_plane(B);
    let clients: Vec<_> = (0..10).map(|_| held(&mut world, A, "GET key")).collect();
    resume(&mut world, B);
    for client in clients {
        assert!(world.read(client).starts_with("$200000\r\n"));
    }
    assert_eq!(call(&mut world, A, "DBSIZE"), ":1\r\n");
}
