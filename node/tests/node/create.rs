//! `shoal create` and `shoal ping`: what scripts need of a client.

use std::process::{Command, Stdio};

use crate::harness::cluster::{Cluster, Node, run_to_end, wait_long};
use crate::harness::{Server, free_port, shoal};

/// Runs a subcommand: whether it succeeded, and all it wrote.
fn run(words: &[&str]) -> (bool, String) {
    let mut command = Command::new(shoal());
    command.args(words).env_remove("REDISCLI_AUTH");
    run_to_end(command)
}

fn addresses(nodes: &[Node]) -> Vec<String> {
    nodes.iter().map(Node::address).collect()
}

fn create(nodes: &[String], more: &[&str]) -> (bool, String) {
    let mut words = vec!["create"];
    words.extend(nodes.iter().map(String::as_str));
    words.extend(more);
    run(&words)
}

fn start(count: usize, lines: &[&str]) -> Vec<Node> {
    (0..count).map(|_| Node::start(shoal(), lines)).collect()
}

#[test]
fn six_nodes_become_a_cluster_and_take_a_seventh() {
    let mut nodes = start(6, &["cluster-node-timeout 2000"]);
    let six = addresses(&nodes);
    let (done, said) = create(&six, &[]);
    assert!(done, "{said}");
    assert_contains!(said, "6 nodes, 3 of them primaries");
    let cluster = Cluster { nodes };
    let view = cluster.wait_until_healthy();
    let replicas = view.0.values().filter(|line| !line.is_primary()).count();
    assert_eq!((view.0.len(), replicas), (6, 3), "{view:#?}");
    assert!(run(&["ping", "--cluster", &six[0], &six[5]]).0);

    // Scripts call it whenever they start.
    let (done, said) = create(&six, &[]);
    assert!(done && said.contains("one cluster already"), "{said}");
    nodes = cluster.nodes;
    nodes.push(Node::start(shoal(), &["cluster-node-timeout 2000"]));
    // In any order.
    let mut seven = addresses(&nodes);
    seven.reverse();
    let (done, said) = create(&seven, &[]);
    assert!(done && said.contains("Adding 1 nodes"), "{said}");
    let view = Cluster { nodes }.wait_until_healthy();
    let replicas = view.0.values().filter(|line| !line.is_primary()).count();
    assert_eq!((view.0.len(), replicas), (7, 4), "{view:#?}");
}

#[test]
fn who_was_interrupted_can_begin_again() {
    let nodes = start(3, &[]);
    let [first, second, third] = &nodes[..] else {
        unreachable!()
    };
    // Two have met, and one has got its slots.
    let port = second.port.to_string();
    let meet = first.text(&["CLUSTER", "MEET", "127.0.0.1", &port]);
    assert_eq!(meet, "OK");
    wait_long("two nodes to meet", || {
        (second.view()?.0.len() == 2).then_some(())
    });
    let slots = |node: &Node, first, last| node.text(&["CLUSTER", "ADDSLOTSRANGE", first, last]);
    assert_eq!(slots(first, "0", "5460"), "OK");
    let (done, said) = create(&addresses(&nodes[..2]), &[]);
    assert!(done, "{said}");
    let owned = |node: &Node| node.view().unwrap().of(node).unwrap().slots.clone();
    assert_eq!(owned(first), ["0-5460"]);
    assert_eq!(owned(second), ["5461-16383"]);

    assert_eq!(slots(third, "0", "99"), "OK");
    let (done, said) = create(&addresses(&nodes), &[]);
    assert!(!done && said.contains("different clusters"), "{said}");
}

#[test]
fn a_closed_bus_is_named_at_once() {
    let wrong = free_port().to_string();
    let mut nodes = start(2, &[]);
    let line = format!("cluster-announce-bus-port {wrong}");
    nodes.push(Node::start(shoal(), &[&line]));
    let mut words = vec!["create".to_owned()];
    words.extend(addresses(&nodes));
    let mut creating = Command::new(shoal())
        .args(&words)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let stdout = std::io::BufReader::new(creating.stdout.take().unwrap());
    let mut said = std::io::BufRead::lines(stdout).map(Result::unwrap);
    let cause = said.find(|line| line.contains("cannot speak to"));
    let _ = creating.kill();
    let _ = creating.wait();
    let cause = cause.expect("a cause");
    let expected = format!("no process listens at port {wrong} of 127.0.0.1, its bus port");
    assert_contains!(cause, &expected);
    assert_contains!(cause, &nodes[2].address());
}

#[test]
fn nodes_that_can_be_no_members_are_named_with_the_cause() {
    let nodes = start(2, &[]);
    let [first, second] = &addresses(&nodes)[..] else {
        unreachable!()
    };
    let standalone = Server::start(&[]);
    let alone = format!("127.0.0.1:{}", standalone.port);
    let protected = Node::start(shoal(), &["requirepass secret"]);
    let locked = protected.address();
    let nobody = format!("127.0.0.1:{}", free_port());
    let refused = |words: &[&str], cause: &str| {
        let (done, said) = run(words);
        assert!(!done && said.contains(cause), "{words:?}: {said}");
    };
    refused(&["create", first, &alone], "cluster-enabled yes");
    refused(&["create", first, first], "are one node");
    refused(&["create", first, &locked], "wants a password");
    refused(&["create", first, &nobody], "Connection refused");
    refused(&["create", first, "x:y"], "'y' is no port");
    refused(&["create", first, second, "--replicas", "2"], "too few");
    refused(&["create"], "HOST:PORT");

    // A cluster of one node takes another one, as long as that has no keys.
    for node in &nodes {
        node.ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
        wait_long("a write", || node.text(&["SET", "k", "v"]) == "OK");
    }
    refused(&["create", first, second], "different clusters");
    nodes[1].ok(&["FLUSHALL"]);
    nodes[1].ok(&["CLUSTER", "RESET"]);
    let (done, said) = run(&["create", first, second]);
    assert!(done && said.contains("Adding 1 nodes"), "{said}");
}

#[test]
fn ping_tells_scripts_whether_a_node_serves() {
    let server = Server::start(&[]);
    let address = format!("127.0.0.1:{}", server.port);
    assert_eq!(
        run(&["ping", &address]),
        (true, format!("{address} PONG\n"))
    );
    let (serves, said) = run(&["ping", "--cluster", &address]);
    assert!(!serves && said.contains("cluster"), "{said}");

    let nobody = format!("127.0.0.1:{}", free_port());
    let (serves, said) = run(&["ping", &address, &nobody]);
    assert!(
        !serves && said.contains(&format!("{nobody} Connection refused")),
        "{said}"
    );

    let protected = Server::start(&["--requirepass", "secret"]);
    let locked = format!("127.0.0.1:{}", protected.port);
    let (serves, said) = run(&["ping", &locked]);
    assert!(!serves && said.contains("wants a password"), "{said}");
    assert!(run(&["ping", "--alive", &locked]).0);
    assert!(run(&["ping", "-a", "secret", &locked]).0);
    let (serves, said) = run(&["ping", "-a", "wrong", &locked]);
    assert!(!serves && said.contains("WRONGPASS"), "{said}");
    let mut command = Command::new(shoal());
    command
        .args(["ping", &locked])
        .env("REDISCLI_AUTH", "secret");
    assert!(run_to_end(command).0);

    // A node without slots does not serve its cluster, until somebody gives them to it.
    let node = Node::start(shoal(), &[]);
    let address = node.address();
    let (serves, said) = run(&["ping", "--cluster", &address]);
    assert!(!serves && said.contains("cluster_state:fail"), "{said}");
    let words = ["ping", "--cluster", "--wait", "60", &address];
    let mut waiting = Command::new(shoal()).args(words).spawn().unwrap();
    node.ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    assert!(waiting.wait().unwrap().success());
}
