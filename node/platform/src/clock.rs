//! The only place that asks what time it is.
//!
//! Both threads read the same clock with the same origin, so that instants in messages between the planes
//! mean the same to both.

use std::time::{Instant as SystemInstant, SystemTime, UNIX_EPOCH};

use shoal_slots::{Instant, Now};

/// The process' clocks.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    origin: SystemInstant,
}

impl Clock {
    /// Starts the monotonic clock. Called once.
    pub fn start() -> Self {
        Self {
            origin: SystemInstant::now(),
        }
    }

    /// Both clocks.
    #[inline]
    pub fn now(self) -> Now {
        Now {
            instant: self.instant(),
            unix_micros: unix_micros(),
        }
    }

    /// The monotonic one alone.
    #[inline]
    pub fn instant(self) -> Instant {
        let micros = self.origin.elapsed().as_micros();
        Instant::from_micros(u64::try_from(micros).unwrap_or(u64::MAX))
    }

    /// Returns the nanoseconds since the clock was started.
    #[inline]
    pub fn nanos(self) -> u64 {
        u64::try_from(self.origin.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// A deadline of a plane as the runtime's timer takes it. The far future is a day away: timers re-arm.
    pub fn deadline(self, deadline: Option<Instant>) -> tokio::time::Instant {
        const FAR: std::time::Duration = std::time::Duration::from_secs(86_400);
        let wait = deadline.map_or(FAR, |deadline| deadline.since(self.now().instant).min(FAR));
        tokio::time::Instant::from_std(SystemInstant::now() + wait)
    }
}

/// Microseconds since the Unix epoch.
#[inline]
pub fn unix_micros() -> u64 {
    let elapsed = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX)
}
