//! Runs `redis-cli --cluster`.

use std::path::Path;
use std::process::Command;

use super::cluster::{Cluster, Node, run_to_end};

/// Runs a subcommand. Returns whether it succeeded, and its output.
pub(crate) fn try_cluster_command(cli: &Path, args: &[&str]) -> (bool, String) {
    let mut command = Command::new(cli);
    command.arg("--cluster").args(args);
    run_to_end(command)
}

/// Runs a subcommand that must succeed without printing an error, and returns its output.
pub(crate) fn cluster_command(cli: &Path, args: &[&str]) -> String {
    let (succeeded, output) = try_cluster_command(cli, args);
    assert!(succeeded && !output.contains("[ERR]"), "{args:?}: {output}");
    output
}

/// Creates a cluster with one replica per primary.
pub(crate) fn create(cli: &Path, nodes: Vec<Node>) -> Cluster {
    let cluster = Cluster { nodes };
    let addresses = cluster.addresses();
    let mut args = vec!["create"];
    args.extend(addresses.iter().map(String::as_str));
    args.extend(["--cluster-replicas", "1", "--cluster-yes"]);
    let output = cluster_command(cli, &args);
    assert_contains!(output, "[OK] All 16384 slots covered.");
    cluster
}

/// Moves the first `slots` slots of one primary to another.
pub(crate) fn reshard(cli: &Path, from: &Node, to: &Node, slots: u16) {
    let (address, from, to, slots) = (from.address(), from.id(), to.id(), slots.to_string());
    let mut args = vec!["reshard", &address, "--cluster-slots", &slots];
    args.extend([
        "--cluster-from",
        &from,
        "--cluster-to",
        &to,
        "--cluster-yes",
    ]);
    cluster_command(cli, &args);
}
