//! The history of acknowledged client writes, against which the data of nodes is checked.
//!
//! A *key group* is the set of keys that one write changes together. Each write stores its *write
//! number*, which increases with every write to the group, so the stored value identifies the last
//! write that a node has applied.

use std::collections::BTreeMap;

use shoal_simnet::HostId;
use shoal_slots::{Instant, SlotSet};

use super::record::{Allowed, Flush, Record};
use super::write::{Kind, slot_of};
use super::writer::{Operation, Report};

/// The keys that one write changes together, identified by writer number and kind of write.
#[doc(hidden)]
pub type Group = (usize, Kind);

#[derive(Debug, Default)]
#[doc(hidden)]
pub struct WriteHistory {
    records: BTreeMap<Group, Record>,
    flushes: Vec<Flush>,
    /// For each node and key group, the sequence number of the latest write that the node is known
    /// to have applied. A node's entry is removed when it exits or starts a full resync.
    held: BTreeMap<HostId, BTreeMap<Group, u64>>,
    last_acknowledged: Instant,
    pub acknowledged: u64,
    /// The number of acknowledged writes that `WAIT` also confirmed on a replica.
    pub confirmed: u64,
}

impl WriteHistory {
    pub(crate) fn next_number(&mut self, group: Group) -> u64 {
        self.records.entry(group).or_default().next()
    }

    pub(crate) fn flush_sent(&mut self, now: Instant) {
        self.flushes.push(Flush {
            sent: now,
            answered: None,
        });
    }

    /// Records the reply to a write or `FLUSHALL`.
    ///
    /// `is_owner` is `true` if the replying node serves the slot. If it is `false`, the node is a
    /// stale primary, and the write may be lost.
    ///
    /// `is_unchanged(host)` returns `false` if that node has restarted or begun a full resync since
    /// the command was sent. Such a node is not required to hold the write.
    pub(crate) fn note(
        &mut self,
        now: Instant,
        report: &Report,
        is_owner: bool,
        is_unchanged: impl Fn(HostId) -> bool,
    ) {
        if report.done {
            self.last_acknowledged = now;
        }
        let (kind, number) = match report.operation {
            Operation::Write(kind, number) => (kind, number),
            Operation::Flush => return self.note_flush(now, report),
        };
        if !report.done {
            return;
        }
        let group = (report.writer, kind);
        self.acknowledged += 1;
        self.confirmed += u64::from(!report.confirmed_by.is_empty());
        if is_owner {
            let record = self.records.entry(group).or_default();
            record.acknowledge(number, report.sent, now);
        }
        let holders = report.confirmed_by.iter().copied().chain([report.by]);
        for host in holders.filter(|host| is_unchanged(*host)) {
            let held = self.held.entry(host).or_default();
            let least = held.entry(group).or_default();
            *least = number.max(*least);
        }
    }

    pub const fn last_acknowledged(&self) -> Instant {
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

    /// Stops requiring a node to hold any writes. Call this when the node exits or starts a full
    /// resync, because either can legitimately discard data.
    pub(crate) fn forget(&mut self, host: HostId) {
        self.held.remove(&host);
    }

    /// Returns, for each key group, the sequence number of the latest write that `host` is known to
    /// have applied.
    pub(crate) fn held_by(&self, host: HostId) -> impl Iterator<Item = (Group, u64)> {
        let groups = self.held.get(&host).into_iter().flatten();
        groups.map(|(group, number)| (*group, *number))
    }

    pub fn groups(&self) -> Vec<Group> {
        self.records.keys().copied().collect()
    }

    /// Returns the values that the primary may hold for a key group, given that all writes
    /// acknowledged by `until` must survive. If `until` is `None`, any value that was sent is
    /// allowed.
    pub fn allowed(&self, group: Group, until: Option<Instant>) -> Allowed {
        let Some(record) = self.records.get(&group) else {
            return Allowed::default();
        };
        match until {
            Some(until) => record.allowed(until, &self.flushes),
            None => record.anything(),
        }
    }

    /// Permits the loss of all earlier writes to `slots`, after a failover to a replica that may
    /// have lagged.
    pub fn allow_loss(&mut self, slots: &SlotSet) {
        let records = self.records.iter_mut();
        let theirs = records.filter(|((writer, _), _)| slots.contains(slot_of(*writer)));
        theirs.for_each(|(_, record)| record.allow_loss());
    }

    /// Returns whether at least one write to the key group must have survived.
    pub fn is_certain(&self, group: Group) -> bool {
        self.records.get(&group).is_some_and(Record::is_certain)
    }

    /// Resets the write history after the primary has crashed and restarted.
    ///
    /// `found` holds the sequence number that the primary loaded from disk for each key group.
    /// Later checks require those writes to survive. Call this only for a cluster with a single
    /// primary.
    pub fn reset_to(&mut self, found: &[(Group, u64)]) {
        self.flushes.clear();
        for (group, number) in found {
            let record = self.records.entry(*group).or_default();
            record.reset_to(*number);
        }
    }
}
