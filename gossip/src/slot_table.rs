//! Which node owns which slot: 16384 small indices, the slots of every owner in runs, and the open slots beside them.
//!
//! One rule decides about claims: a slot goes to the claimant with the greater configEpoch. It also goes to any claimant
//! if no node has it, or if its owner has stopped claiming it.
//!
//! Heartbeats are compared with all slots of an owner at once, and a rebound slot changes one index and two runs, so the
//! common case (nothing changed) costs one comparison of 2048 bytes.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use shoal_prefetch::{prefetch, prefetch_all};
use shoal_slots::{Epoch, Instant, NodeId, SLOT_COUNT, Slot, SlotSet};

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

/// The index of no owner.
const FREE: u16 = u16::MAX;

#[derive(Clone, Debug)]
struct Owner {
    id: NodeId,
    digest: u64,
    slots: Runs,
    /// Of the slots.
    held: u64,
    count: usize,
}

impl Owner {
    /// Every bit of both goes everywhere.
    const fn digest_with(&self, slot: Slot) -> u64 {
        let step = (slot.get() as u64 + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let mut bits = self.digest.wrapping_add(step);
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        bits ^ (bits >> 31)
    }
}

/// What a claim took.
pub(crate) struct Taken {
    /// How many slots were claimed.
    pub(crate) claimed: usize,
    /// How many of them changed hands.
    pub(crate) count: usize,
    /// Those that were mine.
    pub(crate) mine: SlotSet,
    /// How many were my shard's (mine, or my primary's).
    pub(crate) my_shards: usize,
    /// My shard has lost or gained one that was not marked as on that way.
    pub(crate) is_unforeseen: bool,
    /// I, or my primary.
    pub(crate) my_head: NodeId,
    /// Slots that have moved here were claimed by a node that does not know it: it has to hear a greater epoch.
    pub(crate) is_outdated: bool,
}

/// What `CLUSTER SETSLOT` does to a slot, with nodes that exist.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Change {
    Migrating(NodeId),
    Importing(NodeId),
    Stable,
    Owner { owner: NodeId, keys_here: u64 },
}

/// The slot table of this node.
#[derive(Clone, Debug)]
pub(crate) struct SlotTable {
    by_slot: Vec<u16>,
    /// Owners by index; `None` is a free place.
    owners: Vec<Option<Owner>>,
    /// The free places.
    vacant: Vec<u16>,
    index: Ids,
    /// In the order of `index`.
    places: Vec<u16>,
    /// Where the owner of this node's shard was at the last tick: every packet that we send shows its slots.
    ours: u16,
    assigned: usize,
    /// Of every slot with its owner, combined so that each can be taken out again.
    digest: u64,
    /// Slots whose owner has stopped claiming them: still its own, free for any node to claim.
    unclaimed: Box<SlotSet>,
    /// There may be unclaimed slots.
    any_unclaimed: bool,
    /// Slots on the move.
    pub(crate) open: OpenSlots,
    /// Slots have changed hands since [`Self::check`].
    unchecked: bool,
}

impl SlotTable {
    pub(crate) fn new() -> Self {
        Self {
            by_slot: vec![FREE; usize::from(SLOT_COUNT)],
            owners: Vec::new(),
            vacant: Vec::new(),
            index: Ids::default(),
            places: Vec::new(),
            ours: FREE,
            assigned: 0,
            digest: 0,
            unclaimed: Box::default(),
            any_unclaimed: false,
            open: OpenSlots::default(),
            unchecked: false,
        }
    }

    pub(crate) fn owner(&self, slot: Slot) -> Option<NodeId> {
        let index = *self.by_slot.get(slot.index())?;
        let owner = self.owners.get(usize::from(index))?.as_ref();
        owner.map(|owner| owner.id)
    }

    /// The slots of a node; the empty set for a node without.
    pub(crate) fn slots_of(&self, id: &NodeId) -> SlotSet {
        let mut set = SlotSet::new();
        self.entry(id).inspect(|owner| owner.slots.add_to(&mut set));
        set
    }

    /// The same without a copy of the bitmap, which every packet would pay for.
    pub(crate) fn boxed_slots_of(&self, id: &NodeId) -> Box<SlotSet> {
        let mut set = Box::<SlotSet>::default();
        self.entry(id).inspect(|owner| owner.slots.add_to(&mut set));
        set
    }

    /// The same as the first and last slot of each run.
    pub(crate) fn runs_of(&self, id: &NodeId) -> &[(u16, u16)] {
        self.entry(id).map_or(&[], |owner| owner.slots.as_slice())
    }

    pub(crate) fn count_of(&self, id: &NodeId) -> usize {
        self.entry(id).map_or(0, |owner| owner.count)
    }

    /// Whether a node has slots. It has a vote then.
    pub(crate) fn has_slots(&self, id: &NodeId) -> bool {
        self.index.find(id).is_ok()
    }

    /// The same for tables with the same owners.
    pub(crate) const fn digest(&self) -> u64 {
        self.digest
    }

    /// The same for the slots of one node.
    pub(crate) fn digest_of(&self, id: &NodeId) -> u64 {
        self.entry(id).map_or(0, |owner| owner.held)
    }

    /// How many slots have an owner.
    pub(crate) const fn assigned(&self) -> usize {
        self.assigned
    }

    pub(crate) fn is_covered(&self) -> bool {
        self.assigned == usize::from(SLOT_COUNT)
    }

    /// Slots whose owner has stopped claiming them.
    pub(crate) const fn unclaimed(&self) -> &SlotSet {
        &self.unclaimed
    }

    /// All nodes with at least one slot, and how many.
    pub(crate) fn owners(&self) -> impl Iterator<Item = (&NodeId, usize)> {
        let owners = self.index.as_slice().iter().zip(&self.places);
        owners.filter_map(|(id, &place)| {
            let owner = self.owners.get(usize::from(place))?.as_ref()?;
            Some((id, owner.count))
        })
    }

    /// How many nodes have at least one slot (`cluster_size`).
    pub(crate) fn owner_count(&self) -> usize {
        self.index.len()
    }

    /// How many votes make a majority of them.
    pub(crate) fn quorum(&self) -> usize {
        self.owner_count() / 2 + 1
    }

    /// Gives a slot to a node, whichever had it.
    pub(crate) fn give(&mut self, nodes: &mut NodeTable, slot: Slot, id: &NodeId) {
        self.give_all(nodes, [slot], id);
    }

    /// The same for several. A primary that gets its first slot may receive migrating replicas if there are replicas at all.
    pub(crate) fn give_all(
        &mut self,
        nodes: &mut NodeTable,
        slots: impl IntoIterator<Item = Slot>,
        id: &NodeId,
    ) {
        let is_first = !self.has_slots(id);
        let mut place = None;
        for slot in slots {
            if self.owner(slot) != Some(*id) {
                self.unassign(nodes, slot);
                let place = *place.get_or_insert_with(|| self.place_of(id));
                self.assign(slot, place);
            }
        }
        if place.is_none() {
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

    /// Gives a slot that is free to the owner at this place.
    fn assign(&mut self, slot: Slot, place: u16) {
        let Some(Some(owner)) = self.owners.get_mut(usize::from(place)) else {
            return;
        };
        owner.slots.insert(slot);
        owner.count += 1;
        let mark = owner.digest_with(slot);
        owner.held ^= mark;
        self.digest ^= mark;
        self.assigned += 1;
        if let Some(entry) = self.by_slot.get_mut(slot.index()) {
            *entry = place;
        }
    }

    /// Takes a slot from its owner.
    pub(crate) fn unassign(&mut self, nodes: &mut NodeTable, slot: Slot) {
        self.unchecked = true;
        self.unclaimed.remove(slot);
        self.open.changed_hands(slot);
        let Some(entry) = self.by_slot.get_mut(slot.index()) else {
            return;
        };
        let place = core::mem::replace(entry, FREE);
        let Some(spot) = self.owners.get_mut(usize::from(place)) else {
            return;
        };
        let Some(owner) = spot else { return };
        owner.slots.remove(slot);
        owner.count -= 1;
        let mark = owner.digest_with(slot);
        owner.held ^= mark;
        self.digest ^= mark;
        self.assigned -= 1;
        nodes.note_slots(&owner.id, owner.count > 0);
        if owner.count == 0 {
            let at = self.index.find(&owner.id);
            *spot = None;
            self.vacant.push(place);
            if let Ok(at) = at {
                self.index.remove(at);
                self.places.remove(at);
            }
        }
    }

    /// Takes all slots from a node.
    pub(crate) fn unassign_all(&mut self, nodes: &mut NodeTable, id: &NodeId) {
        for slot in &self.slots_of(id) {
            self.unassign(nodes, slot);
        }
    }

    /// See [`crate::prefetch`].
    pub(crate) fn prefetch(&self, id: &NodeId, depth: Depth) {
        match depth {
            Depth::Bucket => self.index.prefetch_bucket(id),
            Depth::Ids => prefetch(
                self.places
                    .as_ptr()
                    .wrapping_add(self.index.prefetch_ids(id)),
            ),
            Depth::Rows => self.spot(id).into_iter().for_each(prefetch_all),
            Depth::Heap => {}
        }
    }

    /// See [`crate::prefetch`].
    pub(crate) fn prefetch_ours(&self) {
        let ours = self.owners.get(usize::from(self.ours));
        ours.into_iter().for_each(prefetch_all);
    }

    /// Remembers where the primary of our shard is, so that its slots are found without a search.
    pub(crate) fn note_ours(&mut self, primary: &NodeId) {
        if self.ours(primary).is_none() {
            self.ours = self.find(primary).unwrap_or(FREE);
        }
    }

    fn ours(&self, id: &NodeId) -> Option<&Owner> {
        let ours = self.owners.get(usize::from(self.ours))?.as_ref();
        ours.filter(|owner| same(&owner.id, id))
    }

    fn entry(&self, id: &NodeId) -> Option<&Owner> {
        self.ours(id).or_else(|| self.spot(id)?.as_ref())
    }

    fn find(&self, id: &NodeId) -> Option<u16> {
        self.places.get(self.index.find(id).ok()?).copied()
    }

    fn spot(&self, id: &NodeId) -> Option<&Option<Owner>> {
        self.owners.get(usize::from(self.find(id)?))
    }

    /// The index of a node that is about to own a slot. There are at most 16384 owners at a time, one per
    /// slot, so places never run out.
    fn place_of(&mut self, id: &NodeId) -> u16 {
        let at = match self.index.find(id) {
            Ok(at) => return self.places.get(at).copied().unwrap_or(FREE),
            Err(at) => at,
        };
        let place = self.vacant.pop().map_or(self.owners.len(), usize::from);
        let owner = Owner {
            id: *id,
            digest: last_seen::digest(id),
            slots: Runs::default(),
            held: 0,
            count: 0,
        };
        match self.owners.get_mut(place) {
            Some(spot) => *spot = Some(owner),
            None => self.owners.push(Some(owner)),
        }
        let place = u16::try_from(place).unwrap_or(FREE);
        self.index.insert(at, *id);
        self.places.insert(at, place);
        place
    }

    /// Whether a heartbeat shows the slots that its sender, or the primary of that, has here. Then the owner claims again what
    /// it had stopped claiming.
    pub(crate) fn confirm(&mut self, nodes: &NodeTable, header: &Header) -> bool {
        let Some(peer) = nodes.get(&header.sender) else {
            return true;
        };
        self.open.note_admission(&peer.id, &header.slots);
        let owner = peer.head();
        if self.slots_of(&owner) != *header.slots {
            return false;
        }
        if self.any_unclaimed && peer.is_primary() && self.has_slots(&owner) {
            self.unclaimed.subtract(&header.slots);
            self.any_unclaimed = !self.unclaimed.is_empty();
        }
        true
    }

    /// Applies a claim: `claimant` says, with this configEpoch, that exactly these slots are its own.
    pub(crate) fn take_claim(
        &mut self,
        nodes: &mut NodeTable,
        cx: &Context,
        claimant: &NodeId,
        epoch: Epoch,
        claimed: &SlotSet,
    ) -> Taken {
        let me = nodes.me().id;
        let my_head = nodes.me().head();
        let held = self.slots_of(claimant);
        self.unclaimed.subtract(&held.intersection(claimed));
        let dropped = held.difference(claimed);
        self.unclaimed.union_with(&dropped);
        self.any_unclaimed |= !dropped.is_empty();
        let mut taken = Taken {
            claimed: claimed.len(),
            count: 0,
            mine: SlotSet::new(),
            my_shards: 0,
            is_unforeseen: false,
            my_head,
            is_outdated: false,
        };
        for slot in &claimed.difference(&held) {
            let owner = self.owner(slot);
            if !self.may_take(nodes, slot, owner, epoch) {
                continue;
            }
            if owner == Some(me) && self.open.is_old_claim(cx, slot, claimant) {
                taken.is_outdated = true;
                continue;
            }
            if owner == Some(me) {
                taken.mine.insert(slot);
            }
            taken.my_shards += usize::from(owner == Some(my_head));
            taken.is_unforeseen |= match *claimant == my_head {
                true => !self.open.has_mark(slot),
                false => {
                    owner == Some(my_head) && self.open.migrating().get(&slot) != Some(claimant)
                }
            };
            taken.count += 1;
            self.give(nodes, slot, claimant);
            self.open.follow_owner(nodes, slot, claimant);
            // It has lost its last slot.
            if let Some(owner) = owner.filter(|owner| !self.has_slots(owner)) {
                self.open.replace(nodes, &owner, claimant);
            }
        }
        taken
    }

    fn may_take(&self, nodes: &NodeTable, slot: Slot, owner: Option<NodeId>, epoch: Epoch) -> bool {
        let Some(owner) = owner else { return true };
        let theirs = nodes.get(&owner).map(|peer| peer.config_epoch);
        theirs.unwrap_or_default() < epoch || self.unclaimed.contains(slot)
    }

    /// The sender claims a slot that here belongs to a node with a greater configEpoch: it missed
    /// something. What it should know about the first such owner; it will claim again if there is more.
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

    /// What `CLUSTER SETSLOT` would change.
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
        // The other side of a slot move: a known primary.
        let partner = |node: &str, unknown: fn(String) -> SetSlotError| {
            let peer = node.parse().ok().and_then(|id| nodes.get(&id));
            let peer = peer.ok_or_else(|| unknown(node.into()))?;
            match peer.is_replica() {
                true => Err(SetSlotError::TargetIsReplica),
                false => Ok(peer.id),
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

    /// Whether these slots could be taken from their owner as a whole.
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

    /// This replica has become the primary: it finishes what its primary was about to do.
    pub(crate) fn take_promised(&mut self, nodes: &mut NodeTable) {
        let me = nodes.me().id;
        for slot in self.open.take_promised() {
            self.open.end_import(slot);
            self.give(nodes, slot, &me);
        }
        let mine = self.slots_of(&me);
        self.open.keep_migrating(&mine);
    }

    /// Takes slots that we import and that are free, when all nodes that could have got them instead have had the time to
    /// say so. Without it each end would send clients to the other for ever. Whether there were any.
    pub(crate) fn take_released(&mut self, nodes: &mut NodeTable, cx: &mut Context) -> bool {
        if self.open.importing().is_empty() || !nodes.me().is_primary() {
            return false;
        }
        let (now, patience) = (cx.now.instant, cx.config.node_timeout);
        // Given up by their owner, or lost with it.
        let is_free = |slot: &Slot| self.unclaimed.contains(*slot) || self.owner(*slot).is_none();
        let imports = self.open.importing().keys().copied();
        let free: Vec<Slot> = imports.filter(is_free).collect();
        let released = self.open.note_free(&free, now).iter();
        let ready: Vec<Slot> = released
            .filter(|(_, since)| now.since(**since) > patience && all_spoke_after(nodes, **since))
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

    /// The indices, the bitmaps and the counts say the same; owners are primaries. Looked at when something has changed.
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
        let assigned = self.by_slot.iter().filter(|&&place| place != FREE);
        debug_assert_eq!(assigned.count(), self.assigned);
    }
}

/// Whether every other primary was heard after this time. Those that have failed cannot claim anything.
fn all_spoke_after(nodes: &NodeTable, since: Instant) -> bool {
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

    #[test]
    fn a_slot_has_one_owner_and_an_empty_owner_vanishes() {
        let mut table = SlotTable::new();
        let (a, b, nodes) = (id(b'a'), id(b'b'), &mut alone());
        table.give(nodes, slot(1), &a);
        table.give(nodes, slot(2), &a);
        table.unclaimed.insert(slot(2));
        table.give(nodes, slot(2), &b);
        assert!(!table.unclaimed.contains(slot(2)), "a new owner claims it");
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
    fn tables_with_the_same_owners_have_the_same_digest() {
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

    #[test]
    fn another_owner_in_the_place_of_ours_is_not_taken_for_it() {
        let mut table = SlotTable::new();
        let (a, b, nodes) = (id(b'a'), id(b'b'), &mut alone());
        table.give(nodes, slot(1), &a);
        table.note_ours(&a);
        table.give(nodes, slot(1), &b);
        assert_eq!((table.count_of(&a), table.count_of(&b)), (0, 1));
        table.give(nodes, slot(7), &a);
        assert_eq!(table.runs_of(&a), [(7, 7)]);
    }
}
