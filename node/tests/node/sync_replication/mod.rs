//! Synchronous replication, with each node in its own network namespace.

#![allow(clippy::print_stdout, reason = "prints measurements")]

mod faults;
mod recipes;
mod restarts;
mod workload;

use std::rc::Rc;

use shoal_observer::Info;

use crate::harness::cluster::{Cluster, Node, wait_long};
use crate::harness::netns::Namespaces;
use crate::harness::shoal;
use crate::managed::SECRET;
use workload::{Outcome, Workload};

const PORT: u16 = 6379;
/// The `proxy-port` of `recommended.conf`.
const PROXY_PORT: u16 = 6380;
const CONF: [&str; 5] = [
    "cluster-node-timeout 2000",
    "sync-replication yes",
    "repl-diskless-sync-delay 0",
    "save \"\"",
    "protected-mode no",
];

/// A single-shard cluster in which every node is a voter.
struct Shard {
    /// The data nodes, followed by the arbiters.
    cluster: Cluster,
    data_nodes: usize,
    /// The port to which the clients of a workload connect.
    client_port: u16,
    netns: Rc<Namespaces>,
}

impl Shard {
    /// Starts the nodes with `lines` added to [`CONF`].
    fn start(data_nodes: usize, arbiters: usize, lines: &[&str]) -> Self {
        let netns = Namespaces::new(data_nodes + arbiters);
        let start = |index| {
            let arbiter: &[&str] = match index < data_nodes {
                true => &[],
                false => &["cluster-arbiter yes"],
            };
            let lines = [&CONF, lines, arbiter].concat();
            Node::start_at(shoal(), netns.host(index), PORT, &lines)
        };
        let nodes = (0..data_nodes + arbiters).map(start).collect();
        Self {
            cluster: Cluster::form_with_voters(nodes, data_nodes - 1),
            data_nodes,
            client_port: PORT,
            netns,
        }
    }

    /// Founds a cluster on `recommended.conf`, whose clients are direct or relayed.
    fn start_recommended() -> Self {
        let netns = Namespaces::new(3);
        let addresses = [0, 1, 2].map(|index| format!("{}:{PORT}", netns.host(index).ip()));
        let (addresses, root) = (addresses.join(" "), env!("CARGO_MANIFEST_DIR"));
        let file = format!(
            "include '{root}/packaging/recommended.conf'\nmaxmemory-rss 1gb\nappendfsync always\n\
             cluster-name orders\ncluster-auth-secret {SECRET}\n\
             cluster-seeds {addresses}\ncluster-founders {addresses}"
        );
        let lines = [&[&*file], &CONF[..]].concat();
        let start = |index| Node::start_at(shoal(), netns.host(index), PORT, &lines);
        let nodes = (0..3).map(start).collect();
        Self {
            cluster: Cluster { nodes },
            data_nodes: 3,
            client_port: PROXY_PORT,
            netns,
        }
    }

    fn data_nodes(&self) -> &[Node] {
        &self.cluster.nodes[..self.data_nodes]
    }

    /// Waits until no node is suspected and all data nodes are in the sync set, if the mode is on.
    /// Returns the primary's index.
    fn wait_until_healthy(&self) -> usize {
        let size = self.data_nodes.to_string();
        let is_in_sync = |node: &Node| {
            // A managed node closes its connections when it begins to serve.
            let Some(reply) = node.client().try_ask(&["INFO", "replication"]) else {
                return false;
            };
            let info = Info::from(&reply);
            let is_linked = info.get("master_link_status") != Some("down");
            is_linked
                && info.get("sync_state").is_none_or(|state| {
                    matches!(state, "ok" | "member") && info.get("sync_set_size") == Some(&size)
                })
        };
        wait_long("a healthy shard", || {
            let nodes = self.data_nodes();
            let is_healthy =
                nodes.iter().all(is_in_sync) && self.cluster.nodes.iter().all(Node::sees_all);
            let is_serving = |node: &Node| {
                let reply = node.client().try_text(&["SET", "probe", "1"]);
                reply.as_deref() == Some("OK")
            };
            is_healthy.then(|| nodes.iter().position(is_serving))?
        })
    }

    /// Waits until a data node other than `old` is a primary, and returns its index.
    fn wait_for_successor(&self, old: usize) -> usize {
        wait_long("a promotion", || {
            let mut others = (0..self.data_nodes).filter(|index| *index != old);
            others.find(|index| {
                let role = self.cluster.nodes[*index].info_field(&["INFO", "replication"], "role");
                role.as_deref() == Some("master")
            })
        })
    }

    /// Like [`Self::run`], and asserts that the history is linearizable.
    fn check(&mut self, key: &str, disturb: impl FnOnce(&mut Self, usize, &Workload)) {
        self.run(key, disturb).assert_linearizable();
    }

    /// Runs `disturb` under a workload on `key`, and waits for the shard to recover. `disturb`
    /// receives the primary's index, and must repair the faults that it injects.
    fn run(&mut self, key: &str, disturb: impl FnOnce(&mut Self, usize, &Workload)) -> Outcome {
        let primary = self.wait_until_healthy();
        let workload = Workload::start(self.data_nodes(), self.client_port, key);
        workload.warm_up();
        disturb(self, primary, &workload);
        self.wait_until_healthy();
        workload.wait_for_write(|_| true);
        let outcome = workload.finish(self.data_nodes());
        println!("{key}: {outcome}");
        outcome
    }
}

/// Waits until `node` reports that it may not be promoted because of the sync set.
fn wait_for_sync_set_refusal(node: &Node) {
    wait_long("the refusal to promote", || {
        let refusal = node.info_field(&["CLUSTER", "INFO"], "cluster_failover_last_refusal");
        refusal.is_some_and(|it| it.contains("sync set"))
    });
}
