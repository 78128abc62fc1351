//! The write queue of a link, filled by one task and drained by another on the same thread.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use bytes::{Buf, Bytes};
use tokio::io::AsyncWrite;

/// Storage for a task's waker, through which another task can wake it. This is cheaper than a
/// channel, and sufficient because both tasks run on one thread.
#[derive(Debug, Default)]
pub(crate) struct TaskWaker {
    waker: RefCell<Option<Waker>>,
}

impl TaskWaker {
    pub(crate) fn register(&self, waker: &Waker) {
        let mut current = self.waker.borrow_mut();
        if !current.as_ref().is_some_and(|known| known.will_wake(waker)) {
            *current = Some(waker.clone());
        }
    }

    pub(crate) fn wake(&self) {
        if let Some(waker) = self.waker.borrow().as_ref() {
            waker.wake_by_ref();
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    queue: RefCell<VecDeque<Bytes>>,
    bytes: Cell<usize>,
    pub(crate) waker: TaskWaker,
}

impl Outbox {
    /// Queues bytes and wakes the writer.
    pub(crate) fn push(&self, bytes: Bytes) {
        self.bytes.set(self.bytes.get() + bytes.len());
        self.queue.borrow_mut().push_back(bytes);
        self.waker.wake();
    }

    /// Returns the number of queued bytes.
    pub(crate) fn waiting(&self) -> usize {
        self.bytes.get()
    }

    /// Writes the queued bytes. Returns `Pending` if the stream is full.
    pub(crate) fn poll_flush(
        &self,
        cx: &mut Context<'_>,
        stream: &mut (impl AsyncWrite + Unpin),
    ) -> Poll<io::Result<()>> {
        let mut queue = self.queue.borrow_mut();
        while let Some(front) = queue.front_mut() {
            let written = match Pin::new(&mut *stream).poll_write(cx, front) {
                Poll::Ready(Ok(0)) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Poll::Ready(Ok(written)) => written,
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending => return Poll::Pending,
            };
            self.bytes.set(self.bytes.get().saturating_sub(written));
            front.advance(written);
            if front.is_empty() {
                queue.pop_front();
            }
        }
        // Flush, because a TLS stream may still buffer bytes that `poll_write` has accepted.
        Pin::new(stream).poll_flush(cx)
    }
}
