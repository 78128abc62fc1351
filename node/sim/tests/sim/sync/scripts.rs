//! Long scripts during failovers. A time slice of a million instructions takes one millisecond.

use super::*;

/// Starts a script that sets `k` to `new`, and then runs `rest`.
fn start_write(world: &mut World, rest: &str) -> Connection {
    let client = world.client(A);
    let script = format!("redis.call('SET', KEYS[1], 'new') {rest} return 1");
    assert_eq!(world.request(client, &["EVAL", &script, "1", "k"]), b"");
    client
}

/// Returns a cluster with and one without synchronous replication, in which `k` is `old`.
fn both_modes(conf: &str) -> [World; 2] {
    [shard(conf), plain_cluster(3, 1, conf)].map(|mut world| {
        ok(&mut world, A, "SET k old");
        world.advance_ms(100);
        world
    })
}

#[track_caller]
fn assert_all_have(world: &mut World, value: &str) {
    world.wait_for(20_000, |it| it.is_primary(B) && it.is_fully_healthy());
    world.advance_ms(3000);
    for host in [A, B, C] {
        assert_eq!(world.run(host, &["READONLY", "GET k"]), bulk(value));
    }
}

#[test]
fn manual_failover_waits_for_a_running_script() {
    for mut world in both_modes("") {
        let client = start_write(&mut world, "for _ = 1, 6e7 do end");
        ok(&mut world, B, "CLUSTER FAILOVER");
        assert_all_have(&mut world, "new");
        assert_eq!(world.read(client), ":1\r\n");
    }
}

#[test]
fn script_on_a_replaced_primary_is_neither_acknowledged_nor_kept() {
    for mut world in both_modes("") {
        let client = start_write(&mut world, "for _ = 1, 6e7 do end");
        ok(&mut world, B, "CLUSTER FAILOVER FORCE");
        assert_all_have(&mut world, "old");
        assert_eq!(world.read(client), "");
        assert!(!world.is_connected(client));
    }
}

#[test]
fn endless_script_is_aborted_when_its_primary_is_replaced() {
    for mut world in both_modes("busy-reply-threshold 10\n") {
        let client = start_write(&mut world, "while true do end");
        ok(&mut world, B, "CLUSTER FAILOVER FORCE");
        world.wait_for(200, |world| !world.is_connected(client));
        assert!(world.logged(A, "a slow script was aborted"));
        assert!(world.logged(A, "Flushing old data"));
        assert_all_have(&mut world, "old");
    }
}

#[test]
fn endless_script_is_killed_when_its_replica_is_promoted() {
    for mut world in both_modes("busy-reply-threshold 10\n") {
        let client = world.client(B);
        ok(&mut world, B, "CLUSTER FAILOVER FORCE");
        world.request(client, &["EVAL_RO", "while true do end", "0"]);
        world.wait_for(200, |world| world.logged(B, "Killing a slow script"));
        assert_all_have(&mut world, "old");
    }
}

#[test]
fn long_script_on_the_primary_keeps_the_replicas_in_the_set() {
    let mut world = shard("sync-replica-timeout 100\n");
    let writer = world.client(A);
    assert_eq!(world.ask(writer, "SET a 1"), "");
    let client = start_write(&mut world, "for _ = 1, 12e7 do end");
    world.advance_ms(115);
    assert_eq!(world.read(writer), OK);
    assert_eq!(world.read(client), "");
    assert_eq!(members(&mut world, B), [A, B, C]);
}

#[test]
fn stall_of_the_primary_is_not_charged_to_its_replicas() {
    let mut world = shard("sync-replica-timeout 500\n");
    world.suspend_data_plane(B);
    let writer = held(&mut world, A, "SET a 1");
    world.suspend_data_plane(A);
    world.advance_ms(800);
    resume(&mut world, A);
    assert_eq!(members(&mut world, A), [A, B, C]);
    resume(&mut world, B);
    assert_eq!(world.read(writer), OK);
}
