//! Runs the programs in `examples/python`, which use popular libraries. Each must keep working
//! after the primary that holds its data is killed. They have the permissions that the manual
//! recommends for applications.

#![allow(clippy::print_stdout, reason = "prints measurements")]

use std::io::{Read, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::harness::cluster::{Cluster, Node};
use crate::harness::{Server, application_user, python};

const CONF: [&str; 1] = ["cluster-node-timeout 1000"];
/// The text before and after the port number in a program's prompt to kill a node.
const KILL_PROMPT: (&str, &str) = ("Kill the node on port ", " (kill -9), then press Enter. ");

/// Runs a program to completion, calling `kill` when it prompts for that. Returns its output.
fn run_example(python: PathBuf, program: &str, ports: &[u16], kill: impl FnOnce(u16)) -> String {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../examples/python");
    let mut command = Command::new(python);
    command.current_dir(folder).args(["-B", program]);
    command.args(ports.iter().map(u16::to_string));
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let (mut input, mut output) = (child.stdin.take().unwrap(), child.stdout.take().unwrap());
    let mut printed = String::new();
    let mut kill = Some(kill);
    let mut byte = [0];
    while output.read(&mut byte).unwrap() > 0 {
        printed.push(char::from(byte[0]));
        let port = printed.strip_suffix(KILL_PROMPT.1);
        if let Some((_, port)) = port.and_then(|printed| printed.rsplit_once(KILL_PROMPT.0)) {
            kill.take().unwrap()(port.parse().unwrap());
            input.write_all(b"\n").unwrap();
        }
    }
    let ended = child.wait().unwrap();
    assert!(ended.success() && printed.ends_with("ok\n"), "{printed}");
    assert!(
        kill.is_none(),
        "the program never asked to kill a node: {printed}"
    );
    printed
}

/// Runs a program against a cluster, and kills the node that it names.
fn run_with_failover(modules: &str, program: &str) -> String {
    let python = python(modules);
    let mut cluster = Cluster::start(&CONF);
    application_user::restrict_default(cluster.nodes.iter().map(Node::client));
    let port = cluster.nodes[5].port;
    run_example(python, program, &[port], |port| {
        let node = cluster.nodes.iter_mut().find(|node| node.port == port);
        let node = node.unwrap();
        // Wait for the replica, because losing unreplicated writes is not under test here.
        node.client()
            .wait_until(&["INFO", "replication"], replica_is_caught_up);
        node.kill();
    })
}

/// Returns `true` if the replica has acknowledged the primary's whole replication stream.
fn replica_is_caught_up(info: &str) -> bool {
    let field = |name| info.lines().find_map(|line| line.strip_prefix(name));
    let end = field("master_repl_offset:").unwrap_or_default();
    field("slave0:").is_some_and(|replica| replica.contains(&format!("offset={end},")))
}

#[test]
#[ignore = "needs Python with redis and flask_caching"]
fn cache_example_survives_failover() {
    run_with_failover("redis, flask_caching", "cache.py");
}

#[test]
#[ignore = "needs Python with redis, flask_session and cachelib"]
fn sessions_example_survives_failover() {
    run_with_failover("redis, flask_session, cachelib", "sessions.py");
}

#[test]
#[ignore = "needs Python with redis and limits"]
fn rate_limit_example_survives_failover() {
    run_with_failover("redis, limits", "rate_limit.py");
}

#[test]
#[ignore = "needs Python with redis"]
fn lock_example_survives_failover() {
    let printed = run_with_failover("redis", "lock.py");
    // The example must not grant a lock that no replica has acknowledged.
    assert_contains!(printed, "until its shard has a replica again");
}

#[test]
#[ignore = "needs Python with redis and pottery"]
fn redlock_example_survives_loss_of_one_of_three_servers() {
    let python = python("redis, pottery");
    let mut servers = [(); 3].map(|()| Server::start(&[]));
    application_user::restrict_default(servers.iter().map(|it| it.client()));
    let ports = servers.each_ref().map(|server| server.port);
    run_example(python, "redlock.py", &ports, |port| {
        let server = servers.iter_mut().find(|server| server.port == port);
        server.unwrap().kill();
    });
}
