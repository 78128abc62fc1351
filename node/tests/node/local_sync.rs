//! `shoal local` and `shoal create` with `--sync-replication`.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver};

use crate::dashboard::Dashboard;
use crate::dashboard_page::browse;
use crate::harness::cluster::{Node, run_to_end};
use crate::harness::{Client, WAIT_TIMEOUT, free_ports, shoal};
use crate::local::Local;

/// The console of a `shoal local` process that runs one shard.
struct Console {
    local: Local,
    output: Receiver<String>,
}

impl Console {
    /// Starts the cluster, and waits until it is ready.
    fn start(first: u16, home: &Path, args: &[&str]) -> Self {
        let mut child = Command::new(shoal())
            .args(["local", "--primaries", "1", "--base-port"])
            .args([&first.to_string(), "--dir", home.to_str().unwrap()])
            .args(args)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let (sender, output) = mpsc::channel();
        std::thread::spawn(move || {
            let mut lines = lines.map_while(Result::ok);
            lines.try_for_each(|line| sender.send(line))
        });
        let local = Local(child);
        let console = Self { local, output };
        console.wait_for("Ctrl-C");
        console
    }

    /// Returns the next line that contains `part`.
    fn wait_for(&self, part: &str) -> String {
        let mut seen = Vec::new();
        loop {
            match self.output.recv_timeout(WAIT_TIMEOUT * 2) {
                Ok(line) if line.contains(part) => return line,
                Ok(line) => seen.push(line),
                Err(error) => panic!("{part}: {error}: {seen:#?}"),
            }
        }
    }

    /// Cuts the primary off, and returns the line that reports the loss.
    fn cut(&mut self) -> String {
        writeln!(self.local.0.stdin.as_mut().unwrap(), "c").unwrap();
        self.wait_for(" lost")
    }
}

fn run(args: &[&str]) -> (bool, String) {
    let mut command = Command::new(shoal());
    command.args(args).env_remove("REDISCLI_AUTH");
    run_to_end(command)
}

#[test]
fn cut_without_sync_replication_loses_acknowledged_writes() {
    let (first, home) = (free_ports(3), tempfile::tempdir().unwrap());
    let mut console = Console::start(first, home.path(), &["--replicas", "2", "--voters", "3"]);
    let verdict = console.cut();
    assert_contains!(verdict, "acknowledged writes were lost");
}

#[test]
fn cut_with_sync_replication_loses_nothing_and_the_cluster_restarts_with_its_data() {
    let (first, home) = (free_ports(3), tempfile::tempdir().unwrap());
    let mut console = Console::start(first, home.path(), &["--sync-replication"]);
    let mut client = Client::try_connect(first).unwrap();
    assert_eq!(client.info("sync_state"), "ok");
    assert_eq!(client.info("sync_set_size"), "3");
    client.ok(&["SET", "key", "value"]);
    let verdict = console.cut();
    assert_contains!(verdict, "no acknowledged write was lost");
    console.wait_for("cluster is healthy");
    console.local.interrupt();

    let _console = Console::start(first, home.path(), &["--sync-replication"]);
    let get = |port| Client::try_connect(port).unwrap().text(&["GET", "key"]);
    assert!((first..first + 3).any(|port| get(port) == "value"));
}

#[test]
fn create_with_two_data_nodes_states_the_choice_and_tools_report_a_missing_replica() {
    let start = |line| Node::start(shoal(), &["repl-diskless-sync-delay 0", line]);
    let nodes = ["no", "no", "yes"].map(|it| format!("cluster-arbiter {it}"));
    let mut nodes = Vec::from_iter(nodes.iter().map(String::as_str).map(start));
    let addresses = Vec::from_iter(nodes.iter().map(Node::address));
    let create = |more: &[&str]| {
        let mut args = vec!["create", "--sync-replication"];
        args.extend(addresses.iter().map(String::as_str));
        run(&[&args, more].concat())
    };
    let (ok, output) = create(&["--min-sync-replicas", "2"]);
    assert!(!ok && output.contains("cannot commit writes"), "{output}");
    let (ok, output) = create(&["--min-sync-replicas", "0"]);
    assert!(ok && output.contains("continues on a single"), "{output}");
    let (ok, output) = create(&["--min-sync-replicas", "1"]);
    assert!(ok && output.contains("stops serving if one"), "{output}");
    assert_contains!(output, "lose power");
    assert_eq!(nodes[0].client().info("sync_state"), "ok");
    let (ok, output) = run(&["doctor", &addresses[0]]);
    assert!(ok && output.contains("stop serving if one"), "{output}");
    assert_contains!(output, "need an operator");
    for node in &nodes[..2] {
        node.client().ok(&[
            "CONFIG",
            "SET",
            "save",
            "3600 1",
            "sync-promote-newest-copy",
            "yes",
        ]);
    }
    for (ok, output) in [create(&[]), run(&["doctor", &addresses[0]])] {
        assert!(ok && !output.contains("an operator"), "{output}");
    }
    let (ok, output) = run(&["ping", "--cluster", &addresses[1], &addresses[2]]);
    assert!(ok, "{output}");

    let (dashboard, pid) = (
        Dashboard::start(&[&addresses[0]]),
        nodes[1].client().info("process_id"),
    );
    browse("sync", &dashboard.url(), &[&pid]);
    // Without a browser, the replica is still running.
    nodes[1].kill();
    let mut client = nodes[0].client();
    client.wait_for_text(&["INFO", "replication"], "sync_state:too-few-replicas");
    let (ok, output) = run(&["doctor", &addresses[0]]);
    assert!(!ok && output.contains("NOSYNCREPLICAS"), "{output}");
}
