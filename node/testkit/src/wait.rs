//! Waiting for a condition, with a deadline.

use std::time::{Duration, Instant};

/// Default timeout for conditions and replies, long enough for a slow machine.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// Default interval between checks of a condition.
pub const POLL: Duration = Duration::from_millis(10);

/// The result of polling a condition: a `bool`, or an `Option` with the awaited value.
pub trait Polled<T> {
    /// Returns the awaited value if the condition holds.
    fn ready(self) -> Option<T>;
}

impl Polled<()> for bool {
    fn ready(self) -> Option<()> {
        self.then_some(())
    }
}

impl<T> Polled<T> for Option<T> {
    fn ready(self) -> Self {
        self
    }
}

/// Waits until a condition is true or returns a value. Panics after [`WAIT_TIMEOUT`].
pub fn wait_for<T, P: Polled<T>>(what: &str, condition: impl FnMut() -> P) -> T {
    wait_up_to(WAIT_TIMEOUT, what, condition)
}

/// Like [`wait_for`], with a timeout long enough to transfer a whole dataset.
pub fn wait_for_long<T, P: Polled<T>>(what: &str, condition: impl FnMut() -> P) -> T {
    wait_up_to(WAIT_TIMEOUT * 10, what, condition)
}

/// Like [`wait_for`], with the timeout `limit`.
pub fn wait_up_to<T, P: Polled<T>>(limit: Duration, what: &str, condition: impl FnMut() -> P) -> T {
    poll_until(limit, POLL, condition).unwrap_or_else(|| panic!("still waiting for: {what}"))
}

/// Checks a condition every `interval` until it holds. Returns `None` after `limit`.
pub fn poll_until<T, P: Polled<T>>(
    limit: Duration,
    interval: Duration,
    mut condition: impl FnMut() -> P,
) -> Option<T> {
    let deadline = Instant::now() + limit;
    loop {
        let value = condition().ready();
        if value.is_some() || Instant::now() >= deadline {
            return value;
        }
        std::thread::sleep(interval);
    }
}
