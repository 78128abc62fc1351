//! Slot migration with SETSLOT, including on nodes whose view of the cluster is stale.

use core::time::Duration;

use shoal_gossip::{Event, Output, SetSlot};
use shoal_simnet::Faults;
use shoal_slots::Slot;

use crate::common::{Cluster, T};

/// The replica's primary may know of a failover that the replica has not seen yet.
#[test]
fn replica_ignores_setslot_node_naming_a_replica() {
    let mut cluster = Cluster::with_replicas(1, 3, Faults::default());
    let slot = cluster.gossip(0).slots_of(&cluster.id(0)).first().unwrap();
    let (owner, promoted) = (cluster.id(0), cluster.id(4).to_string());
    let action = SetSlot::Node {
        id: &promoted,
        keys_here: 0,
    };
    cluster.call(3, |g, now| g.follow_set_slot(now, slot, action));
    assert_eq!(cluster.gossip(3).slot_owner(slot), Some(owner));
}

/// Keys move right after the reply, so a restarted source must still redirect requests for them.
#[test]
fn setslot_migrating_requests_fsync() {
    let mut cluster = Cluster::of_primaries(1, 3, Faults::default());
    let slot = cluster.gossip(0).slots_of(&cluster.id(0)).first().unwrap();
    let target = cluster.id(1).to_string();
    let durable = cluster.call(0, |g, now| {
        g.set_slot(now, slot, SetSlot::Migrating(&target)).unwrap();
        core::iter::from_fn(|| g.poll_output())
            .any(|output| matches!(output, Output::Event(Event::ConfigChanged { fsync: true })))
    });
    assert!(durable);
}

/// Resharding moves thousands of slots, and the source must not wait for an fsync for each one.
#[test]
fn slot_loss_is_synced_unless_slot_was_migrating_to_new_owner() {
    for (marked_for, is_synced) in [(Some(1), false), (Some(2), true), (None, true)] {
        let mut cluster = Cluster::of_primaries(1, 3, Faults::default());
        // A new epoch always causes an fsync, so let the target take it beforehand.
        cluster.call(1, |g, _| g.bump_epoch());
        cluster.run_for(Duration::from_secs(5));
        let slot = cluster.gossip(0).slots_of(&cluster.id(0)).first().unwrap();
        if let Some(node) = marked_for.map(|node| cluster.id(node).to_string()) {
            let mark = SetSlot::Migrating(&node);
            cluster.call(0, |g, now| g.set_slot(now, slot, mark).unwrap());
        }
        cluster.nodes[0].events.clear();
        let (target, id) = (cluster.id(1), cluster.id(1).to_string());
        let take = SetSlot::Node {
            id: &id,
            keys_here: 0,
        };
        cluster.call(1, |g, now| g.set_slot(now, slot, take).unwrap());
        cluster.run_until("the source has heard of it", |cluster| {
            cluster.gossip(0).slot_owner(slot) == Some(target)
        });
        let mut events = cluster.nodes[0].events.iter();
        let synced = events.any(|(_, it)| matches!(it, Event::ConfigChanged { fsync: true }));
        assert_eq!(synced, is_synced, "marked for {marked_for:?}");
    }
}

/// Returns a cluster whose first primary is dead, and one of its slots that has no owner in the
/// table of node 1. Node 3 is the dead primary's replica.
fn with_unowned_slot(seed: u64) -> (Cluster, Slot) {
    let mut cluster = Cluster::with_replicas(seed, 3, Faults::default());
    let slot = cluster.gossip(0).slots_of(&cluster.id(0)).first().unwrap();
    cluster.kill(0);
    cluster.call(1, |g, now| g.del_slots(now, &[slot])).unwrap();
    (cluster, slot)
}

fn take_slot(cluster: &mut Cluster, n: usize, slot: Slot) {
    let id = cluster.id(n).to_string();
    let take = SetSlot::Node {
        id: &id,
        keys_here: 0,
    };
    cluster.call(n, |g, now| g.set_slot(now, slot, take).unwrap());
}

#[test]
fn setslot_node_on_unowned_slot_takes_new_epoch() {
    let (mut cluster, slot) = with_unowned_slot(1);
    let before = cluster.gossip(1).current_epoch();
    take_slot(&mut cluster, 1, slot);
    assert!(cluster.gossip(1).config_epoch() > before);
}

#[test]
fn setslot_node_on_unowned_slot_outbids_unknown_owner() {
    for seed in 0..10 {
        let (mut cluster, slot) = with_unowned_slot(seed);
        // The replica wins its second election, in a greater epoch than node 1 is about to take.
        cluster.call(3, |g, now| {
            g.raise_current_epoch();
            let epoch = g.raise_current_epoch();
            g.promote_self(now, epoch);
        });
        take_slot(&mut cluster, 1, slot);
        cluster.run_for(2 * T);
        let owner = Some(cluster.id(1));
        let agree = cluster.all(|c, n| c.gossip(n).slot_owner(slot) == owner);
        assert!(agree, "seed {seed}:\n{}", cluster.dump_nodes());
    }
}
