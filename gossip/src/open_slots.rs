//! Slots on the move: their marks, what is half done about them, and claims that are older than a move.
//!
//! A slot is open while it has a mark: at its owner where it goes, at the other end where it comes from. The marks belong
//! to the shard, not to the node: a replica hears of them before its primary acts upon them, and goes on with them when
//! it takes over. What both ends agree about is closed without an operator.
//!
//! A node that gets a slot takes a new epoch without asking any peer. So does its old owner when it gets another slot, or has the epoch
//! of another node; and whichever node is elected in its place has a new one, too. If they have not heard of the move by then, they claim
//! the slot with the greater epoch, and the keys that were moved here would be deleted.
//!
//! But a claim that has never stopped is no news. As long as a node of the old shard has not once left the slot out, we answer
//! its claim with an epoch that is greater still. A node that takes the slot back on purpose has left it out before: it says so
//! when it prepares to import. (Replicas say which slots their primary has, so it is known what they know.)

use alloc::collections::{BTreeMap, BTreeSet};

use shoal_slots::{Instant, NodeId, Slot, SlotSet};

use crate::context::Context;
use crate::nodes::NodeTable;

/// What `CLUSTER SETSLOT` should do to a slot.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SetSlot<'a> {
    /// `MIGRATING <id>`.
    Migrating(&'a str),
    /// `IMPORTING <id>`.
    Importing(&'a str),
    /// `STABLE`.
    Stable,
    /// `NODE <id>`.
    Node {
        /// The new owner.
        id: &'a str,
        /// How many keys of the slot are here.
        keys_here: u64,
    },
}

/// Which nodes may not know that a slot has moved here, and when it did.
#[derive(Clone, Debug)]
struct Arrival {
    unaware: BTreeSet<NodeId>,
    at: Instant,
}

/// The marks of all open slots, and what is known of these beside.
#[derive(Clone, Debug, Default)]
pub(crate) struct OpenSlots {
    /// On their way from us to another node.
    migrating: BTreeMap<Slot, NodeId>,
    /// On their way from another node to us.
    importing: BTreeMap<Slot, NodeId>,
    /// The same for an atomic migration: no other node is told, it does not outlive the process, and it is no reason to
    /// leave a slot with a node that has lost it.
    arriving: BTreeMap<Slot, NodeId>,
    /// On a replica: slots that our primary is about to take. Should it fail before, they are its successor's.
    promised: BTreeSet<Slot>,
    /// Slots that we import and that no node has, and since when.
    released: BTreeMap<Slot, Instant>,
    /// Slots that were moved to us, and whose old owner has not shown that it knows.
    arrived: BTreeMap<Slot, Arrival>,
}

impl OpenSlots {
    pub(crate) const fn migrating(&self) -> &BTreeMap<Slot, NodeId> {
        &self.migrating
    }

    pub(crate) const fn importing(&self) -> &BTreeMap<Slot, NodeId> {
        &self.importing
    }

    pub(crate) const fn arriving(&self) -> &BTreeMap<Slot, NodeId> {
        &self.arriving
    }

    /// Whether any slot has a mark that others know.
    pub(crate) fn any(&self) -> bool {
        !self.migrating.is_empty() || !self.importing.is_empty()
    }

    pub(crate) fn has_mark(&self, slot: Slot) -> bool {
        self.migrating.contains_key(&slot) || self.importing.contains_key(&slot)
    }

    /// Whether something happens if nothing else does.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.released.is_empty()
    }

    pub(crate) fn migrate_to(&mut self, slot: Slot, target: NodeId) {
        self.migrating.insert(slot, target);
    }

    pub(crate) fn import_from(&mut self, slot: Slot, source: NodeId) {
        self.importing.insert(slot, source);
    }

    pub(crate) fn prepare(&mut self, slot: Slot, source: NodeId) {
        self.arriving.insert(slot, source);
    }

    /// Our primary is about to take the slot.
    pub(crate) fn promise(&mut self, slot: Slot) {
        self.promised.insert(slot);
    }

    pub(crate) fn take_promised(&mut self) -> BTreeSet<Slot> {
        core::mem::take(&mut self.promised)
    }

    pub(crate) fn end_migration(&mut self, slot: Slot) {
        self.migrating.remove(&slot);
    }

    /// The keys of the slot are here, or will not come. Whether they were awaited.
    pub(crate) fn end_import(&mut self, slot: Slot) -> bool {
        self.importing.remove(&slot).is_some()
    }

    pub(crate) fn end_preparation(&mut self, slot: Slot) {
        self.arriving.remove(&slot);
    }

    pub(crate) fn end_preparations(&mut self) {
        self.arriving.clear();
    }

    /// The slot is not open any more.
    pub(crate) fn close(&mut self, slot: Slot) {
        self.migrating.remove(&slot);
        self.importing.remove(&slot);
        self.changed_hands(slot);
    }

    /// Only the slots of this set still go away from here.
    pub(crate) fn keep_migrating(&mut self, mine: &SlotSet) {
        self.migrating.retain(|slot, _| mine.contains(*slot));
    }

    /// What was half done about the slot is of no use with another owner. The marks stay.
    pub(crate) fn changed_hands(&mut self, slot: Slot) {
        // Nearly always there is nothing, and this is called for every slot that changes hands.
        if !self.promised.is_empty() {
            self.promised.remove(&slot);
        }
        if !self.released.is_empty() {
            self.released.remove(&slot);
        }
        if !self.arrived.is_empty() {
            self.arrived.remove(&slot);
        }
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Removes every mark that names the node.
    pub(crate) fn forget_node(&mut self, id: &NodeId) {
        self.migrating.retain(|_, target| target != id);
        self.importing.retain(|_, source| source != id);
        self.arriving.retain(|_, source| source != id);
    }

    /// A slot changed hands by its new owner's epoch: what was to be reached by moving it is reached, or is out of reach.
    pub(crate) fn follow_owner(&mut self, nodes: &NodeTable, slot: Slot, owner: &NodeId) {
        let me = nodes.me();
        let is_of_my_shard = || nodes.get(owner).is_some_and(|peer| peer.shard == me.shard);
        let ours = *owner == me.id || is_of_my_shard();
        if !ours {
            self.migrating.remove(&slot);
        }
        // Keys that came already are still here, so an import goes on, from the node that has the slot now.
        if let Some(source) = self.importing.get_mut(&slot) {
            *source = *owner;
            if ours {
                self.importing.remove(&slot);
            }
        }
    }

    /// Another node of its shard stands in a node's place: what moves to or from the one moves to or from the other.
    pub(crate) fn replace(&mut self, nodes: &NodeTable, old: &NodeId, new: &NodeId) {
        let shard = |id| nodes.get(id).map(|peer| peer.shard);
        if shard(old) != shard(new) {
            return;
        }
        let marks = self.migrating.values_mut();
        let marks = marks.chain(self.importing.values_mut());
        for node in marks.filter(|node| *node == old) {
            *node = *new;
        }
    }

    /// Notes which slots that we import are free. Since when each of them has been.
    pub(crate) fn note_free(&mut self, free: &[Slot], now: Instant) -> &BTreeMap<Slot, Instant> {
        self.released.retain(|slot, _| free.contains(slot));
        for slot in free {
            self.released.entry(*slot).or_insert(now);
        }
        &self.released
    }

    /// A slot of this node is ours now.
    pub(crate) fn note_arrival(
        &mut self,
        nodes: &NodeTable,
        now: Instant,
        slot: Slot,
        source: NodeId,
    ) {
        let replicas = nodes.get(&source).map(|peer| peer.replicas.iter());
        let mut unaware: BTreeSet<NodeId> = replicas.into_iter().flatten().copied().collect();
        unaware.insert(source);
        self.note_arrival_from(unaware, now, slot);
    }

    /// Records that a slot is ours now, and that the nodes in `unaware` may still claim it.
    pub(crate) fn note_arrival_from(
        &mut self,
        unaware: BTreeSet<NodeId>,
        now: Instant,
        slot: Slot,
    ) {
        self.arrived.insert(slot, Arrival { unaware, at: now });
    }

    /// Drops arrivals older than the node timeout. A dead node would otherwise keep them forever.
    pub(crate) fn expire_arrivals(&mut self, cx: &Context) {
        let timeout = cx.config.node_timeout;
        self.arrived
            .retain(|_, arrival| cx.since(arrival.at) < timeout);
    }

    /// A node says which slots its shard has. What it leaves out it knows to have moved.
    pub(crate) fn note_admission(&mut self, sender: &NodeId, claimed: &SlotSet) {
        // Nearly always there is nothing.
        self.arrived.retain(|slot, arrival| {
            if !claimed.contains(*slot) {
                arrival.unaware.remove(sender);
            }
            !arrival.unaware.is_empty()
        });
    }

    /// Whether a node claims a slot of ours only because it does not know that it has moved. All have heard of it after a node
    /// timeout; and a node that was cut off for longer may have been replaced itself, and has to yield.
    pub(crate) fn is_old_claim(&self, cx: &Context, slot: Slot, claimant: &NodeId) -> bool {
        let leaves = self.migrating.contains_key(&slot);
        self.arrived.get(&slot).is_some_and(|arrival| {
            let fresh = cx.since(arrival.at) < cx.config.node_timeout;
            fresh && !leaves && arrival.unaware.contains(claimant)
        })
    }

    #[cfg(feature = "explore")]
    pub(crate) fn digest(&self, state: &mut impl core::hash::Hasher) {
        use core::hash::Hash;
        let Self {
            migrating,
            importing,
            arriving,
            promised,
            released,
            arrived,
        } = self;
        for marks in [migrating, importing, arriving] {
            marks.hash(state);
        }
        for (slot, arrival) in arrived {
            (slot, &arrival.unaware).hash(state);
        }
        promised.hash(state);
        for slot in released.keys() {
            slot.hash(state);
        }
    }

    /// Marks name nodes of the table.
    pub(crate) fn check(&self, nodes: &NodeTable) {
        for (slot, target) in &self.migrating {
            debug_assert!(nodes.contains(target), "{slot} migrates to a stranger");
        }
        for (slot, source) in &self.importing {
            debug_assert!(nodes.contains(source), "{slot} comes from a stranger");
        }
    }
}
