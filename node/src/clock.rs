//! The only place that asks what time it is.
//!
//! Both threads read the same clock with the same origin, so that instants in messages between the planes
//! mean the same to both.

use std::time::{Instant as SystemInstant, SystemTime, UNIX_EPOCH};

use shoal_core::Stopwatch;
use shoal_slots::{Instant, Now};

/// The process' clocks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    origin: SystemInstant,
}

impl Clock {
    /// Starts the monotonic clock. Called once.
    pub(crate) fn start() -> Self {
        Self {
            origin: SystemInstant::now(),
        }
    }

    /// Both clocks.
    pub(crate) fn now(self) -> Now {
        Now {
            instant: self.instant(),
            unix_micros: unix_micros(),
        }
    }

    /// The monotonic one alone.
    pub(crate) fn instant(self) -> Instant {
        let micros = self.origin.elapsed().as_micros();
        Instant::from_micros(u64::try_from(micros).unwrap_or(u64::MAX))
    }

    /// What the data plane measures its commands with: nanoseconds since the clock was started.
    pub(crate) fn stopwatch(self) -> Stopwatch {
        Box::new(move || u64::try_from(self.origin.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    /// A deadline of a plane as the runtime's timer takes it. The far future is a day away: timers re-arm.
    pub(crate) fn deadline(self, deadline: Option<Instant>) -> tokio::time::Instant {
        const FAR: std::time::Duration = std::time::Duration::from_secs(86_400);
        let wait = deadline.map_or(FAR, |deadline| deadline.since(self.now().instant).min(FAR));
        tokio::time::Instant::from_std(SystemInstant::now() + wait)
    }
}

/// Microseconds since the Unix epoch.
pub(crate) fn unix_micros() -> u64 {
    let elapsed = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX)
}
