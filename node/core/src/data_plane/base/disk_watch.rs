//! Measures for how long the disk has completed none of the work that writes depend on.

use core::time::Duration;
use std::collections::VecDeque;

use shoal_slots::Instant;

use crate::disk::{DiskTicket, Lane};

/// The shortest wait that counts as a stall.
const STALL_MIN: Duration = Duration::from_secs(1);
/// The time for which a slow operation raises that limit, and the highest limit.
const MEMORY: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct DiskWatch {
    /// The unfinished operations on the AOF, oldest first, with the times of their requests.
    pending: VecDeque<(DiskTicket, Instant)>,
    /// The duration and the end of the slowest recent operation.
    slowest: (Duration, Instant),
}

impl DiskWatch {
    pub(super) fn begin(&mut self, ticket: DiskTicket, lane: Lane, now: Instant) {
        // `Lane::Now` blocks the data plane itself, and a snapshot that stalls is given up.
        if matches!(lane, Lane::Log | Lane::Append) {
            self.pending.push_back((ticket, now));
        }
    }

    pub(super) fn end(&mut self, ticket: DiskTicket, now: Instant) {
        let index = self.pending.iter().position(|it| it.0 == ticket);
        if let Some((_, began)) = index.and_then(|it| self.pending.remove(it))
            && now.since(began) * 2 >= self.usual(began)
        {
            self.slowest = (now.since(began), now);
        }
    }

    /// Returns whether an operation has taken more than twice as long as any recent one. A disk that
    /// is always slow is therefore not stalled.
    pub(crate) fn is_stalled(&self, now: Instant) -> bool {
        self.is_stalled_for(Duration::ZERO, now)
    }

    /// Returns whether [`Self::is_stalled`] has held for `time`.
    pub(crate) fn is_stalled_for(&self, time: Duration, now: Instant) -> bool {
        let oldest = self.pending.front();
        oldest.is_some_and(|(_, began)| {
            now.since(*began) > (self.usual(*began) * 2).clamp(STALL_MIN, MEMORY) + time
        })
    }

    pub(crate) fn oldest(&self) -> Option<DiskTicket> {
        self.pending.front().map(|it| it.0)
    }

    /// Returns the duration to expect of an operation that `began` at this time.
    fn usual(&self, began: Instant) -> Duration {
        let (duration, ended) = self.slowest;
        if began < ended + MEMORY {
            duration
        } else {
            Duration::ZERO
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_operation_is_a_stall_unless_recent_ones_were_as_slow() {
        let (mut watch, at) = (DiskWatch::default(), |it| {
            Instant::ORIGIN + Duration::from_secs(it)
        });
        let stalls =
            [(0, 20), (20, 40), (40, 40), (41, 60), (60, 120), (200, 220)].map(|(from, to)| {
                watch.begin(DiskTicket(from), Lane::Log, at(from));
                let is_stalled = watch.is_stalled(at(to));
                watch.end(DiskTicket(from), at(to));
                is_stalled
            });
        assert_eq!(stalls, [true, false, false, false, true, true]);
    }
}
