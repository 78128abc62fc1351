//! Replicas leave and join the sync set.

use super::*;

#[test]
fn unresponsive_member_is_removed_and_joins_again() {
    let mut world = shard("");
    world.suspend_data_plane(B);
    let client = held(&mut world, A, "SET key 1");
    await_field(&mut world, A, "sync_set_size", "2");
    world.advance_ms(50);
    assert_eq!(world.read(client), OK);
    assert_eq!(members(&mut world, A), [A, C]);
    resume(&mut world, B);
    await_field(&mut world, A, "sync_set_size", "3");
    assert_eq!(world.digest_of(B), world.digest_of(A));
}

#[test]
fn sync_replica_timeout_sets_the_delay_of_a_removal() {
    let mut world = shard("");
    ok(&mut world, A, "CONFIG SET sync-replica-timeout 100");
    world.suspend_data_plane(B);
    let client = held(&mut world, A, "SET key 1");
    world.advance_ms(400);
    assert_eq!(world.read(client), OK);
}

#[test]
fn idle_members_stay_in_the_set() {
    let mut world = shard("sync-replica-timeout 100\n");
    for _ in 0..1000 {
        world.advance_ms(15);
        assert_eq!(field(&mut world, A, "sync_replicas"), "2");
    }
}

#[test]
fn member_is_awaited_until_its_removal_is_committed() {
    let mut world = plain_cluster(5, 1, "");
    enable(&mut world, SyncMode::Yes);
    // A still reaches D and E, but not a majority of the voters.
    world.network_mut().isolate(A, [B, C]);
    let client = held(&mut world, A, "SET key 1");
    until(&mut world, |world| !world.is_connected(client));
    assert_eq!(world.read(client), "");
}

#[test]
fn set_never_shrinks_below_the_minimum() {
    let mut world = pair("");
    world.kill(B);
    held(&mut world, A, "SET key 1");
    world.advance_ms(10_000);
    assert_eq!(members(&mut world, A), [A, B]);
    assert_eq!(field(&mut world, A, "sync_replicas"), "0");
}

#[test]
fn lowering_the_minimum_lets_a_lone_primary_serve() {
    let mut world = pair("");
    world.kill(B);
    await_field(&mut world, A, "sync_state", "too-few-replicas");
    ok(&mut world, A, "CLUSTER CONFIG-SET min-sync-replicas 0");
    await_field(&mut world, A, "sync_set_size", "1");
    ok(&mut world, A, "SET key 1");
}

#[test]
fn raising_the_minimum_above_the_set_stops_commits() {
    let mut world = pair("");
    ok(&mut world, A, "CLUSTER CONFIG-SET min-sync-replicas 2");
    await_field(&mut world, A, "sync_state", "too-few-replicas");
    fails(&mut world, A, "SET key 1", "NOSYNCREPLICAS");
}

#[test]
fn ineligible_replica_leaves_the_set_and_delays_no_reply() {
    let mut world = shard("");
    ok(&mut world, B, "CONFIG SET sync-eligible no");
    await_field(&mut world, B, "sync_state", "not-member");
    world.advance_ms(3000);
    assert_eq!(members(&mut world, A), [A, C]);
    assert!(world.is_in_sync(B));
    world.suspend_data_plane(B);
    let client = world.client(A);
    world.ask(client, "SET key 1");
    world.advance_ms(50);
    assert_eq!(world.read(client), OK);
    resume(&mut world, B);
    ok(&mut world, B, "CONFIG SET sync-eligible yes");
    await_field(&mut world, B, "sync_state", "member");
}

/// Removes D from the node tables of A, B and C.
fn forget_d(world: &mut World, id: &str) {
    for host in [A, B, C] {
        ok(world, host, &format!("CLUSTER FORGET {id}"));
    }
}

#[test]
fn forgotten_replica_that_resyncs_stays_out_of_the_set() {
    let mut world = plain_cluster(4, 1, "");
    enable(&mut world, SyncMode::Yes);
    let forgotten = id(&world, D);
    world.kill(D);
    await_field(&mut world, A, "sync_set_size", "3");
    forget_d(&mut world, &forgotten);
    world.restart(D).unwrap();
    world.wait_for(5000, |world| world.is_in_sync(D));
    world.advance_ms(3000);
    assert_eq!(members(&mut world, A), [A, B, C]);
}

#[test]
fn forgotten_member_does_not_count_toward_the_minimum() {
    let mut world = plain_cluster(4, 1, "min-sync-replicas 3\n");
    enable(&mut world, SyncMode::Yes);
    let forgotten = id(&world, D);
    forget_d(&mut world, &forgotten);
    held(&mut world, A, "SET key 1");
    await_field(&mut world, A, "sync_state", "too-few-replicas");
    assert!(world.is_in_sync(D));
    ok(&mut world, A, "CLUSTER CONFIG-SET min-sync-replicas 2");
    until(&mut world, |world| members(world, A) == [A, B, C]);
    ok(&mut world, A, "SET key 2");
}

#[test]
fn member_keeps_its_incarnation_in_a_full_resync() {
    for load in ["disabled", "swapdb"] {
        let mut world = pair(&format!("repl-diskless-load {load}\n"));
        ok(&mut world, A, "SET key 1");
        let before = field(&mut world, B, "sync_incarnation");
        let resyncs = |world: &World| {
            world
                .log()
                .to_string()
                .matches("full resync started")
                .count()
        };
        let count = resyncs(&world);
        ok(&mut world, A, "DEBUG CHANGE-REPL-ID");
        world.cmd(A, "CLIENT KILL TYPE replica");
        world.wait_for(5000, |world| resyncs(world) > count && world.is_in_sync(B));
        assert_eq!(field(&mut world, B, "sync_incarnation"), before);
        await_field(&mut world, A, "sync_state", "ok");
        ok(&mut world, A, "SET key 2");
    }
}

#[test]
fn replica_that_changes_shard_takes_a_new_incarnation() {
    let mut world = plain_cluster(6, 2, "");
    enable(&mut world, SyncMode::Yes);
    let (before, command) = (
        field(&mut world, E, "sync_incarnation"),
        format!("CLUSTER REPLICATE {}", id(&world, B)),
    );
    ok(&mut world, E, &command);
    until(&mut world, |world| members(world, B) == [B, D, E, F]);
    assert_ne!(field(&mut world, E, "sync_incarnation"), before);
    until(&mut world, |world| members(world, A) == [A, C]);
}

#[test]
fn replica_migration_moves_no_member() {
    let mut world = plain_cluster(5, 2, "min-sync-replicas 0\n");
    enable(&mut world, SyncMode::Yes);
    // B loses its only replica, while A has C and E.
    world.kill(D);
    world.advance_ms(20_000);
    assert_eq!(members(&mut world, A), [A, C, E]);
    // Only the replica with the lowest ID migrates.
    let spare = [C, E]
        .into_iter()
        .min_by_key(|host| id(&world, *host))
        .unwrap();
    ok(&mut world, spare, "CONFIG SET sync-eligible no");
    until(&mut world, |world| {
        world.view(spare).myself().primary == world.id_of(B)
    });
}

/// Writes below a stale commit offset would not wait for the replicas of the node's next shard.
#[test]
fn detached_replica_commits_no_offset_of_its_former_shard() {
    // The detached node commits alone, before its next fsync replaces the durable offset.
    let mut world = plain_cluster(4, 1, &format!("{ALWAYS}min-sync-replicas 0\n"));
    enable(&mut world, SyncMode::Yes);
    ok(&mut world, A, &format!("SET key {}", "x".repeat(5000)));
    world.advance_ms(100);
    ok(&mut world, D, "CLUSTER REPLICATE NO ONE");
    world.advance_ms(2000);
    let [committed, end] = ["sync_commit_offset", "master_repl_offset"].map(|name| {
        world
            .replication_info(D, name)
            .unwrap()
            .parse::<u64>()
            .unwrap()
    });
    assert!(committed <= end && end < 5000, "{committed} of {end}");
}
