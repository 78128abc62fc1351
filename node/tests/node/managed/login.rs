//! The login as `shoal-node` over TLS, and by the tools.

use std::io::copy;
use std::net::{TcpListener, TcpStream};
use std::thread;

use super::{SECRET, start_node};
use crate::harness::cluster::{Cluster, Node, wait_long};
use crate::harness::netns::Host;
use crate::harness::{expect_failure, expect_success, free_port, run_shoal_with, shoal, words};
use crate::tls::Authority;

const CONF: [&str; 3] = [
    "cluster-node-timeout 30000",
    "repl-diskless-sync-delay 0",
    "save \"\"",
];
const LIBRARY: &str = "#!lua name=one\nredis.register_function('one', function() return 1 end)";

/// Waits until `node` serves clients.
fn serving(node: Node) -> Node {
    wait_long("the end of the refusal", || {
        node.try_client()?
            .try_text(&["PING"])
            .filter(|it| it == "PONG")
    });
    node
}

/// Runs a subcommand with the secret in its environment.
fn as_node(line: &str) -> (bool, String) {
    run_shoal_with(&words(line), &[("SHOAL_CLUSTER_SECRET", SECRET)])
}

#[test]
#[ignore = "slow"]
fn replication_and_migration_log_in_as_nodes_over_tls() {
    let authority = Authority::new();
    let start = |_| {
        let port = free_port();
        let own = [
            format!("tls-port {}", free_port()),
            format!("cluster-port {}", port + 10_000),
            format!("tls-cert-file {}", authority.path("node", "crt")),
            format!("tls-key-file {}", authority.path("node", "key")),
            format!("tls-ca-cert-file {}", authority.path("ca", "crt")),
            format!("cluster-auth-secret {SECRET}"),
        ];
        let shared = [
            "cluster-name orders\ncluster-auth require\ncluster-managed yes",
            "tls-cluster yes\ntls-replication yes\ntls-auth-clients-user CN",
            // The nodes' certificate names this user.
            "user node on -@all",
        ];
        let lines = [&CONF[..], &shared, &own.each_ref().map(String::as_str)].concat();
        serving(Node::start_at(shoal(), Host::local(), port, &lines))
    };
    let nodes = Cluster::form((0..4).map(start).collect()).nodes;
    nodes[0].ok(&["SET", "b", "1"]);
    assert_eq!(nodes[0].migrate_slots("3300", "3300", &nodes[1]), "OK");
    assert_eq!(nodes[0].wait_for_migration().failure, None);
    nodes[3].client().wait_for_reply(&["DBSIZE"], "1");
    let list_replicas = ["CLIENT", "LIST", "TYPE", "replica"];
    (nodes[1].client()).wait_for_text(&list_replicas, "user=shoal-node");
}

#[test]
fn secret_in_the_environment_repairs_a_lockout() {
    let node = serving(start_node(&CONF));
    node.ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    node.wait_for_state("ok");
    node.ok(&["ACL", "SETUSER", "default", "off"]);
    let address = node.address();
    let ping = format!("ping {address}");
    expect_success(as_node(&ping));
    expect_failure(
        as_node(&format!("{ping} --pass other --user default")),
        "WRONGPASS",
    );
    let wrong = run_shoal_with(&words(&ping), &[("SHOAL_CLUSTER_SECRET", "wrong")]);
    expect_failure(wrong, "check SHOAL_CLUSTER_SECRET");
    node.wait_for_log("which has a different cluster-auth-secret");
    expect_success(as_node(&format!(
        "call {address} --yes ACL SETUSER default on"
    )));
    assert_eq!(node.text(&["PING"]), "PONG");
}

#[test]
fn secret_in_the_environment_works_through_a_forwarded_port() {
    let node = serving(start_node(&[]));
    node.ok(&["ACL", "SETUSER", "default", "off"]);
    let listener = TcpListener::bind("127.0.0.2:0").unwrap();
    let forwarded = listener.local_addr().unwrap();
    let mut server = TcpStream::connect(node.address()).unwrap();
    thread::spawn(move || {
        let (mut client, _) = listener.accept().unwrap();
        let (mut from, mut to) = (server.try_clone().unwrap(), client.try_clone().unwrap());
        thread::spawn(move || copy(&mut from, &mut to));
        copy(&mut client, &mut server)
    });
    let output = expect_success(as_node(&format!("ping {forwarded} --alive")));
    assert_contains!(output, "PONG");
}

#[test]
fn secret_in_the_environment_leaves_the_login_to_an_unmanaged_node_as_it_is() {
    let node = Node::start(shoal(), &["requirepass own"]);
    let environment = [("SHOAL_CLUSTER_SECRET", SECRET), ("REDISCLI_AUTH", "own")];
    expect_success(run_shoal_with(
        &["ping", &node.address(), "--alive"],
        &environment,
    ));
}

#[test]
#[ignore = "slow"]
fn backup_restores_users_options_and_functions_into_shared_settings() {
    let source = serving(start_node(&CONF));
    source.ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    source.wait_for_state("ok");
    source.ok(&["SET", "k", "v"]);
    source.ok(&["CONFIG", "SET", "slowlog-max-len", "77"]);
    source.ok(&["ACL", "SETUSER", "app", "on", ">pass", "+@all", "~*"]);
    assert_eq!(source.text(&["FUNCTION", "LOAD", LIBRARY]), "one");
    source.ok(&["ACL", "SETUSER", "default", "off"]);
    let dir = tempfile::tempdir().unwrap();
    let backup = dir.path().join("backup");
    expect_success(as_node(&format!(
        "backup {} {} --yes",
        source.address(),
        backup.display()
    )));
    let options = std::fs::read_to_string(backup.join("backup-options.conf")).unwrap();
    assert!(!options.contains(SECRET));

    let nodes = [(); 3].map(|()| serving(start_node(&CONF)));
    let addresses = nodes.each_ref().map(Node::address).join(" ");
    expect_success(as_node(&format!(
        "create {addresses} --replicas 0 --voters 3"
    )));
    for node in &nodes {
        wait_long("the shared settings", || {
            node.info_field(&["CLUSTER", "INFO"], "cluster_settings_version")
                .filter(|it| it != "0")
        });
    }
    let (backup, target) = (backup.display(), nodes[0].address());
    let output = expect_success(as_node(&format!(
        "restore {backup} {target} --users --options --yes"
    )));
    assert!(!output.contains("--save"), "{output}");
    for node in &nodes {
        let mut client = node.client();
        assert_contains!(client.text(&["PING"]), "NOAUTH");
        client.ok(&["AUTH", "app", "pass"]);
        assert_contains!(client.text(&["CONFIG", "GET", "slowlog-max-len"]), "77");
        assert_contains!(
            client.text(&["CONFIG", "SET", "slowlog-max-len", "1"]),
            "cluster-wide"
        );
        assert_eq!(client.text(&["FCALL", "one", "0"]), "1");
    }
    let (_, findings) = as_node(&format!("doctor {target}"));
    assert!(
        !findings.contains("masterauth") && !findings.contains("secret"),
        "{findings}"
    );
}
