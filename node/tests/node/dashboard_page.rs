//! The dashboard's page in a real browser.

#![allow(clippy::print_stdout, reason = "prints measurements")]

use crate::dashboard::{Dashboard, cluster};
use crate::harness::cluster::{Cluster, Node, run_to_end};
use crate::harness::javascript::browser_script;
use crate::harness::local::Local;
use crate::harness::{Client, Server, free_ports, run, run_shoal, shoal, wait_for, wait_for_long};
use crate::managed::recommended::Recommended;

/// Runs a scenario of `console.cjs` on the page at `url`.
pub(crate) fn browse(scenario: &str, url: &str, args: &[&str]) {
    let mut command = browser_script("console.cjs");
    command.args([scenario, url]).args(args);
    let (succeeded, text) = run_to_end(command);
    assert!(succeeded && text.trim_end().ends_with("ok"), "{text}");
}

#[test]
#[ignore = "needs Chromium and Node.js with playwright-core"]
fn browser_adds_a_shard_cancels_a_rebalance_and_removes_the_shard() {
    let cluster = cluster();
    let spare = Node::start(shoal(), &["cluster-node-timeout 2000"]);
    for node in &cluster.nodes {
        node.ok(&["DEBUG", "SLOTMIGRATION", "PREVENT-PAUSE", "1"]);
    }
    let dashboard = Dashboard::start(&[&cluster.nodes[0].address()]);
    browse("operations", &dashboard.url(), &[&spare.address()]);
}

#[test]
#[ignore = "needs Chromium and Node.js with playwright-core"]
fn read_only_page_shows_charts_and_keeps_its_layout_during_a_failover() {
    let name = "</script><b>shop</b>";
    let cluster = Cluster::start(&[
        "cluster-node-timeout 2000",
        "repl-diskless-sync-delay 0",
        "enable-debug-command yes",
        &format!("cluster-name {name}"),
    ]);
    let node = &cluster.nodes[1];
    node.ok(&["SLOWLOG", "RESET"]);
    node.ok(&["DEBUG", "SLEEP", "0.5"]);
    node.ok(&["CONFIG", "SET", "slowlog-log-slower-than", "0"]);
    node.text(&["ECHO", "<i>key</i>"]);
    node.ok(&["CONFIG", "SET", "slowlog-log-slower-than", "-1"]);
    let dashboard = Dashboard::start(&[&node.address(), "--read-only"]);
    let pid = cluster.nodes[0].client().info("process_id");
    browse("monitoring", &dashboard.url(), &[name, &pid]);
}

#[test]
#[ignore = "needs Chromium and Node.js with playwright-core"]
fn recommended_setup_leads_with_its_overview_while_healthy_and_without_replicas() {
    let cluster = Recommended::found("");
    let mut nodes = Vec::from_iter(&cluster.nodes);
    nodes.sort_by_key(|node| node.is_replica());
    for (index, node) in nodes.iter().enumerate() {
        let hostname = format!("db-{index}.localhost");
        node.ok(&["CONFIG", "SET", "cluster-announce-hostname", &hostname]);
    }
    let address = nodes[0].address();
    wait_for_long("a comparison of all copies", || {
        run_shoal(&["doctor", "--compare", &address]);
        nodes[0]
            .info_field(&["INFO"], "comparison_copies")
            .as_deref()
            == Some("3")
    });
    let limit = nodes[0].client().info("maxmemory_effective");
    let [first, second] = [nodes[1], nodes[2]].map(|node| node.client().info("process_id"));
    let dashboard = Dashboard::start(&[&address]);
    browse(
        "recommended",
        &dashboard.url(),
        &["db-0", &limit, &first, &second],
    );
}

#[test]
#[ignore = "needs Chromium and Node.js with playwright-core"]
fn overview_shows_the_verdicts_of_the_health_checks_as_text() {
    let node = Node::start(shoal(), &[]);
    let dashboard = Dashboard::start(&[&node.address()]);
    browse("overview", &dashboard.url(), &[]);
}

#[test]
fn standalone_server_refuses_cluster_actions() {
    let server = Server::start(&[]);
    let dashboard = Dashboard::start(&[&server.port.to_string()]);
    let response = dashboard.post("/plan", r#"{"do":"rebalance","by":"slots"}"#);
    assert_contains!(response, "cluster mode disabled");
}

#[test]
#[ignore = "needs Chromium and Node.js with playwright-core"]
fn standalone_server_has_charts_but_no_cluster_actions() {
    let server = Server::start(&["--maxmemory-rss", "0"]);
    let dashboard = Dashboard::start(&[&server.port.to_string()]);
    browse("standalone", &dashboard.url(), &[]);
}

#[test]
#[ignore = "needs Chromium and Node.js with playwright-core"]
fn grid_of_a_hundred_nodes_fits_on_one_screen() {
    browse_replay("grid");
}

#[test]
#[ignore = "needs Chromium and Node.js with playwright-core"]
fn outage_page_shows_all_problems_stalls_inexact_totals_and_the_lost_majority() {
    browse_replay("outage");
}

#[test]
#[ignore = "needs Chromium and Node.js with playwright-core"]
fn page_shows_the_autopilot_and_the_lock_holder_as_text() {
    browse_replay("autopilot");
}

/// Runs a scenario of `console.cjs` on the page of a short simulation.
fn browse_replay(name: &str) {
    let home = tempfile::tempdir().unwrap();
    let [scenario, page] = ["scenario", "run.html"].map(|name| home.path().join(name));
    let text = "nodes 6\nprimaries 3\nquiet 1s\nwait 1s\n";
    std::fs::write(&scenario, text).unwrap();
    let [scenario, page] = [&scenario, &page].map(|path| path.to_str().unwrap());
    run(
        &shoal(),
        &["simulate", "--scenario", scenario, "--view", page],
    );
    browse(name, &format!("file://{page}"), &[]);
}

#[test]
#[ignore = "needs Chromium and Node.js with playwright-core"]
fn browser_shows_failover_and_runs_simulation() {
    let mut command = browser_script("dashboard.cjs");
    let (first, home) = (free_ports(6), tempfile::tempdir().unwrap());
    let local = Local::start(first, home.path(), &[]);
    let line = local.wait_for("http://");
    let url = &line[line.find("http://").unwrap()..];
    let mut client = wait_for("the first node", || Client::try_connect(first));
    let pid = client.info("process_id");
    for port in first..first + 6 {
        let mut client = wait_for("the node", || Client::try_connect(port));
        client.ok(&["CONFIG", "SET", "cluster-replica-no-failover", "yes"]);
    }

    command.arg(url).arg(pid);
    command.arg(format!("127.0.0.1:{first}"));
    let (succeeded, text) = run_to_end(command);
    assert!(succeeded && text.trim_end().ends_with("ok"), "{text}");
    println!("{text}");
}
