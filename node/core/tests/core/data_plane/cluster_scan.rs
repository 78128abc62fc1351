//! `CLUSTERSCAN`, compatible with Valkey 9.1.

use crate::support::{Rig, whole_cluster};

fn page(rig: &mut Rig, client: shoal_core::ClientId, command: &str) -> (String, Vec<String>) {
    let reply = rig.ask(client, command);
    let words: Vec<&str> = reply.split("\r\n").collect();
    assert_eq!(words[0], "*2", "{command}: {reply}");
    let keys = words.iter().skip(5).step_by(2);
    (words[2].to_owned(), keys.map(ToString::to_string).collect())
}

#[test]
fn clusterscan_full_iteration_returns_every_key() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    for n in 0..200 {
        rig.ask(client, &format!("SET key{n} x"));
    }
    let (mut cursor, mut found) = ("0".to_owned(), Vec::new());
    loop {
        let (next, keys) = page(&mut rig, client, &format!("CLUSTERSCAN {cursor} COUNT 7"));
        found.extend(keys);
        if next == "0" {
            break;
        }
        cursor = next;
    }
    found.sort();
    found.dedup();
    assert_eq!(found.len(), 200);
}

/// A well-formed cursor that this node did not issue restarts the scan of its slot.
#[test]
fn clusterscan_rejects_malformed_cursor() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    for n in 0..50 {
        rig.ask(client, &format!("SET {{foo}}{n} x"));
    }
    let all = "CLUSTERSCAN 0-{foo}-09393399393 COUNT 100 MATCH {foo}*";
    let (next, keys) = page(&mut rig, client, all);
    assert_eq!((next.as_str(), keys.len()), ("0", 50));
    for cursor in ["0-{foo}", "0-foo-0", "x-{foo}-0", "0-{foo}-x", "1"] {
        let expected = "-ERR Invalid cursor\r\n";
        rig.expect(client, &format!("CLUSTERSCAN {cursor}"), expected);
    }
}

#[test]
fn clusterscan_with_hash_tag_pattern_skips_to_its_slot() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.ask(client, "SET {foo}1 x");
    rig.ask(client, "SET {bar}1 x");
    // The cursor is in the slot of `bar` (5061), but the pattern can match only in the slot of
    // `foo` (12182).
    let command = "CLUSTERSCAN 0-{bar}-0 MATCH {foo}*";
    let (next, keys) = page(&mut rig, client, command);
    assert!(keys.is_empty());
    let command = format!("CLUSTERSCAN {next} MATCH {{foo}}*");
    let found = page(&mut rig, client, &command);
    assert_eq!(found, ("0".to_owned(), vec!["{foo}1".to_owned()]));
    let command = "CLUSTERSCAN 0-{foo}-0 MATCH {bar}*";
    let found = page(&mut rig, client, command);
    assert_eq!(found, ("0".to_owned(), Vec::new()));
    let expected = "-ERR SLOT option can only be specified once\r\n";
    rig.expect(client, "CLUSTERSCAN 0 SLOT 1 SLOT 1", expected);
}

#[test]
fn clusterscan_returns_no_keys_if_match_pattern_hashes_to_a_different_slot() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.ask(client, "SET {foo}1 x");
    for cursor in ["0", "0-{foo}-0"] {
        let command = format!("CLUSTERSCAN {cursor} SLOT 12182 MATCH {{bar}}*");
        assert_eq!(
            page(&mut rig, client, &command),
            ("0".to_owned(), Vec::new())
        );
    }
}
