//! Slots move only atomically, and only with committed keys.

use shoal_sim::Loss;
use shoal_slots::Slot;

use super::*;

/// The slot of the key `b`, which A owns.
const SLOT: u16 = 3300;

/// Returns [`two_shards`] with the key `b` on A.
fn two_shards_with_key() -> World {
    let mut world = two_shards();
    ok(&mut world, A, "SET b 1");
    world
}

fn start_migration(world: &mut World, target: HostId) {
    let command = migrate_slot(SLOT, &id(world, target));
    ok(world, A, &command);
}

fn is_owner(world: &World, host: HostId) -> bool {
    let view = world.data(host).unwrap().view();
    view.my_slots().contains(Slot::of_key(b"b"))
}

/// Starts a migration to B, and stops it while the slot is paused.
fn pause_migration(world: &mut World) {
    ok(world, B, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 1");
    start_migration(world, B);
    until(world, |world| {
        call(world, B, "CLUSTER GETSLOTMIGRATIONS").contains("failover-granted")
    });
}

#[test]
fn key_by_key_migration_is_refused() {
    let mut world = two_shards_with_key();
    let migrating = format!("CLUSTER SETSLOT {SLOT} MIGRATING {}", id(&world, B));
    fails(&mut world, A, &migrating, "MIGRATESLOTS");
    let importing = format!("CLUSTER SETSLOT {SLOT} IMPORTING {}", id(&world, A));
    fails(&mut world, B, &importing, "MIGRATESLOTS");
}

#[test]
fn idle_migration_does_not_wait_for_periodic_messages() {
    let mut world = two_shards_with_key();
    start_migration(&mut world, B);
    world.wait_for(100, |world| is_owner(world, B));
}

#[test]
fn primary_that_awaits_a_promotion_exports_no_slots() {
    let mut world = two_shards_with_key();
    // The members still have the key, but cannot take over for now.
    for host in [C, E] {
        world.suspend_process(host);
    }
    world.reboot(A);
    world.advance_ms(100);
    let command = migrate_slot(SLOT, &id(&world, B));
    fails(&mut world, A, &command, "CLUSTERDOWN");
    let command = format!("CLUSTER SETSLOT {SLOT} NODE {}", id(&world, B));
    fails(&mut world, A, &command, "CLUSTERDOWN");
}

#[test]
fn migrated_keys_survive_a_failover_of_the_target() {
    let mut world = two_shards_with_key();
    let epochs = [A, B].map(|host| field(&mut world, host, "sync_epoch"));
    start_migration(&mut world, B);
    until(&mut world, |world| is_owner(world, B));
    assert_eq!(
        [A, B].map(|host| field(&mut world, host, "sync_epoch")),
        epochs
    );
    world.crash(B, Loss::Unsynced);
    let successor = await_primary(&mut world, &[D, F]);
    assert_eq!(call(&mut world, successor, "GET b"), bulk("1"));
}

#[test]
fn slot_moves_only_after_the_target_has_committed_the_keys() {
    let mut world = two_shards_with_key();
    world.suspend_data_plane(F);
    start_migration(&mut world, B);
    world.advance_ms(500);
    assert!(!is_owner(&world, B));
    resume(&mut world, F);
    until(&mut world, |world| is_owner(world, B));
    assert_eq!(world.digest_of(F), world.digest_of(B));
}

#[test]
fn write_that_is_held_during_a_migration_reaches_the_target() {
    let mut world = two_shards_with_key();
    world.suspend_data_plane(E);
    let writer = held(&mut world, A, "SET b 2");
    let command = migrate_slot(SLOT, &id(&world, B));
    world.cmd(A, &command);
    assert_silent(&mut world, writer);
    resume(&mut world, E);
    until(&mut world, |world| is_owner(world, B));
    assert_eq!(world.read(writer), OK);
    assert_eq!(call(&mut world, B, "GET b"), bulk("2"));
}

#[test]
fn reads_of_a_paused_slot_wait_and_are_redirected() {
    let mut world = two_shards_with_key();
    pause_migration(&mut world);
    let clients = ["GET b", "SET b 2"].map(|command| held(&mut world, A, command));
    // The source's other slots are still served.
    ok(&mut world, A, "SET f 1");
    ok(&mut world, B, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 0");
    until(&mut world, |world| !is_owner(world, A));
    world.advance_ms(50);
    for client in clients {
        assert_eq!(world.read(client), format!("-MOVED {SLOT} {B}:7000\r\n"));
    }
}

#[test]
fn source_that_cannot_learn_the_outcome_stays_paused() {
    let mut world = two_shards_with_key();
    pause_migration(&mut world);
    // A keeps one replica, but reaches no other voter.
    world.network_mut().isolate(A, [B, C, D, F]);
    ok(&mut world, B, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 0");
    until(&mut world, |world| is_owner(world, B));
    until(&mut world, |world| call(world, B, "SET b 2") == OK);
    for _ in 0..20 {
        let client = world.client(A);
        let reply = world.ask_and_advance(client, "GET b", 500);
        assert!(!reply.starts_with('$'), "{reply}");
    }
}

#[test]
fn target_accepts_writes_soon_after_a_takeover_that_the_source_misses() {
    let mut world = two_shards_with_key();
    pause_migration(&mut world);
    world.isolate(A);
    ok(&mut world, B, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 0");
    until(&mut world, |world| is_owner(world, B));
    let writer = held(&mut world, B, "SET b 2");
    world.advance_ms(1200);
    assert_eq!(world.read(writer), OK);
}

#[test]
fn failover_of_the_source_invalidates_the_move() {
    let mut world = two_shards_with_key();
    pause_migration(&mut world);
    world.isolate(A);
    ok(&mut world, C, "CLUSTER FAILOVER FORCE");
    await_primary(&mut world, &[C]);
    ok(&mut world, C, "SET b 2");
    ok(&mut world, B, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 0");
    world.advance_ms(5000);
    assert!(!is_owner(&world, B));
    assert_eq!(call(&mut world, C, "GET b"), bulk("2"));
}

#[test]
fn crash_of_the_target_resumes_the_source() {
    let mut world = two_shards_with_key();
    pause_migration(&mut world);
    world.kill(B);
    await_primary(&mut world, &[D, F]);
    until(&mut world, |world| call(world, A, "GET b") == bulk("1"));
}

#[test]
fn target_without_slots_needs_the_minimum_of_replicas() {
    let mut world = plain_cluster(5, 1, "");
    detach(&mut world, D);
    detach(&mut world, E);
    enable(&mut world, SyncMode::Yes);
    ok(&mut world, A, "SET b 1");
    let command = migrate_slot(SLOT, &id(&world, D));
    ok(&mut world, A, &command);
    world.advance_ms(5000);
    assert!(!is_owner(&world, D));
    assert_eq!(call(&mut world, A, "GET b"), bulk("1"));

    let replicate = format!("CLUSTER REPLICATE {}", id(&world, D));
    ok(&mut world, E, &replicate);
    // The migration has waited for the replica.
    until(&mut world, |world| is_owner(world, D));
    // The first slots and the sync set enter the record together.
    assert_eq!(members(&mut world, D), [D, E]);
    world.kill(D);
    until(&mut world, |world| is_owner(world, E));
    world.restart(D).unwrap();
    await_primary(&mut world, &[E]);
    assert_eq!(call(&mut world, E, "GET b"), bulk("1"));
}
