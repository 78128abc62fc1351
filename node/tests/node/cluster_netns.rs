//! Network partitions, with each node in its own network namespace.

#![allow(clippy::print_stdout, reason = "prints measurements")]

use std::time::{Duration, Instant};

use crate::harness::cluster::{Cluster, Node, wait_for_agreement, wait_long};
use crate::harness::load::keys_in;
use crate::harness::netns::Namespaces;
use crate::harness::shoal;

const NODE_TIMEOUT: Duration = Duration::from_millis(2000);
/// Time allowed, beyond the node timeout, for an isolated node to start rejecting writes.
const REFUSAL_MAX: Duration = Duration::from_millis(1500);
const HEALING_MAX: Duration = Duration::from_secs(5);

#[test]
#[ignore = "needs root, for network namespaces"]
fn partitioned_primary_rejects_writes_and_rejoins_as_replica() {
    let netns = Namespaces::new(6);
    let timeout = format!("cluster-node-timeout {}", NODE_TIMEOUT.as_millis());
    let lines = [timeout.as_str(), "appendonly no", "protected-mode no"];
    let nodes = (0..6).map(|index| Node::start_at(shoal(), netns.host(index), 6379, &lines));
    let cluster = Cluster::form(nodes.collect());
    let key = keys_in("cut", 0..=5460, 1).remove(0);
    let (isolated, promoted) = cluster.shard_of(0);

    // The client is on the isolated side of the partition, where acknowledged writes would be lost.
    let mut client = cluster.nodes[isolated].client();
    client.ok(&["SET", &key, "before"]);
    netns.cut(isolated);
    let cut = Instant::now();
    let refusal = wait_long("writes to be refused", || {
        let answer = client.text(&["SET", &key, "during"]);
        (answer != "OK").then_some(answer)
    });
    let took = cut.elapsed();
    println!("refused after {took:?}: {refusal}");
    assert_eq!(refusal, "-CLUSTERDOWN The cluster is down");
    assert!(took <= NODE_TIMEOUT + REFUSAL_MAX, "{took:?}");

    let promoted = &cluster.nodes[promoted];
    wait_long("the other side to elect a primary", || {
        promoted.text(&["SET", &key, "after"]) == "OK"
    });
    println!("the other side writes after {:?}", cut.elapsed());
    // The old primary must still reject writes now that its replica has been promoted.
    assert!(
        client
            .text(&["SET", &key, "late"])
            .starts_with("-CLUSTERDOWN")
    );

    netns.heal(isolated);
    let healed = Instant::now();
    let view = wait_for_agreement(&cluster.all(), HEALING_MAX);
    wait_long("agreement without failures", || {
        let view = wait_for_agreement(&cluster.all(), HEALING_MAX);
        view.0.values().all(|line| !line.is_failed())
    });
    let took = healed.elapsed();
    println!("agreement after {took:?}");
    assert!(took <= HEALING_MAX, "{took:?}: {view:#?}");
    let view = wait_for_agreement(&cluster.all(), HEALING_MAX);
    let returned = &view.0[&cluster.nodes[isolated].id()];
    assert_eq!(returned.primary, promoted.id(), "{view:#?}");
    let isolated = &cluster.nodes[isolated];
    isolated.wait_until_synced();
    let mut reader = isolated.client();
    reader.ok(&["READONLY"]);
    assert_eq!(reader.text(&["GET", &key]), "after");
}
