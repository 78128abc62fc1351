//! Time values. Sans-IO crates receive the time as an argument and never read a clock.
//!
//! Each clock has its own type. [`Instant`] is monotonic and is used for deadlines; the driver
//! picks its origin, such as the start of the process or simulation. [`UnixMillis`] is wall-clock
//! time, for values that other machines see: key expiry, nodes.conf and gossip entries.

use core::ops::{Add, AddAssign, Sub};
use core::time::Duration;

/// A point on the caller's monotonic clock, in microseconds since an origin that the caller picks.
///
/// ```
/// use core::time::Duration;
/// use shoal_slots::Instant;
///
/// let start = Instant::ORIGIN;
/// let later = start + Duration::from_millis(5);
/// assert_eq!(later - start, Duration::from_millis(5));
/// assert_eq!(start - later, Duration::ZERO);
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Instant(u64);

impl Instant {
    /// The zero point of the monotonic clock, such as the start of the process.
    pub const ORIGIN: Self = Self(0);

    /// Returns the instant `micros` microseconds after the origin.
    #[must_use]
    pub const fn from_micros(micros: u64) -> Self {
        Self(micros)
    }

    /// Returns the number of microseconds since the origin.
    #[must_use]
    pub const fn as_micros(self) -> u64 {
        self.0
    }

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later than `self`.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    /// Saturates on overflow, so that adding a huge timeout yields a deadline that is never
    /// reached.
    fn add(self, rhs: Duration) -> Self {
        Self(
            self.0
                .saturating_add(u64::try_from(rhs.as_micros()).unwrap_or(u64::MAX)),
        )
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, rhs: Duration) {
        *self = *self + rhs;
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, rhs: Self) -> Duration {
        self.since(rhs)
    }
}

/// Wall-clock time in milliseconds since the Unix epoch. May be negative, as `EXPIREAT` allows.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct UnixMillis(pub i64);

impl UnixMillis {
    /// Returns the seconds since the Unix epoch, rounded down.
    #[must_use]
    pub const fn secs(self) -> i64 {
        self.0.div_euclid(1000)
    }
}

impl Add<Duration> for UnixMillis {
    type Output = Self;

    fn add(self, rhs: Duration) -> Self {
        Self(
            self.0
                .saturating_add(i64::try_from(rhs.as_millis()).unwrap_or(i64::MAX)),
        )
    }
}

/// The current time on both the monotonic clock and the wall clock. The caller reads the clocks
/// once per event-loop iteration and passes this value to the state machines.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub struct Now {
    /// The monotonic time, for deadlines and elapsed times.
    pub instant: Instant,
    /// The wall clock, in microseconds since the Unix epoch.
    pub unix_micros: u64,
}

impl Now {
    /// Returns the wall-clock time in milliseconds.
    #[must_use]
    pub const fn unix(self) -> UnixMillis {
        UnixMillis((self.unix_micros / 1000) as i64)
    }
}
