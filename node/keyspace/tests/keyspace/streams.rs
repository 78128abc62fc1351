//! Stream edge cases that random commands rarely reach: ID generation, ID exhaustion and group lag.

use crate::common::Node;
use shoal_keyspace::{Keyspace, KeyspaceConfig, Propagation};

const NOW: i64 = 1_000_000;

fn node() -> Node {
    Node::new(Keyspace::new(KeyspaceConfig::standalone(16), 1))
}

/// Extracts the ID from an XADD reply.
fn id(reply: &str) -> &str {
    reply.split("\r\n").nth(1).unwrap_or(reply)
}

#[test]
fn xadd_generated_ids_follow_clock_and_never_decrease() {
    let mut node = node();
    for (now, command, expected) in [
        (NOW, "XADD s * f v", "1000000-0"),
        (NOW, "XADD s * f v", "1000000-1"),
        (NOW - 500, "XADD s * f v", "1000000-2"),
        (NOW + 1, "XADD s * f v", "1000001-0"),
        (NOW, "XADD s 1000001-* f v", "1000001-1"),
        (
            NOW,
            "XADD s 2000000-18446744073709551615 f v",
            "2000000-18446744073709551615",
        ),
        // The clock is behind the last ID, whose sequence number is exhausted.
        (NOW, "XADD s * f v", "2000001-0"),
        (NOW, "XADD fresh 0-* f v", "0-1"),
    ] {
        assert_eq!(id(&node.send(command, now)), expected, "{command}");
    }
}

#[test]
fn xadd_with_exhausted_or_smaller_id_is_rejected() {
    let mut node = node();
    let too_small =
        "-ERR The ID specified in XADD is equal or smaller than the target stream top item\r\n";
    let exhausted =
        "-ERR The stream has exhausted the last possible ID, unable to add more items\r\n";
    node.send("XADD s 5-18446744073709551615 f v", NOW);
    assert_eq!(node.send("XADD s 5-* f v", NOW), too_small);
    assert_eq!(node.send("XADD s 5 f v", NOW), too_small);
    node.send("XSETID s 18446744073709551615-18446744073709551615", NOW);
    assert_eq!(node.send("XADD s * f v", NOW), exhausted);
    assert_eq!(node.send("XADD s 7-7 f v", NOW), exhausted);
    let zero = "-ERR The ID specified in XADD must be greater than 0-0\r\n";
    assert_eq!(node.send("XADD nosuch 0-0 f v", NOW), zero);
    assert_eq!(node.send("EXISTS nosuch", NOW), ":0\r\n");
}

/// Returns the `entries-read` and `lag` of the only group, from XINFO GROUPS.
fn read_lag(node: &mut Node) -> (String, String) {
    let reply = node.send("XINFO GROUPS s", NOW);
    let lines: Vec<&str> = reply.split("\r\n").collect();
    let value_of = |name: &str| {
        let at = lines.iter().position(|line| *line == name).unwrap_or(0);
        lines[at + 1].to_owned()
    };
    (value_of("entries-read"), value_of("lag"))
}

#[test]
fn consumer_group_lag_is_null_if_an_entry_was_deleted_before_the_group_read_it() {
    let mut node = node();
    for command in [
        "XGROUP CREATE s g $ MKSTREAM",
        "XADD s 1-0 x a",
        "XADD s 2-0 x b",
        "XADD s 3-0 x c",
        "XADD s 4-0 x d",
        "XADD s 5-0 x e",
    ] {
        node.send(command, NOW);
    }
    // The expected `entries-read` and `lag` after each command are the replies of Redis 8.8. `$-1`
    // is null, which means that the value is unknown.
    for (command, read, lag) in [
        ("XLEN s", "$-1", ":5"),
        ("XREADGROUP GROUP g c COUNT 1 STREAMS s >", ":1", ":4"),
        ("XREADGROUP GROUP g c COUNT 1 STREAMS s >", ":2", ":3"),
        ("XGROUP SETID s g 3-0", "$-1", "$-1"),
        ("XGROUP SETID s g 3-0 ENTRIESREAD 3", ":3", ":2"),
        ("XDEL s 4-0", ":3", "$-1"),
        // This read moves the group past the deleted entry 4-0, which then counts as read.
        ("XREADGROUP GROUP g c COUNT 1 STREAMS s >", ":5", ":0"),
        ("XADD s 6-0 x f", ":5", ":1"),
        ("XGROUP SETID s g 0", "$-1", "$-1"),
        // The trim removes everything before 5-0, so the gap left by deleting 4-0 is gone and the
        // lag can be computed again.
        ("XTRIM s MINID 5-0", "$-1", ":2"),
    ] {
        node.send(command, NOW);
        assert_eq!(read_lag(&mut node), (read.into(), lag.into()), "{command}");
    }
}

#[test]
fn group_lag_reaches_zero_even_if_unread_entries_were_deleted() {
    for (removal, lag) in [
        ("XTRIM s MAXLEN 2", ":2"),
        ("XTRIM s MINID 9", ":2"),
        ("XTRIM s MAXLEN 2 DELREF", ":2"),
        ("XDEL s 1 2 3", ":7"),
        ("XDEL s 3", "$-1"),
        ("XDELEX s IDS 1 7", "$-1"),
    ] {
        let mut node = node();
        for id in 1..=10 {
            node.send(&format!("XADD s {id} f v"), NOW);
        }
        node.send("XGROUP CREATE s g 0", NOW);
        node.send("XREADGROUP GROUP g c COUNT 2 STREAMS s >", NOW);
        node.send(removal, NOW);
        assert_eq!(read_lag(&mut node), (":2".into(), lag.into()), "{removal}");
        node.send("XREADGROUP GROUP g c STREAMS s >", NOW);
        assert_eq!(
            read_lag(&mut node),
            (":10".into(), ":0".into()),
            "{removal}"
        );
    }
}

#[test]
fn entries_read_counter_of_a_consumer_group_is_recomputed_instead_of_overflowing() {
    let mut node = node();
    node.send("XADD s 1 f v", NOW);
    node.send("XADD s 2 f v", NOW);
    node.from_primary = true;
    node.send("XGROUP CREATE s g 1 ENTRIESREAD 9223372036854775807", NOW);
    node.send("XREADGROUP GROUP g c STREAMS s >", NOW);
    assert_eq!(read_lag(&mut node), (":2".into(), ":0".into()));
}

#[test]
fn reading_does_not_raise_the_entries_read_counter_above_entries_added() {
    let mut node = node();
    for id in 1..=4 {
        node.send(&format!("XADD s {id} f v"), NOW);
    }
    node.send("XGROUP CREATE s g 1 ENTRIESREAD 3", NOW);
    node.send("XREADGROUP GROUP g c STREAMS s >", NOW);
    assert_eq!(read_lag(&mut node), (":4".into(), ":0".into()));
}

#[test]
fn entriesread_above_entries_added_is_capped_and_propagated_as_stored() {
    let mut node = node();
    let mut assert_propagates = |command: &str, expected: Option<&str>, counter: &str| {
        assert_eq!(node.send(command, NOW), "+OK\r\n");
        let expected = expected.map_or(Propagation::Verbatim, |text| {
            Propagation::Instead(vec![text.split(' ').map(Vec::from).collect()])
        });
        assert_eq!(node.effects.propagation, expected);
        assert_eq!(read_lag(&mut node).0, counter, "{command}");
    };
    assert_propagates(
        "XGROUP CREATE s g 0 ENTRIESREAD 50 MKSTREAM",
        Some("XGROUP CREATE s g 0 ENTRIESREAD 0 MKSTREAM"),
        ":0",
    );
    assert_propagates("XSETID s 3 ENTRIESADDED 3", None, ":0");
    assert_propagates(
        "XGROUP SETID s g 1 ENTRIESREAD 9",
        Some("XGROUP SETID s g 1 ENTRIESREAD 3"),
        ":3",
    );
    assert_propagates("XGROUP SETID s g 1 ENTRIESREAD 3", None, ":3");
    // As in Redis 8.8, XSETID does not lower the counter.
    assert_propagates("XSETID s 3 ENTRIESADDED 1", None, ":3");
}

#[test]
fn entriesread_from_the_primary_or_a_payload_is_stored_unchanged() {
    let mut node = node();
    node.send("XADD s 1 f v", NOW);
    node.from_primary = true;
    node.send("XGROUP CREATE s g 0 ENTRIESREAD 50", NOW);
    assert_eq!(read_lag(&mut node).0, ":50");
    node.from_primary = false;
    let reply = node.run(&[b"DUMP", b"s"], NOW);
    let start = reply.iter().position(|byte| *byte == b'\n').unwrap() + 1;
    let restore: [&[u8]; 5] = [
        b"RESTORE",
        b"s",
        b"0",
        &reply[start..reply.len() - 2],
        b"REPLACE",
    ];
    assert_eq!(node.run(&restore, NOW), b"+OK\r\n");
    assert_eq!(read_lag(&mut node).0, ":50");
}

#[test]
fn emptied_stream_keeps_key_and_last_id() {
    let mut node = node();
    node.send("XADD s 7-0 f v", NOW);
    assert_eq!(node.send("XDEL s 7-0", NOW), ":1\r\n");
    assert_eq!(node.send("EXISTS s", NOW), ":1\r\n");
    assert_eq!(id(&node.send("XADD s 7-* f v", NOW)), "7-1");
    assert_eq!(id(&node.send("XADD s MAXLEN 0 * f v", NOW)), "1000000-0");
    assert_eq!(node.send("XLEN s", NOW), ":0\r\n");
    assert_eq!(node.send("TYPE s", NOW), "+stream\r\n");
}
