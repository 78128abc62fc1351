//! The system clocks, for drivers. No other code in the sans-IO crates reads a clock.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "reads the clocks"
)]

use core::time::Duration;
use std::time::{Instant as SystemInstant, SystemTime, UNIX_EPOCH};

use crate::time::{Instant, Now};

/// A source of [`Now`] that reads the system clocks. Requires the `std` feature.
///
/// Instants are comparable only if they come from copies of the same `Clock`.
///
/// ```
/// use shoal_slots::{Clock, UnixMillis};
///
/// let clock = Clock::start();
/// let now = clock.now();
/// assert!(now.unix() > UnixMillis(1_700_000_000_000));
/// assert!(clock.instant() >= now.instant);
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    origin: SystemInstant,
}

impl Clock {
    /// Starts the monotonic clock at [`Instant::ORIGIN`].
    #[must_use]
    pub fn start() -> Self {
        Self {
            origin: SystemInstant::now(),
        }
    }

    /// Returns the current monotonic time and wall-clock time.
    #[inline]
    #[must_use]
    pub fn now(self) -> Now {
        Now {
            instant: self.instant(),
            unix_micros: Self::unix_micros(),
        }
    }

    /// Returns the current monotonic time.
    #[inline]
    #[must_use]
    pub fn instant(self) -> Instant {
        Instant::from_micros(micros(self.elapsed()))
    }

    /// Returns the time since the clock was started, at the system's full resolution.
    #[inline]
    #[must_use]
    pub fn elapsed(self) -> Duration {
        self.origin.elapsed()
    }

    /// Returns the microseconds since the Unix epoch, or zero if the wall clock is before it.
    #[inline]
    #[must_use]
    pub fn unix_micros() -> u64 {
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .map_or(0, micros)
    }
}

#[inline]
fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
