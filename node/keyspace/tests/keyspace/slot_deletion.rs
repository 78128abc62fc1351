//! Incremental deletion of a slot's keys with `Keyspace::delete_from_slot`.

use std::collections::BTreeSet;

use shoal_keyspace::{Interest, Keyspace, KeyspaceConfig, SnapshotOptions, SnapshotWriter};
use shoal_rdb::{Writer, WriterConfig};
use shoal_slots::Slot;

use crate::common::Node;
use crate::common::files::{NOW, content};

fn node() -> Node {
    let mut config = KeyspaceConfig::cluster();
    config.databases = 2;
    Node::new(Keyspace::new(config, 1))
}

#[test]
fn slot_deletion_in_batches_removes_each_key_once_and_frees_the_table() {
    for max in [1, 7, 1000] {
        let (mut node, slot) = (node(), Slot::of_key(b"a"));
        node.keyspace.populate(0, 5, b"{b}", 1, NOW);
        node.keyspace.populate(1, 5, b"{a}", 1, NOW);
        let memory = node.keyspace.memory_used();
        node.keyspace.populate(0, 5000, b"{a}", 1, NOW);
        node.send("SET {a}expired v PXAT 1", NOW.0);
        let mut left: BTreeSet<_> = node.keyspace.keys_of(0, slot, 9999).into_iter().collect();
        assert_eq!(left.len(), 5001);
        loop {
            let expected = left.len().min(max);
            let mut deleted = |key: &[u8]| assert!(left.remove(key));
            assert_eq!(
                node.keyspace.delete_from_slot(0, slot, max, &mut deleted),
                expected
            );
            if expected == 0 {
                break;
            }
        }
        assert_eq!(node.keyspace.total_keys(), 10);
        assert_eq!(node.keyspace.memory_used(), memory);
        assert_eq!(node.keyspace.stats().expired, 0);
        node.keyspace.audit().unwrap();
    }
}

#[test]
fn slot_deletion_frees_large_value_lazily_and_reports_watched_key() {
    let mut node = node();
    for n in 0..2000 {
        node.send(&format!("SADD a member{n}"), NOW.0);
    }
    node.keyspace.register_interest(0, b"a", Interest::Watched);
    assert_eq!(
        node.keyspace
            .delete_from_slot(0, Slot::of_key(b"a"), 0, &mut |_| {}),
        1
    );
    assert!(node.keyspace.free_some(1));
    assert_eq!(node.keyspace.take_touched(false)[0].key, b"a");
}

#[test]
fn slot_deletion_during_snapshot_leaves_snapshot_complete() {
    let (mut keyspace, slot) = (node().keyspace, Slot::of_key(b"a"));
    keyspace.populate(0, 3000, b"{a}", 10, NOW);
    let writer = SnapshotWriter::Rdb(Writer::new(WriterConfig::default()));
    keyspace
        .begin_snapshot(writer, SnapshotOptions::new(NOW))
        .unwrap();
    while keyspace.delete_from_slot(0, slot, 50, &mut |_| {}) > 0 {
        keyspace.advance_snapshot(NOW, 1200);
    }
    while keyspace.advance_snapshot(NOW, 4096) {}
    assert_eq!(content(&keyspace.finish_snapshot().unwrap()).len(), 3000);
    assert_eq!(keyspace.total_keys(), 0);
}
