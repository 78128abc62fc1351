//! The state of the record that a request aims for, and the next step toward it.
//!
//! Proposals have no replies. A request instead compares each committed record with its goal, which
//! also makes it idempotent.

use alloc::boxed::Box;
use alloc::vec::Vec;

use shoal_gossip::{Gossip, ImportError, SlotsError};
use shoal_record::{Agreement, Change, Phase, Record};
use shoal_slots::{NodeId, Slot, SlotSet, SyncOptions};

use super::founding;
use super::request::RequestError;
use super::sync::SyncTracker;
use super::sync_commands::ClusterOption;
use super::voter_changes::{add_voter, enable, found, remove_voter};
use crate::input::CommandError;

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Goal {
    /// The nodes are voters. Founds a record if there is none.
    AddVoters {
        nodes: Vec<NodeId>,
        /// The nonce in the ID of the record that this request founds.
        nonce: u64,
    },
    /// The node is not a voter. Disables the record if the node is the last one.
    RemoveVoter(NodeId),
    /// The record is no longer being enabled.
    Abort,
    /// This node owns the previously unassigned slots.
    Assign(Box<SlotSet>),
    /// The slots have no owner.
    Unassign(Box<SlotSet>),
    /// The primary owns the slot.
    SetOwner(Slot, NodeId),
    /// This node owns the slots that it has imported from the primary. The primary must not have been
    /// fenced after the given version of the record, if any.
    Import(Box<SlotSet>, NodeId, Option<u64>),
    /// This node's entry has this nonce, so no earlier proposal can take its slots.
    Fence(u64),
    /// This replica has replaced the primary.
    Promote(NodeId),
    /// This node is the serving primary of its shard, whether or not it was in the sync set.
    PromoteUnclean,
    /// This change has promoted the newest copy. The goal is withdrawn when the vacancy ends.
    PromoteNewest(Change),
    /// This node's entry no longer has this version, because of this change or another.
    Sync { version: u64, change: Change },
    /// The cluster-wide option has this value.
    SetOption(ClusterOption),
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Step {
    Done,
    /// Another node must act first.
    Wait,
    /// These nodes must report their status.
    Probe(Vec<NodeId>),
    Found(Box<Record>),
    Propose(Change),
}

pub(super) type StepResult = Result<Step, RequestError>;

impl Goal {
    pub(super) const fn is_promotion(&self) -> bool {
        matches!(
            self,
            Self::Promote(_) | Self::PromoteUnclean | Self::PromoteNewest(_)
        )
    }

    /// Returns whether this goal gives this node a new primary epoch.
    pub(super) const fn starts_epoch(&self) -> bool {
        match self {
            Self::Sync { change, .. } => matches!(change, Change::PromoteMember { .. }),
            _ => self.is_promotion(),
        }
    }

    /// Returns whether a shard may be unavailable until this goal is reached, so that writes of
    /// registers must wait.
    pub(super) const fn precedes_writes(&self) -> bool {
        self.is_promotion() || matches!(self, Self::Sync { .. } | Self::Fence(_))
    }

    /// Returns whether the requester deletes data after a failure. The failure can then be reported
    /// only when no proposal of the request can apply any longer.
    pub(super) const fn needs_certain_outcome(&self) -> bool {
        matches!(self, Self::Import(..))
    }

    /// Returns whether success must be confirmed by a commit. The committed record may satisfy the
    /// goal while an earlier request, which has timed out, is about to change the voters or
    /// the options.
    pub(super) const fn needs_commit(&self) -> bool {
        matches!(
            self,
            Self::AddVoters { .. } | Self::RemoveVoter(_) | Self::SetOption(_)
        )
    }

    /// Returns the error for a request that has not reached this goal in time.
    pub(super) fn timeout_error(&self, gossip: &Gossip) -> RequestError {
        match self {
            Self::SetOwner(slot, to) if !may_set_owner(gossip, *slot, to) => {
                RequestError::NewOwnerFirst(*to)
            }
            Self::AddVoters { .. } if gossip.authority().voters().is_none() => {
                RequestError::MemberNotReady
            }
            _ => RequestError::TimedOut,
        }
    }

    pub(super) fn next_step(
        &self,
        gossip: &Gossip,
        agreement: &Agreement,
        sync: &SyncTracker,
    ) -> StepResult {
        let record = agreement.record().map(|record| &**record);
        let is_enabling = record.is_some_and(|record| record.phase() == Phase::Enabling);
        match (self, record) {
            (Self::Abort, _) if is_enabling => Ok(Step::Propose(Change::Disable)),
            (Self::Abort, _) | (Self::RemoveVoter(_), None) => Ok(Step::Done),
            (Self::AddVoters { nodes, nonce }, None) => {
                found(gossip, agreement, nodes, *nonce, sync.seed)
            }
            (Self::AddVoters { nonce, .. }, Some(record))
                if is_enabling && record.id().nonce == *nonce =>
            {
                Ok(enable(agreement, record))
            }
            _ if is_enabling => Ok(Step::Wait),
            // This node may have learned of the commit only from the final, disabled record.
            (Self::Assign(slots) | Self::Import(slots, ..), None)
                if slots.is_subset(&gossip.slots_of(&gossip.my_id())) =>
            {
                Ok(Step::Done)
            }
            (_, Some(record)) if agreement.is_bound() => {
                self.change(gossip, agreement, record, sync)
            }
            _ => Err(RequestError::ModeEnded),
        }
    }

    /// Returns the next step while `record` is enabled.
    fn change(
        &self,
        gossip: &Gossip,
        agreement: &Agreement,
        record: &Record,
        sync: &SyncTracker,
    ) -> StepResult {
        let (me, shard) = (gossip.my_id(), gossip.my_shard());
        let mine = record.shards().get(&me);
        let owns = |slots: &SlotSet| mine.is_some_and(|mine| slots.is_subset(&mine.slots));
        Ok(Step::Propose(match self {
            Self::Abort => return Ok(Step::Done),
            Self::AddVoters { nodes, .. } => return add_voter(gossip, agreement, record, nodes),
            Self::RemoveVoter(node) => return remove_voter(gossip, agreement, record, *node),
            Self::Assign(slots) | Self::Import(slots, ..) if owns(slots) => return Ok(Step::Done),
            Self::Assign(_) | Self::Import(..) if gossip.myself().is_replica() => {
                return Err(CommandError::from(SlotsError::OnReplica).into());
            }
            Self::Assign(slots) => {
                if let Some(slot) = slots.iter().find(|slot| gossip.slot_owner(*slot).is_some()) {
                    return Err(CommandError::from(SlotsError::Busy(slot)).into());
                }
                sync.receive(record, None, (me, shard), slots.clone())
            }
            Self::Unassign(slots) => {
                let mut shards = record.shards().iter();
                let Some((from, shard)) = shards.find(|(_, it)| it.slots.intersects(slots)) else {
                    return Ok(Step::Done);
                };
                let slots = Box::new(shard.slots.intersection(slots));
                Change::Unassign { from: *from, slots }
            }
            Self::SetOwner(slot, to) => return Ok(set_owner(gossip, record, *slot, *to)),
            Self::Import(slots, from, since) => {
                if let Some(slot) = slots.difference(&gossip.slots_of(from)).first() {
                    return Err(CommandError::from(ImportError::NotOfSource(slot)).into());
                }
                let source = record.sync_entry(from).zip(*since);
                if source.is_some_and(|(source, since)| source.fenced_version > since) {
                    return Err(RequestError::SourceFenced);
                }
                // The set that committed the keys is gone if this node has since lost its last slot.
                if sync.is_unregistered() {
                    return Ok(Step::Wait);
                }
                sync.receive(record, Some(*from), (me, shard), slots.clone())
            }
            Self::Fence(nonce) if mine.is_none_or(|it| it.fence == *nonce) => {
                return Ok(Step::Done);
            }
            Self::Fence(nonce) => Change::Fence {
                primary: me,
                nonce: *nonce,
            },
            Self::Promote(from) => {
                if gossip.myself().primary != Some(*from) || !record.shards().contains_key(from) {
                    return Ok(Step::Done);
                }
                let (from, to) = (*from, me);
                match sync.incarnation {
                    _ if sync.members().is_none() => Change::Promote { from, to },
                    Some(incarnation) if sync.is_member(gossip) => Change::PromoteMember {
                        from,
                        to,
                        incarnation,
                    },
                    _ => return Ok(Step::Done),
                }
            }
            Self::PromoteNewest(change) => change.clone(),
            Self::PromoteUnclean => return promote_unclean(gossip, record, sync),
            Self::Sync { version, change } if mine.is_some_and(|it| it.version == *version) => {
                change.clone()
            }
            Self::Sync { .. } => return Ok(Step::Done),
            Self::SetOption(option) => return set_option(gossip, record, *option),
        }))
    }
}

fn promote_unclean(gossip: &Gossip, record: &Record, sync: &SyncTracker) -> StepResult {
    let me = gossip.myself();
    let (from, to) = (me.primary.unwrap_or(me.id), me.id);
    let entry = record.sync_entry(&from).ok_or(RequestError::SyncIsOff)?;
    let incarnation = sync.incarnation.ok_or(RequestError::Loading)?;
    Ok(
        if from == to && !entry.is_vacant && !sync.excludes(gossip) {
            Step::Done
        } else if sync.is_member(gossip) {
            // A member loses nothing, so the other members stay electable.
            Step::Propose(Change::PromoteMember {
                from,
                to,
                incarnation,
            })
        } else {
            Step::Propose(Change::PromoteUnclean {
                from,
                to,
                incarnation,
            })
        },
    )
}

fn set_option(gossip: &Gossip, record: &Record, option: ClusterOption) -> StepResult {
    let (old, new) = (
        record.sync_options(),
        option.applied_to(record.sync_options()),
    );
    if new == old {
        return Ok(Step::Done);
    }
    if old == SyncOptions::default() {
        founding::check_sync_support(gossip)?;
    }
    if old.read_lease_ms == 0 && new.read_lease_ms > 0 {
        founding::check_lease_support(gossip)?;
    }
    if new.mode.is_on()
        && !old.mode.is_on()
        && let Some(slot) = founding::open_slot(gossip)
    {
        return Err(RequestError::OpenSlot(slot));
    }
    Ok(Step::Propose(Change::SetSyncOptions(new)))
}

/// Returns whether this node may propose that `to` owns `slot`. If not, it waits for `to` to do so.
///
/// - Only the old owner has checked that the slot has no keys left, and only the new owner accepts
///   the loss of such keys.
/// - A node without slots may have become a replica by now. The slot would make it a primary again,
///   with the data of another shard.
fn may_set_owner(gossip: &Gossip, slot: Slot, to: &NodeId) -> bool {
    let me = gossip.myself();
    if *to == me.id {
        return me.is_primary();
    }
    gossip.slot_count_of(to) > 0 && gossip.slot_owner(slot).is_none_or(|owner| owner == me.id)
}

fn set_owner(gossip: &Gossip, record: &Record, slot: Slot, to: NodeId) -> Step {
    let from = gossip.slot_owner(slot);
    if from == Some(to) {
        return Step::Done;
    }
    if !may_set_owner(gossip, slot, &to) {
        return Step::Wait;
    }
    let entry = record.shards().get(&to);
    let shard = entry.map_or(gossip.my_shard(), |shard| shard.id);
    let slots = Box::new([slot].into_iter().collect());
    Step::Propose(match from {
        None => Change::Assign { to, shard, slots },
        Some(from) => Change::Move {
            from,
            to,
            shard,
            slots,
        },
    })
}
