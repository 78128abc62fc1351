//! The keys of an unfinished import are hidden, and never survive an interruption of the import.

use super::*;

const REPLICA: HostId = D;
const AOF: &str = "appendonly yes\nappendfsync always\n";
const COMMAND_AOF: &str = "appendonly yes\nappendfsync always\naof-use-rdb-preamble no\n";

/// Returns a cluster whose target has one key of its own, and copies of all keys in the slot.
fn cluster_with_copies(replicas_of: &[HostId], conf: &str) -> World {
    let mut world = filled(replicas_of, conf);
    assert_eq!(world.run(TARGET, &["SET {b}:own x"]), OK);
    hold_before_pause(&mut world);
    assert_eq!(count(&mut world, TARGET), format!(":{KEYS}\r\n"));
    world
}

/// Asserts that `target` has discarded the copies but not its own key, and that a key which the
/// source deletes now does not return in a second migration.
#[track_caller]
fn assert_discarded(world: &mut World, target: HostId) {
    assert_clean(world, target);
    assert_eq!(world.cmd(target, "GET {b}:own"), "$1\r\nx\r\n");
    assert_eq!(state(world, SOURCE), "failed");
    assert_eq!(world.run(SOURCE, &["DEL {a}:0"]), ":1\r\n");
    allow_pause(world);
    let retry = migrate_slot(SLOT, id(target));
    assert_eq!(world.run(SOURCE, &[&retry]), OK);
    world.advance_ms(500);
    assert_eq!(state(world, SOURCE), "success");
    assert_eq!(world.cmd(target, "EXISTS {a}:0 {a}:1"), ":1\r\n");
    assert_eq!(world.cmd(target, "DBSIZE"), format!(":{KEYS}\r\n"));
}

fn replace_target_by_its_replica(world: &mut World) {
    world.kill(TARGET);
    world.wait_for(10_000, |world| {
        world.is_primary(REPLICA) && world.is_healthy()
    });
    world.advance_ms(100);
}

#[test]
fn copies_are_discarded_after_manual_failover_of_target() {
    let mut world = cluster_with_copies(&[TARGET], "");
    assert_eq!(world.cmd(REPLICA, "CLUSTER FAILOVER"), OK);
    world.advance_ms(2000);
    assert!(world.follows(TARGET, REPLICA));
    for n in [REPLICA, TARGET] {
        assert_failed(&mut world, n, "A failover occurred during slot import");
    }
    assert_clean(&mut world, TARGET);
    assert_discarded(&mut world, REPLICA);
}

#[test]
fn copies_are_discarded_after_automatic_failover_of_target() {
    let mut world = cluster_with_copies(&[TARGET], "");
    assert_eq!(count(&mut world, REPLICA), format!(":{KEYS}\r\n"));
    replace_target_by_its_replica(&mut world);
    assert_discarded(&mut world, REPLICA);
}

/// Writes the target's files with `command` during the import, and restarts the target from them.
fn assert_restart_discards_copies(conf: &str, command: &str) {
    let mut world = cluster_with_copies(&[], conf);
    let reply = world.run(TARGET, &[command]);
    assert!(reply.starts_with('+'), "{reply}");
    world.advance_ms(500);
    // The second start finds the same RDB file, or an AOF that records the cleanup.
    for _ in 0..2 {
        world.reboot(TARGET);
        world.advance_ms(3000);
        assert_clean(&mut world, TARGET);
        assert_failed(&mut world, TARGET, "Process restarted");
    }
    assert_discarded(&mut world, TARGET);
}

#[test]
fn copies_are_discarded_after_restart_from_rdb() {
    assert_restart_discards_copies("", "SAVE");
}

#[test]
fn copies_are_discarded_after_restart_from_aof() {
    assert_restart_discards_copies(AOF, "PING");
}

#[test]
fn copies_are_discarded_after_restart_from_rewritten_aof() {
    for conf in [AOF, COMMAND_AOF] {
        assert_restart_discards_copies(conf, "BGREWRITEAOF");
    }
}

#[test]
fn copies_are_discarded_after_debug_loadaof() {
    for (conf, command) in [
        (AOF, "PING"),
        (AOF, "BGREWRITEAOF"),
        (COMMAND_AOF, "BGREWRITEAOF"),
    ] {
        let mut world = cluster_with_copies(&[TARGET], conf);
        world.run(TARGET, &[command]);
        world.advance_ms(500);
        assert_eq!(world.run(TARGET, &["DEBUG LOADAOF"]), OK);
        world.advance_ms(100);
        assert_failed(&mut world, TARGET, "Data was reloaded");
        assert_clean(&mut world, REPLICA);
        assert_discarded(&mut world, TARGET);
    }
}

#[test]
fn replica_discards_copies_when_target_reloads_an_older_rdb_file() {
    assert_reload_discards_copies("save \"\"\n");
}

#[test]
fn target_discards_copies_when_it_reloads_the_rdb_file_of_the_import() {
    assert_reload_discards_copies("");
}

fn assert_reload_discards_copies(conf: &str) {
    let mut world = cluster_with(&[TARGET], conf);
    // Use more keys than one step deletes.
    fill(&mut world, 5000);
    assert_eq!(world.run(TARGET, &["SAVE"]), OK);
    hold_before_pause(&mut world);
    assert_eq!(world.run(TARGET, &["DEBUG RELOAD NOSAVE"]), OK);
    world.advance_ms(100);
    for n in [TARGET, REPLICA] {
        assert_clean(&mut world, n);
        assert_failed(&mut world, n, "Data was reloaded");
    }
}

#[test]
fn copies_from_full_resync_are_hidden_and_discarded_after_promotion() {
    for mode in ["disabled", "on-empty-db", "swapdb"] {
        let mut world = cluster_with_copies(&[TARGET], &format!("repl-diskless-load {mode}\n"));
        world.kill(REPLICA);
        world.restart_empty(REPLICA);
        world.wait_for(10_000, |world| {
            world.is_fully_healthy() && world.replicas_caught_up()
        });
        assert_eq!(count(&mut world, REPLICA), format!(":{KEYS}\r\n"), "{mode}");
        assert_eq!(world.cmd(REPLICA, "DBSIZE"), ":1\r\n", "{mode}");
        replace_target_by_its_replica(&mut world);
        assert_discarded(&mut world, REPLICA);
    }
}

#[test]
fn copies_are_hidden_on_target_and_its_replica_until_takeover() {
    let mut world = cluster_with_copies(&[TARGET], "");
    assert_eq!(world.cmd(SOURCE, "EXPIRE {a}:0 1000"), ":1\r\n");
    world.advance_ms(10);
    let own = "$7\r\n{b}:own\r\n";
    for n in [TARGET, REPLICA] {
        assert_eq!(count(&mut world, n), format!(":{KEYS}\r\n"));
        assert_eq!(world.cmd(n, "DBSIZE"), ":1\r\n");
        assert_eq!(world.cmd(n, "KEYS *"), format!("*1\r\n{own}"));
        let scanned = world.cmd(n, "SCAN 0 COUNT 100000");
        assert_eq!(scanned, format!("*2\r\n$1\r\n0\r\n*1\r\n{own}"));
        for _ in 0..20 {
            assert_eq!(world.cmd(n, "RANDOMKEY"), own);
        }
        let info = world.cmd(n, "INFO keyspace");
        assert!(info.contains("db0:keys=1,expires=0,"), "{info}");
    }
    allow_pause(&mut world);
    assert_succeeds(&mut world);
    for n in [TARGET, REPLICA] {
        assert_eq!(world.cmd(n, "DBSIZE"), format!(":{}\r\n", KEYS + 1));
    }
}

#[test]
fn copies_cause_no_notifications_when_written_expired_or_discarded() {
    let mut world = filled(&[TARGET], "notify-keyspace-events EAn\n");
    assert_eq!(world.cmd(SOURCE, "SET {a}:brief x PX 500"), OK);
    let [on_source, on_target, on_replica] = [SOURCE, TARGET, REPLICA].map(|n| {
        let subscriber = world.client(n);
        assert!(world.ask(subscriber, "PSUBSCRIBE __key*").starts_with("*3"));
        subscriber
    });
    hold_before_pause(&mut world);
    assert_eq!(count(&mut world, TARGET), format!(":{}\r\n", KEYS + 1));
    assert_eq!(world.cmd(SOURCE, "LPUSH {a}:list x"), ":1\r\n");
    // While the source cannot delete the expired key, the target must not delete its copy.
    assert_eq!(world.cmd(SOURCE, "CLIENT PAUSE 1000 WRITE"), OK);
    world.advance_ms(900);
    assert_eq!(count(&mut world, TARGET), format!(":{}\r\n", KEYS + 2));
    world.advance_ms(1000);
    assert_eq!(count(&mut world, TARGET), format!(":{}\r\n", KEYS + 1));
    assert_eq!(world.cmd(SOURCE, "CLUSTER CANCELSLOTMIGRATIONS"), OK);
    world.advance_ms(100);
    assert_clean(&mut world, REPLICA);
    assert_eq!(world.read(on_source).matches(":expired").count(), 1);
    assert_eq!(world.read(on_target), "");
    assert_eq!(world.read(on_replica), "");
}
