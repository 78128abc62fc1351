//! The I/O loop for a link to another server: the primary, a bus peer or a migration target.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::Poll;

use tokio::io::{AsyncRead, ReadBuf};

use crate::fairness::continue_after_others;
use crate::outbox::Outbox;
use crate::tls::Stream;

/// Number of write-and-read rounds before a connection yields to other tasks.
const ROUNDS_PER_POLL: usize = 4;

/// The handler of a link's traffic.
pub(crate) trait Protocol {
    /// Maximum number of bytes per read.
    const READ_LEN: usize;

    /// Returns `false` if the state machine that owns the link has closed it. The link's task is
    /// then about to be aborted, and must not report any more events.
    fn is_open(&self) -> bool;

    /// Returns whether reading is suspended.
    fn is_paused(&self) -> bool {
        false
    }

    /// Called after each flush with the number of bytes written.
    fn sent(&mut self, bytes: usize) -> io::Result<()>;

    /// Handles received bytes.
    fn received(&mut self, bytes: &[u8]) -> io::Result<()>;
}

/// Writes `outbox` to `stream`, and passes received bytes to `protocol`. Runs until the stream or
/// the protocol returns an error. `buffer` is the read buffer that all links of a thread share.
pub(crate) async fn transfer<P: Protocol>(
    protocol: &mut P,
    outbox: &Outbox,
    stream: &mut Stream,
    buffer: &RefCell<Vec<u8>>,
) -> io::Result<()> {
    poll_fn(|cx| {
        outbox.waker.register(cx.waker());
        for _ in 0..ROUNDS_PER_POLL {
            if !protocol.is_open() {
                return Poll::Pending;
            }
            let before = outbox.waiting();
            // A peer may send the reason for closing just before it resets the connection. Keep
            // reading in that case. The read reports the end once those bytes are consumed.
            if let Poll::Ready(Err(error)) = outbox.poll_flush(cx, stream)
                && (protocol.is_paused() || !is_reset(&error))
            {
                return Poll::Ready(Err(error));
            }
            protocol.sent(before - outbox.waiting())?;
            if protocol.is_paused() {
                return Poll::Pending;
            }
            let mut buffer = buffer.borrow_mut();
            buffer.resize(P::READ_LEN, 0);
            let mut read = ReadBuf::new(&mut buffer);
            match Pin::new(&mut *stream).poll_read(cx, &mut read) {
                Poll::Ready(Ok(())) if read.filled().is_empty() => {
                    return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
                }
                Poll::Ready(Ok(())) => protocol.received(read.filled())?,
                ended_or_pending => return ended_or_pending,
            }
        }
        continue_after_others(cx);
        Poll::Pending
    })
    .await
}

fn is_reset(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe
    )
}
