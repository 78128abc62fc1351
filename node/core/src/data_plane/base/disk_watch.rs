//! Measures how long the disk takes for the operations on the AOF.

use core::time::Duration;
use std::collections::VecDeque;

use shoal_slots::Instant;

use crate::disk::{DiskTicket, Lane};

#[derive(Debug, Default)]
pub(crate) struct DiskWatch {
    /// The unfinished operations on the AOF, oldest first, with the times of their requests.
    pending: VecDeque<(DiskTicket, Instant)>,
    /// The execution time of the slowest operation that has ended since [`Self::take_slowest`].
    slowest: Duration,
}

impl DiskWatch {
    pub(super) fn begin(&mut self, ticket: DiskTicket, lane: Lane, now: Instant) {
        // `Lane::Now` blocks the data plane itself, and a snapshot that stalls is given up.
        if matches!(lane, Lane::Log | Lane::Append) {
            self.pending.push_back((ticket, now));
        }
    }

    pub(super) fn end(&mut self, ticket: DiskTicket) {
        self.pending.retain(|(pending, _)| *pending != ticket);
    }

    /// Records the execution time of an operation on the AOF, in any lane.
    pub(crate) fn record(&mut self, took: Duration) {
        self.slowest = self.slowest.max(took);
    }

    pub(crate) fn take_slowest(&mut self) -> Duration {
        core::mem::take(&mut self.slowest)
    }

    /// Returns the age of the oldest unfinished operation, or zero if there is none.
    pub(crate) fn oldest(&self, now: Instant) -> Duration {
        let oldest = self.pending.front();
        oldest.map_or(Duration::ZERO, |(_, began)| now.since(*began))
    }
}
