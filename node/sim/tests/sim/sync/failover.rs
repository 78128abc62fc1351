//! Only members are promoted, and a deposed primary answers nothing.

use shoal_sim::DiskFault;

use super::*;

#[test]
fn crash_of_the_primary_loses_no_acknowledged_write() {
    let mut world = shard("");
    ok(&mut world, A, "SET key 1");
    let epoch = field(&mut world, A, "sync_epoch").parse::<u64>().unwrap();
    world.kill(A);
    let successor = await_primary(&mut world, &[B, C]);
    assert_eq!(call(&mut world, successor, "INCR key"), ":2\r\n");
    assert_eq!(members(&mut world, successor), [B, C]);
    assert!(
        field(&mut world, successor, "sync_epoch")
            .parse::<u64>()
            .unwrap()
            > epoch
    );
}

#[test]
fn deposed_primary_answers_neither_reads_nor_writes() {
    let mut world = shard("");
    ok(&mut world, A, "SET key old");
    world.isolate(A);
    ok(&mut world, B, "CLUSTER FAILOVER FORCE");
    until(&mut world, |world| world.is_primary(B));
    let clients = ["GET key", "SET key lost"].map(|command| held(&mut world, A, command));
    world.network_mut().heal();
    until(&mut world, |world| !world.is_primary(A));
    world.advance_ms(50);
    for client in clients {
        assert!(!world.is_connected(client));
        assert_eq!(world.read(client), "");
    }
    await_primary(&mut world, &[B]);
    assert_eq!(call(&mut world, B, "GET key"), bulk("old"));
}

#[test]
fn replica_outside_the_set_is_never_promoted() {
    let mut world = pair("min-sync-replicas 0\n");
    world.network_mut().isolate(A, [B]);
    ok(&mut world, A, "SET key 1");
    await_field(&mut world, B, "sync_state", "not-member");
    for option in ["", " FORCE", " TAKEOVER"] {
        fails(
            &mut world,
            B,
            &format!("CLUSTER FAILOVER{option}"),
            "sync set",
        );
    }
    world.kill(A);
    world.advance_ms(15_000);
    assert!(!world.is_primary(B));
    assert!(refusal(&mut world, B).contains("sync set"));
}

pub(super) fn refusal(world: &mut World, host: HostId) -> String {
    let info = world.cmd(host, "CLUSTER INFO");
    info_field(&info, "cluster_failover_last_refusal").to_owned()
}

#[test]
fn unclean_failover_makes_a_stale_replica_the_only_member() {
    let mut world = pair("min-sync-replicas 0\n");
    ok(&mut world, A, "SET key old");
    world.network_mut().isolate(A, [B]);
    ok(&mut world, A, "SET key lost");
    world.kill(A);
    ok(&mut world, B, "CLUSTER FAILOVER UNCLEAN");
    await_primary(&mut world, &[B]);
    assert_eq!(members(&mut world, B), [B]);
    assert_eq!(call(&mut world, B, "GET key"), bulk("old"));
}

#[test]
fn unclean_failover_changes_nothing_on_a_serving_primary() {
    let mut world = shard("");
    let epoch = field(&mut world, A, "sync_epoch");
    ok(&mut world, A, "CLUSTER FAILOVER UNCLEAN");
    assert_eq!(field(&mut world, A, "sync_epoch"), epoch);
    assert_eq!(members(&mut world, A), [A, B, C]);
}

#[test]
fn takeover_needs_the_voters() {
    let mut world = shard("");
    world.isolate(B);
    call(&mut world, B, "CLUSTER FAILOVER TAKEOVER");
    world.advance_ms(10_000);
    assert!(!world.is_primary(B));
}

#[test]
fn pair_with_minimum_zero_serves_after_either_node_fails() {
    for (victim, survivor) in [(A, B), (B, A)] {
        let mut world = pair("min-sync-replicas 0\n");
        ok(&mut world, A, "SET key 1");
        world.kill(victim);
        until(&mut world, |world| {
            call(world, survivor, "GET key") == bulk("1")
        });
        ok(&mut world, survivor, "SET key 2");
        assert_eq!(members(&mut world, survivor), [survivor]);
    }
}

#[test]
fn pair_with_minimum_one_serves_only_with_a_second_copy() {
    let mut world = pair("");
    ok(&mut world, A, "SET key 1");
    world.kill(A);
    await_field(&mut world, B, "sync_state", "too-few-replicas");
    fails(&mut world, B, "GET key", "NOSYNCREPLICAS");
    world.restart(A).unwrap();
    await_primary(&mut world, &[B]);
    assert_eq!(call(&mut world, B, "GET key"), bulk("1"));
}

/// Sends a write and a read to A every millisecond until A is replaced. Asserts that every
/// command gets a reply, and that exactly the acknowledged writes survive.
fn assert_hands_over_under_load(host: HostId, command: &str) -> World {
    let mut world = shard("");
    let (writer, reader) = (world.client(A), world.client(A));
    let (mut writes, mut reads, mut sent) = (String::new(), String::new(), 0);
    while world.is_running(A) && world.is_primary(A) {
        writes += &world.ask(writer, "INCR key");
        reads += &world.ask(reader, "EXISTS key");
        sent += 1;
        if sent == 20 {
            world.cmd(host, command);
        }
        assert!(sent < 1000, "{}", world.log());
        world.advance_ms(1);
    }
    let successor = await_primary(&mut world, &[B, C]);
    world.advance_ms(50);
    writes += &world.read(writer);
    reads += &world.read(reader);
    for replies in [&writes, &reads] {
        let is_expected = |line: &&str| line.starts_with(':') || line.starts_with("-MOVED");
        assert_eq!(
            replies.lines().filter(is_expected).count(),
            sent,
            "{replies}"
        );
    }
    let acknowledged = writes.lines().filter(|line| line.starts_with(':')).count();
    assert_eq!(
        call(&mut world, successor, "GET key"),
        bulk(&acknowledged.to_string())
    );
    world
}

#[test]
fn manual_failover_under_load_closes_no_connection() {
    let mut world = assert_hands_over_under_load(B, "CLUSTER FAILOVER");
    assert!(world.is_primary(B));
    assert_eq!(field(&mut world, A, "sync_closed_clients"), "0");
    until(&mut world, |world| members(world, B) == [A, B, C]);
}

#[test]
fn shutdown_failover_under_load_answers_every_command() {
    let mut world = assert_hands_over_under_load(A, "SHUTDOWN FAILOVER");
    until(&mut world, |world| !world.is_running(A));
}

#[test]
fn manual_failover_waits_for_the_held_replies() {
    let mut world = shard("");
    world.suspend_data_plane(C);
    let writer = held(&mut world, A, "SET key 1");
    ok(&mut world, B, "CLUSTER FAILOVER");
    world.advance_ms(100);
    let reader = held(&mut world, A, "GET key");
    resume(&mut world, C);
    await_primary(&mut world, &[B]);
    world.advance_ms(50);
    assert_eq!(world.read(writer), OK);
    assert!(world.read(reader).starts_with("-MOVED "));
}

#[test]
fn manual_failover_answers_blocked_clients() {
    let mut world = shard("");
    let blocked = ["BLPOP list 0", "BLPOP list 0.2"].map(|command| held(&mut world, A, command));
    // The failover waits for this reply, beyond the timeout of the second client.
    world.suspend_data_plane(C);
    held(&mut world, A, "SET key 1");
    ok(&mut world, B, "CLUSTER FAILOVER");
    world.advance_ms(250);
    resume(&mut world, C);
    await_primary(&mut world, &[B]);
    world.advance_ms(50);
    for client in blocked {
        let reply = world.read(client);
        let is_sent_away = reply.starts_with("-UNBLOCKED ") || reply.starts_with("-MOVED ");
        assert!(is_sent_away, "{reply:?}");
    }
}

#[test]
fn shutdown_failover_chooses_a_member() {
    for (ineligible, member) in [(B, C), (C, B)] {
        let mut world = shard("");
        ok(&mut world, ineligible, "CONFIG SET sync-eligible no");
        await_field(&mut world, A, "sync_set_size", "2");
        world.cmd(A, "SHUTDOWN FAILOVER");
        world.wait_for(1000, |world| !world.is_running(A));
        assert!(world.is_primary(member));
    }
}

#[test]
fn primary_with_a_full_disk_refuses_writes_until_a_manual_failover() {
    let mut world = shard("appendonly yes\nappendfsync everysec\n");
    world.set_disk_fault(A, Some(DiskFault::Full { room: 0 }));
    ok(&mut world, A, "SET key 1");
    world.advance_ms(5000);
    fails(&mut world, A, "SET key 2", "MISCONF");
    ok(&mut world, B, "CLUSTER FAILOVER");
    await_primary(&mut world, &[B]);
    assert_eq!(call(&mut world, B, "GET key"), bulk("1"));
    ok(&mut world, B, "SET key 3");
}
