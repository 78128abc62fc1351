//! Atomic slot migration: no write is lost, no client is redirected early, and a failed migration
//! leaves the slots intact on the source.

mod clients;
mod copies;
mod durability;
mod empty_start;
mod fault_runs;
mod forwarding;
mod interference;
mod scripts;
mod takeover;
mod transfer;

use shoal_sim::{HostId, World};

use crate::support::*;

/// `{a}` is in slot 15495, which migrates from C to A.
const SOURCE: HostId = C;
const TARGET: HostId = A;
const SLOT: u16 = 15495;
const KEYS: usize = 50;
const NONE: &str = ":0\r\n";

fn migrate_slots() -> String {
    let target = id(TARGET);
    format!("CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} 16000 16383 NODE {target}")
}

/// Requests the migration and returns the immediate reply, if any.
fn migrate(world: &mut World) -> String {
    world.cmd(SOURCE, &migrate_slots())
}

/// Requests the migration and waits for the reply.
fn begin(world: &mut World) -> String {
    world.run(SOURCE, &[&migrate_slots()])
}

fn fill(world: &mut World, keys: usize) {
    let client = world.client(SOURCE);
    for n in 0..keys {
        world.ask(client, &format!("SET {{a}}:{n} value-{n}"));
    }
}

fn count(world: &mut World, n: HostId) -> String {
    world.cmd(n, &format!("CLUSTER COUNTKEYSINSLOT {SLOT}"))
}

fn owner_is(world: &mut World, owner: HostId) -> bool {
    let moved = format!("-MOVED {SLOT} {owner}:7000");
    [A, B, C].into_iter().all(|n| {
        let expected = if n == owner { "$" } else { &moved };
        world.cmd(n, "GET {a}:0").starts_with(expected)
    })
}

/// Returns a field of the newest migration on a node.
fn field(world: &mut World, n: HostId, name: &str) -> String {
    let text = world.cmd(n, "CLUSTER GETSLOTMIGRATIONS");
    let mut lines = text.split("\r\n").skip_while(|line| *line != name);
    let value = lines.nth(1).expect(&text);
    let value = value.strip_prefix(':').or_else(|| lines.next());
    value.expect(&text).to_owned()
}

fn state(world: &mut World, n: HostId) -> String {
    field(world, n, "state")
}

/// Returns a [`cluster_with`] whose source has [`KEYS`] keys in [`SLOT`].
fn filled(replicas_of: &[HostId], conf: &str) -> World {
    let mut world = cluster_with(replicas_of, conf);
    fill(&mut world, KEYS);
    world
}

/// Starts the migration, and stops it after the snapshot and before the write pause.
#[track_caller]
fn hold_before_pause(world: &mut World) {
    assert_eq!(world.cmd(SOURCE, "DEBUG SLOTMIGRATION PREVENT-PAUSE 1"), OK);
    assert_eq!(begin(world), OK);
    world.advance_ms(50);
    assert_eq!(state(world, SOURCE), "waiting-to-pause");
}

/// Starts the migration, and stops it when the target has received the grant.
#[track_caller]
fn hold_after_grant(world: &mut World) {
    let reply = world.cmd(TARGET, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 1");
    assert_eq!(reply, OK);
    assert_eq!(begin(world), OK);
    world.advance_ms(50);
    assert_eq!(state(world, TARGET), "failover-granted");
}

fn allow_pause(world: &mut World) {
    assert_eq!(world.cmd(SOURCE, "DEBUG SLOTMIGRATION PREVENT-PAUSE 0"), OK);
}

fn allow_takeover(world: &mut World) {
    let reply = world.cmd(TARGET, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 0");
    assert_eq!(reply, OK);
}

#[track_caller]
fn assert_failed(world: &mut World, n: HostId, reason: &str) {
    let rows = world.cmd(n, "CLUSTER GETSLOTMIGRATIONS");
    assert_eq!(state(world, n), "failed", "{reason}: {rows}");
    assert!(rows.contains(reason), "{reason}: {rows}");
}

#[track_caller]
fn assert_has_all_keys(world: &mut World, n: HostId) {
    assert!(owner_is(world, n));
    for key in 0..KEYS {
        let reply = world.cmd(n, &format!("GET {{a}}:{key}"));
        assert!(reply.ends_with(&format!("\nvalue-{key}\r\n")), "{reply}");
    }
}

#[track_caller]
fn assert_succeeds(world: &mut World) {
    world.advance_ms(500);
    assert_eq!(state(world, SOURCE), "success");
    assert_has_all_keys(world, TARGET);
}

/// Asserts that a node has no keys in [`SLOT`], and no open slot.
#[track_caller]
fn assert_clean(world: &mut World, n: HostId) {
    assert_eq!(count(world, n), NONE, "{n}\n{}", world.log());
    let nodes = world.cmd(n, "CLUSTER NODES");
    assert!(!nodes.contains('['), "{nodes}");
}

#[test]
fn migration_under_writes_moves_slots_atomically() {
    let mut world = cluster(&[A, C]);
    fill(&mut world, 500);
    world.cmd(SOURCE, "SET {a}:gone x PX 100000000");
    migrate(&mut world);
    world.advance_ms(3);
    let open = world.cmd(TARGET, "CLUSTER NODES") + &world.nodes_conf(TARGET).unwrap();
    assert!(!open.contains("-<-"), "the import is not shown: {open}");
    let client = world.client(SOURCE);
    let mut written = 0;
    // Write until the source pauses or redirects. It must never reply `ASK` or `TRYAGAIN`.
    for n in 0..2000 {
        let reply = world.ask(client, &format!("APPEND {{a}}:{} +", n % 500));
        world.ask(client, "RENAME {a}:gone {a}:other");
        world.ask(client, "RENAME {a}:other {a}:gone");
        world.ask(client, &format!("DEL {{a}}:new{}", n - n % 2));
        world.ask(client, &format!("SET {{a}}:new{n} {n}"));
        if reply.starts_with("-MOVED") || reply.is_empty() {
            break;
        }
        assert!(reply.starts_with(':'), "{reply}");
        written += 1;
        if written % 10 == 0 {
            world.advance_ms(1);
        }
    }
    world.advance_ms(2000);
    assert!(written >= 10, "the source serves meanwhile: {written}");
    assert!(owner_is(&mut world, TARGET));
    assert_eq!(state(&mut world, SOURCE), "success");
    assert_eq!(state(&mut world, TARGET), "success");
    assert_eq!(count(&mut world, SOURCE), ":0\r\n");
    // Each acknowledged `APPEND` was applied exactly once.
    let values = (0..500).map(|n| world.cmd(TARGET, &format!("STRLEN {{a}}:{n}")));
    let total: usize = values
        .map(|reply| reply[1..].trim().parse::<usize>().unwrap())
        .sum();
    let plain: usize = (0..500).map(|n| format!("value-{n}").len()).sum();
    assert_eq!(total, plain + written);
    let ttl = world.cmd(TARGET, "PTTL {a}:gone");
    assert!(ttl.len() > 5, "{ttl}");
    let nodes = world.cmd(TARGET, "CLUSTER NODES");
    assert!(!nodes.contains('['), "no slot stays open: {nodes}");
    // The keys are on the target's replica, and no longer on the source's.
    world.advance_ms(1000);
    let there = count(&mut world, TARGET);
    assert_eq!(count(&mut world, D), there);
    assert_eq!(count(&mut world, E), ":0\r\n");
}

#[test]
fn target_crash_before_commit_leaves_keys_on_source() {
    for delay_ms in 0..=40 {
        let mut world = cluster(&[]);
        fill(&mut world, 50);
        migrate(&mut world);
        world.advance_ms(delay_ms);
        world.kill(TARGET);
        world.advance_ms(100);
        let there = world.nodes_conf(TARGET).unwrap();
        let mine = there.lines().find(|line| line.contains("myself")).unwrap();
        let taken = mine.contains("16000-16383 ") || mine.ends_with("16000-16383");
        if taken {
            // The target's nodes.conf claims the slots, so the migration has committed.
            continue;
        }
        // After a grant, the source keeps writes paused for as long as the cluster is down.
        world.restart_empty(TARGET);
        world.advance_ms(10_000);
        let reply = world.cmd(SOURCE, "SET {a}:0 x");
        assert_eq!(reply, OK, "after {delay_ms} ms");
        assert_eq!(count(&mut world, SOURCE), ":50\r\n", "after {delay_ms} ms");
        let state = state(&mut world, SOURCE);
        assert_eq!(state, "failed", "after {delay_ms} ms: {reply}");
    }
}

#[test]
fn target_has_all_keys_or_none_after_source_crashes_during_migration() {
    for delay_ms in 0..=12 {
        let mut world = cluster(&[]);
        fill(&mut world, 50);
        migrate(&mut world);
        world.advance_ms(delay_ms);
        world.kill(SOURCE);
        world.advance_ms(15_000);
        let nodes = world.cmd(TARGET, "CLUSTER NODES");
        assert!(!nodes.contains("-<-"), "{nodes}");
        let mine = nodes.lines().find(|line| line.contains("myself")).unwrap();
        let taken = mine.contains("16000-16383");
        let kept = if taken { ":50\r\n" } else { ":0\r\n" };
        assert_eq!(count(&mut world, TARGET), kept, "after {delay_ms} ms");
    }
}

#[test]
fn migration_source_does_not_busy_loop_while_target_is_unresponsive() {
    let mut world = cluster(&[]);
    // Drop the target's traffic without closing its connections.
    world.isolate(TARGET);
    assert_eq!(migrate(&mut world), "", "the reply waits for the target");
    for _ in 0..100 {
        world.advance_ms(50);
        let is_idle = world.with_planes(SOURCE, |_, source, now| {
            source.handle_timeout(now);
            source.poll_timeout().expect("a timer is set") > now.instant
        });
        assert_eq!(is_idle, Some(true), "a timer is due again immediately");
    }
}

#[test]
fn canceled_migration_leaves_slots_on_source_and_no_keys_on_target() {
    let mut world = cluster(&[]);
    fill(&mut world, 50);
    migrate(&mut world);
    assert!(migrate(&mut world).starts_with("-ERR I am already migrating"));
    assert_eq!(world.cmd(SOURCE, "CLUSTER CANCELSLOTMIGRATIONS"), OK);
    world.advance_ms(15_000);
    assert_eq!(state(&mut world, SOURCE), "cancelled");
    assert!(owner_is(&mut world, SOURCE));
    assert_eq!(count(&mut world, TARGET), ":0\r\n");
    assert_eq!(begin(&mut world), OK);
    world.advance_ms(3000);
    assert!(owner_is(&mut world, TARGET));
}

#[test]
fn flushall_on_source_fails_migration() {
    let mut world = cluster_with(&[], "cluster-allow-replica-migration no\n");
    fill(&mut world, 50);
    migrate(&mut world);
    world.advance_ms(3);
    world.cmd(SOURCE, "FLUSHALL");
    world.advance_ms(15_000);
    assert_eq!(state(&mut world, SOURCE), "failed");
    assert_eq!(count(&mut world, TARGET), ":0\r\n");
}

#[test]
fn invalid_migration_requests_are_refused() {
    let mut world = cluster(&[A]);
    let (target, source, replica) = (id(TARGET), id(SOURCE), id(D));
    for (words, error) in [
        (
            format!("SLOTSRANGE 1 2 NODE {target}"),
            "Slots are not served by this node.",
        ),
        (
            format!("SLOTSRANGE 16000 15999 NODE {target}"),
            "Start slot number 16000 is greater than end slot number 15999.",
        ),
        (
            format!("SLOTSRANGE 16000 16384 NODE {target}"),
            "Invalid or out of range slot",
        ),
        (
            format!("SLOTSRANGE 16000 16001 NODE {source}"),
            "Slots are already served by this node.",
        ),
        (
            format!("SLOTSRANGE 16000 16001 NODE {replica}"),
            "Target node is not a primary.",
        ),
        (
            "SLOTSRANGE 16000 16001 NODE nobody".to_owned(),
            "Unknown node name: nobody",
        ),
        (
            format!("SLOTSRANGE 16000 16001 16001 16002 NODE {target}"),
            "Slot range 16001-16002 overlaps with previous range 16000-16001.",
        ),
        (
            format!("SLOTSRANGE 16000 NODE {target} x"),
            "Invalid or out of range slot",
        ),
        (format!("RANGE 16000 16001 NODE {target}"), "syntax error"),
    ] {
        let reply = world.cmd(SOURCE, &format!("CLUSTER MIGRATESLOTS {words}"));
        assert_eq!(reply, format!("-ERR {error}\r\n"), "{words}");
    }
    assert_eq!(world.cmd(SOURCE, "CLUSTER GETSLOTMIGRATIONS"), "*0\r\n");
}

#[test]
fn slotimport_from_earlier_release_is_refused_and_names_the_node_to_upgrade() {
    let mut world = cluster(&[]);
    let source = id(SOURCE);
    let begin = format!("CLUSTER SLOTIMPORT BEGIN x {source} {SLOT} {SLOT}");
    let reply = world.run(TARGET, &[&begin]);
    assert!(reply.starts_with("-ERR"), "{reply}");
    assert!(reply.contains(&format!("Upgrade node {source}")), "{reply}");
    let reply = world.run(TARGET, &["CLUSTER SLOTIMPORT COMMIT x"]);
    assert!(reply.contains("No such slot migration"), "{reply}");
    assert_eq!(world.cmd(TARGET, "CLUSTER GETSLOTMIGRATIONS"), "*0\r\n");
    assert_clean(&mut world, TARGET);
}

#[test]
fn migration_log_keeps_newest_exports_and_imports_up_to_max_len() {
    let mut world = cluster_with(&[], "cluster-slot-migration-log-max-len 2\n");
    let moves = [(16001, C, A), (16002, C, A), (16003, C, A), (100, A, C)];
    for (slot, from, to) in moves {
        let command = migrate_slot(slot, id(to));
        assert_eq!(world.run(from, &[&command]), OK);
        world.advance_ms(500);
    }
    for host in [A, C] {
        let listed = |world: &mut World| {
            let rows = world.run(host, &["CLUSTER GETSLOTMIGRATIONS"]);
            moves.map(|(slot, ..)| rows.contains(&format!("\n{slot}-{slot}\r")))
        };
        assert_eq!(listed(&mut world), [false, false, true, true]);
        for max in [0, 10] {
            let command = format!("CONFIG SET cluster-slot-migration-log-max-len {max}");
            assert_eq!(world.run(host, &[&command]), OK);
        }
        assert_eq!(listed(&mut world), [false; 4]);
    }
}
