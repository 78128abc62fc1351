//! Rate limiting and step sizing for saving and loading snapshots.

use core::time::Duration;

use shoal_slots::Instant;

/// The step duration above which the step size is halved.
const LONG: Duration = Duration::from_micros(150);
/// The step duration below which the step size is doubled, to amortize the cost of each call.
const SHORT: Duration = Duration::from_micros(60);
const STEP_MIN: usize = 1024;
const STEP_MAX: usize = 64 * 1024;

/// Implements the testing options `rdb-key-save-delay` and `key-load-delay`.
///
/// Delays accumulate in a deadline instead of sleeping, so the average rate is correct even for
/// delays shorter than the driver's timer resolution.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pace {
    next: Instant,
}

impl Pace {
    pub(crate) const fn from(now: Instant) -> Self {
        Self { next: now }
    }

    /// Returns when work may continue. If the configured `delay` is now 0, that is immediately.
    pub(crate) const fn next(self, delay: i64) -> Instant {
        match delay {
            0 => Instant::ORIGIN,
            _ => self.next,
        }
    }

    /// Charges for `keys`. `delay` is microseconds per key or, if negative, keys per microsecond.
    pub(crate) fn spend(&mut self, keys: u64, delay: i64) {
        let per = delay.unsigned_abs();
        let micros = match delay {
            0 => return,
            1.. => keys.saturating_mul(per),
            _ => keys / per,
        };
        self.next += Duration::from_micros(micros);
    }
}

/// The adaptive number of snapshot bytes serialized per call, which bounds client latency.
///
/// The cost per byte depends on the machine and the data (small, compressible values cost most), so
/// the size is adjusted from the call durations that the driver reports.
#[derive(Clone, Copy, Debug)]
pub(super) struct StepSize {
    bytes: usize,
    /// Whether the last call serialized part of a snapshot.
    taken: bool,
}

impl Default for StepSize {
    fn default() -> Self {
        Self {
            // Start small. The size grows within a few calls and carries over to the next snapshot.
            bytes: 4 * STEP_MIN,
            taken: false,
        }
    }
}

impl StepSize {
    /// Returns the approximate number of bytes to serialize in this call.
    pub(super) const fn take(&mut self) -> usize {
        self.taken = true;
        self.bytes
    }

    /// Adjusts the step size to the duration of the last call.
    pub(super) fn took(&mut self, time: Duration) {
        if !core::mem::take(&mut self.taken) {
            return;
        }
        if time > LONG {
            self.bytes = (self.bytes / 2).max(STEP_MIN);
        } else if time < SHORT {
            self.bytes = (self.bytes * 2).min(STEP_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pace_accumulates_whole_and_fractional_delays() {
        let mut pace = Pace::from(Instant::from_micros(1000));
        pace.spend(5, 0);
        assert_eq!(pace.next(0), Instant::ORIGIN);
        assert_eq!(pace.next(1), Instant::from_micros(1000));
        pace.spend(3, 200);
        assert_eq!(pace.next(1), Instant::from_micros(1600));
        pace.spend(1000, -10);
        assert_eq!(pace.next(1), Instant::from_micros(1700));
    }

    /// Returns the steady-state step size if serializing 1 KiB takes `per_kib`.
    fn steady_state(per_kib: Duration) -> usize {
        let mut step_size = StepSize::default();
        for _ in 0..20 {
            let kib = u32::try_from(step_size.take() / 1024).unwrap();
            step_size.took(per_kib * kib);
        }
        step_size.bytes
    }

    #[test]
    fn stride_adapts_to_serialization_cost() {
        assert_eq!(steady_state(Duration::from_micros(100)), 1024);
        assert_eq!(steady_state(Duration::from_micros(20)), 4096);
        assert_eq!(steady_state(Duration::from_nanos(10)), STEP_MAX);
    }

    #[test]
    fn stride_ignores_calls_without_snapshot_work() {
        let mut step_size = StepSize::default();
        step_size.took(Duration::from_secs(1));
        assert_eq!(step_size.take(), StepSize::default().bytes);
    }
}
