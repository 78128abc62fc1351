//! Everything that clients were told: the histories that invariants are checked against.

use std::collections::BTreeMap;

use shoal_simnet::HostId;
use shoal_slots::{Instant, SlotSet};

use super::record::{Allowed, Flush, Record};
use super::write::{Kind, slot_of};
use super::writer::{Deed, Report};

/// The keys that one writer writes together.
pub(crate) type Group = (usize, Kind);

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    records: BTreeMap<Group, Record>,
    flushes: Vec<Flush>,
    /// What a node has for certain, for as long as it neither ends nor copies another one anew.
    held: BTreeMap<HostId, BTreeMap<Group, u64>>,
    /// When a client was last told that something is done.
    last_acknowledged: Instant,
    /// How many writes were acknowledged.
    pub(crate) acknowledged: u64,
    /// How many of them a replica had confirmed.
    pub(crate) confirmed: u64,
}

impl Ledger {
    /// The next write of a group.
    pub(crate) fn next_number(&mut self, group: Group) -> u64 {
        self.records.entry(group).or_default().next()
    }

    pub(crate) fn flush_sent(&mut self, now: Instant) {
        self.flushes.push(Flush {
            sent: now,
            answered: None,
        });
    }

    /// Something was answered. `lasting` says whether the slot was that node's to write to: what another node says that
    /// does not know yet that he was replaced is not counted. `same` says of a node whether it is what it was when the
    /// command was sent.
    pub(crate) fn note(
        &mut self,
        now: Instant,
        report: &Report,
        lasting: bool,
        same: impl Fn(HostId) -> bool,
    ) {
        if report.done {
            self.last_acknowledged = now;
        }
        let (kind, number) = match report.deed {
            Deed::Write(kind, number) => (kind, number),
            Deed::Flush => return self.note_flush(now, report),
        };
        if !report.done {
            return;
        }
        let group = (report.writer, kind);
        self.acknowledged += 1;
        self.confirmed += u64::from(!report.confirmed_by.is_empty());
        if lasting {
            let record = self.records.entry(group).or_default();
            record.acknowledge(number, report.sent, now);
        }
        let holders = report.confirmed_by.iter().copied().chain([report.by]);
        for host in holders.filter(|host| same(*host)) {
            let held = self.held.entry(host).or_default();
            let least = held.entry(group).or_default();
            *least = number.max(*least);
        }
    }

    pub(crate) const fn last_acknowledged(&self) -> Instant {
        self.last_acknowledged
    }

    fn note_flush(&mut self, now: Instant, report: &Report) {
        if report.done {
            let sent = self.flushes.iter_mut().find(|it| it.sent == report.sent);
            if let Some(flush) = sent {
                flush.answered = Some(now);
            }
        } else {
            self.flushes.retain(|flush| flush.sent != report.sent);
        }
    }

    /// The node ended, or follows another history.
    pub(crate) fn forget(&mut self, host: HostId) {
        self.held.remove(&host);
    }

    /// What a node has for certain.
    pub(crate) fn held_by(&self, host: HostId) -> impl Iterator<Item = (Group, u64)> {
        let groups = self.held.get(&host).into_iter().flatten();
        groups.map(|(group, number)| (*group, *number))
    }

    /// All groups that were ever written.
    pub(crate) fn groups(&self) -> Vec<Group> {
        self.records.keys().copied().collect()
    }

    /// What may be found of a group where all was written, if everything that was acknowledged up to a time is there.
    /// Without a time, anything that was ever sent.
    pub(crate) fn allowed(&self, group: Group, until: Option<Instant>) -> Allowed {
        let Some(record) = self.records.get(&group) else {
            return Allowed::default();
        };
        match until {
            Some(until) => record.allowed(until, &self.flushes),
            None => record.anything(),
        }
    }

    /// A replica took a primary's place, and may have had less than it.
    pub(crate) fn excuse(&mut self, slots: &SlotSet) {
        let records = self.records.iter_mut();
        let theirs = records.filter(|((writer, _), _)| slots.contains(slot_of(*writer)));
        theirs.for_each(|(_, record)| record.excuse());
    }

    /// Whether something of a group must be there, and whole.
    pub(crate) fn is_certain(&self, group: Group) -> bool {
        self.records.get(&group).is_some_and(Record::is_certain)
    }

    /// The only node that is written to started anew, and this is what it has.
    pub(crate) fn begin_anew(&mut self, found: &[(Group, u64)]) {
        self.flushes.clear();
        for (group, number) in found {
            let record = self.records.entry(*group).or_default();
            record.begin_anew(*number);
        }
    }
}
