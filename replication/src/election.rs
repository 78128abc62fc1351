//! The replica's side of a failover election: scheduling, ranking and vote counting.
//!
//! The caller describes the cluster state in an [`ElectionContext`] and executes the resulting
//! [`ElectionAction`]s in order.
//!
//! An epoch has at most one winner, because each voter votes once per epoch. That guarantee does
//! not depend on timing. The delays before a vote request only make it likely that the most
//! up-to-date replica wins on the first attempt.

mod context;

use alloc::collections::{BTreeSet, VecDeque};
use core::time::Duration;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_slots::{Epoch, Instant, NodeId, Now};

use crate::timing::Timing;
pub use context::{ElectionContext, ElectionError, PrimaryLink, Sibling};

/// An action that the driver must execute for an [`Election`], in the order returned.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum ElectionAction {
    /// Send a PONG to the primary's other replicas, so that they learn this node's offset.
    AnnounceOffset,
    /// Broadcast the FAIL message for the primary again, on the cluster bus links that will carry
    /// the vote request. Every voter then learns of the failure before it is asked to vote. See
    /// [`crate::EarlyStart`].
    AnnounceFailure {
        /// The failed primary.
        primary: NodeId,
    },
    /// Set the current epoch to `epoch`, persist it, and only then broadcast the vote request
    /// (AUTH_REQUEST).
    RequestVotes {
        /// The epoch of the election.
        epoch: Epoch,
        /// Whether to set FORCEACK, which requests votes even if the primary has not failed.
        force: bool,
    },
    /// Broadcast the vote request (AUTH_REQUEST) again in the same epoch. A broken connection may
    /// have lost the earlier request or a vote.
    ///
    /// A voter that already voted for this node resends its vote. A voter that voted for another
    /// node in this epoch does not reply.
    RepeatRequest {
        /// The epoch of the election.
        epoch: Epoch,
        /// Whether to set FORCEACK, which requests votes even if the primary has not failed.
        force: bool,
    },
    /// The election is won. Claim the primary's slots with `epoch` as the config epoch, persist the
    /// change, and broadcast it.
    Won {
        /// The epoch of the election.
        epoch: Epoch,
    },
}

/// A handler with one method per [`ElectionAction`] variant.
///
/// Implement this trait to get a compile error when a new action is added. A `match` on the
/// non-exhaustive enum needs a wildcard arm, which would hide the new action.
pub trait ElectionHandler {
    /// Sends this replica's offset to the primary's other replicas. See
    /// [`ElectionAction::AnnounceOffset`].
    fn announce_offset(&mut self);
    /// Broadcasts FAIL for `primary`. See [`ElectionAction::AnnounceFailure`].
    fn announce_failure(&mut self, primary: NodeId);
    /// Persists `epoch` and broadcasts a vote request. See [`ElectionAction::RequestVotes`].
    fn request_votes(&mut self, epoch: Epoch, force: bool);
    /// Broadcasts the vote request again in the same epoch. See [`ElectionAction::RepeatRequest`].
    fn repeat_request(&mut self, epoch: Epoch, force: bool);
    /// Promotes this replica, which won the election in `epoch`. See [`ElectionAction::Won`].
    fn won(&mut self, epoch: Epoch);
}

impl ElectionAction {
    /// Calls the `handler` method for this action.
    pub fn dispatch(self, handler: &mut impl ElectionHandler) {
        match self {
            Self::AnnounceOffset => handler.announce_offset(),
            Self::AnnounceFailure { primary } => handler.announce_failure(primary),
            Self::RequestVotes { epoch, force } => handler.request_votes(epoch, force),
            Self::RepeatRequest { epoch, force } => handler.repeat_request(epoch, force),
            Self::Won { epoch } => handler.won(epoch),
        }
    }
}

/// The progress of an election, for INFO and the server log.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ElectionStatus {
    /// No election is in progress.
    Idle,
    /// A vote request is scheduled.
    Scheduled {
        /// The time at which votes will be requested.
        due: Instant,
        /// The number of other replicas of the same primary that are better candidates, and so
        /// request votes earlier.
        rank: u32,
    },
    /// Votes have been requested.
    Requested {
        /// The epoch of the election.
        epoch: Epoch,
        /// The number of votes received.
        votes: usize,
    },
    /// The election timed out without a quorum.
    Expired {
        /// The time of the next attempt.
        retry: Instant,
    },
    /// This node won the election.
    Won {
        /// The epoch of the election.
        epoch: Epoch,
    },
}

#[derive(Clone, Debug)]
struct Attempt {
    primary: NodeId,
    manual: bool,
    scheduled_at: Instant,
    /// The time at which this replica requests votes if it waits for the whole election delay. Once
    /// votes are requested, the election timeout counts from this time.
    due: Instant,
    /// The time at which votes are actually requested. This is earlier than `due` if
    /// [`crate::EarlyStart`] lets the candidate skip the election delay.
    effective_due: Instant,
    rank: u32,
    shard_rank: u32,
    requested: Option<Epoch>,
    /// The time at which to send the vote request again. The request moves to a new epoch if other
    /// candidates may have taken the missing votes of the current one.
    resend_at: Option<Instant>,
    /// Number of times that a repeat of the vote request has been scheduled. The delay doubles each
    /// time.
    backoffs: u32,
    /// Whether another replica has requested votes in the same epoch as this node, or in a later
    /// one.
    contested: bool,
    /// Number of times that the vote request was repeated in the current epoch.
    repeats: u32,
    votes: BTreeSet<NodeId>,
    won: bool,
    /// Whether this election attempt has timed out. If so, the replica stays idle until it is time
    /// for the next attempt.
    expired: bool,
}

/// The state machine with which a replica runs for election.
#[derive(Clone, Debug)]
pub struct Election {
    timing: Timing,
    rng: Pcg64Mcg,
    attempt: Option<Attempt>,
    refusal: Option<ElectionError>,
    /// Whether this replica was allowed to run for election at the last check. While this is
    /// `false`, `poll_timeout` returns no deadline, because waiting alone cannot make the replica
    /// eligible.
    eligible: bool,
    actions: VecDeque<ElectionAction>,
}

impl Election {
    /// Creates an idle election. `seed` determines the jitter of the delays.
    #[must_use]
    pub fn new(timing: Timing, seed: u64) -> Self {
        Self {
            timing,
            rng: Pcg64Mcg::seed_from_u64(seed),
            attempt: None,
            refusal: None,
            eligible: false,
            actions: VecDeque::new(),
        }
    }

    /// Replaces the timing parameters, as after `CONFIG SET cluster-node-timeout`.
    pub fn set_timing(&mut self, timing: Timing) {
        self.timing = timing;
    }

    /// Handles the primary being flagged FAIL. Equivalent to [`Election::handle_timeout`].
    pub fn primary_failed(&mut self, now: Now, context: &ElectionContext) {
        self.handle_timeout(now, context);
    }

    /// Advances the election. Call this when `context` changes and at [`Election::poll_timeout`].
    /// Extra calls are harmless.
    pub fn handle_timeout(&mut self, now: Now, context: &ElectionContext) {
        // Discard the election attempt of a `CLUSTER FAILOVER` that has ended. If the attempt were
        // kept, the operator's next `CLUSTER FAILOVER` would have to wait for the election retry
        // delay.
        if !context.manual && self.attempt.as_ref().is_some_and(|attempt| attempt.manual) {
            self.attempt = None;
        }
        match context.eligible(now, &self.timing) {
            Ok(primary) => {
                self.eligible = true;
                self.advance(now, context, primary);
            }
            Err(refusal) => {
                self.eligible = false;
                self.refusal = Some(refusal);
                self.withdraw();
            }
        }
    }

    /// Handles a vote (AUTH_ACK) from node `from`. `voting` is whether the sender is a primary with
    /// slots, and `epoch` is the current epoch in the sender's packet. Duplicate votes count once.
    pub fn vote_received(
        &mut self,
        now: Now,
        from: NodeId,
        voting: bool,
        epoch: Epoch,
        context: &ElectionContext,
    ) {
        let Some(attempt) = &mut self.attempt else {
            return;
        };
        if voting
            && attempt
                .requested
                .is_some_and(|requested| epoch >= requested)
        {
            attempt.votes.insert(from);
            self.handle_timeout(now, context);
        }
    }

    /// Records that another replica requested votes in `epoch`.
    ///
    /// If this node requested votes in the same or an earlier epoch, the two replicas may have
    /// split the votes. This node then uses a new epoch for its next request.
    pub fn competing_request_received(&mut self, epoch: Epoch) {
        if let Some(attempt) = &mut self.attempt {
            attempt.contested |= attempt
                .requested
                .is_some_and(|requested_epoch| epoch >= requested_epoch);
        }
    }

    /// Cancels the election. Call this when the node is promoted or changes its primary.
    pub fn reset(&mut self) {
        self.attempt = None;
        self.refusal = None;
        self.actions.clear();
    }

    /// Returns the next pending action.
    #[must_use]
    pub fn poll_action(&mut self) -> Option<ElectionAction> {
        self.actions.pop_front()
    }

    /// Returns the deadline for the next call to [`Election::handle_timeout`].
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let waiting = |attempt: &&Attempt| self.eligible && !attempt.won;
        let attempt = self.attempt.as_ref().filter(waiting)?;
        let retry = attempt.due + self.timing.retry_after();
        Some(match attempt.requested {
            _ if attempt.expired => retry,
            None => attempt.effective_due,
            Some(_) => attempt.resend_at.map_or(retry, |at| at.min(retry)),
        })
    }

    /// Returns the progress of the election.
    #[must_use]
    pub fn status(&self, now: Now) -> ElectionStatus {
        let Some(attempt) = &self.attempt else {
            return ElectionStatus::Idle;
        };
        match attempt.requested {
            Some(epoch) if attempt.won => ElectionStatus::Won { epoch },
            Some(epoch) if now.instant - attempt.due <= self.timing.election_timeout() => {
                ElectionStatus::Requested {
                    epoch,
                    votes: attempt.votes.len(),
                }
            }
            Some(_) => ElectionStatus::Expired {
                retry: attempt.due + self.timing.retry_after(),
            },
            None => ElectionStatus::Scheduled {
                due: attempt.effective_due,
                rank: attempt.rank,
            },
        }
    }

    /// Returns the most recent reason why this replica could not start an election or did not win
    /// one. `CLUSTER INFO` reports it as `cluster_failover_last_refusal`.
    #[must_use]
    pub const fn last_refusal(&self) -> Option<ElectionError> {
        self.refusal
    }

    /// Cancels the election attempt, unless it has already requested votes.
    ///
    /// Keeping such an attempt preserves its epoch and retry time. A primary that repeatedly fails
    /// and recovers therefore cannot trigger a new vote request each time.
    fn withdraw(&mut self) {
        if self
            .attempt
            .as_ref()
            .is_some_and(|attempt| attempt.requested.is_none())
        {
            self.attempt = None;
        }
    }

    fn advance(&mut self, now: Now, context: &ElectionContext, primary: NodeId) {
        if self.needs_schedule(now, context, primary) {
            self.schedule(now, context, primary);
        }
        let timing = self.timing;
        let Some(attempt) = &mut self.attempt else {
            return;
        };
        if attempt.won {
            return;
        }
        if attempt.requested.is_none() {
            attempt.update_rank(context, &timing);
            attempt.effective_due = attempt.early_due(context, &timing).unwrap_or(attempt.due);
            if now.instant < attempt.effective_due {
                return;
            }
            // The election timeout counts from `due`. If the candidate skips the election delay,
            // `due` is still in the future, so set it to now.
            attempt.due = attempt.due.min(now.instant);
        }
        if now.instant - attempt.due > timing.election_timeout() {
            attempt.expired = true;
            self.refusal = Some(ElectionError::Expired {
                votes: attempt.votes.len(),
                needed: context.quorum,
            });
            return;
        }
        match attempt.requested {
            None => self.request(now, context, primary),
            Some(epoch) if attempt.votes.len() >= context.quorum => {
                attempt.won = true;
                self.actions.push_back(ElectionAction::Won { epoch });
            }
            Some(epoch) if attempt.resend_at.is_some_and(|at| at <= now.instant) => {
                if attempt.contested || attempt.resends_exhausted() || context.current_epoch > epoch
                {
                    self.request(now, context, primary);
                } else {
                    attempt.repeats += 1;
                    self.repeat(context, primary, epoch);
                    self.schedule_resend(now);
                }
            }
            Some(_) => {}
        }
    }

    fn needs_schedule(&self, now: Now, context: &ElectionContext, primary: NodeId) -> bool {
        self.attempt.as_ref().is_none_or(|attempt| {
            attempt.primary != primary
                || (context.manual && !attempt.manual)
                || now.instant - attempt.due >= self.timing.retry_after()
        })
    }

    fn schedule(&mut self, now: Now, context: &ElectionContext, primary: NodeId) {
        let delay = if context.manual {
            Duration::ZERO
        } else {
            self.timing.election_delay + self.jitter()
        };
        let due = now.instant + delay;
        self.attempt = Some(Attempt {
            primary,
            manual: context.manual,
            scheduled_at: now.instant,
            due,
            effective_due: due,
            rank: 0,
            shard_rank: 0,
            requested: None,
            resend_at: None,
            backoffs: 0,
            contested: false,
            repeats: 0,
            votes: BTreeSet::new(),
            won: false,
            expired: false,
        });
        self.actions.push_back(ElectionAction::AnnounceOffset);
    }

    fn request(&mut self, now: Now, context: &ElectionContext, primary: NodeId) {
        let Some(attempt) = &mut self.attempt else {
            return;
        };
        let Some(epoch) = context.current_epoch.next() else {
            attempt.expired = true;
            self.refusal = Some(ElectionError::EpochExhausted);
            return;
        };
        attempt.requested = Some(epoch);
        (attempt.contested, attempt.repeats) = (false, 0);
        attempt.votes.clear();
        let force = attempt.manual;
        self.announce_failure(context, primary);
        self.actions
            .push_back(ElectionAction::RequestVotes { epoch, force });
        self.schedule_resend(now);
    }

    fn repeat(&mut self, context: &ElectionContext, primary: NodeId, epoch: Epoch) {
        let force = self.attempt.as_ref().is_some_and(|attempt| attempt.manual);
        self.announce_failure(context, primary);
        self.actions
            .push_back(ElectionAction::RepeatRequest { epoch, force });
    }

    /// Rebroadcasts FAIL for `primary` before a vote request, because a voter that does not know of
    /// the failure refuses to vote. This is needed only with `early_start`, which skips the delay
    /// that lets the original FAIL message spread.
    fn announce_failure(&mut self, context: &ElectionContext, primary: NodeId) {
        if context.primary_failed && self.timing.early_start.is_some() {
            self.actions
                .push_back(ElectionAction::AnnounceFailure { primary });
        }
    }

    /// Schedules the next vote request with exponential backoff. The delay includes random jitter,
    /// so that two candidates that split the votes do not retry at the same time.
    fn schedule_resend(&mut self, now: Now) {
        let pause = self.timing.contest_pause;
        if pause.is_zero() {
            return;
        }
        let jitter = self.random_below(pause);
        if let Some(attempt) = &mut self.attempt {
            let pause = (pause + jitter).saturating_mul(1 << attempt.backoffs.min(8));
            attempt.resend_at = Some(now.instant + pause);
            attempt.backoffs += 1;
        }
    }

    fn jitter(&mut self) -> Duration {
        self.random_below(self.timing.election_jitter)
    }

    fn random_below(&mut self, bound: Duration) -> Duration {
        let bound = u64::try_from(bound.as_micros()).unwrap_or(u64::MAX);
        Duration::from_micros(self.rng.next_u64().checked_rem(bound).unwrap_or(0))
    }
}

impl Attempt {
    /// Returns `true` if the candidate should stop repeating its vote request in this epoch and
    /// start a new epoch.
    ///
    /// A few repeats recover from lost packets. Votes that are still missing after that probably
    /// went to a rival that this node cannot reach. A candidate that already has some votes repeats
    /// more often, because a new epoch would discard those votes.
    fn resends_exhausted(&self) -> bool {
        let max_repeats = if self.votes.is_empty() { 1 } else { 3 };
        self.repeats > max_repeats
    }

    /// Recomputes `rank` and `shard_rank`, and adjusts the time of the vote request (`due`) to
    /// match.
    ///
    /// The request is delayed by `rank_step` for each better replica in this shard, and by
    /// `shard_step` for each failed shard whose election comes first.
    fn update_rank(&mut self, context: &ElectionContext, timing: &Timing) {
        if self.manual {
            return;
        }
        // Never lower `shard_rank`, the number of failed shards whose elections come before this
        // one. If it fell whenever a shard recovered, all waiting shards would move their elections
        // earlier at the same moment.
        let (rank, shard_rank) = (
            context.rank(),
            context.shard_rank(self.primary).max(self.shard_rank),
        );
        let base = timing.rank_step * self.rank + timing.shard_step * self.shard_rank;
        let moved = timing.rank_step * rank + timing.shard_step * shard_rank;
        self.due = Instant::from_micros(
            (self.due - Instant::ORIGIN)
                .saturating_sub(base)
                .as_micros() as u64,
        ) + moved;
        (self.rank, self.shard_rank) = (rank, shard_rank);
    }

    /// Returns the time at which this replica can request votes without waiting for the usual
    /// election delay.
    ///
    /// Returns `None` unless all of these conditions hold:
    ///
    /// - `early_start` is enabled, and the failover is automatic.
    /// - This replica is the best candidate in its shard.
    /// - Every other eligible replica has reported its offset since the primary failed.
    fn early_due(&self, context: &ElectionContext, timing: &Timing) -> Option<Instant> {
        let early = timing.early_start?;
        let is_best = !self.manual && self.rank == 0 && context.siblings_reported_offsets();
        let due = self.scheduled_at + early.delay + timing.shard_step * self.shard_rank;
        is_best.then(|| due.min(self.due))
    }
}
