//! The queue of this node's requests: sends their proposals, repeats them, and reports results.

use alloc::collections::VecDeque;
use core::mem::discriminant;

use rand_pcg::Pcg64Mcg;
use shoal_gossip::Gossip;
use shoal_record::{Agreement, Change, Key, Record};
use shoal_slots::{Instant, NodeId};

use super::goal::{Goal, Step, StepResult};
use super::request::{RequestError, RequestId, VoterEvent};
use super::retry_timer::RetryTimer;
use super::sync::SyncTracker;
use super::voter_changes::usable_voters;

const MAX_REQUESTS: usize = 1024;

#[derive(Clone, Debug)]
struct Request {
    /// `None` for a request of the coordinator itself, whose result is not reported.
    id: Option<RequestId>,
    goal: Goal,
    deadline: Option<Instant>,
    /// Whether the agreement's undecided proposal, if any, belongs to this request.
    has_proposed: bool,
    has_ever_proposed: bool,
}

impl Request {
    fn next_step(&self, cx: &Context<'_>) -> StepResult {
        let is_confirmed = self.has_ever_proposed && cx.agreement.undecided().is_none();
        let step = match self.goal.next_step(cx.gossip, cx.agreement, cx.sync) {
            Err(RequestError::WouldLoseMajority(node))
                if cx.agreement.undecided() == Some(Key::Voters)
                    || cx.agreement.pending_removal() == Some(node) =>
            {
                return Err(RequestError::RemovalPending(node));
            }
            result => result?,
        };
        if let (Goal::Promote(primary), Step::Propose(_)) = (&self.goal, &step)
            && let Some((record, paused_in)) = cx.agreement.record().zip(cx.paused_in)
            && record.version_of(Key::Shard(*primary)) > paused_in
        {
            return Ok(Step::Wait);
        }
        if step == Step::Done
            && self.goal.needs_commit()
            && cx.agreement.is_bound()
            && !is_confirmed
        {
            return Ok(Step::Propose(Change::Touch(Key::Voters)));
        }
        Ok(step)
    }

    const fn is_own_fence(&self) -> bool {
        self.id.is_none() && matches!(self.goal, Goal::Fence(_))
    }

    fn is_expired(&self, now: Instant) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= now)
    }
}

/// Works on one request at a time, in order.
#[derive(Clone, Debug, Default)]
pub(super) struct Proposer {
    requests: VecDeque<Request>,
    next_id: u64,
    /// The last probe or proposal, which is not sent again before a retry.
    sent: Option<Step>,
    timer: RetryTimer,
    /// The number of retries since the last progress.
    attempts: u32,
    /// The number of times since the last progress that this voter has retried or given up its own
    /// work. Unlike `attempts`, it outlasts an election that was given up.
    voter_retries: u32,
}

/// The state that a [`Proposer`] reads and changes.
pub(super) struct Context<'a> {
    /// Whether the proposal that was undecided when this node abandoned its record may have applied.
    pub(super) may_have_missed_commit: bool,
    /// In a planned failover, the latest record version in which the primary is known to be paused.
    pub(super) paused_in: Option<u64>,
    pub(super) now: Instant,
    pub(super) gossip: &'a Gossip,
    pub(super) agreement: &'a mut Agreement,
    pub(super) sync: &'a SyncTracker,
    pub(super) rng: &'a mut Pcg64Mcg,
    pub(super) events: &'a mut VecDeque<VoterEvent>,
}

impl Proposer {
    pub(super) fn is_full(&self) -> bool {
        self.requests.len() >= MAX_REQUESTS
    }

    pub(super) fn has_goal(&self, is_wanted: impl Fn(&Goal) -> bool) -> bool {
        self.requests.iter().any(|it| is_wanted(&it.goal))
    }

    pub(super) const fn next_id(&mut self) -> RequestId {
        self.next_id += 1;
        RequestId(self.next_id - 1)
    }

    /// Queues a request of the driver.
    pub(super) fn push(&mut self, goal: Goal, deadline: Option<Instant>) -> RequestId {
        let id = self.next_id();
        self.requests.push_back(Request {
            id: Some(id),
            goal,
            deadline,
            has_proposed: false,
            has_ever_proposed: false,
        });
        id
    }

    /// Puts a goal of the coordinator ahead of all requests. Returns `false` if it is already queued.
    pub(super) fn push_front(&mut self, goal: Goal) -> bool {
        if self.has_goal(|queued| *queued == goal) {
            return false;
        }
        self.requests.push_front(Request {
            id: None,
            goal,
            deadline: None,
            has_proposed: false,
            has_ever_proposed: false,
        });
        true
    }

    /// Stops proposing this replica's promotion, and cancels a proposal that is under way.
    pub(super) fn withdraw_promotion(&mut self) {
        let is_promotion = |it: &Request| matches!(it.goal, Goal::Promote(_));
        self.requests.retain(|it| !is_promotion(it));
    }

    /// Queues a fence of the coordinator itself, in place of an earlier one.
    pub(super) fn set_fence(&mut self, nonce: u64) {
        self.requests.retain(|it| !it.is_own_fence());
        self.push_front(Goal::Fence(nonce));
    }

    pub(super) fn has_own_fence(&self) -> bool {
        self.requests.iter().any(Request::is_own_fence)
    }

    /// Replaces or withdraws this node's promotion as the newest copy. Returns whether it is new.
    pub(super) fn set_newest_promotion(&mut self, change: Option<Change>) -> bool {
        self.requests.retain(|it| match &it.goal {
            Goal::PromoteNewest(queued) => change.as_ref() == Some(queued),
            _ => true,
        });
        change.is_some_and(|change| self.push_front(Goal::PromoteNewest(change)))
    }

    /// Restarts the backoff after a commit or a change in the reachable voters.
    pub(super) fn reset_backoff(&mut self) {
        self.voter_retries = 0;
        self.become_idle();
    }

    fn become_idle(&mut self) {
        (self.sent, self.timer, self.attempts) = (None, RetryTimer::default(), 0);
    }

    pub(super) fn handle_status(&mut self, from: NodeId) {
        self.timer.handle_status(from);
    }

    /// Returns the next retry or tick, or the next deadline after `now`.
    pub(super) fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        let deadlines = self.requests.iter().filter_map(|request| request.deadline);
        deadlines
            .filter(|at| *at > now)
            .chain(self.timer.poll_timeout())
            .min()
    }

    /// Reports finished requests, and sends what the first unfinished one needs.
    pub(super) fn advance(&mut self, cx: &mut Context<'_>) {
        let step = self.next_step(cx);
        let is_due = self.timer.advance(cx.now, cx.gossip, cx.agreement);
        self.attempts += u32::from(is_due);
        let is_new = match (&self.sent, &step) {
            (Some(sent @ Step::Probe(_)), _) => discriminant(sent) != discriminant(&step),
            (sent, _) => sent.as_ref() != Some(&step),
        };
        let needs_retry = cx.agreement.needs_retry();
        match &step {
            Step::Found(record) => drop(cx.agreement.found(Record::clone(record))),
            Step::Probe(nodes) if is_new || is_due => {
                nodes.iter().for_each(|node| cx.agreement.probe(*node));
            }
            Step::Propose(change) if is_new || is_due => self.propose(cx, change, is_due),
            _ if is_due && needs_retry && cx.gossip.reaches_majority() => {
                self.voter_retries = self.voter_retries.saturating_add(1);
                cx.agreement.retry();
            }
            _ => {}
        }
        if matches!(step, Step::Done | Step::Wait) && !cx.agreement.needs_retry() {
            return self.become_idle();
        }
        let can_start_term = matches!(step, Step::Propose(_)) || cx.agreement.needs_retry();
        let attempts = self.attempts.max(self.voter_retries);
        self.timer
            .schedule(cx.now, attempts, can_start_term, cx.gossip, cx.rng);
        self.sent = Some(step);
    }

    /// Completes the requests that have reached their goal or failed. Returns the step for the next
    /// one, or a step that first decides an abandoned proposal.
    fn next_step(&mut self, cx: &mut Context<'_>) -> Step {
        let undecided = cx.agreement.undecided();
        let cancel = undecided.map(|key| Step::Propose(Change::Touch(key)));
        let mut step = None;
        self.requests.retain_mut(|request| {
            // The new primary deletes the imported keys. The request may wait for its outcome until
            // this node is promoted again, and must then not propose the move once more.
            if matches!(request.goal, Goal::Import(..)) && cx.gossip.myself().is_replica() {
                request.deadline = Some(cx.now);
            }
            let is_first = step.is_none();
            let owns_undecided =
                request.has_proposed && (undecided.is_some() || cx.may_have_missed_commit);
            let result = match is_first.then(|| request.next_step(cx)) {
                Some(Ok(Step::Done)) => Ok(()),
                Some(Err(error)) => Err(error),
                _ if request.is_expired(cx.now) => Err(request.goal.timeout_error(cx.gossip)),
                Some(Ok(next)) => {
                    let is_blocked = undecided.is_some() && !request.has_proposed;
                    let is_proposal = matches!(next, Step::Propose(_));
                    request.has_proposed = is_proposal && !is_blocked;
                    request.has_ever_proposed |= request.has_proposed;
                    step = cancel
                        .clone()
                        .filter(|_| !request.has_proposed)
                        .or(Some(next));
                    return true;
                }
                None => {
                    request.has_proposed &= request.goal.needs_certain_outcome();
                    return true;
                }
            };
            if result.is_err() && owns_undecided && request.goal.needs_certain_outcome() {
                step = step.take().or(cancel.clone());
                return true;
            }
            cx.events
                .extend(request.id.map(|id| VoterEvent::Completed(id, result)));
            false
        });
        step.or(cancel).unwrap_or(Step::Done)
    }

    fn propose(&self, cx: &mut Context<'_>, change: &Change, is_retry: bool) {
        // Without a majority, every attempt would only start another futile election.
        let is_possible = cx.gossip.reaches_majority() || cx.gossip.authority().voters().is_none();
        let Some(via) = self.choose_voter(cx, change).filter(|_| is_possible) else {
            return;
        };
        if is_retry && via == cx.gossip.my_id() {
            cx.agreement.retry();
        }
        let epoch = cx.gossip.current_epoch();
        cx.agreement.propose(via, epoch, change.clone());
    }

    /// Returns the voter to send `change` to.
    fn choose_voter(&self, cx: &Context<'_>, change: &Change) -> Option<NodeId> {
        let record = cx.agreement.record()?;
        let mut voters = usable_voters(cx.gossip, cx.agreement);
        voters.retain(|node| *change != Change::RemoveVoter(*node));
        // The primary of a forced failover is probably down, even if it is not flagged yet.
        let is_replaced = |node| match change {
            Change::Promote { from, to }
            | Change::PromoteMember { from, to, .. }
            | Change::PromoteUnclean { from, to, .. } => *from == node && from != to,
            // So is a member that is leaving the sync set.
            Change::SetSyncSet { primary, members } => {
                let entry = record.sync_entry(primary);
                entry.is_some_and(|it| it.members.contains_key(&node))
                    && !members.contains_key(&node)
            }
            _ => false,
        };
        voters.sort_by_key(|node| is_replaced(*node));
        let index = (self.attempts as usize).checked_rem(voters.len())?;
        voters.get(index).copied()
    }
}
