//! Changes to the record, and the conditions under which they apply.

use alloc::boxed::Box;

use shoal_slots::{Epoch, NodeId, ShardId, SlotSet};

use crate::record::{Phase, Record, Shard, Token};

/// A part of the record that has its own version.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Key {
    /// The voters and the phase.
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
    /// Makes the record final.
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
    /// Replaces the primary of a shard, and assigns a new epoch.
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
}

impl Change {
    /// Returns the key whose version decides a proposal of this change. Applying the change raises
    /// that version, and any other rise invalidates the proposal.
    #[must_use]
    pub const fn key(&self) -> Key {
        match self {
            Self::Enable | Self::Disable | Self::AddVoter(..) | Self::RemoveVoter(_) => Key::Voters,
            Self::Assign { to: node, .. }
            | Self::Unassign { from: node, .. }
            | Self::Move { from: node, .. }
            | Self::Promote { from: node, .. }
            | Self::Fence { primary: node, .. } => Key::Shard(*node),
            Self::Touch(key) => *key,
        }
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
            || matches!(proposal.change, Change::Move { to, .. } if has_changed(Key::Shard(to)))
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
            Change::Enable => self.set_phase(Phase::Enabled),
            Change::Disable => self.set_phase(Phase::Disabled),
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
            Change::Promote { from, to } => {
                if let Some(shard) = self.shards.remove(from) {
                    self.give(*to, shard.id, &shard.slots, epoch);
                }
            }
            Change::Fence { primary, nonce } => {
                if let Some(shard) = self.shards.get_mut(primary) {
                    shard.fence = *nonce;
                }
            }
            Change::Touch(_) => {}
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
        match change {
            Change::Enable => self.phase == Phase::Enabling,
            Change::Disable | Change::Touch(_) => self.is_active(),
            _ if self.phase != Phase::Enabled => false,
            Change::AddVoter(node, _) => {
                !self.voters.contains_key(node) && self.voters.len() < Self::MAX_VOTERS
            }
            Change::RemoveVoter(node) => {
                self.voters.contains_key(node) && self.leader != Some(*node)
            }
            Change::Assign { slots, .. } => {
                let mut shards = self.shards.values();
                !slots.is_empty() && !shards.any(|shard| shard.slots.intersects(slots))
            }
            Change::Unassign { from, slots } => owns(from, slots),
            Change::Move {
                from, to, slots, ..
            } => from != to && owns(from, slots),
            Change::Promote { from, to } => {
                self.shards.contains_key(from) && !self.shards.contains_key(to)
            }
            Change::Fence { primary, .. } => self.shards.contains_key(primary),
        }
    }

    fn set_phase(&mut self, phase: Phase) {
        self.phase = phase;
        self.members.clear();
    }

    fn give(&mut self, primary: NodeId, id: ShardId, slots: &SlotSet, epoch: Epoch) {
        let empty = || Shard::new(id, epoch, SlotSet::new());
        let shard = self.shards.entry(primary).or_insert_with(empty);
        shard.slots.union_with(slots);
        shard.epoch = epoch;
        shard.version = self.stamp.version;
        self.epoch = epoch;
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
