//! This node's pending writes of registers: sends them, repeats them, and reports their outcomes.
//!
//! Writes bypass the [`Proposer`](super::proposer::Proposer) and its one undecided proposal, so a
//! promotion never waits for a write to be decided.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use shoal_record::{Outcome, Record, Register, Write};
use shoal_slots::{Instant, NodeId};

use super::founding;
use super::proposer::Context;
use super::request::{RequestId, VoterEvent};
use super::retry_timer::RetryTimer;
use super::voter_changes::usable_voters;

/// No more concurrent writes can all apply, and a voter may answer each with the whole record.
const MAX_PENDING: usize = Register::MAX_COUNT;

#[derive(Clone, Debug, Default)]
pub(super) struct Writer {
    /// Oldest first.
    pending: Vec<Pending>,
    /// When to repeat all writes.
    timer: RetryTimer,
    /// The number of retries for the oldest write since `leader` changed.
    attempts: u32,
    /// The term of the committed record, and the first usable voter. `None` while nothing can be
    /// sent.
    leader: Option<(u64, NodeId)>,
}

impl Writer {
    pub(super) const fn is_full(&self) -> bool {
        self.pending.len() >= MAX_PENDING
    }

    pub(super) fn push(&mut self, id: RequestId, write: Write, deadline: Instant) {
        self.pending.push(Pending {
            id,
            write,
            deadline,
            is_sent: false,
        });
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let deadline = self.pending.first().map(|pending| pending.deadline);
        deadline.into_iter().chain(self.timer.poll_timeout()).min()
    }

    /// Reports the writes that a committed record decides.
    pub(super) fn handle_commit(&mut self, record: &Record, events: &mut VecDeque<VoterEvent>) {
        self.finish(events, |pending| pending.write.outcome(record));
    }

    pub(super) fn handle_status(&mut self, from: NodeId) {
        self.timer.handle_status(from);
    }

    /// Gives up the writes that have expired, and sends the others unless `must_yield`.
    pub(super) fn advance(&mut self, cx: &mut Context<'_>, must_yield: bool) {
        let has_record = cx.agreement.is_bound();
        self.finish(cx.events, |pending| {
            (pending.deadline <= cx.now || !has_record).then_some(Outcome::Unknown)
        });
        let Some(record) = cx.agreement.record().filter(|_| !self.pending.is_empty()) else {
            self.timer = RetryTimer::default();
            return;
        };
        // A member without registers may have joined since the write was accepted.
        let may_send = !must_yield
            && cx.gossip.reaches_majority()
            && founding::check_register_support(cx.gossip, record).is_ok();
        let voters = usable_voters(cx.gossip, cx.agreement);
        let Some(first) = voters.first().filter(|_| may_send) else {
            (self.timer, self.leader) = (RetryTimer::default(), None);
            return;
        };
        // Promotions start with the first voter. A write to another would cause a competing
        // election.
        let leader = Some((record.stamp().term, *first));
        let is_new_leader = core::mem::replace(&mut self.leader, leader) != leader;
        if is_new_leader {
            self.reset_backoff();
        }
        let is_due = self.timer.advance(cx.now, cx.gossip, cx.agreement);
        self.attempts += u32::from(is_due);
        let via = voters[self.attempts as usize % voters.len()];
        for pending in &mut self.pending {
            if !core::mem::replace(&mut pending.is_sent, true) || is_new_leader || is_due {
                cx.agreement.send_write(via, &pending.write);
            }
        }
        self.timer
            .schedule(cx.now, self.attempts, true, cx.gossip, cx.rng);
    }

    fn reset_backoff(&mut self) {
        (self.timer, self.attempts) = (RetryTimer::default(), 0);
    }

    /// Reports and removes the writes for which `outcome` returns a result.
    fn finish(
        &mut self,
        events: &mut VecDeque<VoterEvent>,
        outcome: impl Fn(&Pending) -> Option<Outcome>,
    ) {
        let oldest = self.pending.first().map(|pending| pending.id);
        self.pending.retain(|pending| {
            let Some(outcome) = outcome(pending) else {
                return true;
            };
            let outcome = if pending.is_sent {
                outcome
            } else {
                Outcome::Rejected
            };
            events.push_back(VoterEvent::Written(pending.id, outcome));
            false
        });
        if self.pending.first().map(|pending| pending.id) != oldest {
            self.reset_backoff();
        }
    }
}

#[derive(Clone, Debug)]
struct Pending {
    id: RequestId,
    write: Write,
    deadline: Instant,
    is_sent: bool,
}
