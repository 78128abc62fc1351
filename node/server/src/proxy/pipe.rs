//! The in-memory connections between the proxy and its own node.
//!
//! There can be one for each client of the proxy. Unlike tokio's pipes, these therefore share most
//! of their capacity, release it when they are empty, and report their memory.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::allocator::Exemption;
use crate::clients::ClientStream;
use crate::context::lock;

/// The bytes that one direction holds while all pipes together use less than [`SHARED_MAX`].
const LEN_MAX: usize = 256 << 10;
const SHARED_MAX: usize = 2 << 20;
/// The bytes that one direction can always hold, so that no pipe waits for another.
const LEN_MIN: usize = 8 << 10;
/// The capacity that an empty buffer keeps for its next use.
const KEPT_MAX: usize = 1 << 10;

/// The memory of all pipes, which counts as the proxy's.
pub(super) struct Pipes {
    exemption: Exemption,
    /// The total capacities of the buffers of up to [`KEPT_MAX`] bytes, and of the larger ones.
    small: AtomicUsize,
    large: AtomicUsize,
}

impl Pipes {
    pub(super) const fn new(exemption: Exemption) -> Self {
        Self {
            exemption,
            small: AtomicUsize::new(0),
            large: AtomicUsize::new(0),
        }
    }

    /// Returns the two ends of a new pipe.
    pub(super) fn open(self: &Arc<Self>) -> [Pipe; 2] {
        let directions = Arc::default();
        [0, 1].map(|side| Pipe {
            directions: Some(Arc::clone(&directions)),
            side,
            pipes: self.clone(),
        })
    }

    pub(super) fn memory(&self) -> u64 {
        (self.small.load(Ordering::Relaxed) + self.large.load(Ordering::Relaxed)) as u64
    }

    /// Applies a `change` of a buffer's capacity.
    fn resize(&self, bytes: &mut VecDeque<u8>, change: impl FnOnce(&mut VecDeque<u8>)) {
        let total = |capacity| match capacity {
            0..=KEPT_MAX => &self.small,
            _ => &self.large,
        };
        total(bytes.capacity()).fetch_sub(bytes.capacity(), Ordering::Relaxed);
        self.exemption.apply(|| change(bytes));
        total(bytes.capacity()).fetch_add(bytes.capacity(), Ordering::Relaxed);
    }
}

/// One end of a pipe. After it is dropped, the other end can still read what it has written.
pub(super) struct Pipe {
    /// `None` only while this end is being dropped.
    directions: Option<Arc<[Mutex<Direction>; 2]>>,
    /// The index of the direction from which this end reads.
    side: usize,
    pipes: Arc<Pipes>,
}

#[derive(Default)]
struct Direction {
    bytes: VecDeque<u8>,
    is_closed: bool,
    /// The reader of an empty buffer, or the writer to a full one.
    waiter: Option<Waker>,
}

impl Pipe {
    /// Calls `transfer` with a direction. Wakes the other end if it is ready, and otherwise waits.
    fn poll<T>(
        &self,
        index: usize,
        cx: &Context<'_>,
        transfer: impl FnOnce(&mut Direction) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let directions = self.directions.as_ref().ok_or(io::ErrorKind::BrokenPipe)?;
        let mut direction = lock(&directions[index]);
        let polled = transfer(&mut direction);
        if polled.is_pending() {
            direction.waiter = Some(cx.waker().clone());
        } else if let Some(waiter) = direction.waiter.take() {
            drop(direction);
            waiter.wake();
        }
        polled
    }
}

impl AsyncRead for Pipe {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        room: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll(self.side, cx, |direction| {
            let bytes = &mut direction.bytes;
            if bytes.is_empty() && !direction.is_closed {
                return Poll::Pending;
            }
            let front = bytes.as_slices().0;
            let len = front.len().min(room.remaining());
            room.put_slice(&front[..len]);
            if len < bytes.len() {
                bytes.drain(..len);
            } else if bytes.capacity() > KEPT_MAX {
                self.pipes.resize(bytes, |it| *it = VecDeque::new());
            } else {
                bytes.clear();
            }
            Poll::Ready(Ok(()))
        })
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll(1 - self.side, cx, |direction| {
            if direction.is_closed {
                return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
            }
            let is_plentiful = self.pipes.large.load(Ordering::Relaxed) < SHARED_MAX;
            let limit = if is_plentiful { LEN_MAX } else { LEN_MIN };
            let (start, bytes) = (direction.bytes.len(), &mut direction.bytes);
            if start >= limit {
                return Poll::Pending;
            }
            let end = limit.min(start + pieces.iter().map(|it| it.len()).sum::<usize>());
            if end > bytes.capacity() {
                let more = end.next_power_of_two() - start;
                self.pipes.resize(bytes, |it| it.reserve_exact(more));
            }
            for piece in pieces {
                bytes.extend(&piece[..piece.len().min(end - bytes.len())]);
            }
            Poll::Ready(Ok(end - start))
        })
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(1 - self.side, cx, |direction| {
            direction.is_closed = true;
            Poll::Ready(Ok(()))
        })
    }
}

impl ClientStream for Pipe {
    /// A link carries the requests of many clients, which should share one write to the AOF and to
    /// each replica.
    fn read_limit_min(&self) -> usize {
        64 << 10
    }
}

impl Drop for Pipe {
    fn drop(&mut self) {
        for index in [self.side, 1 - self.side] {
            let _ = self.poll(index, &Context::from_waker(Waker::noop()), |direction| {
                direction.is_closed = true;
                if index == self.side {
                    (self.pipes).resize(&mut direction.bytes, |it| *it = VecDeque::new());
                }
                Poll::Ready(Ok(()))
            });
        }
        self.pipes.exemption.apply(|| self.directions = None);
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn unread_pipes_have_bounded_memory_and_block_no_other_pipe() {
        let pipes = Arc::new(Pipes::new(Exemption::new()));
        let sent = Vec::from_iter((0..1_000_000_u32).map(|it| (it % 251) as u8));
        let mut unread = Vec::from_iter((0..100).map(|_| pipes.open()));
        for [writer, _] in &mut unread {
            assert!(writer.write(&sent).await.unwrap() >= LEN_MIN);
        }
        assert!((SHARED_MAX..SHARED_MAX + 100 * LEN_MIN).contains(&(pipes.memory() as usize)));

        let ([mut writer, mut reader], mut received) = (pipes.open(), Vec::new());
        let write = async {
            writer.write_all(&sent).await.unwrap();
            drop(writer);
        };
        let ((), read) = tokio::join!(write, reader.read_to_end(&mut received));
        assert!(read.is_ok() && received == sent);
        assert!(reader.write(b"late").await.is_err());
        drop((unread, reader));
        assert_eq!(pipes.memory(), 0);
    }
}
