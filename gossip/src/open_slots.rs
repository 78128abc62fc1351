//! Open (migrating or importing) slots, and protection from claims that predate a migration.
//!
//! The migration state belongs to the shard: replicas receive it before their primary acts on it,
//! and keep it when promoted. A slot is closed automatically once both sides agree on its owner.
//!
//! The target of a migration takes a new epoch without an election. The source shard can also get a
//! new epoch, through another import, an epoch collision or a failover. If it has not yet learned
//! of the migration, it then claims the slot with the greater epoch, and the target would delete
//! the migrated keys.
//!
//! The target therefore treats a claim as stale until the claimant has omitted the slot at least
//! once, and overrides it with a still greater epoch. A node that deliberately takes the slot back
//! has omitted it before, in the heartbeat that it sends when it starts importing. Replicas
//! announce their primary's slots, so the same test applies to them.

use alloc::collections::{BTreeMap, BTreeSet};

use shoal_slots::{Instant, NodeId, Slot, SlotSet};

use crate::context::Context;
use crate::nodes::NodeTable;

/// The subcommand of `CLUSTER SETSLOT`.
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
        /// The number of keys that this node has in the slot.
        keys_here: u64,
    },
}

/// A completed import: when it finished, and which nodes may not know of it yet.
#[derive(Clone, Debug)]
struct Arrival {
    unaware: BTreeSet<NodeId>,
    at: Instant,
}

/// The state of all slots that are being migrated, or were recently.
#[derive(Clone, Debug, Default)]
pub(crate) struct OpenSlots {
    /// Migrating slots and their targets.
    migrating: BTreeMap<Slot, NodeId>,
    /// Importing slots and their sources.
    importing: BTreeMap<Slot, NodeId>,
    /// Slots in an atomic import, and their sources. Unlike `importing`, this state is neither
    /// announced nor persisted, and never keeps a slot with a node that has lost it.
    arriving: BTreeMap<Slot, NodeId>,
    /// On a replica: slots that the primary is about to take. The replica takes them if promoted.
    promised: BTreeSet<Slot>,
    /// Importing slots that no node claims, and since when.
    released: BTreeMap<Slot, Instant>,
    /// Recently imported slots whose source shard has not yet acknowledged the migration.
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

    /// Returns whether any slot is migrating or importing. Atomic imports do not count.
    pub(crate) fn any(&self) -> bool {
        !self.migrating.is_empty() || !self.importing.is_empty()
    }

    pub(crate) fn is_open(&self, slot: Slot) -> bool {
        self.migrating.contains_key(&slot) || self.importing.contains_key(&slot)
    }

    /// Returns whether an unclaimed importing slot is waiting for its timeout.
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

    /// Records that this replica's primary is about to take the slot.
    pub(crate) fn promise(&mut self, slot: Slot) {
        self.promised.insert(slot);
    }

    pub(crate) fn take_promised(&mut self) -> BTreeSet<Slot> {
        core::mem::take(&mut self.promised)
    }

    pub(crate) fn end_migration(&mut self, slot: Slot) {
        self.migrating.remove(&slot);
    }

    /// Clears a slot's importing state and returns whether it was set.
    pub(crate) fn end_import(&mut self, slot: Slot) -> bool {
        self.importing.remove(&slot).is_some()
    }

    pub(crate) fn end_preparation(&mut self, slot: Slot) {
        self.arriving.remove(&slot);
    }

    pub(crate) fn end_preparations(&mut self) {
        self.arriving.clear();
    }

    pub(crate) fn close(&mut self, slot: Slot) {
        self.migrating.remove(&slot);
        self.importing.remove(&slot);
        self.owner_changed(slot);
    }

    pub(crate) fn keep_migrating(&mut self, mine: &SlotSet) {
        self.migrating.retain(|slot, _| mine.contains(*slot));
    }

    /// Drops a slot's pending records when its owner changes. The slot stays open.
    pub(crate) fn owner_changed(&mut self, slot: Slot) {
        // This runs for every slot that changes owner, and the maps are nearly always empty.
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

    pub(crate) fn forget_node(&mut self, id: &NodeId) {
        self.migrating.retain(|_, target| target != id);
        self.importing.retain(|_, source| source != id);
        self.arriving.retain(|_, source| source != id);
    }

    /// Updates a slot's migration state after `owner` has won the slot by a claim.
    pub(crate) fn follow_owner(&mut self, nodes: &NodeTable, slot: Slot, owner: &NodeId) {
        let me = nodes.me();
        let is_of_my_shard = || nodes.get(owner).is_some_and(|peer| peer.shard == me.shard);
        let ours = *owner == me.id || is_of_my_shard();
        if !ours {
            self.migrating.remove(&slot);
        }
        // Keys that were already imported remain here, so continue importing from the new owner.
        if let Some(source) = self.importing.get_mut(&slot) {
            *source = *owner;
            if ours {
                self.importing.remove(&slot);
            }
        }
    }

    /// Redirects migrations from or to `old` to its successor `new`, if both are in the same shard.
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

    /// Sets the importing slots that are unclaimed, and returns since when each has been.
    pub(crate) fn note_free(&mut self, free: &[Slot], now: Instant) -> &BTreeMap<Slot, Instant> {
        self.released.retain(|slot, _| free.contains(slot));
        for slot in free {
            self.released.entry(*slot).or_insert(now);
        }
        &self.released
    }

    /// Records that a slot was imported, and that `source` and its replicas may still claim it.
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

    /// Records that this node now owns a slot, and that the nodes in `unaware` may still claim it.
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

    /// Records that `sender` knows of the migration of each imported slot that its claim omits.
    pub(crate) fn note_claim(&mut self, sender: &NodeId, claimed: &SlotSet) {
        self.arrived.retain(|slot, arrival| {
            if !claimed.contains(*slot) {
                arrival.unaware.remove(sender);
            }
            !arrival.unaware.is_empty()
        });
    }

    /// Returns whether `claimant` claims an imported slot only because it has missed the migration.
    /// This protection lasts one node timeout. By then all peers know, or this node was partitioned
    /// for so long that it may have been replaced and must yield.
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

    pub(crate) fn check(&self, nodes: &NodeTable) {
        for (slot, target) in &self.migrating {
            debug_assert!(nodes.contains(target), "{slot} migrates to a stranger");
        }
        for (slot, source) in &self.importing {
            debug_assert!(nodes.contains(source), "{slot} comes from a stranger");
        }
    }
}
