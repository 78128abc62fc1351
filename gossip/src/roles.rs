//! Which node copies which: what others say about their own role, and the changes of ours.
//!
//! Elections are decided elsewhere (`shoal-replication`); here are the table's part of them and what
//! packets show of a manual failover.

use alloc::boxed::Box;

use shoal_slots::{NodeId, Role, ShardId};

use crate::context::Context;
use crate::event::Event;
use crate::failure_detector as detector;
use crate::nodes::NodeTable;
use crate::notice::Notice;
use crate::outbox::Outbox;
use crate::peer::Peer;
use crate::slot_table::{SlotTable, Taken};
use crate::wire::Header;

/// What this node is in its shard, beside its line in the table.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Roles {
    /// Our clients are paused for a manual failover and our offset is final: every packet says so.
    paused: bool,
    /// The replica that asked for it; it is pinged every tick.
    requester: Option<NodeId>,
    /// See [`Self::has_foreign_data`].
    has_foreign_data: bool,
}

impl Roles {
    pub(crate) const fn is_paused(&self) -> bool {
        self.paused
    }

    pub(crate) const fn requester(&self) -> Option<NodeId> {
        self.requester
    }

    /// Without a pause there is no request any more.
    pub(crate) const fn set_paused(&mut self, paused: bool) {
        self.paused = paused;
        if !paused {
            self.requester = None;
        }
    }

    /// Whether this replica has moved to another shard and has not got its data yet.
    pub(crate) const fn has_foreign_data(&self) -> bool {
        self.has_foreign_data
    }

    pub(crate) const fn set_foreign_data(&mut self, foreign: bool) {
        self.has_foreign_data = foreign;
    }

    /// What a known sender says about its own role.
    pub(crate) fn take_role(
        &mut self,
        nodes: &mut NodeTable,
        slots: &mut SlotTable,
        cx: &mut Context,
        header: &Header,
    ) {
        // No node copies itself.
        match header.primary.filter(|primary| *primary != header.sender) {
            None => {
                if header.slots.is_empty() {
                    leave_shard(nodes, &header.sender);
                }
                set_as_primary(nodes, slots, cx, &header.sender);
            }
            Some(primary) => self.set_as_replica(nodes, slots, cx, &header.sender, primary),
        }
    }

    /// A node says that it copies `primary`, which we may not know.
    fn set_as_replica(
        &mut self,
        nodes: &mut NodeTable,
        slots: &mut SlotTable,
        cx: &mut Context,
        id: &NodeId,
        primary: NodeId,
    ) {
        let is_as_before = |peer: &Peer| peer.is_replica() && peer.primary == Some(primary);
        if nodes.get(id).is_some_and(is_as_before) {
            return;
        }
        let known = nodes.known(&primary);
        let known = known.map(|primary| (primary.id, primary.shard));
        let Some(peer) = nodes.get(id) else {
            return;
        };
        let (was_primary, before) = (peer.is_primary(), peer.primary);
        if was_primary && let Some(peer) = nodes.get_mut(id) {
            peer.role = Role::Replica;
            peer.migrate_to = false;
            slots.unassign_all(nodes, id);
        }
        let relinked = known.filter(|(primary, _)| before != Some(*primary));
        if let Some((primary, shard)) = relinked {
            slots.open.replace(nodes, id, &primary);
            nodes.set_primary(id, Some(primary));
            if let Some(peer) = nodes.get_mut(id) {
                peer.shard = shard;
            }
        }
        if was_primary || relinked.is_some() {
            role_changed(&mut cx.out, id);
        }
        // The node that we copy copies another one itself now: so do we.
        if relinked.is_some() && nodes.me().primary == Some(*id) {
            self.follow_primarys_primary(nodes, slots, cx);
        }
    }

    /// Makes this node a replica of a known node; false if that cannot be (it owns slots, or the node is
    /// unknown or itself).
    pub(crate) fn follow(
        &mut self,
        nodes: &mut NodeTable,
        slots: &mut SlotTable,
        cx: &mut Context,
        primary: &NodeId,
    ) -> bool {
        let me = nodes.me().id;
        let Some(target) = nodes.known(primary) else {
            return false;
        };
        if target.id == me || slots.has_slots(&me) {
            return false;
        }
        let shard = target.shard;
        if nodes.me().shard != shard {
            slots.open.clear();
            self.has_foreign_data = true;
        }
        slots.open.end_preparations();
        let peer = nodes.me_mut();
        peer.role = Role::Replica;
        peer.migrate_to = false;
        peer.shard = shard;
        nodes.set_primary(&me, Some(*primary));
        self.set_paused(false);
        cx.out.event(Event::BecomeReplicaOf { primary: *primary });
        cx.out.save_durably();
        cx.out.cluster_changed();
        true
    }

    /// Copies the primary of our primary, if that has become a replica itself.
    fn follow_primarys_primary(
        &mut self,
        nodes: &mut NodeTable,
        slots: &mut SlotTable,
        cx: &mut Context,
    ) -> bool {
        let me = nodes.me();
        let primary = me.primary.and_then(|primary| nodes.get(&primary));
        let Some(grand) = primary.and_then(|primary| primary.primary) else {
            return false;
        };
        grand != me.id && self.follow(nodes, slots, cx, &grand)
    }

    /// What it means for us that slots changed hands: follow the node that took our shard's last slot, or
    /// drop the keys of what we lost.
    pub(crate) fn settle_claim(
        &mut self,
        nodes: &mut NodeTable,
        slots: &mut SlotTable,
        cx: &mut Context,
        claimant: &NodeId,
        taken: Taken,
    ) {
        if taken.count > 0 {
            let (by, count) = (*claimant, taken.count);
            cx.out.notice(Notice::SlotsTaken { by, count });
            cx.out.cluster_changed();
        }
        // To forget what moved between other shards is no worse than to hear of it later. And the end of a marked move is not
        // synced either if `CLUSTER SETSLOT` comes before the heartbeat.
        if taken.is_unforeseen {
            cx.out.save_durably();
        }
        let emptied = taken.my_shards > 0 && !slots.has_slots(&taken.my_head);
        let may_move = cx.config.allow_replica_migration || taken.claimed == taken.my_shards;
        let loses = emptied && may_move;
        if (loses || is_left_behind(nodes, slots, claimant))
            && self.follow(nodes, slots, cx, claimant)
        {
            return;
        }
        if self.follow_primarys_primary(nodes, slots, cx) {
            return;
        }
        if !taken.mine.is_empty() {
            cx.out.event(Event::SlotsLost(Box::new(taken.mine)));
        }
    }

    /// This replica has been elected: it is a primary with all slots of the old one.
    pub(crate) fn promote(&mut self, nodes: &mut NodeTable, slots: &mut SlotTable) {
        let (id, old) = (nodes.me().id, nodes.me().primary);
        let inherited = old.map(|old| slots.slots_of(&old));
        self.has_foreign_data = false;
        nodes.set_primary(&id, None);
        nodes.me_mut().role = Role::Primary;
        for slot in inherited.iter().flatten() {
            slots.give(nodes, slot, &id);
        }
        slots.take_promised(nodes);
    }

    /// A node that is reset is an empty primary, in a shard of its own if it was a replica.
    pub(crate) fn reset(&mut self, nodes: &mut NodeTable, cx: &mut Context) {
        self.set_paused(false);
        let me = nodes.me().id;
        if nodes.me().is_primary() {
            return;
        }
        nodes.set_primary(&me, None);
        nodes.me_mut().role = Role::Primary;
        self.has_foreign_data = false;
        nodes.me_mut().shard = ShardId::random(&mut cx.rng);
        cx.out.event(Event::BecomePrimary);
    }

    /// A replica of ours wants to take over.
    pub(crate) fn take_request(&mut self, nodes: &NodeTable, out: &mut Outbox, sender: &NodeId) {
        let me = nodes.me();
        let primary = nodes.get(sender).and_then(|peer| peer.primary);
        if me.is_primary() && primary == Some(me.id) {
            self.requester = Some(*sender);
            out.event(Event::ManualFailoverRequested { from: *sender });
        }
    }

    /// A node has left the table.
    pub(crate) fn forget(&mut self, id: &NodeId) {
        self.requester.take_if(|requester| requester == id);
    }
}

/// A node became a primary.
pub(crate) fn set_as_primary(
    nodes: &mut NodeTable,
    slots: &SlotTable,
    cx: &mut Context,
    id: &NodeId,
) {
    let Some(replica) = nodes.get(id).filter(|peer| peer.is_replica()) else {
        return;
    };
    // It failed as a replica, and a majority has elected it since.
    if replica.is_failed() {
        detector::believe(nodes, slots, cx, id);
    }
    nodes.set_primary(id, None);
    if let Some(peer) = nodes.get_mut(id) {
        peer.role = Role::Primary;
        peer.renewed = Some(cx.now.instant);
        peer.migrate_to = true;
    }
    role_changed(&mut cx.out, id);
}

/// Moves a replica that became a primary without slots, as after `CLUSTER RESET SOFT`, into a shard
/// of its own. A shard ID in the same packet overrides this, but most servers send none to nodes
/// that they have forgotten.
fn leave_shard(nodes: &mut NodeTable, id: &NodeId) {
    // Derived from the node ID, so that all observers choose the same shard ID.
    if nodes.get(id).is_some_and(Peer::is_replica)
        && let Ok(shard) = ShardId::parse(id.as_bytes())
        && let Some(peer) = nodes.get_mut(id)
    {
        peer.shard = shard;
    }
}

fn role_changed(out: &mut Outbox, id: &NodeId) {
    out.event(Event::RoleChanged(*id));
    out.cluster_changed();
}

/// Whether we copy a node that is gone and has nothing, while this one has the slots of our shard.
fn is_left_behind(nodes: &NodeTable, slots: &SlotTable, claimant: &NodeId) -> bool {
    let me = nodes.me();
    let former = me.primary.and_then(|primary| nodes.get(&primary));
    let is_lost = |former: &Peer| former.is_failed() && !slots.has_slots(&former.id);
    let is_mate = |claimant: &Peer| claimant.shard == me.shard;
    former.is_some_and(is_lost)
        && nodes.get(claimant).is_some_and(is_mate)
        && slots.has_slots(claimant)
}
