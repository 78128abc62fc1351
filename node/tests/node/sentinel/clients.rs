//! The Sentinel clients of common libraries follow a failover.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use redis::sentinel::{SentinelClient, SentinelServerType};

use super::{Deployment, MASTER_ADDRESS, REPLICAS};
use crate::harness::cluster::{AGREEMENT_TIMEOUT, wait_long};
use crate::harness::javascript::javascript;
use crate::harness::{Process, output_text, python, require, run, text_of, tool, words};

fn script(name: &str) -> PathBuf {
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients/sentinel");
    scripts.join(name)
}

/// Runs a script of `tests/clients/sentinel`, which prints the port of the primary before and after
/// a failover.
fn expect_script_to_follow_failover(mut command: Command) {
    let mut deployment = Deployment::start();
    command.args(deployment.sentinel_ports().map(|port| port.to_string()));
    let mut script = Process::spawn(command.stdout(Stdio::piped()));
    let lines = script.lines();
    let next_port = || lines.recv_timeout(AGREEMENT_TIMEOUT).unwrap();
    assert_eq!(next_port(), deployment.nodes[0].port.to_string());
    let promoted = deployment.fail_over();
    assert_eq!(next_port(), promoted.port.to_string());
}

#[test]
#[ignore = "needs Python with redis"]
fn redis_py_follows_a_failover() {
    let mut command = Command::new(python("redis"));
    command.arg(script("redis_py.py"));
    expect_script_to_follow_failover(command);
}

fn expect_javascript_to_follow_failover(package: &str) {
    let mut command = javascript("sentinel/clients.cjs", package);
    command.arg(package);
    expect_script_to_follow_failover(command);
}

#[test]
#[ignore = "needs Node.js with ioredis"]
fn ioredis_follows_a_failover() {
    expect_javascript_to_follow_failover("ioredis");
}

#[test]
#[ignore = "needs Node.js with redis"]
fn node_redis_follows_a_failover() {
    expect_javascript_to_follow_failover("redis");
}

#[test]
fn redis_crate_follows_a_failover() {
    let mut deployment = Deployment::start();
    let url = |port| format!("redis://127.0.0.1:{port}");
    let urls: Vec<String> = deployment.sentinel_ports().map(url).collect();
    let client =
        |role| SentinelClient::build(urls.clone(), "mymaster".to_owned(), None, role).unwrap();
    let mut primary = client(SentinelServerType::Master);
    let mut increment = || {
        let mut connection = primary.get_connection().ok()?;
        redis::cmd("INCR")
            .arg("n")
            .query::<u32>(&mut connection)
            .ok()
    };
    assert_eq!(increment(), Some(1));
    for node in &deployment.nodes {
        node.client().wait_for_reply(&["GET", "n"], "1");
    }
    let mut replica = client(SentinelServerType::Replica)
        .get_connection()
        .unwrap();
    assert_eq!(redis::cmd("GET").arg("n").query(&mut replica), Ok(1));
    let promoted = deployment.fail_over();
    assert_eq!(wait_long("a write", &mut increment), 2);
    assert_eq!(promoted.text(&["GET", "n"]), "2");
}

/// Returns the command that runs the Predis script in `mode`. Old versions of Predis ignore
/// `master-link-status`.
fn predis(mode: &str) -> Command {
    let php = tool("php");
    let probe = "require 'Predis/autoload.php'; exit(+version_compare(Predis\\Client::VERSION, '2.4', '<'));";
    require("PHP with Predis 2.4", || {
        let is_recent = run(&php, &["-r", probe]).status.success();
        is_recent
            .then_some(())
            .ok_or("install the package php-predis of Debian 13 or later")
    });
    let mut command = Command::new(php);
    command.arg(script("predis.php")).arg(mode);
    command
}

#[test]
#[ignore = "needs PHP with Predis 2.4"]
fn predis_follows_a_failover() {
    expect_script_to_follow_failover(predis("follow"));
}

#[test]
#[ignore = "needs PHP with Predis 2.4"]
fn predis_does_not_read_from_a_replica_without_data() {
    let mut command = predis("read");
    let mut deployment = Deployment::start();
    deployment.nodes[0].ok(&["SET", "k", "v"]);
    deployment.nodes[1]
        .client()
        .wait_for_reply(&["GET", "k"], "v");
    deployment.nodes[0].ok(&["CONFIG", "SET", "repl-diskless-sync-delay", "1000"]);
    deployment.nodes[2].kill();
    deployment.restart_empty(2);
    deployment.sentinel(0).wait_until(&REPLICAS, |reply| {
        reply.contains("master-link-status err") && reply.matches("flags slave ").count() == 2
    });
    assert_eq!(deployment.nodes[2].text(&["GET", "k"]), "(nil)");
    command.args(deployment.sentinel_ports().take(1).map(|it| it.to_string()));
    assert_eq!(output_text(&command.output().unwrap()), "v\n".repeat(20));
}

/// Replays what rueidis sends to a Sentinel. That client fails if any of these commands does, and
/// chooses among all replicas that lack the field `s-down-time`. `.ci/rueidis` runs the client
/// itself.
#[test]
#[ignore = "slow"]
fn handshake_and_replica_selection_of_rueidis_work_after_a_failover() {
    let mut deployment = Deployment::start();
    let primary = deployment.fail_over().port;
    let mut sentinel = deployment.sentinel(1);
    sentinel.wait_for_reply(&MASTER_ADDRESS, &format!("127.0.0.1 {primary}"));
    for command in [
        "HELLO 3",
        "CLIENT TRACKING ON OPTIN",
        "CLIENT NO-EVICT ON",
        "CLIENT SETINFO LIB-NAME rueidis",
        "UNSUBSCRIBE +switch-master",
        "SUBSCRIBE +switch-master",
        "SENTINEL SENTINELS mymaster",
    ] {
        let reply = sentinel.ask(&words(command));
        assert_eq!(reply.as_error(), None, "{command}");
    }
    let replicas = sentinel.ask(&REPLICAS);
    let eligible = replicas.as_items().unwrap().iter().filter_map(|replica| {
        let field = |name| replica.as_pairs().unwrap().find(|it| text_of(it.0) == name);
        field("port").filter(|_| field("s-down-time").is_none())
    });
    let survivors = deployment.nodes[1..].iter().map(|it| it.port);
    let expected = survivors
        .filter(|it| *it != primary)
        .map(|it| it.to_string());
    assert_eq!(replicas.as_items().unwrap().len(), 2);
    assert!(eligible.map(|it| text_of(it.1)).eq(expected));
}
