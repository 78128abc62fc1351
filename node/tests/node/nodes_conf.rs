//! Loading and saving nodes.conf. A truncated file fails startup with the file name and line
//! number, and no data is lost.
//!
//! The file is truncated at every seventh byte and at line ends, or everywhere with
//! `SHOAL_EVERY_BYTE=1`.

use std::fs;
use std::path::Path;

use crate::harness::{Server, free_port, run, shoal, text_of, wait_for};

const OPTIONS: [&str; 6] = [
    "--appendonly",
    "yes",
    "--save",
    "",
    "--cluster-require-full-coverage",
    "no",
];

/// Returns a node that was given slots and a key, and then shut down.
fn stopped_node() -> Server {
    let mut server = Server::start_node(&OPTIONS);
    let mut client = server.client();
    client.text(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    client.wait_for_reply(&["SET", "key", "value"], "OK");
    client.send(b"SHUTDOWN\r\n");
    server.wait_for_exit();
    server
}

/// Starts a cluster node that must refuse to run in `home`, and returns its log.
pub(crate) fn failed_node_start(home: &Path, options: &[&str]) -> String {
    let port = free_port().to_string();
    let home = home.to_str().unwrap();
    let node = ["--dir", home, "--port", &port, "--cluster-enabled", "yes"];
    let output = run(&shoal(), &[&node[..], options].concat());
    assert!(!output.status.success());
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn is_tried(whole: &[u8], len: usize) -> bool {
    let all = std::env::var("SHOAL_EVERY_BYTE").as_deref() == Ok("1");
    let ends_line = whole[len] == b'\n' || whole[len - 1] == b'\n';
    all || len.is_multiple_of(7) || ends_line
}

#[test]
fn truncated_nodes_conf_fails_startup_with_line_number() {
    let mut server = stopped_node();
    let path = server.file("nodes.conf");
    let whole = fs::read(&path).unwrap();
    for len in (1..whole.len()).filter(|len| is_tried(&whole, *len)) {
        fs::write(&path, &whole[..len]).unwrap();
        let log = failed_node_start(server.home.path(), &OPTIONS);
        let line = 1 + whole[..len - 1]
            .iter()
            .filter(|byte| **byte == b'\n')
            .count();
        let named = format!("corrupted cluster config file nodes.conf: line {line}");
        assert!(log.contains(&named), "cut to {len}: {log}");
        assert_eq!(
            fs::read(&path).unwrap(),
            &whole[..len],
            "the file must be unchanged"
        );
    }
    // Restoring the file restores the node with its data.
    fs::write(&path, &whole).unwrap();
    server.restart();
    let mut client = server.client();
    client.wait_for_reply(&["GET", "key"], "value");
}

/// As in Redis, an interrupted first start can leave an empty file.
#[test]
#[ignore = "slow"]
fn empty_nodes_conf_starts_new_node_and_keeps_data() {
    let mut server = stopped_node();
    fs::write(server.file("nodes.conf"), "").unwrap();
    server.restart();
    let log = server.log();
    assert_contains!(log, "nodes.conf is empty: starting as a new node");
    let mut client = server.client();
    client.wait_for_text(&["DBSIZE"], "1");
    client.wait_for_text(&["GET", "key"], "CLUSTERDOWN");
    client.wait_for_reply(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"], "OK");
    client.wait_for_reply(&["GET", "key"], "value");
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

fn contains_bulk(frame: &shoal_resp::Frame, bulk: &[u8]) -> bool {
    let mut items = frame.as_items().into_iter().flatten();
    frame.as_bytes() == Some(bulk) || items.any(|item| contains_bulk(item, bulk))
}

#[test]
fn name_and_zone_that_are_not_utf_8_survive_gossip_save_and_load() {
    let (mut named, mut other) = (Server::start_node(&[]), Server::start_node(&[]));
    let (name, zone): (&[u8], &[u8]) = (b"Gen\xe8ve", b"Z\xfcrich");
    let mut client = named.client();
    for (option, value) in [
        ("cluster-announce-human-nodename", name),
        ("availability-zone", zone),
    ] {
        let reply = client.ask_bytes(&[b"CONFIG", b"SET", option.as_bytes(), value]);
        assert_eq!(text_of(&reply), "OK");
    }
    client.ok(&["CLUSTER", "ADDSLOTS", "0"]);
    client.ok(&["CLUSTER", "MEET", "127.0.0.1", &other.port.to_string()]);
    let is_saved = |server: &Server| {
        let file = fs::read(server.file("nodes.conf")).unwrap();
        contains(&file, &[b"=", name, b","].concat()) && contains(&file, zone)
    };
    wait_for("both nodes to save the names", || {
        is_saved(&named) && is_saved(&other)
    });
    other.wait_for_text(&["CLUSTER", "INFO"], "cluster_slots_assigned:1");
    other.ok(&["CLUSTER", "SAVECONFIG"]);

    // After the restart, nodes.conf is the only source of the names.
    named.kill();
    other.kill();
    other.restart();
    let mut client = other.client();
    client.ok(&["CLUSTER", "SAVECONFIG"]);
    assert!(is_saved(&other));
    for command in ["SHARDS", "SLOTS"] {
        assert!(
            contains_bulk(&client.ask(&["CLUSTER", command]), zone),
            "{command}"
        );
    }
}
