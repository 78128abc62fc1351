//! Client libraries use a cluster of our nodes, and are told about slots in redis-server's own words.

#![allow(clippy::print_stdout, reason = "prints measurements")]

use std::path::Path;
use std::process::Command;

use crate::harness::cluster::{Cluster, Node, run_to_end};
use crate::harness::javascript::javascript;
use crate::harness::load::keys_in;
use crate::harness::{python, shoal, tool};

const LINES: [&str; 2] = ["cluster-node-timeout 5000", "appendonly no"];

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
fn redis_py_uses_the_cluster_in_both_protocols() {
    let Some(python) = python("redis") else {
        return;
    };
    let cluster = Cluster::start(&LINES);
    run_in_both_protocols(&python, "redis_py.py", cluster.nodes[0].port);
}

#[test]
fn ioredis_uses_the_cluster() {
    let Some(mut command) = javascript("ioredis.cjs", "ioredis") else {
        return;
    };
    let cluster = Cluster::start(&LINES);
    command.arg(cluster.nodes[0].port.to_string());
    succeed(command);
}

/// Asks what cannot be answered plainly, and returns what was said, with names for ports and ids.
struct Scene {
    cluster: Cluster,
    ids: Vec<String>,
    said: Vec<String>,
}

impl Scene {
    fn new(program: &Path) -> Self {
        let cluster = Cluster::start_program(program, &LINES);
        let ids = cluster.nodes.iter().map(Node::id).collect();
        Self {
            cluster,
            ids,
            said: Vec::new(),
        }
    }

    fn ask(&mut self, node: usize, words: &[&str]) {
        self.ask_all(node, &[words]);
    }

    /// Several commands over one connection.
    fn ask_all(&mut self, node: usize, commands: &[&[&str]]) {
        let mut client = self.cluster.nodes[node].client();
        for words in commands {
            let answer = client.text(words);
            let line = format!("{node}> {}: {answer}", words.join(" "));
            self.said.push(self.anonymous(&line));
        }
    }

    fn anonymous(&self, line: &str) -> String {
        let mut line = line.to_owned();
        for (index, node) in self.cluster.nodes.iter().enumerate() {
            line = line.replace(&self.ids[index], &format!("<id {index}>"));
            line = line.replace(&format!(":{}", node.port), &format!(":<port {index}>"));
        }
        line
    }

    /// Moves a slot from the first primary to the second, asking at each step.
    fn migrate(&mut self) {
        let tag = keys_in("m", 0..=5460, 1).remove(0);
        let (there, gone) = (format!("{{{tag}}}there"), format!("{{{tag}}}gone"));
        let slot = self.cluster.nodes[0].text(&["CLUSTER", "KEYSLOT", &tag]);
        let (source, target) = (self.ids[0].clone(), self.ids[1].clone());
        self.ask(0, &["SET", &there, "v"]);
        self.ask(1, &["CLUSTER", "SETSLOT", &slot, "IMPORTING", &source]);
        self.ask(0, &["CLUSTER", "SETSLOT", &slot, "MIGRATING", &target]);
        self.ask(0, &["GET", &there]);
        self.ask(0, &["GET", &gone]);
        self.ask(0, &["MGET", &there, &gone]);
        self.ask(0, &["MGET", &gone, &gone]);
        self.ask(1, &["GET", &there]);
        self.ask_all(1, &[&["ASKING"], &["GET", &there], &["GET", &there]]);
        self.ask_all(1, &[&["ASKING"], &["MGET", &there, &gone]]);
        self.ask_all(1, &[&["ASKING"], &["SET", &gone, "w"]]);
        self.ask_all(1, &[&["ASKING"], &["MGET", &there, &gone]]);
        self.ask(0, &["CLUSTER", "SETSLOT", &slot, "NODE", &target]);
        self.ask(0, &["DEL", &there]);
        self.ask(1, &["CLUSTER", "SETSLOT", &slot, "NODE", &target]);
        self.ask(0, &["CLUSTER", "SETSLOT", &slot, "NODE", &target]);
        self.ask(0, &["GET", &gone]);
        self.ask(1, &["GET", &gone]);
    }

    fn play(mut self) -> Vec<String> {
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
        self.replicas_speak();
        self.go_down();
        self.said
    }

    fn replicas_speak(&mut self) {
        for words in [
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
            self.ask(0, words);
            self.ask(3, words);
        }
        self.ask(0, &["CLUSTER", "FAILOVER"]);
    }

    /// A slot that nobody serves stops the cluster, which says so in two different ways.
    fn go_down(&mut self) {
        let slot = self.cluster.nodes[0].text(&["CLUSTER", "KEYSLOT", "user:1"]);
        for node in 0..3 {
            self.cluster.nodes[node].text(&["CLUSTER", "DELSLOTS", &slot]);
        }
        for node in 0..3 {
            self.cluster.nodes[node].wait_for_state("fail");
        }
        for node in 0..3 {
            self.ask(node, &["GET", "user:1"]);
            self.ask(node, &["GET", "foo"]);
        }
    }
}

#[test]
fn refusals_and_redirections_are_redis_servers_own() {
    let Some(server) = tool("redis-server") else {
        return;
    };
    let theirs = Scene::new(&server).play();
    let ours = Scene::new(&shoal()).play();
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
            "{word} was never said"
        );
    }
}
