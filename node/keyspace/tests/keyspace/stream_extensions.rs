//! The state of `XADD IDMP` and `XNACK`: expiry, limits, propagation and persistence.

use shoal_keyspace::{
    CommandWriter, Keyspace, KeyspaceConfig, Propagation, SnapshotOptions, SnapshotWriter,
};
use shoal_rdb::{Writer, WriterConfig};
use shoal_resp::write_command;
use shoal_slots::UnixMillis;

use crate::common::Node;
use crate::common::files::load;

const NOW: i64 = 1_000_000;

fn node() -> Node {
    Node::new(Keyspace::new(KeyspaceConfig::standalone(16), 1))
}

/// Returns an integer field of `XINFO STREAM s`.
fn field(node: &mut Node, name: &str, now: i64) -> Option<u64> {
    let reply = node.send("XINFO STREAM s", now);
    let value = reply.lines().skip_while(|line| *line != name).nth(1)?;
    value[1..].parse().ok()
}

/// Returns a node whose stream `s` has `entries` entries and every kind of extended state.
fn extended(entries: usize) -> Node {
    let mut node = node();
    node.send("XGROUP CREATE s g 0 MKSTREAM", NOW);
    node.send("XGROUP CREATE s other 0", NOW);
    node.send("XCFGSET s IDMP-DURATION 500 IDMP-MAXSIZE 9999", NOW);
    for n in 0..entries {
        node.send(&format!("XADD s IDMP p{} i{n} * f {n}", n % 3), NOW);
    }
    node.send("XREADGROUP GROUP g c COUNT 4 STREAMS s >", NOW);
    assert_eq!(node.send("XNACK s g FATAL IDS 1 1000000-2", NOW), ":1\r\n");
    assert_eq!(node.send("XNACK s g SILENT IDS 1 1000000-0", NOW), ":1\r\n");
    assert_eq!(node.send("XDEL s 1000000-4", NOW), ":1\r\n");
    node
}

/// Asserts that `key` is a copy of the stream of [`extended`].
fn assert_is_copy(copy: &mut Node, key: &str, entries: usize) {
    let info = |node: &mut Node, key: &str| node.send(&format!("XINFO STREAM {key} FULL"), NOW);
    assert_eq!(info(copy, key), info(&mut extended(entries), "s"));
    let retry = copy.send(&format!("XADD {key} IDMP p1 i4 * f v"), NOW + 499_999);
    assert_eq!(retry, "$9\r\n1000000-4\r\n");
}

fn snapshot(node: &mut Node, writer: SnapshotWriter) -> Vec<u8> {
    let (keyspace, now) = (&mut node.keyspace, UnixMillis(NOW));
    keyspace
        .begin_snapshot(writer, SnapshotOptions::new(now))
        .unwrap();
    while keyspace.advance_snapshot(now, 1) {}
    keyspace.finish_snapshot().unwrap()
}

#[test]
fn extended_stream_survives_rdb_file_of_every_version() {
    // The larger stream is saved and loaded in several parts.
    for (entries, version) in [(6, 10), (6, 11), (6, 80), (3000, 10)] {
        let config = WriterConfig {
            version,
            ..WriterConfig::default()
        };
        let file = snapshot(
            &mut extended(entries),
            SnapshotWriter::Rdb(Writer::new(config)),
        );
        let mut copy = node();
        load(&mut copy.keyspace, &file);
        assert_is_copy(&mut copy, "s", entries);
    }
}

#[test]
fn extended_stream_survives_aof_rewrite_as_commands() {
    for entries in [6, 3000] {
        let writer = SnapshotWriter::Commands(CommandWriter::new());
        let mut copy = node();
        copy.replay(&snapshot(&mut extended(entries), writer), NOW);
        copy.from_primary = false;
        assert_is_copy(&mut copy, "s", entries);
    }
}

#[test]
fn extended_stream_survives_copy_restore_and_reload() {
    let mut node = extended(6);
    let payload = node.dump(b"s", NOW);
    node.run(&[b"RESTORE", b"restored", b"0", &payload], NOW);
    node.send("COPY s copied", NOW);
    node.keyspace.reload(UnixMillis(NOW)).unwrap();
    for key in ["s", "copied", "restored"] {
        assert_is_copy(&mut node, key, 6);
    }
}

#[test]
fn dump_returns_to_rdb_version_10_when_extended_state_is_gone() {
    let version = |node: &mut Node| node.dump(b"s", NOW).into_iter().nth_back(9).unwrap();
    let mut node = extended(6);
    node.send("XCFGSET s IDMP-DURATION 100 IDMP-MAXSIZE 100", NOW);
    assert_eq!(version(&mut node), 14);
    node.send("XAUTOCLAIM s g c 5000 0", NOW);
    assert_eq!(version(&mut node), 10);
    node.send("XADD s IDMP p i * f v", NOW);
    assert_eq!(version(&mut node), 14);
    node.send("XADD s * f v", NOW + 100_000);
    assert_eq!(version(&mut node), 10);
}

#[test]
fn idempotent_id_expires_after_the_duration() {
    let mut node = node();
    let first = node.send("XADD s IDMP p i * f v", NOW);
    assert_eq!(node.send("XADD s IDMP p i * f v", NOW + 99_999), first);
    for name in ["pids-tracked", "iids-tracked"] {
        assert_eq!(field(&mut node, name, NOW + 99_999), Some(1));
        assert_eq!(field(&mut node, name, NOW + 100_000), Some(0));
    }
    assert_ne!(node.send("XADD s IDMP p i * f v", NOW + 100_000), first);
}

#[test]
fn entry_with_id_in_the_future_expires_no_idempotent_id() {
    let mut node = node();
    let first = node.send("XADD s IDMP p i * f v", NOW);
    node.send("XADD s 9999999999-0 f v", NOW);
    assert_eq!(node.send("XADD s IDMP p i * f v", NOW), first);
}

#[test]
fn memory_of_idempotent_ids_is_counted_and_bounded() {
    let mut node = node();
    node.send("XADD s MAXLEN 0 * f v", NOW);
    assert_eq!(field(&mut node, "iids-tracked", NOW), None);
    let empty = node.memory_usage("s", NOW);
    // Each add has a new producer, and 100 of them are within the duration at any time.
    let mut sizes = Vec::new();
    for n in 1000..2000 {
        node.send(
            &format!("XADD s IDMP p{n} {n:0>500} MAXLEN 0 * f v"),
            NOW + n * 1000,
        );
        sizes.push(node.memory_usage("s", NOW));
    }
    assert!(sizes[200] > empty + 100 * 500);
    assert_eq!(sizes[200], sizes[999]);
    node.send("XCFGSET s IDMP-MAXSIZE 1", NOW);
    assert!(node.memory_usage("s", NOW) < empty + 500);
}

#[test]
fn replica_with_a_late_clock_has_the_same_idempotent_ids() {
    let (mut primary, mut replica) = (node(), node());
    for n in 0..400 {
        let command = match n % 4 {
            0 => format!("XADD s IDMP p i{} * f v", n % 28),
            1 => format!("XADD s IDMPAUTO q MAXLEN 0 * f {}", n % 12),
            2 => format!("XADD s IDMP r{n} i DELREF MAXLEN ~ 3 * f v"),
            _ => "XADD s * f v".to_owned(),
        };
        let now = NOW + n * 3000;
        primary.send(&command, now);
        let Propagation::Instead(commands) = &primary.effects.propagation else {
            panic!("{command} was not rewritten");
        };
        let mut stream = Vec::new();
        for command in commands {
            write_command(
                &mut stream,
                &Vec::from_iter(command.iter().map(Vec::as_slice)),
            );
        }
        replica.replay(&stream, now + 1_000_000);
        let info = |node: &mut Node| node.send("XINFO STREAM s", 0);
        assert_eq!(info(&mut replica), info(&mut primary), "{command}");
    }
    assert!(field(&mut primary, "iids-duplicates", NOW) > Some(50));
}

#[test]
fn duplicate_from_redis_primary_adds_nothing_even_after_expiry() {
    let mut replica = node();
    replica.from_primary = true;
    replica.send("XADD s IDMP p i 5-0 f v", NOW);
    replica.send("XADD s IDMP p i * f v", NOW);
    assert_eq!(field(&mut replica, "length", NOW), Some(1));
    assert_eq!(field(&mut replica, "iids-duplicates", NOW), Some(1));
}
