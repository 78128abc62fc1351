//! Changes huge lists and streams during a snapshot, which shares their nodes.

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_keyspace::{CommandWriter, SnapshotOptions, SnapshotWriter};
use shoal_rdb::{Writer, WriterConfig};

use crate::common::Node;
use crate::common::files::{NOW, keyspace, load};

const LEN: u32 = 1500;

/// Placeholders: `V` element, `W` element that fills a node, `I` index or ID, `N` small number, `G`
/// group, `C` consumer.
const EDITS: &[&str] = &[
    "LPUSH l V V V",
    "RPUSH l V V V",
    "LPUSH l W",
    "RPUSH l W",
    "LPOP l",
    "RPOP l",
    "LPOP l N",
    "RPOP l N",
    "LMOVE l l RIGHT LEFT",
    "LSET l I V",
    "LSET l I W",
    "LINSERT l BEFORE V V",
    "LINSERT l AFTER V W",
    "LREM l 1 V",
    "LREM l -1 W",
    "LREM l 0 W",
    "LTRIM l N -30",
    "EXPIRE l 1000",
    "PERSIST l",
    "XADD s * f V",
    "XADD s MINID N * f W",
    "XADD s IDMP C N * f v",
    "XDEL s I I I",
    "XREADGROUP GROUP G C COUNT N STREAMS s >",
    "XREADGROUP GROUP G C COUNT N STREAMS s I",
    "XACK s G I I I",
    "XACKDEL s G DELREF IDS 2 I I",
    "XCLAIM s G C 0 I I FORCE",
    "XAUTOCLAIM s G C 0 I COUNT N",
    "XNACK s G FAIL IDS 1 I",
    "XGROUP SETID s G I",
    "XGROUP CREATE s G 0",
    "XGROUP CREATECONSUMER s G C",
    "SET N V",
];
const UPHEAVALS: &[&str] = &[
    "DEL l",
    "DEL s",
    "SET l V KEEPTTL",
    "SET s V",
    "FLUSHDB",
    "SWAPDB 0 1",
    "MOVE l 1",
    "RENAME l s",
    "RENAME l t;LPOP t N;RENAME t l",
    "RENAME s t;XDEL t I;RENAME t s",
    "COPY l t;RENAME t l",
    "LTRIM l 0 0",
    "RPOP l 9999",
    "XTRIM s MINID I",
    "XTRIM s MAXLEN 0;XSETID s 1500;XADD s 1501 f V",
    "XGROUP DESTROY s G",
    "XGROUP DESTROY s G;XGROUP CREATE s G 0",
    "XGROUP DELCONSUMER s G C",
    "XGROUP DELCONSUMER s G C;XCLAIM s G new 0 I I I",
    "XCFGSET s IDMP-MAXSIZE 7",
];

fn element(n: u32) -> String {
    format!("{n:0600}")
}

/// Returns a node with the list `l` and the stream `s`, most of whose entries are pending.
fn with_queues() -> Node {
    let mut node = Node::new(keyspace());
    node.send("XGROUP CREATE s g0 0 MKSTREAM", NOW.0);
    for n in 1..=LEN {
        node.send(&format!("RPUSH l {}", element(n)), NOW.0);
        node.send(&format!("XADD s {n} f {}", element(n)), NOW.0);
    }
    for n in [2, 0, 1, 2] {
        node.send(
            &format!("XREADGROUP GROUP g0 c{n} COUNT 300 STREAMS s >"),
            NOW.0,
        );
    }
    node
}

fn run_one_of(patterns: &[&str], node: &mut Node, rng: &mut Pcg64Mcg) {
    for command in patterns[rng.next_u32() as usize % patterns.len()].split(';') {
        let tokens = command
            .split(' ')
            .map(|token| match (token, rng.next_u32()) {
                ("V", n) => element(n % LEN),
                ("W", _) => "w".repeat(9000),
                ("I", n) => (n % LEN).to_string(),
                ("N", n) => (1 + n % 40).to_string(),
                ("G", n) => format!("g{}", n % 2),
                ("C", n) => format!("c{}", n % 5),
                _ => token.to_owned(),
            });
        node.send(&Vec::from_iter(tokens).join(" "), NOW.0);
    }
}

fn begin(node: &mut Node, is_rdb: bool) {
    let writer = match is_rdb {
        true => SnapshotWriter::Rdb(Writer::new(WriterConfig::default())),
        false => SnapshotWriter::Commands(CommandWriter::new()),
    };
    let options = SnapshotOptions::new(NOW);
    node.keyspace.begin_snapshot(writer, options).unwrap();
}

/// Returns all state that a snapshot preserves, including the consumer groups.
fn state(node: &mut Node, is_rdb: bool) -> impl PartialEq + use<> {
    let queries = [
        "XINFO GROUPS s",
        "XPENDING s g0 - + 9999",
        "XPENDING s g1 - + 9999",
        "PEXPIRETIME l",
    ];
    let replies = queries.map(|query| node.send(query, NOW.0));
    let dump = is_rdb.then(|| node.dump(b"s", NOW.0));
    (node.keyspace.digest(), replies, dump)
}

#[test]
fn snapshot_of_changing_queues_is_point_in_time_and_has_small_steps() {
    for seed in 0..30 {
        let (mut node, mut rng) = (with_queues(), Pcg64Mcg::seed_from_u64(seed));
        (0..seed % 3 * 40).for_each(|_| run_one_of(EDITS, &mut node, &mut rng));
        let is_rdb = seed % 2 == 0;
        let expected = state(&mut node, is_rdb);
        begin(&mut node, is_rdb);
        let mut file = Vec::new();
        loop {
            for _ in 0..rng.next_u32() % 5 {
                let is_rare = rng.next_u32() % 120 == 0;
                run_one_of(if is_rare { UPHEAVALS } else { EDITS }, &mut node, &mut rng);
            }
            let keyspace = &mut node.keyspace;
            keyspace.limit_snapshot(usize::MAX, rng.next_u32() as usize % 200_000);
            assert!(!keyspace.must_wait_for_snapshot(0, b"l", NOW));
            assert!(!keyspace.must_wait_for_snapshot(0, b"s", NOW));
            assert_eq!(keyspace.snapshot_obstacle(), None, "seed {seed}");
            if !keyspace.advance_snapshot(NOW, 1) {
                break;
            }
            assert!(keyspace.snapshot_buffered() < 32 * 1024, "seed {seed}");
            file.extend(keyspace.take_snapshot_bytes());
        }
        assert_eq!(node.keyspace.snapshot_flushed_memory(), 0);
        file.extend(node.keyspace.finish_snapshot().unwrap());
        node.keyspace.audit().unwrap();
        let mut loaded = Node::new(keyspace());
        match is_rdb {
            true => load(&mut loaded.keyspace, &file),
            false => loaded.replay(&file, NOW.0),
        }
        assert!(state(&mut loaded, is_rdb) == expected, "seed {seed}");
    }
}

#[test]
fn snapshot_counts_the_nodes_that_leave_a_queue_and_copies_no_others() {
    let mut node = with_queues();
    let before = node.keyspace.memory_used();
    begin(&mut node, true);
    node.keyspace.limit_snapshot(0, usize::MAX);
    for command in [
        "RPUSH l x",
        "LREM l 0 x",
        "XADD s * f v",
        "XACK s g0 5",
        "LPOP l 300",
        "RPOP l 1100",
        "XTRIM s MAXLEN 100",
        "RENAME l t",
        "SET s x",
    ] {
        node.send(command, NOW.0);
        let total = node.keyspace.memory_used() + node.keyspace.snapshot_memory();
        assert!(total.abs_diff(before) < before / 20, "{command}: {total}");
        assert_eq!(node.keyspace.snapshot_obstacle(), None, "{command}");
    }
}

#[test]
fn snapshot_gives_way_to_a_write_that_would_copy_more_than_its_room() {
    let ids = String::from_iter((1..LEN).step_by(3).map(|id| format!(" {id}")));
    for (key, command) in [
        ("l", "LREM l 0 x"),
        ("s", &format!("XDEL s{ids}")),
        ("t", "APPEND t x"),
    ] {
        let mut node = with_queues();
        node.send("SETRANGE t 3000000 x", NOW.0);
        for index in (0..LEN).step_by(10) {
            node.send(&format!("LSET l {index} x"), NOW.0);
        }
        begin(&mut node, true);
        node.keyspace.limit_snapshot(600_000, usize::MAX);
        assert!(node.send(command, NOW.0).starts_with(':'));
        assert_eq!(node.keyspace.snapshot_obstacle(), Some((0, key.as_bytes())));
        assert!(node.keyspace.advance_snapshot(NOW, usize::MAX));
        assert!(node.keyspace.snapshot_memory() < 600_000);
        assert_eq!(node.keyspace.finish_snapshot(), None);
    }
}
