//! A database that becomes sharded or unsharded serves its keys while they move to their slots.

use std::collections::BTreeSet;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_keyspace::{Keyspace, KeyspaceConfig, SnapshotOptions, SnapshotWriter};
use shoal_rdb::{Writer, WriterConfig};
use shoal_slots::{DatabaseSet, Slot, UnixMillis};
use shoal_testkit::differential::frame;

use crate::common::Node;

const KEYS: usize = 3000;
/// The unsharded databases before and after a change.
const CHANGES: [[&str; 2]; 2] = [["", "0-1"], ["0-1", ""]];

/// Puts a tenth of the keys into slot 0, whose cursors resemble those of an unsharded database.
fn key(number: usize) -> String {
    match number % 10 {
        0 => format!(
            "key:{number}:{{{}}}",
            Slot::new(0).unwrap().tag().escape_ascii()
        ),
        _ => format!("key:{number}:"),
    }
}

fn populated(db: usize, unsharded: &str) -> Node {
    let mut config = KeyspaceConfig::cluster();
    config.databases = 2;
    let mut node = Node::new(Keyspace::new(config, 1));
    (node.keyspace).set_unsharded_databases(unsharded.parse().unwrap());
    node.db = db;
    for number in 0..KEYS {
        node.send(&format!("SET {} 1", key(number)), 0);
    }
    node
}

#[test]
fn commands_are_unaffected_by_overlapping_changes_of_the_layout() {
    for seed in 0..4 {
        let (db, mut rng) = (seed % 2, Pcg64Mcg::seed_from_u64(seed as u64));
        let [mut node, mut model] = [(); 2].map(|()| populated(db, ""));
        let mut below = |limit: usize| rng.next_u32() as usize % limit;
        for now in 0..6000 {
            match below(600) {
                0 => node.keyspace.begin_placing_keys(DatabaseSet::default()),
                1 => node.keyspace.begin_placing_keys("0-1".parse().unwrap()),
                2..100 => node.keyspace.place_keys(1),
                _ => {}
            }
            let [a, b] = [(); 2].map(|()| key(below(KEYS)));
            let command = match below(6) {
                0 => format!("SET {a} {now} PX 50"),
                1 => format!("INCR {a}"),
                2 => format!("DEL {a}"),
                3 => format!("RENAME {a} {b}"),
                4 => format!("HSETEX {a} PX 50 FIELDS 1 f v"),
                _ => format!("MGET {a} {b}"),
            };
            assert_eq!(node.send(&command, now), model.send(&command, now));
        }
        node.keyspace.audit().unwrap();
        node.keyspace.place_all_keys();
        node.keyspace.audit().unwrap();
        assert_eq!(node.keyspace.db_size(db), model.keyspace.db_size(db));
    }
}

#[test]
fn one_step_moves_a_bounded_number_of_keys() {
    let mut node = populated(1, "");
    let count = |node: &Node| (node.keyspace).count_keys_of(1, Slot::of_database(1).unwrap());
    node.keyspace.begin_placing_keys("1".parse().unwrap());
    while node.keyspace.is_placing_keys() {
        let before = count(&node);
        node.keyspace.place_keys(100);
        assert!(count(&node) - before <= 200);
    }
    assert_eq!(count(&node), KEYS);
}

#[test]
fn sharding_takes_keys_from_the_whole_range_of_hashes_in_turn() {
    let mut node = populated(1, "1");
    for number in KEYS..20 * KEYS {
        node.send(&format!("SET {} 1", key(number)), 0);
    }
    let reply = frame(&node.run(&[b"SCAN", b"0", b"COUNT", b"1000000"], 0));
    let keys = reply.as_items().unwrap()[1].as_items().unwrap().iter();
    let in_hash_order = Vec::from_iter(keys.map(|it| it.as_bytes().unwrap()));
    assert_eq!(in_hash_order.len(), 20 * KEYS);
    let is_placed = |node: &Node, key: &[u8]| {
        let keys = node.keyspace.keys_of(1, Slot::of_key(key), 10);
        Slot::of_database(1) != Some(Slot::of_key(key)) && keys.iter().any(|it| it == key)
    };

    node.keyspace.begin_placing_keys(DatabaseSet::default());
    node.keyspace.place_keys(10 * KEYS);
    for quarter in in_hash_order.chunks(5 * KEYS) {
        assert!(quarter.iter().any(|key| is_placed(&node, key)));
    }
    node.keyspace.place_all_keys();
    node.keyspace.audit().unwrap();
    assert_eq!(node.keyspace.db_size(1), 20 * KEYS);
}

#[test]
fn scan_across_a_change_returns_every_key() {
    for ([before, after], calls_before) in CHANGES.into_iter().flat_map(|it| [(it, 3), (it, 60)]) {
        for is_placed_at_once in [false, true] {
            let (mut node, mut seen) = (populated(1, before), BTreeSet::new());
            let mut cursor = b"0".to_vec();
            for call in 1.. {
                let reply = frame(&node.run(&[b"SCAN", &cursor, b"COUNT", b"20"], 0));
                let [next, keys] = reply.as_items().unwrap() else {
                    panic!("{reply:?}");
                };
                let keys = keys.as_items().unwrap().iter();
                seen.extend(keys.map(|it| it.as_bytes().unwrap().to_vec()));
                cursor = next.as_bytes().unwrap().to_vec();
                if cursor == b"0" {
                    assert!(call > calls_before);
                    break;
                } else if call == calls_before {
                    node.keyspace.begin_placing_keys(after.parse().unwrap());
                }
                (node.keyspace).place_keys(if is_placed_at_once { usize::MAX } else { 1 });
            }
            assert_eq!(seen.len(), KEYS);
        }
    }
}

#[test]
fn snapshot_across_a_change_has_every_key_once() {
    for [before, after] in CHANGES {
        let (mut keyspace, now) = (populated(1, before).keyspace, UnixMillis(0));
        let writer = SnapshotWriter::Rdb(Writer::new(WriterConfig::default()));
        (keyspace.begin_snapshot(writer, SnapshotOptions::new(now))).unwrap();
        keyspace.advance_snapshot(now, 10_000);
        keyspace.begin_placing_keys(after.parse().unwrap());
        while keyspace.advance_snapshot(now, 500) {
            keyspace.place_keys(100);
        }
        let file = keyspace.finish_snapshot().unwrap();
        let file = String::from_utf8_lossy(&file);
        let parts = file.split("key:").skip(1);
        let numbers = Vec::from_iter(parts.map(|it| it.split(':').next()));
        assert_eq!(
            [numbers.len(), BTreeSet::from_iter(numbers).len()],
            [KEYS; 2]
        );
        keyspace.audit().unwrap();
    }
}

#[test]
fn dropping_a_slot_spares_the_keys_that_have_yet_to_leave_it() {
    let mut keyspace = populated(1, "").keyspace;
    keyspace.begin_placing_keys("1".parse().unwrap());
    assert_eq!(keyspace.drop_slots(Slot::new(0)), 0);
}

#[test]
fn unsharded_database_allocates_only_its_own_table() {
    assert_eq!(populated(0, "").keyspace.table_memory(1), 0);
    assert!(populated(1, "1").keyspace.table_memory(1) < 100_000);
}
