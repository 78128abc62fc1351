//! `shoal local --autopilot`, and what the tools report about a managed cluster.

use super::{SECRET, serving_node, start_node};
use crate::harness::load::{ClusterClient, Outcome};
use crate::harness::local::Local;
use crate::harness::{
    expect_failure, expect_success, free_port, free_ports, mode_of, path_of, run_shoal,
    run_shoal_with, wait_for, words,
};
use crate::metrics::{get, scrape};

#[test]
fn node_that_refuses_clients_is_alive_but_not_ready() {
    let (metrics, absent) = (free_port(), free_port());
    let node = start_node(&[
        &format!("metrics-port {metrics}"),
        &format!("cluster-seeds 127.0.0.1:{absent}"),
    ]);
    wait_for("the manager's refusal", || {
        get(metrics, "/ready").1.starts_with("refuses clients")
    });
    assert_eq!(get(metrics, "/health").0, 200);
    assert_contains!(scrape(metrics), "\nshoal_refusing_clients 1\n");
    let address = node.address();
    for (secret, reason) in [("", "LOADING"), (SECRET, "refuses clients")] {
        let run = |args: &[&str]| run_shoal_with(args, &[("SHOAL_CLUSTER_SECRET", secret)]);
        expect_success(run(&["ping", "--alive", &address]));
        expect_failure(run(&["ping", "--cluster", &address]), reason);
        expect_failure(run(&["doctor", &address]), reason);
    }
}

#[test]
fn edits_directly_after_create_are_shared_and_doctor_names_the_overridden_lines() {
    let port = free_port();
    let nodes = [&*format!("proxy-port {port}"), "", ""].map(|it| serving_node(&[it, "hz 11"]));
    let addresses = nodes.each_ref().map(|it| it.address());
    let create = format!("create {} --replicas 0 --voters 3", addresses.join(" "));
    expect_success(run_shoal(&words(&create)));
    let mut proxied = crate::proxy::connect(port).long_timeout();
    proxied.ok(&words("ACL SETUSER shop on >secret"));
    proxied.ok(&words("CONFIG SET hz 12"));
    nodes
        .iter()
        .for_each(|it| it.ok(&words("AUTH shop secret")));
    let (_, report) = run_shoal(&["doctor", &addresses[0]]);
    assert_contains!(report, "The shared settings override the configuration of");
}

#[test]
fn new_node_with_a_variable_as_its_secret_does_not_start() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let args = format!(
        "--port {port} --dir {} --cluster-enabled yes --cluster-auth-secret $NAME",
        path_of(&dir)
    );
    expect_failure(
        run_shoal(&words(&args)),
        "Invalid configuration: a cluster-auth secret",
    );
}

#[test]
#[ignore = "slow"]
fn local_cluster_with_autopilot_adds_wipes_replaces_and_drains_nodes() {
    let (first, home) = (free_ports(5), tempfile::tempdir().unwrap());
    let [third, fourth, fifth] = [2, 3, 4].map(|it| first + it);
    let args = ["--autopilot", "--primaries", "1", "--replicas", "2"];
    let mut local = Local::start(first, home.path(), &args);
    local.wait_for("Ctrl-C");
    assert_eq!(mode_of(&home.path().join("shared.conf")) & 0o77, 0);
    let client = || ClusterClient::new(vec![format!("127.0.0.1:{fourth}")]);
    let mut enter = |command: &str, expected: &[&str]| {
        local.process.enter(command);
        let mut missing = expected.to_vec();
        while let Some(part) = missing.first() {
            let lines = local.lines_until(part);
            missing.retain(|part| !lines.iter().any(|line| line.contains(part)));
        }
    };

    let added = [fourth, fifth].map(|port| format!("{port} is a replica of"));
    enter("a 2", &[&added[0], &added[1]]);
    assert_eq!(client().text(&["SET", "user:1", "Alice"]), "OK");
    let gone = |port| format!("{port} is no longer a member");
    enter(
        &format!("k {third}"),
        &["the autopilot is waiting", &gone(third)],
    );
    let rejoined = format!("{first} is a replica of");
    enter(
        &format!("w {first}"),
        &[&rejoined, &format!("the former {}", gone(first))],
    );
    enter("d", &[&gone(fifth)]);
    assert_eq!(client().text(&["GET", "user:1"]), "Alice");
    wait_for("a memory limit", || {
        let limit = ["CLUSTER", "CONFIG-SET", "maxmemory", "1gb"];
        matches!(client().ask("", &limit), Outcome::Reply(..))
    });
    wait_for("doctor to find no problem", || {
        run_shoal(&["doctor", &fourth.to_string()]).0
    });
    local.interrupt();

    let plain = [
        "local",
        "--base-port",
        &first.to_string(),
        "--dir",
        path_of(&home),
    ];
    expect_failure(run_shoal(&plain), "was started with --autopilot");
    let local = Local::start(first, home.path(), &args);
    local.wait_for("Starting 5 nodes");
    local.wait_for("Ctrl-C");
    assert_eq!(client().text(&["GET", "user:1"]), "Alice");
}
