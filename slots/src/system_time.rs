//! The conversion of a driver's clock readings to [`Now`].

#![allow(
    clippy::disallowed_types,
    reason = "converts a time that the caller has read"
)]

use core::time::Duration;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::time::{Instant, Now};

impl Now {
    /// Converts readings of the system clocks. Requires the `std` feature.
    ///
    /// `elapsed` is the monotonic time since any fixed moment, such as `start.elapsed()`. A
    /// `wall_clock` before the Unix epoch counts as the epoch.
    ///
    /// ```
    /// use std::time::{Duration, UNIX_EPOCH};
    ///
    /// use shoal_slots::{Instant, Now, UnixMillis};
    ///
    /// let second = Duration::from_secs(1);
    /// let now = Now::from_system(second, UNIX_EPOCH + 5 * second);
    /// assert_eq!((now.instant, now.unix()), (Instant::ORIGIN + second, UnixMillis(5000)));
    /// assert_eq!(Now::from_system(second, UNIX_EPOCH - second).unix(), UnixMillis(0));
    /// ```
    #[must_use]
    pub fn from_system(elapsed: Duration, wall_clock: SystemTime) -> Self {
        let micros = |duration: Duration| u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        Self {
            instant: Instant::from_micros(micros(elapsed)),
            unix_micros: wall_clock.duration_since(UNIX_EPOCH).map_or(0, micros),
        }
    }
}
