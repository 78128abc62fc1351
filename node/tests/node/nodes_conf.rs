//! A nodes.conf that ends too early: the start is refused with its name and the place, and nothing is lost by it.
//!
//! Every seventh byte is tried, and the ends of the lines; `SHOAL_EVERY_BYTE=1` tries all of them.

use std::fs;
use std::path::Path;

use crate::harness::{Server, free_port, run, shoal};

const WORDS: [&str; 6] = [
    "--appendonly",
    "yes",
    "--save",
    "",
    "--cluster-require-full-coverage",
    "no",
];

/// A node with slots and data that has ended.
fn lived() -> Server {
    let mut server = Server::start_node(&WORDS);
    let mut client = server.client();
    client.text(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    client.wait_for_reply(&["SET", "key", "value"], "OK");
    client.send(b"SHUTDOWN\r\n");
    server.wait_for_end();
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
fn is_refused_wherever_it_is_cut() {
    let mut server = lived();
    let path = server.file("nodes.conf");
    let whole = fs::read(&path).unwrap();
    for len in (1..whole.len()).filter(|len| is_tried(&whole, *len)) {
        fs::write(&path, &whole[..len]).unwrap();
        let said = failed_node_start(server.home.path(), &WORDS);
        let line = 1 + whole[..len - 1]
            .iter()
            .filter(|byte| **byte == b'\n')
            .count();
        let named = format!("corrupted cluster config file nodes.conf: line {line}");
        assert!(said.contains(&named), "cut to {len}: {said}");
        assert_eq!(fs::read(&path).unwrap(), &whole[..len], "it stays as it is");
    }
    // With the file as it was, everything is there.
    fs::write(&path, &whole).unwrap();
    server.restart();
    let mut client = server.client();
    client.wait_for_reply(&["GET", "key"], "value");
}

/// As with redis-server: a first start that was interrupted leaves such a file.
#[test]
fn without_a_byte_it_belongs_to_a_new_node_which_keeps_its_data() {
    let mut server = lived();
    fs::write(server.file("nodes.conf"), "").unwrap();
    server.restart();
    let log = server.log();
    assert_contains!(log, "nodes.conf is empty: starting as a new node");
    let mut client = server.client();
    client.wait_for_reply(&["GET", "key"], "value");
}
