//! The changes to a key that abort a transaction under `WATCH`.

use crate::support::net::Net;
use crate::support::{Rig, whole_cluster};

const DONE: &str = "*1\r\n+PONG\r\n";
const ABORTED: &str = "*-1\r\n";

fn exec(rig: &mut Rig, client: shoal_core::ClientId) -> String {
    rig.multi(client, &["PING"]);
    rig.ask(client, "EXEC")
}

/// Runs `setup`, watches `k`, runs `commands` on another client, and returns the reply to `EXEC`.
fn outcome(setup: &[&str], commands: &[&str]) -> String {
    let (mut rig, [client, other]) = Rig::standalone("enable-debug-command yes").with_clients();
    for command in setup {
        let answer = rig.ask(other, command);
        assert!(!answer.starts_with('-'), "{command}: {answer}");
    }
    rig.ask(client, "WATCH k");
    rig.ask_all(other, commands);
    exec(&mut rig, client)
}

#[test]
fn modifying_watched_key_aborts_exec() {
    for (setup, command) in [
        ("PING", "SET k 1"),
        ("SET k 1", "SET k 1"),
        ("SET k 1", "DEL k"),
        ("SET k 1", "UNLINK j k"),
        ("SET k 1", "EXPIRE k 100"),
        ("SET k 1 EX 100", "PERSIST k"),
        ("SET k 1", "APPEND k x"),
        ("SET k 1", "INCR k"),
        ("SET k 1", "GETDEL k"),
        ("SET k 1", "RENAME k j"),
        ("SET j 1", "RENAME j k"),
        ("SET j 1", "COPY j k"),
        ("SET k 1", "MOVE k 1"),
        ("HSET k a 1", "HSET k a 2"),
        ("HSET k a 1", "HDEL k a"),
        ("RPUSH k a", "LTRIM k 0 -1"),
        ("SET k 1", "FLUSHDB"),
        ("SET k 1", "FLUSHALL"),
        ("SET k 1", "SWAPDB 0 1"),
    ] {
        assert_eq!(outcome(&[setup], &[command]), ABORTED, "{command}");
    }
}

#[test]
fn commands_that_leave_watched_key_unchanged_do_not_abort_exec() {
    for (setup, command) in [
        ("SET k 1", "GET k"),
        ("SET k 1", "SET j 1"),
        ("SET k 1", "SETNX k 2"),
        ("SET k 1", "SET k 2 XX NX"),
        ("SET k 1", "HSET k a 1"),
        ("SET k 1", "DEL j"),
        ("SET j 1", "DEL k j"),
        ("SET j 1", "RENAMENX nosuch k"),
        ("SET k 1", "PERSIST k"),
        ("HSET k a 1", "HDEL k b"),
        ("SET k 1", "COPY k j"),
        ("SET k 1", "FLUSHDB wrong"),
        ("SET j 1", "FLUSHALL"),
        ("SET j 1", "SWAPDB 0 1"),
        ("SET k 1", "SWAPDB 2 3"),
        ("SET k 1", "TOUCH k"),
        ("SET k 1", "DUMP k"),
    ] {
        assert_eq!(outcome(&[setup], &[command]), DONE, "{command}");
    }
}

/// Consumer group changes are replicated but do not count as modifications. Otherwise a transaction
/// that watches an actively consumed stream would never succeed.
#[test]
fn consumer_group_commands_on_watched_stream_do_not_abort_exec() {
    let setup = [
        "XADD k 1-1 f v",
        "XADD k 2-1 f v",
        "XGROUP CREATE k g 0",
        "XREADGROUP GROUP g a COUNT 1 STREAMS k >",
    ];
    for command in [
        "XREADGROUP GROUP g a STREAMS k >",
        "XREADGROUP GROUP g new NOACK STREAMS k >",
        "XREADGROUP GROUP g a STREAMS k 0",
        "XACK k g 1-1",
        "XCLAIM k g b 0 1-1",
        "XAUTOCLAIM k g b 0 0",
        "XSETID k 9-9",
        "XGROUP CREATE k other 0",
        "XGROUP SETID k g 0",
        "XGROUP CREATECONSUMER k g b",
        "XGROUP DELCONSUMER k g a",
        "XGROUP DESTROY k g",
    ] {
        assert_eq!(outcome(&setup, &[command]), DONE, "{command}");
    }
    for command in ["XADD k 3-1 f v", "XDEL k 1-1", "XTRIM k MAXLEN 1"] {
        assert_eq!(outcome(&setup, &[command]), ABORTED, "{command}");
    }
    let made = ["XGROUP CREATE k g 0 MKSTREAM"];
    assert_eq!(outcome(&[], &made), ABORTED, "there was no such key");
}

#[test]
fn smove_to_watched_set_aborts_exec_only_if_member_is_new() {
    let sets = ["SADD j a b", "SADD k a"];
    assert_eq!(outcome(&sets, &["SMOVE j k a"]), DONE);
    assert_eq!(outcome(&sets, &["SMOVE j k b"]), ABORTED);
}

#[test]
fn watch_applies_only_to_selected_database() {
    assert_eq!(outcome(&[], &["SELECT 1", "SET k 1"]), DONE);
    assert_eq!(outcome(&["SELECT 1", "SET k 1"], &["MOVE k 0"]), ABORTED);
    assert_eq!(outcome(&["SET j 1"], &["COPY j k DB 1"]), DONE);
    let elsewhere = ["SELECT 1", "SET j 1"];
    assert_eq!(outcome(&elsewhere, &["COPY j k DB 0"]), ABORTED);
    assert_eq!(outcome(&["SELECT 1", "SET k 1"], &["SWAPDB 1 0"]), ABORTED);
}

#[test]
fn own_write_to_watched_key_aborts_exec() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.ask(client, "WATCH j k");
    rig.ask(client, "SET k 1");
    assert_eq!(exec(&mut rig, client), ABORTED);
    assert_eq!(
        exec(&mut rig, client),
        DONE,
        "only the first EXEC should abort"
    );
}

#[test]
fn unwatch_discard_and_exec_clear_watched_keys() {
    for forgets in [&["UNWATCH"][..], &["MULTI", "DISCARD"], &["MULTI", "EXEC"]] {
        let (mut rig, [client, other]) = Rig::standalone("").with_clients();
        rig.ask(client, "WATCH k");
        for command in forgets {
            rig.ask(client, command);
        }
        rig.ask(other, "SET k 1");
        assert_eq!(exec(&mut rig, client), DONE, "{forgets:?}");
        rig.ask(client, "WATCH k");
        rig.ask(other, "SET k 2");
        rig.ask(client, "UNWATCH");
        assert_eq!(exec(&mut rig, client), DONE);
    }
}

#[test]
fn write_aborts_exec_of_all_watching_clients() {
    let mut rig = Rig::standalone("");
    let clients: Vec<_> = (0..3).map(|_| rig.client()).collect();
    for client in &clients {
        rig.ask(*client, "WATCH a k b");
        rig.ask(*client, "WATCH k");
    }
    let other = rig.client();
    rig.ask(other, "SET k 1");
    for client in &clients {
        assert_eq!(exec(&mut rig, *client), ABORTED);
    }
}

#[test]
fn disconnect_clears_watched_keys() {
    let (mut rig, [client, other]) = Rig::standalone("").with_clients();
    rig.ask(client, "WATCH k");
    rig.disconnect(client);
    rig.expect(other, "SET k 1", "+OK\r\n");
    let next = rig.client();
    assert_eq!(exec(&mut rig, next), DONE);
}

#[test]
fn expiry_of_watched_key_aborts_exec() {
    for active in ["0", "1"] {
        let (mut rig, [client]) = Rig::standalone("enable-debug-command yes").with_clients();
        rig.ask(client, &format!("DEBUG SET-ACTIVE-EXPIRE {active}"));
        rig.ask(client, "SET k 1 PX 50");
        rig.ask(client, "WATCH k");
        rig.advance_ms(2000);
        assert_eq!(exec(&mut rig, client), ABORTED);
    }
    let (mut rig, [client, other]) = Rig::standalone("enable-debug-command yes").with_clients();
    rig.ask(client, "DEBUG SET-ACTIVE-EXPIRE 0");
    rig.ask(client, "SET k 1 PX 50");
    rig.ask(client, "WATCH k");
    rig.advance_ms(2000);
    // This read deletes the key through lazy expiry.
    rig.expect(other, "GET k", "$-1\r\n");
    assert_eq!(exec(&mut rig, client), ABORTED);
}

/// Runs `setup` and lets its keys expire without being deleted. Then watches `k`, runs `commands`
/// on another client, and returns the reply to `EXEC`.
fn outcome_with_expired_keys(setup: &[&str], commands: &[&str]) -> String {
    let (mut rig, [client, other]) = Rig::standalone("enable-debug-command yes").with_clients();
    rig.ask(other, "DEBUG SET-ACTIVE-EXPIRE 0");
    rig.ask_all(other, setup);
    rig.advance_ms(1000);
    rig.ask(client, "WATCH k");
    rig.ask_all(other, commands);
    exec(&mut rig, client)
}

#[test]
fn watch_treats_already_expired_key_as_missing() {
    let gone = "SET k 1 PX 10";
    for commands in [
        &[][..],
        &["DEL k"],
        &["GET k"],
        &["FLUSHALL"],
        &["FLUSHDB"],
        &["SWAPDB 0 1"],
    ] {
        assert_eq!(
            outcome_with_expired_keys(&[gone], commands),
            DONE,
            "{commands:?}"
        );
    }
    assert_eq!(outcome_with_expired_keys(&[gone], &["SET k 2"]), ABORTED);
    assert_eq!(
        outcome_with_expired_keys(&[gone, "SELECT 1", gone], &["SWAPDB 0 1"]),
        DONE
    );
    assert_eq!(
        outcome_with_expired_keys(&["SELECT 1", gone], &["SWAPDB 0 1"]),
        DONE
    );
    assert_eq!(
        outcome_with_expired_keys(&[gone, "SELECT 1", "SET k 2"], &["SWAPDB 0 1"]),
        ABORTED
    );
}

#[test]
fn creating_and_deleting_watched_key_aborts_exec() {
    assert_eq!(outcome(&[], &["SET k 1", "DEL k"]), ABORTED);
    assert_eq!(
        outcome(&[], &["MULTI", "SET k 1", "DEL k", "EXEC"]),
        ABORTED
    );
}

#[test]
fn losing_slot_of_watched_key_aborts_exec() {
    let (mut rig, [client, unaffected]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.ask(client, "SET foo 1");
    rig.ask(client, "WATCH foo");
    rig.ask(unaffected, "SET bar 1");
    rig.ask(unaffected, "WATCH bar");
    let slots: shoal_slots::SlotSet = [shoal_slots::Slot::of_key(b"foo")].into_iter().collect();
    rig.control(shoal_core::ToData::DropSlots(slots.into()));
    assert_eq!(exec(&mut rig, client), ABORTED);
    assert_eq!(exec(&mut rig, unaffected), DONE);
}

#[test]
fn resync_or_replicated_write_to_watched_key_aborts_exec() {
    let replica = Rig::standalone("");
    let mut net = Net::new(vec![Rig::standalone(""), replica]);
    net.ask(0, "SET new 1");
    let (watch_new, watch_other) = (net.rigs[1].client(), net.rigs[1].client());
    net.ask_as(1, watch_new, "WATCH new");
    net.ask_as(1, watch_other, "WATCH other");
    net.ask_as(1, watch_new, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(6000);
    assert_eq!(net.ask_as(1, watch_new, "GET new"), "$1\r\n1\r\n");
    assert_eq!(exec(&mut net.rigs[1], watch_new), ABORTED);
    assert_eq!(exec(&mut net.rigs[1], watch_other), DONE);
    // A write from the replication stream also aborts the transaction.
    net.ask_as(1, watch_other, "WATCH other");
    net.ask(0, "SET other 1");
    net.pump();
    assert_eq!(exec(&mut net.rigs[1], watch_other), ABORTED);
}
