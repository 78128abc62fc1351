//! Applies the slot owners of a committed cluster record to the slot table and the roles.
//!
//! A node can skip versions of the record, so one call may include several failovers and
//! migrations. The result therefore depends only on the old table and the new owners.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;

use shoal_slots::{Epoch, NodeId, ShardId, SlotSet};

use crate::cluster::Cluster;
use crate::event::Event;
use crate::notice::Notice;
use crate::roles;

/// A primary that owns slots according to the cluster record.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct SlotOwner<'a> {
    /// The primary.
    pub id: NodeId,
    /// The primary's shard.
    pub shard: ShardId,
    /// The primary's config epoch.
    pub epoch: Epoch,
    /// All of the primary's slots.
    pub slots: &'a SlotSet,
}

impl<'a> SlotOwner<'a> {
    /// Creates an owner.
    #[must_use]
    pub const fn new(id: NodeId, shard: ShardId, epoch: Epoch, slots: &'a SlotSet) -> Self {
        Self {
            id,
            shard,
            epoch,
            slots,
        }
    }
}

/// Adds a node that the record names, if it is unknown. Gossip supplies its address.
pub(crate) fn ensure_known(cluster: &mut Cluster, id: &NodeId) {
    if !cluster.nodes.contains(id) {
        let mut peer = cluster.cx.blank_peer(*id);
        peer.lose_address(cluster.cx.now.instant);
        cluster.nodes.insert(peer);
        cluster.cx.out.event(Event::NodeAdded(*id));
    }
}

pub(crate) fn apply(cluster: &mut Cluster, owners: &[SlotOwner<'_>]) {
    let me = cluster.my_id();
    if cluster.myself().is_replica() && owners.iter().any(|owner| owner.id == me) {
        let (nodes, slots) = (&mut cluster.nodes, &mut cluster.slots);
        cluster.roles.promote(nodes, slots);
    }
    let shard_primary = cluster.myself().shard_primary();
    let shard_slots = cluster.slots_of(&shard_primary);
    let is_successor = |owner: &&SlotOwner<'_>| {
        owner.shard == cluster.my_shard() && !cluster.slots.has_slots(&owner.id)
    };
    let successor = owners.iter().find(is_successor).map(|owner| owner.id);

    let mut assigned = SlotSet::new();
    let mut transfers = BTreeSet::new();
    for owner in owners {
        assigned.union_with(owner.slots);
        describe(cluster, owner);
        give_slots(cluster, owner, &mut transfers);
    }
    let Cluster {
        cx,
        nodes,
        slots,
        roles,
        ..
    } = cluster;
    for slot in &SlotSet::full().difference(&assigned) {
        slots.unassign(nodes, slot);
    }
    slots.clear_unclaimed();
    // A migration from or to a replaced primary continues with its successor.
    for (from, to) in &transfers {
        if !slots.has_slots(from) {
            slots.open.replace(nodes, from, to);
        }
    }
    cx.out.save_durably();
    cx.out.cluster_changed();

    if !slots.has_slots(&shard_primary) {
        let receiver = shard_slots.iter().find_map(|slot| slots.owner(slot));
        let primary = successor.or(receiver.filter(|_| cx.config.allow_replica_migration));
        if primary.is_some_and(|primary| roles.follow(nodes, slots, cx, &primary)) {
            return;
        }
    }
    let lost = shard_slots.intersection(&assigned);
    let lost = lost.difference(&slots.slots_of(&me));
    if shard_primary == me && !lost.is_empty() {
        cx.out.event(Event::SlotsLost(Box::new(lost)));
    }
}

/// Stores an owner's role, shard and config epoch.
fn describe(cluster: &mut Cluster, owner: &SlotOwner<'_>) {
    ensure_known(cluster, &owner.id);
    let Cluster {
        cx,
        nodes,
        slots,
        epochs,
        ..
    } = cluster;
    roles::set_as_primary(nodes, slots, cx, &owner.id);
    epochs.see(owner.epoch);
    if nodes.me().primary == Some(owner.id) {
        nodes.me_mut().shard = owner.shard;
    }
    if let Some(peer) = nodes.get_mut(&owner.id) {
        peer.config_epoch = owner.epoch;
        peer.shard = owner.shard;
        peer.shard_announced = true;
    }
}

/// Gives an owner the slots that it lacks, and adds their old and new owners to `transfers`.
fn give_slots(
    cluster: &mut Cluster,
    owner: &SlotOwner<'_>,
    transfers: &mut BTreeSet<(NodeId, NodeId)>,
) {
    let Cluster {
        cx, nodes, slots, ..
    } = cluster;
    let gained = owner.slots.difference(&slots.slots_of(&owner.id));
    if gained.is_empty() {
        return;
    }
    for slot in &gained {
        transfers.extend(slots.owner(slot).map(|from| (from, owner.id)));
        slots.open.follow_owner(nodes, slot, &owner.id);
    }
    slots.give_all(nodes, &gained, &owner.id);
    if owner.id != nodes.me().id {
        let (by, count) = (owner.id, gained.len());
        cx.out.notice(Notice::SlotsTaken { by, count });
    }
}
