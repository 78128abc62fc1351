//! Open (migrating or importing) slots, and protection from slot claims that predate a migration.
//!
//! The migration state belongs to the whole shard. Replicas receive it before their primary acts on
//! it, and keep it when promoted. The state is cleared automatically once the source and the target
//! agree on the slot's owner.
//!
//! # Stale claims
//!
//! At the end of a migration, the target takes a new configEpoch without an election. The source
//! shard may get an even greater epoch at the same time, through another import, an epoch collision
//! or a failover. Until the source learns that the migration is complete, its heartbeats still
//! claim the slot. That claim would win, and the target would delete the migrated keys.
//!
//! The target therefore treats the source's claim as stale until the source has sent a heartbeat
//! without the slot. The target answers a stale claim by taking a still greater epoch. The same
//! rule applies to the source's replicas, because they announce their primary's slots. It ends for a
//! node that becomes a replica of the target: that node then announces the slot as the target's, and
//! inherits it in a failover.
//!
//! An operator can still migrate the slot back, because a node sends a heartbeat without the slot
//! when it starts importing.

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

/// A record of a completed slot import. Holds the completion time, and the nodes that have not
/// learned of the import and so may still claim the slot.
#[derive(Clone, Debug)]
struct CompletedImport {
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
    /// The slots being imported by an atomic slot migration, and their source nodes. Unlike
    /// `importing`, this state is neither announced nor persisted. It has no influence on which
    /// node's claim wins a slot.
    atomic_imports: BTreeMap<Slot, NodeId>,
    /// The slots that this replica's primary is taking with `CLUSTER SETSLOT NODE` but has not
    /// announced yet. If this replica is promoted, it takes these slots too.
    pending: BTreeSet<Slot>,
    /// The slots that this node is importing but that no node lists in its heartbeats any longer.
    /// The value is the time at which this node first noticed that.
    unclaimed_since: BTreeMap<Slot, Instant>,
    /// The slots that this node recently finished importing, and that nodes of the source shard may
    /// still claim.
    completed_imports: BTreeMap<Slot, CompletedImport>,
}

impl OpenSlots {
    pub(crate) const fn migrating(&self) -> &BTreeMap<Slot, NodeId> {
        &self.migrating
    }

    pub(crate) const fn importing(&self) -> &BTreeMap<Slot, NodeId> {
        &self.importing
    }

    pub(crate) const fn atomic_imports(&self) -> &BTreeMap<Slot, NodeId> {
        &self.atomic_imports
    }

    /// Returns whether any slot is migrating or importing. Atomic imports do not count.
    pub(crate) fn any(&self) -> bool {
        !self.migrating.is_empty() || !self.importing.is_empty()
    }

    pub(crate) fn is_open(&self, slot: Slot) -> bool {
        self.migrating.contains_key(&slot) || self.importing.contains_key(&slot)
    }

    /// Returns whether any importing slot is unclaimed, meaning that no node lists it in its
    /// heartbeats. This node takes such a slot after a node timeout, so it must not skip any
    /// periodic tick while this returns `true`.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.unclaimed_since.is_empty()
    }

    pub(crate) fn migrate_to(&mut self, slot: Slot, target: NodeId) {
        self.migrating.insert(slot, target);
    }

    pub(crate) fn import_from(&mut self, slot: Slot, source: NodeId) {
        self.importing.insert(slot, source);
    }

    pub(crate) fn begin_atomic_import(&mut self, slot: Slot, source: NodeId) {
        self.atomic_imports.insert(slot, source);
    }

    /// Records that this replica's primary is about to take the slot with `CLUSTER SETSLOT NODE`.
    pub(crate) fn add_pending(&mut self, slot: Slot) {
        self.pending.insert(slot);
    }

    pub(crate) fn take_pending(&mut self) -> BTreeSet<Slot> {
        core::mem::take(&mut self.pending)
    }

    pub(crate) fn end_migration(&mut self, slot: Slot) {
        self.migrating.remove(&slot);
    }

    /// Clears a slot's importing state and returns whether it was set.
    pub(crate) fn end_import(&mut self, slot: Slot) -> bool {
        self.importing.remove(&slot).is_some()
    }

    pub(crate) fn end_atomic_import(&mut self, slot: Slot) {
        self.atomic_imports.remove(&slot);
    }

    pub(crate) fn clear_atomic_imports(&mut self) {
        self.atomic_imports.clear();
    }

    pub(crate) fn close(&mut self, slot: Slot) {
        self.migrating.remove(&slot);
        self.importing.remove(&slot);
        self.owner_changed(slot);
    }

    pub(crate) fn keep_migrating(&mut self, mine: &SlotSet) {
        self.migrating.retain(|slot, _| mine.contains(*slot));
    }

    /// Clears a slot's entries in `pending`, `unclaimed_since` and `completed_imports` when its
    /// owner changes. The slot's migrating or importing state is kept.
    pub(crate) fn owner_changed(&mut self, slot: Slot) {
        // Test for emptiness first, as a fast path. This runs for every slot that changes owner,
        // and these collections are nearly always empty.
        if !self.pending.is_empty() {
            self.pending.remove(&slot);
        }
        if !self.unclaimed_since.is_empty() {
            self.unclaimed_since.remove(&slot);
        }
        if !self.completed_imports.is_empty() {
            self.completed_imports.remove(&slot);
        }
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    pub(crate) fn forget_node(&mut self, id: &NodeId) {
        self.migrating.retain(|_, target| target != id);
        self.importing.retain(|_, source| source != id);
        self.atomic_imports.retain(|_, source| source != id);
    }

    /// Updates a slot's migrating and importing state after `owner` has taken the slot by
    /// announcing it in a heartbeat or an UPDATE.
    pub(crate) fn follow_owner(&mut self, nodes: &NodeTable, slot: Slot, owner: &NodeId) {
        let me = nodes.me();
        let is_of_my_shard = || nodes.get(owner).is_some_and(|peer| peer.shard == me.shard);
        let ours = *owner == me.id || is_of_my_shard();
        if !ours {
            self.migrating.remove(&slot);
        }
        // Keep importing the slot, but from its new owner. Clearing the importing state would make
        // the keys already imported unreachable. The import ends only if the new owner is in this
        // node's shard.
        if let Some(source) = self.importing.get_mut(&slot) {
            *source = *owner;
            if ours {
                self.importing.remove(&slot);
            }
        }
    }

    /// Makes the migrations from or to node `old` refer to node `new` instead, as after a failover.
    /// Does nothing unless both nodes are in the same shard.
    pub(crate) fn replace(&mut self, nodes: &NodeTable, old: &NodeId, new: &NodeId) {
        let shard = |id| nodes.get(id).map(|peer| peer.shard);
        if shard(old) != shard(new) {
            return;
        }
        let peers = self.migrating.values_mut();
        let peers = peers.chain(self.importing.values_mut());
        for node in peers.filter(|node| *node == old) {
            *node = *new;
        }
    }

    /// Updates the set of importing slots that no node claims, given the current list in `free`.
    /// Returns the time at which each of these slots was first found unclaimed.
    pub(crate) fn track_unclaimed(
        &mut self,
        free: &[Slot],
        now: Instant,
    ) -> &BTreeMap<Slot, Instant> {
        self.unclaimed_since.retain(|slot, _| free.contains(slot));
        for slot in free {
            self.unclaimed_since.entry(*slot).or_insert(now);
        }
        &self.unclaimed_since
    }

    /// Records that a slot was imported, and that `source` and its replicas may still claim it.
    pub(crate) fn record_import(
        &mut self,
        nodes: &NodeTable,
        now: Instant,
        slot: Slot,
        source: NodeId,
    ) {
        let replicas = nodes.get(&source).map(|peer| peer.replicas.iter());
        let mut unaware: BTreeSet<NodeId> = replicas.into_iter().flatten().copied().collect();
        unaware.insert(source);
        self.record_import_from(unaware, now, slot);
    }

    /// Records that this node now owns a slot, and that the nodes in `unaware` may still claim it.
    pub(crate) fn record_import_from(
        &mut self,
        unaware: BTreeSet<NodeId>,
        now: Instant,
        slot: Slot,
    ) {
        self.completed_imports
            .insert(slot, CompletedImport { unaware, at: now });
    }

    /// Records that `replica` replicates this node, so that its later claims are not stale.
    pub(crate) fn note_replica(&mut self, replica: &NodeId) {
        self.completed_imports.retain(|_, import| {
            import.unaware.remove(replica);
            !import.unaware.is_empty()
        });
    }

    /// Forgets the slot imports that completed more than a node timeout ago. Claims to those slots
    /// are then no longer rejected as stale.
    ///
    /// Normally an import is forgotten earlier, once the source shard's heartbeats stop listing the
    /// slot. The timeout is needed for dead nodes, which send no heartbeats.
    pub(crate) fn expire_completed_imports(&mut self, cx: &Context) {
        let timeout = cx.config.node_timeout;
        self.completed_imports
            .retain(|_, import| cx.since(import.at) < timeout);
    }

    /// Records that `sender` has stopped claiming slots that this node recently imported. `claimed`
    /// is the set of slots in the sender's heartbeat.
    ///
    /// If an imported slot is missing from `claimed`, the sender has learned of the migration. Its
    /// later claims to that slot are therefore not stale.
    pub(crate) fn note_claim(&mut self, sender: &NodeId, claimed: &SlotSet) {
        self.completed_imports.retain(|slot, import| {
            if !claimed.contains(*slot) {
                import.unaware.remove(sender);
            }
            !import.unaware.is_empty()
        });
    }

    /// Returns whether the claim of `claimant` to `slot` is stale: this node recently imported the
    /// slot, and `claimant` has not learned of the migration yet. Returns `false` while this node
    /// is migrating the slot away.
    ///
    /// No claim is stale once a node timeout has passed since the import. Only a partition of this
    /// node keeps a peer uninformed for that long. A replica may have replaced this node during the
    /// partition, so this node must accept the claim.
    pub(crate) fn is_stale_claim(&self, cx: &Context, slot: Slot, claimant: &NodeId) -> bool {
        let leaves = self.migrating.contains_key(&slot);
        self.completed_imports.get(&slot).is_some_and(|import| {
            let fresh = cx.since(import.at) < cx.config.node_timeout;
            fresh && !leaves && import.unaware.contains(claimant)
        })
    }

    #[cfg(feature = "explore")]
    pub(crate) fn digest(&self, state: &mut impl core::hash::Hasher) {
        use core::hash::Hash;
        let Self {
            migrating,
            importing,
            atomic_imports,
            pending,
            unclaimed_since,
            completed_imports,
        } = self;
        for peers in [migrating, importing, atomic_imports] {
            peers.hash(state);
        }
        for (slot, import) in completed_imports {
            (slot, &import.unaware).hash(state);
        }
        pending.hash(state);
        for slot in unclaimed_since.keys() {
            slot.hash(state);
        }
    }

    pub(crate) fn check(&self, nodes: &NodeTable) {
        for (slot, target) in &self.migrating {
            debug_assert!(
                nodes.contains(target),
                "slot {slot} is migrating to an unknown node"
            );
        }
        for (slot, source) in &self.importing {
            debug_assert!(
                nodes.contains(source),
                "slot {slot} is importing from an unknown node"
            );
        }
    }
}
