//! Delayed, duplicated or reordered packets have no lasting effect.
//!
//! The packets that one node receives during a failover are recorded, and replayed to copies of
//! that node with each pair swapped or with one packet repeated at the end. After one more current
//! heartbeat from each peer, the roles and slot owners must equal those that the original order
//! produces.

use bytes::Bytes;
use shoal_gossip::{Gossip, LinkId, Output};
use shoal_simnet::Faults;
use shoal_slots::{NodeId, Now, Role, Slot};

use crate::common::{Cluster, T};

type Packets = [(LinkId, Bytes)];

/// The role and primary of each node, and the owner of each slot.
type Table = (Vec<(NodeId, Role, Option<NodeId>)>, Vec<Option<NodeId>>);

fn table(gossip: &Gossip) -> Table {
    let nodes = gossip
        .nodes()
        .map(|node| (node.id, node.role, node.primary))
        .collect();
    let owners = Slot::all().map(|slot| gossip.slot_owner(slot)).collect();
    (nodes, owners)
}

/// Replays `packets` and then `last` to a node, asserting that its epoch never decreases.
fn play(mut gossip: Gossip, now: Now, packets: &[&(LinkId, Bytes)], last: &Packets) -> Gossip {
    for (link, packet) in packets.iter().copied().chain(last) {
        let before = gossip.current_epoch();
        let _ = gossip.handle_packet(now, *link, packet);
        assert!(
            gossip.current_epoch() >= before,
            "currentEpoch must not decrease"
        );
        while let Some(output) = gossip.poll_output() {
            // Outputs are discarded; packets on a link that the node has closed are ignored.
            drop::<Output>(output);
        }
    }
    gossip
}

/// Runs a failover of primary 1 and records the packets that node 0 receives. Returns node 0's
/// state before the failover, the time at the end, and the packets.
fn recorded() -> (Gossip, Now, Vec<(LinkId, Bytes)>) {
    let mut cluster = Cluster::with_replicas(7, 3, Faults::default());
    cluster.run_for(T);
    let observer = cluster.gossip(0).clone();
    cluster.record(0);
    cluster.promote(4);
    cluster.run_for(2 * T);
    let packets = cluster.recorded();
    (observer, cluster.clock(), packets)
}

/// Returns the last packet on each link, which carries the sender's final state.
fn last_packets(packets: &Packets) -> Vec<(LinkId, Bytes)> {
    let mut last: Vec<(LinkId, Bytes)> = Vec::new();
    for (link, packet) in packets.iter().rev() {
        if last.iter().all(|(seen, _)| seen != link) {
            last.push((*link, packet.clone()));
        }
    }
    last
}

#[test]
#[ignore = "slow"]
fn swapping_any_two_packets_of_a_failover_yields_same_roles_and_slots() {
    let (observer, now, packets) = recorded();
    let last = last_packets(&packets);
    let straight: Vec<_> = packets.iter().collect();
    let expected = table(&play(observer.clone(), now, &straight, &last));
    assert!(packets.len() > 20, "too few packets were recorded");
    for i in 0..packets.len() {
        for j in i + 1..packets.len() {
            let mut order = straight.clone();
            order.swap(i, j);
            let gossip = play(observer.clone(), now, &order, &last);
            assert!(table(&gossip) == expected, "packets {i} and {j} swapped");
        }
    }
}

#[test]
fn repeating_any_packet_of_a_failover_yields_same_roles_and_slots() {
    let (observer, now, packets) = recorded();
    let last = last_packets(&packets);
    let straight: Vec<_> = packets.iter().collect();
    let expected = table(&play(observer.clone(), now, &straight, &last));
    for (index, packet) in packets.iter().enumerate() {
        let mut twice = straight.clone();
        twice.push(packet);
        let gossip = play(observer.clone(), now, &twice, &last);
        assert!(table(&gossip) == expected, "packet {index} repeated");
    }
}
