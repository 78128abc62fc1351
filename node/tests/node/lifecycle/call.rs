//! `shoal call`: the selection of nodes, confirmation, and a password change with a node down.

use super::*;
use crate::harness::{Server, expect_success, words};

/// Runs a shell script in which `shoal` is the binary under test.
fn shell(script: &str, variables: &[(&str, &str)]) -> (bool, String) {
    let (mut command, directory) = (Command::new("sh"), shoal().parent().unwrap().to_owned());
    let path = format!("{}:{}", directory.display(), std::env::var("PATH").unwrap());
    command.args(["-c", script]).env("PATH", path);
    command.envs(variables.iter().copied());
    run_to_end(command)
}

#[test]
#[ignore = "slow"]
fn password_change_of_the_manual_completes_after_nodes_were_down() {
    let mut nodes = Cluster::form(start(&shoal(), 4)).nodes;
    let (member, old) = (nodes[0].address(), "old-secret");
    let set_password = format!("CONFIG SET masterauth {old} requirepass {old} --save");
    call(&member, &set_password);
    let page = include_str!("../../../docs/unmanaged.md").replace("127.0.0.1:7000", &member);
    let page = page.replace("127.0.0.1:7003", &nodes[3].address());
    let example = |start| {
        page.lines()
            .find(|it| it.starts_with(start) && it.contains("masterauth"))
    };
    let login = ("REDISCLI_AUTH", old);

    nodes[2].kill();
    nodes[3].kill();
    let (ok, output) = shell(
        &format!("{} --yes", example("shoal call").unwrap()),
        &[login],
    );
    assert!(!ok && output.contains("failed on 2 of 4 nodes"), "{output}");
    assert!(!output.contains("-secret"), "{output}");
    let printed = output
        .lines()
        .find(|line| line.contains("shoal call"))
        .unwrap();
    let by_hand = format!("{} --yes", example("SHOAL_OTHER_PASS=").unwrap());
    // A run that is too early prints a command that still has both passwords.
    let (ok, early) = shell(&by_hand, &[login]);
    let both = r#"SHOAL_OTHER_PASS="${SECRET:?}" shoal call"#;
    assert!(!ok && early.contains(both), "{early}");
    nodes[2].restart();
    nodes[3].restart();

    assert_contains!(expect_success(shell(&by_hand, &[login])), "from 1 node");
    assert!(!shell(printed, &[login]).0, "the variable is unset");
    assert_eq!(nodes[2].text(&["AUTH", old]), "OK");
    let (ok, output) = shell(printed, &[login, ("SECRET", "new-secret")]);
    assert!(ok && output.contains("from 2 nodes"), "{output}");
    for node in &nodes {
        let conf = std::fs::read_to_string(node.file("redis.conf")).unwrap();
        assert!(conf.contains("new-secret") && !conf.contains(old), "{conf}");
    }
    for replica in &nodes[2..] {
        let mut client = replica.client();
        client.ok(&["AUTH", "new-secret"]);
        client.wait_for_text(&["INFO", "replication"], "master_link_status:up");
    }
    let ping = format!("call {member} PING -a {old} --other-pass new-secret");
    expect_success(run(&words(&ping)));
}

#[test]
fn call_selects_nodes_by_address_or_id_and_fails_for_an_unknown_word() {
    let nodes = Cluster::form(start(&shoal(), 4)).nodes;
    let (member, id) = (nodes[0].address(), nodes[1].id());
    let call = ["call", &member, "CONFIG", "SET", "hz", "20", "--node"];
    let alias = format!("localhost:{}", nodes[2].port);
    assert_fails(
        &[&call[..], &[&member, "--node", "xyz", "--yes"]].concat(),
        "matches neither",
    );
    let output = execute(&[&call[..], &[&id[..12], "--node", &alias, "--node", &id]].concat());
    assert_contains!(output, "Run CONFIG SET hz 20 on 2 nodes");
    let values = Vec::from_iter(nodes.iter().map(|it| it.text(&["CONFIG", "GET", "hz"])));
    assert_eq!(values, ["hz 10", "hz 20", "hz 20", "hz 10"]);
}

#[test]
fn call_on_a_standalone_server_includes_its_replicas_and_asks_only_before_changes() {
    let primary = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let port = primary.port.to_string();
    let replica = Server::start(&["--replicaof", "127.0.0.1", &port]);
    replica.wait_for_text(&["INFO"], "master_link_status:up");
    for query in [&["INFO"][..], &["CONFIG", "GET", "hz"]] {
        let output = expect_success(run(&[&["call", &port], query].concat()));
        assert_contains!(output, "from 2 nodes");
    }
    assert_fails(&["call", &port, "CONFIG", "SET", "hz", "20"], "add --yes");
    assert_fails(&["call", &port, "INFO", "--save"], "add --yes");
    execute(&["call", &port, "CONFIG", "SET", "hz", "20", "--replicas"]);
    let values = [primary, replica].map(|it| it.client().text(&["CONFIG", "GET", "hz"]));
    assert_eq!(values, ["hz 10", "hz 20"]);
}

#[test]
fn call_through_a_load_balancer_reaches_each_node_once() {
    let nodes = start(&shoal(), 3);
    create(&nodes);
    let address = backup::start_load_balancer(nodes.iter().map(Node::address).collect());
    let result = run(&["call", &address, "CONFIG", "SET", "timeout", "700", "--yes"]);
    expect_success(result);
    for node in &nodes {
        assert_eq!(
            node.client().text(&["CONFIG", "GET", "timeout"]),
            "timeout 700"
        );
    }
}

#[test]
#[cfg(feature = "json")]
fn call_asks_only_before_the_writes_of_an_extension() {
    let server = Server::start(&[]);
    let port = server.port.to_string();
    let write = ["call", &port, "JSON.SET", "k", "$", "[7]"];
    assert_fails(&write, "add --yes");
    assert_contains!(execute(&write), "JSON.SET k $ [7]");
    let output = expect_success(run(&["call", &port, "JSON.GET", "k"]));
    assert_contains!(output, "[7]");
}
