//! RDB round trips: loading and saving files from real servers, and reloading a keyspace.
#![allow(clippy::disallowed_methods)]

use crate::common::files::{NOW, content, files, keyspace, load};
use crate::common::{Node, snapshot};
use shoal_keyspace::{Keyspace, KeyspaceConfig, Loaded, SnapshotOptions, SnapshotWriter};
use shoal_rdb::{Attributes, Item, Limits, Reader, Writer, WriterConfig};

/// Returns an RDB snapshot of the keyspace.
fn save(keyspace: &mut Keyspace, version: u16) -> Vec<u8> {
    let writer = Writer::new(WriterConfig {
        version,
        ..WriterConfig::default()
    });
    snapshot(keyspace, SnapshotWriter::Rdb(writer), NOW)
}

#[test]
fn rdb_files_of_all_versions_round_trip() {
    for (name, file) in files() {
        let mut keyspace = keyspace();
        load(&mut keyspace, &file);
        for version in [10, 11] {
            let saved = save(&mut keyspace, version);
            assert_eq!(
                content(&saved),
                content(&file),
                "{name} as version {version}"
            );
        }
        let digest = keyspace.digest();
        keyspace.reload(NOW).unwrap();
        assert_eq!(keyspace.digest(), digest, "{name}");
        assert_eq!(
            content(&save(&mut keyspace, 11)),
            content(&file),
            "{name} reloaded"
        );
    }
}

#[test]
fn snapshot_with_field_ttls_raises_rdb_version() {
    let mut node = Node::new(Keyspace::new(KeyspaceConfig::standalone(16), 7));
    node.send("HSET h a 1", NOW.0);
    node.send("HEXPIRE h 1000 FIELDS 1 a", NOW.0);
    let writer = SnapshotWriter::Rdb(Writer::new(WriterConfig::default()));
    let source = &mut node.keyspace;
    source
        .begin_snapshot(writer, SnapshotOptions::new(NOW))
        .unwrap();
    // The file header is output before the snapshot reaches the hash, so the version must already
    // be raised when the snapshot begins.
    let mut file = source.take_snapshot_bytes();
    assert_eq!(file, b"REDIS0012");
    while source.advance_snapshot(NOW, 1) {}
    file.extend(source.finish_snapshot().unwrap());

    let mut copy = keyspace();
    load(&mut copy, &file);
    assert!(copy.has_field_ttls());
    assert_eq!(copy.digest(), source.digest());
    source.reload(NOW).unwrap();
    assert_eq!(copy.digest(), source.digest());
}

#[test]
fn large_values_loaded_in_chunks_round_trip() {
    let mut node = Node::new(keyspace());
    for chunk in 0..50 {
        let long = "x".repeat(if chunk % 10 == 0 { 70_000 } else { 20 });
        let mut all = |command: &str, f: &dyn Fn(usize) -> String| {
            let tokens: Vec<_> = (0..200).map(|i| f(chunk * 200 + i)).collect();
            let reply = node.send(&format!("{command} {}", tokens.join(" ")), NOW.0);
            assert!(!reply.starts_with('-'), "{reply}");
        };
        all("SADD set", &|i| format!("member-{i}"));
        all("HSET hash", &|i| format!("field-{i} value-{i}"));
        all("RPUSH list", &|i| format!("element-{i}"));
        all("HSET long", &|i| {
            format!("{i} {}", if i % 200 == 7 { &long } else { "v" })
        });
        all("RPUSH plain", &|i| {
            if i % 200 == 7 {
                long.clone()
            } else {
                i.to_string()
            }
        });
        all("SADD ints", &|i| (i * i).to_string());
        all("XADD stream *", &|i| format!("field-{i} {i}"));
        node.send(&format!("XADD groups {}-1 f {long}", chunk + 1), NOW.0);
    }
    node.send("XGROUP CREATE groups g 0", NOW.0);
    node.send("XREADGROUP GROUP g c COUNT 30 STREAMS groups >", NOW.0);
    let (digest, saved) = (node.keyspace.digest(), save(&mut node.keyspace, 11));
    let parts = count_parts(&saved);
    assert!(parts > 40, "{parts}");
    let mut other = keyspace();
    load(&mut other, &saved);
    assert_eq!(other.digest(), digest);
    assert_eq!(content(&save(&mut other, 11)), content(&saved));
    node.keyspace.reload(NOW).unwrap();
    assert_eq!(node.keyspace.digest(), digest);
}

fn count_parts(file: &[u8]) -> usize {
    let mut reader = Reader::new(Limits::default());
    reader.feed(file);
    std::iter::from_fn(|| reader.next().unwrap())
        .filter(|item| matches!(item, Item::More { .. }))
        .count()
}

#[test]
fn loading_set_with_duplicate_member_in_first_or_later_chunk_fails() {
    for (version, len) in [(10, 20), (10, 3000), (11, 3000)] {
        let mut writer = Writer::new(WriterConfig {
            version,
            ..WriterConfig::default()
        });
        let attributes = Attributes::default();
        let mut set = writer.entry(&attributes, b"set").set(len);
        for i in 0..len {
            set.member(format!("m{}", if i == len - 1 { 5 } else { i }).as_bytes());
        }
        let file = writer.finish();
        let mut reader = Reader::new(Limits::default());
        reader.feed(&file);
        let mut keyspace = keyspace();
        let mut last = None;
        while let Some(item) = reader.next().unwrap() {
            last = match item {
                Item::Entry { key, value, .. } => {
                    Some(keyspace.insert_loaded(0, &key, value, &attributes, NOW))
                }
                Item::More { key, value } => Some(keyspace.extend_loaded(0, &key, value, NOW)),
                _ => last,
            };
        }
        assert_eq!(last, Some(Loaded::Refused));
    }
}

/// MIGRATE resends a key if the reply was lost, so `RESTORE-ASKING` accepts a key that already has
/// the same value. A plain `RESTORE`, or a key that has since been given a TTL, must still fail
/// with BUSYKEY.
#[test]
fn restore_asking_of_existing_key_with_identical_value_succeeds() {
    let mut node = Node::new(keyspace());
    let dump = |node: &mut Node| {
        let reply = node.run(&[b"DUMP", b"k"], NOW.0);
        let head = reply.iter().position(|&byte| byte == b'\n').unwrap() + 1;
        reply[head..reply.len() - 2].to_vec()
    };
    for command in ["SET k v", "HSET k a 1 b 2", "RPUSH k x y", "ZADD k 1 m"] {
        node.send("DEL k", NOW.0);
        node.send(command, NOW.0);
        let payload = dump(&mut node);
        let restore = |node: &mut Node, name: &[u8]| node.run(&[name, b"k", b"0", &payload], NOW.0);
        let busy = b"-BUSYKEY Target key name already exists.\r\n";
        assert_eq!(
            restore(&mut node, b"restore-asking"),
            b"+OK\r\n",
            "{command}"
        );
        assert_eq!(node.effects.dirty, 0, "{command}");
        assert_eq!(restore(&mut node, b"RESTORE"), busy, "{command}");
        node.send("PEXPIRE k 100000", NOW.0);
        assert_eq!(restore(&mut node, b"RESTORE-ASKING"), busy, "{command}");
    }
}

#[test]
fn incremental_restore_can_cross_an_unwind_boundary() {
    let restore: Option<shoal_keyspace::IncrementalRestore> = None;
    assert!(std::panic::catch_unwind(move || drop(restore)).is_ok());
}
