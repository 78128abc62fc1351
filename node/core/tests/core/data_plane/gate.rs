//! Nothing changes the data, the role or the routing during a script, a transaction or a reload.

use shoal_core::{ClientId, DataEvent, MemoryDisk, PrimaryLinkInput, ToControl, ToData};
use shoal_slots::SlotSet;

use crate::support::net::Net;
use crate::support::{Rig, encode, split_cluster, whole_cluster};

/// Lua code that takes five time slices.
const LOOP: &str = "for _ = 1, 5e6 do end";
const ONE: &str = "$1\r\n1\r\n";

/// Sends a script that runs `before`, a long loop, and `after`.
fn long_script(rig: &mut Rig, client: ClientId, before: &str, after: &str) -> String {
    let script = format!("{before} {LOOP} {after}");
    rig.call(client, &[b"EVAL", script.as_bytes(), b"0"])
}

/// Starts a transaction. The command `LONG` stands for a long script that returns 0.
fn transaction(rig: &mut Rig, client: ClientId, commands: &[&str]) -> String {
    rig.ask(client, "MULTI");
    for command in commands {
        let reply = match *command {
            "LONG" => long_script(rig, client, "", "return 0"),
            _ => rig.ask(client, command),
        };
        assert_eq!(reply, "+QUEUED\r\n");
    }
    rig.ask(client, "EXEC")
}

/// Answers the pending `CLUSTER` subcommand with `OK`.
fn answer_cluster(rig: &mut Rig) {
    let ticket = rig
        .messages()
        .into_iter()
        .find_map(|message| match message {
            ToControl::Cluster(call) => Some(call.ticket()),
            _ => None,
        });
    let (ticket, reply) = (ticket.expect("a request"), b"+OK\r\n".to_vec());
    rig.control(ToData::AdminReply { ticket, reply });
}

fn lose_all_slots(rig: &mut Rig) {
    let all = whole_cluster().my_slots();
    rig.set_view(split_cluster(&SlotSet::default(), Some(&all)));
}

/// Returns the primary 0 with its replica 1.
fn replicated() -> Net {
    let mut net = Net::replicated("");
    assert_eq!(net.info(1, "master_link_status"), "up");
    net
}

#[test]
fn transaction_runs_to_its_end_after_its_client_disconnects() {
    let (mut rig, [client, other]) = Rig::standalone("").with_clients();
    transaction(&mut rig, client, &["INCR a", "LONG", "LONG", "INCR b"]);
    rig.disconnect(client);
    rig.advance_ms(50);
    rig.expect(other, "MGET a b", &format!("*2\r\n{ONE}{ONE}"));
    assert_eq!(rig.plane.clients(), 1);
}

#[test]
fn script_can_call_time_after_its_client_disconnects() {
    let (mut rig, [client, other]) = Rig::standalone("").with_clients();
    long_script(
        &mut rig,
        client,
        "",
        "redis.call('SET', 'n', #redis.call('TIME') - 1)",
    );
    rig.disconnect(client);
    rig.advance_ms(50);
    rig.expect(other, "GET n", ONE);
}

#[test]
fn blocked_client_is_not_served_within_a_transaction() {
    let (mut rig, [client, other]) = Rig::standalone("").with_clients();
    rig.block(other, "BLPOP q 0");
    transaction(&mut rig, client, &["LPUSH q 1", "LONG", "LPOP q"]);
    rig.advance_ms(50);
    rig.expect_output(client, &format!(":0\r\n{ONE}"));
    rig.expect_output(other, "");
}

#[test]
fn key_does_not_expire_within_a_transaction() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    transaction(&mut rig, client, &["SET k 1 PX 2", "CLUSTER INFO", "GET k"]);
    rig.advance_ms(500);
    answer_cluster(&mut rig);
    rig.expect_output(client, &format!("+OK\r\n{ONE}"));
    rig.expect(client, "GET k", "$-1\r\n");
}

#[test]
fn slot_map_and_other_clients_wait_for_a_transaction_with_a_query() {
    let (mut rig, [client, other]) = Rig::cluster(whole_cluster(), "").with_clients();
    transaction(&mut rig, client, &["INCR k", "CLUSTER INFO", "INCR k"]);
    rig.expect(other, "GET k", "");
    lose_all_slots(&mut rig);
    assert!(!rig.plane.view().my_slots().is_empty());
    answer_cluster(&mut rig);
    assert!(rig.read(other).starts_with("-MOVED "));
}

#[test]
fn split_transaction_does_not_write_to_a_slot_that_has_moved() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    transaction(&mut rig, client, &["CLUSTER BUMPEPOCH", "SET k 1"]);
    lose_all_slots(&mut rig);
    answer_cluster(&mut rig);
    assert!(rig.read(client).starts_with("+OK\r\n-MOVED "));
    assert_eq!(rig.plane.keyspace().total_keys(), 0);
}

#[test]
fn split_transaction_does_not_write_during_a_failover_pause() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    transaction(&mut rig, client, &["CLUSTER BUMPEPOCH", "INCR k"]);
    let until = rig.now.instant + core::time::Duration::from_secs(10);
    rig.control(ToData::PauseWrites { until });
    answer_cluster(&mut rig);
    rig.expect_output(client, "+OK\r\n");
    rig.control(ToData::ResumeWrites);
    rig.expect_output(client, ":1\r\n");
}

#[test]
fn message_from_a_long_script_waits_for_the_fsync_of_its_writes() {
    let rig = Rig::boot("appendonly yes\nappendfsync always", MemoryDisk::default());
    let (mut rig, [client, subscriber]) = rig.with_clients();
    rig.ask(subscriber, "SUBSCRIBE c");
    long_script(
        &mut rig,
        client,
        "redis.call('SET', 'k', 1) redis.call('PUBLISH', 'c', 1)",
        "",
    );
    rig.expect_output(subscriber, "");
    rig.advance_ms(50);
    assert!(rig.read(subscriber).ends_with(ONE));
}

#[test]
fn killed_script_does_not_begin_to_write() {
    let rig = Rig::cluster(whole_cluster(), "busy-reply-threshold 1");
    let (mut rig, [client, other]) = rig.with_clients();
    long_script(
        &mut rig,
        client,
        "redis.pcall('CLUSTER', 'INFO') redis.call('SET', 'a', 1)",
        "redis.call('SET', 'b', 1)",
    );
    rig.advance_ms(3);
    rig.expect(other, "SCRIPT KILL", "+OK\r\n");
    rig.advance_ms(50);
    assert!(rig.read(client).contains("Script killed"));
    rig.expect(other, "DBSIZE", ":0\r\n");
}

#[test]
fn command_that_is_allowed_during_a_slow_script_evicts_nothing() {
    let rig =
        Rig::standalone("busy-reply-threshold 1\nmaxmemory 4mb\nmaxmemory-policy allkeys-random");
    let (mut rig, [client, other]) = rig.with_clients();
    long_script(
        &mut rig,
        client,
        "redis.call('SETRANGE', 'k', 8e6, 1)",
        "return redis.call('EXISTS', 'k')",
    );
    rig.advance_ms(2);
    rig.expect(other, "UNWATCH", "+OK\r\n");
    rig.advance_ms(50);
    rig.expect_output(client, ":1\r\n");
}

#[test]
fn replica_applies_the_stream_only_after_its_script_even_if_the_link_closes() {
    let mut net = replicated();
    net.ask(0, "SET k 1");
    let reader = net.rigs[1].client();
    long_script(
        &mut net.rigs[1],
        reader,
        "",
        "return redis.call('GET', 'k')",
    );
    net.ask(0, "SET k 2");
    net.unreachable.push(0);
    net.cut(1);
    net.advance_ms(50);
    assert_eq!(net.rigs[1].read(reader), ONE);
    net.expect(1, "GET k", "$1\r\n2\r\n");
}

#[test]
fn replica_stops_reading_when_too_much_of_the_stream_waits_for_a_script() {
    let mut rig = replicated().rigs.remove(1);
    let reader = rig.client();
    long_script(&mut rig, reader, "", "");
    let write = encode(&format!("SET k {}", "x".repeat(1 << 20)));
    for _ in 0..16 {
        rig.primary_link(PrimaryLinkInput::Bytes(&write));
    }
    rig.drain();
    assert!(rig.has_event(|it| matches!(it, DataEvent::PausePrimaryLink(true))));
    rig.advance_ms(50);
    assert!(rig.has_event(|it| matches!(it, DataEvent::PausePrimaryLink(false))));
}

#[test]
fn transaction_that_writes_and_demotes_its_node_forces_a_full_resync() {
    let mut net = replicated();
    net.ask(1, "REPLICAOF NO ONE");
    for command in ["MULTI", "SET stray 1", "REPLICAOF 127.0.0.1 7001", "EXEC"] {
        net.ask(0, command);
    }
    net.advance_ms(3000);
    assert_eq!(net.info(0, "master_link_status"), "up");
    net.expect(0, "DBSIZE", ":0\r\n");
}

#[test]
fn write_during_the_save_of_debug_reload_is_not_lost() {
    let (mut rig, [client, other]) = Rig::standalone("enable-debug-command yes").with_clients();
    rig.disk_stalls = true;
    rig.expect(client, "DEBUG RELOAD", "");
    let early = rig.ask(other, "SET k 1");
    rig.resume_disk();
    rig.advance_ms(50);
    rig.expect_output(client, "+OK\r\n");
    assert_eq!(early + &rig.read(other), "+OK\r\n");
    rig.expect(other, "GET k", ONE);
}

/// Returns a node with 50 keys that take 50 ms to load, and its client.
fn slowly_loading(conf: &str) -> (Rig, ClientId) {
    let conf = format!("enable-debug-command yes\nkey-load-delay 1000\n{conf}");
    let (mut rig, [client]) = Rig::boot(&conf, MemoryDisk::default()).with_clients();
    for key in 0..50 {
        rig.ask(client, &format!("SET {key} 1"));
    }
    rig.advance_ms(200);
    (rig, client)
}

fn keys_after_restart(rig: Rig, conf: &str) -> usize {
    let mut rig = Rig::boot(conf, rig.disk);
    rig.advance_ms(200);
    rig.plane.keyspace().total_keys()
}

#[test]
fn shutdown_during_debug_reload_saves_the_whole_dataset() {
    let (mut rig, client) = slowly_loading("save 3600 1");
    let other = rig.client();
    rig.disk_stalls = true;
    rig.ask(client, "DEBUG RELOAD");
    rig.ask(other, "SHUTDOWN");
    rig.resume_disk();
    rig.advance_ms(500);
    assert!(rig.has_event(|it| matches!(it, DataEvent::Shutdown(_))));
    assert_eq!(keys_after_restart(rig, ""), 50);
}

#[test]
fn rewrite_that_is_queued_behind_debug_reload_has_the_whole_dataset() {
    let (mut rig, client) = slowly_loading("appendonly yes");
    let saver = rig.client();
    rig.disk_stalls = true;
    rig.ask(saver, "SAVE");
    rig.expect_prefix(client, "BGREWRITEAOF", "+");
    rig.ask(client, "DEBUG RELOAD");
    rig.resume_disk();
    rig.advance_ms(500);
    rig.expect_output(client, "+OK\r\n");
    assert_eq!(keys_after_restart(rig, "appendonly yes"), 50);
}

#[test]
fn debug_reload_is_refused_during_the_load_at_startup() {
    let (mut rig, client) = slowly_loading("");
    rig.ask(client, "SAVE");
    rig.advance_ms(50);
    let conf = "enable-debug-command yes\nkey-load-delay 1000000";
    let (mut rig, [client]) = Rig::boot(conf, rig.disk).with_clients();
    for command in ["DEBUG RELOAD", "DEBUG LOADAOF"] {
        rig.expect_prefix(client, command, "-ERR Cannot reload");
    }
}

/// Pipelines long scripts that take about 300 ms in all.
fn pipeline_long_scripts(rig: &mut Rig, client: ClientId) {
    for _ in 0..60 {
        long_script(rig, client, "", "return 0");
    }
}

#[test]
fn pipelined_long_scripts_let_other_clients_run_between_them() {
    let (mut rig, [client, other]) = Rig::standalone("").with_clients();
    pipeline_long_scripts(&mut rig, client);
    rig.expect(other, "PING", "");
    rig.advance_ms(10);
    rig.expect_output(other, "+PONG\r\n");
}

#[test]
fn keys_expire_between_pipelined_long_scripts() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.ask(client, "SET k 1 PX 1");
    pipeline_long_scripts(&mut rig, client);
    rig.advance_ms(150);
    assert!(rig.read(client).matches(":0").count() < 60);
    assert_eq!(rig.plane.keyspace().total_keys(), 0);
}

#[test]
fn migrate_does_not_time_out_during_a_transaction_of_another_client() {
    let (mut rig, [client, other]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.ask(client, "SET k 1");
    rig.expect(client, "MIGRATE 127.0.0.1 7001 k 0 100", "");
    transaction(&mut rig, other, &["CLUSTER INFO"]);
    rig.advance_ms(500);
    answer_cluster(&mut rig);
    rig.expect_output(client, "");
    rig.advance_ms(110);
    assert!(rig.read(client).starts_with("-IOERR"));
}

#[test]
fn script_in_a_transaction_evicts_nothing() {
    let rig = Rig::standalone("maxmemory 4mb\nmaxmemory-policy allkeys-random");
    let (mut rig, [client]) = rig.with_clients();
    transaction(
        &mut rig,
        client,
        &["SETRANGE k 8000000 1", "LONG", "EXISTS k"],
    );
    rig.advance_ms(50);
    rig.expect_output(client, ":0\r\n:1\r\n");
}
