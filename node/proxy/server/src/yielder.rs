//! Lets the threads that the proxy has woken run before its next turn.

use std::time::Duration;

use shoal_proxy::Instant;

/// A longer wait shows that the CPU went to a thread that uses its whole time slice.
const WAIT_MAX: Duration = Duration::from_millis(1);
/// The pause after such a wait, as a multiple of it. Long waits thus take at most 5% of the time.
const PAUSE_FACTOR: u32 = 20;

/// Yields the CPU between two turns, as long as that is cheap.
///
/// A busy proxy never sleeps, so a node or a client on the same machine can wait behind it for a
/// whole time slice, although it needs only microseconds. That determines the 99th percentile.
pub(crate) struct Yielder {
    resumes_at: Instant,
}

impl Yielder {
    pub(crate) const fn new() -> Self {
        Self {
            resumes_at: Instant::ORIGIN,
        }
    }

    /// Calls `yield_cpu` unless yielding is paused. That function returns the time of its return.
    pub(crate) fn end_turn(&mut self, now: Instant, yield_cpu: impl FnOnce() -> Instant) {
        if now < self.resumes_at {
            return;
        }
        let wait = yield_cpu().since(now);
        if wait > WAIT_MAX {
            self.resumes_at = now + wait * PAUSE_FACTOR;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_wait_pauses_yielding_in_proportion() {
        let mut yielder = Yielder::new();
        let mut yields = |now, wait| {
            let mut has_yielded = false;
            yielder.end_turn(Instant::from_micros(now), || {
                has_yielded = true;
                Instant::from_micros(now + wait)
            });
            has_yielded
        };
        assert!(yields(0, 50) && yields(100, 3000));
        assert!(!yields(3200, 0) && !yields(60_099, 0));
        assert!(yields(60_100, 0));
    }
}
