//! Nodes that tell each other whom they have heard of ask less, and know as much.

use core::time::Duration;

use crate::common::{Cluster, T, config};
use shoal_gossip::Event;
use shoal_simnet::{Faults, Transport};

/// Packets that all nodes have sent.
fn sent(cluster: &Cluster) -> u64 {
    let nodes = cluster.nodes.iter();
    nodes.map(|node| node.gossip.stats().total_sent()).sum()
}

/// Packets in ten node timeouts of a quiet cluster.
fn traffic(seed: u64, size: u32, rosters: bool) -> u64 {
    let mut cluster = Cluster::of_primaries(seed, size, Faults::default());
    for node in &mut cluster.nodes {
        node.gossip.config_mut().rosters = rosters;
    }
    cluster.run_for(3 * T);
    let before = sent(&cluster);
    cluster.run_for(10 * T);
    sent(&cluster) - before
}

#[test]
fn a_quiet_cluster_says_little() {
    let (usual, less) = (traffic(1, 24, false), traffic(1, 24, true));
    assert!(less * 3 < usual, "{less} packets instead of {usual}");
}

#[test]
fn a_quiet_node_wakes_only_to_ping() {
    let mut cluster = Cluster::of_primaries(1, 24, Faults::default());
    let timeout = Duration::from_secs(15);
    for node in &mut cluster.nodes {
        node.gossip.config_mut().node_timeout = timeout;
    }
    cluster.run_for(2 * timeout);
    let wakes = |cluster: &Cluster| cluster.nodes.iter().map(|node| node.wakes).sum::<u64>();
    let before = (wakes(&cluster), sent(&cluster));
    cluster.run_for(Duration::from_secs(60));
    // A ping a second, and its pong.
    assert_eq!(sent(&cluster) - before.1, 24 * 60 * 2);
    assert_eq!(wakes(&cluster) - before.0, 24 * 60);
}

#[test]
fn nodes_that_start_together_ping_with_different_ticks() {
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
fn a_node_with_news_is_asked_by_everybody_in_time() {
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

/// Nodes whose connections hold back what cannot be delivered, as TCP does.
fn patient_cluster(seed: u64, size: u32) -> Cluster {
    let mut cluster = Cluster::strangers(seed, size, Faults::default());
    cluster.transport = Transport::Stream;
    cluster.share_slots(size);
    for n in 1..size as usize {
        cluster.meet(n, 0);
    }
    cluster.run_until("formed", Cluster::is_formed);
    cluster.run_for(2 * T);
    cluster
}

#[test]
fn a_node_that_pauses_for_less_than_the_timeout_is_not_failed() {
    for seed in 0..200 {
        let mut cluster = patient_cluster(seed, 3 + seed as u32 % 6);
        cluster.run_for(Duration::from_millis(seed * 73 % 1000));
        cluster.isolate(0);
        // A packet that could not be delivered is tried again within a tenth of the timeout.
        cluster.run_for(T * 9 / 10);
        cluster.heal();
        cluster.run_for(3 * T);
        let failed = cluster
            .nodes
            .iter()
            .any(|node| node.happened(|e| matches!(e, Event::NodeFailed(_))));
        assert!(!failed, "seed {seed}");
    }
}

#[test]
fn a_node_without_rosters_is_asked_as_often_as_ever() {
    let mut cluster = Cluster::of_primaries(4, 5, Faults::default());
    let mut plain = config();
    plain.rosters = false;
    let other = cluster.add_node(plain);
    cluster.meet(other, 0);
    cluster.run_until("joined", |c| c.all(|c, n| c.knows_all(n)));
    cluster.run_for(2 * T);
    let before = cluster.gossip(other).stats().received[0];
    cluster.run_for(10 * T);
    let pings = cluster.gossip(other).stats().received[0] - before;
    // Each of five nodes, whenever half a node timeout has passed.
    assert!(pings >= 60, "{pings}");
}
