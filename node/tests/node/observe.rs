//! Looking at a cluster: `shoal doctor`, `shoal top`.

use std::process::{Command, Stdio};

use crate::harness::cluster::Cluster;
use crate::harness::peers::peers;
use crate::harness::{Server, free_port, output_text, shoal, wait_for};

/// Runs a subcommand: its exit code, and all it wrote.
fn run(words: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(shoal());
    command.args(words).env_remove("REDISCLI_AUTH");
    let output = command.stdin(Stdio::null()).output().unwrap();
    (output.status.code(), output_text(&output))
}

#[test]
fn the_doctor_says_what_is_wrong_and_when_it_is_over() {
    let mut cluster = Cluster::start(&["cluster-node-timeout 2000"]);
    let (first, address) = (cluster.nodes[0].address(), cluster.nodes[5].address());
    let (code, said) = run(&["doctor", &first]);
    assert_eq!(code, Some(0), "{said}");
    assert_contains!(said, "Nothing is wrong");

    let bare = cluster.nodes[2].address();
    cluster.nodes[5].kill();
    let said = wait_for("a finding", || {
        let (code, said) = run(&["doctor", &first]);
        (code == Some(1) && said.contains("majority")).then_some(said)
    });
    assert_contains!(said, &address);
    assert_contains!(said, &format!("No replica could take over from {bare}"));
}

#[test]
fn the_doctor_says_why_it_cannot_ask() {
    let nobody = format!("127.0.0.1:{}", free_port());
    let (code, said) = run(&["doctor", &nobody]);
    assert_eq!(code, Some(2), "{said}");
    assert_contains!(said, &format!("{nobody}: "));

    let single = Server::start(&[]);
    let (code, said) = run(&["doctor", &format!(":{}", single.port)]);
    assert_eq!(code, Some(2), "{said}");
    assert_contains!(said, "cluster-enabled yes");

    let closed = Server::start_node(&["--requirepass", "secret"]);
    let (code, said) = run(&["doctor", &format!(":{}", closed.port)]);
    assert_eq!(code, Some(2), "{said}");
    assert_contains!(said, "REDISCLI_AUTH");
    let (code, said) = run(&["doctor", &format!(":{}", closed.port), "-a", "secret"]);
    assert_eq!(code, Some(1), "{said}");
    assert_contains!(said, "16384 slots have no owner");
}

#[test]
fn top_prints_every_family() {
    for peer in peers() {
        let cluster = Cluster::start_program(&peer.program, &["cluster-node-timeout 2000"]);
        let (code, said) = run(&["top", &cluster.nodes[0].address()]);
        assert_eq!(code, Some(0), "{}: {said}", peer.name);
        assert_contains!(said, "6 nodes, 16384 of 16384 slots");
        for node in &cluster.nodes {
            let row = said
                .lines()
                .skip(1)
                .find(|line| line.contains(&node.address()));
            let role = if node.is_replica() {
                "replica"
            } else {
                "primary"
            };
            assert!(row.unwrap().contains(role), "{}: {said}", peer.name);
        }
    }
}
