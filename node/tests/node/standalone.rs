//! Real clients against a standalone server: databases, transactions and blocking commands.

use std::process::{Command, Stdio};

use crate::cluster_clients::run_in_both_protocols;
use crate::harness::{Server, python, redis_cli, tool};

#[test]
#[ignore = "needs Python with redis"]
fn redis_py_uses_databases_transactions_and_blocking_commands() {
    let python = python("redis");
    let server = Server::start(&[]);
    run_in_both_protocols(&python, "standalone.py", server.port);
}

#[test]
#[ignore = "needs redis-cli"]
fn redis_cli_brpop_wakes_only_for_push_in_its_database() {
    let cli = tool("redis-cli");
    let server = Server::start(&[]);
    let mut client = server.client();
    let port = server.port.to_string();
    let mut waiting = Command::new(&cli);
    waiting.args(["-p", &port, "-n", "3", "BRPOP", "jobs", "0"]);
    let waiting = waiting.stdin(Stdio::null()).stdout(Stdio::piped());
    let waiting = waiting.spawn().unwrap();
    client.wait_for_text(&["INFO", "clients"], "blocked_clients:1\r\n");
    assert_eq!(client.text(&["RPUSH", "jobs", "elsewhere"]), "1");
    client.ok(&["SELECT", "3"]);
    assert_eq!(client.text(&["RPUSH", "jobs", "here"]), "1");
    let output = waiting.wait_with_output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), "jobs\nhere\n");
    assert_eq!(client.text(&["EXISTS", "jobs"]), "0");
}

#[test]
#[ignore = "needs redis-cli"]
fn redis_cli_database_commands_work_and_cluster_commands_fail() {
    let server = Server::start(&[]);
    for (args, expected) in [
        (&["-n", "15", "SET", "k", "v"][..], "OK"),
        (&["-n", "16", "PING"], "ERR DB index is out of range"),
        (&["-n", "15", "MOVE", "k", "0"], "1"),
        (&["GET", "k"], "v"),
        (&["COPY", "k", "k", "DB", "2"], "1"),
        (&["SWAPDB", "2", "3"], "OK"),
        (&["-n", "3", "DBSIZE"], "1"),
        (&["FLUSHALL", "SYNC"], "OK"),
        (
            &["CLUSTER", "INFO"],
            "ERR This instance has cluster support disabled",
        ),
        (
            &["ASKING"],
            "ERR This instance has cluster support disabled",
        ),
    ] {
        let answer = redis_cli(server.port, args);
        assert!(answer.contains(expected), "{args:?}: {answer}");
    }
}
