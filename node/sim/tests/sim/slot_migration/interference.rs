//! Commands and failures that interfere with `CLUSTER MIGRATESLOTS` must not lose keys.
//!
//! These tests observe only commands and replies, not the protocol between the two nodes.

use core::time::Duration;

use super::{SLOT, SOURCE, TARGET, begin, count, fill, migrate, owner_is, state};
use crate::support::town::{IDS, NODE_TIMEOUT, Town, town_with};

const THIRD: usize = 1;
const TARGET_REPLICA: usize = 3;
const KEYS: usize = 50;
const OK: &str = "+OK\r\n";
const NONE: &str = ":0\r\n";
const OPTIONS: &str = "enable-debug-command yes\ncluster-databases 2\n";

/// Returns a cluster whose source has [`KEYS`] keys in [`SLOT`].
fn filled() -> Town {
    let mut town = town_with(&[TARGET], OPTIONS);
    fill(&mut town, KEYS);
    town
}

/// Starts the migration and stops time as soon as the target has keys.
fn start(town: &mut Town) {
    assert_eq!(begin(town), OK);
    while count(town, TARGET) == NONE {
        town.advance(Duration::from_micros(50));
    }
}

fn under_way() -> Town {
    let mut town = filled();
    start(&mut town);
    town
}

/// Sends commands on one connection and returns the last reply, waiting for each in virtual time.
fn run(town: &mut Town, n: usize, commands: &[&str]) -> String {
    let client = town.client(n);
    let mut reply = String::new();
    for command in commands {
        reply = town.ask(n, client, command);
        for _ in 0..5000 {
            if !reply.is_empty() {
                break;
            }
            town.advance_ms(1);
            reply = town.read(n, client);
        }
    }
    reply
}

fn setslot(town: &mut Town, n: usize, action: &str) -> String {
    run(town, n, &[&format!("CLUSTER SETSLOT {SLOT} {action}")])
}

/// Opens the slot for a key-by-key move from the source to the target.
fn open_slot(town: &mut Town) {
    let importing = format!("IMPORTING {}", IDS[SOURCE]);
    assert_eq!(setslot(town, TARGET, &importing), OK);
    let migrating = format!("MIGRATING {}", IDS[TARGET]);
    assert_eq!(setslot(town, SOURCE, &migrating), OK);
}

fn migrate_key(town: &mut Town, from: usize, to: usize, key: &str) -> String {
    let command = format!("MIGRATE 127.0.0.1 {} {key} 0 5000 REPLACE", 21200 + to);
    run(town, from, &[&command])
}

#[track_caller]
fn assert_failed(town: &mut Town, n: usize, reason: &str) {
    let rows = town.command(n, "CLUSTER GETSLOTMIGRATIONS");
    assert_eq!(state(town, n), "failed", "{reason}: {rows}");
    assert!(rows.contains(reason), "{reason}: {rows}");
}

#[track_caller]
fn assert_has_all_keys(town: &mut Town, n: usize) {
    assert!(owner_is(town, n));
    for key in 0..KEYS {
        let reply = town.command(n, &format!("GET {{a}}:{key}"));
        assert!(reply.ends_with(&format!("\nvalue-{key}\r\n")), "{reply}");
    }
}

#[track_caller]
fn assert_no_copies(town: &mut Town) {
    assert_eq!(count(town, TARGET), NONE);
    assert_eq!(count(town, TARGET_REPLICA), NONE);
}

#[track_caller]
fn assert_succeeds(town: &mut Town) {
    town.advance_ms(500);
    assert_eq!(state(town, SOURCE), "success");
    assert_has_all_keys(town, TARGET);
}

#[test]
fn import_ended_by_source_is_dropped_at_once() {
    for command in [
        "CLUSTER CANCELSLOTMIGRATIONS",
        "CLUSTER DELSLOTS 16000",
        "DEBUG RELOAD",
    ] {
        let mut town = under_way();
        assert_eq!(run(&mut town, SOURCE, &[command]), OK, "{command}");
        town.advance_ms(20);
        assert_failed(&mut town, TARGET, "Connection lost to source");
        assert_no_copies(&mut town);
        assert_ne!(state(&mut town, SOURCE), "success", "{command}");
        assert_eq!(count(&mut town, SOURCE), format!(":{KEYS}\r\n"));
    }
}

#[test]
fn flush_on_source_ends_import_at_once() {
    let mut town = filled();
    migrate(&mut town);
    while town.command(TARGET, "CLUSTER GETSLOTMIGRATIONS") == "*0\r\n" {
        town.advance(Duration::from_micros(50));
    }
    assert_eq!(town.command(SOURCE, "FLUSHALL"), OK);
    town.advance_ms(20);
    assert_failed(&mut town, SOURCE, "Data was flushed");
    assert_failed(&mut town, TARGET, "Connection lost to source");
    assert_no_copies(&mut town);
}

#[test]
fn import_with_broken_connection_is_dropped_at_once() {
    let kill: fn(&mut Town) = |town| drop(town.command(TARGET, "CLIENT KILL TYPE normal"));
    for disconnect in [kill, |town| town.crash(SOURCE)] {
        let mut town = under_way();
        disconnect(&mut town);
        town.advance_ms(20);
        assert_failed(&mut town, TARGET, "Connection lost to source");
        assert_no_copies(&mut town);
    }
}

#[test]
fn reshard_after_cancel_keeps_moved_keys_and_deletions() {
    let mut town = under_way();
    assert_eq!(town.command(SOURCE, "CLUSTER CANCELSLOTMIGRATIONS"), OK);
    town.advance_ms(20);
    assert_eq!(town.command(SOURCE, "DEL {a}:1"), ":1\r\n");
    open_slot(&mut town);
    assert_eq!(migrate_key(&mut town, SOURCE, TARGET, "{a}:0"), OK);
    town.advance_ms(12_000);
    let moved = run(&mut town, TARGET, &["ASKING", "GET {a}:0"]);
    assert_eq!(moved, "$7\r\nvalue-0\r\n");
    assert_eq!(count(&mut town, TARGET), ":1\r\n");
}

#[test]
fn migration_restarted_right_after_cancel_succeeds() {
    let mut town = under_way();
    assert_eq!(town.command(SOURCE, "CLUSTER CANCELSLOTMIGRATIONS"), OK);
    assert_eq!(begin(&mut town), OK);
    assert_succeeds(&mut town);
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
        let mut town = under_way();
        let reply = run(&mut town, TARGET, commands);
        assert!(reply.ends_with(OK), "{commands:?}: {reply}");
        town.advance_ms(100);
        assert_failed(&mut town, TARGET, "Data was flushed");
        assert_failed(&mut town, SOURCE, "Data was flushed");
        assert_has_all_keys(&mut town, SOURCE);
        assert_no_copies(&mut town);
    }
}

#[test]
fn flushslot_of_other_slot_and_swapdb_leave_migration_running() {
    let mut town = under_way();
    assert_eq!(town.command(TARGET, "CLUSTER FLUSHSLOT 1"), OK);
    assert!(town.command(TARGET, "SWAPDB 0 1").starts_with("-ERR"));
    assert_succeeds(&mut town);
}

#[test]
fn reload_on_target_fails_migration_and_allows_retry() {
    for command in ["DEBUG RELOAD", "DEBUG RELOAD NOSAVE", "DEBUG LOADAOF"] {
        let mut town = filled();
        if command == "DEBUG LOADAOF" {
            assert_eq!(run(&mut town, TARGET, &["CONFIG SET appendonly yes"]), OK);
            town.advance_ms(500);
        }
        assert_eq!(run(&mut town, TARGET, &["SAVE"]), OK);
        start(&mut town);
        assert_eq!(run(&mut town, TARGET, &[command]), OK, "{command}");
        town.advance_ms(100);
        assert_failed(&mut town, TARGET, "Data was reloaded");
        assert_eq!(state(&mut town, SOURCE), "failed", "{command}");
        assert_has_all_keys(&mut town, SOURCE);
        assert_no_copies(&mut town);
        assert_eq!(begin(&mut town), OK, "{command}");
        assert_succeeds(&mut town);
    }
}

/// Adds 200 kB to the slot, and leaves the target about 50 kB below `maxmemory`.
fn limit_target(town: &mut Town, policy: &str) {
    let value = "v".repeat(2000);
    for n in 0..100 {
        let reply = town.command(SOURCE, &format!("SET {{a}}:large{n} {value} EX 1000"));
        assert_eq!(reply, OK);
    }
    let info = town.command(TARGET, "INFO memory");
    let used = info.lines().find_map(|it| it.strip_prefix("used_memory:"));
    let limit = used
        .and_then(|used| used.parse::<u64>().ok())
        .expect("used_memory")
        + 50_000;
    let command = format!("CONFIG SET maxmemory {limit} maxmemory-policy {policy}");
    assert_eq!(town.command(TARGET, &command), OK);
}

#[test]
fn target_without_memory_fails_migration() {
    for policy in [
        "noeviction",
        "allkeys-lru",
        "allkeys-random",
        "volatile-ttl",
    ] {
        let mut town = filled();
        limit_target(&mut town, policy);
        migrate(&mut town);
        town.advance_ms(100);
        assert_failed(&mut town, TARGET, "OOM");
        assert_failed(&mut town, SOURCE, "OOM");
        assert_eq!(count(&mut town, SOURCE), format!(":{}\r\n", KEYS + 100));
        assert_no_copies(&mut town);
    }
}

#[test]
fn full_target_evicts_only_its_own_keys() {
    let mut town = filled();
    assert_eq!(town.command(TARGET, "DEBUG POPULATE 1000 {b} 2000"), OK);
    limit_target(&mut town, "allkeys-random");
    migrate(&mut town);
    // Count before the commit, after which the target may evict these keys as well.
    let complete = (0..100).any(|_| {
        town.advance(Duration::from_micros(200));
        count(&mut town, TARGET) == format!(":{}\r\n", KEYS + 100)
    });
    assert!(complete);
    town.advance_ms(500);
    assert_eq!(state(&mut town, SOURCE), "success");
    let stats = town.command(TARGET, "INFO stats");
    assert!(!stats.contains("evicted_keys:0\r\n"), "{stats}");
}

#[test]
fn setslot_during_migration_is_refused_on_both_ends() {
    let mut town = under_way();
    let mut actions = vec!["STABLE".to_owned()];
    for word in ["IMPORTING", "MIGRATING", "NODE"] {
        actions.extend([SOURCE, TARGET, THIRD].map(|n| format!("{word} {}", IDS[n])));
    }
    for action in actions {
        let reply = setslot(&mut town, SOURCE, &action);
        assert_eq!(reply, "-ERR Slot export in progress.\r\n", "{action}");
        let reply = setslot(&mut town, TARGET, &action);
        assert_eq!(reply, "-ERR Slot import in progress.\r\n", "{action}");
    }
    assert_eq!(town.command(SOURCE, "CLUSTER SETSLOT 12000 STABLE"), OK);
    assert_succeeds(&mut town);
}

#[test]
fn migration_during_pending_setslot_is_refused() {
    let mut town = town_with(&[SOURCE], "");
    let client = town.client(SOURCE);
    let command = format!("CLUSTER SETSLOT {SLOT} MIGRATING {}", IDS[THIRD]);
    assert_eq!(town.ask(SOURCE, client, &command), "", "awaits the replica");
    let reply = migrate(&mut town);
    assert_eq!(reply, "-ERR Slots are being manually migrated.\r\n");
}

#[test]
fn slots_seized_by_target_are_not_reported_as_success() {
    let mut town = filled();
    assert_eq!(begin(&mut town), OK);
    // The keys stay unanswered, so the source learns of the new owner through the cluster bus.
    assert_eq!(town.command(TARGET, "CLIENT PAUSE 1000 WRITE"), OK);
    let ranges = format!("{SLOT} {SLOT} 16000 16383");
    for command in ["DELSLOTSRANGE", "ADDSLOTSRANGE"] {
        let reply = town.command(TARGET, &format!("CLUSTER {command} {ranges}"));
        assert_eq!(reply, OK);
    }
    assert!(town.command(TARGET, "CLUSTER BUMPEPOCH").starts_with('+'));
    town.advance_ms(2000);
    assert_eq!(state(&mut town, SOURCE), "failed");
    assert_eq!(state(&mut town, TARGET), "failed");
    assert_no_copies(&mut town);
}

#[test]
fn target_losing_track_of_source_fails_migration() {
    let forget = format!("CLUSTER FORGET {}", IDS[SOURCE]);
    for command in ["CLUSTER DELSLOTS 16000", &forget] {
        let mut town = under_way();
        assert_eq!(town.command(TARGET, command), OK);
        assert_eq!(count(&mut town, TARGET), NONE, "{command}");
        town.advance_ms(100);
        assert_eq!(state(&mut town, SOURCE), "failed", "{command}");
        assert_eq!(count(&mut town, SOURCE), format!(":{KEYS}\r\n"));
    }
}

#[test]
fn reset_or_replicate_on_empty_target_fails_migration() {
    let replicate = format!("CLUSTER REPLICATE {}", IDS[THIRD]);
    let changes: [&[&str]; 2] = [&["CLUSTER RESET"], &["CLUSTER FLUSHSLOTS", &replicate]];
    for commands in changes {
        let mut town = filled();
        assert_eq!(begin(&mut town), OK);
        assert_eq!(run(&mut town, TARGET, commands), OK, "{commands:?}");
        assert_eq!(state(&mut town, TARGET), "failed", "{commands:?}");
        town.advance_ms(100);
        assert_eq!(state(&mut town, SOURCE), "failed", "{commands:?}");
        assert_eq!(count(&mut town, SOURCE), format!(":{KEYS}\r\n"));
        assert_eq!(count(&mut town, TARGET), NONE);
    }
}

#[test]
fn other_clients_cannot_access_copies_on_target() {
    let mut town = under_way();
    for command in ["DEL {a}:0", "SET {a}:new x", "GET {a}:0"] {
        let reply = run(&mut town, TARGET, &["ASKING", command]);
        assert!(reply.starts_with("-MOVED"), "{command}: {reply}");
    }
    let script = "EVAL return(redis.call('DEL','{a}:0')) 0";
    let reply = run(&mut town, TARGET, &["ASKING", script]);
    assert!(reply.contains("non local key"), "{reply}");
    let reply = migrate_key(&mut town, TARGET, SOURCE, "{a}:0");
    assert!(reply.starts_with("-MOVED"), "{reply}");
    assert_succeeds(&mut town);
}

#[test]
fn migration_into_open_slot_is_refused() {
    let mut town = filled();
    open_slot(&mut town);
    assert_eq!(setslot(&mut town, SOURCE, "STABLE"), OK);
    let reply = begin(&mut town);
    assert!(reply.contains("being manually imported"), "{reply}");
    assert_eq!(setslot(&mut town, TARGET, "STABLE"), OK);
    assert_eq!(begin(&mut town), OK);
    assert_succeeds(&mut town);
}

#[test]
fn migration_onto_originals_is_refused() {
    for closed in [&[SOURCE][..], &[SOURCE, TARGET]] {
        let mut town = filled();
        open_slot(&mut town);
        assert_eq!(migrate_key(&mut town, SOURCE, TARGET, "{a}:0"), OK);
        for n in closed {
            assert_eq!(setslot(&mut town, *n, "STABLE"), OK);
        }
        let reply = begin(&mut town);
        assert!(reply.contains("being manually imported"), "{reply}");
        town.advance_ms(100);
        assert_eq!(count(&mut town, TARGET), ":1\r\n");
        assert_eq!(count(&mut town, SOURCE), format!(":{}\r\n", KEYS - 1));
    }
}

#[test]
fn copies_left_by_target_failover_are_removed_by_flushslot() {
    let mut town = under_way();
    town.members[SOURCE].stuck = true;
    town.advance_ms(5);
    town.crash(TARGET);
    town.members[SOURCE].stuck = false;
    let takeover = town.command(TARGET_REPLICA, "CLUSTER FAILOVER TAKEOVER");
    assert_eq!(takeover, OK);
    town.advance(3 * NODE_TIMEOUT);
    assert_eq!(town.command(SOURCE, "DEL {a}:0"), ":1\r\n");
    let id = IDS[TARGET_REPLICA];
    let retry = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {id}");
    let reply = run(&mut town, SOURCE, &[&retry]);
    assert!(reply.contains("CLUSTER FLUSHSLOT"), "{reply}");

    let flush = format!("CLUSTER FLUSHSLOT {SLOT}");
    assert_eq!(town.command(TARGET_REPLICA, &flush), OK);
    assert_eq!(setslot(&mut town, TARGET_REPLICA, "STABLE"), OK);
    assert_eq!(run(&mut town, SOURCE, &[&retry]), OK);
    town.advance_ms(500);
    assert_eq!(state(&mut town, SOURCE), "success");
    let moved = count(&mut town, TARGET_REPLICA);
    assert_eq!(moved, format!(":{}\r\n", KEYS - 1));
}

#[test]
fn commit_delayed_until_source_resumes_writes_is_refused() {
    let mut town = under_way();
    assert_eq!(town.command(TARGET, "CLIENT PAUSE 6000 ALL"), OK);
    town.advance_ms(10);
    // The target misses the end of the connection, as a frozen process does.
    town.advance(2 * NODE_TIMEOUT - Duration::from_millis(100));
    town.members[TARGET].running = false;
    assert_eq!(run(&mut town, SOURCE, &["SET {a}:late x"]), OK);
    town.advance_ms(10);
    town.members[TARGET].running = true;
    town.advance_ms(3000);
    assert_has_all_keys(&mut town, SOURCE);
    assert_eq!(town.command(SOURCE, "GET {a}:late"), "$1\r\nx\r\n");
}

#[test]
fn migration_to_node_that_just_started_succeeds() {
    let mut town = town_with(&[], "");
    fill(&mut town, KEYS);
    town.crash(TARGET);
    town.advance_ms(10);
    town.restart(TARGET);
    town.advance_ms(300);
    assert_eq!(begin(&mut town), OK);
    town.advance_ms(100);
    let info = town.command(TARGET, "CLUSTER INFO");
    assert!(info.contains("cluster_state:fail"), "{info}");
    town.advance(2 * NODE_TIMEOUT);
    assert_succeeds(&mut town);
}

#[test]
fn migration_while_a_primary_is_down_fails() {
    let mut town = filled();
    town.crash(THIRD);
    town.advance(3 * NODE_TIMEOUT);
    assert_eq!(begin(&mut town), OK);
    town.advance_ms(100);
    assert_failed(&mut town, SOURCE, "CLUSTERDOWN");
    assert_eq!(count(&mut town, SOURCE), format!(":{KEYS}\r\n"));
}

#[test]
fn slotsrange_with_trailing_nul_is_accepted() {
    // This is the command that valkey-cli 9.1 sends.
    let mut town = filled();
    let (range, id) = (format!("{SLOT} {SLOT}"), IDS[TARGET]);
    let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE\0 {range} NODE {id}");
    assert_eq!(run(&mut town, SOURCE, &[&command]), OK);
    assert_succeeds(&mut town);
    let rows = town.command(SOURCE, "CLUSTER GETSLOTMIGRATIONS");
    let ranges = format!("slot_ranges\r\n$11\r\n{SLOT}-{SLOT}\r\n");
    assert!(rows.contains(&ranges), "{rows}");
}
