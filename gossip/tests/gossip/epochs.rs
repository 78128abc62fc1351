//! Epochs: collisions, bumps, and persistence before sending.

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_gossip::{Bump, Event, Output};
use shoal_simnet::{Faults, Transport};
use shoal_slots::Epoch;

use crate::common::{Cluster, lossy, take_outputs};

#[test]
fn config_epoch_collisions_resolve_and_node_with_greatest_id_keeps_its_epoch() {
    for seed in 0..50 {
        let mut cluster = Cluster::unconnected(seed, 5, lossy(2));
        cluster.transport = Transport::Stream;
        cluster.meet_all();
        cluster.run_until("known", Cluster::is_meshed);
        cluster.run_for(Duration::from_secs(30));
        let epochs: BTreeSet<_> = (0..5).map(|n| cluster.gossip(n).config_epoch()).collect();
        assert_eq!(epochs.len(), 5, "seed {seed}: {epochs:?}");
        let greatest = (0..5).max_by_key(|&n| cluster.id(n)).unwrap();
        assert_eq!(
            cluster.gossip(greatest).config_epoch(),
            Epoch(0),
            "seed {seed}"
        );
        let current: BTreeSet<_> = (0..5).map(|n| cluster.gossip(n).current_epoch()).collect();
        assert_eq!(
            current.len(),
            1,
            "all nodes must have the same currentEpoch"
        );
        assert_eq!(current, epochs.into_iter().max().into_iter().collect());
    }
}

#[test]
fn bumpepoch_increments_the_epoch_unless_the_node_already_has_the_greatest_one() {
    let mut cluster = Cluster::of_primaries(1, 3, Faults::default());
    assert_eq!(
        cluster.call(0, |g, _| g.bump_epoch()),
        Bump::Bumped(Epoch(4))
    );
    let again = cluster.call(0, |g, _| g.bump_epoch());
    assert_eq!(again, Bump::Still(Epoch(4)));
    assert_eq!(again.to_string(), "STILL 4");
    cluster.run_for(Duration::from_secs(3));
    assert!(cluster.all(|c, n| c.gossip(n).current_epoch() == Epoch(4)));
    assert_eq!(
        cluster.call(1, |g, _| g.bump_epoch()).to_string(),
        "BUMPED 5"
    );
}

#[test]
fn new_epoch_is_fsynced_to_nodes_conf_before_vote_request_is_sent() {
    let mut cluster = Cluster::of_primaries(1, 3, Faults::default());
    let now = cluster.clock();
    let gossip = &mut cluster.nodes[0].gossip;
    gossip.raise_current_epoch();
    let epoch = gossip.current_epoch();
    gossip.broadcast_vote_request(now, epoch, false);
    let outputs = take_outputs(gossip);
    let durable =
        |output: &Output| matches!(output, Output::Event(Event::ConfigChanged { fsync: true }));
    assert!(outputs.first().is_some_and(durable), "{outputs:?}");
    let sent = outputs
        .iter()
        .filter(|output| matches!(output, Output::Transmit(_)))
        .count();
    assert_eq!(sent, 2);
    assert!(
        gossip
            .nodes_conf()
            .to_text(Default::default())
            .contains(&format!("currentEpoch {epoch} "))
    );
}

#[test]
fn failover_vote_is_fsynced_to_nodes_conf_before_it_is_sent() {
    let mut cluster = Cluster::of_primaries(1, 3, Faults::default());
    let (now, to) = (cluster.clock(), cluster.id(1));
    let gossip = &mut cluster.nodes[0].gossip;
    gossip.send_vote(now, to);
    let outputs = take_outputs(gossip);
    assert!(matches!(
        &outputs[..],
        [
            Output::Event(Event::ConfigChanged { fsync: true }),
            Output::Transmit(_)
        ]
    ));
    assert_eq!(gossip.last_vote_epoch(), gossip.current_epoch());
}

#[test]
fn failover_vote_is_sent_on_inbound_link_when_outbound_link_is_missing() {
    let mut cluster = Cluster::of_primaries(3, 3, Faults::default());
    let (voter, candidate) = (cluster.id(2), cluster.id(1));
    cluster.kill(1);
    cluster.run_for(Duration::from_millis(20));
    cluster.restart(1);
    cluster.run_until("only the candidate has reconnected", |c| {
        let peer = c.gossip(2).node(&candidate).unwrap();
        peer.inbound.is_some() && peer.outbound.is_none()
    });
    cluster.call(2, |g, now| g.send_vote(now, candidate));
    cluster.run_until("the vote arrived", |c| {
        c.nodes[1].happened(|e| matches!(e, Event::VoteReceived { from, .. } if *from == voter))
    });
}
