//! Founds the group, and keeps the voters equal to the processes at the configured addresses.
//!
//! A record is founded only if the process at every address has confirmed that it has none. A
//! process that is down or cut off therefore prevents a second group, however many others restart
//! without their state.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use shoal_coordinator::{Command, Coordinator, RequestId};
use shoal_record::{Agreement, Record};
use shoal_slots::{Instant, NodeId, Now};

use crate::config::Config;
use crate::event::Event;
use crate::leadership::has_had_leader;
use crate::view::View;

/// The number of timeouts for which the majority must appear lost. By then, this process has
/// received any newer record, and has noticed any member that was already down.
const LOSS_TIMEOUTS: u32 = 2;
/// The time to allow for a founding, in addition to the time in which all members notice the loss.
/// It covers two attempts of the coordinator.
const FOUNDING_TIME: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct Voters {
    /// The pending founding or change of the voters.
    request: Option<RequestId>,
    /// Whether [`Event::BecameVoter`] has been reported, and this process can still vote.
    has_reported_vote: bool,
    /// Since when every address has had a member, although the record has had no majority.
    lost_since: Option<Instant>,
    /// Since when every address has had a member, although this process has abandoned its record.
    abandoned_since: Option<Instant>,
}

impl Voters {
    /// Handles the end of a request. The next tick repeats one that has failed.
    pub(crate) fn handle_completed(&mut self, request: RequestId) {
        self.request.take_if(|pending| *pending == request);
    }

    /// Restarts the waits, which must not include a time without inputs.
    pub(crate) const fn handle_pause(&mut self) {
        self.lost_since = None;
        self.abandoned_since = None;
    }

    pub(crate) fn observe(&mut self, view: View<'_>, events: &mut VecDeque<Event>) {
        if !view.can_vote() {
            self.has_reported_vote = false;
        } else if !self.has_reported_vote && is_record_current(view) {
            self.has_reported_vote = true;
            events.push_back(Event::BecameVoter);
        }
    }

    pub(crate) fn tick(
        &mut self,
        now: Now,
        config: &Config,
        is_leading: bool,
        coordinator: &mut Coordinator,
        events: &mut VecDeque<Event>,
    ) {
        let view = View::new(coordinator);
        let addresses = config.members.iter();
        let everyone: Option<Vec<_>> = addresses.map(|at| view.member_at(*at)).collect();
        let is_lost = everyone.is_some() && has_lost_majority(view, config);
        let has_abandoned =
            everyone.is_some() && view.agreement().is_some_and(Agreement::is_abandoned);
        let lost_for = duration_of(is_lost, &mut self.lost_since, now);
        let abandoned_for = duration_of(has_abandoned, &mut self.abandoned_since, now);
        let loss_time = config.timeout * LOSS_TIMEOUTS;
        if lost_for > loss_time {
            coordinator.abandon_voters(now);
            events.push_back(Event::MajorityLost);
        } else if abandoned_for > 2 * loss_time + FOUNDING_TIME {
            // The others have not abandoned their record, so join it as a process without state.
            let reset = Command::Reset {
                hard: false,
                has_keys: false,
            };
            let result = coordinator.submit(now, reset);
            debug_assert!(result.is_ok(), "a process without voters can be reset");
        } else if self.request.is_none() {
            // A voter that is gone can block the first claim, so a leader cannot be required yet.
            let is_first = || view.is_in_majority() && !has_had_leader(view) && view.rank() == 0;
            let step = match view.record() {
                None => everyone.and_then(|everyone| founding_step(view, everyone)),
                Some(record) if is_leading || is_first() => replacement_step(view, config, record),
                Some(_) => None,
            };
            self.request = step.and_then(|step| step.request(now, coordinator));
        }
    }
}

enum Step {
    /// Asks every member whether it has a record.
    Probe,
    /// Adds voters, or founds a record with them.
    Add(Vec<NodeId>),
    Remove(NodeId),
}

impl Step {
    /// Returns `None` if the coordinator refuses the step for now.
    fn request(self, now: Now, coordinator: &mut Coordinator) -> Option<RequestId> {
        let request = match self {
            // A founding without voters collects the statuses, and then fails.
            Self::Probe => coordinator.add_voters(now, &[]),
            Self::Add(ids) => {
                let ids: Vec<&str> = ids.iter().map(NodeId::as_str).collect();
                coordinator.add_voters(now, &ids)
            }
            Self::Remove(id) => coordinator.remove_voter(now, id.as_str()),
        };
        request.ok()
    }
}

/// Returns the next step of the process with the lowest ID among `everyone`, if that is this one.
///
/// The coordinator checks the statuses too. But if it found a record, it would add this process to
/// the voters before the process that it replaces is removed.
fn founding_step(view: View<'_>, everyone: Vec<NodeId>) -> Option<Step> {
    let has_no_record = |id: &NodeId| view.status_of(*id).is_some_and(|status| !status.is_active);
    if everyone.iter().min() != Some(&view.my_id()) {
        None
    } else if everyone.iter().all(has_no_record) {
        Some(Step::Add(everyone))
    } else {
        Some(Step::Probe)
    }
}

/// Returns the next change of the voters.
///
/// A voter that is merely down stays, because it may return. One that has been replaced is removed
/// before its successor is added, so that the change needs no more than the remaining majority.
fn replacement_step(view: View<'_>, config: &Config, record: &Record) -> Option<Step> {
    let mut members = config.members.iter().filter_map(|at| view.member_at(*at));
    let newcomer = members.find(|id| !view.is_voter(*id) && view.version_at(*id).is_some());
    let voters = record.voters();
    let needs_seat = newcomer.is_some_and(|id| !voters.contains_key(&id));
    if voters.len() + usize::from(needs_seat) <= config.members.len() {
        return newcomer.map(|id| Step::Add([id].into()));
    }
    let is_in_place = |id: &NodeId| {
        let address = view.address_of(*id);
        let address = address.filter(|address| config.members.contains(address));
        address.is_some_and(|address| view.member_at(address).is_none_or(|other| other == *id))
    };
    let obsolete = voters.keys().filter(|id| !is_in_place(id));
    let down_first = obsolete.min_by_key(|id| view.member(**id).is_some());
    down_first.copied().map(Step::Remove)
}

/// Returns whether a majority of the voters have reported their record since this process started,
/// and no member has a newer one. A saved record may list a process that has since been removed.
fn is_record_current(view: View<'_>) -> bool {
    let Some(record) = view.record() else {
        return false;
    };
    let has_reported = |id: &NodeId| view.is_voter(*id) && view.version_at(*id).is_some();
    let reports = view.members().filter(|up| has_reported(&up.id));
    reports.count() > record.voters().len() / 2 && is_newest(view, record)
}

/// Returns whether no member is known to have a later version of `record`.
fn is_newest(view: View<'_>, record: &Record) -> bool {
    let mut versions = view.members().filter_map(|up| view.version_at(up.id));
    versions.all(|version| version <= record.stamp().version)
}

/// Returns whether the members are too few of the voters to commit a change, and none of them has
/// a newer record.
fn has_lost_majority(view: View<'_>, config: &Config) -> bool {
    let (Some(agreement), Some(record)) = (view.agreement(), view.record()) else {
        return false;
    };
    let is_usable = |id: &&NodeId| view.member(**id).is_some() && view.is_voter(**id);
    let lacks_majority = |removed: Option<NodeId>, added: usize| {
        let voters = record.voters().keys().filter(|id| Some(**id) != removed);
        voters.clone().filter(is_usable).count() <= (voters.count() + added) / 2
    };
    // An uncommitted copy needs a majority of its own voters. The count with a vacant seat is at
    // most the number of addresses, so usable voters at a majority of them always suffice.
    let may_be_adding = agreement.needs_retry() && record.voters().len() < config.members.len();
    (lacks_majority(None, may_be_adding.into()) || lacks_majority(agreement.pending_removal(), 0))
        && is_newest(view, record)
}

/// Returns for how long `condition` has held without interruption, and updates `since`.
fn duration_of(condition: bool, since: &mut Option<Instant>, now: Now) -> Duration {
    *since = condition.then(|| since.unwrap_or(now.instant));
    since.map_or(Duration::ZERO, |since| now.instant - since)
}
