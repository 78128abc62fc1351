//! The table of which node owns each of the 16384 slots.
//!
//! A node *claims* the slots that it lists in its heartbeats. The claimant becomes the owner of a
//! slot in any of these cases:
//!
//! - The slot is unassigned.
//! - The claimant has a greater configEpoch than the current owner.
//! - The current owner has stopped claiming the slot.
//!
//! The table stores the owner of each slot, and the slot ranges of each owner. A heartbeat that
//! changes nothing costs one comparison of 2048 bytes. Reassigning a slot updates the slot's entry,
//! and the ranges of the old and the new owner.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use shoal_prefetch::{prefetch, prefetch_all};
use shoal_slots::{Epoch, Instant, NodeId, SLOT_COUNT, Slot, SlotSet};

use crate::authority::Authority;
use crate::context::Context;
use crate::error::{ImportError, SetSlotError};
use crate::ids::{Ids, same};
use crate::last_seen;
use crate::nodes::NodeTable;
use crate::notice::Notice;
use crate::open_slots::{OpenSlots, SetSlot};
use crate::peer::Peer;
use crate::prefetch::Depth;
use crate::runs::Runs;
use crate::wire::{Header, Update};

/// The value in `SlotTable::by_slot` for a slot that has no owner.
const FREE: u16 = u16::MAX;

#[derive(Clone, Debug)]
struct Owner {
    id: NodeId,
    digest: u64,
    slots: Runs,
    /// A hash of this owner's set of slots. It is the XOR of [`Self::digest_with`] over those
    /// slots, so adding or removing a slot updates it with one XOR.
    held: u64,
    count: usize,
}

impl Owner {
    /// Returns a hash of the pair (owner ID, `slot`), mixed with the SplitMix64 finalizer.
    const fn digest_with(&self, slot: Slot) -> u64 {
        let step = (slot.get() as u64 + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let mut bits = self.digest.wrapping_add(step);
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        bits ^ (bits >> 31)
    }
}

/// The ownership changes caused by a slot claim, which is the list of slots that another node
/// announces in a heartbeat or an UPDATE.
pub(crate) struct ClaimOutcome {
    /// The number of slots that the announcing node listed.
    pub(crate) claimed: usize,
    /// The number of slots that changed owner.
    pub(crate) count: usize,
    /// The slots that this node lost to the announcing node.
    pub(crate) mine: SlotSet,
    /// The number of slots that the primary of this node's shard lost to the announcing node.
    pub(crate) from_my_shard: usize,
    /// Whether this node's shard gained or lost a slot other than through a planned slot migration.
    /// nodes.conf is fsynced after such a change.
    ///
    /// A migrating slot that goes to a node other than its migration target is also unplanned.
    pub(crate) is_unexpected: bool,
    /// The primary of this node's shard, which may be this node.
    pub(crate) shard_primary: NodeId,
    /// Whether a peer still announces a slot that has just been migrated to this node. The peer has
    /// not learned of the migration yet, so this node keeps the slot. The caller must increase this
    /// node's configEpoch, so that all other nodes also accept this node as the owner.
    pub(crate) is_outdated: bool,
}

/// A validated `CLUSTER SETSLOT` action, with its node ID resolved.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Change {
    Migrating(NodeId),
    Importing(NodeId),
    Stable,
    Owner { owner: NodeId, keys_here: u64 },
}

#[derive(Clone, Debug)]
pub(crate) struct SlotTable {
    by_slot: Vec<u16>,
    /// The nodes that own slots, indexed by the values in `by_slot`. `None` is a vacant entry.
    owners: Vec<Option<Owner>>,
    /// The indices of the vacant entries in `owners`.
    vacant: Vec<u16>,
    owner_ids: Ids,
    /// Parallel to `owner_ids`: `indices[i]` is the position in `owners` of the node
    /// `owner_ids[i]`.
    indices: Vec<u16>,
    /// The cached index in `owners` of the primary of this node's shard. Every outgoing packet
    /// lists that primary's slots, so the cache saves a search per packet.
    ours: u16,
    assigned: usize,
    /// A hash of the whole slot assignment. It is the XOR of one hash per (slot, owner) pair, so it
    /// can be updated incrementally.
    digest: u64,
    /// Slots that their owner no longer lists in its heartbeats. They stay assigned to that owner,
    /// but any other node may take them, even with a lower configEpoch.
    unclaimed: Box<SlotSet>,
    /// Whether the `unclaimed` bitmap may contain a slot. While this flag is `false`, heartbeat
    /// processing skips that bitmap.
    any_unclaimed: bool,
    pub(crate) open: OpenSlots,
    pub(crate) authority: Authority,
    /// Whether any slot changed owner since [`Self::check`] last verified the table's invariants.
    unchecked: bool,
}

impl SlotTable {
    pub(crate) fn new() -> Self {
        Self {
            by_slot: vec![FREE; usize::from(SLOT_COUNT)],
            owners: Vec::new(),
            vacant: Vec::new(),
            owner_ids: Ids::default(),
            indices: Vec::new(),
            ours: FREE,
            assigned: 0,
            digest: 0,
            unclaimed: Box::default(),
            any_unclaimed: false,
            open: OpenSlots::default(),
            authority: Authority::Gossip,
            unchecked: false,
        }
    }

    pub(crate) fn owner(&self, slot: Slot) -> Option<NodeId> {
        let index = *self.by_slot.get(slot.index())?;
        let owner = self.owners.get(usize::from(index))?.as_ref();
        owner.map(|owner| owner.id)
    }

    pub(crate) fn slots_of(&self, id: &NodeId) -> SlotSet {
        let mut set = SlotSet::new();
        self.entry(id).inspect(|owner| owner.slots.add_to(&mut set));
        set
    }

    /// Returns the slots of a node as a boxed bitmap. Building the bitmap directly on the heap
    /// saves a 2 KiB copy for each outgoing packet.
    pub(crate) fn boxed_slots_of(&self, id: &NodeId) -> Box<SlotSet> {
        let mut set = Box::<SlotSet>::default();
        self.entry(id).inspect(|owner| owner.slots.add_to(&mut set));
        set
    }

    /// Returns the slots of a node as inclusive ranges.
    pub(crate) fn runs_of(&self, id: &NodeId) -> &[(u16, u16)] {
        self.entry(id).map_or(&[], |owner| owner.slots.as_slice())
    }

    pub(crate) fn count_of(&self, id: &NodeId) -> usize {
        self.entry(id).map_or(0, |owner| owner.count)
    }

    /// Returns whether a node owns any slot.
    pub(crate) fn has_slots(&self, id: &NodeId) -> bool {
        self.owner_ids.find(id).is_ok()
    }

    pub(crate) const fn digest(&self) -> u64 {
        self.digest
    }

    pub(crate) fn digest_of(&self, id: &NodeId) -> u64 {
        self.entry(id).map_or(0, |owner| owner.held)
    }

    pub(crate) const fn assigned(&self) -> usize {
        self.assigned
    }

    pub(crate) fn is_covered(&self) -> bool {
        self.assigned == usize::from(SLOT_COUNT)
    }

    pub(crate) const fn unclaimed(&self) -> &SlotSet {
        &self.unclaimed
    }

    pub(crate) fn owners(&self) -> impl Iterator<Item = (&NodeId, usize)> {
        let owners = self.owner_ids.as_slice().iter().zip(&self.indices);
        owners.filter_map(|(id, &index)| {
            let owner = self.owners.get(usize::from(index))?.as_ref()?;
            Some((id, owner.count))
        })
    }

    pub(crate) fn owner_count(&self) -> usize {
        self.owner_ids.len()
    }

    /// Returns the voters: those of the cluster record, or else the primaries with slots.
    pub(crate) fn voters(&self) -> &[NodeId] {
        self.authority.voters().unwrap_or(self.owner_ids.as_slice())
    }

    pub(crate) fn is_voter(&self, id: &NodeId) -> bool {
        let voters = self.authority.voters();
        voters.map_or_else(|| self.has_slots(id), |voters| voters.contains(id))
    }

    pub(crate) fn quorum(&self) -> usize {
        self.voters().len() / 2 + 1
    }

    /// Returns whether claims in heartbeats, and commands on this node, can change slot owners.
    pub(crate) const fn follows_gossip(&self) -> bool {
        matches!(self.authority, Authority::Gossip)
    }

    /// Treats all slots as claimed by their owners again.
    pub(crate) fn clear_unclaimed(&mut self) {
        *self.unclaimed = SlotSet::new();
        self.any_unclaimed = false;
    }

    pub(crate) fn give(&mut self, nodes: &mut NodeTable, slot: Slot, id: &NodeId) {
        self.give_all(nodes, [slot], id);
    }

    /// Makes the node `id` the owner of `slots`.
    ///
    /// If these are the node's first slots, the node may also become a target for replica
    /// migration. As in Redis, that happens only if some primary in the cluster has replicas.
    pub(crate) fn give_all(
        &mut self,
        nodes: &mut NodeTable,
        slots: impl IntoIterator<Item = Slot>,
        id: &NodeId,
    ) {
        let is_first = !self.has_slots(id);
        let mut index = None;
        for slot in slots {
            if self.owner(slot) != Some(*id) {
                self.unassign(nodes, slot);
                let index = *index.get_or_insert_with(|| self.index_for(id));
                self.assign(slot, index);
            }
        }
        if index.is_none() {
            return;
        }
        nodes.note_slots(id, true);
        let has_replica = |peer: &Peer| peer.is_primary() && !peer.replicas.is_empty();
        if is_first
            && nodes.iter().any(has_replica)
            && let Some(peer) = nodes.get_mut(id)
        {
            peer.migrate_to = true;
        }
    }

    fn assign(&mut self, slot: Slot, index: u16) {
        let Some(Some(owner)) = self.owners.get_mut(usize::from(index)) else {
            return;
        };
        owner.slots.insert(slot);
        owner.count += 1;
        let hash = owner.digest_with(slot);
        owner.held ^= hash;
        self.digest ^= hash;
        self.assigned += 1;
        if let Some(entry) = self.by_slot.get_mut(slot.index()) {
            *entry = index;
        }
    }

    pub(crate) fn unassign(&mut self, nodes: &mut NodeTable, slot: Slot) {
        self.unchecked = true;
        self.unclaimed.remove(slot);
        self.open.owner_changed(slot);
        let Some(entry) = self.by_slot.get_mut(slot.index()) else {
            return;
        };
        let index = core::mem::replace(entry, FREE);
        let Some(entry_of) = self.owners.get_mut(usize::from(index)) else {
            return;
        };
        let Some(owner) = entry_of else { return };
        owner.slots.remove(slot);
        owner.count -= 1;
        let hash = owner.digest_with(slot);
        owner.held ^= hash;
        self.digest ^= hash;
        self.assigned -= 1;
        nodes.note_slots(&owner.id, owner.count > 0);
        if owner.count == 0 {
            let at = self.owner_ids.find(&owner.id);
            *entry_of = None;
            self.vacant.push(index);
            if let Ok(at) = at {
                self.owner_ids.remove(at);
                self.indices.remove(at);
            }
        }
    }

    pub(crate) fn unassign_all(&mut self, nodes: &mut NodeTable, id: &NodeId) {
        for slot in &self.slots_of(id) {
            self.unassign(nodes, slot);
        }
    }

    pub(crate) fn prefetch(&self, id: &NodeId, depth: Depth) {
        match depth {
            Depth::Bucket => self.owner_ids.prefetch_bucket(id),
            Depth::Ids => prefetch(
                self.indices
                    .as_ptr()
                    .wrapping_add(self.owner_ids.prefetch_ids(id)),
            ),
            Depth::Entries => self.entry_of(id).into_iter().for_each(prefetch_all),
            Depth::Heap => {}
        }
    }

    pub(crate) fn prefetch_shard_primary(&self) {
        let ours = self.owners.get(usize::from(self.ours));
        ours.into_iter().for_each(prefetch_all);
    }

    /// Caches the position of `primary` in `owners`, so that its slots can be found without a
    /// search. `primary` is the primary of this node's shard.
    pub(crate) fn cache_shard_primary(&mut self, primary: &NodeId) {
        if self.ours(primary).is_none() {
            self.ours = self.find(primary).unwrap_or(FREE);
        }
    }

    fn ours(&self, id: &NodeId) -> Option<&Owner> {
        let ours = self.owners.get(usize::from(self.ours))?.as_ref();
        ours.filter(|owner| same(&owner.id, id))
    }

    fn entry(&self, id: &NodeId) -> Option<&Owner> {
        self.ours(id).or_else(|| self.entry_of(id)?.as_ref())
    }

    fn find(&self, id: &NodeId) -> Option<u16> {
        self.indices.get(self.owner_ids.find(id).ok()?).copied()
    }

    fn entry_of(&self, id: &NodeId) -> Option<&Option<Owner>> {
        self.owners.get(usize::from(self.find(id)?))
    }

    /// Returns the index of a node in `owners`, adding an entry if the node has none. There are at
    /// most 16384 owners, so the index always fits in a `u16`.
    fn index_for(&mut self, id: &NodeId) -> u16 {
        let at = match self.owner_ids.find(id) {
            Ok(at) => return self.indices.get(at).copied().unwrap_or(FREE),
            Err(at) => at,
        };
        let index = self.vacant.pop().map_or(self.owners.len(), usize::from);
        let owner = Owner {
            id: *id,
            digest: last_seen::digest(id),
            slots: Runs::default(),
            held: 0,
            count: 0,
        };
        match self.owners.get_mut(index) {
            Some(entry_of) => *entry_of = Some(owner),
            None => self.owners.push(Some(owner)),
        }
        let index = u16::try_from(index).unwrap_or(FREE);
        self.owner_ids.insert(at, *id);
        self.indices.insert(at, index);
        index
    }

    /// Returns whether a heartbeat lists exactly the slots that this table assigns to its sender. A
    /// replica's heartbeat is compared with the slots of its primary.
    ///
    /// A matching heartbeat from a primary also removes that primary's slots from `unclaimed`, the
    /// set of slots that are missing from their owner's heartbeats.
    pub(crate) fn confirm(&mut self, nodes: &NodeTable, header: &Header) -> bool {
        let Some(peer) = nodes.get(&header.sender) else {
            return true;
        };
        self.open.note_claim(&peer.id, &header.slots);
        let owner = peer.shard_primary();
        if self.slots_of(&owner) != *header.slots {
            return false;
        }
        if self.any_unclaimed && peer.is_primary() && self.has_slots(&owner) {
            self.unclaimed.subtract(&header.slots);
            self.any_unclaimed = !self.unclaimed.is_empty();
        }
        true
    }

    /// Updates slot ownership after learning that `claimant` claims exactly the slots in `claimed`,
    /// with the configEpoch `epoch`.
    pub(crate) fn apply_claim(
        &mut self,
        nodes: &mut NodeTable,
        cx: &Context,
        claimant: &NodeId,
        epoch: Epoch,
        claimed: &SlotSet,
    ) -> ClaimOutcome {
        let me = nodes.me().id;
        let shard_primary = nodes.me().shard_primary();
        let held = self.slots_of(claimant);
        self.unclaimed.subtract(&held.intersection(claimed));
        let dropped = held.difference(claimed);
        self.unclaimed.union_with(&dropped);
        self.any_unclaimed |= !dropped.is_empty();
        let mut outcome = ClaimOutcome {
            claimed: claimed.len(),
            count: 0,
            mine: SlotSet::new(),
            from_my_shard: 0,
            is_unexpected: false,
            shard_primary,
            is_outdated: false,
        };
        for slot in &claimed.difference(&held) {
            let owner = self.owner(slot);
            if !self.may_take(nodes, slot, owner, epoch) {
                continue;
            }
            if owner == Some(me) && self.open.is_stale_claim(cx, slot, claimant) {
                outcome.is_outdated = true;
                continue;
            }
            if owner == Some(me) {
                outcome.mine.insert(slot);
            }
            outcome.from_my_shard += usize::from(owner == Some(shard_primary));
            outcome.is_unexpected |= if *claimant == shard_primary {
                !self.open.is_open(slot)
            } else {
                owner == Some(shard_primary) && self.open.migrating().get(&slot) != Some(claimant)
            };
            outcome.count += 1;
            self.give(nodes, slot, claimant);
            self.open.follow_owner(nodes, slot, claimant);
            // If the previous owner has no slots left, `claimant` may be its promoted replica. In
            // that case, slot migrations from or to the previous owner must now refer to
            // `claimant`.
            if let Some(owner) = owner.filter(|owner| !self.has_slots(owner)) {
                self.open.replace(nodes, &owner, claimant);
            }
        }
        outcome
    }

    pub(crate) fn may_take(
        &self,
        nodes: &NodeTable,
        slot: Slot,
        owner: Option<NodeId>,
        epoch: Epoch,
    ) -> bool {
        let Some(owner) = owner else { return true };
        let theirs = nodes.get(&owner).map(|peer| peer.config_epoch);
        theirs.unwrap_or_default() < epoch || self.unclaimed.contains(slot)
    }

    /// Builds the UPDATE message that corrects a peer's outdated list of slots. The list in
    /// `header` is outdated if one of its slots belongs to a node with a greater configEpoch.
    /// Returns `None` if there is no such slot.
    ///
    /// An UPDATE describes only one node, so this message names the owner of the first such slot.
    /// Any other owners are sent in response to the peer's later heartbeats.
    pub(crate) fn correction(&self, nodes: &NodeTable, header: &Header) -> Option<Update> {
        let foreign = header.slots.difference(&self.slots_of(&header.sender));
        let owner = foreign.iter().find_map(|slot| {
            let owner = nodes.get(&self.owner(slot)?)?;
            let newer = owner.config_epoch > header.config_epoch;
            (newer && !self.unclaimed.contains(slot)).then_some(owner)
        })?;
        Some(Update {
            config_epoch: owner.config_epoch,
            node: owner.id,
            slots: self.slots_of(&owner.id).difference(&self.unclaimed),
        })
    }

    /// Validates a `CLUSTER SETSLOT` command and returns the change to make.
    pub(crate) fn check_change(
        &self,
        nodes: &NodeTable,
        slot: Slot,
        action: SetSlot<'_>,
    ) -> Result<Change, SetSlotError> {
        let me = nodes.me();
        if !me.is_primary() {
            return Err(SetSlotError::OnReplica);
        }
        // Look up the node that the command names. It must be a known primary.
        let partner = |node: &str, unknown: fn(String) -> SetSlotError| {
            let peer = node.parse().ok().and_then(|id| nodes.get(&id));
            let peer = peer.ok_or_else(|| unknown(node.into()))?;
            if peer.is_replica() {
                Err(SetSlotError::TargetIsReplica)
            } else {
                Ok(peer.id)
            }
        };
        let mine = self.owner(slot) == Some(me.id);
        Ok(match action {
            SetSlot::Migrating(_) if !mine => return Err(SetSlotError::NotOwner(slot)),
            SetSlot::Migrating(node) => Change::Migrating(partner(node, SetSlotError::DontKnow)?),
            SetSlot::Importing(_) if mine => return Err(SetSlotError::AlreadyOwner(slot)),
            SetSlot::Importing(node) => Change::Importing(partner(node, SetSlotError::DontKnow)?),
            SetSlot::Stable => Change::Stable,
            SetSlot::Node { id, keys_here } => {
                let owner = partner(id, SetSlotError::UnknownNode)?;
                if mine && owner != me.id && keys_here > 0 {
                    return Err(SetSlotError::HasKeys(slot));
                }
                Change::Owner { owner, keys_here }
            }
        })
    }

    /// Checks that this node can import all of `slots` atomically from `source`.
    pub(crate) fn check_import(
        &self,
        nodes: &NodeTable,
        slots: &SlotSet,
        source: &NodeId,
    ) -> Result<(), ImportError> {
        if !nodes.me().is_primary() {
            return Err(ImportError::OnReplica);
        }
        if nodes.me().id == *source || nodes.known(source).is_none() {
            return Err(ImportError::UnknownSource(*source));
        }
        let foreign = slots.difference(&self.slots_of(source)).first();
        foreign.map_or(Ok(()), |slot| Err(ImportError::NotOfSource(slot)))
    }

    /// Completes the slot imports that a failover interrupted. Called when this replica is
    /// promoted.
    ///
    /// The former primary may have replicated a `CLUSTER SETSLOT NODE` that ends an import, and
    /// then failed before announcing the slot. This node becomes the owner of each such slot.
    pub(crate) fn take_pending(&mut self, nodes: &mut NodeTable) {
        let me = nodes.me().id;
        for slot in self.open.take_pending() {
            self.open.end_import(slot);
            self.give(nodes, slot, &me);
        }
        let mine = self.slots_of(&me);
        self.open.keep_migrating(&mine);
    }

    /// Completes the slot imports whose source has given up the slot. Returns whether this node
    /// took any slot.
    ///
    /// This case arises if only the source received `CLUSTER SETSLOT NODE`. Source and target would
    /// then redirect clients to each other forever.
    ///
    /// The source might have given the slot to a third primary. This node therefore takes the slot
    /// only when both conditions hold:
    ///
    /// - No node has listed the slot in a heartbeat for a whole node timeout.
    /// - Every other primary that is not FAIL has sent a packet since the slot became unclaimed.
    pub(crate) fn take_unclaimed_imports(
        &mut self,
        nodes: &mut NodeTable,
        cx: &mut Context,
    ) -> bool {
        if self.open.importing().is_empty() || !nodes.me().is_primary() || !self.follows_gossip() {
            return false;
        }
        let (now, timeout) = (cx.now.instant, cx.config.node_timeout);
        // A slot is free if its owner no longer lists it in heartbeats, or if its owner was removed
        // from the node table.
        let is_free = |slot: &Slot| self.unclaimed.contains(*slot) || self.owner(*slot).is_none();
        let imports = self.open.importing().keys().copied();
        let free: Vec<Slot> = imports.filter(is_free).collect();
        let unclaimed_since = self.open.track_unclaimed(&free, now).iter();
        let ready: Vec<Slot> = unclaimed_since
            .filter(|(_, since)| now.since(**since) > timeout && all_seen_after(nodes, **since))
            .map(|(slot, _)| *slot)
            .collect();
        let me = nodes.me().id;
        for slot in &ready {
            self.open.end_import(*slot);
            self.give(nodes, *slot, &me);
        }
        if !ready.is_empty() {
            let count = ready.len();
            cx.out.notice(Notice::ImportsClosed { count });
        }
        !ready.is_empty()
    }

    /// Asserts that the per-slot owners, the slot ranges and the counts are consistent. Skips the
    /// full scan if no slot changed owner since the last call.
    pub(crate) fn check(&mut self, nodes: &NodeTable) {
        self.open.check(nodes);
        if !core::mem::take(&mut self.unchecked) {
            return;
        }
        let mut total = 0;
        for (id, count) in self.owners() {
            let slots = self.slots_of(id);
            debug_assert!(count > 0 && slots.len() == count);
            let first = slots.first().and_then(|slot| self.owner(slot));
            debug_assert_eq!(first, Some(*id));
            total += count;
        }
        debug_assert_eq!(total, self.assigned);
        let assigned = self.by_slot.iter().filter(|&&index| index != FREE);
        debug_assert_eq!(assigned.count(), self.assigned);
    }
}

/// Returns whether every other primary that is not FAIL has sent a packet after `since`.
fn all_seen_after(nodes: &NodeTable, since: Instant) -> bool {
    let me = nodes.me().id;
    let mut others = nodes.iter().filter(|peer| peer.id != me);
    others.all(|peer| {
        peer.is_replica()
            || peer.is_failed()
            || peer.handshake
            || peer.data_received.is_some_and(|at| at > since)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(letter: u8) -> NodeId {
        NodeId::parse(&[letter; 40]).unwrap()
    }

    fn slot(n: u16) -> Slot {
        Slot::new(n).unwrap()
    }

    fn alone() -> NodeTable {
        let shard = shoal_slots::ShardId::parse(&[b'a'; 40]).unwrap();
        let me = Peer::new(id(b'a'), shard, Instant::ORIGIN);
        NodeTable::new(me)
    }

    /// An owner that has no slots left is removed from the table.
    #[test]
    fn reassigning_or_unassigning_a_slot_updates_the_slot_count_of_each_owner() {
        let mut table = SlotTable::new();
        let (a, b, nodes) = (id(b'a'), id(b'b'), &mut alone());
        table.give(nodes, slot(1), &a);
        table.give(nodes, slot(2), &a);
        table.unclaimed.insert(slot(2));
        table.give(nodes, slot(2), &b);
        assert!(
            !table.unclaimed.contains(slot(2)),
            "a reassigned slot must not stay unclaimed"
        );
        assert_eq!(
            (table.count_of(&a), table.count_of(&b), table.assigned()),
            (1, 1, 2)
        );
        table.unassign(nodes, slot(1));
        assert!(!table.has_slots(&a) && table.slots_of(&a).is_empty());
        assert_eq!(table.owner_count(), 1);
        table.give(nodes, slot(9), &id(b'c'));
        table.check(nodes);
        table.unassign_all(nodes, &b);
        assert_eq!(table.assigned(), 1);
        table.check(nodes);
    }

    #[test]
    fn slot_tables_with_the_same_owners_have_the_same_hash() {
        let (a, b, nodes) = (id(b'a'), id(b'b'), &mut alone());
        let (mut one, mut other) = (SlotTable::new(), SlotTable::new());
        for n in 0..100 {
            one.give(nodes, slot(n), &a);
            other.give(nodes, slot(99 - n), &b);
        }
        assert_ne!(one.digest(), other.digest());
        for n in 0..100 {
            other.give(nodes, slot(n), &a);
        }
        assert_eq!(one.digest(), other.digest());
        one.unassign_all(nodes, &a);
        assert_eq!(one.digest(), SlotTable::new().digest());
    }

    /// `SlotTable` caches the position of node `a` in its list of slot owners. When `a` loses its
    /// last slot, `b` takes over that position. Lookups of `a` must not return the slots of `b`.
    #[test]
    fn slot_counts_stay_correct_after_a_node_loses_its_last_slot_to_another_node() {
        let mut table = SlotTable::new();
        let (a, b, nodes) = (id(b'a'), id(b'b'), &mut alone());
        table.give(nodes, slot(1), &a);
        table.cache_shard_primary(&a);
        table.give(nodes, slot(1), &b);
        assert_eq!((table.count_of(&a), table.count_of(&b)), (0, 1));
        table.give(nodes, slot(7), &a);
        assert_eq!(table.runs_of(&a), [(7, 7)]);
    }
}
