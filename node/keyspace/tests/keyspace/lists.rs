//! Tests of list commands, SORT and LCS that cannot be compared with a live Redis server, for
//! example because Redis versions disagree.

use crate::common::Node;
use shoal_keyspace::{Keyspace, KeyspaceConfig};

const NOW: i64 = 1_000_000;

fn standalone() -> Node {
    Node::new(Keyspace::new(KeyspaceConfig::standalone(16), 1))
}

fn check(node: &mut Node, expectations: &[(&str, &str)]) {
    for (command, expected) in expectations {
        assert_eq!(node.send(command, NOW), *expected, "{command}");
    }
}

#[test]
fn list_commands_with_extreme_ranks_and_indexes_do_not_overflow() {
    check(
        &mut standalone(),
        &[
            ("RPUSH l a b a", ":3\r\n"),
            // Shoal rejects a rank of `i64::MIN`, which Redis 7.0 accepts.
            (
                "LPOS l a RANK -9223372036854775808",
                "-ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807\r\n",
            ),
            ("LPOS l a RANK -9223372036854775807", "$-1\r\n"),
            // Redis 7.2 truncates these indexes to 32 bits, which makes them valid. Shoal does not.
            ("LSET l 4294967296 c", "-ERR index out of range\r\n"),
            ("LSET l -4294967297 c", "-ERR index out of range\r\n"),
            ("LINDEX l -9223372036854775808", "$-1\r\n"),
            ("LREM l -9223372036854775808 a", ":2\r\n"),
            (
                "LRANGE l -9223372036854775808 9223372036854775807",
                "*1\r\n$1\r\nb\r\n",
            ),
            ("LMPOP 9223372036854775807 l LEFT", "-ERR syntax error\r\n"),
            ("LPOP l 9223372036854775807", "*1\r\n$1\r\nb\r\n"),
        ],
    );
}

#[test]
fn blocking_pop_when_blocking_is_forbidden_returns_null() {
    check(
        &mut standalone(),
        &[
            ("BLPOP a b 0", "*-1\r\n"),
            ("BRPOP a 1.5", "*-1\r\n"),
            ("BLMPOP 0 2 a b LEFT COUNT 5", "*-1\r\n"),
            ("BLMOVE a b LEFT RIGHT 0", "$-1\r\n"),
            ("BRPOPLPUSH a b 0", "$-1\r\n"),
            ("BLPOP a 1e300", "-ERR timeout is out of range\r\n"),
            ("SET s 1", "+OK\r\n"),
            // `BLPOP` uses the first key that exists. Here that is the string `s`.
            (
                "BLPOP a s 0",
                "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n",
            ),
            // With a missing source, the destination's type is not checked.
            ("BLMOVE a s LEFT RIGHT 0", "$-1\r\n"),
        ],
    );
}

#[test]
fn sort_in_cluster_rejects_cross_slot_patterns() {
    let mut node = Node::new(Keyspace::new(KeyspaceConfig::cluster(), 1));
    check(
        &mut node,
        &[
            ("RPUSH l 3 1 2", ":3\r\n"),
            ("SORT l", "*3\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\n3\r\n"),
            ("SORT l BY nosort LIMIT 0 1", "*1\r\n$1\r\n3\r\n"),
            (
                "SORT l BY w_*",
                "-ERR BY option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots.\r\n",
            ),
            ("SORT l GET # LIMIT 0 1", "*1\r\n$1\r\n1\r\n"),
            ("MSET {l}w_1 3 {l}w_2 1 {l}w_3 2", "+OK\r\n"),
            ("SORT l BY {l}w_* LIMIT 0 2", "*2\r\n$1\r\n2\r\n$1\r\n3\r\n"),
            ("SORT l GET {l}w_* LIMIT 0 1", "*1\r\n$1\r\n3\r\n"),
            (
                "SORT_RO l GET x",
                "-ERR GET option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots.\r\n",
            ),
            ("SORT l STORE m", ":3\r\n"),
            ("SORT_RO l STORE m", "-ERR syntax error\r\n"),
        ],
    );
}

#[test]
fn lcs_that_needs_more_memory_than_proto_max_bulk_len_is_rejected() {
    let mut config = KeyspaceConfig::standalone(1);
    config.options.string_len_max = 4 * 101 * 101;
    let mut node = Node::new(Keyspace::new(config, 1));
    let text = vec![b'x'; 100];
    node.run(&[b"SET", b"a", &text], NOW);
    check(
        &mut node,
        &[("LCS a a LEN", ":100\r\n"), ("APPEND a y", ":101\r\n")],
    );
    check(
        &mut node,
        &[(
            "LCS a a LEN",
            "-ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len\r\n",
        )],
    );
}

#[test]
fn long_list_is_freed_incrementally() {
    let mut node = standalone();
    let text = vec![b'x'; 4000];
    for _ in 0..1000 {
        node.run(&[b"RPUSH", b"l", &text], NOW);
    }
    let full = node.keyspace.memory_used();
    assert_eq!(node.send("DEL l", NOW), ":1\r\n");
    assert!(node.keyspace.memory_used() < full / 1000);
    let mut steps = 1;
    while node.keyspace.free_some(10) {
        steps += 1;
    }
    assert!(steps > 40, "{steps}");
}

#[test]
fn sort_reads_an_empty_string_as_zero_and_skips_leading_spaces() {
    let mut node = Node::new(Keyspace::new(KeyspaceConfig::standalone(16), 1));
    node.run(&[b"RPUSH", b"l", b" 2", b"1", b"", b"-1"], 0);
    let sorted = node.send("SORT l", 0).replace("\r\n", "|");
    assert_eq!(sorted, "*4|$2|-1|$0||$1|1|$2| 2|");
}
