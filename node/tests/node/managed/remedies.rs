//! The remedies of `shoal doctor`, in an environment that has only `shoal` and the cluster secret.

use std::io::Write;
use std::net::TcpStream;

use super::recommended::Recommended;
use super::{SECRET, founded, serving_node};
use crate::harness::cluster::{Node, wait_long};
use crate::harness::{Server, expect_failure, expect_success, run_shoal_with, words};

fn run(line: &str) -> (bool, String) {
    run_shoal_with(&words(line), &[("SHOAL_CLUSTER_SECRET", SECRET)])
}

/// Waits until `shoal doctor` prints a line with `part`, and returns that line.
fn advice(node: &Node, part: &str) -> String {
    wait_long(part, || {
        let (_, report) = run(&format!("doctor {}", node.address()));
        report
            .lines()
            .find(|it| it.contains(part))
            .map(String::from)
    })
}

fn follow(advice: &str) {
    let (_, rest) = advice.split_once("shoal ").unwrap();
    expect_success(run(&format!("{} --yes", rest.split('\'').next().unwrap())));
}

#[test]
#[ignore = "slow"]
fn advised_command_stops_a_script() {
    let nodes = founded(3, &["busy-reply-threshold 10"]);
    let mut client = TcpStream::connect(nodes[1].address()).unwrap();
    client
        .write_all(b"EVAL \"while true do end\" 0\r\n")
        .unwrap();
    follow(&advice(&nodes[0], "script kill"));
}

#[test]
fn advised_command_assigns_slots() {
    let node = serving_node(&[]);
    node.ok(&words("CLUSTER ADDSLOTSRANGE 1 100"));
    follow(&advice(&node, "addslotsrange 0 0 101 16383"));
}

#[test]
#[ignore = "slow"]
fn doctor_reports_that_no_member_has_the_settings() {
    let mut nodes = founded(3, &[]);
    for node in &mut nodes {
        node.kill();
        std::fs::remove_file(node.file("nodes.conf.settings")).unwrap();
    }
    for node in &mut nodes {
        node.restart();
    }
    advice(&nodes[0], "No responding member has the shared settings");
}

#[test]
fn fingerprint_of_the_secret_has_64_digits() {
    let reply = serving_node(&[]).text(&words("CONFIG GET cluster-auth-secret"));
    assert_eq!(reply.split_once("fingerprint:").unwrap().1.len(), 64);
}

#[test]
fn advised_command_sets_an_option_on_a_node_that_cannot_save_it() {
    let lines = ["--save", "", "--repl-diskless-sync-delay", "0"];
    let [primary, replica] = [(); 2].map(|()| Server::start(&lines));
    let mut client = replica.client();
    client.ok(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()]);
    client.ok(&words("CONFIG SET appendfsync no"));
    let command = wait_long("the advice", || {
        let (_, report) = run(&format!("doctor {}", primary.port));
        let line = report.lines().find(|it| it.contains("SET appendfsync"))?;
        Some(
            line.split_once("shoal ")?
                .1
                .replace("VALUE", "always --yes"),
        )
    });
    assert_contains!(expect_success(run(&command)), "loses it when it restarts");
    assert_contains!(client.text(&words("CONFIG GET appendfsync")), "always");
    assert!(!run(&command.replace("--try-save", "--save")).0);
}

#[test]
#[ignore = "slow"]
fn doctor_names_the_pod_with_a_wrong_secret_before_its_lost_majority() {
    const WRONG: &str = "another-secret-0123456789";
    let mut nodes = founded(3, &["cluster-node-timeout 2000"]);
    let pod = &mut nodes[2];
    pod.kill();
    let mut file = std::fs::File::options()
        .append(true)
        .open(pod.file("redis.conf"))
        .unwrap();
    writeln!(
        file,
        "cluster-auth-secret {WRONG}\ncluster-announce-hostname shoal-2.nodes"
    )
    .unwrap();
    pod.restart();
    let address = pod.address();
    let cause = format!("another cluster-auth-secret than shoal-2 ({address}): ");
    let report = wait_long("the wrong secret", || {
        let (_, report) = run_shoal_with(&["doctor", &address], &[("SHOAL_CLUSTER_SECRET", WRONG)]);
        let (_, rest) = report.split_once(&cause)?;
        rest.contains("No majority").then_some(report)
    });
    assert!(!report.contains("--reset-voters"), "{report}");
    // Without a majority, the pod admits no other login.
    wait_long("the advice to use the secret", || {
        let (_, report) = run_shoal_with(&["doctor", &address], &[]);
        report.contains("in SHOAL_CLUSTER_SECRET").then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn script_that_leaves_its_slot_prevents_sharding_and_is_cured_by_unsharding() {
    let cluster = Recommended::found("");
    let node = cluster.nodes.iter().find(|it| !it.is_replica()).unwrap();
    let script = || node.text(&words("EVAL return(redis.call('INCR','b')) 1 a"));
    let shard = |options| run(&format!("shard {} {options}", node.address()));
    assert_eq!(script(), "1");
    advice(node, "No problems found");
    expect_failure(shard("--yes"), "such as: incr \"b\"");
    expect_failure(shard("--databases ,"), "at least one database");
    let output = expect_success(shard("--yes --force"));
    assert_contains!(output, "databases 1-15 will stay on one shard");
    assert_contains!(expect_success(shard("--yes")), "Nothing to do");
    assert_eq!(script(), "2");
    follow(&advice(node, "shoal unshard"));
    assert_eq!(script(), "3");
    advice(node, "No problems found");
}
