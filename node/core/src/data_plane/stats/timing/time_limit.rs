//! A limit on the time for which Lua runs.

use core::time::Duration;

/// The time that a tick of Lua is assumed to take if the stopwatch is missing or stands still, as
/// in a simulation. An endless script must reach its limit there too.
const ASSUMED_TICK_NANOS: u64 = 1_000_000;

/// A span of the stopwatch. All readings are in nanoseconds, and `None` without a stopwatch.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TimeLimit {
    start: u64,
    length: u64,
    /// The time that is assumed to have passed while the stopwatch has not moved from `start`.
    assumed: u64,
}

impl TimeLimit {
    #[inline]
    pub(crate) fn new(start: Option<u64>, length: Duration) -> Self {
        Self {
            start: start.unwrap_or(0),
            length: u64::try_from(length.as_nanos()).unwrap_or(u64::MAX),
            assumed: 0,
        }
    }

    /// Returns whether the stopwatch has reached the limit.
    #[inline]
    pub(crate) fn has_expired_at(&self, reading: Option<u64>) -> bool {
        reading.unwrap_or(0).saturating_sub(self.start) >= self.length
    }

    /// Records a tick of Lua. Returns whether the measured or assumed time has reached the limit.
    pub(crate) fn tick(&mut self, reading: Option<u64>) -> bool {
        if reading.unwrap_or(0) != self.start {
            return self.has_expired_at(reading);
        }
        self.assumed += ASSUMED_TICK_NANOS;
        self.assumed >= self.length
    }
}
