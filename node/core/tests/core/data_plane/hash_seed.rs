//! `hash-seed`: `SCAN` cursors that are valid on several nodes.

use std::collections::BTreeSet;

use crate::support::net::Net;

const KEYS: usize = 2000;

/// Returns the number of distinct keys found by a `SCAN` that alternates between a primary and its
/// replica, which has the keys from a full resync.
fn alternating_scan(options: &str) -> usize {
    let mut net = Net::start(2, &format!("enable-debug-command yes\n{options}"));
    net.ask(0, &format!("DEBUG POPULATE {KEYS}"));
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(2000);
    net.expect(1, "DBSIZE", &format!(":{KEYS}\r\n"));
    let (mut cursor, mut keys) = ("0".to_owned(), BTreeSet::new());
    for server in [0, 1].into_iter().cycle() {
        let reply = net.ask(server, &format!("SCAN {cursor}"));
        cursor = reply.lines().nth(2).expect("a cursor").to_owned();
        let found = reply.lines().filter(|line| line.starts_with("key:"));
        keys.extend(found.map(str::to_owned));
        if cursor == "0" {
            break;
        }
    }
    keys.len()
}

#[test]
fn scan_across_nodes_finds_all_keys_only_with_same_hash_seed() {
    assert_eq!(alternating_scan("hash-seed secret"), KEYS);
    assert!(alternating_scan("hash-seed \"\"") < KEYS);
}
