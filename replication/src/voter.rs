//! The voter's side of a failover election.
//!
//! A vote must be persisted before it is sent. A node that restarted with an unsaved vote could
//! vote again in the same epoch. Granting a vote therefore emits only `VoterAction::Persist`.
//! `VoterAction::SendVote` follows once the caller has called [`Voter::persisted`].

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use shoal_slots::{Epoch, Instant, NodeId, Now, Slot};

use crate::timing::Timing;

/// A vote request (AUTH_REQUEST).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct VoteRequest {
    /// The candidate's node ID.
    pub from: NodeId,
    /// The current epoch in the packet header, which is the epoch of the election.
    pub current_epoch: Epoch,
    /// The config epoch of the candidate's primary, as sent in the packet header.
    pub config_epoch: Epoch,
    /// Whether the request has the FORCEACK flag, which asks for a vote even if the primary has not
    /// failed. Manual failovers set it.
    pub force: bool,
}

/// The state of a candidate in this node's view of the cluster.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Candidate {
    /// Whether the candidate is a replica.
    pub is_replica: bool,
    /// The candidate's primary, if known.
    pub primary: Option<NodeId>,
    /// Whether the candidate's primary is flagged FAIL.
    pub primary_failed: bool,
}

/// The cluster state that a vote depends on.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct VoterContext {
    /// Whether this node is a primary with slots.
    pub voting_primary: bool,
    /// This node's current epoch, after processing the request's header.
    pub current_epoch: Epoch,
    /// The sender of the request, or `None` if it is unknown.
    pub candidate: Option<Candidate>,
    /// The first slot that the candidate claims but another node owns with a higher config epoch,
    /// as `(slot, owner, owner's epoch)`. If there is one, the candidate's configuration is
    /// outdated and the vote is denied.
    pub newer_owner: Option<(Slot, NodeId, Epoch)>,
}

/// The reason why a vote is refused. The candidate gets no reply.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum VoteError {
    /// This node is a replica or owns no slots.
    #[error("this node is not a primary with slots, so it cannot vote")]
    NotVoting,
    /// The request's epoch is older than this node's current epoch.
    #[error("the request's epoch {request} is older than the current epoch {current}")]
    StaleEpoch {
        /// The request's epoch.
        request: Epoch,
        /// This node's current epoch.
        current: Epoch,
    },
    /// This node has already voted in this epoch.
    #[error("already voted in epoch {0}")]
    AlreadyVoted(Epoch),
    /// The sender of the vote request is not a known cluster node.
    #[error("unknown candidate")]
    UnknownCandidate,
    /// The candidate is not a replica, and only replicas can be elected.
    #[error("the candidate is not a replica")]
    NotAReplica,
    /// The candidate's primary is unknown.
    #[error("the candidate's primary is unknown")]
    UnknownPrimary,
    /// The candidate's primary is not flagged FAIL, and this is not a manual failover.
    #[error("the candidate's primary has not failed")]
    PrimaryAlive,
    /// This node recently voted for a replica of the candidate's primary.
    #[error("already voted for a replica of the same primary {ago:?} ago")]
    VotedRecently {
        /// The time since that vote.
        ago: Duration,
    },
    /// The candidate claims a slot that another node owns with a higher config epoch. It cannot win
    /// until an UPDATE message has informed it about `owner`.
    #[error("slot {slot} belongs to {owner} with the newer epoch {epoch}")]
    NewerOwner {
        /// The first claimed slot that has an owner with a higher config epoch.
        slot: Slot,
        /// The slot's owner.
        owner: NodeId,
        /// The config epoch of `owner`, the node that owns the slot.
        epoch: Epoch,
    },
}

/// An action that the driver must execute for a [`Voter`], in the order returned.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum VoterAction {
    /// Persist `epoch` as the last vote epoch, then call [`Voter::persisted`].
    Persist {
        /// The epoch of the vote.
        epoch: Epoch,
    },
    /// The vote is on disk, so send it (AUTH_ACK) to the candidate `to`.
    SendVote {
        /// The candidate.
        to: NodeId,
        /// The epoch of the vote.
        epoch: Epoch,
    },
}

/// The state machine with which a primary grants or refuses votes.
#[derive(Clone, Debug)]
pub struct Voter {
    timing: Timing,
    last_vote_epoch: Epoch,
    /// The last vote that this node cast for a replica of each primary, keyed by the primary's ID.
    /// The value holds the time of the vote, its epoch and the candidate.
    voted: BTreeMap<NodeId, (Instant, Epoch, NodeId)>,
    unsaved: Vec<(NodeId, Epoch)>,
    sent: Option<(NodeId, Epoch)>,
    actions: VecDeque<VoterAction>,
}

impl Voter {
    /// Creates a voter with the `lastVoteEpoch` from nodes.conf.
    #[must_use]
    pub const fn new(timing: Timing, last_vote_epoch: Epoch) -> Self {
        Self {
            timing,
            last_vote_epoch,
            voted: BTreeMap::new(),
            unsaved: Vec::new(),
            sent: None,
            actions: VecDeque::new(),
        }
    }

    /// Replaces the timing parameters.
    pub fn set_timing(&mut self, timing: Timing) {
        self.timing = timing;
    }

    /// Returns the epoch of the last vote.
    #[must_use]
    pub const fn last_vote_epoch(&self) -> Epoch {
        self.last_vote_epoch
    }

    /// Handles a replica's vote request.
    ///
    /// If the vote is granted, this emits [`VoterAction::Persist`]. [`VoterAction::SendVote`]
    /// follows once the caller has called [`Voter::persisted`].
    ///
    /// If a candidate repeats its request in the same epoch, the vote is sent again, because a
    /// broken connection may have lost it.
    ///
    /// # Errors
    /// Returns the first [`VoteError`] that applies, and leaves the state unchanged.
    pub fn handle_request(
        &mut self,
        now: Now,
        request: &VoteRequest,
        context: &VoterContext,
    ) -> Result<(), VoteError> {
        if self.is_repeated(request, context) {
            self.send(request.from, request.current_epoch);
            return Ok(());
        }
        self.check_epochs(request, context)?;
        let primary = check_candidate(request, context)?;
        self.check_recent_vote(now, primary, request)?;
        if let Some((slot, owner, epoch)) = context.newer_owner {
            return Err(VoteError::NewerOwner { slot, owner, epoch });
        }
        let pause = self.timing.vote_pause();
        self.voted.retain(|_, (at, ..)| now.instant - *at < pause);
        // After a vote, this node refuses the shard's other replicas for `vote_pause`. When it
        // votes for the same candidate again, that period still counts from the earlier vote. If
        // every vote restarted the period, no voter could switch candidates, and a split vote could
        // last forever.
        let before = self.voted.get(&primary);
        let before = before.filter(|(_, epoch, candidate)| {
            *candidate == request.from && request.config_epoch <= *epoch
        });
        let since = before.map_or(now.instant, |(at, ..)| *at);
        let vote = (since, context.current_epoch, request.from);
        self.voted.insert(primary, vote);
        self.last_vote_epoch = context.current_epoch;
        self.unsaved.push((request.from, context.current_epoch));
        self.actions.push_back(VoterAction::Persist {
            epoch: context.current_epoch,
        });
        self.check_invariants();
        Ok(())
    }

    /// Reports that `epoch` has been saved to disk as `lastVoteEpoch`. Emits
    /// [`VoterAction::SendVote`] for each unsent vote in that epoch or an earlier one.
    pub fn persisted(&mut self, epoch: Epoch) {
        for (to, voted) in core::mem::take(&mut self.unsaved) {
            if voted <= epoch {
                self.send(to, voted);
            } else {
                self.unsaved.push((to, voted));
            }
        }
        self.check_invariants();
    }

    /// Reports that `lastVoteEpoch` could not be saved to disk. The votes that were waiting for the
    /// save are never sent. This node still refuses any other vote in their epochs.
    pub fn persist_failed(&mut self) {
        self.unsaved.clear();
    }

    /// Clears all state, for `CLUSTER RESET HARD`.
    pub fn reset(&mut self) {
        *self = Self::new(self.timing, Epoch(0));
    }

    /// Returns the next pending action.
    #[must_use]
    pub fn poll_action(&mut self) -> Option<VoterAction> {
        self.actions.pop_front()
    }

    fn send(&mut self, to: NodeId, epoch: Epoch) {
        debug_assert!(
            self.sent == Some((to, epoch)) || self.sent.is_none_or(|(_, voted)| voted < epoch),
            "two votes in one epoch could elect two primaries"
        );
        self.sent = Some((to, epoch));
        self.actions.push_back(VoterAction::SendVote { to, epoch });
    }

    fn is_repeated(&self, request: &VoteRequest, context: &VoterContext) -> bool {
        context.voting_primary
            && request.current_epoch == context.current_epoch
            && self.sent == Some((request.from, request.current_epoch))
    }

    fn check_epochs(&self, request: &VoteRequest, context: &VoterContext) -> Result<(), VoteError> {
        if !context.voting_primary {
            return Err(VoteError::NotVoting);
        }
        if request.current_epoch < context.current_epoch {
            return Err(VoteError::StaleEpoch {
                request: request.current_epoch,
                current: context.current_epoch,
            });
        }
        if self.last_vote_epoch >= context.current_epoch {
            return Err(VoteError::AlreadyVoted(self.last_vote_epoch));
        }
        Ok(())
    }

    /// Refuses the request if this node recently voted for a replica of `primary`. This gives that
    /// replica time to win and announce its promotion.
    ///
    /// There are two exceptions:
    ///
    /// - The request belongs to a later failover: `primary` was itself elected after the vote, so
    ///   its config epoch is higher than the vote's epoch.
    /// - The request comes from the replica that got the vote, and `contest_pause` enables retries.
    ///   A replica retries when it has lost votes to a candidate of another shard.
    fn check_recent_vote(
        &self,
        now: Now,
        primary: NodeId,
        request: &VoteRequest,
    ) -> Result<(), VoteError> {
        let Some((at, epoch, candidate)) = self.voted.get(&primary) else {
            return Ok(());
        };
        if *candidate == request.from && !self.timing.contest_pause.is_zero() {
            return Ok(());
        }
        let ago = now.instant - *at;
        if ago < self.timing.vote_pause() && request.config_epoch <= *epoch {
            return Err(VoteError::VotedRecently { ago });
        }
        Ok(())
    }

    /// In debug builds, panics if the state contradicts itself.
    fn check_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let epochs = || {
            self.sent
                .iter()
                .chain(&self.unsaved)
                .map(|(_, epoch)| epoch)
        };
        // A repeated request must not obtain a vote that is still unsaved.
        assert!(epochs().is_sorted_by(|earlier, later| earlier < later));
        // Only `last_vote_epoch` survives a restart, so it must cover every vote.
        assert!(epochs().all(|epoch| *epoch <= self.last_vote_epoch));
    }
}

fn check_candidate(request: &VoteRequest, context: &VoterContext) -> Result<NodeId, VoteError> {
    let candidate = context.candidate.ok_or(VoteError::UnknownCandidate)?;
    if !candidate.is_replica {
        return Err(VoteError::NotAReplica);
    }
    let primary = candidate.primary.ok_or(VoteError::UnknownPrimary)?;
    if candidate.primary_failed || request.force {
        Ok(primary)
    } else {
        Err(VoteError::PrimaryAlive)
    }
}
