//! Client libraries against a Shoal cluster, and cluster error replies compared with Redis.

#![allow(clippy::print_stdout, reason = "prints measurements")]

use std::path::Path;
use std::process::Command;

use crate::harness::cluster::{Cluster, Node, run_to_end, wait_long};
use crate::harness::javascript::javascript;
use crate::harness::load::keys_in;
use crate::harness::{python, shoal, tool};

const CONF: [&str; 2] = ["cluster-node-timeout 5000", "appendonly no"];

fn succeed(command: Command) {
    let (succeeded, text) = run_to_end(command);
    assert!(succeeded && text.trim_end().ends_with("ok"), "{text}");
}

/// Runs a script of `tests/clients` with RESP2 and with RESP3.
pub(crate) fn run_in_both_protocols(python: &Path, script: &str, port: u16) {
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients");
    for protocol in ["2", "3"] {
        let mut command = Command::new(python);
        command.arg(scripts.join(script));
        command.args([&port.to_string(), protocol]);
        succeed(command);
    }
}

#[test]
#[ignore = "needs Python with redis"]
fn redis_py_works_with_cluster_over_resp2_and_resp3() {
    let python = python("redis");
    let cluster = Cluster::start(&CONF);
    run_in_both_protocols(&python, "redis_py.py", cluster.nodes[0].port);
}

#[test]
#[ignore = "needs Node.js with ioredis"]
fn ioredis_works_with_cluster() {
    let mut command = javascript("ioredis.cjs", "ioredis");
    let cluster = Cluster::start(&CONF);
    command.arg(cluster.nodes[0].port.to_string());
    succeed(command);
}

/// Records the replies to commands that cause redirections and errors, with ports and node IDs
/// replaced by placeholders.
struct Recorder {
    cluster: Cluster,
    ids: Vec<String>,
    transcript: Vec<String>,
}

impl Recorder {
    fn new(program: &Path) -> Self {
        let cluster = Cluster::start_program(program, &CONF);
        let ids = cluster.nodes.iter().map(Node::id).collect();
        Self {
            cluster,
            ids,
            transcript: Vec::new(),
        }
    }

    fn ask(&mut self, node: usize, args: &[&str]) {
        self.ask_all(node, &[args]);
    }

    /// Sends several commands over one connection.
    fn ask_all(&mut self, node: usize, commands: &[&[&str]]) {
        let mut client = self.cluster.nodes[node].client();
        for args in commands {
            let answer = client.text(args);
            let line = format!("{node}> {}: {answer}", args.join(" "));
            self.transcript.push(self.normalize(&line));
        }
    }

    fn normalize(&self, line: &str) -> String {
        let mut line = line.to_owned();
        for (index, node) in self.cluster.nodes.iter().enumerate() {
            line = line.replace(&self.ids[index], &format!("<id {index}>"));
            line = line.replace(&format!(":{}", node.port), &format!(":<port {index}>"));
        }
        line
    }

    /// Migrates a slot from the first primary to the second, recording replies at each step.
    fn migrate(&mut self) {
        let tag = keys_in("m", 0..=5460, 1).remove(0);
        let (present, missing) = (format!("{{{tag}}}there"), format!("{{{tag}}}gone"));
        let slot = self.cluster.nodes[0].text(&["CLUSTER", "KEYSLOT", &tag]);
        let (source, target) = (self.ids[0].clone(), self.ids[1].clone());
        self.ask(0, &["SET", &present, "v"]);
        self.ask(1, &["CLUSTER", "SETSLOT", &slot, "IMPORTING", &source]);
        self.ask(0, &["CLUSTER", "SETSLOT", &slot, "MIGRATING", &target]);
        self.ask(0, &["GET", &present]);
        self.ask(0, &["GET", &missing]);
        self.ask(0, &["MGET", &present, &missing]);
        self.ask(0, &["MGET", &missing, &missing]);
        self.ask(1, &["GET", &present]);
        self.ask_all(1, &[&["ASKING"], &["GET", &present], &["GET", &present]]);
        self.ask_all(1, &[&["ASKING"], &["MGET", &present, &missing]]);
        self.ask_all(1, &[&["ASKING"], &["SET", &missing, "w"]]);
        self.ask_all(1, &[&["ASKING"], &["MGET", &present, &missing]]);
        self.ask(0, &["CLUSTER", "SETSLOT", &slot, "NODE", &target]);
        self.ask(0, &["DEL", &present]);
        self.ask(1, &["CLUSTER", "SETSLOT", &slot, "NODE", &target]);
        self.ask(0, &["CLUSTER", "SETSLOT", &slot, "NODE", &target]);
        self.ask(0, &["GET", &missing]);
        self.ask(1, &["GET", &missing]);
    }

    fn record(mut self) -> Vec<String> {
        self.ask(0, &["MGET", "a", "b"]);
        self.ask(0, &["MSET", "a", "1", "b", "2", "c"]);
        self.ask(0, &["DEL", "a", "b", "c"]);
        for node in 0..6 {
            self.ask(node, &["GET", "user:1"]);
            self.ask(node, &["SET", "foo", "bar"]);
            self.ask_all(
                node,
                &[&["READONLY"], &["GET", "{foo}none"], &["SET", "foo", "v"]],
            );
        }
        self.migrate();
        self.send_invalid_cluster_commands();
        self.unassign_slot();
        self.transcript
    }

    fn send_invalid_cluster_commands(&mut self) {
        for args in [
            &["CLUSTER", "FAILOVER", "NOW"][..],
            &["CLUSTER", "ADDSLOTS", "1"],
            &[
                "CLUSTER",
                "REPLICATE",
                "0123456789012345678901234567890123456789",
            ],
            &["CLUSTER", "SETSLOT", "1", "STABLE"],
            &["CLUSTER", "FOO"],
            &["CLUSTER", "MEET", "127.0.0.1:7000"],
            &["CLUSTER", "COUNTKEYSINSLOT", "16384"],
        ] {
            self.ask(0, args);
            self.ask(3, args);
        }
        self.ask(0, &["CLUSTER", "FAILOVER"]);
    }

    /// Unassigns a slot. Its keys then get a different CLUSTERDOWN error than all other keys.
    fn unassign_slot(&mut self) {
        let slot = self.cluster.nodes[0].text(&["CLUSTER", "KEYSLOT", "user:1"]);
        // A heartbeat of the owner can assign the slot again, so repeat until no node has it.
        wait_long("all primaries have lost the slot", || {
            let has_lost_slot = |node: &&Node| {
                let state = node.info_field(&["CLUSTER", "INFO"], "cluster_state");
                let reply = node.text(&["CLUSTER", "DELSLOTS", &slot]);
                state.as_deref() == Some("fail") && reply.contains("already unassigned")
            };
            self.cluster.nodes[..3].iter().filter(has_lost_slot).count() == 3
        });
        for node in 0..3 {
            self.ask(node, &["GET", "user:1"]);
            self.ask(node, &["GET", "foo"]);
        }
    }
}

#[test]
#[ignore = "needs redis-server"]
fn cluster_errors_and_redirections_match_redis() {
    let server = tool("redis-server");
    let theirs = Recorder::new(&server).record();
    let ours = Recorder::new(&shoal()).record();
    let differences: Vec<_> = ours.iter().zip(&theirs).filter(|(a, b)| a != b).collect();
    assert!(differences.is_empty(), "ours, theirs: {differences:#?}");
    assert_eq!(ours.len(), theirs.len());
    for word in [
        "-MOVED 12182 ",
        "-ASK ",
        "-TRYAGAIN ",
        "-CROSSSLOT ",
        "-CLUSTERDOWN ",
    ] {
        assert!(
            ours.iter().any(|line| line.contains(word)),
            "no reply contains {word}"
        );
    }
}
