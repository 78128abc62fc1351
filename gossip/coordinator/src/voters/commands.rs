//! The coordinator's methods for drivers that support voter mode.

use alloc::boxed::Box;
use alloc::vec::Vec;

use rand_core::Rng;
use shoal_gossip::{Authority, FlushSlotsError, ImportError, SetSlot, SlotsError};
use shoal_slots::{Instant, NodeId, Now, Slot, SlotSet};

use super::goal::Goal;
use super::request::{RequestError, RequestId, Submitted, VoterEvent};
use super::{REQUEST_TIMEOUT, RestoreRecordError, Voters, founding};
use crate::coordinator::Coordinator;
use crate::input::{Command, CommandError};

impl Coordinator {
    /// Lets this node take part in voter mode. Call this before any input, with the text from which
    /// the node was restored, if any. `seed` must differ in every process.
    ///
    /// From then on, the driver must:
    ///
    /// - Save nodes.conf with [`Self::text_to_save`] or [`Self::parts_to_save`].
    /// - Call [`Self::submit`] instead of [`Self::execute`].
    /// - Drain [`Self::poll_voter_event`] each time that it has drained [`Self::poll_output`].
    ///
    /// # Errors
    /// Returns an error if the stored record is damaged. The node must not start in that case.
    pub fn support_voters(
        &mut self,
        nodes_conf: Option<&str>,
        seed: u64,
    ) -> Result<(), RestoreRecordError> {
        let voters = Voters::restore(self.now, &mut self.gossip, nodes_conf, seed)?;
        self.voters = Some(Box::new(voters));
        Ok(())
    }

    /// Returns the state of voter mode, if [`Self::support_voters`] has been called.
    #[must_use]
    pub fn voters(&self) -> Option<&Voters> {
        self.voters.as_deref()
    }

    /// Returns the next event of voter mode.
    #[must_use]
    pub fn poll_voter_event(&mut self) -> Option<VoterEvent> {
        self.voters.as_mut()?.poll_event()
    }

    /// Makes `nodes` voters (`CLUSTER ADDVOTER`), and enables voter mode if it is off.
    ///
    /// # Errors
    /// Returns an error if a new voter is unknown or unreachable. To enable the mode, every member
    /// must be reachable and support it.
    pub fn add_voters(&mut self, now: Now, nodes: &[&str]) -> Result<RequestId, RequestError> {
        let gossip = &self.gossip;
        let voters = self.voters.as_mut().ok_or(RequestError::NotSupported)?;
        let nodes = nodes.iter().map(|node| gossip.expect_node(node));
        let nodes: Vec<_> = nodes
            .collect::<Result<_, _>>()
            .map_err(CommandError::from)?;
        if let Some(record) = voters.agreement.record() {
            let mut new = nodes
                .iter()
                .filter(|it| !record.voters().contains_key(&it.id));
            new.try_for_each(|peer| founding::check_member(gossip, peer))?;
        } else {
            for peer in founding::members(gossip) {
                founding::check_member(gossip, peer)?;
                voters.agreement.forget(&peer.id);
            }
        }
        let nodes = nodes.iter().map(|peer| peer.id).collect();
        let nonce = voters.rng.next_u64();
        self.request(now, Goal::AddVoters { nodes, nonce })
    }

    /// Removes a voter (`CLUSTER DELVOTER`). Removing the last voter disables voter mode.
    ///
    /// # Errors
    /// Returns an error if the node is unknown.
    pub fn remove_voter(&mut self, now: Now, node: &str) -> Result<RequestId, RequestError> {
        let peer = self.gossip.expect_node(node).map_err(CommandError::from)?;
        if let Some(voters) = &mut self.voters {
            // The removal waits for new statuses, which show that the other voters are up.
            let ids = self.gossip.authority().voters().unwrap_or_default();
            ids.iter().for_each(|voter| voters.agreement.forget(voter));
        }
        self.request(now, Goal::RemoveVoter(peer.id))
    }

    /// Leaves voter mode without the voters' agreement (`CLUSTER RESETVOTERS`).
    pub fn abandon_voters(&mut self, now: Now) {
        self.now = now;
        if let Some(voters) = &mut self.voters {
            voters.agreement.abandon();
            voters.update_gossip(now, &mut self.gossip);
        }
    }

    /// Executes a command like [`Self::execute`], but asks the voters for any change of slot owners
    /// while the cluster has voters. Also enforces that an arbiter holds no data.
    ///
    /// A pending [`Command::TakeImport`] fails only when it is certain that the slots will not move.
    /// After [`Self::abandon_voters`], that can take as long as [`Self::may_have_missed_slots`].
    ///
    /// # Errors
    /// Returns a [`RequestError`] and leaves the state unchanged.
    pub fn submit(&mut self, now: Now, command: Command<'_>) -> Result<Submitted, RequestError> {
        self.submit_until(now, command, now.instant + REQUEST_TIMEOUT)
    }

    /// Like [`Self::submit`], but proposes the change only until `deadline`.
    ///
    /// # Errors
    /// Returns a [`RequestError`] and leaves the state unchanged.
    pub fn submit_until(
        &mut self,
        now: Now,
        command: Command<'_>,
        deadline: Instant,
    ) -> Result<Submitted, RequestError> {
        self.check_arbiters(command)?;
        if self.has_voters()
            && let Some(goal) = self.goal_of(command)?
        {
            return self
                .queue(now, goal, Some(deadline))
                .map(Submitted::Pending);
        }
        Ok(Submitted::Done(self.execute(now, command)?))
    }

    /// Checks a `CLUSTER SETSLOT` without executing it. Call this before sending the command to the
    /// replicas, which apply it unchecked.
    ///
    /// # Errors
    /// Returns the error that [`Self::submit`] would return for an invalid or forbidden command.
    pub fn may_set_slot(&self, slot: Slot, action: SetSlot<'_>) -> Result<(), RequestError> {
        self.gossip
            .may_set_slot(slot, action)
            .map_err(CommandError::from)?;
        let command = Command::SetSlot { slot, action };
        self.check_arbiters(command)?;
        if self.has_voters() {
            self.goal_of(command)?;
        }
        Ok(())
    }

    /// Invalidates all proposals that would take slots from this node. Returns `None` without
    /// voters, in which case [`Self::outbid_unseen_claim`] serves the same purpose.
    ///
    /// The request has no deadline, and fails only if voter mode ends.
    pub fn fence(&mut self, now: Now) -> Option<RequestId> {
        self.now = now;
        let has_voters = self.has_voters();
        let voters = self.voters.as_mut().filter(|_| has_voters)?;
        let goal = Goal::Fence(voters.rng.next_u64());
        Some(voters.proposer.push(goal, None))
    }

    /// Returns whether an earlier proposal of this node, possibly from before a restart, may still
    /// give it slots. The driver must not delete the keys of such slots.
    #[must_use]
    pub fn may_receive_slots(&self) -> bool {
        self.voters().is_some_and(Voters::may_receive_slots)
    }

    /// Returns whether this node has [abandoned](Self::abandon_voters) its voters, and a member may
    /// still know of a commit that gives this shard slots. The shard takes such slots, so the driver
    /// must not delete the keys of an interrupted import.
    ///
    /// This lasts until every member has answered or is forgotten, and starts again after a restart.
    #[must_use]
    pub fn may_have_missed_slots(&self) -> bool {
        self.voters().is_some_and(Voters::may_have_missed_slots)
    }

    /// Returns whether only the voters can change slot owners and epochs.
    pub(crate) fn has_voters(&self) -> bool {
        *self.gossip.authority() != Authority::Gossip
    }

    pub(super) fn request(&mut self, now: Now, goal: Goal) -> Result<RequestId, RequestError> {
        self.queue(now, goal, Some(now.instant + REQUEST_TIMEOUT))
    }

    pub(super) fn queue(
        &mut self,
        now: Now,
        goal: Goal,
        deadline: Option<Instant>,
    ) -> Result<RequestId, RequestError> {
        self.now = now;
        let voters = self.voters.as_mut().ok_or(RequestError::NotSupported)?;
        if voters.proposer.is_full() {
            return Err(RequestError::Busy);
        }
        Ok(voters.proposer.push(goal, deadline))
    }

    fn check_arbiters(&self, command: Command<'_>) -> Result<(), RequestError> {
        let gossip = &self.gossip;
        let me = gossip.my_id();
        let (involves_me, other) = match command {
            Command::AddSlots(_) | Command::BeginImport { .. } | Command::TakeImport { .. } => {
                (true, None)
            }
            Command::Replicate { node, .. } => (true, Some(node)),
            Command::SetSlot { action, .. } => match action {
                SetSlot::Importing(_) => (true, None),
                SetSlot::Migrating(id) | SetSlot::Node { id, .. } => (id == me.as_str(), Some(id)),
                SetSlot::Stable => (false, None),
            },
            _ => (false, None),
        };
        if involves_me && gossip.config().arbiter {
            return Err(RequestError::IsArbiter(me));
        }
        match other.and_then(|id| gossip.find(id)) {
            Some(peer) if peer.arbiter => Err(RequestError::IsArbiter(peer.id)),
            _ => Ok(()),
        }
    }

    /// Validates a command in voter mode. Returns `None` if it does not concern the record.
    fn goal_of(&self, command: Command<'_>) -> Result<Option<Goal>, RequestError> {
        let gossip = &self.gossip;
        let invalid = |error: CommandError| Err(error.into());
        let has_sync_sets = self.sync_view().is_some_and(|view| view.shard.is_some());
        Ok(Some(match command {
            Command::Failover(_)
                if gossip.myself().is_replica()
                    && self.sync().is_some_and(|it| it.excludes(gossip)) =>
            {
                return Err(RequestError::NotInSyncSet);
            }
            Command::SetSlot {
                action: SetSlot::Migrating(_) | SetSlot::Importing(_),
                ..
            } if has_sync_sets => {
                return Err(RequestError::KeyByKeyMigration);
            }
            Command::BumpEpoch | Command::SetConfigEpoch(_) => {
                return Err(RequestError::EpochIsAssigned);
            }
            Command::Forget(node) => {
                let others = gossip.find(node).filter(|peer| peer.id != gossip.my_id());
                return others.map_or(Ok(None), |peer| self.check_forget(peer.id).map(|()| None));
            }
            Command::Replicate { .. } | Command::Reset { hard: false, .. }
                if self.may_receive_slots() =>
            {
                return Err(RequestError::Busy);
            }
            Command::AddSlots(slots) => {
                let is_busy = |slot| gossip.slot_owner(slot).is_some();
                Goal::Assign(distinct(slots, is_busy, SlotsError::Busy)?)
            }
            Command::DelSlots(slots) => {
                let is_unassigned = |slot| gossip.slot_owner(slot).is_none();
                Goal::Unassign(distinct(slots, is_unassigned, SlotsError::Unassigned)?)
            }
            Command::FlushSlots { keys: 1.. } => return invalid(FlushSlotsError::NotEmpty.into()),
            Command::FlushSlots { .. } => Goal::Unassign(gossip.slots_of(&gossip.my_id()).into()),
            Command::SetSlot {
                slot,
                action: action @ SetSlot::Node { id, .. },
            } => {
                gossip
                    .may_set_slot(slot, action)
                    .map_err(CommandError::from)?;
                let to = gossip.expect_node(id).map_err(CommandError::from)?.id;
                if gossip.slot_owner(slot) == Some(to) {
                    return Ok(None);
                }
                Goal::SetOwner(slot, to)
            }
            Command::TakeImport { source, .. } if source == gossip.my_id() => {
                return invalid(ImportError::UnknownSource(source).into());
            }
            Command::TakeImport { slots, source } => {
                Goal::Import(slots.clone().into(), source, None)
            }
            _ => return Ok(None),
        }))
    }

    fn check_forget(&self, node: NodeId) -> Result<(), RequestError> {
        let record = self.voters().and_then(|voters| voters.agreement.record());
        if record.is_some_and(|record| record.voters().contains_key(&node)) {
            Err(RequestError::IsVoter(node))
        } else if self.gossip.slot_count_of(&node) > 0 {
            Err(RequestError::OwnsSlots(node))
        } else {
            Ok(())
        }
    }
}

/// Collects `slots`, and fails at the first one that is invalid or repeated.
fn distinct(
    slots: &[Slot],
    is_invalid: impl Fn(Slot) -> bool,
    error: fn(Slot) -> SlotsError,
) -> Result<Box<SlotSet>, CommandError> {
    let mut set = Box::<SlotSet>::default();
    for &slot in slots {
        if is_invalid(slot) {
            return Err(error(slot).into());
        }
        if !set.insert(slot) {
            return Err(SlotsError::Repeated(slot).into());
        }
    }
    Ok(set)
}
