//! The recent replication offsets of one member, which show whether a replica is current.

use core::time::Duration;
use std::collections::VecDeque;

use shoal_slots::Instant;

#[derive(Debug, Default)]
pub(super) struct Offsets {
    /// Each new offset with the time of its first report, oldest first.
    changes: VecDeque<(Instant, u64)>,
    reported_at: Instant,
}

impl Offsets {
    /// Records a report, and forgets the offsets that were outdated `memory` ago.
    pub(super) fn record(&mut self, now: Instant, offset: u64, memory: Duration) {
        self.reported_at = now;
        if self.latest() != Some(offset) {
            self.changes.push_back((now, offset));
        }
        while (self.changes.get(1)).is_some_and(|(at, _)| now.since(*at) > memory) {
            self.changes.pop_front();
        }
    }

    pub(super) fn latest(&self) -> Option<u64> {
        self.changes.back().map(|(_, offset)| *offset)
    }

    /// Returns the offset of `age` before the last report, if the reports go back that far.
    pub(super) fn earlier(&self, age: Duration) -> Option<u64> {
        let mut changes = self.changes.iter().rev();
        let change = changes.find(|(at, _)| self.reported_at.since(*at) >= age);
        change.map(|(_, offset)| *offset)
    }

    /// Returns whether there has been a report within `age`.
    pub(super) fn is_recent(&self, now: Instant, age: Duration) -> bool {
        !self.changes.is_empty() && now.since(self.reported_at) <= age
    }

    /// Returns whether a report within `age` has had another offset than the one before it.
    pub(super) fn has_changed_within(&self, now: Instant, age: Duration) -> bool {
        let last = self.changes.back().filter(|_| self.changes.len() > 1);
        last.is_some_and(|(at, _)| now.since(*at) <= age)
    }

    /// Returns for how long the reports have had the same offset.
    pub(super) fn unchanged_for(&self) -> Duration {
        (self.changes.back()).map_or(Duration::ZERO, |(at, _)| self.reported_at.since(*at))
    }
}
