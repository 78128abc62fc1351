//! The decision whether a starting or joining node may serve clients.

use shoal_record::RecordId;

use super::context::Context;
use super::edition::{Edition, Revision};
use super::error::Refusal;
use super::facts::{Electorate, RecordFacts};
use super::keeper::Keeper;
use super::output::{Output, Timer, Topic};
use super::poll::Poll;
use super::read;

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Gate {
    pub(super) poll: Poll,
    phase: Phase,
    /// The record in the previous facts.
    record: Option<RecordId>,
    pub(super) refusal: Option<Refusal>,
}

#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
enum Phase {
    /// The node has received no facts.
    Starting,
    /// The node's record may be outdated.
    Reading,
    /// The read goes on, but has taken so long that the stored options may be used.
    Overdue,
    /// The node knows the newest version, or has no voters to ask.
    Informed,
    /// The node has applied that version. It applies later ones while it serves clients.
    Settled,
}

impl Gate {
    pub(super) const fn new() -> Self {
        Self {
            poll: Poll::new(Topic::Startup),
            phase: Phase::Starting,
            record: None,
            refusal: Some(Refusal::AwaitsVoters),
        }
    }

    /// Starts a read if the node has just started, or has joined a cluster with a document. A record
    /// that arrives without a document does not interrupt the clients.
    pub(super) fn handle_facts(&mut self, cx: &mut Context) {
        let record = cx.facts.record.as_ref().map(|it| it.position.id);
        let is_starting = self.phase == Phase::Starting;
        if core::mem::replace(&mut self.record, record) == record && !is_starting {
            return;
        }
        self.poll.stop();
        if record.is_some() && is_starting || cx.facts.committed().is_some() {
            self.phase = Phase::Reading;
            cx.push(Output::Start(Timer::Startup));
        } else if self.phase != Phase::Settled {
            self.phase = Phase::Informed;
        }
    }

    /// Returns whether the gate is open only because the read has taken too long.
    pub(super) fn is_overdue(&self) -> bool {
        self.phase == Phase::Overdue
    }

    pub(super) fn handle_timer(&mut self) {
        if self.phase == Phase::Reading {
            self.phase = Phase::Overdue;
        }
    }

    /// Continues the read. Returns the reason why the users of the document `applied` must not
    /// serve clients, if there is one.
    pub(super) fn check_users(
        &mut self,
        keeper: &Keeper,
        applied: Option<Revision>,
        cx: &mut Context,
    ) -> Result<(), Refusal> {
        let stored = keeper.current().map(Edition::revision);
        let newest = cx.facts.committed().or(stored);
        // While a cluster converts to management, each restart would otherwise wait for the timer.
        // After the timer, a majority of unmanaged voters would keep the node overdue forever.
        let counts_unmanaged = newest.is_none() || self.phase == Phase::Overdue;
        if matches!(self.phase, Phase::Reading | Phase::Overdue)
            && read::advance(&mut self.poll, counts_unmanaged, cx)
        {
            self.phase = Phase::Informed;
        }
        // In a new cluster, only the voters have agreed to the coming document.
        let is_new = |it: &RecordFacts| it.electorate == Electorate::Voters;
        if cx.facts.record.as_ref().is_some_and(is_new) && cx.facts.committed().is_none() {
            self.phase = self.phase.min(Phase::Informed);
            return Err(Refusal::Fetching(1));
        }
        // Without a cluster ID, the stored document may be that of another cluster.
        let has_own = stored.is_some() && cx.facts.cluster.is_some();
        let record = cx.facts.record.as_ref();
        let is_behind = record.is_some_and(|it| read::is_behind(&self.poll, it));
        let required = match self.phase {
            Phase::Starting | Phase::Reading => return Err(Refusal::AwaitsVoters),
            Phase::Overdue if record.is_some_and(|it| it.is_unknown) => {
                return Err(Refusal::Forgotten);
            }
            Phase::Overdue if is_behind => return Err(Refusal::AwaitsVoters),
            Phase::Overdue if has_own && cx.facts.record_with_majority().is_none() => stored,
            Phase::Overdue | Phase::Informed => newest,
            Phase::Settled => return Ok(()),
        };
        match required {
            _ if required == applied => Ok(()),
            Some(it) if required != stored => Err(Refusal::Fetching(it.version)),
            Some(_) => Err(Refusal::Applying),
            None => Ok(()),
        }
    }

    /// Opens or closes the gate. Only the opening waits for an attempt to apply the libraries, and
    /// not for its success, which can depend on a long load or on a failover.
    pub(super) fn update(&mut self, users: Result<(), Refusal>, awaits_libraries: bool) {
        let stays_closed = awaits_libraries && self.refusal.is_some();
        self.refusal = users.err().or(stays_closed.then_some(Refusal::Applying));
        if self.refusal.is_none() && self.phase == Phase::Informed {
            self.phase = Phase::Settled;
        }
    }

    pub(super) fn check_invariants(&self) {
        self.poll.check_invariants();
        // Until the read ends or is overdue, the stored document may have revoked passwords.
        assert!(self.refusal.is_some() || self.phase >= Phase::Overdue);
    }
}
