//! `shoal local` and `shoal create` with `--sync-replication`.

use std::path::Path;

use crate::dashboard::Dashboard;
use crate::dashboard_page::browse;
use crate::harness::cluster::Node;
use crate::harness::local::Local;
use crate::harness::{Client, free_ports, run_shoal as run, shoal};

/// Starts `shoal local` with one shard, and waits until it is ready.
fn start(first: u16, home: &Path, args: &[&str]) -> Local {
    let local = Local::start(first, home, &[&["--primaries", "1"], args].concat());
    local.wait_for("Ctrl-C");
    local
}

/// Cuts the primary off, and returns the line that reports the loss.
fn cut(console: &mut Local) -> String {
    console.process.enter("c");
    console.wait_for(" lost")
}

#[test]
#[ignore = "slow"]
fn cut_without_sync_replication_loses_acknowledged_writes() {
    let (first, home) = (free_ports(3), tempfile::tempdir().unwrap());
    let mut console = start(first, home.path(), &["--replicas", "2", "--voters", "3"]);
    let verdict = cut(&mut console);
    assert_contains!(verdict, "acknowledged writes were lost");
}

#[test]
fn cut_with_sync_replication_loses_nothing_and_the_cluster_restarts_with_its_data() {
    let (first, home) = (free_ports(3), tempfile::tempdir().unwrap());
    let mut console = start(first, home.path(), &["--sync-replication"]);
    let mut client = Client::try_connect(first).unwrap();
    assert_eq!(client.info("sync_state"), "ok");
    assert_eq!(client.info("sync_set_size"), "3");
    client.ok(&["SET", "key", "value"]);
    let verdict = cut(&mut console);
    assert_contains!(verdict, "no acknowledged write was lost");
    console.wait_for("cluster is healthy");
    console.interrupt();

    let _console = start(first, home.path(), &["--sync-replication"]);
    let get = |port| Client::try_connect(port).unwrap().text(&["GET", "key"]);
    assert!((first..first + 3).any(|port| get(port) == "value"));
}

fn start_two_data_nodes_and_arbiter() -> Vec<Node> {
    let start = |line| Node::start(shoal(), &["repl-diskless-sync-delay 0", line]);
    let nodes = ["no", "no", "yes"].map(|it| format!("cluster-arbiter {it}"));
    Vec::from_iter(nodes.iter().map(String::as_str).map(start))
}

#[test]
#[ignore = "slow"]
fn create_with_two_data_nodes_states_the_choice_and_tools_report_a_missing_replica() {
    let mut nodes = start_two_data_nodes_and_arbiter();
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

    nodes[1].kill();
    let mut client = nodes[0].client();
    client.wait_for_text(&["INFO", "replication"], "sync_state:too-few-replicas");
    let (ok, output) = run(&["doctor", &addresses[0]]);
    assert!(!ok && output.contains("NOSYNCREPLICAS"), "{output}");
}

#[test]
#[ignore = "needs Chromium and Node.js with playwright-core"]
fn browser_shows_the_sync_set_and_a_missing_replica() {
    let nodes = start_two_data_nodes_and_arbiter();
    let addresses = Vec::from_iter(nodes.iter().map(Node::address));
    let mut create = vec!["create", "--sync-replication", "--min-sync-replicas", "1"];
    create.extend(addresses.iter().map(String::as_str));
    let (ok, output) = run(&create);
    assert!(ok, "{output}");
    let dashboard = Dashboard::start(&[&addresses[0]]);
    let pid = nodes[1].client().info("process_id");
    browse("sync", &dashboard.url(), &[&pid]);
}
