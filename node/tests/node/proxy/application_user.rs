//! The permissions of the manual's user for applications, on a node and through its proxy.

use super::driver::lone_node;
use super::{check, connect};
use crate::harness::application_user::{create, own_database};
use crate::harness::cluster::Node;
use crate::harness::{Client, words};

const ALLOWED: &[&str] = &[
    "PING",
    "HELLO 3",
    "SELECT 1",
    "SELECT 0",
    "INFO",
    "ROLE",
    "TIME",
    "COMMAND COUNT",
    "CLIENT SETNAME worker",
    "CLIENT SETINFO LIB-NAME test",
    "CLIENT LIST",
    "SET app:key 1",
    "WAIT 0 0",
    "WATCH app:key",
    "MULTI",
    "INCR app:key",
    "EXEC",
    "SORT app:list",
    "SCAN 0",
    "KEYS app:*",
    "SCRIPT LOAD return(1)",
    "EVAL return(redis.call('GET',KEYS[1])) 1 app:key",
    "FCALL answer 0",
    "PUBLISH app:news text",
    "CLIENT TRACKING ON",
    "SUBSCRIBE app:news",
];

const DENIED: &[&str] = &[
    "FLUSHALL",
    "FLUSHDB",
    "GET other",
    "DEL other",
    "SORT app:{other} STORE other",
    "PUBLISH other text",
    "FUNCTION FLUSH",
    "FUNCTION DELETE shared",
    "FUNCTION LOAD REPLACE code",
    "FUNCTION RESTORE payload FLUSH",
    "SCRIPT FLUSH",
    "SCRIPT KILL",
    "CONFIG GET requirepass",
    "CLIENT KILL USER default",
];

/// The proxy of an unmanaged cluster refuses these commands for every user.
const DENIED_ON_NODE: &[&str] = &[
    "SWAPDB 0 1",
    "CONFIG SET maxmemory 1",
    "ACL SETUSER app +@all",
    "CLUSTER CONFIG-SET maxmemory 1",
    "CLUSTER FLUSHSLOT 0",
    "TRIMSLOTS RANGES 1 0 16383",
    "CLUSTER RESET",
    "CLIENT PAUSE 1",
    "MONITOR",
    "SYNC",
    "SHUTDOWN",
];

/// Starts a node with another user's key and library, and returns it with the port of its proxy.
fn shared_node(rules: &str) -> (Node, u16) {
    let (node, proxy) = lone_node(&["cluster-databases 2"]);
    let library = "#!lua name=shared\nredis.register_function('answer', function() return 42 end)";
    assert_eq!(node.text(&["FUNCTION", "LOAD", library]), "shared");
    node.ok(&["SET", "other", "value"]);
    create(&mut node.client(), "app", rules);
    (node, proxy)
}

fn log_in(port: u16) -> Client {
    let mut client = connect(port);
    client.ok(&["AUTH", "app", "app-secret"]);
    client
}

fn expect_allowed(port: u16, lines: &[&str]) {
    let mut client = log_in(port);
    for line in lines {
        let reply = client.text(&words(line));
        assert!(!reply.starts_with('-'), "{line}: {reply}");
    }
}

fn expect_denied(port: u16, lines: &[&str]) {
    let mut client = log_in(port);
    for line in lines {
        check(&mut client, &[(line, "-NOPERM")]);
    }
}

#[test]
fn application_user_runs_the_commands_of_client_libraries() {
    let (node, proxy) = shared_node("");
    expect_allowed(proxy, ALLOWED);
    expect_allowed(node.port, ALLOWED);
    expect_allowed(
        node.port,
        &["CLUSTER SLOTS", "CLUSTER SHARDS", "CLUSTER NODES"],
    );
    expect_allowed(node.port, &["CLUSTER INFO", "READONLY", "ASKING"]);
}

#[test]
fn application_user_cannot_reconfigure_or_destroy_other_data() {
    let (node, proxy) = shared_node("");
    expect_denied(node.port, DENIED_ON_NODE);
    for port in [node.port, proxy] {
        expect_denied(port, DENIED);
        let reply = log_in(port).text(&["EVAL", "redis.call('FLUSHALL')", "0"]);
        assert_contains!(reply, "ACL failure");
    }
    assert_eq!(node.text(&["GET", "other"]), "value");
    assert_eq!(node.text(&["FCALL", "answer", "0"]), "42");
}

#[test]
fn application_user_with_own_database_flushes_only_that() {
    let (node, proxy) = shared_node(&format!("{} +flushdb", own_database()));
    for port in [node.port, proxy] {
        expect_denied(port, &["FLUSHDB", "FLUSHALL", "DEL other"]);
        let exchanges = [
            ("SELECT 1", "OK"),
            ("SET other mine", "OK"),
            ("COPY other other DB 0 REPLACE", "-NOPERM"),
            ("FLUSHDB", "OK"),
        ];
        check(&mut log_in(port), &exchanges);
    }
    assert_eq!(node.text(&["GET", "other"]), "value");
}
