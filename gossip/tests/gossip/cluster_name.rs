//! `cluster-name` keeps a MEET to a wrong address from merging two clusters.

use std::time::Duration;

use shoal_gossip::wire::ClusterTag;
use shoal_gossip::{Config, Event, Notice};
use shoal_simnet::Faults;

use crate::common::{Cluster, T, config, slots_of_share};

/// Enough time for gossip to merge the two clusters if nothing prevented it.
const LONG: Duration = Duration::from_secs(60);

fn named(name: &str) -> Config {
    let mut config = config();
    config.cluster = ClusterTag::of_name(name);
    config
}

/// Creates two clusters of three primaries each: nodes 0 to 2, and nodes 3 to 5.
fn two_clusters(seed: u64, names: [&str; 2]) -> Cluster {
    let mut cluster = Cluster::unconnected(seed, 0, Faults::default());
    for n in 0..6 {
        let node = cluster.add_node(named(names[n / 3]));
        let epoch = i64::try_from(n).unwrap() + 1;
        cluster.command(node, |g, now| g.set_config_epoch(now, epoch));
    }
    for first in [0, 3] {
        for n in 0..3 {
            let slots: Vec<_> = slots_of_share(n, 3).iter().collect();
            let node = first + n as usize;
            cluster.command(node, |g, now| g.add_slots(now, &slots));
        }
        cluster.meet(first + 1, first);
        cluster.meet(first + 2, first);
    }
    cluster.run_until("two clusters", |c| are_apart(c) && c.is_ok());
    cluster.run_for(T);
    cluster
}

fn are_apart(cluster: &Cluster) -> bool {
    cluster.all(|c, n| {
        let known = c.gossip(n).nodes().filter(|node| !node.handshake);
        let mut ids: Vec<_> = known.map(|node| node.id).collect();
        let mut expected: Vec<_> = (n / 3 * 3..n / 3 * 3 + 3).map(|n| c.id(n)).collect();
        ids.sort();
        expected.sort();
        ids == expected
    })
}

fn refused_a_node(cluster: &Cluster, n: usize) -> bool {
    cluster.nodes[n].happened(|event| matches!(event, Event::Notice(Notice::KeptOut { .. })))
}

#[test]
fn different_cluster_name_is_refused_and_logged_on_both_sides() {
    for seed in 0..20 {
        let mut cluster = two_clusters(seed, ["blue", "green"]);
        let empty = cluster.add_node(named("green"));
        cluster.meet(empty, 0);
        cluster.meet(1, 4);
        cluster.run_for(LONG);
        assert!(cluster.gossip(empty).nodes().len() == 1, "seed {seed}");
        for n in 0..6 {
            assert_eq!(cluster.gossip(n).nodes().len(), 3, "seed {seed}, node {n}");
        }
        for n in [empty, 0, 1, 4] {
            assert!(refused_a_node(&cluster, n), "node {n}");
        }
    }
}

#[test]
fn meet_merges_two_clusters_with_same_cluster_name() {
    let mut cluster = two_clusters(1, ["blue", "blue"]);
    cluster.meet(1, 4);
    cluster.run_until("one cluster", |c| {
        c.all(|c, n| c.gossip(n).nodes().len() == 6)
    });
}

#[test]
fn node_without_cluster_name_joins_named_cluster() {
    let mut cluster = two_clusters(1, ["blue", "green"]);
    let empty = cluster.add_node(config());
    cluster.meet(empty, 0);
    cluster.run_until("joined", |c| c.gossip(empty).nodes().len() == 4);
}
