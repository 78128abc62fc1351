//! Equal data has equal digests on any node, and one cycle of ranges reveals any difference.

use rand_core::SeedableRng;
use rand_pcg::Pcg64Mcg;
use shoal_keyspace::{CommandWriter, Keyspace, KeyspaceConfig, RangeCursor, SnapshotWriter};
use shoal_slots::UnixMillis;

use crate::common::{Node, snapshot};
use crate::random_commands::command;

const NOW: i64 = 1_000_000;
/// A number of elements that no single range covers.
const MANY: usize = 20_000;

fn node(seed: u64) -> Node {
    Node::new(Keyspace::new(KeyspaceConfig::standalone(16), seed))
}

/// Returns a copy of `original` with another hash seed, and without packed encodings.
fn copy_of(original: &mut Node) -> Node {
    let mut config = KeyspaceConfig::standalone(16);
    config.options.hash_max_listpack_entries = 0;
    config.options.set_max_listpack_entries = 0;
    config.options.set_max_intset_entries = 0;
    config.options.zset_max_listpack_entries = 0;
    let mut copy = Node::new(Keyspace::new(config, 99));
    let writer = SnapshotWriter::Commands(CommandWriter::new());
    copy.replay(
        &snapshot(&mut original.keyspace, writer, UnixMillis(NOW)),
        NOW,
    );
    (copy.from_primary, copy.db) = (false, 0);
    copy
}

fn ranges(keyspace: &Keyspace) -> Vec<(Vec<u8>, u64)> {
    let mut cursor = RangeCursor::default();
    let next = || (!cursor.is_finished()).then(|| keyspace.next_range(&mut cursor));
    core::iter::from_fn(next).collect()
}

/// Returns whether a cycle that `one` leads finds the copies equal.
fn are_equal(one: &Node, other: &Node) -> bool {
    let mut ranges = ranges(&one.keyspace).into_iter();
    ranges.all(|(range, digest)| other.keyspace.digest_range(&range) == Some(digest))
}

/// Returns a node with one key of each type, each of which has `len` elements.
fn filled(len: usize) -> Node {
    let mut node = node(1);
    node.send(&format!("SETRANGE string {} x", len * 100), NOW);
    for index in 1..=len {
        for command in [
            format!("RPUSH list {index}"),
            format!("SADD set {index}"),
            format!("HSET hash {index} value"),
            format!("ZADD zset {index} {index}"),
            format!("XADD stream {index}-1 field value"),
        ] {
            node.send(&command, NOW);
        }
    }
    for command in [
        "XGROUP CREATE stream group 0",
        "XREADGROUP GROUP group reader STREAMS stream >",
        "SET expiring 1 PXAT 5000000",
        "HPEXPIREAT hash 5000000 FIELDS 1 1",
        "PFADD counter a b c",
    ] {
        node.send(command, NOW);
    }
    node
}

#[test]
fn copy_with_another_seed_and_other_encodings_is_equal() {
    for seed in 0..20 {
        let (mut original, mut rng) = (node(seed), Pcg64Mcg::seed_from_u64(seed));
        for _ in 0..300 {
            original.send(&command(&mut rng), NOW);
        }
        let copy = copy_of(&mut original);
        assert!(
            are_equal(&original, &copy) && are_equal(&copy, &original),
            "seed {seed}"
        );
    }
}

#[test]
fn one_changed_element_or_expiry_time_is_found_in_small_and_large_values() {
    for len in [5, MANY] {
        let mut original = filled(len);
        let mut copy = copy_of(&mut original);
        let last = len * 100;
        for (change, undo) in [
            (
                format!("SETRANGE string {last} y"),
                format!("SETRANGE string {last} x"),
            ),
            ("LSET list -1 other".into(), format!("LSET list -1 {len}")),
            (
                "SREM set 3;SADD set 0".into(),
                "SREM set 0;SADD set 3".into(),
            ),
            ("HSET hash 3 other".into(), "HSET hash 3 value".into()),
            (
                format!("ZADD zset {len}.5 {len}"),
                format!("ZADD zset {len} {len}"),
            ),
            (
                "PEXPIREAT expiring 5000001".into(),
                "PEXPIREAT expiring 5000000".into(),
            ),
            (
                "HPEXPIREAT hash 5000001 FIELDS 1 1".into(),
                "HPEXPIREAT hash 5000000 FIELDS 1 1".into(),
            ),
            (
                format!("XCLAIM stream group other 0 {len}-1"),
                format!("XCLAIM stream group reader 0 {len}-1"),
            ),
            ("SET extra 1".into(), "DEL extra".into()),
            ("RENAME list renamed".into(), "RENAME renamed list".into()),
            ("SWAPDB 0 1".into(), "SWAPDB 0 1".into()),
            (
                "COPY counter old;PFADD counter d;DEL counter".into(),
                "RENAME old counter".into(),
            ),
        ] {
            change
                .split(';')
                .for_each(|command| _ = copy.send(command, NOW));
            assert!(!are_equal(&original, &copy), "{change}, {len} elements");
            undo.split(';')
                .for_each(|command| _ = copy.send(command, NOW));
        }
        assert!(are_equal(&original, &copy), "{len} elements");
        original.send(&format!("XDEL stream {len}-1"), NOW);
        copy.send(&format!("XDEL stream {}-1", len - 1), NOW);
        assert!(!are_equal(&original, &copy), "{len} elements");
    }
}

#[test]
fn cache_and_encoding_of_a_hyperloglog_are_no_difference_but_its_registers_are() {
    let (mut original, mut copy) = (node(1), node(2));
    original.send("PFADD counter a b c", NOW);
    for command in [
        "PFADD counter a b c",
        "PFCOUNT counter",
        "PFDEBUG TODENSE counter",
    ] {
        assert!(!copy.send(command, NOW).starts_with('-'));
        assert!(are_equal(&original, &copy), "{command}");
    }
    copy.send("PFADD counter d", NOW);
    assert!(!are_equal(&original, &copy));
}

#[test]
fn ranges_are_short_and_their_number_grows_with_the_data() {
    let counts = [MANY / 10, MANY].map(|len| {
        let mut node = filled(len);
        node.keyspace
            .populate(0, len as u64, b"key", 0, UnixMillis(NOW));
        let ranges = ranges(&node.keyspace);
        assert!(ranges.iter().all(|(range, _)| range.len() < 128 * 1024));
        ranges.len()
    });
    assert!(
        (5 * counts[0]..=12 * counts[0]).contains(&counts[1]),
        "{counts:?}"
    );
}

#[test]
fn cycle_ends_although_values_grow_faster_than_it_advances() {
    let (mut node, mut cursor) = (node(1), RangeCursor::default());
    let element = "x".repeat(100_000);
    for _ in 0..30 {
        for _ in 0..20 {
            node.send(&format!("RPUSH list {element}"), NOW);
            node.send(&format!("XADD stream * field {element}"), NOW);
        }
        let _ = node.keyspace.next_range(&mut cursor);
        if cursor.is_finished() {
            return;
        }
    }
    unreachable!("the cycle does not end");
}

/// Nodes of different releases must agree. Another value needs a new capability.
#[test]
fn digest_of_a_range_is_that_of_the_first_capability() {
    let node = filled(5);
    let keys = [
        "string", "list", "set", "hash", "zset", "stream", "expiring", "counter", "absent",
    ];
    let records = keys.map(|key| [&[0, key.len() as u8], key.as_bytes(), &[0]].concat());
    assert_eq!(
        node.keyspace.digest_range(&records.concat()),
        Some(3_866_245_111_802_193_787)
    );
}
