//! What people use a cluster for first, with the libraries they use: the programs in `examples/python`, each of which goes
//! on after the primary of its data was killed.

#![allow(clippy::print_stdout, reason = "prints measurements")]

use std::io::{Read, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::harness::cluster::Cluster;
use crate::harness::{Server, python};

const LINES: [&str; 1] = ["cluster-node-timeout 1000"];
/// What a program says when it wants a node to be killed, before and behind the port.
const WISH: (&str, &str) = ("Kill the node on port ", " (kill -9), then press Enter. ");

/// Runs a program to its end, and does what it asks for. Returns all that it said.
fn follow(python: PathBuf, program: &str, ports: &[u16], kill: impl FnOnce(u16)) -> String {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../examples/python");
    let mut command = Command::new(python);
    command.current_dir(folder).args(["-B", program]);
    command.args(ports.iter().map(u16::to_string));
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let (mut input, mut output) = (child.stdin.take().unwrap(), child.stdout.take().unwrap());
    let mut said = String::new();
    let mut kill = Some(kill);
    let mut byte = [0];
    while output.read(&mut byte).unwrap() > 0 {
        said.push(char::from(byte[0]));
        let port = said.strip_suffix(WISH.1);
        if let Some((_, port)) = port.and_then(|said| said.rsplit_once(WISH.0)) {
            kill.take().unwrap()(port.parse().unwrap());
            input.write_all(b"\n").unwrap();
        }
    }
    let ended = child.wait().unwrap();
    assert!(ended.success() && said.ends_with("ok\n"), "{said}");
    assert!(kill.is_none(), "Nothing was to be killed: {said}");
    said
}

/// Runs a program that uses a cluster.
fn over_a_failover(modules: &str, program: &str) -> Option<String> {
    let python = python(&format!("redis, {modules}"))?;
    let mut cluster = Cluster::start(&LINES);
    let port = cluster.nodes[5].port;
    Some(follow(python, program, &[port], |port| {
        let node = cluster.nodes.iter_mut().find(|node| node.port == port);
        let node = node.unwrap();
        // What a primary says in its last moment may be lost with it, and is not what these programs are about.
        node.client()
            .wait_until(&["INFO", "replication"], has_told_everything);
        node.kill();
    }))
}

/// Whether the replica has confirmed the whole stream of its primary.
fn has_told_everything(info: &str) -> bool {
    let field = |name| info.lines().find_map(|line| line.strip_prefix(name));
    let end = field("master_repl_offset:").unwrap_or_default();
    field("slave0:").is_some_and(|replica| replica.contains(&format!("offset={end},")))
}

#[test]
fn a_cache_outlives_a_failover() {
    over_a_failover("flask_caching", "cache.py");
}

#[test]
fn sessions_outlive_a_failover() {
    over_a_failover("flask_session, cachelib", "sessions.py");
}

#[test]
fn a_rate_limit_counts_on_after_a_failover() {
    over_a_failover("limits", "rate_limit.py");
}

#[test]
fn a_lock_outlives_a_failover() {
    let Some(said) = over_a_failover("redis.lock", "lock.py") else {
        return;
    };
    // A lock that no replica knows is none.
    assert_contains!(said, "until its shard has a replica again");
}

#[test]
fn redlock_outlives_one_of_three_servers() {
    let Some(python) = python("redis, pottery") else {
        return;
    };
    let mut servers = [(); 3].map(|()| Server::start(&[]));
    let ports = servers.each_ref().map(|server| server.port);
    follow(python, "redlock.py", &ports, |port| {
        let server = servers.iter_mut().find(|server| server.port == port);
        server.unwrap().kill();
    });
}
