//! The Sentinel clients of common libraries follow a failover.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use redis::sentinel::{SentinelClient, SentinelServerType};

use super::Deployment;
use crate::harness::cluster::{AGREEMENT_TIMEOUT, wait_long};
use crate::harness::javascript::javascript;
use crate::harness::python;

/// A client process that is killed on drop.
pub(super) struct Script(pub(super) Child);

impl Drop for Script {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs a script of `tests/clients/sentinel`, which prints the port of the primary before and after
/// a failover.
fn expect_script_to_follow_failover(mut command: Command) {
    let mut deployment = Deployment::start();
    command.args(deployment.sentinel_ports().map(|port| port.to_string()));
    let mut script = Script(command.stdout(Stdio::piped()).spawn().unwrap());
    let output = BufReader::new(script.0.stdout.take().unwrap());
    let (sender, lines) = std::sync::mpsc::channel();
    std::thread::spawn(move || output.lines().try_for_each(|it| sender.send(it.unwrap())));
    let next_port = || lines.recv_timeout(AGREEMENT_TIMEOUT).unwrap();
    assert_eq!(next_port(), deployment.nodes[0].port.to_string());
    let promoted = deployment.fail_over();
    assert_eq!(next_port(), promoted.port.to_string());
}

#[test]
fn redis_py_follows_a_failover() {
    if let Some(python) = python("redis") {
        let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients");
        let mut command = Command::new(python);
        command.arg(scripts.join("sentinel/redis_py.py"));
        expect_script_to_follow_failover(command);
    }
}

fn expect_javascript_to_follow_failover(package: &str) {
    if let Some(mut command) = javascript("sentinel/clients.cjs", package) {
        command.arg(package);
        expect_script_to_follow_failover(command);
    }
}

#[test]
fn ioredis_follows_a_failover() {
    expect_javascript_to_follow_failover("ioredis");
}

#[test]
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
