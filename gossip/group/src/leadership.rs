//! Elects the leader by a compare-and-set of one register of the record.
//!
//! The register holds a [`Claim`]. A process leads only after its own write has applied, so it
//! never resumes an earlier token, and each write raises the token that it replaces. Failure
//! detection only decides when to write, and cannot give two processes one token.

use alloc::collections::VecDeque;
use alloc::format;
use core::time::Duration;

use shoal_coordinator::{Coordinator, RequestId};
use shoal_gossip::Peer;
use shoal_record::{Outcome, Position, Record, Register};
use shoal_slots::{Instant, NodeId, Now};

use crate::event::{Event, Leader};
use crate::view::View;

const REGISTER: &str = "leader";

#[derive(Debug, Default)]
pub(crate) struct Leadership {
    /// The token of this process, while it leads.
    token: Option<u64>,
    /// The pending write of this process.
    write: Option<RequestId>,
    /// The version of the register that this process has written, until it stops leading.
    written: Option<Position>,
    /// The token in the last [`Event::NewLeader`].
    reported: Option<u64>,
    /// The greatest token that this process has read, also in a record that it has left.
    greatest: u64,
    /// Since when this process has been in a majority that lacks a leader.
    vacant_since: Option<Instant>,
}

impl Leadership {
    pub(crate) const fn is_leading(&self) -> bool {
        self.token.is_some()
    }

    /// Returns the process that has claimed the leadership, unless it is known not to lead.
    pub(crate) fn leader(&self, view: View<'_>) -> Option<Leader> {
        let Claim { id, token } = Claim::in_record(view.record()?)?;
        let is_current = id != view.my_id() || self.is_leading();
        let member = view.member(id)?;
        (is_current && view.is_voter(id)).then_some(Leader { member, token })
    }

    pub(crate) fn handle_outcome(&mut self, write: RequestId, outcome: Outcome) {
        if self.write.take_if(|pending| *pending == write).is_some()
            && let Outcome::Applied(version) = outcome
        {
            self.written = Some(version);
        }
    }

    /// Ends the leadership of this process, and disregards its pending write.
    pub(crate) fn resign(&mut self, events: &mut VecDeque<Event>) {
        self.write = None;
        self.vacant_since = None;
        self.step_down(events);
    }

    fn step_down(&mut self, events: &mut VecDeque<Event>) {
        self.written = None;
        events.extend(self.token.take().map(Event::LeadershipLost));
    }

    /// Reports the changes of the leader since the last call.
    pub(crate) fn observe(&mut self, view: View<'_>, events: &mut VecDeque<Event>) {
        let register = view.record().map(|record| record.register(REGISTER));
        let claim = register.as_ref().and_then(Claim::parse);
        let abandoned = view.agreement().and_then(|own| own.abandoned_record());
        if let Some(last) = claim.or_else(|| Claim::in_record(abandoned?)) {
            self.greatest = self.greatest.max(last.token);
        }
        let is_mine = register.is_some_and(|register| Some(register.version) == self.written);
        match claim.filter(|_| is_mine && view.is_in_majority()) {
            Some(Claim { token, .. }) if !self.is_leading() => {
                self.token = Some(token);
                events.push_back(Event::Elected(token));
            }
            Some(_) => {}
            None => self.step_down(events),
        }
        if let Some(leader) = self.leader(view).filter(|_| !self.is_leading())
            && self.reported.replace(leader.token) != Some(leader.token)
        {
            events.push_back(Event::NewLeader(leader));
        }
    }

    /// Claims the leadership once it has been vacant for long enough.
    pub(crate) fn tick(&mut self, now: Now, timeout: Duration, coordinator: &mut Coordinator) {
        let view = View::new(coordinator);
        let is_candidate = !self.is_leading() && self.write.is_none() && view.is_in_majority();
        let register = coordinator.register(REGISTER).filter(|_| is_candidate);
        let Some(register) = register.filter(|register| is_vacant(view, register)) else {
            self.vacant_since = None;
            return;
        };
        // The first quarter lets a process that has just returned correct its FAIL flags. The
        // others keep the candidates from competing.
        let delay = timeout / 4 * (view.rank() + 1);
        let since = *self.vacant_since.get_or_insert(now.instant);
        let Some(next) = self.greatest.checked_add(1) else {
            return;
        };
        if now.instant - since >= delay {
            // The wall clock matters only if the earlier tokens were lost with their voters.
            let value = format!("{} {}", next.max(now.unix_micros), view.my_id());
            let value = Some(value.as_bytes());
            // After an error, the next tick tries again.
            let write = coordinator.compare_and_set(now, REGISTER, register.version, value);
            self.write = write.ok();
        }
    }
}

/// Returns whether the group has had a leader since it was founded.
pub(crate) fn has_had_leader(view: View<'_>) -> bool {
    view.record().and_then(Claim::in_record).is_some()
}

/// Returns whether `register` names no working leader other than this process.
fn is_vacant(view: View<'_>, register: &Register) -> bool {
    Claim::parse(register).is_none_or(|Claim { id, .. }| {
        id == view.my_id() || !view.is_voter(id) || view.peer(id).is_none_or(Peer::is_failed)
    })
}

/// The value of the register: the token in decimal, a space, and the leader's ID.
#[derive(Clone, Copy)]
struct Claim {
    token: u64,
    id: NodeId,
}

impl Claim {
    fn in_record(record: &Record) -> Option<Self> {
        Self::parse(&record.register(REGISTER))
    }

    fn parse(register: &Register) -> Option<Self> {
        let text = str::from_utf8(register.value.as_ref()?).ok()?;
        let (token, id) = text.split_once(' ')?;
        Some(Self {
            token: token.parse().ok()?,
            id: id.parse().ok()?,
        })
    }
}
