//! Shoal and Redis nodes in the same cluster.
//!
//! `SHOAL_SOAK=1` checks that the cluster is stable for a minute instead of ten seconds.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::harness::cli::create;
use crate::harness::cluster::{
    Cluster, Line, Node, View, alternating, wait_for_agreement, wait_long,
};
use crate::harness::{shoal, text_of, tool};

const CONF: [&str; 3] = ["cluster-node-timeout 5000", "appendonly no", "save \"\""];
const KEYS: usize = 600;

/// Starts three primaries (Shoal, Redis, Shoal) with keys, each with a synced replica of the other
/// kind.
fn mixed_cluster() -> Cluster {
    let [cli, server] = ["redis-cli", "redis-server"].map(tool);
    let cluster = create(&cli, alternating([shoal(), server], &CONF));
    cluster.wait_until_healthy();
    write_all(&cluster);
    pair_with_other_implementation(&cluster);
    assert_replicas_match(&cluster);
    cluster
}

fn write_all(cluster: &Cluster) {
    let mut client = cluster.client();
    for n in 0..KEYS {
        let (key, hash) = (format!("s:{n}"), format!("h:{n}"));
        client.text(&["SET", &key, &format!("value {n}")]);
        client.text(&["HSET", &hash, "field", &n.to_string(), "other", "text"]);
        client.text(&["PEXPIRE", &hash, "10000000"]);
    }
}

/// Returns the strings and hashes of a node with their expiration times, sorted by key.
fn contents(node: &Node) -> Vec<String> {
    let mut client = node.client();
    client.ok(&["READONLY"]);
    let keys = client.ask(&["KEYS", "*"]);
    let mut keys: Vec<String> = keys.as_items().unwrap().iter().map(text_of).collect();
    keys.sort();
    let mut found = Vec::new();
    for key in keys {
        let args: &[&str] = if key.starts_with('s') {
            &["GET", &key]
        } else {
            &["HMGET", &key, "field", "other"]
        };
        let value = client.text(args);
        let expires = client.text(&["PEXPIRETIME", &key]);
        found.push(format!("{key} {value} {expires}"));
    }
    found
}

/// Gives every primary a replica of the other implementation, whichever one redis-cli assigned.
fn pair_with_other_implementation(cluster: &Cluster) {
    for (primary, replica) in [(0, 3), (1, 4), (2, 5)] {
        let id = cluster.nodes[primary].id();
        cluster.nodes[replica].ok(&["CLUSTER", "REPLICATE", &id]);
        wait_long("the replica to follow its new primary", || {
            let followed = cluster.nodes[replica].view()?.0;
            let own = cluster.nodes[replica].id();
            (followed[&own].primary == id).then_some(())
        });
    }
    cluster.wait_until_healthy();
}

fn assert_replicas_match(cluster: &Cluster) {
    for (primary, replica) in [(0, 3), (1, 4), (2, 5)] {
        let (primary, replica) = (&cluster.nodes[primary], &cluster.nodes[replica]);
        wait_long("the replica to match its primary", || {
            contents(primary) == contents(replica)
        });
        assert!(contents(primary).len() > KEYS / 3);
    }
}

/// Checks that all nodes keep the `expected` view of the cluster for a while.
fn assert_view_is_stable(cluster: &Cluster, expected: &View) {
    let soak = std::env::var("SHOAL_SOAK").as_deref() == Ok("1");
    let end = Instant::now() + Duration::from_secs(if soak { 60 } else { 10 });
    while Instant::now() < end {
        // A transient PFAIL is allowed, but the nodes must then agree on the same view again.
        let view = wait_for_agreement(&cluster.all(), Duration::from_secs(10));
        assert_eq!(&view, expected);
    }
}

/// Checks that no node logged an error, such as one about an unsupported packet.
fn assert_no_errors_logged(cluster: &Cluster) {
    for node in &cluster.nodes {
        let log = node.log();
        let errors: Vec<&str> = log
            .lines()
            .filter(|line| {
                ["unsupported", "unknown extension", "Bad", "rror"]
                    .iter()
                    .any(|word| line.contains(word))
            })
            .collect();
        assert_eq!(errors, Vec::<&str>::new());
    }
}

#[test]
#[ignore = "needs redis-server and redis-cli"]
fn mixed_cluster_is_stable_and_replicates_without_errors() {
    let cluster = mixed_cluster();
    let view = cluster.wait_until_healthy();
    assert_eq!(
        view.0
            .values()
            .filter(|line| Line::is_primary(line))
            .count(),
        3
    );
    assert_view_is_stable(&cluster, &view);
    // These writes reach the replicas through the replication stream, not the full resync.
    let mut client = cluster.client();
    for n in 0..KEYS {
        client.text(&["APPEND", &format!("s:{n}"), " and more"]);
    }
    assert_replicas_match(&cluster);
    assert_no_errors_logged(&cluster);
}

/// Kills a primary, waits for its replica to be promoted, and restarts it as a replica.
fn fail_over(cluster: &mut Cluster, primary: usize, replica: usize) {
    cluster.nodes[primary].kill();
    let promoted = &cluster.nodes[replica];
    promoted.wait_until_promoted();
    for survivor in cluster.all_except(primary) {
        survivor.wait_for_state("ok");
    }
    let before = contents(promoted);
    cluster.nodes[primary].restart();
    let returned = &cluster.nodes[primary];
    returned.wait_until_synced();
    wait_long("the replica to match its primary", || {
        (contents(returned) == before).then_some(())
    });
    cluster.wait_until_healthy();
}

#[test]
#[ignore = "needs redis-server and redis-cli"]
fn failover_works_between_shoal_and_redis_in_both_directions() {
    let mut cluster = mixed_cluster();
    // A Redis replica replaces a Shoal primary, and then a Shoal replica replaces a Redis primary.
    // Nodes of both implementations vote in the elections.
    fail_over(&mut cluster, 0, 3);
    fail_over(&mut cluster, 1, 4);
    // Restore the original roles with manual failovers.
    for (primary, replica) in [(3, 0), (4, 1)] {
        let node = &cluster.nodes[replica];
        node.ok(&["CLUSTER", "FAILOVER"]);
        node.wait_until_promoted();
        cluster.nodes[primary].wait_until_synced();
    }
    cluster.wait_until_healthy();
    assert_replicas_match(&cluster);
}

/// The Shoal primary restarts immediately, but empty. Without a failover, its Redis replica would
/// resync and lose the data too.
#[test]
#[ignore = "needs redis-server and redis-cli"]
fn primary_restarted_without_data_fails_over_to_redis_replica() {
    let mut cluster = mixed_cluster();
    let before = contents(&cluster.nodes[3]);
    cluster.nodes[0].kill();
    cluster.nodes[0].restart();
    let [returned, promoted] = [0, 3].map(|index| &cluster.nodes[index]);
    promoted.wait_until_promoted();
    returned.wait_until_synced();
    assert_eq!(contents(promoted), before);
    assert_eq!(contents(returned), before);
    cluster.wait_until_healthy();
}

/// Sends `CLUSTER FAILOVER` to a primary's first replica before its initial sync. Both replication
/// offsets are still zero, so they do not show that the replica lacks the data.
fn fail_over_before_first_sync(primary: PathBuf, replica: PathBuf) {
    const MSET: [&str; 7] = ["MSET", "{t}1", "1", "{t}2", "2", "{t}3", "3"];
    let lines = [CONF[0], CONF[1], CONF[2], "repl-diskless-sync-delay 1"];
    let (old, new) = (Node::start(primary, &lines), Node::start(replica, &CONF));
    old.ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    wait_long("the slots to be served", || old.text(&MSET) == "OK");
    let port = old.port.to_string();
    new.ok(&["CLUSTER", "MEET", "127.0.0.1", &port]);
    let id = old.id();
    for args in [&["CLUSTER", "REPLICATE", &id][..], &["CLUSTER", "FAILOVER"]] {
        wait_long("the command to be accepted", || new.text(args) == "OK");
    }
    wait_long("both to have the keys", || {
        let synced = new.is_synced_replica() || old.is_synced_replica();
        let sizes = [&old, &new].map(|node| node.text(&["DBSIZE"]));
        assert!(
            sizes[0] != "0" || sizes[1] != "0",
            "both nodes have lost the keys"
        );
        synced && sizes == ["3", "3"]
    });
}

#[test]
#[ignore = "needs redis-server"]
fn manual_failover_before_first_sync_loses_no_keys() {
    let server = tool("redis-server");
    fail_over_before_first_sync(shoal(), server.clone());
    fail_over_before_first_sync(server, shoal());
}
