//! The task that moves the bytes of one connection.

use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use shoal_client::{Address, ConnectionId};
use tokio::io::ReadBuf;

use super::{ConnectionEvent, Engine};
use crate::connector::Stream;

/// The initial size of the read buffer. The buffer doubles whenever a read fills it.
const INPUT_MIN: usize = 4 << 10;
/// The most bytes to read or write in one call.
const CHUNK_MAX: usize = 64 << 10;

struct Link {
    engine: Arc<Engine>,
    id: ConnectionId,
    stream: Stream,
    input: Vec<u8>,
    /// Bytes that the state machine counts as written. They are reported before the write, so that
    /// no other thread can declare a request unsent while it is being written.
    output: Vec<u8>,
    /// The number of bytes of `output` that the stream has accepted.
    written: usize,
    has_yielded: bool,
}

/// Opens a connection and serves it, until it fails or the task is aborted.
pub(super) async fn run(engine: Arc<Engine>, id: ConnectionId, address: Address) {
    let Err(error) = serve(engine.clone(), id, address).await;
    let reason = error.to_string();
    engine.with(|state, now| state.machine.handle_closed(now, id, &reason));
}

async fn serve(engine: Arc<Engine>, id: ConnectionId, address: Address) -> io::Result<Infallible> {
    let stream = engine.connector.connect(address.clone()).await?;
    engine
        .family
        .events
        .report(ConnectionEvent::Opened(address));
    let mut link = Link {
        stream,
        engine,
        id,
        input: vec![0; INPUT_MIN],
        output: Vec::new(),
        written: 0,
        has_yielded: false,
    };
    poll_fn(|cx| link.poll(cx)).await
}

impl Link {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Infallible>> {
        // Read first. If the node has closed an idle connection, the new requests are then still
        // unwritten, and can be retried.
        let mut received = self.read(cx)?;
        // The first new request has woken this task. Let the other tasks that are ready add theirs.
        if received == 0 && !std::mem::replace(&mut self.has_yielded, true) {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        self.has_yielded = false;
        loop {
            let has_room = self.written == self.output.len();
            let is_drained = self.exchange(received, has_room, cx);
            let is_blocked = self.poll_write(cx)?.is_pending();
            if received == self.input.len() {
                // More is arriving. Let the callers take their replies in between.
                self.input.resize(CHUNK_MAX.min(received * 2), 0);
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            received = self.read(cx)?;
            if received == 0 && (is_blocked || is_drained) {
                return Poll::Pending;
            }
        }
    }

    /// Reads once. Returns 0 if nothing has arrived, in which case the task will be woken.
    fn read(&mut self, cx: &mut Context<'_>) -> io::Result<usize> {
        let mut buffer = ReadBuf::new(&mut self.input);
        match (
            self.stream.as_mut().poll_read(cx, &mut buffer)?,
            buffer.filled().len(),
        ) {
            (Poll::Ready(()), 0) => Err(io::Error::other("connection closed by the server")),
            (_, len) => Ok(len),
        }
    }

    /// Passes `received` bytes to the state machine, and takes its output if there is room. Returns
    /// whether no output is left, in which case new output will wake the task.
    fn exchange(&mut self, received: usize, has_room: bool, cx: &Context<'_>) -> bool {
        self.engine.with(|state, now| {
            let machine = &mut state.machine;
            if received > 0 {
                machine.handle_input(now, self.id, &self.input[..received]);
            }
            if !has_room {
                return false;
            }
            self.output.clear();
            self.written = 0;
            while let output @ [_, ..] = machine.output(self.id) {
                let len = output.len().min(CHUNK_MAX - self.output.len());
                if len == 0 {
                    return false;
                }
                self.output.extend_from_slice(&output[..len]);
                machine.handle_written(now, self.id, len);
            }
            state.wait_for_output(self.id, cx.waker());
            true
        })
    }

    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let unwritten @ [_, ..] = &self.output[self.written..] {
            match ready!(self.stream.as_mut().poll_write(cx, unwritten))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                len => self.written += len,
            }
        }
        // A TLS stream buffers its output.
        self.stream.as_mut().poll_flush(cx)
    }
}
