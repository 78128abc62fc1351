//! `XREADGROUP CLAIM`: idle times, order, propagation and the index of idle entries.

use shoal_keyspace::{Keyspace, KeyspaceConfig, Propagation};
use shoal_resp::write_command;

use crate::common::Node;

const NOW: i64 = 1_000_000;

/// Returns a node whose stream `s` has `entries` entries. The first `pending` were delivered to
/// consumer `a` at [`NOW`].
fn node(entries: usize, pending: usize) -> Node {
    let mut node = Node::new(Keyspace::new(KeyspaceConfig::standalone(16), 1));
    node.send("XGROUP CREATE s g 0 MKSTREAM", NOW);
    for ms in 1..=entries {
        node.send(&format!("XADD s {ms} f v"), NOW);
    }
    node.send(
        &format!("XREADGROUP GROUP g a COUNT {pending} STREAMS s >"),
        NOW,
    );
    node
}

/// Reads as consumer `b`. Returns the ID, idle time and delivery count of each entry.
fn read(node: &mut Node, options: &str, now: i64) -> String {
    let reply = node.send(&format!("XREADGROUP GROUP g b {options} STREAMS s >"), now);
    let lines = reply
        .lines()
        .filter(|line| line.ends_with("-0") || line.starts_with(':'));
    lines.collect::<Vec<_>>().join(" ")
}

#[test]
fn claim_returns_longest_idle_entries_before_new_ones() {
    let mut node = node(5, 3);
    node.send("XCLAIM s g a 0 3 IDLE 50", NOW);
    assert_eq!(
        read(&mut node, "CLAIM 100 COUNT 2", NOW + 99),
        "3-0 :149 :2 4-0 :0 :0"
    );
    assert_eq!(
        read(&mut node, "CLAIM 100 COUNT 1", NOW + 100),
        "1-0 :100 :1"
    );
    assert_eq!(
        read(&mut node, "CLAIM 100 NOACK", NOW + 100),
        "2-0 :100 :1 5-0 :0 :0"
    );
    assert_eq!(read(&mut node, "CLAIM 100", NOW + 100), "");
    assert_eq!(
        read(&mut node, "CLAIM 0", NOW + 100),
        "3-0 :1 :3 4-0 :1 :1 1-0 :0 :2 2-0 :0 :2"
    );
}

#[test]
fn claim_returns_released_entries_first_in_order_of_release() {
    let mut node = node(3, 3);
    node.send("XNACK s g FAIL IDS 2 3 2", NOW);
    assert_eq!(
        read(&mut node, "CLAIM 0", NOW),
        "3-0 :1000000 :1 2-0 :1000000 :1 1-0 :0 :1"
    );
}

#[test]
fn claim_after_clock_was_set_back_waits_for_later_deliveries() {
    let mut node = node(2, 2);
    node.send("XCLAIM s g a 0 2 IDLE 50", NOW);
    assert_eq!(read(&mut node, "CLAIM 0", NOW - 10), "2-0 :40 :2");
}

#[test]
fn claim_leaves_deleted_entries_pending_and_examines_them_only_once() {
    let mut node = node(1001, 1001);
    node.send("XTRIM s MAXLEN 1", NOW);
    let without_index = node.memory_usage("s", NOW);
    assert_eq!(read(&mut node, "CLAIM 0 COUNT 1", NOW), "1001-0 :0 :1");
    assert!(
        node.send("XPENDING s g", NOW)
            .starts_with("*4\r\n:1001\r\n")
    );
    // An index that still listed the deleted entries would take tens of kilobytes.
    assert!(node.memory_usage("s", NOW) < without_index + 1000);
}

#[test]
fn claim_finds_a_pending_id_that_was_trimmed_and_added_again() {
    let mut node = node(1, 1);
    node.send("XTRIM s MAXLEN 0", NOW);
    assert_eq!(read(&mut node, "CLAIM 0", NOW), "");
    node.send("XSETID s 0", NOW);
    node.send("XADD s 1 f v", NOW);
    assert_eq!(read(&mut node, "CLAIM 0", NOW), "1-0 :0 :1");
}

#[test]
fn index_of_idle_entries_counts_as_memory_only_while_it_has_entries() {
    let mut node = node(1000, 1000);
    let without_index = node.memory_usage("s", NOW);
    assert_eq!(read(&mut node, "CLAIM 1", NOW), "");
    assert!(node.memory_usage("s", NOW) > without_index + 32_000);
    node.send("XGROUP DELCONSUMER s g a", NOW);
    assert!(node.memory_usage("s", NOW) < without_index / 2);
}

#[test]
fn claim_propagates_older_commands_that_recreate_the_group() {
    for options in ["", " NOACK", " COUNT 1", " COUNT 3 NOACK"] {
        let (mut primary, mut replica) = (node(5, 3), node(5, 3));
        for node in [&mut primary, &mut replica] {
            node.send("XDEL s 1", NOW);
            node.send("XNACK s g FATAL IDS 1 3", NOW);
        }
        assert_ne!(
            read(&mut primary, &format!("CLAIM 5{options}"), NOW + 5),
            ""
        );
        let Propagation::Instead(commands) = &primary.effects.propagation else {
            panic!("the command must be rewritten");
        };
        let mut stream = Vec::new();
        for command in commands {
            assert!(command[0] == b"XCLAIM" || command[0] == b"XGROUP");
            write_command(
                &mut stream,
                &command.iter().map(Vec::as_slice).collect::<Vec<_>>(),
            );
        }
        replica.replay(&stream, NOW + 5);
        let state = |node: &mut Node| node.send("XINFO STREAM s FULL", NOW + 5);
        assert_eq!(state(&mut replica), state(&mut primary), "{options}");
    }
}
