//! The subcommands and the dashboard take the topology lock.

use std::thread;

use serde_json::{Value, json};

use super::start_node;
use crate::dashboard::Dashboard;
use crate::harness::cluster::{Node, wait_long};
use crate::harness::{expect_success, run_shoal as run};

fn await_holder(node: &Node, holder: Option<&str>) {
    wait_long("the holder of the lock", || {
        let field = node.info_field(&["CLUSTER", "INFO"], "cluster_lock_holder");
        (field.as_deref() == holder).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn second_command_fails_and_names_the_holder_of_the_lock() {
    let nodes = [(); 3].map(|()| start_node(&["enable-debug-command yes"]));
    let [a, b, c] = nodes.each_ref().map(Node::address);
    let output = expect_success(run(&["create", &a, &b, &c, "--voters=3", "--replicas=0"]));
    assert!(!output.contains("lock"), "{output}");

    // A plan of the dashboard holds the lock until it is discarded. A dry run needs no lock.
    let dashboard = Dashboard::start(&[&a]);
    let action = json!({ "do": "remove-shard", "node": nodes[2].id() }).to_string();
    let response = dashboard.post("/plan", &action);
    let plan: Value = response.split_once("\r\n\r\n").unwrap().1.parse().unwrap();
    let (ok, output) = run(&["remove-shard", &a, &b, "--yes"]);
    assert!(!ok && output.contains("'shoal dashboard'"), "{output}");
    let output = expect_success(run(&["remove-shard", &a, &b, "--dry-run"]));
    assert_contains!(output, "Dry run");
    dashboard.post("/discard", &json!({ "id": plan["id"] }).to_string());
    await_holder(&nodes[0], None);

    // The removal cannot finish before the test lets its migration proceed.
    nodes[2].ok(&["DEBUG", "SLOTMIGRATION", "PREVENT-PAUSE", "1"]);
    thread::scope(|scope| {
        let first = scope.spawn(|| run(&["remove-shard", &a, &c, "--yes"]));
        await_holder(&nodes[1], Some("shoal remove-shard"));
        let (ok, output) = run(&["rebalance", &b, "--yes"]);
        nodes[2].ok(&["DEBUG", "SLOTMIGRATION", "PREVENT-PAUSE", "0"]);
        assert!(!ok, "{output}");
        assert_contains!(output, "The topology lock is held by 'shoal remove-shard'");
        expect_success(first.join().unwrap());
    });
    expect_success(run(&["rebalance", &b, "--yes"]));
}
