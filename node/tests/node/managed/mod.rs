//! Real processes with `cluster-managed yes`.

// login

// founding

// settings

mod lock;

// autopilot

// visibility

// deployment

use crate::harness::cluster::Node;
use crate::harness::shoal;

const SECRET: &str = "0123456789abcdef0123456789abcdef";

/// Starts a managed node that also has `lines`. It may still refuse clients.
fn start_node(lines: &[&str]) -> Node {
    let secret = format!("cluster-auth-secret {SECRET}");
    let managed = [
        "cluster-name orders",
        "cluster-auth require",
        &secret,
        "cluster-managed yes",
    ];
    Node::start(shoal(), &[&managed, lines].concat())
}

#[test]
fn managed_node_without_seeds_serves_clients() {
    let node = start_node(&[]);
    crate::harness::cluster::wait_long("the manager's field", || {
        node.info_field(&["CLUSTER", "INFO"], "cluster_managed")
    });
    assert_contains!(node.text(&["CLUSTER", "MANAGER", "X"]), "-NOPERM");
}
