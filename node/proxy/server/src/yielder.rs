//! Lets the threads that the proxy has woken run before its next turn.

use std::time::Duration;

use shoal_proxy::Instant;

/// A longer wait shows that the CPU went to a thread that uses its whole time slice.
const WAIT_MAX: Duration = Duration::from_millis(1);
/// The pause after such a wait, as a multiple of it. Long waits thus take at most 5% of the time.
const PAUSE_FACTOR: u32 = 20;
/// The time that a client on the same CPU may need for a reply. The replies of a turn extend
/// [`WAIT_MAX`] by this time each, and at most double it.
const WAIT_PER_REPLY: Duration = Duration::from_micros(40);
/// A shorter wait shows that no other thread has run.
const WAIT_MIN: Duration = Duration::from_micros(15);
/// The time for which the CPU counts as shared after another thread has run.
const SHARED_TIME: Duration = Duration::from_millis(2);
/// The number of replies from which a turn shows a busy proxy.
const BUSY_REPLIES: u32 = 6;
/// The number of turns for which the proxy then counts as busy.
const BUSY_TURNS: u32 = 16;

/// Yields the CPU between two turns of a busy proxy, as long as that is cheap.
///
/// A busy proxy never sleeps, so a node or a client on the same machine can wait behind it for a
/// whole time slice, although it needs only microseconds. That determines the 99th percentile.
pub(crate) struct Yielder {
    resumes_at: Instant,
    shared_until: Instant,
    /// The number of writes to clients in the current turn.
    replies: u32,
    /// The remaining turns for which the proxy counts as busy.
    busy_turns: u32,
}

impl Yielder {
    pub(crate) const fn new() -> Self {
        Self {
            resumes_at: Instant::ORIGIN,
            shared_until: Instant::ORIGIN,
            replies: 0,
            busy_turns: 0,
        }
    }

    pub(crate) const fn note_reply(&mut self) {
        self.replies += 1;
    }

    /// Returns whether other threads are likely to run briefly at the end of this turn.
    pub(crate) fn shares_cpu(&self, now: Instant) -> bool {
        self.busy_turns > 0 && (self.resumes_at..self.shared_until).contains(&now)
    }

    /// Calls `yield_cpu` if that is likely to pay. That function returns the time of its return.
    pub(crate) fn end_turn(&mut self, now: Instant, yield_cpu: impl FnOnce() -> Instant) {
        let replies = std::mem::take(&mut self.replies);
        self.busy_turns = match replies >= BUSY_REPLIES {
            true => BUSY_TURNS,
            false => self.busy_turns.saturating_sub(1),
        };
        if self.busy_turns == 0 || now < self.resumes_at {
            return;
        }
        let wait = yield_cpu().since(now);
        if wait > WAIT_MAX + WAIT_MAX.min(WAIT_PER_REPLY * replies) {
            self.resumes_at = now + wait * PAUSE_FACTOR;
        } else if wait >= WAIT_MIN {
            self.shared_until = now + wait + SHARED_TIME;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_replies_cause_no_yield() {
        let mut yielder = Yielder::new();
        (1..BUSY_REPLIES).for_each(|_| yielder.note_reply());
        yielder.end_turn(Instant::ORIGIN, || panic!("a yield"));
    }

    #[test]
    fn long_wait_pauses_yielding_in_proportion() {
        let mut yielder = Yielder::new();
        let mut yields = |now, wait| {
            let mut has_yielded = false;
            (0..BUSY_REPLIES).for_each(|_| yielder.note_reply());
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

    #[test]
    fn cpu_is_shared_after_a_wait_that_is_neither_empty_nor_long() {
        for (replies, wait, is_shared) in [
            (6, 2, false),
            (6, 50, true),
            (6, 1500, false),
            (50, 1500, true),
            (500, 3000, false),
        ] {
            let (mut yielder, end) = (Yielder::new(), Instant::from_micros(wait));
            (0..replies).for_each(|_| yielder.note_reply());
            yielder.end_turn(Instant::ORIGIN, || end);
            assert_eq!(yielder.shares_cpu(end), is_shared);
            assert!(!yielder.shares_cpu(end + SHARED_TIME));
        }
    }
}
