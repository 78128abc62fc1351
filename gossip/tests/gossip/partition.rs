//! Network partitions: the minority stops serving, the majority continues, and both converge later.

use std::time::Duration;

use shoal_simnet::{Faults, HostId};
use shoal_slots::ClusterState::{Fail, Ok as Healthy};

use crate::common::{Cluster, T, lossy};

fn hosts(range: std::ops::Range<u32>) -> Vec<HostId> {
    range.map(HostId).collect()
}

#[test]
fn minority_partition_stops_serving_after_node_timeout_and_recovers_when_healed() {
    for seed in 0..50 {
        let mut cluster = Cluster::of_primaries(seed, 5, lossy(2));
        cluster.net.partition(&[&hosts(0..2), &hosts(2..5)]);
        let took = cluster.run_until("stopped", |c| c.state(0) == Fail && c.state(1) == Fail);
        // The node timeout runs from the last packet received before the partition, so the nodes
        // may stop serving slightly less than one timeout after it begins.
        let soonest = T * 9 / 10;
        assert!(took > soonest && took < 2 * T, "{took:?}, seed {seed}");
        cluster.run_for(T);
        assert!(
            (2..5).all(|n| cluster.state(n) == Fail),
            "the majority must be down because the minority's slots are uncovered"
        );
        cluster.heal();
        cluster.run_until("healed", Cluster::is_ok);
    }
}

#[test]
fn majority_keeps_serving_without_require_full_coverage() {
    let mut cluster = Cluster::of_primaries(1, 5, Faults::default());
    cluster.configure_all(|config| config.require_full_coverage = false);
    cluster.net.partition(&[&hosts(0..2), &hosts(2..5)]);
    cluster.run_for(3 * T);
    assert_eq!(
        (0..5).map(|n| cluster.state(n)).collect::<Vec<_>>(),
        [Fail, Fail, Healthy, Healthy, Healthy]
    );
}

#[test]
fn primary_delays_serving_after_partition_heals_but_replica_does_not() {
    let mut cluster = Cluster::with_replicas(1, 3, Faults::default());
    // Node 0 and its replica, node 3, form the minority.
    cluster.net.partition(&[
        &[HostId(0), HostId(3)],
        &[HostId(1), HostId(2), HostId(4), HostId(5)],
    ]);
    cluster.run_until("stopped", |c| c.state(0) == Fail && c.state(3) == Fail);
    cluster.heal();
    let healed = cluster.now;
    cluster.run_until("replica back", |c| c.state(3) == Healthy);
    let replica = cluster.now - healed;
    cluster.run_until("primary back", |c| c.state(0) == Healthy);
    let primary = cluster.now - healed;
    assert!(
        replica < T && primary >= T,
        "replica {replica:?}, primary {primary:?}"
    );
}

#[test]
fn restarted_primary_does_not_serve_for_two_seconds() {
    let mut cluster = Cluster::of_primaries(1, 3, Faults::default());
    cluster.kill(0);
    cluster.run_for(Duration::from_millis(50));
    cluster.restart(0);
    let started = cluster.now;
    cluster.run_until("serving", |c| c.state(0) == Healthy);
    let took = cluster.now - started;
    assert!(
        took >= Duration::from_secs(2) && took < Duration::from_millis(2500),
        "{took:?}"
    );
}

#[test]
fn majority_promotes_replica_and_old_primary_follows_it() {
    for seed in 0..60 {
        let mut cluster = Cluster::with_replicas(seed, 3, lossy(3));
        cluster.elections = true;
        let (old, new) = (cluster.id(0), cluster.id(3));
        let slots = cluster.gossip(0).slots_of(&old);
        cluster.isolate(0);
        cluster.run_until("elected", |c| {
            (1..6).all(|n| c.gossip(n).slots_of(&new) == slots)
        });
        cluster.run_until("serving", |c| (1..6).all(|n| c.state(n) == Healthy));
        assert!(
            cluster.gossip(0).slots_of(&old) == slots,
            "the isolated primary must still claim its slots"
        );
        cluster.heal();
        cluster.run_until("demoted", |c| {
            c.all(|c, n| {
                let demoted = c
                    .gossip(n)
                    .node(&old)
                    .is_some_and(|peer| peer.primary == Some(new));
                demoted && c.gossip(n).slots_of(&new) == slots && c.state(n) == Healthy
            })
        });
    }
}

#[test]
fn node_that_can_receive_but_not_send_is_flagged_fail() {
    let mut cluster = Cluster::of_primaries(2, 5, Faults::default());
    for n in 1..5 {
        cluster.net.cut(HostId(0), HostId(n));
    }
    cluster.run_for(3 * T);
    assert!((1..5).all(|n| cluster.sees_fail(n, 0)));
    assert_eq!(
        cluster.state(0),
        Fail,
        "node 0 must be down because its pings are unanswered"
    );
}

#[test]
fn node_that_resumes_sending_repeats_its_pending_ping() {
    let mut cluster = Cluster::of_primaries(2, 3, Faults::default());
    cluster.net.cut(HostId(0), HostId(1));
    let peer = cluster.gossip(1).my_id();
    cluster.run_until("a pending ping", |c| {
        c.gossip(0).node(&peer).unwrap().ping_sent.is_some()
    });
    let gossip = &mut cluster.nodes[0].gossip;
    gossip.set_silent(true);
    let pings = gossip.stats().sent[0];
    gossip.set_silent(false);
    assert!(gossip.stats().sent[0] > pings);
}

#[test]
fn node_that_stops_sending_is_flagged_fail_and_recovers() {
    let mut cluster = Cluster::of_primaries(2, 4, Faults::default());
    cluster.nodes[0].gossip.set_silent(true);
    cluster.run_until("failed", |c| (1..4).all(|n| c.sees_fail(n, 0)));
    cluster.nodes[0].gossip.set_silent(false);
    cluster.run_until("back", Cluster::is_ok);
    assert!(
        (1..4).all(|n| !cluster.sees_fail(0, n)),
        "a node that stopped sending must not flag its peers FAIL"
    );
    cluster.run_until("FAIL cleared", |c| (1..4).all(|n| !c.sees_fail(n, 0)));
}
