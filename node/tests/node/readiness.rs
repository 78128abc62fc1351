//! `shoal ping` and `/ready` succeed only when it is safe to stop the next node.

use std::os::unix::fs::symlink;
use std::process::Command;

use crate::harness::cluster::{Cluster, Node, run_to_end, wait_long};
use crate::harness::load::{Kept, Load, keys_in};
use crate::harness::{
    Server, expect_failure, expect_success, free_port, path_of, run_shoal, wait_for, words,
};
use crate::metrics::{get, start_with_metrics};

fn ping(port: u16, options: &[&str]) -> (bool, String) {
    run_shoal(&[&["ping", &format!(":{port}")], options].concat())
}

#[test]
fn replica_without_data_or_link_is_not_ready() {
    let mut primary = Server::start(&["--repl-diskless-sync-delay", "1000"]);
    let metrics = free_port();
    let address = format!("127.0.0.1 {}", primary.port);
    let replica = start_with_metrics(metrics, &["--replicaof", &address]);
    let assert_only_alive = || {
        expect_failure(ping(replica.port, &[]), "master_link_status:down");
        assert_eq!(get(metrics, "/ready").0, 503);
        assert!(ping(replica.port, &["--alive"]).0);
        assert_eq!(get(metrics, "/health").0, 200);
    };
    assert_only_alive();

    primary.ok(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"]);
    assert!(ping(replica.port, &["--wait", "60"]).0);
    assert_eq!(get(metrics, "/ready").0, 200);

    primary.kill();
    wait_for("the link to fail", || get(metrics, "/ready").0 == 503);
    assert_only_alive();
}

#[test]
fn replica_writing_its_first_aof_is_not_ready() {
    let primary = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let mut writer = primary.client();
    for key in 0..1000 {
        writer.text(&["SET", &key.to_string(), "value"]);
    }
    let mut replica = Server::start(&["--appendonly", "yes", "--rdb-key-save-delay", "200000"]);
    let mut client = replica.client();
    client.text(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()]);
    client.wait_for_text(&["INFO"], "master_link_status:up");
    expect_failure(ping(replica.port, &[]), "the AOF");

    client.text(&["CONFIG", "SET", "rdb-key-save-delay", "0"]);
    assert!(ping(replica.port, &["--wait", "60"]).0);
    replica.kill();
    replica.restart();
    assert_eq!(replica.client().number(&["DBSIZE"]), 1000);
}

/// `shoal ping` without `--cluster` also succeeds while the node has no slots at all.
#[test]
fn node_is_not_ready_until_all_slots_are_assigned() {
    let metrics = free_port();
    let node = Server::start_node(&["--metrics-port", &metrics.to_string()]);
    let check = || {
        let (plain, cluster) = (ping(node.port, &[]), ping(node.port, &["--cluster"]));
        (plain.0, cluster.0, get(metrics, "/ready").0)
    };
    assert_eq!(check(), (true, false, 503));

    let mut client = node.client();
    client.ok(&["CLUSTER", "ADDSLOTS", "0"]);
    assert_eq!(check(), (false, false, 503));

    client.ok(&["CLUSTER", "ADDSLOTSRANGE", "1", "16383"]);
    client.wait_for_text(&["CLUSTER", "INFO"], "cluster_state:ok");
    assert_eq!(check(), (true, true, 200));
}

#[test]
fn node_shutting_down_is_not_ready() {
    let options = words("--repl-diskless-sync-delay 0 --shutdown-timeout 1000");
    let primary = Server::start(&options);
    let replica = Server::start(&["--replicaof", &format!("127.0.0.1 {}", primary.port)]);
    assert!(ping(replica.port, &["--wait", "60"]).0);
    replica.signal("STOP");
    let mut client = primary.client();
    client.ok(&["SET", "unacknowledged", "1"]);
    primary.signal("TERM");
    client.wait_for_text(&["INFO"], "shutdown_in_milliseconds");
    expect_failure(ping(primary.port, &[]), "shutting down");
}

#[test]
fn ping_tool_succeeds_with_a_warning_if_its_user_may_not_run_info() {
    let server = Server::start(&[]);
    server.ok(&["ACL", "SETUSER", "probe", "on", ">secret", "+ping"]);
    let output = expect_success(ping(server.port, &["--user", "probe", "-a", "secret"]));
    assert_contains!(output, "not fully checked");
}

#[test]
fn rolling_restart_gated_on_readiness_causes_no_clusterdown() {
    let mut cluster = Cluster::start(&[
        "cluster-node-timeout 5000",
        "appendonly yes",
        "shutdown-on-sigterm failover",
        // Delay the full resync, so that a restarted replica stays without data for longer than a
        // restart takes.
        "repl-diskless-sync-delay 1",
    ]);
    let seeds: Vec<String> = cluster.addresses();
    let load = Load::start(seeds, keys_in("key", 0..=16_383, 60), Kept::All);
    wait_long("every key to be written", || load.report().keys.len() == 60);
    // Restart the two nodes of each shard one after the other, so that the second restart is safe
    // only if the first node is really ready.
    for index in [3, 0, 1, 4, 5, 2] {
        let node = &mut cluster.nodes[index];
        node.signal("TERM");
        node.wait_for_exit();
        node.restart();
        expect_success(ping(node.port, &["--wait", "60"]));
    }
    let report = load.stop();
    assert_eq!(report.refused, 0, "CLUSTERDOWN replies");
    report.assert_only_expected_errors();
    for node in &cluster.nodes {
        assert!(!node.log().contains("Unable to find a replica"));
    }

    // Readiness must not keep a cluster from starting when all its nodes start together.
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    cluster.nodes.iter_mut().for_each(Node::restart);
    for node in &cluster.nodes {
        expect_success(ping(node.port, &["--cluster", "--wait", "60"]));
    }
}

#[test]
fn debian_package_upgrade_starts_stopped_services_and_does_not_restart_running_ones() {
    let root = tempfile::tempdir().unwrap();
    let wants = root.path().join("multi-user.target.wants");
    std::fs::create_dir(&wants).unwrap();
    for unit in ["shoal@7000.service", "shoal@7001.service"] {
        symlink("shoal@.service", wants.join(unit)).unwrap();
    }
    // Stub the programs that the package script calls with shell functions. The `systemctl` stub
    // reports only the first unit as running.
    let stubs = r#"
        getent() { :; }
        alternatives() { :; }
        systemctl() {
            if [ "$1" = is-active ]; then [ "$3" = shoal@7000.service ]; else echo "systemctl $*"; fi
        }
    "#;
    let script = include_str!("../../packaging/debian/postinst")
        .replace("update-alternatives", "alternatives")
        .replace("deb-systemd-invoke", "systemctl")
        .replace("/run/systemd/system", path_of(&root))
        .replace("/etc/systemd/system", path_of(&root));
    let mut command = Command::new("sh");
    command.args([
        "-c",
        &format!("{stubs}{script}"),
        "postinst",
        "configure",
        "0.1.0",
    ]);
    let output = expect_success(run_to_end(command));
    let calls = output
        .lines()
        .filter_map(|line| line.strip_prefix("systemctl "));
    let expected = ["daemon-reload", "start shoal@7001.service"];
    assert_eq!(calls.collect::<Vec<_>>(), expected);
    assert_contains!(output, "shoal@7000.service still runs");
}
