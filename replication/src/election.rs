//! A replica stands for election: when, with which rank, and with how many votes it has won.
//!
//! The machine decides; the driver supplies [`ElectionFacts`] read from the membership and carries out
//! [`ElectionAction`]s in order. Safety (one winner per epoch) comes from the voters, each of whom votes once per
//! epoch; the delays here only make it likely that the best replica wins, and at the first try.

mod facts;

use alloc::collections::{BTreeSet, VecDeque};
use core::time::Duration;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_slots::{Epoch, Instant, NodeId, Now};

use crate::timing::Timing;
pub use facts::{ElectionFacts, ElectionRefusal, PrimaryLink, Sibling};

/// What an [`Election`] wants done, in this order.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum ElectionAction {
    /// Send a PONG to the other replicas of our primary, so that they learn our offset.
    AnnounceOffset,
    /// Send FAIL about this primary to all nodes once more, on the links that the request will take:
    /// a voter that reads the request has then read the FAIL (see [`crate::EarlyStart`]).
    AnnounceFailure {
        /// The failed primary.
        primary: NodeId,
    },
    /// Set the current epoch to `epoch`, bring it to disk, and only then send AUTH_REQUEST to all nodes.
    RequestVotes {
        /// The epoch of the election.
        epoch: Epoch,
        /// Set FORCEACK: a manual failover, whose primary need not be failing.
        force: bool,
    },
    /// Send the same AUTH_REQUEST again: it, or an answer, may have been lost with a connection. Voters repeat the vote
    /// that they gave us and give no other.
    RepeatRequest {
        /// The epoch of the election.
        epoch: Epoch,
        /// As in [`ElectionAction::RequestVotes`].
        force: bool,
    },
    /// The election is won: take the primary's slots with `epoch` as configuration epoch, bring that to
    /// disk, and tell every peer.
    Won {
        /// The epoch of the election.
        epoch: Epoch,
    },
}

/// A method for each [`ElectionAction`], so that a driver cannot pass over a new one by mistake.
pub trait ElectionHandler {
    /// [`ElectionAction::AnnounceOffset`]
    fn announce_offset(&mut self);
    /// [`ElectionAction::AnnounceFailure`]
    fn announce_failure(&mut self, primary: NodeId);
    /// [`ElectionAction::RequestVotes`]
    fn request_votes(&mut self, epoch: Epoch, force: bool);
    /// [`ElectionAction::RepeatRequest`]
    fn repeat_request(&mut self, epoch: Epoch, force: bool);
    /// [`ElectionAction::Won`]
    fn won(&mut self, epoch: Epoch);
}

impl ElectionAction {
    /// Calls the method that this action has.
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

/// How an election stands, for INFO and logs.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ElectionStatus {
    /// There is none.
    Idle,
    /// Votes will be asked for at this time.
    Scheduled {
        /// When.
        due: Instant,
        /// How many replicas are better.
        rank: u32,
    },
    /// Votes have been asked for.
    Requested {
        /// In which epoch.
        epoch: Epoch,
        /// How many have come.
        votes: usize,
    },
    /// Too few votes came in time; the next attempt is at this time.
    Expired {
        /// When.
        retry: Instant,
    },
    /// Won.
    Won {
        /// In which epoch.
        epoch: Epoch,
    },
}

/// One try.
#[derive(Clone, Debug)]
struct Attempt {
    primary: NodeId,
    manual: bool,
    scheduled_at: Instant,
    /// When the votes are asked for, with the full delay.
    due: Instant,
    /// The same, as far as an early start allows.
    effective_due: Instant,
    rank: u32,
    shard_rank: u32,
    requested: Option<Epoch>,
    /// When to ask again: in a new epoch if other shards may have had the votes of this one, else in the same.
    doubt_at: Option<Instant>,
    /// How often that was seen.
    doubts: u32,
    /// Another replica asked for votes in the same epoch or a later one.
    contested: bool,
    /// How often the request of this epoch was repeated.
    repeats: u32,
    votes: BTreeSet<NodeId>,
    won: bool,
    /// Its time is over: nothing happens before the next try.
    over: bool,
}

/// A replica's candidacy.
#[derive(Clone, Debug)]
pub struct Election {
    timing: Timing,
    rng: Pcg64Mcg,
    attempt: Option<Attempt>,
    refusal: Option<ElectionRefusal>,
    /// Whether we could stand when we last looked. If not, no time makes it so: only new facts do.
    eligible: bool,
    actions: VecDeque<ElectionAction>,
}

impl Election {
    /// No candidacy yet. The seed determines the random parts of the delays.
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

    /// Changes the durations (`CONFIG SET cluster-node-timeout`).
    pub fn set_timing(&mut self, timing: Timing) {
        self.timing = timing;
    }

    /// The membership just marked our primary as failed. The same as [`Election::handle_timeout`], under
    /// the name of the occasion.
    pub fn primary_failed(&mut self, now: Now, facts: &ElectionFacts) {
        self.handle_timeout(now, facts);
    }

    /// Looks at the facts and does what is due. Call it when facts change and at
    /// [`Election::poll_timeout`]; more often does no harm.
    pub fn handle_timeout(&mut self, now: Now, facts: &ElectionFacts) {
        // A manual attempt ends with the manual failover, so that the operator can try again.
        if !facts.manual && self.attempt.as_ref().is_some_and(|attempt| attempt.manual) {
            self.attempt = None;
        }
        match facts.eligible(now, &self.timing) {
            Ok(primary) => {
                self.eligible = true;
                self.stand(now, facts, primary);
            }
            Err(refusal) => {
                self.eligible = false;
                self.refusal = Some(refusal);
                self.withdraw();
            }
        }
    }

    /// A vote (AUTH_ACK) came. `voting` says whether the sender is a primary with slots, `epoch` is the
    /// current epoch of its packet. A voter counts once, however often it answers.
    pub fn vote_received(
        &mut self,
        now: Now,
        from: NodeId,
        voting: bool,
        epoch: Epoch,
        facts: &ElectionFacts,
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
            self.handle_timeout(now, facts);
        }
    }

    /// Another replica asks for votes in this epoch. Each voter has one vote in an epoch, so perhaps no replica wins: then we
    /// ask again soon.
    pub fn rival_asked(&mut self, epoch: Epoch) {
        if let Some(attempt) = &mut self.attempt {
            attempt.contested |= attempt.requested.is_some_and(|ours| epoch >= ours);
        }
    }

    /// Forgets the candidacy: we became a primary, or the replica of another node.
    pub fn reset(&mut self) {
        self.attempt = None;
        self.refusal = None;
        self.actions.clear();
    }

    /// What to do next, first in first out.
    #[must_use]
    pub fn poll_action(&mut self) -> Option<ElectionAction> {
        self.actions.pop_front()
    }

    /// When to call [`Election::handle_timeout`] at the latest.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let waiting = |attempt: &&Attempt| self.eligible && !attempt.won;
        let attempt = self.attempt.as_ref().filter(waiting)?;
        let retry = attempt.due + self.timing.retry_after();
        Some(match attempt.requested {
            _ if attempt.over => retry,
            None => attempt.effective_due,
            Some(_) => attempt.doubt_at.map_or(retry, |at| at.min(retry)),
        })
    }

    /// How the candidacy stands.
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

    /// Why we last did not stand, or did not win (`cluster_failover_last_refusal`).
    #[must_use]
    pub const fn last_refusal(&self) -> Option<ElectionRefusal> {
        self.refusal
    }

    /// An attempt that has not asked any voter vanishes; one that has keeps its epoch and its retry time, so
    /// that a flapping primary does not make us ask again and again.
    fn withdraw(&mut self) {
        if self
            .attempt
            .as_ref()
            .is_some_and(|attempt| attempt.requested.is_none())
        {
            self.attempt = None;
        }
    }

    fn stand(&mut self, now: Now, facts: &ElectionFacts, primary: NodeId) {
        if self.needs_schedule(now, facts, primary) {
            self.schedule(now, facts, primary);
        }
        let timing = self.timing;
        let Some(attempt) = &mut self.attempt else {
            return;
        };
        if attempt.won {
            return;
        }
        if attempt.requested.is_none() {
            attempt.update_rank(facts, &timing);
            attempt.effective_due = attempt.early_due(facts, &timing).unwrap_or(attempt.due);
            if now.instant < attempt.effective_due {
                return;
            }
            // From here on ages are counted from the time the votes were really asked for.
            attempt.due = attempt.due.min(now.instant);
        }
        if now.instant - attempt.due > timing.election_timeout() {
            attempt.over = true;
            self.refusal = Some(ElectionRefusal::Expired {
                votes: attempt.votes.len(),
                needed: facts.quorum,
            });
            return;
        }
        match attempt.requested {
            None => self.request(now, facts, primary),
            Some(epoch) if attempt.votes.len() >= facts.quorum => {
                attempt.won = true;
                self.actions.push_back(ElectionAction::Won { epoch });
            }
            Some(epoch) if attempt.doubt_at.is_some_and(|at| at <= now.instant) => {
                if attempt.contested || attempt.is_in_vain() || facts.current_epoch > epoch {
                    self.request(now, facts, primary);
                } else {
                    attempt.repeats += 1;
                    self.repeat(facts, primary, epoch);
                    self.doubt_later(now);
                }
            }
            Some(_) => {}
        }
    }

    fn needs_schedule(&self, now: Now, facts: &ElectionFacts, primary: NodeId) -> bool {
        self.attempt.as_ref().is_none_or(|attempt| {
            attempt.primary != primary
                || (facts.manual && !attempt.manual)
                || now.instant - attempt.due >= self.timing.retry_after()
        })
    }

    fn schedule(&mut self, now: Now, facts: &ElectionFacts, primary: NodeId) {
        let delay = if facts.manual {
            Duration::ZERO
        } else {
            self.timing.election_delay + self.jitter()
        };
        let due = now.instant + delay;
        self.attempt = Some(Attempt {
            primary,
            manual: facts.manual,
            scheduled_at: now.instant,
            due,
            effective_due: due,
            rank: 0,
            shard_rank: 0,
            requested: None,
            doubt_at: None,
            doubts: 0,
            contested: false,
            repeats: 0,
            votes: BTreeSet::new(),
            won: false,
            over: false,
        });
        self.actions.push_back(ElectionAction::AnnounceOffset);
    }

    fn request(&mut self, now: Now, facts: &ElectionFacts, primary: NodeId) {
        let Some(attempt) = &mut self.attempt else {
            return;
        };
        let Some(epoch) = facts.current_epoch.next() else {
            attempt.over = true;
            self.refusal = Some(ElectionRefusal::EpochExhausted);
            return;
        };
        attempt.requested = Some(epoch);
        (attempt.contested, attempt.repeats) = (false, 0);
        attempt.votes.clear();
        let force = attempt.manual;
        self.announce_failure(facts, primary);
        self.actions
            .push_back(ElectionAction::RequestVotes { epoch, force });
        self.doubt_later(now);
    }

    fn repeat(&mut self, facts: &ElectionFacts, primary: NodeId, epoch: Epoch) {
        let force = self.attempt.as_ref().is_some_and(|attempt| attempt.manual);
        self.announce_failure(facts, primary);
        self.actions
            .push_back(ElectionAction::RepeatRequest { epoch, force });
    }

    /// No voter votes that has not heard of the failure.
    fn announce_failure(&mut self, facts: &ElectionFacts, primary: NodeId) {
        if facts.primary_failed && self.timing.early_start.is_some() {
            self.actions
                .push_back(ElectionAction::AnnounceFailure { primary });
        }
    }

    /// The next look at whether our votes went elsewhere. By chance, or those who asked together would do so again.
    fn doubt_later(&mut self, now: Now) {
        let pause = self.timing.contest_pause;
        if pause.is_zero() {
            return;
        }
        let jitter = self.below(pause);
        if let Some(attempt) = &mut self.attempt {
            let pause = (pause + jitter).saturating_mul(1 << attempt.doubts.min(8));
            attempt.doubt_at = Some(now.instant + pause);
            attempt.doubts += 1;
        }
    }

    fn jitter(&mut self) -> Duration {
        self.below(self.timing.election_jitter)
    }

    fn below(&mut self, bound: Duration) -> Duration {
        let bound = u64::try_from(bound.as_micros()).unwrap_or(u64::MAX);
        Duration::from_micros(self.rng.next_u64().checked_rem(bound).unwrap_or(0))
    }
}

impl Attempt {
    /// Repeating did not help: a rival that we cannot hear has the votes. Packets get lost, too, and the votes that we have are lost
    /// with the epoch: so it takes more than one repetition to say so, and more if we have any.
    fn is_in_vain(&self) -> bool {
        let patience = if self.votes.is_empty() { 1 } else { 3 };
        self.repeats > patience
    }

    /// Others may turn out better, or worse, than we thought: the time moves with the rank.
    fn update_rank(&mut self, facts: &ElectionFacts, timing: &Timing) {
        if self.manual {
            return;
        }
        // Shards that recover before us must not pull the others forward, all at once.
        let (rank, shard_rank) = (
            facts.rank(),
            facts.shard_rank(self.primary).max(self.shard_rank),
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

    /// When we may start early: no replica is better, and every replica that could be has spoken since the failure.
    fn early_due(&self, facts: &ElectionFacts, timing: &Timing) -> Option<Instant> {
        let early = timing.early_start?;
        let alone = !self.manual && self.rank == 0 && facts.rivals_have_spoken();
        let due = self.scheduled_at + early.delay + timing.shard_step * self.shard_rank;
        alone.then(|| due.min(self.due))
    }
}
