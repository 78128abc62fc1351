//! Scanning of large sets and hashes during modification, and their incremental freeing.

use std::collections::{BTreeMap, BTreeSet};

use crate::common::Node;
use shoal_keyspace::{Keyspace, KeyspaceConfig};
use shoal_testkit::differential::frame;

const NOW: i64 = 1_000_000;

fn node() -> Node {
    Node::new(Keyspace::new(KeyspaceConfig::standalone(1), 3))
}

/// Runs SSCAN or HSCAN, and returns the next cursor and the members or field names.
fn page(node: &mut Node, command: &str, width: usize) -> (String, Vec<String>) {
    let frame = frame(node.send(command, NOW).as_bytes());
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let parts = frame.as_items().unwrap();
    let items = parts[1].as_items().unwrap().iter().step_by(width);
    let found = items.map(|item| text(item.as_bytes().unwrap())).collect();
    (text(parts[0].as_bytes().unwrap()), found)
}

/// Asserts that a scan returns `stay0` to `stay999` while other elements are added or removed.
fn scan_while_it_changes(scan: &str, add: &str, value: &str, remove: &str, width: usize) {
    for grows in [true, false] {
        let mut node = node();
        let others = if grows { 0 } else { 20_000 };
        for n in 0..1000 {
            node.send(&format!("{add} c stay{n}{value}"), NOW);
        }
        for n in 0..others {
            node.send(&format!("{add} c other{n}{value}"), NOW);
        }
        let (mut cursor, mut seen, mut calls) = ("0".to_owned(), BTreeMap::<String, u32>::new(), 0);
        loop {
            let (next, found) = page(&mut node, &format!("{scan} c {cursor} COUNT 20"), width);
            assert!(found.len() <= 20 + 8 * 2, "{} at once", found.len());
            for text in found {
                *seen.entry(text).or_default() += 1;
            }
            // Add fewer elements than a call returns, or the scan would never finish.
            let changes = if grows { 18 } else { 200 };
            for n in calls * changes..(calls + 1) * changes {
                let change = if grows {
                    format!("{add} c other{n}{value}")
                } else {
                    format!("{remove} c other{n}")
                };
                node.send(&change, NOW);
            }
            calls += 1;
            cursor = next;
            if cursor == "0" {
                break;
            }
        }
        assert!(calls > 20, "{calls} calls");
        for n in 0..1000 {
            assert!(
                seen.contains_key(&format!("stay{n}")),
                "lost stay{n}, growing: {grows}"
            );
        }
    }
}

#[test]
fn sscan_returns_every_member_that_stays_in_the_set_while_the_set_is_resized() {
    scan_while_it_changes("SSCAN", "SADD", "", "SREM", 1);
}

#[test]
fn hscan_returns_every_field_that_stays_in_the_hash_while_the_hash_is_resized() {
    scan_while_it_changes("HSCAN", "HSET", " v", "HDEL", 2);
}

#[test]
fn large_collections_are_freed_in_bounded_steps() {
    for (add, remove) in [
        ("SADD big m", "DEL big"),
        ("HSET big f v m", "DEL big"),
        ("SADD big m", "SPOP big 100000"),
        ("SADD big m", "SPOP big 19999"),
        ("SADD big m", "SUNIONSTORE big nosuch"),
        ("SADD big m", "SET big x"),
        ("SADD big m", "RENAME small big"),
    ] {
        let mut node = node();
        node.send("SADD small 1", NOW);
        for n in 0..20_000 {
            let value = if add.starts_with('H') { " v" } else { "" };
            node.send(&format!("{add}{n}{value}"), NOW);
        }
        assert!(!node.keyspace.free_some(1));
        node.send(remove, NOW);
        let mut steps = 0;
        while node.keyspace.free_some(100) {
            steps += 1;
        }
        assert!(steps > 40, "{remove} after {add}: {steps} steps");
    }
}

#[test]
fn scan_that_changes_its_node_returns_every_member_or_an_error() {
    for (scan, add, width) in [
        ("SSCAN", "SADD c #", 1),
        ("HSCAN", "HSET c # v", 2),
        ("ZSCAN", "ZADD c 1 #", 2),
    ] {
        let mut nodes = [3, 4].map(|seed| {
            let mut config = KeyspaceConfig::standalone(1);
            config.options.checks_cursors = true;
            let mut node = Node::new(Keyspace::new(config, seed));
            for n in 0..1000 {
                node.send(&add.replace('#', &format!("m{n}")), NOW);
            }
            node
        });
        let (mut cursor, mut seen) = ("0".to_owned(), BTreeSet::new());
        while seen.is_empty() || cursor != "0" {
            let node = &mut nodes[usize::from(seen.len() > 500)];
            let (next, found) = page(node, &format!("{scan} c {cursor}"), width);
            assert!(next.parse::<u64>().unwrap() < 1 << 53);
            seen.extend(found);
            cursor = next;
        }
        assert_eq!(seen.len(), 1000, "{scan}");

        for step in 0..8 {
            cursor = page(&mut nodes[step % 2], &format!("{scan} c {cursor}"), width).0;
        }
        let reply = nodes[0].send(&format!("{scan} c {cursor}"), NOW);
        assert!(reply.starts_with("-ERR The scan has changed"), "{reply}");
    }
}
