//! Data that a replica has set aside, and the command with which `shoal doctor` brings it back.

use std::path::Path;

use crate::harness::cluster::{Cluster, Node};
use crate::harness::{
    Client, Server, expect_success, run_shoal, shoal, wait_for, with_each_peer, words,
};

const KEYS: usize = 100;

/// Sets all keys to `value`, and waits for the replica.
fn write(mut client: Client, value: &str) {
    for key in 0..KEYS {
        client.ok(&["SET", &key.to_string(), value]);
    }
    client.wait_for_reply(&["WAIT", "1", "1000"], "1");
}

fn assert_values(mut client: Client, value: &str) {
    for key in 0..KEYS {
        assert_eq!(client.text(&["GET", &key.to_string()]), value);
    }
}

fn await_file(mut replica: Client) {
    replica.wait_for_text(&["INFO", "persistence"], "set_aside_files:1\r\n");
    replica.wait_for_text(&["INFO", "replication"], "master_link_status:up");
}

/// Runs the import that `shoal doctor` prints, which adds the missing keys and changes no other. Then
/// runs it with `--replace`.
fn follow_advice(address: &str, mut primary: Client) {
    let command = wait_for("the advice", || {
        let (_, output) = run_shoal(&["doctor", address]);
        let (_, advice) = output.split_once("shoal import ")?;
        Some(format!("import {}", advice.lines().next()?))
    });
    primary.ok(&["SET", "0", "newest"]);
    expect_success(run_shoal(&words(&command)));
    assert_eq!(primary.text(&["GET", "0"]), "newest");
    assert_eq!(primary.text(&["DBSIZE"]), KEYS.to_string());
    expect_success(run_shoal(&words(&command.replace("--keep", "--replace"))));
}

#[test]
fn printed_command_restores_what_an_older_primary_has_erased() {
    let nodes = [(); 2].map(|()| Node::start(shoal(), &["repl-diskless-sync-delay 0"]));
    let mut cluster = Cluster::form(nodes.into());
    let [primary, replica] = &mut cluster.nodes[..] else {
        panic!("two nodes");
    };
    // A primary never yields to such a replica.
    replica.ok(&["CONFIG", "SET", "cluster-replica-no-failover", "yes"]);
    primary.ok(&["SET", "0", "old"]);
    primary.ok(&["SAVE"]);
    write(primary.client(), "new");
    primary.kill();
    primary.restart();
    await_file(replica.client());
    assert_eq!(replica.text(&["DBSIZE"]), "1");

    replica.kill();
    replica.restart();
    primary.wait_for_state("ok");
    follow_advice(&primary.address(), primary.client());
    assert_values(primary.client(), "new");

    std::fs::remove_file(replica.client().info("set_aside_file0")).unwrap();
    wait_for("the finding to end", || {
        !run_shoal(&["doctor", &primary.address()])
            .1
            .contains("aside")
    });
}

/// Restarts a standalone primary with older data and with none, and restores it from its replica.
fn restore_standalone(program: &Path) {
    let args = ["--save", "", "--repl-diskless-sync-delay", "0"];
    for has_file in [false, true] {
        let mut primary = Server::start_program(program, &args);
        let port = primary.port.to_string();
        let replica = Server::start(&["--save", "", "--replicaof", "127.0.0.1", &port]);
        write(primary.client(), "old");
        if has_file {
            primary.ok(&["SAVE"]);
        }
        write(primary.client(), "new");
        primary.kill();
        primary.restart();
        await_file(replica.client());
        follow_advice(&replica.address(), primary.client());
        assert_values(primary.client(), "new");

        // An ordinary full resync writes no further file.
        assert_eq!(primary.text(&["WAIT", "1", "10000"]), "1");
        let resyncs = primary.client().info_number("sync_full");
        primary.ok(&["CONFIG", "SET", "repl-backlog-size", "16384"]);
        replica.signal("STOP");
        primary.text(&["CLIENT", "KILL", "TYPE", "replica"]);
        for _ in 0..100 {
            primary.ok(&["SET", "large", &"x".repeat(10_000)]);
        }
        replica.signal("CONT");
        wait_for("a full resync", || {
            primary.client().info_number("sync_full") > resyncs
        });
        replica.wait_for_text(&["EXISTS", "large"], "1");
        assert_eq!(replica.client().info_number("set_aside_files"), 1);
    }
}

#[test]
#[ignore = "slow"]
fn printed_command_restores_a_standalone_primary() {
    restore_standalone(&shoal());
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn printed_command_restores_a_primary_of_redis_or_valkey() {
    with_each_peer(restore_standalone);
}

#[test]
fn replicaof_command_lets_a_server_discard_its_data() {
    let primary = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let replica = Server::start(&[]);
    replica.ok(&["SET", "key", "value"]);
    replica.ok(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()]);
    replica.wait_for_text(&["INFO", "replication"], "master_link_status:up");
    assert!(!replica.text(&["INFO", "persistence"]).contains("set_aside"));
}
