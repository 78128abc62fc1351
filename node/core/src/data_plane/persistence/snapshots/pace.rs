//! Rate limiting and step sizing for saving and loading snapshots.

use core::time::Duration;

use shoal_slots::Instant;

/// If one snapshot step takes longer than this, the next one serializes half as many bytes.
const SLOW_STEP: Duration = Duration::from_micros(150);
/// If one snapshot step takes less than this, the next one serializes twice as many bytes, to
/// amortize the fixed cost of a step.
const FAST_STEP: Duration = Duration::from_micros(60);
const STEP_MIN: usize = 1024;
const STEP_MAX: usize = 64 * 1024;

/// Implements the testing options `rdb-key-save-delay` and `key-load-delay`.
///
/// Delays accumulate in a deadline instead of sleeping, so the average rate is correct even for
/// delays shorter than the event loop's timer resolution.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pace {
    next: Instant,
}

impl Pace {
    pub(crate) const fn from(now: Instant) -> Self {
        Self { next: now }
    }

    /// Returns the time at which the next key may be saved or loaded. `delay` is the current value
    /// of `rdb-key-save-delay` or `key-load-delay`. If it is 0, there is no wait.
    pub(crate) const fn next(self, delay: i64) -> Instant {
        match delay {
            0 => Instant::ORIGIN,
            _ => self.next,
        }
    }

    /// Adds the delay for `keys` more keys. `delay` is in microseconds per key or, if negative, in
    /// keys per microsecond.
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

/// Limits how many bytes of a snapshot are serialized in one step, because clients wait meanwhile.
///
/// The limit adapts to the step durations that the I/O driver measures. A fixed limit would not do,
/// because the time per byte depends on the machine and the data. Small, compressible values take
/// the longest.
#[derive(Clone, Copy, Debug)]
pub(super) struct StepSize {
    bytes: usize,
    /// Whether a snapshot step has run since the I/O driver last reported a duration.
    taken: bool,
}

impl Default for StepSize {
    fn default() -> Self {
        Self {
            // Start with small steps. The size adapts within a few steps, and is kept for the next
            // snapshot.
            bytes: 4 * STEP_MIN,
            taken: false,
        }
    }
}

impl StepSize {
    /// Returns the approximate number of bytes to serialize in this snapshot step.
    pub(super) const fn take(&mut self) -> usize {
        self.taken = true;
        self.bytes
    }

    /// Adjusts the number of bytes that one snapshot step serializes. `time` is the duration of the
    /// last call into the data plane. Does nothing if that call ran no snapshot step.
    pub(super) fn took(&mut self, time: Duration) {
        if !core::mem::take(&mut self.taken) {
            return;
        }
        if time > SLOW_STEP {
            self.bytes = (self.bytes / 2).max(STEP_MIN);
        } else if time < FAST_STEP {
            self.bytes = (self.bytes * 2).min(STEP_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A positive `rdb-key-save-delay` is in microseconds per key. A negative one is in keys per
    /// microsecond.
    #[test]
    fn rdb_key_save_delay_adds_up_over_the_saved_keys() {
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
    fn snapshot_step_size_shrinks_when_serialization_is_slow_and_grows_when_fast() {
        assert_eq!(steady_state(Duration::from_micros(100)), 1024);
        assert_eq!(steady_state(Duration::from_micros(20)), 4096);
        assert_eq!(steady_state(Duration::from_nanos(10)), STEP_MAX);
    }

    #[test]
    fn snapshot_batch_size_stays_the_same_after_a_slow_batch_that_wrote_no_data() {
        let mut step_size = StepSize::default();
        step_size.took(Duration::from_secs(1));
        assert_eq!(step_size.take(), StepSize::default().bytes);
    }
}
