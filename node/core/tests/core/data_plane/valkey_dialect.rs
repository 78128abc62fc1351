//! A replica or an AOF with writes for which Valkey has its own rules. The test acts as the
//! primary.

use shoal_core::{ClientId, DataEvent, DataPlane, Extensions, MemoryDisk, PrimaryLinkInput};
use shoal_core::{ToControl, ToData};
use shoal_keyspace::Args;
use shoal_keyspace::extension::{Call, Error};
use shoal_rdb::{Writer, WriterConfig};

use crate::support::files::{aof_path, disk_with, info};
use crate::support::{Rig, START, assert_contains, config, encode, node_id, whole_cluster};

const ID: &str = "0123456789abcdef0123456789abcdef01234567";
const OTHER_ID: &str = "fedcba9876543210fedcba9876543210fedcba98";
const REPLICA: &str = "replicaof 127.0.0.1 7000\n";
const WARNING: &str = "Data may differ from that in Valkey";
const REFUSAL: &str = "shoal import --follow";
const AMBIGUOUS: &str = "DOC.SET k ambiguous";

fn set(call: &mut Call<'_>) -> Result<(), Error> {
    match call.arg(2) {
        b"invalid" => Err(Error::new("expected value")),
        b"huge" => (call.room().check_growth(0, 1 << 30)).map_err(|_| Error::new("too large")),
        _ => Ok(()),
    }
}

fn check(args: Args<'_>, has_ttl: &dyn Fn(&[u8]) -> bool) -> Option<bool> {
    let key = args.get(1).filter(|_| args.first() == Some(b"DOC.SET"))?;
    Some(args.get(2) == Some(b"ambiguous") || has_ttl(key))
}

shoal_keyspace::extension! {
    static DOCUMENTS { name: "doc", version: 1, category: "doc", types: [], __valkey: check }
    /// Fails for the value `invalid` or without room for `huge`, and otherwise does nothing.
    fn set "DOC.SET key value" { flags: "write", keys: "RW update" }
}

fn boot(text: &str, disk: MemoryDisk) -> (Rig, ClientId) {
    let extensions = Extensions::new([&DOCUMENTS]).expect("no conflict");
    let mut rig = Rig::standalone("");
    rig.plane = DataPlane::from_disk_with_extensions(config(text), extensions, 1, START);
    rig.disk = disk;
    rig.run_pending();
    let client = rig.client();
    (rig, client)
}

/// Returns an empty snapshot with the AUX field `version`.
fn snapshot(version: &str) -> Vec<u8> {
    let mut writer = Writer::new(WriterConfig::default());
    writer.aux(version.as_bytes(), b"8.0.1");
    writer.finish()
}

fn receive(rig: &mut Rig, bytes: &[u8]) {
    rig.primary_link(PrimaryLinkInput::Bytes(bytes));
    rig.drain();
}

fn replay(rig: &mut Rig, command: &str) {
    receive(rig, &encode(command));
}

/// Answers the handshake up to `PSYNC`, and returns all that the replica has sent.
fn handshake(rig: &mut Rig) -> String {
    let sent = |rig: &Rig| -> String {
        let parts = rig.events.iter().filter_map(|event| match event {
            DataEvent::PrimaryLinkWrite(bytes) => Some(String::from_utf8_lossy(bytes)),
            _ => None,
        });
        parts.collect()
    };
    rig.advance_ms(1100);
    rig.events.clear();
    rig.primary_link(PrimaryLinkInput::Connected);
    receive(rig, b"+PONG\r\n");
    let options = sent(rig).matches("REPLCONF").count();
    receive(rig, &b"+OK\r\n".repeat(options));
    sent(rig)
}

fn send_snapshot(rig: &mut Rig, snapshot: &[u8]) {
    let header = format!("+FULLRESYNC {ID} 7\r\n${}\r\n", snapshot.len());
    receive(rig, &[header.as_bytes(), snapshot].concat());
    rig.advance_ms(500);
    assert_eq!(info(rig, "master_link_status"), "up", "{:?}", rig.log);
}

fn replica_with(text: &str, snapshot: &[u8]) -> (Rig, ClientId) {
    let (mut rig, client) = boot(&format!("{REPLICA}{text}"), MemoryDisk::default());
    handshake(&mut rig);
    send_snapshot(&mut rig, snapshot);
    (rig, client)
}

fn replica_of_valkey(text: &str) -> (Rig, ClientId) {
    replica_with(text, &snapshot("valkey-ver"))
}

/// Grants a partial resync under the replication ID `id`.
fn resume(rig: &mut Rig, id: &str) {
    rig.primary_link(PrimaryLinkInput::Closed);
    assert!(!handshake(rig).contains('?'));
    receive(rig, format!("+CONTINUE {id}\r\n").as_bytes());
    assert_eq!(info(rig, "master_link_status"), "up");
}

fn may_differ(rig: &mut Rig) -> bool {
    info(rig, "data_may_differ") == "1"
}

#[test]
fn replica_of_valkey_is_exact_until_its_first_ambiguous_write() {
    for command in [AMBIGUOUS, "DOC.SET volatile 1"] {
        let (mut rig, _) = replica_of_valkey("");
        replay(&mut rig, "SET volatile 1 PXAT 99999999999999");
        replay(&mut rig, "DOC.SET k 1");
        assert!(!may_differ(&mut rig) && !rig.logged(WARNING));
        replay(&mut rig, command);
        replay(&mut rig, command);
        assert!(may_differ(&mut rig), "{command}");
        assert_eq!(rig.count_logged(WARNING), 1, "{command}");
    }
}

#[test]
fn promotion_is_refused_if_the_ambiguous_write_still_waits_for_memory() {
    for promotion in ["REPLICAOF NO ONE", &format!("PSYNC {ID} 8 FAILOVER")] {
        let (mut rig, client) = replica_of_valkey("");
        for key in 0..500 {
            replay(&mut rig, &format!("SET {key} {}", "v".repeat(10_000)));
        }
        super::budget::fragment(&mut rig);
        replay(&mut rig, &format!("SET large {}", "v".repeat(2 << 20)));
        replay(&mut rig, AMBIGUOUS);
        assert!(!may_differ(&mut rig));
        rig.expect_contains(client, promotion, REFUSAL);
    }
}

#[test]
fn replica_of_redis_trusts_every_write_and_resyncs_after_a_failure() {
    let (mut rig, _) = replica_with("", &snapshot("redis-ver"));
    replay(&mut rig, AMBIGUOUS);
    assert!(!may_differ(&mut rig));
    replay(&mut rig, "DOC.SET k invalid");
    assert_eq!(info(&mut rig, "master_link_status"), "down");
}

#[test]
fn failed_write_from_valkey_is_reported_without_a_resync() {
    for command in ["DOC.SET k invalid", "DOC.SET k"] {
        let (mut rig, client) = replica_of_valkey("");
        replay(&mut rig, command);
        replay(&mut rig, "SET later 1");
        assert!(may_differ(&mut rig) && rig.logged("== CRITICAL =="));
        rig.expect(client, "EXISTS later", ":1\r\n");
        replay(&mut rig, "LPUSH later 1");
        assert_eq!(info(&mut rig, "master_link_status"), "down");
    }
}

#[test]
fn inexact_replica_is_promoted_only_without_a_link_or_on_request() {
    for is_requested in [false, true] {
        let (mut rig, client) = replica_of_valkey("");
        replay(&mut rig, AMBIGUOUS);
        rig.expect_contains(client, "REPLICAOF NO ONE", REFUSAL);
        rig.expect_contains(client, &format!("PSYNC {ID} 8 FAILOVER"), REFUSAL);
        assert_eq!(info(&mut rig, "role"), "slave");
        if is_requested {
            rig.ask(client, "CONFIG SET propagation-error-behavior ignore");
        } else {
            rig.primary_link(PrimaryLinkInput::Closed);
        }
        rig.expect(client, "REPLICAOF NO ONE", "+OK\r\n");
        assert!(!may_differ(&mut rig) && rig.logged("Promoting a replica whose data"));
    }
}

#[test]
fn killing_the_link_of_an_inexact_replica_starts_a_full_resync() {
    let (mut rig, client) = replica_of_valkey("");
    replay(&mut rig, AMBIGUOUS);
    // A link that is down keeps its history.
    rig.primary_link(PrimaryLinkInput::Closed);
    rig.ask(client, "CLIENT KILL TYPE master");
    resume(&mut rig, OTHER_ID);
    assert!(may_differ(&mut rig));
    rig.expect(client, "CLIENT KILL TYPE master", ":1\r\n");
    assert_contains(&handshake(&mut rig), "PSYNC\r\n$1\r\n?");
    send_snapshot(&mut rig, &snapshot("valkey-ver"));
    assert!(!may_differ(&mut rig));
    rig.expect(client, "REPLICAOF NO ONE", "+OK\r\n");
}

#[test]
fn replica_that_waits_for_its_repair_still_counts_as_a_copy() {
    let (mut rig, client) = boot("cluster-enabled yes", MemoryDisk::default());
    rig.set_view(whole_cluster());
    rig.become_replica_of(node_id(b'b'), "127.0.0.1", 7000);
    handshake(&mut rig);
    send_snapshot(&mut rig, &snapshot("valkey-ver"));
    replay(&mut rig, "SET k 1");
    replay(&mut rig, AMBIGUOUS);
    rig.messages();
    rig.expect(client, "CLIENT KILL TYPE master", ":1\r\n");
    rig.advance_ms(200);
    assert_contains(&format!("{:?}", rig.messages()), "has_data: true");
}

#[test]
fn standalone_node_that_hands_its_role_back_to_valkey_distrusts_its_writes_again() {
    let (mut rig, client) = replica_of_valkey("");
    rig.expect(client, "REPLICAOF NO ONE", "+OK\r\n");
    rig.advance_ms(200);
    rig.expect(client, "REPLICAOF 127.0.0.1 7000", "+OK\r\n");
    resume(&mut rig, OTHER_ID);
    replay(&mut rig, AMBIGUOUS);
    assert!(may_differ(&mut rig));
}

#[test]
fn restart_preserves_the_dialect_and_the_refusal() {
    for text in [
        "",
        "appendonly yes",
        "appendonly yes\naof-use-rdb-preamble no",
    ] {
        let (mut rig, mut client) = replica_of_valkey(text);
        for was_replayed in [false, true] {
            replay(&mut rig, "SET k 1");
            if text.is_empty() {
                rig.ask_and_run(client, "SAVE");
            }
            rig.advance_ms(2000);
            (rig, client) = boot(&format!("{REPLICA}{text}"), rig.disk.clone());
            resume(&mut rig, ID);
            assert_eq!(may_differ(&mut rig), was_replayed, "{text}");
            replay(&mut rig, AMBIGUOUS);
            assert!(may_differ(&mut rig), "{text}");
        }
    }
}

#[test]
fn replica_of_a_replica_inherits_its_state() {
    let (mut middle, client) = replica_of_valkey("");
    for was_replayed in [false, true] {
        middle.ask_and_run(client, "SAVE");
        let file = middle.disk.file("dump.rdb").expect("a snapshot");
        let (mut rig, _) = replica_with("", file);
        assert_eq!(may_differ(&mut rig), was_replayed);
        replay(&mut rig, AMBIGUOUS);
        assert!(may_differ(&mut rig));
        replay(&mut middle, AMBIGUOUS);
    }
}

#[test]
fn writes_are_trusted_after_a_standalone_shoal_replica_has_taken_over() {
    let (mut successor, client) = replica_of_valkey("");
    successor.expect(client, "REPLICAOF NO ONE", "+OK\r\n");
    for (id, is_valkey) in [
        (&info(&mut successor, "master_replid")[..], false),
        (OTHER_ID, true),
    ] {
        let (mut rig, _) = replica_of_valkey("");
        resume(&mut rig, id);
        replay(&mut rig, AMBIGUOUS);
        assert_eq!(may_differ(&mut rig), is_valkey);
    }
}

#[test]
fn cluster_replica_refuses_a_manual_failover_once_valkey_is_its_primary_again() {
    let (mut rig, client) = boot("cluster-enabled yes", MemoryDisk::default());
    rig.set_view(whole_cluster());
    rig.become_replica_of(node_id(b'b'), "127.0.0.1", 7000);
    handshake(&mut rig);
    send_snapshot(&mut rig, &snapshot("valkey-ver"));
    rig.control(ToData::BecomePrimary);
    let stamped = info(&mut rig, "master_replid");
    rig.become_replica_of(node_id(b'b'), "127.0.0.1", 7000);
    resume(&mut rig, &stamped);
    replay(&mut rig, AMBIGUOUS);
    assert!(!may_differ(&mut rig));

    resume(&mut rig, OTHER_ID);
    replay(&mut rig, AMBIGUOUS);
    let sent = |rig: &mut Rig| format!("{:?}", rig.messages());
    let refusal = |refuses| format!("{:?}", ToControl::RefuseFailover(refuses));
    assert_contains(&sent(&mut rig), &refusal(true));
    rig.expect_contains(client, "CLUSTER FAILOVER", REFUSAL);
    rig.ask(client, "CLUSTER FAILOVER FORCE");
    assert_contains(&sent(&mut rig), "Failover(Force)");
    rig.control(ToData::BecomePrimary);
    rig.advance_ms(200);
    assert_contains(&sent(&mut rig), &refusal(false));
}

#[test]
fn aof_of_valkey_with_ambiguous_writes_loads_with_a_warning() {
    for (version, command, warnings) in [
        ("valkey-ver", AMBIGUOUS, 1),
        ("valkey-ver", "DOC.SET k 1", 0),
        ("redis-ver", AMBIGUOUS, 0),
    ] {
        let manifest = "file appendonly.aof.1.base.rdb seq 1 type b\n\
                        file appendonly.aof.1.incr.aof seq 1 type i\n";
        let mut disk = disk_with(&aof_path("manifest"), manifest.as_bytes());
        disk.put(&aof_path("1.base.rdb"), &snapshot(version));
        disk.put(&aof_path("1.incr.aof"), &encode(command).repeat(2));
        let (mut rig, client) = boot("appendonly yes", disk);
        rig.expect(client, "PING", "+PONG\r\n");
        assert_eq!(rig.count_logged(WARNING), warnings, "{version} {command}");
    }
}

#[test]
fn replicated_command_of_an_extension_has_unlimited_room() {
    let (mut rig, _) = replica_with("maxmemory-rss 20mb\n", &snapshot("redis-ver"));
    replay(&mut rig, "DOC.SET k huge");
    assert!(!rig.logged("CRITICAL"));
    replay(&mut rig, "DOC.SET k invalid");
    assert!(rig.logged("CRITICAL"));
}
