//! Changes to the record, and the conditions under which they apply.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;

use shoal_slots::{Epoch, Incarnation, NodeId, ShardId, SlotSet, SyncOptions};

use crate::record::{Phase, Record, Shard, Token};
use crate::sync::SyncEntry;

/// A part of the record that has its own version.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Key {
    /// The voters, the phase and the options.
    Voters,
    /// The entry of this primary, or its absence.
    Shard(NodeId),
}

/// A change to the record. A change whose requirements do not hold has no effect.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Change {
    /// Gives the record authority over the slots. Every member must have accepted the record.
    Enable,
    /// Makes the record final. Synchronous replication must be off, and no register may remain.
    Disable,
    /// Adds a voter.
    AddVoter(NodeId, Token),
    /// Removes a voter other than the leader.
    RemoveVoter(NodeId),
    /// Gives unassigned slots and a new epoch to a primary.
    Assign {
        /// The primary.
        to: NodeId,
        /// The primary's shard.
        shard: ShardId,
        /// The slots.
        slots: Box<SlotSet>,
    },
    /// Leaves slots without an owner.
    Unassign {
        /// The owner of all the slots.
        from: NodeId,
        /// The slots.
        slots: Box<SlotSet>,
    },
    /// Gives slots of one primary, and a new epoch, to another primary.
    Move {
        /// The owner of all the slots.
        from: NodeId,
        /// The new owner.
        to: NodeId,
        /// The new owner's shard.
        shard: ShardId,
        /// The slots.
        slots: Box<SlotSet>,
    },
    /// Replaces the primary of a shard whose sync set is absent or empty, and assigns a new epoch.
    Promote {
        /// The current primary.
        from: NodeId,
        /// The new primary, which must own no slots.
        to: NodeId,
    },
    /// Invalidates every undecided proposal that involves a primary, whichever node made it.
    Fence {
        /// The primary, which must own slots.
        primary: NodeId,
        /// A random number that is stored in [`Shard::fence`], so that the proposer can recognize
        /// the change.
        nonce: u64,
    },
    /// Changes only the version of a key, which decides every earlier proposal with that key.
    Touch(Key),
    /// Replaces the options of synchronous replication. Turning it on gives every shard an empty
    /// sync set.
    SetSyncOptions(SyncOptions),
    /// Replaces the sync set of a shard. Only its primary may propose this, and only once no read
    /// lease longer than the current option can be in use.
    SetSyncSet {
        /// The primary, which must not have resigned.
        primary: NodeId,
        /// The new members, including the primary.
        members: BTreeMap<NodeId, Incarnation>,
    },
    /// Reports that a primary cannot serve, so that the members of its sync set hold an election.
    Resign(NodeId),
    /// Makes a member of the sync set the primary, and assigns a new epoch.
    PromoteMember {
        /// The current primary.
        from: NodeId,
        /// The new primary: `from` itself after a restart, or a node that owns no slots.
        to: NodeId,
        /// The incarnation of `to`, which must be the one in the sync set.
        incarnation: Incarnation,
    },
    /// Makes any node the primary and the only member of the sync set. Committed data may be lost.
    PromoteUnclean {
        /// The current primary.
        from: NodeId,
        /// The new primary: `from` itself, or a node that owns no slots.
        to: NodeId,
        /// The incarnation of `to`.
        incarnation: Incarnation,
    },
    /// Like [`Change::Assign`] or [`Change::Move`] for a primary without slots, whose entry starts
    /// with a sync set.
    CreateShard {
        /// The owner of all the slots, or `None` if they are unassigned.
        from: Option<NodeId>,
        /// The new owner, which must own no slots.
        to: NodeId,
        /// The new owner's shard.
        shard: ShardId,
        /// The slots.
        slots: Box<SlotSet>,
        /// The sync set, which must include the new owner unless it is empty.
        members: BTreeMap<NodeId, Incarnation>,
    },
}

impl Change {
    /// Returns the key whose version decides a proposal of this change. Applying the change raises
    /// that version, and any other rise invalidates the proposal.
    #[must_use]
    pub const fn key(&self) -> Key {
        match self {
            Self::Enable
            | Self::Disable
            | Self::AddVoter(..)
            | Self::RemoveVoter(_)
            | Self::SetSyncOptions(_) => Key::Voters,
            Self::Assign { to: node, .. }
            | Self::Unassign { from: node, .. }
            | Self::Move { from: node, .. }
            | Self::Promote { from: node, .. }
            | Self::Fence { primary: node, .. }
            | Self::SetSyncSet { primary: node, .. }
            | Self::Resign(node)
            | Self::PromoteMember { from: node, .. }
            | Self::PromoteUnclean { from: node, .. }
            | Self::CreateShard {
                from: Some(node), ..
            }
            | Self::CreateShard { to: node, .. } => Key::Shard(*node),
            Self::Touch(key) => *key,
        }
    }

    /// Returns whether only a release with synchronous replication can decode this change.
    pub(crate) const fn is_about_sync(&self) -> bool {
        matches!(
            self,
            Self::SetSyncOptions(_)
                | Self::SetSyncSet { .. }
                | Self::Resign(_)
                | Self::PromoteMember { .. }
                | Self::PromoteUnclean { .. }
                | Self::CreateShard { .. }
        )
    }

    pub(crate) const fn changes_voters(&self) -> bool {
        matches!(self, Self::AddVoter(..) | Self::RemoveVoter(_))
    }
}

/// A compare-and-set: a change that applies only if the keys that it involves have not changed
/// since version `base`. A proposal therefore applies at most once, however often it is delivered.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct Proposal {
    /// The version of the proposer's committed record.
    pub base: u64,
    /// The greatest epoch that the proposer has seen. A new epoch is greater than this one.
    pub epoch: Epoch,
    /// The change.
    pub change: Change,
}

impl Record {
    /// Returns the version of the record in which `key` last changed.
    #[must_use]
    pub fn version_of(&self, key: Key) -> u64 {
        match key {
            Key::Voters => self.voters_version,
            Key::Shard(primary) => self
                .shards
                .get(&primary)
                .map_or(self.absent_version, |shard| shard.version),
        }
    }

    /// Returns whether `proposal` can never apply to this record or a later one.
    pub(crate) fn invalidates(&self, proposal: &Proposal) -> bool {
        let has_changed = |key| self.version_of(key) > proposal.base;
        has_changed(proposal.change.key())
            || matches!(
                proposal.change,
                Change::Move { to, .. } | Change::CreateShard { to, .. } if has_changed(Key::Shard(to))
            )
    }

    /// Applies `proposal` to a copy that already has its new stamp. Returns whether it applied.
    pub(crate) fn apply(&mut self, proposal: &Proposal) -> bool {
        if proposal.base >= self.stamp.version || !self.allows(&proposal.change) {
            return false;
        }
        if self.invalidates(proposal) {
            return false;
        }
        let Some(epoch) = self.epoch.max(proposal.epoch).next() else {
            return false;
        };
        match &proposal.change {
            Change::Enable => {
                self.set_phase(Phase::Enabled);
                self.update_sync_entries(epoch);
            }
            // The members and the options stay, so that the next attempt can succeed this one.
            Change::Disable if self.is_unfinished_successor() => self.phase = Phase::Disabled,
            Change::Disable => {
                self.set_phase(Phase::Disabled);
                // Every release must be able to decode the final record.
                self.sync_options = SyncOptions::default();
            }
            Change::AddVoter(node, token) => drop(self.voters.insert(*node, *token)),
            Change::RemoveVoter(node) => drop(self.voters.remove(node)),
            Change::Assign { to, shard, slots } => self.give(*to, *shard, slots, epoch),
            Change::Unassign { from, slots } => self.take(from, slots),
            Change::Move {
                from,
                to,
                shard,
                slots,
            } => {
                self.take(from, slots);
                self.give(*to, *shard, slots, epoch);
            }
            Change::Promote { from, to } | Change::PromoteMember { from, to, .. } => {
                self.promote(from, *to, epoch);
            }
            Change::Fence { primary, nonce } => {
                if let Some(shard) = self.shards.get_mut(primary) {
                    shard.fence = *nonce;
                    if let Some(sync) = &mut shard.sync {
                        sync.fenced_version = self.stamp.version;
                    }
                }
            }
            Change::Touch(_) => {}
            Change::SetSyncOptions(options) => self.set_sync_options(*options, epoch),
            Change::SetSyncSet { primary, members } => {
                let lease = self.sync_options.read_lease_ms;
                if let Some(sync) = self.sync_entry_mut(primary) {
                    (sync.members, sync.longest_lease_ms) = (members.clone(), lease);
                }
            }
            Change::Resign(primary) => {
                if let Some(sync) = self.sync_entry_mut(primary) {
                    sync.is_vacant = true;
                }
            }
            Change::PromoteUnclean {
                from,
                to,
                incarnation,
            } => {
                self.promote(from, *to, epoch);
                self.set_members(to, BTreeMap::from([(*to, *incarnation)]));
            }
            Change::CreateShard {
                from,
                to,
                shard,
                slots,
                members,
            } => {
                from.iter().for_each(|from| self.take(from, slots));
                self.give(*to, *shard, slots, epoch);
                self.set_members(to, members.clone());
            }
        }
        // This also limits a copy to one change of the voters (rule V4), because the new version
        // invalidates every other proposal that involves them.
        self.touch(proposal.change.key());
        true
    }

    fn allows(&self, change: &Change) -> bool {
        let owns = |primary: &NodeId, slots: &SlotSet| {
            let shard = self.shards.get(primary);
            !slots.is_empty() && shard.is_some_and(|shard| slots.is_subset(&shard.slots))
        };
        let are_unassigned = |slots: &SlotSet| {
            let mut shards = self.shards.values();
            !slots.is_empty() && !shards.any(|shard| shard.slots.intersects(slots))
        };
        let may_replace = |from: &NodeId, to: &NodeId| from == to || !self.shards.contains_key(to);
        match change {
            Change::Enable => self.phase == Phase::Enabling,
            Change::Disable if self.has_sync_sets() || self.uses_registers() => false,
            Change::Disable | Change::Touch(_) => self.is_active(),
            _ if self.phase != Phase::Enabled => false,
            Change::AddVoter(node, _) => {
                !self.voters.contains_key(node) && self.voters.len() < Self::MAX_VOTERS
            }
            Change::RemoveVoter(node) => {
                self.voters.contains_key(node) && self.leader != Some(*node)
            }
            Change::Assign { slots, .. } => are_unassigned(slots),
            Change::Unassign { from, slots } => owns(from, slots),
            Change::Move {
                from, to, slots, ..
            } => from != to && owns(from, slots),
            Change::Promote { from, to } => {
                let has_members = self
                    .sync_entry(from)
                    .is_some_and(|it| !it.members.is_empty());
                self.shards.contains_key(from) && !self.shards.contains_key(to) && !has_members
            }
            Change::Fence { primary, .. } => self.shards.contains_key(primary),
            Change::SetSyncOptions(_) => true,
            Change::SetSyncSet { primary, members } => {
                let sync = self.sync_entry(primary);
                sync.is_some_and(|sync| !sync.is_vacant) && members.contains_key(primary)
            }
            Change::Resign(primary) => self.sync_entry(primary).is_some(),
            // Rule S3.
            Change::PromoteMember {
                from,
                to,
                incarnation,
            } => {
                let sync = self.sync_entry(from);
                sync.is_some_and(|sync| sync.contains(to, *incarnation)) && may_replace(from, to)
            }
            Change::PromoteUnclean { from, to, .. } => {
                self.sync_entry(from).is_some() && may_replace(from, to)
            }
            Change::CreateShard { to, members, .. }
                if !members.is_empty() && !members.contains_key(to) =>
            {
                false
            }
            Change::CreateShard {
                from, to, slots, ..
            } => {
                let are_available = match from {
                    Some(from) => owns(from, slots),
                    None => are_unassigned(slots),
                };
                self.has_sync_sets() && !self.shards.contains_key(to) && are_available
            }
        }
    }

    fn set_phase(&mut self, phase: Phase) {
        self.phase = phase;
        self.members.clear();
    }

    fn give(&mut self, primary: NodeId, id: ShardId, slots: &SlotSet, epoch: Epoch) {
        let sync = SyncEntry::new(epoch, self.stamp.version, self.sync_options);
        let sync = self.has_sync_sets().then_some(sync);
        let empty = || Shard {
            sync,
            ..Shard::new(id, epoch, SlotSet::new())
        };
        let shard = self.shards.entry(primary).or_insert_with(empty);
        shard.slots.union_with(slots);
        shard.epoch = epoch;
        shard.version = self.stamp.version;
        self.epoch = epoch;
    }

    fn promote(&mut self, from: &NodeId, to: NodeId, epoch: Epoch) {
        if let Some(shard) = self.shards.remove(from) {
            self.give(to, shard.id, &shard.slots, epoch);
            if let Some((old, new)) = shard.sync.zip(self.sync_entry_mut(&to)) {
                (new.members, new.longest_lease_ms) = (old.members, old.longest_lease_ms);
            }
        }
    }

    fn set_members(&mut self, primary: &NodeId, members: BTreeMap<NodeId, Incarnation>) {
        if let Some(sync) = self.sync_entry_mut(primary) {
            sync.members = members;
        }
    }

    fn take(&mut self, primary: &NodeId, slots: &SlotSet) {
        if let Some(shard) = self.shards.get_mut(primary) {
            shard.slots.subtract(slots);
            if shard.slots.is_empty() {
                self.shards.remove(primary);
            }
        }
    }

    fn touch(&mut self, key: Key) {
        let version = match key {
            Key::Voters => &mut self.voters_version,
            Key::Shard(primary) => self
                .shards
                .get_mut(&primary)
                .map_or(&mut self.absent_version, |shard| &mut shard.version),
        };
        *version = self.stamp.version;
    }
}
