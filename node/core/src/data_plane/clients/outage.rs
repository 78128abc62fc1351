//! The time for which the clients of `proxy-port` wait instead of getting a temporary error.

use core::time::Duration;

use shoal_slots::Instant;

/// The time without a temporary error after which an outage has ended. The postponed commands are
/// retried at each cron tick, of which there is at least one per second.
const QUIET: Duration = Duration::from_millis(1500);

/// A period in which this node cannot run commands that it should.
#[derive(Debug, Default)]
pub(crate) struct Outage {
    /// The times of the first and the last temporary error.
    period: Option<(Instant, Instant)>,
    /// Whether `proxy-hold-timeout` has passed.
    has_timed_out: bool,
    /// The total of errors that clients have got after that.
    pub(crate) timeouts: u64,
}

impl Outage {
    /// Records a temporary error. Returns whether to postpone the command instead.
    pub(crate) fn hides_error(&mut self, now: Instant) -> bool {
        let first = self.period.map_or(now, |(first, _)| first);
        self.period = Some((first, now));
        self.timeouts += u64::from(self.has_timed_out);
        !self.has_timed_out
    }

    /// Returns the duration of the outage, if the postponed commands should be retried.
    pub(crate) fn poll(&mut self, now: Instant, timeout: Duration) -> Option<Duration> {
        let (first, last) = self.period?;
        self.period = self.period.filter(|_| now.since(last) < QUIET);
        self.has_timed_out = self.period.is_some() && now.since(first) >= timeout;
        Some(last.since(first))
    }
}
