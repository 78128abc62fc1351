//! The subcommands, with the address of a proxy.

use super::driver::lone_node;
use super::{ProxyProcess, connect};
use crate::harness::cluster::wait_long;
use crate::harness::{Server, expect_failure, expect_success, path_of, run_shoal, words};
use crate::import::follower::Follower;
use crate::managed::founded;
use crate::managed::recommended::Recommended;

fn run(line: &str) -> (bool, String) {
    run_shoal(&words(line))
}

#[test]
fn tools_that_need_the_nodes_bypass_the_proxy_and_the_others_use_it() {
    let ((node, port), dir) = (lone_node(&[]), tempfile::tempdir().unwrap());
    let dir = path_of(&dir);
    connect(port).ok(&["SET", "key", "value"]);
    let table = expect_success(run(&format!("top {port} --once")));
    assert!(table.contains(&node.address()), "{table}");
    for line in [
        format!("rebalance {port} --yes"),
        format!("backup {port} {dir} --yes"),
        format!("ping {port}"),
        format!("call {port} --yes flushall"),
        format!("restore {dir} {port} --yes"),
    ] {
        expect_success(run(&line));
    }
    assert_eq!(node.text(&["GET", "key"]), "value");

    node.ok(&words("ACL SETUSER app on >secret +info"));
    let result = run(&format!("doctor redis://app:secret@127.0.0.1:{port}"));
    expect_failure(result, "is a proxy, and none of its nodes");
}

#[test]
#[ignore = "slow"]
fn doctor_reports_a_lost_majority_through_a_proxy_that_has_no_primary() {
    let mut nodes = founded(3, &["cluster-autopilot yes"]);
    nodes.sort_by_key(|it| it.is_replica());
    let proxy = ProxyProcess::start(&nodes[2].address(), &[]);
    connect(proxy.port).ok(&["SET", "key", "value"]);
    nodes[..2].iter_mut().for_each(|it| it.kill());
    wait_long("the finding", || {
        run(&format!("doctor {}", proxy.port))
            .1
            .contains("No majority")
    });
}

#[test]
#[ignore = "slow"]
fn restore_through_a_proxy_waits_for_replicas_and_repeats_lost_writes() {
    let mut nodes = founded(3, &["cluster-autopilot yes"]);
    nodes.sort_by_key(|it| it.is_replica());
    let proxy = ProxyProcess::start(&nodes[1].address(), &[]);
    let (port, dir) = (proxy.port.to_string(), tempfile::tempdir().unwrap());
    let dir = path_of(&dir);
    connect(proxy.port).ok(&["SET", "key", "value"]);
    expect_success(run(&format!("backup {port} {dir} --yes")));
    nodes[2].signal("STOP");
    nodes[0].ok(&["FLUSHALL"]);
    let mut restore = Follower::spawn(&["restore", dir, &port, "--yes"]);
    restore.wait_for("Waiting for the replica");
    // The flush stands for the writes that a failover loses.
    nodes[0].ok(&["FLUSHALL"]);
    nodes[1].ok(&["CLUSTER", "FAILOVER"]);
    restore.wait_for("may have lost writes");
    nodes[2].signal("CONT");
    restore.expect_exit(0);
    assert_eq!(connect(proxy.port).text(&["GET", "key"]), "value");
}

#[test]
fn import_through_a_proxy_outlasts_the_loss_of_that_proxy() {
    let source = Server::start(&[]);
    source.ok(&["SET", "key", "value"]);
    let mut nodes = founded(3, &["cluster-autopilot yes"]);
    nodes.sort_by_key(|node| node.is_replica());
    let proxy = ProxyProcess::start(&nodes[1].address(), &[]);
    let dir = tempfile::tempdir().unwrap();
    let state = format!("{}/state", path_of(&dir));
    let ports = [source.port, proxy.port].map(|port| port.to_string());
    nodes[0].ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    let mut import = Follower::spawn(&["import", &ports[0], &ports[1], "--state", &state]);
    (nodes[0].client()).wait_for_text(&["INFO", "clients"], "blocked_clients:1");
    drop(proxy);
    nodes[0].ok(&["CLIENT", "UNPAUSE"]);
    import.expect_exit(0);
    assert_eq!(nodes[0].text(&["GET", "key"]), "value");
}

#[test]
#[ignore = "slow"]
fn import_through_the_proxy_of_a_new_cluster_outlasts_the_loss_of_that_node() {
    let source = Server::start(&["--repl-diskless-sync-delay", "0"]);
    source.ok(&["SET", "key", "old"]);
    let mut cluster = Recommended::found("");
    let primary = cluster
        .nodes
        .iter()
        .position(|it| !it.is_replica())
        .unwrap();
    let mut import = Follower::start_until_ready(source.port, cluster.proxies[primary], &[]);
    cluster.nodes[primary].kill();
    source.ok(&["SET", "key", "new"]);
    import.wait_for("Copying all data again");
    import.cut_over();
    let survivor = cluster.proxies[(primary + 1) % 3];
    assert_eq!(connect(survivor).text(&["GET", "key"]), "new");
}
