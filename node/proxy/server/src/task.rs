//! Helpers for polling tokio by hand.

use std::panic::resume_unwind;
use std::pin::pin;
use std::task::{Context, Poll, ready};

use tokio::task::{JoinSet, yield_now};

/// Wakes the waker of `cx` after tokio has next polled for I/O.
pub(crate) fn wake_after_others(cx: &mut Context<'_>) {
    let _ = pin!(yield_now()).poll(cx);
}

/// Returns the result of a task that was not aborted, and propagates a panic. Poll again after
/// adding a task to an empty set.
pub(crate) fn poll_finished<T: 'static>(tasks: &mut JoinSet<T>, cx: &mut Context<'_>) -> Poll<T> {
    while !tasks.is_empty()
        && let Some(result) = ready!(tasks.poll_join_next(cx))
    {
        match result.map_err(|error| error.try_into_panic()) {
            Ok(output) => return Poll::Ready(output),
            Err(Ok(panic)) => resume_unwind(panic),
            Err(Err(_aborted)) => {}
        }
    }
    Poll::Pending
}
