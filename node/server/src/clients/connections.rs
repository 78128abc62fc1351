//! The client connections of one thread, with their read and write queues.
//!
//! A client that does not read its replies is still read from, because some clients send a whole
//! pipeline first. The data plane's output buffer limits bound the memory that this uses.

use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use shoal_core::{ClientId, LogLevel};
use shoal_platform::system_text;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::runtime::Handle;

use super::batch::INPUTS_MAX;
use super::ready::ReadyList;
use super::ring::Ring;
use super::{Batch, ClientStream, ClientTable};
use crate::fairness::continue_after_others;
use crate::log;

/// Bytes read from a connection before the next is served. Small, because commands may be slow.
const READ_PER_POLL: usize = 16 * 1024;
/// The limit within one large argument. Each new page can take 15 µs to map in a virtual machine.
const READ_PER_POLL_MAX: usize = 64 * 1024;
/// Buffer size of each io_uring read. Not a power of two, to avoid CPU cache set conflicts.
const SHORT_READ: usize = 1024 + 64;
/// Minimum number of sockets for which io_uring beats one system call per socket.
const RING_SOCKETS_MIN: usize = 3;

/// A source of pending client output.
pub(crate) trait Outputs {
    /// Returns the next bytes to write to a client, or an empty slice.
    fn output(&self, client: ClientId) -> &[u8];

    /// Consumes `len` bytes that were written to the socket.
    fn written(&mut self, client: ClientId, len: usize);

    /// Records that the client's socket is full.
    fn blocked(&mut self, _client: ClientId) {}
}

/// When to close a connection.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Close {
    /// After all pending output is written.
    AfterOutput,
    /// After one more write attempt, even if output remains.
    Now,
}

/// A thread's connections. The caller alternates [`Self::read`], execution and [`Self::write`].
#[derive(Default)]
pub(crate) struct Connections {
    table: ClientTable<Connection>,
    woken: ReadyList,
    to_read: VecDeque<ClientId>,
    to_write: Vec<ClientId>,
    closed: Vec<ClientId>,
    ring: Option<Ring>,
    /// Scratch space for the client and byte count of each io_uring operation.
    ring_clients: Vec<ClientId>,
    lens: Vec<usize>,
}

impl Connections {
    /// Applies the `io-uring` option. Must be called on the thread that owns the connections.
    pub(crate) fn use_ring(&mut self, io_uring: bool) {
        let refused = |error: &io::Error| {
            let reason = system_text(error);
            log::log(
                LogLevel::Verbose,
                &format!("Serving clients without io_uring: {reason}"),
            );
        };
        if !io_uring {
            self.ring = None;
        } else if self.ring.is_none() {
            self.ring = Ring::new().inspect_err(refused).ok();
        }
    }

    pub(crate) fn add(&mut self, client: ClientId, stream: Box<dyn ClientStream>) {
        let waker = self.woken.waker(client);
        waker.wake_by_ref();
        let connection = Connection {
            client,
            stream,
            waker,
            close: None,
            has_ended: false,
            reads_little: false,
            is_blocked: false,
            will_read: false,
            will_write: false,
        };
        self.table.insert(client, connection);
    }

    /// Removes a connection and registers it with `runtime`. Returns `None`, and keeps the
    /// connection, if it is closing or the registration fails.
    pub(crate) fn release(
        &mut self,
        client: ClientId,
        runtime: &Handle,
    ) -> Option<Box<dyn ClientStream>> {
        let connection = self.table.get_mut(client).filter(|it| it.is_read())?;
        connection.stream.move_to(runtime).ok()?;
        // The connection may migrate back, and must not then be queued twice.
        if connection.will_read {
            self.to_read.retain(|queued| *queued != client);
        }
        if connection.will_write {
            self.to_write.retain(|queued| *queued != client);
        }
        Some(self.table.remove(client)?.stream)
    }

    /// Queues a write. Like the methods below, ignores clients of other threads.
    pub(crate) fn announce(&mut self, client: ClientId) {
        if let Some(connection) = self.table.get_mut(client) {
            if self.to_write.is_empty() {
                self.woken.wake_task();
            }
            connection.queue_write(&mut self.to_write);
        }
    }

    /// Queues a replica's output ahead of all replies, which may acknowledge the writes in it.
    pub(crate) fn announce_first(&mut self, client: ClientId) {
        self.announce(client);
        if let Some(index) = self.to_write.iter().rposition(|queued| *queued == client) {
            self.to_write[..=index].rotate_right(1);
        }
    }

    /// Stops reading from a client. [`Self::next_closed`] returns the client once it is closed.
    pub(crate) fn close(&mut self, client: ClientId, close: Close) {
        if let Some(connection) = self.table.get_mut(client) {
            connection.close = connection.close.max(Some(close));
            self.announce(client);
        }
    }

    /// Disables `TCP_NODELAY`, so that the kernel can coalesce small writes.
    pub(crate) fn merge_writes(&self, client: ClientId) {
        if let Some(tcp) = self.table.get(client).and_then(|it| it.stream.tcp()) {
            // A failure only costs extra packets.
            let _ = tcp.set_nodelay(false);
        }
    }

    /// Queues the connections that have been woken since the last call.
    pub(crate) fn take_woken(&mut self) {
        self.woken.drain_into(&mut self.to_read, |client| {
            self.table.get_mut(*client).is_some_and(|connection| {
                if connection.is_blocked {
                    connection.queue_write(&mut self.to_write);
                }
                !std::mem::replace(&mut connection.will_read, true)
            })
        });
    }

    /// Registers `task` to be woken when a connection is ready or has output.
    pub(crate) fn wait(&self, task: &Waker) {
        self.woken.wait(task);
    }

    pub(crate) fn has_reads(&self) -> bool {
        !self.to_read.is_empty()
    }

    pub(crate) const fn has_writes(&self) -> bool {
        !self.to_write.is_empty()
    }

    /// Reads from the queued connections in order until the batch is full. `missing` returns the
    /// number of bytes outstanding in a client's current argument.
    pub(crate) fn read(&mut self, batch: &mut Batch, missing: impl Fn(ClientId) -> usize) {
        while batch.reads_left() > 0 {
            if self.read_with_ring(batch) {
                continue;
            }
            let Some(client) = self.to_read.pop_front() else {
                return;
            };
            if let Some(connection) = self.table.get_mut(client) {
                connection.will_read = false;
                let share = if connection.reads_little {
                    READ_PER_POLL
                } else {
                    missing(client).clamp(READ_PER_POLL, READ_PER_POLL_MAX)
                };
                connection.read(batch, 0, share);
            }
        }
    }

    /// Reads the leading run of queued small-read connections with one io_uring call. Returns
    /// `false` if the run is too short or io_uring is off.
    fn read_with_ring(&mut self, batch: &mut Batch) -> bool {
        let Some(ring) = &mut self.ring else {
            return false;
        };
        let queued = self.to_read.iter().take(batch.reads_left());
        let sockets = queued.map_while(|client| {
            let connection = self.table.get(*client)?;
            let fits = connection.reads_little && connection.is_read();
            connection.socket().filter(|_| fits)
        });
        let count = sockets.clone().count();
        if count < RING_SOCKETS_MIN {
            return false;
        }
        let rooms = batch.room(count * SHORT_READ).chunks_exact_mut(SHORT_READ);
        ring.read(sockets.zip(rooms), &mut self.lens);
        let starts = batch.advance(count * SHORT_READ).step_by(SHORT_READ);
        for ((client, &len), start) in self.to_read.drain(..count).zip(&self.lens).zip(starts) {
            let Some(connection) = self.table.get_mut(client) else {
                continue;
            };
            connection.will_read = false;
            if len > 0 {
                batch.push(client, start..start + len);
            }
            match len {
                1..SHORT_READ => connection.wait_for_input(),
                _ if batch.reads_left() > 0 => connection.read(batch, len, READ_PER_POLL),
                _ => {
                    connection.reads_little = false;
                    connection.waker.wake_by_ref();
                }
            }
        }
        true
    }

    /// Writes queued output until each socket is full, and closes finished connections.
    pub(crate) fn write(&mut self, outputs: &mut impl Outputs) {
        let mut to_write = std::mem::take(&mut self.to_write);
        for clients in to_write.chunks(INPUTS_MAX) {
            self.write_with_ring(clients, outputs);
            for &client in clients {
                let Some(connection) = self.table.get_mut(client) else {
                    continue;
                };
                connection.will_write = false;
                let written = connection.poll_write(outputs);
                connection.is_blocked = written.is_pending();
                if connection.is_blocked {
                    outputs.blocked(client);
                }
                let is_over = match written {
                    Poll::Ready(Ok(())) => connection.close.is_some(),
                    Poll::Ready(Err(_)) => true,
                    Poll::Pending => connection.close == Some(Close::Now),
                };
                if is_over {
                    let cx = &mut Context::from_waker(&connection.waker);
                    connection.stream.send_close_notify(cx);
                    self.table.remove(client);
                    self.closed.push(client);
                }
            }
        }
        to_write.clear();
        self.to_write = to_write;
    }

    /// Makes the first write to each client with one io_uring call. Most need no second write.
    fn write_with_ring(&mut self, clients: &[ClientId], outputs: &mut impl Outputs) {
        let Some(ring) = self
            .ring
            .as_mut()
            .filter(|_| clients.len() >= RING_SOCKETS_MIN)
        else {
            return;
        };
        self.ring_clients.clear();
        let writes = clients.iter().filter_map(|&client| {
            let connection = self.table.get(client).filter(|it| !it.is_blocked)?;
            let socket = connection.socket()?;
            let output = Some(outputs.output(client)).filter(|output| !output.is_empty())?;
            self.ring_clients.push(client);
            Some((socket, output))
        });
        ring.write(writes, &mut self.lens);
        for (&client, &len) in self.ring_clients.iter().zip(&self.lens) {
            if len > 0 {
                outputs.written(client, len);
            }
        }
    }

    /// Removes and returns a client whose connection has been closed.
    pub(crate) fn next_closed(&mut self) -> Option<ClientId> {
        self.closed.pop()
    }
}

struct Connection {
    client: ClientId,
    stream: Box<dyn ClientStream>,
    waker: Waker,
    close: Option<Close>,
    /// A read hit EOF or failed. A half-closed client may still wait for its last replies.
    has_ended: bool,
    /// The last read was shorter than [`SHORT_READ`].
    reads_little: bool,
    /// The last write left output pending.
    is_blocked: bool,
    /// Whether the connection is in the read queue and the write queue, respectively.
    will_read: bool,
    will_write: bool,
}

impl Connection {
    const fn is_read(&self) -> bool {
        !self.has_ended && self.close.is_none()
    }

    /// Returns the socket if io_uring can use it, which requires plain TCP.
    fn socket(&self) -> Option<BorrowedFd<'_>> {
        self.stream.plain_tcp().map(AsFd::as_fd)
    }

    fn queue_write(&mut self, queue: &mut Vec<ClientId>) {
        if !std::mem::replace(&mut self.will_write, true) {
            queue.push(self.client);
        }
    }

    /// Reads at most `share` bytes, of which `got` have already been read.
    fn read(&mut self, batch: &mut Batch, got: usize, share: usize) {
        if !self.is_read() {
            return;
        }
        let cx = &mut Context::from_waker(&self.waker);
        let mut room = ReadBuf::new(batch.room(share - got));
        while !self.has_ended {
            let left = room.remaining();
            if left == 0 {
                // More input may be pending, but other connections go first.
                continue_after_others(cx);
                break;
            }
            match Pin::new(&mut self.stream).poll_read(cx, &mut room) {
                Poll::Ready(read) => self.has_ended = read.is_err() || room.remaining() == left,
                Poll::Pending => break,
            }
        }
        let len = room.filled().len();
        if len > 0 {
            self.reads_little = got + len < SHORT_READ;
            let range = batch.advance(len);
            batch.push(self.client, range);
        }
        if self.has_ended {
            batch.push_end(self.client);
        }
    }

    /// Clears tokio's read readiness after io_uring has drained the socket. No event is lost,
    /// because tokio polls for events later on this same thread.
    fn wait_for_input(&self) {
        let Some(tcp) = self.stream.plain_tcp() else {
            return;
        };
        let drained = || Err::<(), _>(io::ErrorKind::WouldBlock.into());
        let _ = tcp.try_io(Interest::READABLE, drained);
        // A half-closed socket stays ready.
        let ready = tcp.poll_read_ready(&mut Context::from_waker(&self.waker));
        if ready.is_ready() {
            self.waker.wake_by_ref();
        }
    }

    fn poll_write(&mut self, outputs: &mut impl Outputs) -> Poll<io::Result<()>> {
        let cx = &mut Context::from_waker(&self.waker);
        loop {
            let output = outputs.output(self.client);
            if output.is_empty() {
                // A TLS stream may still buffer accepted bytes.
                return Pin::new(&mut self.stream).poll_flush(cx);
            }
            match ready!(Pin::new(&mut self.stream).poll_write(cx, output))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                len => outputs.written(self.client, len),
            }
        }
    }
}
