//! `shoal dashboard`: plans, cancellation, the read-only mode and the data of the charts.

use std::path::Path;

use serde_json::{Value, json};

use crate::dashboard::{Dashboard, cluster, status};
use crate::harness::cluster::{Cluster, Node, wait_long};
use crate::harness::{REDIS_7, Server, shoal, with_each_peer};

/// Returns the JSON body of a successful response.
#[track_caller]
fn body(response: &str) -> Value {
    assert_eq!(status(response), 200, "{response}");
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

/// Requests the plan for `action`, starts it, and returns the plan.
fn start(dashboard: &Dashboard, action: &Value) -> Value {
    let plan = body(&dashboard.post("/plan", &action.to_string()));
    body(&dashboard.post("/start", &json!({ "id": plan["id"] }).to_string()));
    plan
}

/// Waits for a status of the latest operation that satisfies `accept`.
fn wait_for_status(dashboard: &Dashboard, accept: impl Fn(&Value) -> bool) -> Value {
    let messages = dashboard.feed();
    let mut messages = messages.map(|line| serde_json::from_str::<Value>(&line).unwrap());
    let found = messages.find(|message| message["what"] == "operation" && accept(message));
    found.unwrap()
}

#[track_caller]
fn assert_ends_as(dashboard: &Dashboard, state: &str) {
    let has_ended = |it: &Value| it["state"] != "running" && it["state"] != "canceling";
    let status = wait_for_status(dashboard, has_ended);
    assert_eq!(status["state"], state, "{status}");
}

/// Returns the values of the first line of a chart in the last five minutes.
fn values(dashboard: &Dashboard, chart: &str) -> Vec<Option<f64>> {
    let charts = body(&dashboard.ask("GET", "/charts?range=300", &[], ""));
    serde_json::from_value(charts["charts"][chart][0]["values"].clone()).unwrap_or_default()
}

#[test]
#[ignore = "slow"]
fn plan_changes_nothing_until_started_and_only_the_latest_plan_starts() {
    let cluster = cluster();
    let dashboard = Dashboard::start(&[&cluster.nodes[0].address()]);
    let new = Node::start(shoal(), &["cluster-node-timeout 2000"]);
    let action = json!({
        "do": "replace", "node": cluster.nodes[0].id(), "address": new.address(), "force": false,
    });
    let first = body(&dashboard.post("/plan", &action.to_string()));
    assert_contains!(first["steps"][0].to_string(), "Join");
    assert_eq!(new.view().unwrap().0.len(), 1);

    start(&dashboard, &action);
    assert_ends_as(&dashboard, "done");
    assert!(!new.is_replica());
    assert!(new.view().unwrap().of(&cluster.nodes[0]).is_none());
    let response = dashboard.post("/start", &json!({ "id": first["id"] }).to_string());
    assert_contains!(response, "out of date");
}

#[test]
#[ignore = "slow"]
fn forced_failover_restores_a_cluster_without_a_majority() {
    let mut cluster = cluster();
    let dashboard = Dashboard::start(&[&cluster.nodes[2].address()]);
    let action = json!({ "do": "force-failover", "node": cluster.nodes[3].id() });
    assert_contains!(dashboard.post("/plan", &action.to_string()), "is running");
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    cluster.nodes[2].wait_for_state("fail");
    let plan = start(&dashboard, &action);
    assert_contains!(plan["warnings"][0].to_string(), "are lost");
    assert_ends_as(&dashboard, "done");
    cluster.nodes[2].wait_for_state("ok");
}

#[test]
fn migration_started_elsewhere_can_be_canceled() {
    let cluster = cluster();
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
    let dashboard = Dashboard::start(&[&source.address()]);
    source.ok(&["DEBUG", "SLOTMIGRATION", "PREVENT-PAUSE", "1"]);
    assert_eq!(source.migrate_slots("0", "9", target), "OK");
    let request = json!({ "source": source.id() }).to_string();
    body(&dashboard.post("/cancel-migrations", &request));
    assert_eq!(source.wait_for_migration().state, "cancelled");
}

#[test]
#[ignore = "needs redis-server"]
fn canceled_key_by_key_migration_leaves_no_slot_open() {
    let redis = REDIS_7.require();
    let cluster = Cluster::start_program(redis, &["cluster-node-timeout 5000"]);
    let [from, to] = [cluster.nodes[0].id(), cluster.nodes[1].id()];
    let dashboard = Dashboard::start(&[&cluster.nodes[0].address()]);
    let action = json!({ "do": "move-slots", "from": from, "to": to, "slots": 5400 });
    let plan = start(&dashboard, &action);
    wait_for_status(&dashboard, |it| it["detail"] != "");
    body(&dashboard.post("/cancel", &json!({ "id": plan["id"] }).to_string()));
    assert_ends_as(&dashboard, "canceled");
    for node in &cluster.nodes[..2] {
        let nodes = node.text(&["CLUSTER", "NODES"]);
        assert!(!nodes.contains('['), "{nodes}");
    }
}

#[test]
fn read_only_dashboard_refuses_every_change() {
    let node = Server::start_node(&[]);
    let dashboard = Dashboard::start(&[&node.port.to_string(), "--read-only"]);
    for (path, request) in [
        ("/act", r#"{"do":"rebalance","by":"slots"}"#),
        ("/plan", r#"{"do":"rebalance","by":"slots"}"#),
        ("/start", r#"{"id":1}"#),
        ("/cancel", r#"{"id":1}"#),
        ("/discard", r#"{"id":1}"#),
        ("/cancel-migrations", r#"{"source":"x"}"#),
    ] {
        let response = dashboard.post(path, request);
        assert_eq!(status(&response), 403, "{path}: {response}");
        assert_contains!(response, "read-only");
    }
}

#[test]
fn simulation_templates_have_the_node_timeout_of_the_cluster() {
    let node = Server::start_node(&["--cluster-node-timeout", "17000"]);
    let dashboard = Dashboard::start(&[&node.port.to_string()]);
    wait_long("the node timeout in a scenario", || {
        let response = dashboard.ask("GET", "/simulate", &[], "");
        response.contains("node-timeout 17s").then_some(())
    });
}

fn check_charts(program: &Path) {
    let lines = ["enable-debug-command yes", "cluster-announce-ip 127.0.0.1"];
    let mut node = Node::start(program.to_owned(), &lines);
    let dashboard = Dashboard::start(&[&node.address()]);
    let latest = |chart| values(&dashboard, chart).pop().flatten();
    assert_eq!(wait_long("a rate", || latest("throughput")), 0.0);
    assert_eq!(latest("latency"), None);

    node.ok(&["DEBUG", "SLEEP", "0.05"]);
    let slow = wait_long("the latency of the slow command", || {
        values(&dashboard, "latency").into_iter().flatten().next()
    });
    assert!(slow > 25_000.0, "{slow}");

    node.kill();
    wait_long("a gap", || latest("memory").is_none().then_some(()));
    let response = dashboard.ask("GET", "/charts?range=7", &[], "");
    assert_eq!(status(&response), 400);
}

#[test]
fn charts_omit_polling_measure_latency_on_the_server_and_have_gaps() {
    check_charts(&shoal());
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn charts_of_redis_and_valkey_omit_polling_measure_latency_and_have_gaps() {
    with_each_peer(check_charts);
}
