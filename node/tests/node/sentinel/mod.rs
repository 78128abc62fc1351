//! The Sentinel interface of a cluster with one shard, with real clients and a real Sentinel.

mod clients;
mod differential;
mod haproxy;
mod replies;
mod tools;

use std::process::Command;

use crate::harness::cluster::{Node, run_to_end, wait_long};
use crate::harness::netns::Host;
use crate::harness::{
    Client, Server, expect_success, free_port, free_ports, output_text, run, serve_all_slots,
    shoal, text_of, words,
};
use crate::import::follower::Follower;
use crate::tls::Authority;

const MASTER_ADDRESS: [&str; 3] = ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"];
const REPLICAS: [&str; 3] = ["SENTINEL", "REPLICAS", "mymaster"];

/// Starts a node whose Sentinel port is one above its data port.
fn start_node(more: &[&str]) -> Node {
    let port = free_ports(2);
    let sentinel_port = format!("sentinel-port {}", port + 1);
    let lines = [
        &sentinel_port,
        "bind 127.0.0.1",
        "cluster-node-timeout 2000",
        "repl-diskless-sync-delay 0",
    ];
    Node::start_at(shoal(), Host::local(), port, &[&lines, more].concat())
}

/// Three voters: a primary, which is node 0, a replica, and a second replica or an arbiter.
struct Deployment {
    nodes: Vec<Node>,
}

impl Deployment {
    fn start() -> Self {
        Self::form([start_node(&[]), start_node(&[]), start_node(&[])], 2)
    }

    fn with_arbiter() -> Self {
        let arbiter = start_node(&["cluster-arbiter yes"]);
        Self::form([start_node(&[]), start_node(&[]), arbiter], 1)
    }

    fn form(nodes: [Node; 3], replicas: usize) -> Self {
        let deployment = Self {
            nodes: nodes.into(),
        };
        let addresses = deployment.nodes.iter().map(Node::address);
        let mut create = Command::new(shoal());
        create.args(["create", "--voters", "3"]).args(addresses);
        expect_success(run_to_end(create));
        let expected = format!("num-slaves {replicas} num-other-sentinels 2");
        for index in 0..3 {
            deployment
                .sentinel(index)
                .wait_for_text(&["SENTINEL", "MASTERS"], &expected);
            deployment.wait_for_links(index, replicas);
        }
        deployment
    }

    fn sentinel_ports(&self) -> impl Iterator<Item = u16> {
        self.nodes.iter().map(|node| node.port + 1)
    }

    fn sentinel(&self, index: usize) -> Client {
        Client::try_connect(self.nodes[index].port + 1).unwrap()
    }

    /// Restarts a node that was killed, without its data.
    fn restart_empty(&mut self, index: usize) {
        let _ = std::fs::remove_file(self.nodes[index].file("dump.rdb"));
        self.nodes[index].restart();
    }

    /// Waits until a Sentinel port reports `count` replicas with a working link.
    fn wait_for_links(&self, index: usize, count: usize) {
        self.sentinel(index).wait_until(&REPLICAS, |reply| {
            reply.matches("master-link-status ok").count() == count
        });
    }

    /// Kills the primary, and returns the replica that the voters promote.
    fn fail_over(&mut self) -> &Node {
        self.nodes[0].kill();
        wait_long("a promotion", || {
            // A node may close its clients when its role changes.
            let write = |node: &Node| node.try_client()?.try_text(&["SET", "probe", "1"]);
            let accepts_writes = |node: &&Node| write(node).as_deref() == Some("OK");
            self.nodes[1..].iter().find(accepts_writes)
        })
    }
}

#[test]
fn arbiter_announces_the_replica_after_the_primary_is_killed() {
    let mut deployment = Deployment::with_arbiter();
    let (old, mut subscriber) = (deployment.nodes[0].port, deployment.sentinel(2));
    subscriber.ask(&["SUBSCRIBE", "+switch-master"]);
    let new = deployment.fail_over().port;
    let switch = format!("mymaster 127.0.0.1 {old} 127.0.0.1 {new}");
    assert_contains!(text_of(&subscriber.receive()), &switch);
    let mut arbiter = deployment.sentinel(2);
    arbiter.wait_for_reply(&MASTER_ADDRESS, &format!("127.0.0.1 {new}"));
    assert_contains!(deployment.nodes[2].text(&["SELECT", "1"]), "-ERR");
    assert_contains!(arbiter.text(&REPLICAS), &format!("port {old} "));
    deployment.nodes[0].restart();
    deployment.wait_for_links(2, 1);
    arbiter.ok(&["SENTINEL", "FAILOVER", "mymaster"]);
    arbiter.wait_for_reply(&MASTER_ADDRESS, &format!("127.0.0.1 {old}"));
}

#[test]
fn sentinel_aclfile_is_loaded_at_startup_saved_and_reloaded() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("sentinel.acl");
    std::fs::write(&path, "user default off\nuser admin on >root +@all\n").unwrap();
    let node = start_node(&[&format!("sentinel-aclfile {}", path.display())]);
    let mut admin = Client::try_connect(node.port + 1).unwrap();
    assert_contains!(admin.text(&["PING"]), "-NOAUTH");
    admin.ok(&["AUTH", "admin", "root"]);
    admin.ok(&["ACL", "SETUSER", "app", "on", ">secret", "+sentinel|myid"]);
    admin.ok(&["ACL", "SAVE"]);
    assert_eq!(admin.text(&["ACL", "DELUSER", "app"]), "1");
    admin.ok(&["ACL", "LOAD"]);
    admin.ok(&["AUTH", "app", "secret"]);
    assert_eq!(admin.text(&["SENTINEL", "MYID"]).len(), 40);
    assert_eq!(node.text(&["ACL", "USERS"]), "default");
}

#[test]
fn sentinel_aclfile_with_sentinel_requirepass_prevents_startup() {
    let options = "--port 0 --cluster-enabled yes --sentinel-port 1 --sentinel-aclfile a \
                   --sentinel-requirepass b";
    let output = run(&shoal(), &words(options));
    assert!(!output.status.success());
    assert_contains!(output_text(&output), "cannot be combined");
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
#[ignore = "slow"]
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
#[ignore = "slow"]
fn import_follows_a_failover_behind_a_sentinel_port_and_refuses_one_as_the_target() {
    let (mut deployment, target) = (Deployment::start(), Server::start_node(&[]));
    let (mut client, sentinel_port) = (target.client(), deployment.nodes[0].port + 1);
    serve_all_slots(&mut client);
    let mut refused = Follower::start(target.port, sentinel_port, &[]);
    refused.wait_for(&format!(
        "data port of a node instead, such as {}",
        deployment.nodes[0].address()
    ));

    let mut follower = Follower::start(sentinel_port, target.port, &[]);
    follower.wait_until_ready();
    deployment.fail_over().ok(&["SET", "later", "2"]);
    assert_contains!(follower.cut_over(), "has failed over to");
    assert_eq!(client.text(&["GET", "later"]), "2");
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
    serve_all_slots(&mut client);
    let reply = authority.text(port, Some("node"), &MASTER_ADDRESS);
    assert_eq!(reply, Some(format!("127.0.0.1 {tls_port}")));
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
