//! Decides whether the driver should run on its host's thread.

use std::time::Duration;

use shoal_proxy::Instant;

/// The time over which reads are counted.
const PERIOD: Duration = Duration::from_secs(1);
/// The reads from the host per period that save more wake-ups than watching its thread costs.
const LOCAL_MIN: u32 = 32;
/// The reads from other nodes, per read from the host, up to which the driver stays. Beyond that,
/// few requests gain, whereas all would wait for the host's slow commands.
const REMOTE_RATIO_MAX: u32 = 8;
/// A longer gap between two turns, which a reply of the host ends, shows a slow command.
const GAP_MAX: Duration = Duration::from_millis(5);
/// The total of such gaps per period that requests for other nodes must tolerate.
const DELAY_MAX: Duration = Duration::from_millis(250);

/// The number of reads from each kind of connection.
#[derive(Clone, Copy, Default)]
pub(crate) struct Reads {
    pub(crate) clients: usize,
    pub(crate) local: u32,
    pub(crate) remote: u32,
}

/// The traffic on the links since the driver's last move.
pub(crate) struct Placement {
    /// The start of the current period.
    since: Instant,
    local: u32,
    remote: u32,
    last_turn: Instant,
    /// The total of the gaps above [`GAP_MAX`].
    delay: Duration,
}

impl Placement {
    /// Ignores all reads before `since`.
    pub(crate) const fn new(since: Instant) -> Self {
        Self {
            since,
            local: 0,
            remote: 0,
            last_turn: since,
            delay: Duration::ZERO,
        }
    }

    /// Delays the next move to the host, which may be about to stall again.
    pub(crate) fn after_return(now: Instant) -> Self {
        Self::new(now + PERIOD)
    }

    pub(crate) fn record(&mut self, now: Instant, reads: Reads) {
        if now >= self.since {
            self.local = self.local.saturating_add(reads.local);
            self.remote = self.remote.saturating_add(reads.remote);
            let gap = now.since(std::mem::replace(&mut self.last_turn, now));
            if reads.local > 0 && gap > GAP_MAX {
                self.delay += gap;
            }
        }
    }

    /// Returns whether to move to the host. That takes twice the traffic that staying does.
    pub(crate) fn should_visit(&mut self, now: Instant) -> bool {
        !self.end_period(now) && self.pays(self.local / 2)
    }

    pub(crate) fn should_return(&mut self, now: Instant) -> bool {
        let pays = self.pays(self.local);
        (self.remote > 0 && self.delay > DELAY_MAX) || (self.end_period(now) && !pays)
    }

    const fn pays(&self, local: u32) -> bool {
        local >= LOCAL_MIN && local >= self.remote / REMOTE_RATIO_MAX
    }

    /// Starts another period if the current one is over, and returns whether it was.
    fn end_period(&mut self, now: Instant) -> bool {
        let is_over = now >= self.since + PERIOD;
        if is_over {
            *self = Self::new(now);
        }
        is_over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_of_slow_commands_ends_a_visit_only_if_other_nodes_are_used() {
        for (gap, remote, returns) in [(25, 1, true), (25, 0, false), (2, 1, false)] {
            let (mut now, mut reads) = (Instant::ORIGIN, Reads::default());
            let mut placement = Placement::new(now);
            (reads.local, reads.remote) = (1, remote);
            for turn in 0..500 / gap {
                now = Instant::from_micros(turn * gap * 1000);
                placement.record(now, reads);
            }
            assert_eq!(placement.should_return(now), returns);
        }
    }

    #[test]
    fn driver_visits_for_much_local_traffic_and_returns_for_little() {
        let now = Instant::ORIGIN;
        for (local, remote, visits, returns) in [
            (10, 0, false, true),
            (40, 0, false, false),
            (1000, 2000, true, false),
            (1000, 6000, false, false),
            (1000, 9000, false, true),
        ] {
            let mut reads = Reads::default();
            (reads.local, reads.remote) = (local, remote);
            let (mut fresh, mut returned) = (Placement::new(now), Placement::after_return(now));
            fresh.record(now, reads);
            returned.record(now, reads);
            assert!(!fresh.should_return(now) && !returned.should_visit(now));
            assert_eq!(fresh.should_visit(now), visits);
            assert_eq!(fresh.should_return(now + PERIOD), returns);
        }
    }
}
