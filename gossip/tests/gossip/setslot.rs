//! Slot migration with SETSLOT, including on nodes whose view of the cluster is stale.

use core::time::Duration;

use shoal_gossip::{Event, Output, SetSlot};
use shoal_simnet::Faults;
use shoal_slots::Slot;

use crate::common::{Cluster, T};

/// A primary may replicate a SETSLOT NODE that names a newly promoted node, while its replica has
/// not learned of that promotion yet.
#[test]
fn replica_ignores_setslot_from_its_primary_that_assigns_a_slot_to_a_replica() {
    let mut cluster = Cluster::with_replicas(1, 3, Faults::default());
    let slot = cluster.first_slot(0);
    let (owner, promoted) = (cluster.id(0), cluster.id(4).to_string());
    let action = SetSlot::Node {
        id: &promoted,
        keys_here: 0,
    };
    cluster.call(3, |g, now| g.apply_replicated_set_slot(now, slot, action));
    assert_eq!(cluster.gossip(3).slot_owner(slot), Some(owner));
}

/// Keys start moving right after the reply to SETSLOT MIGRATING. The migrating state must be on
/// disk by then, so that a restarted source still redirects requests for the moved keys.
#[test]
fn setslot_migrating_requests_fsync_of_nodes_conf() {
    let mut cluster = Cluster::of_primaries(1, 3, Faults::default());
    let slot = cluster.first_slot(0);
    let target = cluster.id(1).to_string();
    let durable = cluster.call(0, |g, now| {
        g.set_slot(now, slot, SetSlot::Migrating(&target)).unwrap();
        core::iter::from_fn(|| g.poll_output())
            .any(|output| matches!(output, Output::Event(Event::ConfigChanged { fsync: true })))
    });
    assert!(durable);
}

/// Resharding moves thousands of slots, so the source must not fsync nodes.conf each time that it
/// loses one to the planned target.
#[test]
fn node_fsyncs_nodes_conf_when_it_loses_a_slot_other_than_by_a_planned_migration() {
    for (migrating_to, is_synced) in [(Some(1), false), (Some(2), true), (None, true)] {
        let mut cluster = Cluster::of_primaries(1, 3, Faults::default());
        // Let the target take its new config epoch beforehand. Learning of a new epoch always
        // causes an fsync, which would hide the behavior under test.
        cluster.call(1, |g, _| g.bump_epoch());
        cluster.run_for(Duration::from_secs(5));
        let slot = cluster.first_slot(0);
        if let Some(node) = migrating_to.map(|node| cluster.id(node).to_string()) {
            cluster.set_slot(0, slot, SetSlot::Migrating(&node));
        }
        cluster.nodes[0].events.clear();
        let target = cluster.id(1);
        cluster.set_owner(slot, 1, 1);
        cluster.run_until("the source sees the new owner", |cluster| {
            cluster.gossip(0).slot_owner(slot) == Some(target)
        });
        let mut events = cluster.nodes[0].events.iter();
        let synced = events.any(|(_, it)| matches!(it, Event::ConfigChanged { fsync: true }));
        assert_eq!(synced, is_synced, "migrating to {migrating_to:?}");
    }
}

/// Returns a cluster in which primary 0 is dead, and one of that primary's slots, which node 1 has
/// unassigned with DELSLOTS. Node 3 is the dead primary's replica.
fn with_unowned_slot(seed: u64) -> (Cluster, Slot) {
    let mut cluster = Cluster::with_replicas(seed, 3, Faults::default());
    let slot = cluster.first_slot(0);
    cluster.kill(0);
    cluster.command(1, |g, now| g.del_slots(now, &[slot]));
    (cluster, slot)
}

#[test]
fn claiming_an_unassigned_slot_with_setslot_node_bumps_the_config_epoch() {
    let (mut cluster, slot) = with_unowned_slot(1);
    let before = cluster.gossip(1).current_epoch();
    cluster.set_owner(slot, 1, 1);
    assert!(cluster.gossip(1).config_epoch() > before);
}

#[test]
fn node_keeps_a_slot_claimed_with_setslot_despite_a_concurrent_failover() {
    for seed in 0..10 {
        let (mut cluster, slot) = with_unowned_slot(seed);
        // Promote the replica with an epoch two above the current one, as after a second election
        // attempt. That is greater than the epoch that node 1 is about to take.
        cluster.call(3, |g, now| {
            g.raise_current_epoch();
            let epoch = g.raise_current_epoch();
            g.promote_self(now, epoch);
        });
        cluster.set_owner(slot, 1, 1);
        cluster.run_for(2 * T);
        let agree = cluster.agrees_on_owner(slot, 1);
        assert!(agree, "seed {seed}:\n{}", cluster.dump_nodes());
    }
}
