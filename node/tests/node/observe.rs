//! The `shoal doctor` and `shoal top` subcommands.

use std::process::{Command, Stdio};

use crate::harness::cluster::Cluster;
use crate::harness::peers::peers;
use crate::harness::{Server, free_port, output_text, shoal, wait_for};

/// Runs a subcommand, and returns its exit code and output.
pub(crate) fn run(args: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(shoal());
    command.args(args).env_remove("REDISCLI_AUTH");
    let output = command.stdin(Stdio::null()).output().unwrap();
    (output.status.code(), output_text(&output))
}

#[test]
fn doctor_reports_a_failed_replica_and_the_primary_that_is_left_without_one() {
    let mut cluster = Cluster::start(&["cluster-node-timeout 2000"]);
    let (first, address) = (cluster.nodes[0].address(), cluster.nodes[5].address());
    let (code, output) = run(&["doctor", &first]);
    assert_eq!(code, Some(0), "{output}");
    assert_contains!(output, "No problems found");

    let unreplicated = cluster.nodes[2].address();
    cluster.nodes[5].kill();
    let output = wait_for("a finding", || {
        let (code, output) = run(&["doctor", &first]);
        (code == Some(1) && output.contains("Marked as failed")).then_some(output)
    });
    assert_contains!(output, &address);
    assert_contains!(
        output,
        &format!("No replica is available for failover of {unreplicated}")
    );
}

#[test]
fn doctor_reports_why_it_cannot_query_a_node() {
    let unbound = format!("127.0.0.1:{}", free_port());
    let (code, output) = run(&["doctor", &unbound]);
    assert_eq!(code, Some(2), "{output}");
    assert_contains!(output, &format!("{unbound}: "));

    let single = Server::start(&[]);
    let (code, output) = run(&["doctor", &format!(":{}", single.port)]);
    assert_eq!(code, Some(2), "{output}");
    assert_contains!(output, "cluster-enabled yes");

    let closed = Server::start_node(&["--requirepass", "secret"]);
    let (code, output) = run(&["doctor", &format!(":{}", closed.port)]);
    assert_eq!(code, Some(2), "{output}");
    assert_contains!(output, "REDISCLI_AUTH");
    let (code, output) = run(&["doctor", &format!(":{}", closed.port), "-a", "secret"]);
    assert_eq!(code, Some(1), "{output}");
    assert_contains!(output, "16384 slots have no owner");
}

#[test]
fn top_lists_nodes_of_redis_and_valkey_clusters() {
    for peer in peers() {
        let cluster = Cluster::start_program(&peer.program, &["cluster-node-timeout 2000"]);
        let (code, output) = run(&["top", &cluster.nodes[0].address()]);
        assert_eq!(code, Some(0), "{}: {output}", peer.name);
        assert_contains!(output, "6 nodes, 16384 of 16384 slots");
        for node in &cluster.nodes {
            let row = output
                .lines()
                .skip(1)
                .find(|line| line.contains(&node.address()));
            let role = if node.is_replica() {
                "replica"
            } else {
                "primary"
            };
            assert!(row.unwrap().contains(role), "{}: {output}", peer.name);
        }
    }
}
