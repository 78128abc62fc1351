//! Exponential backoff between full resyncs.
//!
//! If a replica cannot load a snapshot or apply the command stream, the next attempt usually fails
//! too, until an operator intervenes. Each attempt makes the primary snapshot and send its whole
//! dataset, so retries must become less frequent.

use core::time::Duration;

use shoal_slots::Instant;

#[derive(Debug, Default)]
pub(super) struct Backoff {
    failures: u32,
    up_since: Option<Instant>,
}

impl Backoff {
    pub(super) const fn link_up(&mut self, now: Instant) {
        self.up_since = Some(now);
    }

    /// Records a failed resync and returns the delay before the next attempt.
    ///
    /// The delay starts at `first` and doubles with each failure, up to `longest`. It returns to
    /// `first` once the link has stayed up for at least `longest`.
    pub(super) fn pause(&mut self, now: Instant, first: Duration, longest: Duration) -> Duration {
        let uptime = self.up_since.take().map(|since| now.since(since));
        if uptime.is_some_and(|time| time >= longest) {
            self.failures = 0;
        }
        let pause = first.saturating_mul(1 << self.failures.min(31));
        self.failures = self.failures.saturating_add(1);
        pause.min(longest.max(first))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_delay_doubles_and_resets_once_link_has_stayed_up() {
        let (first, longest) = (Duration::from_secs(1), Duration::from_secs(5));
        let at = |secs: u64| Instant::from_micros(secs * 1_000_000);
        let mut backoff = Backoff::default();
        let pauses = [1, 2, 4, 5, 5].map(Duration::from_secs);
        assert_eq!([0; 5].map(|_| backoff.pause(at(0), first, longest)), pauses);
        backoff.link_up(at(10));
        assert_eq!(backoff.pause(at(14), first, longest), longest);
        backoff.link_up(at(20));
        assert_eq!(backoff.pause(at(25), first, longest), first);
        for _ in 0..100 {
            backoff.pause(at(30), first, longest);
        }
        assert_eq!(backoff.pause(at(30), first, longest), longest);
    }
}
