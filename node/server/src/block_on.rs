//! Runs the futures of the public API on the calling thread, for its blocking methods.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Instant;

use tokio::task::coop::unconstrained;

/// Blocks the calling thread until `future` completes. The future may only wait on channels and
/// in-memory pipes. Unlike tokio's `block_on`, this function can be called inside a runtime.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    block_until(None, future).expect("a wait without a deadline ends only with the future")
}

/// Like [`block_on`], but drops the future and returns `None` once `deadline` has passed.
pub(crate) fn block_until<T>(
    deadline: Option<Instant>,
    future: impl Future<Output = T>,
) -> Option<T> {
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    // Disable tokio's cooperative scheduling budget. If the caller is a tokio task that has used up
    // its budget, the future would never make progress: only yielding renews the budget, and the
    // task cannot yield while it blocks here.
    let mut future = pin!(unconstrained(future));
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Some(output);
        }
        match deadline {
            Some(deadline) => {
                thread::park_timeout(deadline.checked_duration_since(Instant::now())?)
            }
            None => thread::park(),
        }
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
