//! The Sentinel interface of a cluster with one shard, with real clients and a real Sentinel.

mod clients;
mod replies;

use std::process::Command;

use crate::harness::cluster::{Node, run_to_end, wait_long};
use crate::harness::netns::Host;
use crate::harness::{Client, Server, free_port, free_ports, output_text, run, shoal, text_of};
use crate::import::follower::Follower;
use crate::tls::Authority;

const MASTER_ADDRESS: [&str; 3] = ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"];

/// A primary, at first node 0, and two replicas. Each Sentinel port is one above the data port.
struct Deployment {
    nodes: Vec<Node>,
}

impl Deployment {
    fn start() -> Self {
        let start = |_| {
            let port = free_ports(2);
            let sentinel_port = format!("sentinel-port {}", port + 1);
            let lines = [
                &sentinel_port,
                "bind 127.0.0.1",
                "cluster-node-timeout 1000",
                "repl-diskless-sync-delay 0",
            ];
            Node::start_at(shoal(), Host::local(), port, &lines)
        };
        let deployment = Self {
            nodes: (0..3).map(start).collect(),
        };
        let addresses = deployment.nodes.iter().map(Node::address);
        let mut create = Command::new(shoal());
        create.args(["create", "--replicas", "2"]).args(addresses);
        let (succeeded, output) = run_to_end(create);
        assert!(succeeded, "{output}");
        for index in 0..3 {
            wait_long("both replicas to be listed", || {
                let reply = deployment.sentinel(index).text(&["SENTINEL", "MASTERS"]);
                reply.contains("num-slaves 2")
            });
        }
        deployment
    }

    fn sentinel_ports(&self) -> impl Iterator<Item = u16> {
        self.nodes.iter().map(|node| node.port + 1)
    }

    fn sentinel(&self, index: usize) -> Client {
        Client::try_connect(self.nodes[index].port + 1).unwrap()
    }

    /// Replaces the primary, and returns the new one.
    fn fail_over(&mut self) -> &Node {
        self.sentinel(1).ok(&["SENTINEL", "FAILOVER", "mymaster"]);
        self.nodes[1].wait_until_promoted();
        &self.nodes[1]
    }
}

#[test]
fn sentinel_failover_promotes_the_replica_notifies_subscribers_and_closes_clients() {
    let deployment = Deployment::start();
    let [old, new] = [0, 1].map(|index| &deployment.nodes[index]);
    let (mut writer, mut subscriber) = (old.client(), deployment.sentinel(2));
    writer.ok(&["MSET", "a", "1", "b", "2"]);
    subscriber.ask(&["SUBSCRIBE", "+switch-master"]);
    deployment
        .sentinel(1)
        .ok(&["SENTINEL", "FAILOVER", "mymaster"]);
    let event = text_of(&subscriber.receive());
    let switch = format!("mymaster 127.0.0.1 {} 127.0.0.1 {}", old.port, new.port);
    assert_eq!(event, format!("message +switch-master {switch}"));
    assert_eq!(writer.try_receive(), None);
    assert_contains!(old.text(&["SET", "a", "2"]), "-READONLY");
    assert_eq!(new.text(&["MGET", "a", "b"]), "1 2");
}

#[test]
fn import_follow_copies_all_databases_and_the_tools_see_the_cluster() {
    let (deployment, source) = (
        Deployment::start(),
        Server::start(&["--repl-diskless-sync-delay", "0"]),
    );
    let (mut client, target) = (source.client(), &deployment.nodes[0]);
    client.ok(&["SELECT", "15"]);
    client.ok(&["MSET", "a", "1", "b", "2"]);
    let mut follower = Follower::start(source.port, target.port, &[]);
    follower.wait_until_ready();
    client.ok(&["RENAME", "b", "c"]);
    follower.cut_over();
    let mut client = target.client();
    client.ok(&["SELECT", "15"]);
    assert_eq!(client.text(&["MGET", "a", "b", "c"]), "1 (nil) 2");
    let output = run(
        &shoal(),
        &["call", &target.address(), "CLUSTER", "INFO", "--yes"],
    );
    assert_contains!(output_text(&output), "cluster_known_nodes:3");
}

#[test]
fn sentinel_port_uses_tls_and_reports_tls_ports_with_tls_replication() {
    let (authority, port) = (Authority::new(), free_port());
    let (server, tls_port) = authority.start(
        &shoal(),
        &[
            &["--cluster-enabled", "yes", "--tls-replication", "yes"][..],
            &["--sentinel-port", &port.to_string()],
        ]
        .concat(),
    );
    let mut client = server.client();
    client.ok(&["CLIENT", "CAPA", "cluster"]);
    client.ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    client.wait_for_text(&["CLUSTER", "INFO"], "cluster_state:ok");
    if let Some(reply) = authority.cli(port, Some("node"), &MASTER_ADDRESS) {
        assert_eq!(reply, format!("127.0.0.1\n{tls_port}"));
    }
}

#[test]
fn sentinel_port_without_cluster_mode_or_with_a_bad_name_prevents_startup() {
    for (option, value, error) in [
        ("--sentinel-port", "1", "needs cluster-enabled yes"),
        ("--sentinel-master-name", "my master", "without spaces"),
    ] {
        let output = run(&shoal(), &["--port", "0", option, value]);
        assert!(!output.status.success());
        assert_contains!(output_text(&output), error);
    }
}
