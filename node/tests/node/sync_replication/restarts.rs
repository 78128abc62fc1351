//! Clean restarts, and crashes of all nodes at once.

use super::{Shard, wait_for_sync_set_refusal};
use crate::harness::cluster::Node;

fn restart_all(shard: &mut Shard) {
    shard.cluster.nodes.iter_mut().for_each(Node::restart);
}

/// Kills all nodes. They are stopped first, so that none reacts to the loss of another.
fn crash_all(shard: &mut Shard) {
    for node in &shard.cluster.nodes {
        node.signal("STOP");
    }
    shard.cluster.nodes.iter_mut().for_each(|node| node.kill());
}

fn clean_restart(options: &[&str]) {
    let mut shard = Shard::start(3, 0, options);
    shard.check("Clean restart", |shard, _, workload| {
        for node in &shard.cluster.nodes {
            node.signal("TERM");
        }
        workload.pace();
        shard.cluster.nodes.iter_mut().for_each(Node::wait_for_exit);
        restart_all(shard);
    });
}

#[test]
#[ignore = "needs root, for network namespaces"]
fn clean_restart_of_all_nodes_with_rdb_files_loses_no_write() {
    clean_restart(&["save 3600 1"]);
}

#[test]
#[ignore = "needs root, for network namespaces"]
fn clean_restart_of_all_nodes_with_aofs_loses_no_write() {
    clean_restart(&["appendonly yes", "appendfsync everysec"]);
}

/// Nothing commits while all replicas load a snapshot, so a full resync would be an outage.
#[test]
#[ignore = "needs root, for network namespaces"]
fn clean_restart_of_primary_under_reads_needs_no_full_resync() {
    // The delay leaves time for reads during the final save. The long timeout rules out a failover.
    let options = [
        "save 3600 1",
        "rdb-key-save-delay 100000",
        "cluster-node-timeout 30000",
    ];
    let mut shard = Shard::start(3, 0, &options);
    shard.check(
        "Clean restart of the primary",
        |shard, primary, workload| {
            let node = &mut shard.cluster.nodes[primary];
            node.signal("TERM");
            workload.pace();
            node.wait_for_exit();
            node.restart();
            workload.wait_for_write(|_| true);
            assert_eq!(node.client().info_number("sync_full"), 0);
        },
    );
}

#[test]
#[ignore = "needs root, for network namespaces"]
fn crash_of_all_nodes_with_appendfsync_always_loses_no_write() {
    let mut shard = Shard::start(3, 0, &["appendonly yes", "appendfsync always"]);
    shard.wait_until_healthy();
    for node in shard.data_nodes() {
        let mut client = node.client();
        client.wait_for_text(&["INFO", "replication"], "sync_survives_crash:1");
    }
    shard.check("Crash", |shard, _, workload| {
        crash_all(shard);
        workload.pace();
        restart_all(shard);
    });
}

#[test]
#[ignore = "needs root, for network namespaces"]
fn crash_of_all_nodes_with_appendfsync_everysec_needs_unclean_failover() {
    let mut shard = Shard::start(3, 0, &["appendonly yes", "appendfsync everysec"]);
    let primary = shard.wait_until_healthy();
    let mut client = shard.cluster.nodes[primary].client();
    client.ok(&["SET", "key", "old"]);
    assert_eq!(client.text(&["WAITAOF", "1", "2", "0"]), "1 2");
    crash_all(&mut shard);
    restart_all(&mut shard);

    let nodes = shard.data_nodes();
    nodes.iter().for_each(wait_for_sync_set_refusal);
    for node in nodes {
        let reply = node.text(&["GET", "key"]);
        let is_refused = reply.starts_with("-CLUSTERDOWN") || reply.starts_with("-MOVED");
        assert!(is_refused, "{reply}");
    }
    let chosen = (primary + 1) % 3;
    let reply = nodes[chosen].text(&["CLUSTER", "FAILOVER", "TAKEOVER"]);
    assert_contains!(reply, "sync set");

    nodes[chosen].ok(&["CLUSTER", "FAILOVER", "UNCLEAN"]);
    let primary = shard.wait_until_healthy();
    assert_eq!(nodes[primary].text(&["GET", "key"]), "old");
}
