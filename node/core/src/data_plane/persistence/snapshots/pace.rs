//! How fast snapshots are made and loaded, and how much of one in a call.

use core::time::Duration;

use shoal_slots::Instant;

/// A call should take no longer.
const LONG: Duration = Duration::from_micros(150);
/// Nor much less than half of that: each has a price of its own.
const SHORT: Duration = Duration::from_micros(60);
const LEAST: usize = 1024;
const MOST: usize = 64 * 1024;

/// How fast keys are saved or loaded: as fast as can be, unless a test slows it down (`rdb-key-save-delay`,
/// `key-load-delay`).
///
/// Nothing sleeps: the work goes on when its time has come, and catches up with delays that are shorter than a tick of the
/// driver's timer.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pace {
    next: Instant,
}

impl Pace {
    /// From now on.
    pub(crate) const fn from(now: Instant) -> Self {
        Self { next: now }
    }

    /// When the work may go on. `delay`: what it is by now; without one it goes on at once.
    pub(crate) const fn next(self, delay: i64) -> Instant {
        match delay {
            0 => Instant::ORIGIN,
            _ => self.next,
        }
    }

    /// So many keys were done. `delay`: microseconds per key, or if negative, keys per microsecond.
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

/// How much of a snapshot is made in one call: what takes about as long as a client should have to wait for it.
///
/// What a byte costs depends on the data (small values that compress well cost most) and on the machine, so the shell says how
/// long a call took, and the next one does more or less.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stride {
    bytes: usize,
    /// The last call made a part of a snapshot.
    taken: bool,
}

impl Default for Stride {
    fn default() -> Self {
        Self {
            // Little for most; it is more after a few calls, and stays so for the next snapshot.
            bytes: 4 * LEAST,
            taken: false,
        }
    }
}

impl Stride {
    /// How many bytes to write now, about.
    pub(super) const fn take(&mut self) -> usize {
        self.taken = true;
        self.bytes
    }

    /// The last call took so long.
    pub(super) fn took(&mut self, time: Duration) {
        if !core::mem::take(&mut self.taken) {
            return;
        }
        if time > LONG {
            self.bytes = (self.bytes / 2).max(LEAST);
        } else if time < SHORT {
            self.bytes = (self.bytes * 2).min(MOST);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_take_their_time_and_parts_of_it() {
        let mut pace = Pace::from(Instant::from_micros(1000));
        pace.spend(5, 0);
        assert_eq!(pace.next(0), Instant::ORIGIN);
        assert_eq!(pace.next(1), Instant::from_micros(1000));
        pace.spend(3, 200);
        assert_eq!(pace.next(1), Instant::from_micros(1600));
        pace.spend(1000, -10);
        assert_eq!(pace.next(1), Instant::from_micros(1700));
    }

    /// Where it settles if a kilobyte takes so long.
    fn settled(per_kib: Duration) -> usize {
        let mut stride = Stride::default();
        for _ in 0..20 {
            let kib = u32::try_from(stride.take() / 1024).unwrap();
            stride.took(per_kib * kib);
        }
        stride.bytes
    }

    #[test]
    fn calls_are_short_whatever_the_data_costs() {
        assert_eq!(settled(Duration::from_micros(100)), 1024);
        assert_eq!(settled(Duration::from_micros(20)), 4096);
        assert_eq!(settled(Duration::from_nanos(10)), MOST);
    }

    #[test]
    fn other_work_says_nothing_of_it() {
        let mut stride = Stride::default();
        stride.took(Duration::from_secs(1));
        assert_eq!(stride.take(), Stride::default().bytes);
    }
}
