//! `shoal drain`, and how `shoal top` shows a drain.

use super::{edit, founded};
use crate::harness::cluster::{Node, wait_long};
use crate::harness::{expect_failure, expect_success, run_shoal, words};

/// Returns one shard of nodes with the hostnames `pod-0.db.invalid` and so on.
fn pods(count: usize) -> Vec<Node> {
    let lines = [
        "cluster-autopilot yes",
        "cluster-autopilot-shards 1",
        "cluster-node-timeout 3000",
    ];
    let nodes = founded(count, &lines);
    for (number, node) in nodes.iter().enumerate() {
        let name = format!("pod-{number}.db.invalid");
        node.ok(&["CONFIG", "SET", "cluster-announce-hostname", &name]);
    }
    wait_long("the hostnames", || {
        let knows_all = |it: &Node| it.text(&["CLUSTER", "NODES"]).matches("pod-").count() == count;
        nodes.iter().all(knows_all).then_some(())
    });
    nodes
}

fn drain(node: &Node, args: &str) -> (bool, String) {
    run_shoal(&words(&format!("drain {} {args}", node.address())))
}

fn marks(node: &Node) -> Option<String> {
    node.info_field(&["CLUSTER", "INFO"], "cluster_autopilot_draining")
}

#[test]
#[ignore = "slow"]
fn drain_retires_its_own_contact_and_a_dead_pod_and_can_be_repeated() {
    let mut nodes = pods(5);
    nodes[4].kill();
    let args = "pod-0.db.invalid pod-4 pod-9 --if-member --yes";
    let output = expect_success(drain(&nodes[0], args));
    for part in ["have left", "join again", "1 name matched no member"] {
        assert_contains!(output, part);
    }
    assert_eq!(nodes[1].view().unwrap().0.len(), 3);
    let again = "pod-0 pod-4 --if-member --yes";
    assert_contains!(expect_success(drain(&nodes[1], again)), "Nothing to do");
    expect_failure(drain(&nodes[0], "pod-1 --yes"), "is in no cluster");
}

#[test]
fn drain_that_cannot_finish_removes_only_its_own_marks() {
    let nodes = pods(3);
    let (node, other) = (&nodes[0], nodes[2].id());
    let wrong_address = format!("127.0.0.1:{}", crate::harness::free_port());
    for name in ["pod-9", "pod-1 pod-9", "pod-9..", "db-1..", &wrong_address] {
        expect_failure(
            drain(node, &format!("{name} --yes")),
            "may have left already",
        );
    }
    expect_failure(drain(node, "pod-0 pod-1 pod-2"), "No running member");
    expect_failure(drain(node, "pod-1"), "add --yes");
    let plan = expect_success(drain(node, &format!("{other:.12} --dry-run --json")));
    assert_contains!(plan, "pod-2.db.invalid");
    assert_eq!(marks(node), None);

    edit(node, &format!("CLUSTER AUTOPILOT DRAIN {other}"));
    wait_long("top to show the drain", || {
        let (_, top) = run_shoal(&["top", &node.address()]);
        let is_marked = |it: &str| it.trim().starts_with("pod-2") && it.contains("voter, draining");
        (top.lines().any(is_marked) && top.contains("Still to drain: pod-2")).then_some(())
    });
    expect_failure(
        drain(node, "pod-1 pod-2 --yes --timeout 1"),
        "no work for 1 s",
    );
    wait_long("one mark", || marks(node).filter(|it| *it == other));
    edit(node, "CLUSTER CONFIG-SET cluster-autopilot no");
    expect_failure(drain(node, "pod-1 --yes"), "The autopilot is off");
}

#[test]
fn host_name_stands_for_the_dead_member_at_its_address() {
    let mut nodes = founded(3, &["cluster-autopilot yes", "cluster-autopilot-shards 1"]);
    let index = nodes.iter().position(Node::is_replica).unwrap();
    let mut dead = nodes.remove(index);
    let (name, address) = (format!("localhost:{}", dead.port), dead.address());
    dead.kill();
    let args = format!("{name} --require-member --dry-run");
    assert_contains!(expect_success(drain(&nodes[0], &args)), &address);
}
