//! A candidate requests votes, repeats its request, wins and gives up at exactly the documented
//! times. The model relies on the queries of [`ElectionContext`], which `eligibility` checks.

use std::collections::BTreeSet;

use shoal_replication::{
    Election, ElectionAction, ElectionContext, ElectionError, ElectionStatus, Timing,
};
use shoal_slots::{Epoch, Instant, NodeId};

use super::basics::{around, at, drain, earliest, later, ms, node};
use super::draw::Draw;
use super::eligibility::context;
use super::handlers::dispatched_election;
use super::timing::{REPLACED, timing};

/// One attempt to be elected.
#[derive(Default)]
struct Round {
    primary: Option<NodeId>,
    is_manual: bool,
    began: Instant,
    rank: u32,
    /// The greatest number of shards that have been ahead of this one.
    turn: u32,
    /// The end of the election delay, from which the timeouts count.
    due: Instant,
    /// The time of the first request, which an early start moves before `due`.
    start: Instant,
    ballot: Option<Ballot>,
    requests: u32,
    resend_at: Option<Instant>,
    has_expired: bool,
    has_won: bool,
}

/// The part of a round that belongs to one epoch.
#[derive(Default)]
struct Ballot {
    epoch: Epoch,
    repeats: u32,
    is_contested: bool,
    voters: BTreeSet<usize>,
}

struct Model {
    election: Election,
    timing: Timing,
    context: ElectionContext,
    now: Instant,
    round: Option<Round>,
    is_eligible: bool,
    refusal: Option<ElectionError>,
}

pub fn check(draw: &mut Draw) {
    let (timing, now) = (timing(draw), Instant::ORIGIN + ms(1000));
    let mut model = Model {
        election: Election::new(REPLACED, draw.word()),
        context: context(draw, now),
        round: None,
        is_eligible: false,
        refusal: None,
        timing,
        now,
    };
    model.election.set_timing(timing);
    // An undisturbed run has few other inputs, and so reaches the late repeats of a request.
    let choices = draw.pick(&[16, 24, 100]);
    for _ in 0..40 {
        let step = draw.below(choices);
        model.step(draw, step);
        model.check_queries();
    }
    check_jitter(draw, now);
    check_last_epoch(draw, now);
}

impl Model {
    fn step(&mut self, draw: &mut Draw, step: usize) {
        let ballot = self.round.as_mut().and_then(|it| it.ballot.as_mut());
        let epoch = Epoch(around(draw, ballot.as_ref().map_or(0, |it| it.epoch.0)));
        let ballot = ballot.filter(|it| it.epoch <= epoch);
        match step {
            0..=3 => {
                let (voter, has_slots) = (draw.below(3), !draw.one_in(5));
                let (now, from) = (at(self.now), node(20 + voter));
                (self.election).vote_received(now, from, has_slots, epoch, &self.context);
                if let Some(ballot) = ballot.filter(|_| has_slots) {
                    ballot.voters.insert(voter);
                    self.check_actions();
                }
                return;
            }
            4 => {
                self.election.competing_request_received(epoch);
                ballot.into_iter().for_each(|it| it.is_contested = true);
            }
            5 => self.context.current_epoch.0 += 1,
            // A worse rank would revive a round that has expired before its first request.
            6 | 7 if self.round.as_ref().is_none_or(|it| !it.has_expired) => {
                let other = context(draw, self.now);
                (self.context.siblings, self.context.failed_since) =
                    (other.siblings, other.failed_since);
                self.context.failed_primaries = other.failed_primaries;
            }
            8 => self.context.manual ^= true,
            9 => self.context.primary_failed = !self.context.primary_failed || draw.flag(),
            10 if draw.flag() => self.context.primary = Some(node(11 + draw.below(2))),
            10 => {
                self.election.handle_timeout(at(self.now), &self.context);
                self.election.reset();
                (self.round, self.refusal) = (None, None);
                return assert_eq!(self.election.poll_action(), None);
            }
            11 => self.now = later(draw, self.now, &[self.expiry()]),
            _ => self.now = later(draw, self.now, &[self.deadline()]),
        }
        match draw.flag() {
            true => self.election.handle_timeout(at(self.now), &self.context),
            false => self.election.primary_failed(at(self.now), &self.context),
        }
        self.check_actions();
    }

    fn expiry(&self) -> Option<Instant> {
        let timeout = (self.timing.node_timeout * 2).max(self.timing.election_timeout_min);
        Some(self.round.as_ref()?.due + timeout)
    }

    /// Returns the time of the next round, which is two election timeouts after `due`.
    fn retry(&self) -> Option<Instant> {
        let (expiry, due) = (self.expiry()?, self.round.as_ref()?.due);
        Some(expiry + (expiry - due))
    }

    fn deadline(&self) -> Option<Instant> {
        let round = (self.round.as_ref()).filter(|it| self.is_eligible && !it.has_won)?;
        match round.ballot {
            _ if round.has_expired => self.retry(),
            Some(_) => earliest(&[round.resend_at, self.retry()]),
            None => Some(round.start),
        }
    }

    fn check_actions(&mut self) {
        let mut expected = Vec::new();
        let eligibility = self.context.eligible(at(self.now), &self.timing);
        self.round
            .take_if(|it| it.is_manual && !self.context.manual);
        self.is_eligible = eligibility.is_ok();
        if let Err(refusal) = eligibility {
            self.refusal = Some(refusal);
            self.round.take_if(|it| it.ballot.is_none());
        } else {
            self.schedule(&mut expected);
            self.collect_votes(&mut expected);
        }
        let found = drain(|| self.election.poll_action().map(dispatched_election));
        assert_eq!(found, expected);
    }

    fn schedule(&mut self, actions: &mut Vec<ElectionAction>) {
        let (context, timing, now) = (&self.context, &self.timing, self.now);
        let kind = self.round.as_ref().map(|it| (it.primary, it.is_manual));
        if kind != Some((context.primary, context.manual)) || self.retry() <= Some(now) {
            actions.push(ElectionAction::AnnounceOffset);
            let round = self.round.insert(Round::default());
            (round.primary, round.is_manual) = (context.primary, context.manual);
            (round.began, round.due, round.start) = (now, now, now);
        }
        let round = self.round.as_mut().unwrap();
        if round.ballot.is_none() && !round.is_manual {
            round.rank = context.rank();
            round.turn = round.turn.max(context.shard_rank(round.primary.unwrap()));
            let turn = round.began + timing.shard_step * round.turn;
            round.due = turn + timing.election_delay + timing.rank_step * round.rank;
            let is_best = round.rank == 0 && context.siblings_reported_offsets();
            let early = timing.early_start.filter(|_| is_best);
            round.start = early.map_or(round.due, |it| round.due.min(turn + it.delay));
            if round.start <= now {
                round.due = round.due.min(now);
            }
        }
    }

    fn collect_votes(&mut self, actions: &mut Vec<ElectionAction>) {
        let (is_late, needed) = (self.expiry() < Some(self.now), self.context.quorum);
        let round = self.round.as_mut().unwrap();
        let votes = round.ballot.as_ref().map_or(0, |it| it.voters.len());
        match &round.ballot {
            _ if round.has_won => {}
            _ if is_late => {
                round.has_expired = true;
                self.refusal = Some(ElectionError::Expired { votes, needed });
            }
            Some(ballot) if votes >= needed => {
                round.has_won = true;
                actions.push(ElectionAction::Won {
                    epoch: ballot.epoch,
                });
            }
            Some(_) if round.resend_at.is_some_and(|it| it <= self.now) => self.request(actions),
            None if round.start <= self.now => self.request(actions),
            _ => {}
        }
    }

    fn request(&mut self, actions: &mut Vec<ElectionAction>) {
        let (retry, round) = (self.retry().unwrap(), self.round.as_mut().unwrap());
        let (primary, force) = (round.primary.unwrap(), round.is_manual);
        if self.timing.early_start.is_some() && self.context.primary_failed {
            actions.push(ElectionAction::AnnounceFailure { primary });
        }
        let current = &mut self.context.current_epoch;
        round.ballot.take_if(|it| {
            let repeats_max = if it.voters.is_empty() { 2 } else { 4 };
            it.is_contested || it.epoch != *current || it.repeats >= repeats_max
        });
        if let Some(Ballot { epoch, repeats, .. }) = &mut round.ballot {
            *repeats += 1;
            actions.push(ElectionAction::RepeatRequest {
                epoch: *epoch,
                force,
            });
        } else {
            current.0 += 1;
            round.ballot.insert(Ballot::default()).epoch = *current;
            actions.push(ElectionAction::RequestVotes {
                epoch: *current,
                force,
            });
        }
        // The pause doubles up to eight times, and jitter less than doubles it once more.
        let pause = self.timing.contest_pause * (1 << round.requests.min(8));
        round.requests += 1;
        if !pause.is_zero() {
            let found = self.election.poll_timeout().unwrap();
            assert!((retry.min(self.now + pause)..self.now + pause * 2).contains(&found));
            round.resend_at = Some(found);
        }
    }

    fn check_queries(&self) {
        let expected = self.round.as_ref().map_or(ElectionStatus::Idle, |round| {
            let Some(Ballot {
                epoch, ref voters, ..
            }) = round.ballot
            else {
                let (due, rank) = (round.start, round.rank);
                return ElectionStatus::Scheduled { due, rank };
            };
            let (votes, retry) = (voters.len(), self.retry().unwrap());
            match self.expiry() < Some(self.now) {
                _ if round.has_won => ElectionStatus::Won { epoch },
                true => ElectionStatus::Expired { retry },
                false => ElectionStatus::Requested { epoch, votes },
            }
        });
        assert_eq!(self.election.status(at(self.now)), expected);
        assert_eq!(self.election.poll_timeout(), self.deadline());
        assert_eq!(self.election.last_refusal(), self.refusal);
    }
}

/// Checks that the first request and its repeat have jitter within their bounds.
fn check_jitter(draw: &mut Draw, now: Instant) {
    let (mut timing, mut context) = (Timing::redis(ms(1000)), context(draw, now));
    (timing.election_jitter, timing.contest_pause) = (ms(300), ms(100));
    context.siblings.clear();
    let delays = draw.list(5, |draw| {
        let mut election = Election::new(timing, draw.word());
        election.handle_timeout(at(now), &context);
        let first = election.poll_timeout().unwrap();
        assert!((ms(500)..ms(800)).contains(&(first - now)));
        election.handle_timeout(at(first), &context);
        (first - now, election.poll_timeout().unwrap() - first)
    });
    assert!(delays.iter().any(|it| it.0 != delays[0].0));
    assert!(delays.iter().any(|it| it.1 != delays[0].1));
}

fn check_last_epoch(draw: &mut Draw, now: Instant) {
    let (mut election, mut context) = (
        Election::new(Timing::redis(ms(1000)), 0),
        context(draw, now),
    );
    (context.manual, context.current_epoch) = (true, Epoch(u64::MAX));
    election.handle_timeout(at(now), &context);
    assert_eq!(
        drain(|| election.poll_action()),
        [ElectionAction::AnnounceOffset]
    );
    assert_eq!(election.last_refusal(), Some(ElectionError::EpochExhausted));
    assert_eq!(election.poll_timeout(), Some(now + ms(4000)));
}
