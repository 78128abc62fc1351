//! Role changes of this node and of its peers.
//!
//! `shoal-replication` runs the elections. This module applies their results to the node table, and
//! holds the manual failover state that packets announce.

use alloc::boxed::Box;

use shoal_slots::{NodeId, Role, ShardId};

use crate::context::Context;
use crate::event::Event;
use crate::failure_detector as detector;
use crate::nodes::NodeTable;
use crate::notice::Notice;
use crate::outbox::Outbox;
use crate::peer::Peer;
use crate::slot_table::{ClaimOutcome, SlotTable};
use crate::wire::Header;

/// This node's manual failover state, and whether it holds data from a previous shard. The role
/// itself is stored in the node table.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Roles {
    /// Whether clients are paused for a manual failover, so that the announced offset is final.
    paused: bool,
    /// The replica that requested the manual failover. It is pinged on every tick.
    requester: Option<NodeId>,
    /// Whether this replica has moved to another shard and still holds the old shard's data.
    has_foreign_data: bool,
    /// The last replica of this shard's primary that was promoted. Shard IDs cannot always identify
    /// it, because a failover can happen before a new replica and its primary agree on theirs.
    successor: Option<NodeId>,
}

impl Roles {
    pub(crate) const fn is_paused(&self) -> bool {
        self.paused
    }

    pub(crate) const fn requester(&self) -> Option<NodeId> {
        self.requester
    }

    /// Sets whether clients are paused for a manual failover. Unpausing also clears the record of
    /// which replica requested the failover.
    pub(crate) const fn set_paused(&mut self, paused: bool) {
        self.paused = paused;
        if !paused {
            self.requester = None;
        }
    }

    pub(crate) const fn has_foreign_data(&self) -> bool {
        self.has_foreign_data
    }

    pub(crate) const fn set_foreign_data(&mut self, foreign: bool) {
        self.has_foreign_data = foreign;
    }

    pub(crate) const fn successor(&self) -> Option<NodeId> {
        self.successor
    }

    /// Notes that node `id` claims slots. The node table must still have its previous role.
    pub(crate) fn note_claimant(&mut self, nodes: &NodeTable, id: &NodeId) {
        if nodes.get(id).and_then(|it| it.primary) == Some(nodes.me().shard_primary()) {
            self.successor = Some(*id);
        }
    }

    pub(crate) fn apply_role(
        &mut self,
        nodes: &mut NodeTable,
        slots: &mut SlotTable,
        cx: &mut Context,
        header: &Header,
    ) {
        // In voter mode, only the record makes a node an owner of slots or ends that.
        let claims_slots = header.primary.is_none() && !header.slots.is_empty();
        if !slots.follows_gossip() && (claims_slots || slots.has_slots(&header.sender)) {
            return;
        }
        if header.primary == Some(nodes.me().id) {
            slots.open.note_replica(&header.sender);
        }
        // A node that names itself as its primary is treated as a primary.
        match header.primary.filter(|primary| *primary != header.sender) {
            None => {
                if header.slots.is_empty() {
                    leave_shard(nodes, &header.sender);
                } else {
                    self.note_claimant(nodes, &header.sender);
                }
                set_as_primary(nodes, slots, cx, &header.sender);
            }
            Some(primary) => self.set_as_replica(nodes, slots, cx, &header.sender, primary),
        }
    }

    /// Records that node `id` is a replica of `primary`, which may be unknown.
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
        // If the node that just became a replica is this node's primary, follow it to its new
        // primary.
        if relinked.is_some() && nodes.me().primary == Some(*id) {
            self.follow_primarys_primary(nodes, slots, cx);
        }
    }

    /// Makes this node a replica of `primary`. Returns `false` if this node owns slots, or if
    /// `primary` is unknown or is this node.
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
        slots.open.clear_atomic_imports();
        let peer = nodes.me_mut();
        peer.role = Role::Replica;
        peer.migrate_to = false;
        peer.shard = shard;
        nodes.set_primary(&me, Some(*primary));
        self.successor = None;
        self.set_paused(false);
        cx.out.event(Event::BecomeReplicaOf { primary: *primary });
        cx.out.save_durably();
        cx.out.cluster_changed();
        true
    }

    /// Avoids chained replication: if this node's primary is itself a replica of another node,
    /// switches to replicating that node. Returns whether this node switched.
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

    /// Updates this node after `claimant` has taken slots from other nodes.
    ///
    /// - If this shard lost its last slot, this node follows the shard's new primary if there is one,
    ///   and otherwise may become a replica of `claimant`.
    /// - If this node lost only some slots, emits `Event::SlotsLost` so that their keys are
    ///   deleted.
    pub(crate) fn react_to_claim(
        &mut self,
        nodes: &mut NodeTable,
        slots: &mut SlotTable,
        cx: &mut Context,
        claimant: &NodeId,
        outcome: ClaimOutcome,
    ) {
        if outcome.count > 0 {
            let (by, count) = (*claimant, outcome.count);
            cx.out.notice(Notice::SlotsTaken { by, count });
            cx.out.cluster_changed();
        }
        // Fsync nodes.conf only if this shard lost or gained a slot unexpectedly. Changes in other
        // shards need no fsync, because heartbeats restore them after a crash. Planned migrations
        // get none, for consistency with `CLUSTER SETSLOT`.
        if outcome.is_unexpected {
            cx.out.save_durably();
        }
        let emptied = outcome.from_my_shard > 0 && !slots.has_slots(&outcome.shard_primary);
        // After a failover and a migration, the claim of the migration's target can arrive last.
        let promoted = self.successor().filter(|it| slots.has_slots(it));
        if emptied
            && let Some(successor) = earlier_successor(nodes, slots, claimant).or(promoted)
            && self.follow(nodes, slots, cx, &successor)
        {
            return;
        }
        // A successor within the shard may have gained further slots since its promotion.
        let is_successor = nodes
            .get(claimant)
            .is_some_and(|it| it.shard == nodes.me().shard);
        let may_move = is_successor
            || cx.config.allow_replica_migration
            || outcome.claimed == outcome.from_my_shard;
        let loses = emptied && may_move;
        if (loses || has_missed_failover(nodes, slots, claimant))
            && self.follow(nodes, slots, cx, claimant)
        {
            return;
        }
        if self.follow_primarys_primary(nodes, slots, cx) {
            return;
        }
        if !outcome.mine.is_empty() {
            cx.out.event(Event::SlotsLost(Box::new(outcome.mine)));
        }
    }

    /// Makes this replica a primary that owns all slots of its former primary.
    pub(crate) fn promote(&mut self, nodes: &mut NodeTable, slots: &mut SlotTable) {
        let (id, old) = (nodes.me().id, nodes.me().primary);
        let inherited = old.map(|old| slots.slots_of(&old));
        (self.has_foreign_data, self.successor) = (false, None);
        nodes.set_primary(&id, None);
        nodes.me_mut().role = Role::Primary;
        for slot in inherited.iter().flatten() {
            slots.give(nodes, slot, &id);
        }
        slots.take_pending(nodes);
    }

    /// Handles `CLUSTER RESET` and `CLUSTER REPLICATE NO ONE`: ends any pause, and turns a replica
    /// into a primary of a new shard.
    pub(crate) fn reset(&mut self, nodes: &mut NodeTable, cx: &mut Context) {
        self.set_paused(false);
        self.successor = None;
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

    /// Handles MFSTART, which is valid only from a replica of this node.
    pub(crate) fn handle_mfstart(&mut self, nodes: &NodeTable, out: &mut Outbox, sender: &NodeId) {
        let me = nodes.me();
        let primary = nodes.get(sender).and_then(|peer| peer.primary);
        if me.is_primary() && primary == Some(me.id) {
            self.requester = Some(*sender);
            out.event(Event::ManualFailoverRequested { from: *sender });
        }
    }

    /// Drops the manual failover request of a node that was removed from the table.
    pub(crate) fn forget(&mut self, id: &NodeId) {
        self.requester.take_if(|requester| requester == id);
    }
}

/// Records that a replica became a primary. Does nothing if it already is one.
pub(crate) fn set_as_primary(
    nodes: &mut NodeTable,
    slots: &SlotTable,
    cx: &mut Context,
    id: &NodeId,
) {
    let Some(replica) = nodes.get(id).filter(|peer| peer.is_replica()) else {
        return;
    };
    // The promoted replica is evidently running, so a FAIL flag from before its election is stale.
    if replica.is_failed() {
        detector::mark_alive(nodes, slots, cx, id);
    }
    nodes.set_primary(id, None);
    if let Some(peer) = nodes.get_mut(id) {
        peer.role = Role::Primary;
        peer.epoch_raised_at = Some(cx.now.instant);
        peer.migrate_to = true;
    }
    role_changed(&mut cx.out, id);
}

/// Assigns a placeholder shard ID to a replica that has become a primary without slots, as after
/// `CLUSTER RESET SOFT`.
///
/// The node may not announce its real shard ID for a long time. It has forgotten this node, and
/// most servers send no shard ID to unknown nodes.
fn leave_shard(nodes: &mut NodeTable, id: &NodeId) {
    // Use the former replica's node ID as its shard ID, so that all nodes choose the same value.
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

/// Returns whether `claimant` has replaced this replica's primary in a failover that this replica
/// missed. That is the case if the primary is FAIL and has no slots, while `claimant` is in this
/// shard and has slots.
fn has_missed_failover(nodes: &NodeTable, slots: &SlotTable, claimant: &NodeId) -> bool {
    let me = nodes.me();
    let former = me.primary.and_then(|primary| nodes.get(&primary));
    let is_lost = |former: &Peer| former.is_failed() && !slots.has_slots(&former.id);
    let is_in_my_shard = |claimant: &Peer| claimant.shard == me.shard;
    former.is_some_and(is_lost)
        && nodes.get(claimant).is_some_and(is_in_my_shard)
        && slots.has_slots(claimant)
}

/// Returns the node of this shard that owns slots, if `claimant` is in another shard.
fn earlier_successor(nodes: &NodeTable, slots: &SlotTable, claimant: &NodeId) -> Option<NodeId> {
    let is_in_my_shard = |id: &NodeId| nodes.get(id).is_some_and(|it| it.shard == nodes.me().shard);
    let mut owners = slots.owners().map(|(id, _)| *id);
    owners
        .find(is_in_my_shard)
        .filter(|_| !is_in_my_shard(claimant))
}
