//! The replies that a read lease exempts from commits and fsyncs.

use core::time::Duration;

use shoal_coordinator::SyncView;
use shoal_core::{ClientId, ControlPlane, DiskOperation, MemoryDisk, ToData};
use shoal_slots::Incarnation;

use crate::support::{Rig, START, bulk, config, node_id};

const OK: &str = "+OK\r\n";
const OPTIONS: &str = "cluster-enabled yes\nsave \"\"\nappendonly yes\nappendfsync always\n\
    sync-replication yes\nmin-sync-replicas 0\nsync-read-lease 1000\nrepl-diskless-sync no\n";

/// Returns a primary that has a lease and no replicas, so that commits wait only for its own disk,
/// which is fast. The keys `{t}a` and `{t}b` are 1.
fn primary(options: &str) -> (Rig, Box<SyncView>) {
    let options = format!("{OPTIONS}{options}");
    let mut control = ControlPlane::new(config(&options), None, 3, START).expect("no file");
    let mut rig = Rig::from_disk(&options, MemoryDisk::default());
    rig.disk_latency = Duration::from_micros(50);
    let (client, mut view) = (rig.client(), None);
    let add_voter = format!("CLUSTER ADDVOTER {}", control.my_id());
    let commands = [
        "SELECT 0",
        "CLUSTER ADDSLOTSRANGE 0 16383",
        &add_voter,
        "MSET {t}a 1 {t}b 1",
    ];
    for command in commands {
        let reply = rig.ask(client, command);
        for _ in 0..60 {
            for message in rig.messages() {
                control.handle_data(rig.now, message);
            }
            control.handle_timeout(rig.now);
            while let Some(save) = control.poll_save() {
                control.saved(rig.now, save.generation);
            }
            while let Some(message) = control.poll_to_data() {
                let parts = match message.clone() {
                    ToData::Topology(topology) => topology.into_messages().collect(),
                    other => vec![other],
                };
                for part in parts {
                    if let ToData::Sync(new) = part {
                        view = new;
                    }
                }
                rig.control(message);
            }
            rig.advance_ms(50);
        }
        assert_eq!(reply + &rig.read(client), OK, "{command}");
    }
    assert_eq!(rig.info(client, "sync_lease_state"), "held");
    (rig, view.expect("the record has the shard"))
}

/// Stalls the disk, and sends a write that waits for it.
fn begin_write(rig: &mut Rig, command: &str) -> ClientId {
    rig.disk_stalls = true;
    let writer = rig.client();
    rig.block(writer, command);
    writer
}

/// Sends a pipeline on a new connection, and returns the immediate replies.
fn immediate(rig: &mut Rig, commands: &str) -> String {
    let client = rig.client();
    rig.send(client, format!("{commands}\n").as_bytes())
}

#[test]
fn read_of_another_key_in_the_slot_waits_for_neither_commit_nor_fsync() {
    let (mut rig, _) = primary("");
    let writer = begin_write(&mut rig, "SET {t}a 2");
    for commands in [
        "GET {t}b",
        "MGET {t}c {t}b",
        "EVAL \"return redis.call('GET', '{t}b')\" 0",
        "WATCH {t}b\nMULTI\nGET {t}b\nEXEC",
        "HELLO 2\nSELECT 0\nCLIENT ORDERED ON\nGET {t}b",
    ] {
        let replies = immediate(&mut rig, commands);
        assert!(replies.ends_with(&bulk(1)), "{commands}: {replies}");
    }
    rig.expect_output(writer, "");
    rig.resume_disk();
    rig.expect_output(writer, OK);
}

#[test]
fn read_waits_for_a_write_to_any_key_that_it_can_see() {
    for (write, read) in [
        ("SET {t}a 2", "GET {t}a"),
        ("SET {t}a 2", "MGET {t}b {t}a"),
        ("SET {t}a 2", "SETNX {t}a 3"),
        ("SET {t}a 2", "EVAL return(redis.call('GET','{t}a')) 1 {t}b"),
        ("SET {t}c 2", "DBSIZE"),
        ("SET {t}c 2", "SCAN 0"),
        ("RENAME {t}a {t}c", "GET {t}c"),
        ("SORT {t}list ALPHA STORE {t}c", "LLEN {t}c"),
        ("EVAL redis.call('DEL','{t}a') 1 {t}b", "GET {t}a"),
        ("FLUSHALL", "GET {t}b"),
    ] {
        let (mut rig, [reader]) = primary("").0.with_clients();
        rig.expect(reader, "RPUSH {t}list a b", ":2\r\n");
        begin_write(&mut rig, write);
        assert_eq!(rig.ask(reader, read), "", "{write}, {read}");
        rig.resume_disk();
        let reply = rig.read(reader);
        assert!(reply.starts_with(['$', '*', ':']), "{read}: {reply}");
    }
}

#[test]
fn read_waits_for_the_deletion_of_its_expired_or_evicted_key() {
    for cause in [
        "PING",
        "CONFIG SET maxmemory-policy volatile-random maxmemory 1",
    ] {
        let (mut rig, [reader]) = primary("").0.with_clients();
        let ttl = if cause == "PING" { 100 } else { 100_000 };
        rig.expect(reader, &format!("PEXPIRE {{t}}a {ttl}"), ":1\r\n");
        rig.disk_stalls = true;
        immediate(&mut rig, cause);
        rig.advance_ms(300);
        rig.expect(reader, "GET {t}b", &bulk(1));
        rig.block(reader, "GET {t}a");
        rig.resume_disk();
        rig.expect_output(reader, "$-1\r\n");
    }
}

#[test]
fn pipeline_is_answered_up_to_the_first_reply_that_must_wait() {
    let (mut rig, _) = primary("");
    begin_write(&mut rig, "SET {t}c 2");
    for waiting in ["GET {t}c", "SET {t}d 1", "INFO keyspace"] {
        let commands = format!("GET {{t}}b\n{waiting}\nGET {{t}}b");
        assert_eq!(immediate(&mut rig, &commands), bulk(1), "{waiting}");
    }
}

#[test]
fn client_that_waits_for_no_commit_still_sees_no_unsynced_write() {
    let (mut rig, [reader]) = primary("").0.with_clients();
    rig.expect(reader, "CLIENT SYNC-REPLICATION OFF", OK);
    begin_write(&mut rig, "SET {t}a 2");
    rig.expect(reader, "GET {t}b", &bulk(1));
    rig.block(reader, "GET {t}a");
    rig.block(reader, "GET {t}b");
    rig.resume_disk();
    rig.expect_output(reader, &(bulk(2) + &bulk(1)));
}

#[test]
fn read_waits_for_the_fsync_of_a_write_that_was_committed_without_it() {
    let (mut rig, _) = primary("no-appendfsync-on-rewrite yes");
    begin_write(&mut rig, "SET {t}a 2");
    assert_eq!(immediate(&mut rig, "GET {t}a"), "");

    let (mut rig, _) = primary("appendfsync no");
    rig.disk_stalls = true;
    assert_eq!(immediate(&mut rig, "SET {t}a 2"), OK);
    immediate(&mut rig, "CONFIG SET appendfsync always");
    assert_eq!(immediate(&mut rig, "GET {t}a"), "");
}

#[test]
fn sort_waits_for_a_write_to_a_key_that_its_pattern_matches() {
    for read in ["SORT_RO {t}list BY {t}*", "SORT {t}list ALPHA GET {t}*"] {
        let (mut rig, [reader]) = primary("").0.with_clients();
        rig.expect(reader, "RPUSH {t}list a b", ":2\r\n");
        begin_write(&mut rig, "SET {t}a 2");
        rig.block(reader, read);
        rig.resume_disk();
        assert!(rig.read(reader).starts_with("*2"), "{read}");
    }
}

#[test]
fn command_about_the_node_waits_for_the_fsync() {
    let (mut rig, _) = primary("");
    begin_write(&mut rig, "SET {t}c 2");
    assert_eq!(immediate(&mut rig, "INFO keyspace"), "");
}

#[test]
fn reply_after_a_silent_write_waits_for_its_fsync() {
    let (mut rig, _) = primary("");
    rig.disk_stalls = true;
    for commands in [
        "CLIENT REPLY OFF\nSET {t}a 2\nCLIENT REPLY ON",
        "CLIENT REPLY OFF\nMULTI\nSET {t}a 3\nEXEC\nCLIENT REPLY ON",
        "CLIENT REPLY SKIP\nSET {t}a 4\nGET {t}b",
    ] {
        assert_eq!(immediate(&mut rig, commands), "", "{commands}");
    }
}

#[test]
fn hung_disk_ends_the_lease() {
    let (mut rig, _) = primary("");
    begin_write(&mut rig, "SET {t}a 2");
    rig.advance_ms(900);
    assert_eq!(immediate(&mut rig, "GET {t}b"), "");
}

#[test]
fn replica_receives_a_write_during_the_fsync_of_its_primary() {
    let (mut rig, mut view) = primary("");
    let (shard, id, incarnation) = (view.shard.as_mut().unwrap(), node_id(b'b'), Incarnation(7));
    shard.members.insert(id, incarnation);
    let identity = format!(
        "REPLCONF set-cluster-node-id {id} epoch {} incarnation {incarnation} capa sync-replica",
        shard.epoch
    );
    rig.control(ToData::Sync(Some(view)));
    let replica = rig.client();
    rig.expect(replica, &identity, OK);
    rig.ask_and_run(replica, "PSYNC ? -1");
    rig.read(replica);

    begin_write(&mut rig, "SET {t}a overlap");
    let mut queued = rig.disk_queue.iter();
    assert!(queued.any(|it| matches!(it.operation, DiskOperation::Sync { .. })));
    assert!(rig.read(replica).contains("overlap"));
}
