//! The data port of nodes with `sentinel-port`, which behaves like that of a standalone server.

use shoal_sim::Connection;

use super::*;

/// Returns a shard with the primary A, the replica B and the arbiter C.
fn shard(conf: &str) -> World {
    let mut world = preconfigured(
        1,
        3,
        1,
        &format!("sentinel-port 26379\nappendonly yes\n{conf}"),
    );
    let ids = [A, B, C].map(|host| id(&world, host)).join(" ");
    administer(&mut world, C, "CLUSTER REPLICATE NO ONE");
    world.reboot_with(C, "cluster-arbiter yes\n");
    world.advance_ms(3000);
    administer(&mut world, A, &format!("CLUSTER ADDVOTER {ids}"));
    world
}

#[track_caller]
fn administer(world: &mut World, host: HostId, command: &str) {
    let client = world.client(host);
    world.ask(client, "CLIENT CAPA cluster");
    let reply = world.ask_and_advance(client, command, 2000);
    assert_eq!(reply, "+OK\r\n", "{command}");
}

fn subscriber(world: &mut World, host: HostId) -> Connection {
    let client = world.client(host);
    assert!(world.ask(client, "SUBSCRIBE news").ends_with(":1\r\n"));
    client
}

#[test]
fn message_reaches_a_replica_once_and_only_after_the_preceding_writes() {
    for conf in ["", "sync-replication yes\nmin-sync-replicas 1\n"] {
        let mut world = shard(conf);
        let (subscriber, writer) = (subscriber(&mut world, B), world.client(A));
        world.suspend_replication(B);
        world.send(writer, b"SET k new\r\nPUBLISH news hello\r\n");
        world.advance_ms(50);
        assert_eq!(world.read(subscriber), "");
        world.resume_replication(B).unwrap();
        world.advance_ms(500);
        assert_eq!(world.read(subscriber).matches("hello").count(), 1);
        assert_eq!(world.read(writer), "+OK\r\n:0\r\n");
        assert_eq!(call(&mut world, B, "GET k"), "$3\r\nnew\r\n");
    }
}

#[test]
fn message_published_on_a_replica_reaches_the_primary() {
    let mut world = shard("");
    let subscriber = subscriber(&mut world, A);
    assert_eq!(call(&mut world, B, "PUBLISH news hello"), ":0\r\n");
    world.advance_ms(50);
    assert_eq!(world.read(subscriber).matches("hello").count(), 1);
}

#[test]
fn arbiter_refuses_the_commands_without_keys_that_need_the_shard() {
    let mut world = shard("");
    for command in ["DBSIZE", "KEYS *", "SCAN 0", "SUBSCRIBE a", "PSUBSCRIBE *"] {
        fails(&mut world, C, command, "MASTERDOWN");
    }
    assert_eq!(call(&mut world, C, "PING"), "+PONG\r\n");
}

/// Returns the role in `INFO`, after checking that `ROLE` and `HELLO` agree.
fn role(world: &mut World, host: HostId) -> String {
    let info = call(world, host, "INFO replication");
    let role = info_field(&info, "role");
    assert_eq!(call(world, host, "ROLE").lines().nth(2), Some(role));
    let hello = call(world, host, "HELLO");
    let mut fields = hello.lines().skip_while(|line| *line != "role");
    assert_eq!(
        fields.nth(2),
        Some(role.replace("slave", "replica").as_str())
    );
    role.to_owned()
}

#[test]
fn only_the_node_that_accepts_writes_reports_the_role_master() {
    for conf in ["", "sync-replication yes\nmin-sync-replicas 0\n"] {
        let mut world = shard(conf);
        let roles = |world: &mut World| [A, B, C].map(|host| role(world, host));
        assert_eq!(roles(&mut world), ["master", "slave", "sentinel"]);
        world.isolate(A);
        world.wait_for(20_000, |world| world.is_primary(B));
        world.advance_ms(2000);
        assert_eq!(roles(&mut world), ["sentinel", "master", "sentinel"]);
        world.kill(A);
        world.replace_disk(A, None);
        world.restart(A).unwrap();
        world.advance_ms(3000);
        assert_eq!(role(&mut world, A), "sentinel");
    }
}

#[test]
fn arbiter_is_a_primary_for_a_cluster_client() {
    let mut world = shard("");
    let client = world.client(C);
    world.ask(client, "CLIENT CAPA cluster");
    assert!(
        world
            .ask(client, "INFO replication")
            .contains("role:master")
    );
}

#[test]
fn replica_redirects_a_client_that_has_declared_the_capability() {
    let mut world = shard("");
    let (client, redirect) = (world.client(B), format!("-REDIRECT {A}:7000\r\n"));
    world.ask(client, "CLIENT CAPA redirect");
    for command in ["SET k v", "GET k", "DBSIZE"] {
        assert_eq!(world.ask(client, command), redirect);
    }
    world.ask(client, "READONLY");
    assert_eq!(world.ask(client, "GET k"), "$-1\r\n");
    assert_eq!(world.ask(client, "SET k v"), redirect);
}

#[test]
fn config_get_shows_cluster_mode_only_to_a_cluster_client() {
    let mut world = shard("");
    let (client, get) = (world.client(A), "CONFIG GET cluster-enabled");
    assert!(world.ask(client, get).ends_with("\nno\r\n"));
    world.ask(client, "CLIENT CAPA cluster");
    assert!(world.ask(client, get).ends_with("\nyes\r\n"));
}

#[test]
fn writable_replica_option_causes_a_warning_and_no_writes() {
    const WARNING: &str = "despite 'replica-read-only no'";
    let mut world = shard("");
    assert!(!world.logged(B, WARNING));
    ok(&mut world, B, "CONFIG SET replica-read-only no");
    assert!(world.logged(B, WARNING));
    fails(&mut world, B, "SET k v", "READONLY");
    world.reboot_with(A, "replica-read-only no\n");
    world.advance_ms(100);
    assert!(world.logged(A, WARNING));
}
