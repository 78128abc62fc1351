//! Commands and failures that interfere with `CLUSTER MIGRATESLOTS` must not lose keys.
//!
//! These tests observe only commands and replies, not the protocol between the two nodes.

use core::time::Duration;

use super::*;

const THIRD: HostId = B;
const TARGET_REPLICA: HostId = D;
const OPTIONS: &str = "cluster-databases 2\n";

/// Returns a cluster whose source has [`KEYS`] keys in [`SLOT`].
fn cluster_with_keys() -> World {
    filled(&[TARGET], OPTIONS)
}

/// Starts the migration, and advances time only until the target has received its first keys.
fn start_import(world: &mut World) {
    assert_eq!(begin(world), OK);
    while count(world, TARGET) == NONE {
        world.advance(Duration::from_micros(50));
    }
}

fn cluster_during_import() -> World {
    let mut world = cluster_with_keys();
    start_import(&mut world);
    world
}

fn setslot(world: &mut World, n: HostId, action: &str) -> String {
    world.run(n, &[&format!("CLUSTER SETSLOT {SLOT} {action}")])
}

/// Opens the slot for a key-by-key move from the source to the target.
fn open_slot(world: &mut World) {
    let importing = format!("IMPORTING {}", id(SOURCE));
    assert_eq!(setslot(world, TARGET, &importing), OK);
    let migrating = format!("MIGRATING {}", id(TARGET));
    assert_eq!(setslot(world, SOURCE, &migrating), OK);
}

fn migrate_key(world: &mut World, from: HostId, to: HostId, key: &str) -> String {
    let command = format!("MIGRATE {to} 7000 {key} 0 5000 REPLACE");
    world.run(from, &[&command])
}

#[track_caller]
fn assert_no_copies(world: &mut World) {
    assert_eq!(count(world, TARGET), NONE);
    assert_eq!(count(world, TARGET_REPLICA), NONE);
}

#[test]
fn target_deletes_imported_keys_at_once_when_source_aborts() {
    for command in [
        "CLUSTER CANCELSLOTMIGRATIONS",
        "CLUSTER DELSLOTS 16000",
        "DEBUG RELOAD",
    ] {
        let mut world = cluster_during_import();
        assert_eq!(world.run(SOURCE, &[command]), OK, "{command}");
        world.advance_ms(20);
        assert_failed(&mut world, TARGET, "Connection lost to source");
        assert_no_copies(&mut world);
        assert_ne!(state(&mut world, SOURCE), "success", "{command}");
        assert_eq!(count(&mut world, SOURCE), format!(":{KEYS}\r\n"));
    }
}

#[test]
fn flushall_on_source_fails_a_running_migration_on_both_nodes_at_once() {
    let mut world = cluster_with_keys();
    migrate(&mut world);
    while world.cmd(TARGET, "CLUSTER GETSLOTMIGRATIONS") == "*0\r\n" {
        world.advance(Duration::from_micros(50));
    }
    assert_eq!(world.cmd(SOURCE, "FLUSHALL"), OK);
    world.advance_ms(20);
    assert_failed(&mut world, SOURCE, "Data was flushed");
    assert_failed(&mut world, TARGET, "Connection lost to source");
    assert_no_copies(&mut world);
}

#[test]
fn target_deletes_imported_keys_at_once_when_connection_breaks() {
    let kill: fn(&mut World) = |world| drop(world.cmd(TARGET, "CLIENT KILL TYPE normal"));
    for disconnect in [kill, |world| world.kill(SOURCE)] {
        let mut world = cluster_during_import();
        disconnect(&mut world);
        world.advance_ms(20);
        assert_failed(&mut world, TARGET, "Connection lost to source");
        assert_no_copies(&mut world);
    }
}

/// A key deleted on the source after the cancellation must not reappear on the target.
#[test]
fn keys_from_a_canceled_atomic_migration_do_not_reappear_in_a_later_manual_migration() {
    let mut world = cluster_during_import();
    assert_eq!(world.cmd(SOURCE, "CLUSTER CANCELSLOTMIGRATIONS"), OK);
    world.advance_ms(20);
    assert_eq!(world.cmd(SOURCE, "DEL {a}:1"), ":1\r\n");
    open_slot(&mut world);
    assert_eq!(migrate_key(&mut world, SOURCE, TARGET, "{a}:0"), OK);
    world.advance_ms(12_000);
    let moved = world.run(TARGET, &["ASKING", "GET {a}:0"]);
    assert_eq!(moved, "$7\r\nvalue-0\r\n");
    assert_eq!(count(&mut world, TARGET), ":1\r\n");
}

#[test]
fn migration_restarted_right_after_cancel_succeeds() {
    let mut world = cluster_during_import();
    assert_eq!(world.cmd(SOURCE, "CLUSTER CANCELSLOTMIGRATIONS"), OK);
    assert_eq!(begin(&mut world), OK);
    assert_succeeds(&mut world);
}

#[test]
fn flush_on_target_fails_migration() {
    let flushslot = format!("CLUSTER FLUSHSLOT {SLOT}");
    let flushes: [&[&str]; 7] = [
        &["FLUSHALL"],
        &["FLUSHALL ASYNC"],
        &["FLUSHDB"],
        &["SELECT 1", "FLUSHDB"],
        &[&flushslot],
        &["MULTI", "FLUSHALL", "EXEC"],
        &["EVAL return(redis.call('FLUSHALL')) 0"],
    ];
    for commands in flushes {
        let mut world = cluster_during_import();
        let reply = world.run(TARGET, commands);
        assert!(reply.ends_with(OK), "{commands:?}: {reply}");
        world.advance_ms(100);
        assert_failed(&mut world, TARGET, "Data was flushed");
        assert_failed(&mut world, SOURCE, "Data was flushed");
        assert_has_all_keys(&mut world, SOURCE);
        assert_no_copies(&mut world);
    }
}

/// The target also rejects a `SWAPDB`, which does not affect the migration either.
#[test]
fn migration_succeeds_although_target_flushes_an_unrelated_slot() {
    let mut world = cluster_during_import();
    assert_eq!(world.cmd(TARGET, "CLUSTER FLUSHSLOT 1"), OK);
    assert!(world.cmd(TARGET, "SWAPDB 0 1").starts_with("-ERR"));
    assert_succeeds(&mut world);
}

/// So does `DEBUG LOADAOF`. A retry of the migration succeeds.
#[test]
fn debug_reload_on_target_fails_a_running_migration() {
    for command in ["DEBUG RELOAD", "DEBUG RELOAD NOSAVE", "DEBUG LOADAOF"] {
        let mut world = cluster_with_keys();
        if command == "DEBUG LOADAOF" {
            assert_eq!(world.run(TARGET, &["CONFIG SET appendonly yes"]), OK);
            world.advance_ms(500);
        }
        assert_eq!(world.run(TARGET, &["SAVE"]), OK);
        start_import(&mut world);
        assert_eq!(world.run(TARGET, &[command]), OK, "{command}");
        world.advance_ms(100);
        assert_failed(&mut world, TARGET, "Data was reloaded");
        assert_eq!(state(&mut world, SOURCE), "failed", "{command}");
        assert_has_all_keys(&mut world, SOURCE);
        assert_no_copies(&mut world);
        assert_eq!(begin(&mut world), OK, "{command}");
        assert_succeeds(&mut world);
    }
}

/// Adds 200 kB to the slot, and leaves the target about 50 kB below `maxmemory`.
fn limit_target(world: &mut World, policy: &str) {
    let value = "v".repeat(2000);
    for n in 0..100 {
        let reply = world.cmd(SOURCE, &format!("SET {{a}}:large{n} {value} EX 1000"));
        assert_eq!(reply, OK);
    }
    let info = world.cmd(TARGET, "INFO memory");
    let limit = info_field(&info, "used_memory")
        .parse::<u64>()
        .expect("a number")
        + 50_000;
    let command = format!("CONFIG SET maxmemory {limit} maxmemory-policy {policy}");
    assert_eq!(world.cmd(TARGET, &command), OK);
}

#[test]
fn migration_fails_with_oom_if_target_reaches_maxmemory() {
    for policy in [
        "noeviction",
        "allkeys-lru",
        "allkeys-random",
        "volatile-ttl",
    ] {
        let mut world = cluster_with_keys();
        limit_target(&mut world, policy);
        migrate(&mut world);
        world.advance_ms(100);
        assert_failed(&mut world, TARGET, "OOM");
        assert_failed(&mut world, SOURCE, "OOM");
        assert_eq!(count(&mut world, SOURCE), format!(":{}\r\n", KEYS + 100));
        assert_no_copies(&mut world);
    }
}

#[test]
fn target_at_maxmemory_evicts_own_keys_but_not_imported_keys() {
    let mut world = cluster_with_keys();
    assert_eq!(world.cmd(TARGET, "DEBUG POPULATE 1000 {b} 2000"), OK);
    limit_target(&mut world, "allkeys-random");
    migrate(&mut world);
    // Count the imported keys before the migration commits. After the commit the target owns them,
    // and may evict them too.
    let complete = (0..100).any(|_| {
        world.advance(Duration::from_micros(200));
        count(&mut world, TARGET) == format!(":{}\r\n", KEYS + 100)
    });
    assert!(complete);
    world.advance_ms(500);
    assert_eq!(state(&mut world, SOURCE), "success");
    let stats = world.cmd(TARGET, "INFO stats");
    assert!(!stats.contains("evicted_keys:0\r\n"), "{stats}");
}

#[test]
fn setslot_during_migration_is_refused_on_both_ends() {
    let mut world = cluster_during_import();
    let mut actions = vec!["STABLE".to_owned()];
    for word in ["IMPORTING", "MIGRATING", "NODE"] {
        actions.extend([SOURCE, TARGET, THIRD].map(|n| format!("{word} {}", id(n))));
    }
    for action in actions {
        let reply = setslot(&mut world, SOURCE, &action);
        assert_eq!(reply, "-ERR Slot export in progress.\r\n", "{action}");
        let reply = setslot(&mut world, TARGET, &action);
        assert_eq!(reply, "-ERR Slot import in progress.\r\n", "{action}");
    }
    assert_eq!(world.cmd(SOURCE, "CLUSTER SETSLOT 12000 STABLE"), OK);
    assert_succeeds(&mut world);
}

#[test]
fn atomic_migration_is_refused_while_a_setslot_command_is_waiting_for_replicas() {
    let mut world = cluster(&[SOURCE]);
    let client = world.client(SOURCE);
    let command = format!("CLUSTER SETSLOT {SLOT} MIGRATING {}", id(THIRD));
    assert_eq!(world.ask(client, &command), "", "awaits the replica");
    let reply = migrate(&mut world);
    assert_eq!(reply, "-ERR Slots are being manually migrated.\r\n");
}

#[test]
fn migration_fails_if_target_claims_slots_with_addslots() {
    let mut world = cluster_with_keys();
    assert_eq!(begin(&mut world), OK);
    // Pause writes on the target, so that it does not acknowledge the imported keys. The source
    // then learns of the new owner only through the cluster bus.
    assert_eq!(world.cmd(TARGET, "CLIENT PAUSE 1000 WRITE"), OK);
    let ranges = format!("{SLOT} {SLOT} 16000 16383");
    for command in ["DELSLOTSRANGE", "ADDSLOTSRANGE"] {
        let reply = world.cmd(TARGET, &format!("CLUSTER {command} {ranges}"));
        assert_eq!(reply, OK);
    }
    assert!(world.cmd(TARGET, "CLUSTER BUMPEPOCH").starts_with('+'));
    world.advance_ms(2000);
    assert_eq!(state(&mut world, SOURCE), "failed");
    assert_eq!(state(&mut world, TARGET), "failed");
    assert_no_copies(&mut world);
}

#[test]
fn migration_fails_if_target_runs_delslots_or_forgets_source() {
    let forget = format!("CLUSTER FORGET {}", id(SOURCE));
    for command in ["CLUSTER DELSLOTS 16000", &forget] {
        let mut world = cluster_during_import();
        assert_eq!(world.cmd(TARGET, command), OK);
        assert_eq!(count(&mut world, TARGET), NONE, "{command}");
        world.advance_ms(100);
        assert_eq!(state(&mut world, SOURCE), "failed", "{command}");
        assert_eq!(count(&mut world, SOURCE), format!(":{KEYS}\r\n"));
    }
}

#[test]
fn migration_fails_if_target_runs_cluster_reset_or_becomes_a_replica() {
    let replicate = format!("CLUSTER REPLICATE {}", id(THIRD));
    let changes: [&[&str]; 2] = [&["CLUSTER RESET"], &["CLUSTER FLUSHSLOTS", &replicate]];
    for commands in changes {
        let mut world = cluster_with_keys();
        assert_eq!(begin(&mut world), OK);
        assert_eq!(world.run(TARGET, commands), OK, "{commands:?}");
        // A demoted target learns the outcome from its new primary, here through a full resync.
        world.advance_ms(2000);
        assert_eq!(state(&mut world, TARGET), "failed", "{commands:?}");
        assert_eq!(state(&mut world, SOURCE), "failed", "{commands:?}");
        assert_eq!(count(&mut world, SOURCE), format!(":{KEYS}\r\n"));
        assert_eq!(count(&mut world, TARGET), NONE);
    }
}

#[test]
fn clients_cannot_access_imported_keys_before_commit() {
    let mut world = cluster_during_import();
    for command in ["DEL {a}:0", "SET {a}:new x", "GET {a}:0"] {
        let reply = world.run(TARGET, &["ASKING", command]);
        assert!(reply.starts_with("-MOVED"), "{command}: {reply}");
    }
    let script = "EVAL return(redis.call('DEL','{a}:0')) 0";
    let reply = world.run(TARGET, &["ASKING", script]);
    assert!(reply.contains("non local key"), "{reply}");
    let reply = migrate_key(&mut world, TARGET, SOURCE, "{a}:0");
    assert!(reply.starts_with("-MOVED"), "{reply}");
    assert_succeeds(&mut world);
}

#[test]
fn atomic_migration_is_refused_if_the_target_is_already_importing_the_slot() {
    let mut world = cluster_with_keys();
    open_slot(&mut world);
    assert_eq!(setslot(&mut world, SOURCE, "STABLE"), OK);
    let reply = begin(&mut world);
    assert!(reply.contains("being manually imported"), "{reply}");
    assert_eq!(setslot(&mut world, TARGET, "STABLE"), OK);
    assert_eq!(begin(&mut world), OK);
    assert_succeeds(&mut world);
}

#[test]
fn atomic_migration_is_refused_if_target_already_has_keys_of_the_slot() {
    for closed in [&[SOURCE][..], &[SOURCE, TARGET]] {
        let mut world = cluster_with_keys();
        open_slot(&mut world);
        assert_eq!(migrate_key(&mut world, SOURCE, TARGET, "{a}:0"), OK);
        for n in closed {
            assert_eq!(setslot(&mut world, *n, "STABLE"), OK);
        }
        let reply = begin(&mut world);
        assert!(reply.contains("being manually imported"), "{reply}");
        world.advance_ms(100);
        assert_eq!(count(&mut world, TARGET), ":1\r\n");
        assert_eq!(count(&mut world, SOURCE), format!(":{}\r\n", KEYS - 1));
    }
}

#[test]
fn target_cannot_take_over_slots_after_source_has_timed_out_and_resumed_writes() {
    let mut world = filled(&[], "");
    hold_after_grant(&mut world);
    let (operator, writer) = (world.client(TARGET), world.client(SOURCE));
    world.suspend_data_plane(TARGET);
    assert_eq!(world.ask(writer, "SET {a}:late x"), "");
    world.advance(3 * NODE_TIMEOUT);
    assert_eq!(world.read(writer), OK);
    // The target reads this command before the source's `ABORT`.
    world.ask(operator, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 0");
    world.resume_data_plane(TARGET).unwrap();
    world.advance_ms(3000);
    assert_failed(&mut world, TARGET, "arrived too late");
    assert_has_all_keys(&mut world, SOURCE);
    assert_eq!(world.cmd(SOURCE, "GET {a}:late"), "$1\r\nx\r\n");
}

#[test]
fn target_answers_a_proxys_command_for_all_shards_only_after_the_takeover() {
    let mut world = filled(&[], "");
    let proxy = world.client(TARGET);
    assert_eq!(world.ask(proxy, "CLIENT PROXY SHARED"), OK);
    hold_after_grant(&mut world);
    for command in ["KEYS *", "DBSIZE", "RANDOMKEY", "FLUSHDB", "FLUSHALL"] {
        let reply = world.ask(proxy, command);
        assert!(reply.starts_with("-CLUSTERDOWN "), "{command}: {reply}");
    }
    assert_eq!(world.cmd(TARGET, "KEYS *"), "*0\r\n");
    allow_takeover(&mut world);
    assert_succeeds(&mut world);
    assert_eq!(world.ask(proxy, "DBSIZE"), format!(":{KEYS}\r\n"));
}

#[test]
fn migration_to_node_that_just_started_succeeds() {
    let mut world = cluster(&[]);
    fill(&mut world, KEYS);
    world.kill(TARGET);
    world.advance_ms(10);
    world.restart_empty(TARGET);
    world.advance_ms(300);
    assert_eq!(begin(&mut world), OK);
    world.advance_ms(100);
    let info = world.cmd(TARGET, "CLUSTER INFO");
    assert!(info.contains("cluster_state:fail"), "{info}");
    world.advance(2 * NODE_TIMEOUT);
    assert_succeeds(&mut world);
}

#[test]
fn migration_while_a_primary_is_down_fails() {
    let mut world = cluster_with_keys();
    world.kill(THIRD);
    world.advance(3 * NODE_TIMEOUT);
    assert_eq!(begin(&mut world), OK);
    world.advance_ms(100);
    assert_failed(&mut world, SOURCE, "CLUSTERDOWN");
    assert_eq!(count(&mut world, SOURCE), format!(":{KEYS}\r\n"));
}

#[test]
fn cluster_migrateslots_accepts_nul_byte_after_the_slotsrange_keyword() {
    // valkey-cli 9.1 sends `SLOTSRANGE` with a trailing NUL byte.
    let mut world = cluster_with_keys();
    let (range, id) = (format!("{SLOT} {SLOT}"), id(TARGET));
    let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE\0 {range} NODE {id}");
    assert_eq!(world.run(SOURCE, &[&command]), OK);
    assert_succeeds(&mut world);
    let rows = world.cmd(SOURCE, "CLUSTER GETSLOTMIGRATIONS");
    let ranges = format!("slot_ranges\r\n$11\r\n{SLOT}-{SLOT}\r\n");
    assert!(rows.contains(&ranges), "{rows}");
}
