//! The rate at which writes continue while they are slowed.

use core::time::Duration;

use shoal_slots::Instant;

/// Slowed writes may use up a limit in this many seconds.
const SECONDS_PER_LIMIT: u64 = 1024;
/// Writes wait only once they are this far ahead, so that the waiting clients are not retried for
/// every small write.
const LEAD_MIN: Duration = Duration::from_millis(20);

/// Makes writes wait so that a count of bytes grows at a given rate.
#[derive(Debug, Default)]
pub(crate) struct Pacer {
    count: u64,
    /// The time at which the growth so far is within the rate.
    paid_at: Instant,
    is_waiting: bool,
}

impl Pacer {
    /// Returns the bytes per second below which writes are never slowed for a buffer with `limit`.
    pub(crate) const fn minimum_rate(limit: u64) -> u64 {
        limit / SECONDS_PER_LIMIT
    }

    /// Records the count while writes need not be slowed.
    pub(crate) const fn skip(&mut self, count: u64) {
        (self.count, self.paid_at, self.is_waiting) = (count, Instant::ORIGIN, false);
    }

    /// Like [`Self::pace_at`], with the minimum rate for `limit`.
    pub(crate) fn pace(
        &mut self,
        count: u64,
        limit: u64,
        wait_max: Duration,
        now: Instant,
    ) -> bool {
        self.pace_at(count, Self::minimum_rate(limit), wait_max, now)
    }

    /// Records the count, and returns whether writes must wait to keep to `rate` bytes per second.
    /// No wait exceeds `wait_max`, so a large write does not stop the others for long.
    pub(crate) fn pace_at(
        &mut self,
        count: u64,
        rate: u64,
        wait_max: Duration,
        now: Instant,
    ) -> bool {
        let growth = count.saturating_sub(self.count);
        let micros = u128::from(growth) * 1_000_000 / u128::from(rate.max(1));
        // At a high rate, several small writes make up the clock's smallest step.
        if micros > 0 || growth == 0 {
            self.count = count;
        }
        let cost = Duration::from_micros(u64::try_from(micros).unwrap_or(u64::MAX));
        // Growth during a wait does not come from the waiting writes, and must not prolong it.
        if !self.is_waiting {
            self.paid_at = (self.paid_at.max(now) + cost.min(wait_max)).min(now + wait_max);
        }
        let lead = match self.is_waiting {
            true => Duration::ZERO,
            false => LEAD_MIN.min(wait_max / 2),
        };
        self.is_waiting = self.paid_at > now + lead;
        self.is_waiting
    }

    /// Returns the end of the current wait.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.is_waiting.then_some(self.paid_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of writes of `len` bytes that pass in 100 seconds.
    fn admitted(len: u64) -> u64 {
        let (mut pacer, mut now, mut writes) = (Pacer::default(), Instant::ORIGIN, 0);
        while now.since(Instant::ORIGIN) < Duration::from_secs(100) {
            match pacer.pace(writes * len, 1 << 20, Duration::from_secs(2), now) {
                true => now = pacer.due().unwrap(),
                false => writes += 1,
            }
        }
        writes
    }

    #[test]
    fn small_writes_pass_at_the_minimum_rate() {
        assert_eq!(admitted(8), 100 * 1024 / 8 + 1);
    }

    #[test]
    fn large_writes_wait_no_longer_than_the_maximum() {
        assert_eq!(admitted(1 << 30), 50);
    }
}
