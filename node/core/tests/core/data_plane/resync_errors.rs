//! A replica that receives an unreadable RDB or a command that it cannot apply. The test acts as
//! the primary.
//!
//! The replica must keep its data until it has a valid replacement, report the cause, and never
//! treat incomplete data as a copy of the primary's.

use core::time::Duration;

use bytes::Bytes;
use shoal_core::{ClientId, DataEvent, MemoryDisk, PrimaryLinkInput, PrimaryLinkStatus, ToControl};
use shoal_rdb::{Writer, WriterConfig};

use crate::support::files::{aof_text, disk_with, fatal, info};
use crate::support::{Rig, assert_contains, encode, node, node_id};

const ID: &str = "0123456789abcdef0123456789abcdef01234567";

fn snapshot(keys: &[(&str, &[u8])]) -> Vec<u8> {
    let mut writer = Writer::new(WriterConfig::default());
    writer.select_db(0);
    for (key, value) in keys {
        writer.string(&Default::default(), key.as_bytes(), value);
    }
    writer.finish()
}

/// Returns incompressible bytes.
fn noise(len: usize) -> Vec<u8> {
    let mut state = 1u64;
    let next = |_| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        state.to_be_bytes()[0]
    };
    (0..len).map(next).collect()
}

fn connect_requested(rig: &mut Rig) -> bool {
    let is_connect = |event: &DataEvent| matches!(event, DataEvent::ConnectPrimary { .. });
    let connect_requested = rig.has_event(is_connect);
    rig.events.clear();
    connect_requested
}

fn receive(rig: &mut Rig, bytes: &[u8]) {
    let input = PrimaryLinkInput::Bytes(bytes);
    rig.primary_link(input);
    rig.drain();
}

/// Completes the replication handshake as the primary, and announces an RDB of `len` bytes.
fn begin_full_resync(rig: &mut Rig, len: usize) {
    assert!(connect_requested(rig));
    let connected = PrimaryLinkInput::Connected;
    rig.primary_link(connected);
    receive(rig, b"+PONG\r\n");
    let sent = rig.events.iter().filter_map(|event| match event {
        DataEvent::PrimaryLinkWrite(bytes) => Some(&bytes[..]),
        _ => None,
    });
    let sent = sent.collect::<Vec<_>>().concat();
    let options = sent.windows(8).filter(|word| word == b"REPLCONF").count();
    receive(rig, &b"+OK\r\n".repeat(options));
    let sync = format!("+FULLRESYNC {ID} 7\r\n${len}\r\n");
    receive(rig, sync.as_bytes());
}

fn full_resync(rig: &mut Rig, payload: &[u8]) {
    begin_full_resync(rig, payload.len());
    for piece in payload.chunks(50_000) {
        receive(rig, piece);
    }
}

/// Returns a server that has saved one key and one function and then received `REPLICAOF`.
fn replica(text: &str) -> (Rig, ClientId) {
    let (mut rig, [client]) = Rig::standalone(&format!("save 3600 1\n{text}")).with_clients();
    let library = "#!lua name=lib\nredis.register_function{\
         function_name='f', callback=function() return 7 end, flags={'no-writes'}}";
    rig.call(client, &[b"FUNCTION", b"LOAD", library.as_bytes()]);
    rig.ask(client, "SET own 1");
    rig.ask_and_run(client, "SAVE");
    rig.read(client);
    rig.expect(client, "REPLICAOF 127.0.0.1 7000", "+OK\r\n");
    (rig, client)
}

/// The replica also keeps its RDB file and its replication ID.
#[test]
fn replica_keeps_its_data_when_full_resync_delivers_a_corrupt_rdb() {
    let long = noise(2 << 20);
    let valid = snapshot(&[("key", b"value"), ("long", &long)]);
    let mut wrong_sum = valid.clone();
    let last = wrong_sum.len() - 1;
    wrong_sum[last] ^= 1;
    // Append an unknown value type after the first 2 MiB.
    let mut unknown = valid[..valid.len() - 9].to_vec();
    unknown.extend_from_slice(b"\xc8\x01k\x01v\xff\0\0\0\0\0\0\0\0");
    let mut database = valid[..valid.len() - 9].to_vec();
    database.extend_from_slice(b"\xfe\x1f\x00\x01k\x01v\xff\0\0\0\0\0\0\0\0");
    let payloads: [(&[u8], &str); 8] = [
        (
            b"REDIS0099\xfe\0\0\x01k\x01v\xff\0\0\0\0\0\0\0\0",
            "RDB format version 99",
        ),
        (
            b"VALKEY099\xfe\0\0\x01k\x01v\xff\0\0\0\0\0\0\0\0",
            "RDB format version 99",
        ),
        (b"HTTP/1.1 400 Bad Request", "Wrong signature"),
        (b"", "Unexpected EOF"),
        (&valid[..40], "Unexpected EOF"),
        (&wrong_sum, "CRC error"),
        (&unknown, "200"),
        (&database, "database 31"),
    ];
    for load in ["disabled", "on-empty-db", "swapdb"] {
        for (payload, why) in payloads {
            let (mut rig, client) = replica(&format!("repl-diskless-load {load}"));
            let replid = info(&mut rig, "master_replid");
            let file = rig.disk.file("dump.rdb").unwrap().to_vec();
            full_resync(&mut rig, payload);
            rig.run_pending();
            let reason = info(&mut rig, "master_link_down_reason");
            assert!(reason.contains(why), "{load}: {reason}");
            assert_eq!(info(&mut rig, "master_replid"), replid, "{load} {why}");
            assert_eq!(rig.disk.file("dump.rdb").unwrap(), file, "{load} {why}");
            assert_eq!(rig.disk.names().count(), 1, "{load} {why}");
            assert_eq!(rig.ask(client, "GET own"), "$1\r\n1\r\n", "{load} {why}");
            assert_eq!(rig.ask(client, "FCALL f 0"), ":7\r\n", "{load} {why}");
            // A later resync with a valid RDB succeeds.
            rig.advance(Duration::from_secs(1));
            full_resync(&mut rig, &valid);
            rig.run_pending();
            assert_eq!(
                rig.ask(client, "GET key"),
                "$5\r\nvalue\r\n",
                "{load} {why}"
            );
            assert_eq!(info(&mut rig, "master_replid"), ID);
            assert_eq!(info(&mut rig, "master_link_down_reason"), "");
        }
    }
}

/// A primary closes the link if the replica's RDB version cannot represent one of its values.
#[test]
fn replica_reports_in_info_that_its_link_was_closed_during_a_full_resync() {
    let (mut rig, _) = replica("");
    begin_full_resync(&mut rig, 100);
    let closed = PrimaryLinkInput::Closed;
    rig.primary_link(closed);
    let reason = info(&mut rig, "master_link_down_reason");
    assert_contains(&reason, "was closed during the full resync");
}

#[test]
fn replica_doubles_its_reconnect_delay_after_each_corrupt_rdb() {
    let (mut rig, _) = replica("");
    let mut pauses = Vec::new();
    for _ in 0..5 {
        full_resync(&mut rig, b"REDIS0099\xff\0\0\0\0\0\0\0\0");
        let began = rig.now.instant;
        while !rig.has_event(|it| matches!(it, DataEvent::ConnectPrimary { .. })) {
            rig.advance_ms(100);
        }
        pauses.push(rig.now.instant.since(began).as_secs());
    }
    assert_eq!(pauses, [1, 2, 4, 8, 16]);
}

#[test]
fn replica_keeps_serving_reads_throughout_a_full_resync_with_a_small_rdb() {
    for load in ["disabled", "on-empty-db", "swapdb"] {
        let (mut rig, client) = replica(&format!("repl-diskless-load {load}"));
        let payload = snapshot(&[("own", b"2"), ("long", &noise(500_000))]);
        begin_full_resync(&mut rig, payload.len());
        let mut answers = Vec::new();
        for piece in payload.chunks(1000) {
            let input = PrimaryLinkInput::Bytes(piece);
            rig.primary_link(input);
            answers.push(rig.ask(client, "GET own"));
        }
        rig.disk_stalls = true;
        while rig.disk_step() {
            answers.push(rig.ask(client, "GET own"));
        }
        answers.push(rig.ask(client, "GET own"));
        answers.dedup();
        assert_eq!(answers, ["$1\r\n1\r\n", "$1\r\n2\r\n"], "{load}");
        assert!(rig.logged("MASTER <-> REPLICA sync: Finished with success"));
        let saved = rig.disk.file("dump.rdb").unwrap();
        assert_eq!(
            saved == payload,
            load == "disabled" || load == "on-empty-db"
        );
    }
}

/// Returns a replication stream with a `SET` option that this server does not support.
fn unknown_command() -> Vec<u8> {
    let mut stream = Vec::new();
    for command in [
        "SELECT 0",
        "SET before 1",
        "SET own 2 IFNEWER 1",
        "SET after 1",
    ] {
        stream.extend(encode(command));
    }
    stream
}

#[test]
fn replica_disconnects_and_fully_resyncs_when_a_replicated_command_fails() {
    let (mut rig, client) = replica("hide-user-data-from-log no");
    full_resync(&mut rig, &snapshot(&[("own", b"1")]));
    receive(&mut rig, &unknown_command());
    assert_eq!(info(&mut rig, "master_link_status"), "down");
    let reason = info(&mut rig, "master_link_down_reason");
    assert_contains(&reason, "'SET' cannot be applied: ERR syntax error");
    let expected = "*3\r\n$1\r\n1\r\n$1\r\n1\r\n$-1\r\n";
    rig.expect(client, "MGET before own after", expected);
    // The replica's data has diverged, so it must drop the primary's replication ID. Otherwise it
    // could continue with a partial resync.
    assert_ne!(info(&mut rig, "master_replid"), ID);
    rig.advance(Duration::from_secs(1));
    full_resync(&mut rig, &snapshot(&[("own", b"3")]));
    rig.run_pending();
    rig.expect(client, "GET own", "$1\r\n3\r\n");
    assert_eq!(info(&mut rig, "master_link_status"), "up");
}

#[test]
fn replica_accepts_syncslots_commands_from_primary() {
    let (mut rig, client) = replica("");
    full_resync(&mut rig, &snapshot(&[("own", b"1")]));
    for command in [
        "CLUSTER SYNCSLOTS ESTABLISH SOURCE id NAME name SLOTSRANGE 1 2",
        "SELECT 0",
        "SET came 1",
        "CLUSTER SYNCSLOTS FINISH STATE FAILED NAME name MESSAGE x",
        "UNLINK came",
    ] {
        receive(&mut rig, &encode(command));
    }
    assert_eq!(info(&mut rig, "master_link_status"), "up");
    rig.expect(client, "DBSIZE", ":1\r\n");
}

#[test]
fn replica_stays_connected_if_it_is_configured_to_ignore_errors_in_replicated_commands() {
    let (mut rig, client) = replica("propagation-error-behavior ignore");
    full_resync(&mut rig, &snapshot(&[("own", b"1")]));
    receive(&mut rig, &unknown_command());
    assert_eq!(info(&mut rig, "master_link_status"), "up");
    rig.expect(client, "GET after", "$1\r\n1\r\n");
    assert!(rig.logged("== CRITICAL == This replica is sending an error to its master"));
}

/// Local writes on a writable replica may conflict with the stream, so errors are expected.
#[test]
fn failing_replicated_command_disconnects_a_read_only_replica_but_not_a_writable_one() {
    for (text, up) in [
        ("replica-read-only yes", "down"),
        ("replica-read-only no", "up"),
    ] {
        let (mut rig, client) = replica(text);
        full_resync(&mut rig, &snapshot(&[("own", b"1")]));
        if up == "up" {
            rig.ask(client, "DEL own");
            rig.ask(client, "RPUSH own x");
        }
        receive(&mut rig, &encode("LPUSH own y"));
        receive(&mut rig, &encode("INCR own"));
        assert_eq!(info(&mut rig, "master_link_status"), up);
    }
}

#[test]
fn replica_reports_its_data_as_invalid_after_a_replicated_command_fails() {
    let mut view = shoal_slots::ClusterView::builder(node(0));
    view.state(shoal_slots::ClusterState::Ok);
    let mut rig = Rig::cluster(view.build(), "");
    rig.become_replica_of(node_id(b'b'), "127.0.0.1", 7000);
    full_resync(&mut rig, &snapshot(&[("own", b"1")]));
    receive(&mut rig, &unknown_command());
    let links = rig
        .messages()
        .into_iter()
        .filter_map(|message| match message {
            ToControl::Replication(status) => Some(status.link),
            _ => None,
        });
    let last = links.last().unwrap();
    assert!(
        matches!(
            last,
            PrimaryLinkStatus::Down {
                has_data: false,
                ..
            }
        ),
        "{last:?}"
    );
}

/// An RDB file with an array, a type added in Redis 8.8, and a string.
const RDB_WITH_UNKNOWN_TYPE: &[u8] = b"REDIS0014\xfa\x09redis-ver\x058.8.0\xfe\0\x1c\x03arr\x01\0\0\0\x01a\0\x01k\x01v\xff\0\0\0\0\0\0\0\0";

#[test]
fn unknown_rdb_type_fails_resync_unless_rdb_skip_unknown_is_set() {
    let what = "unsupported value type: Redis 8 array (written by Redis 8.8.0)";
    let (mut rig, _) = replica("hide-user-data-from-log no");
    full_resync(&mut rig, RDB_WITH_UNKNOWN_TYPE);
    let reason = info(&mut rig, "master_link_down_reason");
    assert_contains(&reason, "'arr'");
    assert_contains(&reason, what);

    let mut view = shoal_slots::ClusterView::builder(node(0));
    view.state(shoal_slots::ClusterState::Ok);
    let mut rig = Rig::cluster(
        view.build(),
        "rdb-skip-unknown yes\nhide-user-data-from-log no",
    );
    rig.become_replica_of(node_id(b'b'), "127.0.0.1", 7000);
    full_resync(&mut rig, RDB_WITH_UNKNOWN_TYPE);
    rig.run_pending();
    assert_eq!(info(&mut rig, "master_link_status"), "up");
    assert_eq!(info(&mut rig, "rdb_last_load_keys_loaded"), "1");
    assert_eq!(info(&mut rig, "rdb_last_load_keys_left_out"), "1");
    assert!(rig.logged(&format!("Skipped key 'arr' in DB 0: {what}")));
    // Incomplete data must not be used for a partial resync or a failover.
    assert_ne!(info(&mut rig, "master_replid"), ID);
    let links = rig.messages().into_iter().filter_map(|it| match it {
        ToControl::Replication(status) => Some(status.link),
        _ => None,
    });
    let last = links.last().unwrap();
    let has_no_data = matches!(
        last,
        PrimaryLinkStatus::Down {
            has_data: false,
            ..
        }
    );
    assert!(has_no_data, "{last:?}");
}

/// Redis Stack writes the auxiliary data of its search module even without an index.
#[test]
fn error_about_auxiliary_module_data_names_the_option_that_skips_it() {
    let file = b"REDIS0011\xf7\x81\x45\xe2\x52\x38\xdf\x91\x2c\x00\x02\x01\x00\
                 \xfe\0\0\x01k\x01v\xff\0\0\0\0\0\0\0\0";
    let remedy = "Set 'rdb-skip-unknown yes'";
    for (text, path) in [("", "dump.rdb"), ("appendonly yes", "appendonly.aof")] {
        let rig = Rig::boot(text, disk_with(path, file));
        assert!(fatal(&rig) && rig.logged(remedy), "{:?}", rig.log);
    }
    let (mut rig, _) = replica("");
    full_resync(&mut rig, file);
    assert_contains(&info(&mut rig, "master_link_down_reason"), remedy);

    let rig = Rig::boot("rdb-skip-unknown yes", disk_with("dump.rdb", file));
    let (mut rig, [client]) = rig.with_clients();
    rig.expect(client, "EXISTS k", ":1\r\n");
}

/// Runs with `repl-diskless-load flush-before-load`.
#[test]
fn replica_returns_loading_error_until_it_has_received_the_whole_rdb() {
    let (mut rig, client) = replica("repl-diskless-load flush-before-load");
    let payload = snapshot(&[("key", b"value"), ("long", &noise(2 << 20))]);
    let (most, rest) = payload.split_at(payload.len() - 9);
    begin_full_resync(&mut rig, payload.len());
    for piece in most.chunks(50_000) {
        receive(&mut rig, piece);
    }
    rig.expect_prefix(client, "GET own", "-LOADING");
    receive(&mut rig, rest);
    rig.expect(client, "MGET own key", "*2\r\n$-1\r\n$5\r\nvalue\r\n");
}

#[test]
fn failed_command_in_aof_is_logged_and_skipped() {
    let disk = disk_with("appendonly.aof", &unknown_command());
    let (mut rig, [client]) = Rig::boot("appendonly yes\nsave \"\"", disk).with_clients();
    rig.expect(client, "GET after", "$1\r\n1\r\n");
    assert!(rig.logged("'ERR *redacted*' after processing the command 'SET' at offset"));
    assert!(rig.logged("1 commands in the append only file could not be executed"));
}

#[test]
fn aof_with_out_of_range_database_is_fatal() {
    let mut disk = MemoryDisk::default();
    let log = ["SELECT 0", "SET a 1", "SELECT 9", "SET a 2"].map(encode);
    disk.put("appendonly.aof", &log.concat());
    let rig = Rig::boot("appendonly yes\nsave \"\"\ndatabases 5", disk);
    assert!(fatal(&rig));
    assert!(rig.logged("selects database 9"));
}

#[test]
fn startup_warns_if_appendonly_setting_leaves_a_nonempty_data_file_unloaded() {
    let saved = Bytes::from(snapshot(&[("a", b"1")]));
    let log = encode("SET a 1");
    let empty = snapshot(&[]);
    for (text, name, file, warning) in [
        (
            "appendonly yes",
            "dump.rdb",
            &saved[..],
            "dump.rdb was not loaded: with 'appendonly yes'",
        ),
        (
            "appendonly no",
            "appendonly.aof",
            &log,
            "appendonly.aof was not loaded, because of 'appendonly no'",
        ),
        ("appendonly yes", "dump.rdb", &empty, ""),
        ("appendonly no", "dump.rdb", &saved, ""),
    ] {
        // Without any AOF files, a node loads its RDB file.
        let mut disk = match text {
            "appendonly yes" => Rig::boot(text, Default::default()).disk,
            _ => Default::default(),
        };
        disk.put(name, file);
        let rig = Rig::boot(text, disk);
        let warned = rig.logged("and this node is empty. To load the file");
        assert_eq!(warned, !warning.is_empty(), "{text} {name}");
        assert!(
            warning.is_empty() || rig.logged(warning),
            "{text} {name}: {:?}",
            rig.log
        );
    }
}

#[test]
fn info_names_the_disk_until_a_full_resync_can_be_stored() {
    let (mut rig, _) = replica("repl-diskless-load disabled");
    for is_full in [true, false] {
        rig.disk_is_full = is_full;
        full_resync(&mut rig, &snapshot(&[("key", b"value")]));
        rig.run_pending();
        for _ in 0..30 {
            rig.advance_ms(100);
        }
        assert_eq!(
            info(&mut rig, "limits_acting_ms").contains("disk="),
            is_full
        );
    }
}

#[test]
fn aof_of_a_replica_ends_with_a_position_although_writes_arrive_during_its_shutdown() {
    let text = "appendonly yes\nsave \"\"\nreplicaof 10.0.0.1 6379";
    let (mut rig, [client]) = Rig::boot(text, MemoryDisk::default()).with_clients();
    full_resync(&mut rig, &snapshot(&[("key", b"value")]));
    rig.advance_ms(1000);
    receive(&mut rig, &encode("INCR n"));
    rig.disk_stalls = true;
    rig.ask(client, "SHUTDOWN NOW");
    receive(&mut rig, &encode("INCR last"));
    rig.resume_disk();
    let text = aof_text(&rig, "2.incr.aof");
    let (_, end) = text.split_once("last\r\n").expect("the write is stored");
    assert_eq!(end.matches("#REPL:").count(), 2, "{end}");
}
