//! Failure detection for members without an address (NOADDR).

use core::time::Duration;

use shoal_gossip::Event;
use shoal_gossip::wire::NodeFlags;
use shoal_simnet::Faults;
use shoal_slots::NodeId;

use crate::common::{Cluster, T};

/// Gives node `n` a new ID at the same address, and returns the old ID.
fn replace(cluster: &mut Cluster, n: usize) -> NodeId {
    let old = cluster.id(n);
    cluster.command(n, |g, now| g.reset(now, true, false));
    old
}

/// For each `(observer, lost)` pair, restarts the observer from a nodes.conf in which the line of
/// node `lost` has no address and has the extra `flags`.
fn restart_without_address(cluster: &mut Cluster, pairs: &[(usize, usize)], flags: NodeFlags) {
    for &(observer, lost) in pairs {
        cluster.kill(observer);
        cluster.erase_saved_address(observer, lost, flags);
    }
    for &(observer, _) in pairs {
        cluster.restart(observer);
    }
}

fn has_failed(cluster: &Cluster, observer: usize, id: NodeId) -> bool {
    cluster.nodes[observer].happened(|event| *event == Event::NodeFailed(id))
}

/// Runs until every node except `replaced` has marked `old` as FAIL. Returns the elapsed time.
fn run_until_failed(cluster: &mut Cluster, replaced: usize, old: NodeId) -> Duration {
    cluster.run_until("failed", |cluster| {
        cluster.all(|cluster, n| n == replaced || has_failed(cluster, n, old))
    })
}

#[test]
fn old_id_of_hard_reset_node_is_flagged_fail_after_node_timeout() {
    for (seed, rosters) in (0..10).zip([true, false].into_iter().cycle()) {
        for replaced in [0, 3] {
            let mut cluster = Cluster::with_replicas(seed, 3, Faults::default());
            cluster.configure_all(|config| config.rosters = rosters);
            let old = replace(&mut cluster, replaced);
            let took = run_until_failed(&mut cluster, replaced, old);
            assert!(T / 2 < took && took < T * 3 / 2, "{took:?}, seed {seed}");
        }
    }
}

/// Redis nodes never report a NOADDR node as failing. The test imitates them by giving all
/// remaining nodes but one a very long node timeout.
#[test]
fn primary_with_no_known_address_is_flagged_fail_even_if_no_other_node_reports_it() {
    for seed in 0..10 {
        let mut cluster = Cluster::with_replicas(seed, 3, Faults::default());
        for n in [1, 2, 4, 5] {
            cluster.call(n, |g, _| g.config_mut().node_timeout = 1000 * T);
        }
        let old = replace(&mut cluster, 0);
        let took = run_until_failed(&mut cluster, 0, old);
        assert!(T < took && took < 2 * T, "{took:?}, seed {seed}");
    }
}

#[test]
fn dead_member_without_address_in_nodes_conf_is_flagged_fail() {
    for flags in [NodeFlags::NOADDR, NodeFlags::empty()] {
        let mut cluster = Cluster::of_primaries(1, 3, Faults::default());
        cluster.kill(0);
        restart_without_address(&mut cluster, &[(1, 0), (2, 0)], flags);
        let old = cluster.id(0);
        assert!(run_until_failed(&mut cluster, 0, old) < 2 * T);
    }
}

#[test]
fn node_with_no_known_address_is_not_flagged_fail_while_other_nodes_can_reach_it() {
    for seed in 0..10 {
        let mut cluster = Cluster::of_primaries(seed, 5, Faults::default());
        cluster.separate(0, 1);
        restart_without_address(&mut cluster, &[(1, 0)], NodeFlags::NOADDR);
        cluster.run_for(5 * T);
        assert!(
            cluster.all(|c, n| !has_failed(c, n, c.id(0))),
            "seed {seed}"
        );
    }
}

#[test]
fn node_cut_off_from_the_cluster_does_not_mark_a_peer_without_an_address_as_failed() {
    for (seed, delay) in (0..10).zip(0..) {
        let mut cluster = Cluster::of_primaries(seed, 5, Faults::default());
        let old = replace(&mut cluster, 0);
        cluster.run_until("lost", |c| c.gossip(1).node(&old).unwrap().noaddr);
        cluster.run_for(T / 25 * delay);
        cluster.isolate(1);
        cluster.run_for(5 * T);
        assert!(!has_failed(&cluster, 1, old), "seed {seed}");
    }
}

#[test]
fn members_that_lost_each_others_address_reconnect_without_being_flagged_fail() {
    for seed in 0..10 {
        let mut cluster = Cluster::of_primaries(seed, 7, Faults::default());
        // Also create a NOADDR member that never returns. Requests for its address must not crowd
        // out the requests for the addresses of the two live members.
        let gone = replace(&mut cluster, 6);
        run_until_failed(&mut cluster, 6, gone);
        restart_without_address(&mut cluster, &[(0, 1), (1, 0)], NodeFlags::NOADDR);
        cluster.run_for(3 * T);
        for (observer, other) in [(0, cluster.id(1)), (1, cluster.id(0))] {
            let peer = cluster.gossip(observer).node(&other).unwrap();
            assert!(peer.is_alive() && !peer.noaddr, "seed {seed}");
            assert!(!has_failed(&cluster, observer, other), "seed {seed}");
        }
    }
}
