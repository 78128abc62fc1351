//! Real processes with `cluster-managed yes`.

mod large_scripts;

mod login;

mod founding;

mod full_node;

pub(crate) mod recommended;

mod alerts;

mod balancer;

mod back_to_redis;

mod next_start;

mod one_server;

mod revocation;

mod rights;

mod secrets;

mod settings;
mod sharding;

mod standby;

mod lock;

mod apply;

mod autopilot;

mod damage;

mod drain;

mod remedies;

mod visibility;

mod deployment;

use shoal_acl::{NodeClaim, NodeLogin};
use shoal_observer::Info;

use crate::harness::cluster::{Node, wait_long};
use crate::harness::netns::Host;
use crate::harness::{free_port, shoal, words};

pub(crate) const SECRET: &str = "0123456789abcdef0123456789abcdef";

/// Starts a managed node that also has `lines`. It may still refuse clients.
fn start_node(lines: &[&str]) -> Node {
    start_node_at(free_port(), lines)
}

/// Like [`start_node`], but waits until the node serves clients.
pub(crate) fn serving_node(lines: &[&str]) -> Node {
    let node = start_node(lines);
    wait_until_serving(&node);
    node
}

/// Waits until a node that has just started serves clients. It closes earlier connections then.
pub(crate) fn wait_until_serving(node: &Node) {
    wait_long("the node to serve", || {
        let reply = node.try_client()?.try_text(&["DBSIZE"])?;
        reply.parse::<u64>().ok()
    });
}

fn start_node_at(port: u16, lines: &[&str]) -> Node {
    let secret = format!("cluster-auth-secret {SECRET}");
    let managed = [
        "cluster-name orders",
        "cluster-auth require",
        &secret,
        "cluster-managed yes",
    ];
    Node::start_at(shoal(), Host::local(), port, &[&managed, lines].concat())
}

/// Returns the lines that make `ports` the seeds, and the first three of them the founders.
fn founding_lines(ports: &[u16]) -> String {
    let names = Vec::from_iter(ports.iter().map(|port| format!("127.0.0.1:{port}")));
    let (seeds, founders) = (names.join(" "), names[..3].join(" "));
    format!("cluster-seeds {seeds}\ncluster-founders {founders}")
}

/// Starts `count` nodes with `lines`, and waits for the cluster that they found. Further nodes join
/// it if they have the [`founding_lines`] of these nodes' ports.
pub(crate) fn founded(count: usize, lines: &[&str]) -> Vec<Node> {
    let ports = Vec::from_iter((0..count).map(|_| free_port()));
    let founding = founding_lines(&ports) + "\nrepl-diskless-sync-delay 0";
    let start = |port: &u16| start_node_at(*port, &[&[&*founding], lines].concat());
    let nodes = Vec::from_iter(ports.iter().map(start));
    for node in &nodes {
        wait_long("the first layout", || {
            let info = cluster_info(node)?;
            let pending = ["cluster_membership_detail", "cluster_refusing_clients"];
            let is_settled = pending.iter().all(|name| info.get(name).is_none())
                && info.get("cluster_state") == Some("ok");
            (is_settled && (!node.is_replica() || node.is_synced_replica())).then_some(())
        });
    }
    nodes
}

/// Repeats an edit until every reachable node has applied it. The edit must be idempotent, because
/// an attempt can take effect although a stalled node makes it return an error.
pub(crate) fn edit(node: &Node, command: &str) {
    let args = words(command);
    wait_long(command, || node.client().long_timeout().text(&args) == "OK");
}

/// Returns `CLUSTER INFO`, even while the node refuses clients.
fn cluster_info(node: &Node) -> Option<Info> {
    let mut client = node.try_client()?;
    let password = NodeLogin::new(SECRET.as_bytes()).sign(NodeClaim::Password(None));
    client.try_ask(&["AUTH", NodeLogin::USER, &password])?;
    Some(Info::from(&client.try_ask(&["CLUSTER", "INFO"])?))
}

#[test]
fn managed_node_without_seeds_serves_clients() {
    let node = start_node(&[]);
    wait_long("the manager's field", || {
        node.info_field(&["CLUSTER", "INFO"], "cluster_managed")
    });
    assert_contains!(node.text(&["CLUSTER", "MANAGER", "X"]), "-NOPERM");
}
