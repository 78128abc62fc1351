//! The loop over a connection to another server: our primary, a node of the cluster bus, the target of a migration.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::Poll;

use shoal_platform::tls::Stream;
use tokio::io::{AsyncRead, ReadBuf};

use crate::fairness::continue_after_others;
use crate::outbox::Outbox;

/// How often a connection writes and reads before others get a turn.
const ROUNDS_PER_TURN: usize = 4;

/// What the bytes of a connection mean.
pub(crate) trait Protocol {
    /// How much one read takes at most.
    const READ_LEN: usize;

    /// Whether the plane still wants the connection. It may have closed it in the middle of a call; then this task is about to
    /// end, and nothing more is said.
    fn is_open(&self) -> bool;

    /// Whether nothing is read at the moment.
    fn is_paused(&self) -> bool {
        false
    }

    /// What could be written is written: so many bytes.
    fn sent(&mut self, bytes: usize) -> io::Result<()>;

    /// These bytes came.
    fn received(&mut self, bytes: &[u8]) -> io::Result<()>;
}

/// Writes what the outbox holds and reads what comes, until the connection or the protocol ends with an error. All connections of
/// a thread share the buffer.
pub(crate) async fn carry<P: Protocol>(
    protocol: &mut P,
    outbox: &Outbox,
    stream: &mut Stream,
    buffer: &RefCell<Vec<u8>>,
) -> io::Result<()> {
    poll_fn(|cx| {
        outbox.bell.listen(cx.waker());
        for _ in 0..ROUNDS_PER_TURN {
            if !protocol.is_open() {
                return Poll::Pending;
            }
            let before = outbox.waiting();
            if let Poll::Ready(Err(error)) = outbox.poll_flush(cx, stream) {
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
