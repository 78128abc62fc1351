//! The roster extension, which spreads the last-seen times of all nodes in heartbeats. It must
//! reduce the number of pings without delaying updates or causing false failures.

use core::time::Duration;

use crate::common::{Cluster, Node, T, config};
use shoal_simnet::{Faults, Transport};
use shoal_slots::ReplOffset;

fn sent(cluster: &Cluster) -> u64 {
    let nodes = cluster.nodes.iter();
    nodes.map(|node| node.gossip.stats().total_sent()).sum()
}

/// Returns the number of packets that an idle cluster sends in ten node timeouts.
fn traffic(seed: u64, size: u32, rosters: bool) -> u64 {
    let mut cluster = Cluster::of_primaries(seed, size, Faults::default());
    cluster.configure_all(|config| config.rosters = rosters);
    cluster.run_for(3 * T);
    let before = sent(&cluster);
    cluster.run_for(10 * T);
    sent(&cluster) - before
}

#[test]
fn idle_cluster_sends_under_a_third_as_many_packets_when_nodes_share_last_seen_times() {
    let (usual, less) = (traffic(1, 24, false), traffic(1, 24, true));
    assert!(less * 3 < usual, "{less} packets instead of {usual}");
}

#[test]
fn node_in_an_idle_cluster_wakes_up_only_once_per_second_to_send_a_ping() {
    let mut cluster = Cluster::of_primaries(1, 24, Faults::default());
    let timeout = Duration::from_secs(15);
    cluster.configure_all(|config| config.node_timeout = timeout);
    cluster.run_for(2 * timeout);
    let wakes = |cluster: &Cluster| cluster.nodes.iter().map(|node| node.wakes).sum::<u64>();
    let before = (wakes(&cluster), sent(&cluster));
    cluster.run_for(Duration::from_secs(60));
    // Each node sends one ping per second, and each ping gets one pong.
    assert_eq!(sent(&cluster) - before.1, 24 * 60 * 2);
    assert_eq!(wakes(&cluster) - before.0, 24 * 60);
}

#[test]
fn nodes_started_together_do_not_all_ping_at_the_same_time() {
    let mut cluster = Cluster::of_primaries(1, 24, Faults::default());
    cluster.run_for(3 * T);
    for _ in 0..10 {
        let before = sent(&cluster);
        cluster.run_for(Duration::from_millis(100));
        let pings = (sent(&cluster) - before) / 2;
        assert!((1..24).contains(&pings), "{pings}");
    }
}

#[test]
fn hostname_change_reaches_all_nodes_within_node_timeout() {
    for seed in 0..10 {
        let mut cluster = Cluster::of_primaries(seed, 12, Faults::default());
        cluster.run_for(3 * T);
        cluster.nodes[3].gossip.config_mut().announce.hostname = "three.example".into();
        let id = cluster.id(3);
        let took = cluster.run_until("known", |c| {
            c.all(|c, n| c.gossip(n).node(&id).unwrap().hostname == "three.example" || n == 3)
        });
        assert!(took <= T, "{took:?}, seed {seed}");
    }
}

/// `CLUSTER SLOTS` lists a replica only if its offset is not zero.
#[test]
fn first_offset_of_a_replica_reaches_all_nodes_within_node_timeout() {
    for seed in 0..10 {
        let mut cluster = Cluster::with_replicas(seed, 10, Faults::default());
        cluster.nodes[13].gossip.set_offset(ReplOffset(0));
        cluster.run_until("no offset", |c| {
            c.all(|c, n| c.peer(n, 13).repl_offset == ReplOffset(0))
        });
        cluster.run_for(3 * T);
        cluster.nodes[13].gossip.set_offset(ReplOffset(14));
        let took = cluster.run_until("known", |c| {
            c.all(|c, n| c.peer(n, 13).repl_offset > ReplOffset(0))
        });
        assert!(took <= T, "{took:?}, seed {seed}");
    }
}

/// Creates a cluster whose connections retransmit undelivered data, as TCP does.
fn stream_cluster(seed: u64, size: u32) -> Cluster {
    let mut cluster = Cluster::unconnected(seed, size, Faults::default());
    cluster.transport = Transport::Stream;
    cluster.share_slots(size);
    cluster.meet_all();
    cluster.run_until("formed", Cluster::is_formed);
    cluster.run_for(2 * T);
    cluster
}

#[test]
#[ignore = "slow"]
fn node_isolated_for_less_than_node_timeout_is_not_flagged_fail() {
    for seed in 0..200 {
        let mut cluster = stream_cluster(seed, 3 + seed as u32 % 6);
        cluster.run_for(Duration::from_millis(seed * 73 % 1000));
        cluster.isolate(0);
        // End the partition after 90% of the node timeout, which leaves time for the undelivered
        // packets to be retransmitted.
        cluster.run_for(T * 9 / 10);
        cluster.heal();
        cluster.run_for(3 * T);
        let failed = cluster.nodes.iter().any(Node::has_flagged_fail);
        assert!(!failed, "seed {seed}");
    }
}

#[test]
fn node_with_cluster_rosters_disabled_is_pinged_as_often_as_in_redis() {
    let mut cluster = Cluster::of_primaries(4, 5, Faults::default());
    let mut plain = config();
    plain.rosters = false;
    let other = cluster.join(plain);
    cluster.run_for(2 * T);
    let before = cluster.gossip(other).stats().received[0];
    cluster.run_for(10 * T);
    let pings = cluster.gossip(other).stats().received[0] - before;
    // Each of the five peers pings the node about twice per node timeout.
    assert!(pings >= 60, "{pings}");
}
