//! The `shoal create` and `shoal ping` subcommands.

use std::process::{Command, Stdio};

use crate::harness::cluster::{Cluster, Node, run_to_end, wait_long};
use crate::harness::{Server, expect_success, free_port, run_shoal as run, shoal};

fn addresses(nodes: &[Node]) -> Vec<String> {
    nodes.iter().map(Node::address).collect()
}

fn create(nodes: &[String], more: &[&str]) -> (bool, String) {
    let mut args = vec!["create"];
    args.extend(nodes.iter().map(String::as_str));
    args.extend(more);
    run(&args)
}

fn start(count: usize, lines: &[&str]) -> Vec<Node> {
    (0..count).map(|_| Node::start(shoal(), lines)).collect()
}

#[test]
#[ignore = "slow"]
fn create_forms_cluster_and_rerun_adds_new_node() {
    let mut nodes = start(6, &["cluster-node-timeout 2000"]);
    let six = addresses(&nodes);
    let (ok, output) = create(&six, &[]);
    assert!(ok, "{output}");
    assert_contains!(output, "6 nodes with 3 primaries");
    let cluster = Cluster { nodes };
    let view = cluster.wait_until_healthy();
    let replicas = view.0.values().filter(|line| !line.is_primary()).count();
    assert_eq!((view.0.len(), replicas), (6, 3), "{view:#?}");
    assert!(run(&["ping", "--cluster", &six[0], &six[5]]).0);

    // The command is idempotent, because scripts run it on every start.
    let (ok, output) = create(&six, &[]);
    assert!(ok && output.contains("already form a cluster"), "{output}");
    nodes = cluster.nodes;
    nodes.push(Node::start(shoal(), &["cluster-node-timeout 2000"]));
    // The order of the addresses does not matter.
    let mut seven = addresses(&nodes);
    seven.reverse();
    let (ok, output) = create(&seven, &[]);
    assert!(ok && output.contains("Adding 1 node to"), "{output}");
    let view = Cluster { nodes }.wait_until_healthy();
    let replicas = view.0.values().filter(|line| !line.is_primary()).count();
    assert_eq!((view.0.len(), replicas), (7, 4), "{view:#?}");
}

#[test]
fn create_resumes_after_interruption() {
    let nodes = start(3, &[]);
    let [first, second, third] = &nodes[..] else {
        unreachable!()
    };
    // Simulate an interrupted run: two nodes have met, and only one has slots.
    let port = second.port.to_string();
    let meet = first.text(&["CLUSTER", "MEET", "127.0.0.1", &port]);
    assert_eq!(meet, "OK");
    wait_long("two nodes to meet", || {
        (second.view()?.0.len() == 2).then_some(())
    });
    let slots = |node: &Node, first, last| node.text(&["CLUSTER", "ADDSLOTSRANGE", first, last]);
    assert_eq!(slots(first, "0", "5460"), "OK");
    let (ok, output) = create(&addresses(&nodes[..2]), &[]);
    assert!(ok, "{output}");
    let owned = |node: &Node| node.view().unwrap().of(node).unwrap().slots.clone();
    assert_eq!(owned(first), ["0-5460"]);
    assert_eq!(owned(second), ["5461-16383"]);

    assert_eq!(slots(third, "0", "99"), "OK");
    let (ok, output) = create(&addresses(&nodes), &[]);
    assert!(!ok && output.contains("different clusters"), "{output}");
}

#[test]
fn create_reports_unreachable_bus_port() {
    let wrong = free_port().to_string();
    let mut nodes = start(2, &[]);
    let line = format!("cluster-announce-bus-port {wrong}");
    nodes.push(Node::start(shoal(), &[&line]));
    let mut args = vec!["create".to_owned()];
    args.extend(addresses(&nodes));
    let mut creating = Command::new(shoal())
        .args(&args)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let stdout = std::io::BufReader::new(creating.stdout.take().unwrap());
    let mut output = std::io::BufRead::lines(stdout).map(Result::unwrap);
    let cause = output.find(|line| line.contains("cannot connect to"));
    let _ = creating.kill();
    let _ = creating.wait();
    let cause = cause.expect("a cause");
    let expected = format!("connection refused on cluster bus port {wrong} of 127.0.0.1");
    assert_contains!(cause, &expected);
    assert_contains!(cause, &nodes[2].address());
}

#[test]
#[ignore = "slow"]
fn create_rejects_unsuitable_nodes_with_reason() {
    let nodes = start(2, &[]);
    let [first, second] = &addresses(&nodes)[..] else {
        unreachable!()
    };
    let standalone = Server::start(&[]);
    let alone = format!("127.0.0.1:{}", standalone.port);
    let protected = Node::start(shoal(), &["requirepass secret"]);
    let locked = protected.address();
    let unbound = format!("127.0.0.1:{}", free_port());
    let refused = |args: &[&str], cause: &str| {
        let (ok, output) = run(args);
        assert!(!ok && output.contains(cause), "{args:?}: {output}");
    };
    refused(&["create", first, &alone], "cluster-enabled yes");
    refused(&["create", first, first], "are the same node");
    refused(&["create", first, &locked], "authentication required");
    refused(&["create", first, &unbound], "Connection refused");
    refused(&["create", first, "x:y"], "'y' is not a valid port");
    refused(&["create", first, second, "--replicas", "2"], "too few");
    refused(&["create"], "HOST:PORT");

    // A node can join a one-node cluster only if it has no keys.
    for node in &nodes {
        node.ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
        wait_long("a write", || node.text(&["SET", "k", "v"]) == "OK");
    }
    refused(&["create", first, second], "different clusters");
    nodes[1].ok(&["FLUSHALL"]);
    nodes[1].ok(&["CLUSTER", "RESET"]);
    let (ok, output) = run(&["create", first, second]);
    assert!(ok && output.contains("Adding 1 node to"), "{output}");
}

#[test]
fn ping_exit_status_reflects_node_availability() {
    let server = Server::start(&[]);
    let address = format!("127.0.0.1:{}", server.port);
    assert_eq!(
        run(&["ping", &address]),
        (true, format!("{address} PONG\n"))
    );
    let (serves, output) = run(&["ping", "--cluster", &address]);
    assert!(!serves && output.contains("cluster"), "{output}");

    let unbound = format!("127.0.0.1:{}", free_port());
    let (serves, output) = run(&["ping", &address, &unbound]);
    assert!(
        !serves && output.contains(&format!("{unbound} Connection refused")),
        "{output}"
    );

    let protected = Server::start(&["--requirepass", "secret"]);
    let locked = format!("127.0.0.1:{}", protected.port);
    let (serves, output) = run(&["ping", &locked]);
    assert!(
        !serves && output.contains("requires authentication"),
        "{output}"
    );
    assert!(run(&["ping", "--alive", &locked]).0);
    assert!(run(&["ping", "-a", "secret", &locked]).0);
    let (serves, output) = run(&["ping", "-a", "wrong", &locked]);
    assert!(!serves && output.contains("WRONGPASS"), "{output}");
    let mut command = Command::new(shoal());
    command
        .args(["ping", &locked])
        .env("REDISCLI_AUTH", "secret");
    assert!(run_to_end(command).0);

    // `shoal ping --cluster` fails on a node without slots. With `--wait`, it succeeds once slots
    // are assigned.
    let node = Node::start(shoal(), &[]);
    let address = node.address();
    let (serves, output) = run(&["ping", "--cluster", &address]);
    assert!(!serves && output.contains("cluster_state:fail"), "{output}");
    let args = ["ping", "--cluster", "--wait", "60", &address];
    let mut waiting = Command::new(shoal()).args(args).spawn().unwrap();
    node.ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    assert!(waiting.wait().unwrap().success());
}

#[test]
fn create_and_ping_with_json_print_one_object_per_line() {
    let nodes = start(2, &["repl-diskless-sync-delay 0"]);
    let (addresses, unbound) = (addresses(&nodes), free_port().to_string());
    let events = |args: &[&str]| {
        let output = String::from_utf8(crate::harness::run(&shoal(), args).stdout).unwrap();
        Vec::from_iter(
            output
                .lines()
                .map(|line| line.parse::<serde_json::Value>().unwrap()),
        )
    };
    let created = events(&[
        "create",
        &addresses[0],
        &addresses[1],
        "--replicas",
        "1",
        "--json",
    ]);
    let event = |index: usize| {
        created
            .iter()
            .find(|it| it["node"] == addresses[index])
            .unwrap()
    };
    assert_eq!(event(0)["slots"], "0-16383");
    assert_eq!(event(1)["primary_id"], nodes[0].id());
    assert_eq!(created.last().unwrap()["event"], "done");

    let pinged = events(&["ping", &addresses[0], &unbound, "--json"]);
    assert!(
        pinged[0]["ok"] == true && pinged[1]["ok"] == false,
        "{pinged:?}"
    );
    assert_eq!(pinged[2]["event"], "error");
}

#[test]
fn created_cluster_keeps_outsiders_off_its_bus_after_restarts_and_passes_on_its_secret() {
    let mut nodes = start(3, &["repl-diskless-sync-delay 0"]);
    let all = addresses(&nodes);
    let output = expect_success(create(&all[..2], &[]));
    let added = expect_success(run(&["add-replica", &all[0], &all[2], "--yes"]));
    assert!(!added.contains("differs from"), "{added}");
    let option = |node: &Node, name| node.text(&["CONFIG", "GET", name]).replace(name, "");
    let secret = option(&nodes[0], "cluster-auth-secret");
    assert!(secret.len() >= 64 && !output.contains(&secret[secret.len() - 32..]));
    for node in &mut nodes {
        node.kill();
        node.restart();
        assert_contains!(option(node, "cluster-auth"), "require");
        assert_eq!(option(node, "cluster-auth-secret"), secret);
    }
    let cluster = Cluster { nodes };
    cluster.wait_until_healthy();

    let (member, outsider) = (&cluster.nodes[0], Node::start(shoal(), &[]));
    outsider.ok(&["CLUSTER", "MEET", "127.0.0.1", &member.port.to_string()]);
    wait_long("the refusal", || {
        member.log().contains("failed cluster bus authentication")
    });
    assert_eq!(member.view().unwrap().0.len(), 3);
}

#[test]
fn removed_node_loses_the_secret_and_joins_another_cluster() {
    let nodes = start(3, &["repl-diskless-sync-delay 0"]);
    let all = addresses(&nodes);
    expect_success(create(&all[..2], &["--replicas", "1"]));
    expect_success(create(&all[2..], &[]));
    expect_success(run(&["remove-replica", &all[0], &all[1], "--yes"]));
    let stored = std::fs::read_to_string(nodes[1].file("nodes.conf.auth")).unwrap();
    assert_contains!(stored, "cluster-auth-secret \"\"");
    expect_success(run(&["add-replica", &all[2], &all[1], "--yes"]));
}

#[test]
fn created_cluster_has_an_open_bus_on_request_or_if_a_node_would_lose_the_secret() {
    for (lines, flags) in [
        (&[][..], &["--open-bus"][..]),
        (&["cluster-auth-secret 0123456789abcdef"][..], &[][..]),
    ] {
        let nodes = [Node::start(shoal(), &[]), Node::start(shoal(), lines)];
        expect_success(create(&addresses(&nodes), flags));
        for node in &nodes {
            assert_contains!(node.text(&["CONFIG", "GET", "cluster-auth"]), "off");
        }
    }
}
