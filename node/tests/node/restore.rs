//! Runs the manual's commands for restoring one shard of a cluster from a backup, exactly as they
//! are written.

use std::path::Path;
use std::process::Command;

use crate::harness::cluster::{Cluster, Node, run_to_end, wait_long};
use crate::harness::{expect_success, shoal};

/// A key in the slots of the first shard.
const KEY: &str = "b";

/// Runs the recipe's command for one node.
fn install_backup(node: &Node, backup: &Path) {
    let manual = include_str!("../../docs/backups.md").lines();
    let steps: Vec<&str> = manual.filter(|line| line.contains("\"$backup\"")).collect();
    let [step] = steps[..] else {
        panic!("the recipe has one command: {steps:?}");
    };
    let mut command = Command::new("sh");
    command
        .args(["-c", &format!("shoal() {{ \"$program\" \"$@\"; }}; {step}")])
        .env("program", shoal())
        .env("dir", node.file(""))
        .env("backup", backup);
    expect_success(run_to_end(command));
}

fn restore_in_both_orders(appendonly: bool) {
    let mut cluster = Cluster::start(&[
        "cluster-node-timeout 5000",
        "repl-diskless-sync-delay 0",
        "shutdown-on-sigterm failover",
        if appendonly {
            "appendonly yes"
        } else {
            "appendonly no"
        },
    ]);
    let directory = tempfile::tempdir().unwrap();
    let backup = directory.path().join("shard-1.rdb");
    cluster.nodes[0].ok(&["SET", KEY, "saved"]);
    cluster.nodes[0].ok(&["SAVE"]);
    std::fs::copy(cluster.nodes[0].file("dump.rdb"), &backup).unwrap();

    for primary_first in [true, false] {
        let (primary, replica) = cluster.shard_of(0);
        cluster.nodes[primary].ok(&["SET", KEY, "damaged"]);
        let order = if primary_first {
            [primary, replica]
        } else {
            [replica, primary]
        };
        for index in order {
            cluster.nodes[index].signal("TERM");
            cluster.nodes[index].wait_for_exit();
        }
        for index in order {
            install_backup(&cluster.nodes[index], &backup);
        }
        for index in order {
            cluster.nodes[index].restart();
        }
        cluster.wait_until_healthy();
        for index in order {
            let mut client = cluster.nodes[index].client();
            client.ask(&["READONLY"]);
            let value = wait_long("the node to serve", || {
                Some(client.text(&["GET", KEY])).filter(|reply| !reply.starts_with('-'))
            });
            assert_eq!(value, "saved");
        }
    }
}

#[test]
fn shard_with_aof_can_be_restored_from_a_backup_whichever_node_is_stopped_first() {
    restore_in_both_orders(true);
}

#[test]
#[ignore = "slow"]
fn shard_without_aof_can_be_restored_from_a_backup_whichever_node_is_stopped_first() {
    restore_in_both_orders(false);
}
