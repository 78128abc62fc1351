//! The system clocks. All threads of a node use copies of one [`Clock`], so an instant that one
//! thread puts in a message is meaningful to the others.

use std::time::{Instant as SystemInstant, SystemTime, UNIX_EPOCH};

use shoal_slots::{Instant, Now};

/// The monotonic clock and the wall clock of the process.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    origin: SystemInstant,
}

impl Clock {
    /// Starts the monotonic clock at zero. Call it once, and share copies of the result.
    pub fn start() -> Self {
        Self {
            origin: SystemInstant::now(),
        }
    }

    /// Returns the current monotonic time and Unix time.
    #[inline]
    pub fn now(self) -> Now {
        Now {
            instant: self.instant(),
            unix_micros: unix_micros(),
        }
    }

    /// Returns the current monotonic time.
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

    /// Converts a state machine's deadline to a tokio instant, for use in a timer.
    ///
    /// A deadline of `None`, or one that is more than a day away, becomes one day from now. The
    /// timer may therefore fire early, and the caller must then set it again.
    pub fn deadline(self, deadline: Option<Instant>) -> tokio::time::Instant {
        const FAR: std::time::Duration = std::time::Duration::from_secs(86_400);
        let wait = deadline.map_or(FAR, |deadline| deadline.since(self.now().instant).min(FAR));
        tokio::time::Instant::from_std(SystemInstant::now() + wait)
    }
}

/// Returns the microseconds since the Unix epoch.
#[inline]
pub fn unix_micros() -> u64 {
    let elapsed = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX)
}
