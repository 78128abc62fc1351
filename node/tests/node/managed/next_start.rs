//! A node whose configuration file changes while it runs.

use std::fs;

use super::{SECRET, founded};
use crate::harness::cluster::{Node, wait_long};
use crate::harness::shoal_command;

/// Waits until the output of `shoal doctor` has `part`, and returns that output.
fn await_finding(node: &Node, part: &str) -> String {
    wait_long(part, || {
        let output = shoal_command(&["doctor", &node.address()])
            .output()
            .unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        text.contains(part).then_some(text)
    })
}

#[test]
fn fewer_databases_are_a_problem_only_if_keys_need_them() {
    let nodes = founded(3, &["cluster-databases 16"]);
    for node in &nodes {
        let text = fs::read_to_string(node.file("redis.conf")).unwrap();
        fs::write(node.file("redis.conf"), text + "\ncluster-databases 10\n").unwrap();
    }
    await_finding(&nodes[0], "would change cluster-databases");
    for node in &nodes {
        let mut client = node.client();
        client.ok(&["SELECT", "10"]);
        // Only the owner of the key accepts this.
        client.text(&["SET", "key", "value"]);
    }
    await_finding(&nodes[0], "too low for the keys in database 10");
}

#[test]
fn doctor_names_each_node_that_could_not_restart_or_rejoin_with_its_file() {
    let nodes = founded(3, &[]);
    let files = Vec::from_iter(nodes.iter().map(|node| node.file("redis.conf")));
    let originals = Vec::from_iter(files.iter().map(|path| fs::read_to_string(path).unwrap()));
    let append = |lines: [&str; 3]| {
        for ((path, original), line) in files.iter().zip(&originals).zip(lines) {
            fs::write(path, format!("{original}\n{line}\n")).unwrap();
        }
    };
    let restart_of = |index: usize| format!("A restart of {}", nodes[index].address());

    let secret = format!("cluster-auth-secret hidden-{SECRET}");
    append(["requirepas hidden", &secret, "maxmemory 2mb"]);
    await_finding(&nodes[0], &format!("{} would fail: line ", restart_of(0)));
    let cut_off = "would fail: another cluster-auth-secret would cut the node off";
    await_finding(&nodes[0], &format!("{} {cut_off}", restart_of(1)));
    let output = await_finding(
        &nodes[0],
        &format!("{} would change maxmemory", restart_of(2)),
    );
    assert!(!output.contains("hidden"), "{output}");

    append(["dir /", "logfile /no/such/log", "include /no/such/file"]);
    for part in [
        "would not find its files",
        "logfile cannot be written",
        "/no/such/file",
    ] {
        await_finding(&nodes[0], part);
    }

    append(["dir /no/such/dir", "audit-log /no/such/audit", ""]);
    for part in ["its dir cannot be used", "audit-log cannot be written"] {
        await_finding(&nodes[0], part);
    }

    let conflict = "user app reset on >hidden &app:*\nacl-pubsub-default allchannels";
    append([
        conflict,
        "rename-command KEYS ''",
        "cluster-seeds 127.0.0.1:1",
    ]);
    for part in [
        "user lines is invalid",
        "would change rename-command",
        "would change cluster-seeds",
    ] {
        let output = await_finding(&nodes[0], part);
        assert!(!output.contains("hidden"), "{output}");
    }

    // No machine has an address of the range for documentation.
    append(["bind 203.0.113.1", "", ""]);
    await_finding(&nodes[0], "its bind cannot be used");

    append(["cluster-arbiter yes", "unixsocket /no/such/socket", ""]);
    for part in [
        "would fail: cluster-arbiter is set",
        "unixsocket cannot be written",
    ] {
        await_finding(&nodes[0], part);
    }

    append(["# A comment", "include /dev/stdin", ""]);
    wait_long("no report", || {
        let has_report = |node: &Node| node.text(&["INFO", "server"]).contains("\nrestart_");
        !nodes.iter().any(has_report)
    });

    append(["", "audit-log /", ""]);
    await_finding(&nodes[0], "audit-log cannot be written");
}
