//! The DEBUG commands that drop packets and close links.

use shoal_gossip::{LinkDirection, LinkInfo};
use shoal_simnet::Faults;

use crate::common::Cluster;

/// The type number of MEET.
const MEET: u16 = 2;

#[test]
fn dropping_meet_packets_prevents_joining() {
    let mut cluster = Cluster::unconnected(1, 2, Faults::default());
    cluster.call(1, |gossip, _| gossip.drop_packets(Some(MEET)));
    cluster.meet(0, 1);
    cluster.run_for(core::time::Duration::from_secs(5));
    assert!(!cluster.knows_all(1));
    cluster.call(1, |gossip, _| gossip.drop_packets(None));
    cluster.meet(0, 1);
    cluster.run_until("both know each other", Cluster::is_meshed);
}

#[test]
fn links_closed_by_debug_clusterlink_kill_are_reopened() {
    for (direction, left) in [
        (LinkDirection::To, 1),
        (LinkDirection::From, 1),
        (LinkDirection::All, 0),
    ] {
        let mut cluster = Cluster::of_primaries(1, 3, Faults::default());
        let other = cluster.id(1);
        let between = |cluster: &Cluster| {
            let links = cluster.gossip(0).links();
            links.filter(|link: &LinkInfo| link.node == other).count()
        };
        cluster.run_until("both connections", |c| between(c) == 2);
        let cut = cluster.call(0, |gossip, now| {
            gossip.cut_links(now, &other.to_string(), direction)
        });
        assert_eq!(cut, Ok(()));
        assert_eq!(between(&cluster), left, "{direction:?}");
        cluster.run_until("both connections again", |c| between(c) == 2);
    }
}

#[test]
fn debug_clusterlink_kill_of_unknown_node_returns_error() {
    let mut cluster = Cluster::of_primaries(1, 3, Faults::default());
    for name in ["nobody", "5555555555555555555555555555555555555555"] {
        let cut = cluster.call(0, |gossip, now| {
            gossip.cut_links(now, name, LinkDirection::All)
        });
        assert_eq!(cut.unwrap_err().to_string(), format!("Unknown node {name}"));
    }
}
