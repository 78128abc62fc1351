//! The clocks of a simulated machine, which can drift, jump and stop.

use core::time::Duration;

use shoal_slots::{Instant, Now};

/// The rate of a correct clock, in percent.
#[doc(hidden)]
pub const EXACT: u32 = 100;

/// A sudden change of a node's wall clock.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Jump {
    /// Sets the clock forward.
    Forward(Duration),
    /// Sets the clock back.
    Back(Duration),
}

/// Converts between the simulation's time and that of one machine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    /// The simulation's time and the monotonic clock at the last change of the rate.
    base: (Instant, Instant),
    percent: u32,
    /// Whether the machine is suspended. Only its wall clock advances meanwhile.
    is_asleep: bool,
    /// The offset of the wall clock from the monotonic one, in microseconds.
    wall_offset: i64,
}

impl Default for Clock {
    fn default() -> Self {
        Self {
            base: (Instant::ORIGIN, Instant::ORIGIN),
            percent: EXACT,
            is_asleep: false,
            wall_offset: 0,
        }
    }
}

impl Clock {
    /// Returns the machine's clocks at the simulation's time `at`. `origin_unix_micros` is the true
    /// wall clock time at [`Instant::ORIGIN`].
    #[inline]
    pub(crate) fn read(&self, at: Instant, origin_unix_micros: u64) -> Now {
        let running = self.base.1 + self.elapsed(at);
        Now {
            instant: if self.is_asleep { self.base.1 } else { running },
            unix_micros: (origin_unix_micros + running.as_micros())
                .saturating_add_signed(self.wall_offset),
        }
    }

    /// Returns the earliest time of the simulation at which the monotonic clock shows `local`.
    #[inline]
    pub(crate) fn when(&self, local: Instant) -> Instant {
        let ahead = local.as_micros().saturating_sub(self.base.1.as_micros());
        let micros = ahead
            .saturating_mul(EXACT.into())
            .div_ceil(self.percent.into());
        self.base.0 + Duration::from_micros(micros)
    }

    /// Makes both clocks run at `percent` of the true rate from `at` on.
    pub(crate) fn set_rate(&mut self, at: Instant, percent: u32) {
        self.set_asleep(at, self.is_asleep);
        self.percent = percent;
    }

    pub(crate) fn set_asleep(&mut self, at: Instant, is_asleep: bool) {
        let elapsed = self.elapsed(at);
        if core::mem::replace(&mut self.is_asleep, is_asleep) {
            self.jump(Jump::Forward(elapsed));
        } else {
            self.base.1 += elapsed;
        }
        self.base.0 = at;
    }

    /// Moves the wall clock.
    pub(crate) fn jump(&mut self, jump: Jump) {
        let micros = |time: Duration| i64::try_from(time.as_micros()).unwrap_or(i64::MAX);
        self.wall_offset = match jump {
            Jump::Forward(by) => self.wall_offset.saturating_add(micros(by)),
            Jump::Back(by) => self.wall_offset.saturating_sub(micros(by)),
        };
    }

    #[inline]
    fn elapsed(&self, at: Instant) -> Duration {
        let micros = at.as_micros().saturating_sub(self.base.0.as_micros());
        Duration::from_micros(micros * u64::from(self.percent) / u64::from(EXACT))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_clock_reaches_a_deadline_late_and_stops_during_a_suspension() {
        let at = Instant::from_micros;
        let mut clock = Clock::default();
        clock.set_rate(at(100), 90);
        assert_eq!(clock.when(at(110)), at(112));
        assert_eq!(clock.read(at(111), 0).instant, at(109));
        assert_eq!(clock.read(at(112), 0).instant, at(110));
        clock.set_asleep(at(200), true);
        clock.set_asleep(at(1200), false);
        let now = clock.read(at(1300), 5000);
        assert_eq!((now.instant, now.unix_micros), (at(280), 6180));
    }
}
