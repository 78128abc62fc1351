//! Failures around the moment at which the slots change their owner.

use shoal_sim::Loss;

use super::*;

const REPLICA: HostId = D;
/// Keeps the cluster up while a primary without replicas is unreachable.
const PARTIAL_COVERAGE: &str = "cluster-require-full-coverage no\n";

#[test]
fn takeover_waits_for_stalled_replica_of_target() {
    let mut world = filled(&[TARGET], "");
    world.suspend_data_plane(REPLICA);
    assert_eq!(begin(&mut world), OK);
    world.advance_ms(3000);
    assert_eq!(state(&mut world, TARGET), "waiting-for-replicas");
    assert_has_all_keys(&mut world, SOURCE);
    assert_eq!(world.cmd(SOURCE, "SET {a}:late x"), OK, "writes continue");
    world.resume_data_plane(REPLICA).unwrap();
    assert_succeeds(&mut world);
    world.kill_and_await_promotion(TARGET, REPLICA);
    assert_eq!(world.cmd(REPLICA, "DBSIZE"), format!(":{}\r\n", KEYS + 1));
}

#[test]
fn migration_fails_if_replica_of_target_misses_the_last_changes() {
    let mut world = filled(&[TARGET], "");
    hold_before_pause(&mut world);
    world.suspend_data_plane(REPLICA);
    assert_eq!(world.cmd(SOURCE, "SET {a}:late x"), OK);
    allow_pause(&mut world);
    world.advance_ms(6000);
    assert_failed(&mut world, SOURCE, "waiting for the target's replicas");
    assert_has_all_keys(&mut world, SOURCE);
    assert_eq!(world.cmd(SOURCE, "DEL {a}:late"), ":1\r\n");
    world.resume_data_plane(REPLICA).unwrap();
    world.advance_ms(100);
    assert_clean(&mut world, REPLICA);
}

#[test]
fn takeover_waits_for_aof_fsync_on_target() {
    let mut world = filled(&[], "appendonly yes\nappendfsync no\n");
    hold_before_pause(&mut world);
    assert_eq!(world.run(SOURCE, &["SET {a}:late x"]), OK);
    world.suspend_disk(TARGET);
    allow_pause(&mut world);
    world.advance_ms(500);
    assert_eq!(state(&mut world, TARGET), "waiting-for-replicas");
    world.resume_disk(TARGET).unwrap();
    assert_succeeds(&mut world);
    world.crash(TARGET, Loss::Unsynced);
    world.restart(TARGET).unwrap();
    world.advance_ms(3000);
    assert_has_all_keys(&mut world, TARGET);
    assert_eq!(world.cmd(TARGET, "GET {a}:late"), "$1\r\nx\r\n");
}

#[test]
fn promoted_replica_of_source_finishes_deleting_migrated_keys() {
    const MANY: usize = 5000;
    let mut world = cluster(&[SOURCE]);
    fill(&mut world, MANY);
    hold_after_grant(&mut world);
    // Let the source perform only the first step of the deletion.
    world.suspend_data_plane(SOURCE);
    allow_takeover(&mut world);
    world.advance_ms(20);
    world.resume_data_plane(SOURCE).unwrap();
    world.kill(SOURCE);
    world.advance_ms(20);
    let left: usize = count(&mut world, REPLICA)[1..].trim().parse().unwrap();
    assert!(0 < left && left < MANY, "{left}");
    assert_eq!(world.cmd(REPLICA, "DBSIZE"), NONE, "the keys are hidden");
    world.wait_for(10_000, |world| world.is_primary(REPLICA));
    world.advance_ms(100);
    assert_clean(&mut world, REPLICA);
    assert_eq!(world.cmd(TARGET, "DBSIZE"), format!(":{MANY}\r\n"));
}

#[test]
fn cancel_after_grant_resumes_writes_once_target_has_aborted() {
    let mut world = filled(&[], "");
    hold_after_grant(&mut world);
    let writer = world.client(SOURCE);
    assert_eq!(world.ask(writer, "SET {a}:late x"), "");
    assert_eq!(world.cmd(SOURCE, "CLUSTER CANCELSLOTMIGRATIONS"), OK);
    assert_eq!(world.read(writer), "", "the target may have taken over");
    world.advance_ms(20);
    assert_eq!(world.read(writer), OK);
    assert_eq!(state(&mut world, SOURCE), "cancelled");
    assert_has_all_keys(&mut world, SOURCE);
    assert_clean(&mut world, TARGET);
}

#[test]
fn cancel_during_takeover_does_not_undo_migration() {
    let mut world = filled(&[], "");
    hold_after_grant(&mut world);
    world.suspend_disk(TARGET);
    allow_takeover(&mut world);
    assert_eq!(world.cmd(SOURCE, "CLUSTER CANCELSLOTMIGRATIONS"), OK);
    let writer = world.client(SOURCE);
    assert_eq!(world.ask(writer, "SET {a}:late x"), "");
    world.advance_ms(100);
    assert_eq!(world.read(writer), "");
    world.resume_disk(TARGET).unwrap();
    assert_succeeds(&mut world);
    assert!(world.read(writer).starts_with("-MOVED"));
}

#[test]
fn source_fences_target_that_took_over_in_isolation() {
    let mut world = filled(&[], PARTIAL_COVERAGE);
    hold_after_grant(&mut world);
    world.isolate(TARGET);
    allow_takeover(&mut world);
    world.advance_ms(10);
    assert_eq!(world.owner_of(b"{a}"), Some(TARGET));
    let (on_source, on_target) = (world.client(SOURCE), world.client(TARGET));
    assert_eq!(world.ask(on_source, "SET {a}:late source"), "");
    assert_eq!(world.ask(on_target, "SET {a}:late target"), "");
    world.advance(3 * NODE_TIMEOUT);
    assert_eq!(world.read(on_source), OK);
    assert!(world.read(on_target).starts_with("-CLUSTERDOWN"));
    assert_failed(&mut world, SOURCE, "did not take ownership in time");
    world.network_mut().heal();
    world.advance(5 * NODE_TIMEOUT);
    assert_has_all_keys(&mut world, SOURCE);
    assert_eq!(world.cmd(SOURCE, "GET {a}:late"), "$6\r\nsource\r\n");
    assert_clean(&mut world, TARGET);
}

/// Returns a cluster whose target has saved its claim, but crashed before announcing it. Its
/// replica has just been promoted, and has accepted a write.
fn cluster_with_unannounced_claim() -> World {
    let mut world = filled(&[TARGET], "");
    assert_eq!(world.run(TARGET, &["SAVE"]), OK);
    hold_after_grant(&mut world);
    world.isolate(TARGET);
    allow_takeover(&mut world);
    world.advance_ms(10);
    assert_eq!(world.owner_of(b"{a}"), Some(TARGET));
    world.kill(TARGET);
    world.network_mut().heal();
    world.wait_for(10_000, |world| world.is_primary(REPLICA));
    world.advance_ms(20);
    assert_eq!(world.cmd(REPLICA, "SET {b}:late x"), OK);
    world
}

#[test]
fn replaced_target_that_restarts_before_the_fence_gets_no_slots() {
    let mut world = cluster_with_unannounced_claim();
    world.restart(TARGET).unwrap();
    world.advance(5 * NODE_TIMEOUT);
    assert_has_all_keys(&mut world, SOURCE);
    assert_eq!(world.cmd(SOURCE, "SET {a}:late x"), OK);
    assert_eq!(world.cmd(REPLICA, "GET {b}:late"), "$1\r\nx\r\n");
}

#[test]
fn replaced_target_that_restarts_after_the_fence_gets_no_slots() {
    let mut world = cluster_with_unannounced_claim();
    world.advance(3 * NODE_TIMEOUT);
    assert_eq!(world.cmd(SOURCE, "SET {a}:late x"), OK);
    world.restart(TARGET).unwrap();
    world.advance(5 * NODE_TIMEOUT);
    assert_has_all_keys(&mut world, SOURCE);
    assert_eq!(world.cmd(SOURCE, "GET {a}:late"), "$1\r\nx\r\n");
    assert_eq!(world.cmd(REPLICA, "GET {b}:late"), "$1\r\nx\r\n");
}

#[test]
fn isolated_source_does_not_fence_target() {
    let mut world = filled(&[], PARTIAL_COVERAGE);
    hold_after_grant(&mut world);
    let epoch = world.view(SOURCE).config_epoch();
    world.isolate(SOURCE);
    allow_takeover(&mut world);
    world.advance(10 * NODE_TIMEOUT);
    assert_eq!(state(&mut world, SOURCE), "failover-granted");
    assert_eq!(world.view(SOURCE).config_epoch(), epoch);
    assert_eq!(world.cmd(TARGET, "SET {a}:late x"), OK);
    world.network_mut().heal();
    world.advance(5 * NODE_TIMEOUT);
    assert_succeeds(&mut world);
    assert_eq!(world.cmd(TARGET, "GET {a}:late"), "$1\r\nx\r\n");
    assert_clean(&mut world, SOURCE);
}

#[test]
fn manual_failover_of_source_waits_until_write_pause_ends() {
    let mut world = filled(&[SOURCE], "");
    hold_after_grant(&mut world);
    assert_eq!(world.cmd(REPLICA, "CLUSTER FAILOVER"), OK);
    world.advance_ms(500);
    assert!(world.follows(REPLICA, SOURCE), "{}", world.log());
    allow_takeover(&mut world);
    world.wait_for(3000, |world| world.follows(SOURCE, REPLICA));
    assert_succeeds(&mut world);
    assert_clean(&mut world, REPLICA);
    assert_clean(&mut world, SOURCE);
}

#[test]
fn promoted_replica_of_source_delays_writes_to_the_exported_slots_for_one_second() {
    let mut world = filled(&[SOURCE], "");
    hold_after_grant(&mut world);
    assert_eq!(world.cmd(REPLICA, "CLUSTER FAILOVER TAKEOVER"), OK);
    let client = world.client(REPLICA);
    assert_eq!(world.ask(client, "SET {a}:0 new"), "");
    assert_eq!(world.cmd(REPLICA, "SET foo other-slot"), OK);
    world.advance_ms(900);
    assert_eq!(world.read(client), "");
    world.advance_ms(200);
    assert_eq!(world.read(client), OK);
}
