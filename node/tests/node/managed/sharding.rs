//! The results that clients get when a cluster gains shards or changes its primary.

use super::recommended::Recommended;
use crate::harness::cluster::wait_long;
use crate::harness::{Client, expect_success, run_shoal, words};

fn connect(port: u16) -> Client {
    Client::try_connect(port).unwrap().long_timeout()
}

/// Introduces itself as a Redis replica does.
fn standalone_replica(port: u16) -> Client {
    let mut client = connect(port);
    client.ok(&words("REPLCONF listening-port 6379"));
    client.ok(&words("REPLCONF capa eof capa psync2"));
    client
}

#[test]
fn first_split_needs_the_acceptance_of_commands_that_stop_being_atomic() {
    let cluster = Recommended::found_with("", "cluster-autopilot-replicas 0");
    let address = cluster.nodes[0].address();
    let mut client = connect(cluster.proxies[0]);
    client.ok(&words("MSET a 1 b 2"));
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("shoal.conf");
    let path = file.to_str().unwrap();
    let apply = ["apply", path, &address, "--partial", "--yes"];
    std::fs::write(&file, "cluster-unsharded-databases 1-15\n").unwrap();
    for command in [&apply[..], &["shard", &address, "--yes"]] {
        let (has_succeeded, error) = run_shoal(command);
        assert!(!has_succeeded, "{error}");
        assert_contains!(error, r#"mset "a" "b""#);
        assert_contains!(error, "proxy-multi-key split");
    }
    let accepted = "cluster-unsharded-databases 1-15\nproxy-multi-key split\n";
    std::fs::write(&file, accepted).unwrap();
    expect_success(run_shoal(&apply));
    client.wait_for_reply(&words("MGET a b"), "1 2");
}

#[test]
#[ignore = "slow"]
fn standalone_replica_is_disconnected_and_refused_once_there_are_several_shards() {
    let cluster = Recommended::found_with("", "cluster-autopilot-replicas 0");
    let primary = cluster.nodes.iter().find(|node| !node.is_replica());
    let primary = primary.unwrap();
    let mut replica = standalone_replica(primary.port);
    replica.send(b"PSYNC ? -1\r\n");
    let is_listed = || (primary.text(&words("INFO replication"))).contains("port=6379,");
    wait_long("the replica", is_listed);
    cluster.shard_over_founders();
    assert!(!is_listed());
    for request in ["PSYNC ? -1", "SYNC"] {
        let reply = standalone_replica(primary.port).text(&words(request));
        assert_contains!(reply, "several shards");
    }
}

#[test]
fn scan_cursors_are_valid_on_every_node() {
    let cluster = Recommended::found("");
    let mut writer = connect(cluster.proxies[0]);
    for number in 0..600 {
        writer.ask(&["HSET", "hash", &format!("field:{number}"), "value"]);
        writer.ok(&["SET", &format!("key:{number}"), "value"]);
    }
    assert_eq!(writer.number(&words("WAIT 2 0")), 2);
    let mut readers = Vec::from_iter(cluster.nodes.iter().map(|node| connect(node.port)));
    for reader in &mut readers {
        reader.ok(&["READONLY"]);
    }
    for (command, prefix) in [("SCAN", "key:"), ("HSCAN hash", "field:")] {
        let (mut cursor, mut found) = ("0".to_owned(), std::collections::BTreeSet::new());
        for step in 0.. {
            let page = readers[step % 3].text(&words(&format!("{command} {cursor}")));
            let mut items = page.split_whitespace().map(str::to_owned);
            cursor = items.next().unwrap();
            assert!(cursor.parse::<u64>().is_ok(), "{page}");
            found.extend(items.filter(|item| item.starts_with(prefix)));
            if cursor == "0" {
                break;
            }
        }
        assert_eq!(found.len(), 600, "{command}");
    }
}
