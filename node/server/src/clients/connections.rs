//! The client connections of one thread, with their read and write queues.
//!
//! The server keeps reading from a client that does not read its replies, because some clients send
//! a whole pipeline before they read anything. The replies accumulate meanwhile, up to the client's
//! output buffer limit, or until the data plane pauses the input.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::os::fd::{AsFd, BorrowedFd};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker, ready};

use bytes::BufMut;
use shoal_core::{ClientId, DataPlane, LogLevel};
use shoal_platform::error_text;
use shoal_platform::net::{RING_SOCKETS_MIN, ReadyList, Ring, wait_for_input};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::runtime::Handle;

use super::batch::INPUTS_MAX;
use super::read_size::{RING_READ_MAX, ReadSize};
use super::{Batch, ClientStream, ClientTable};
use crate::driver::Shared;
use crate::fairness::continue_after_others;
use crate::{context, log, socket};

/// Maximum bytes of one argument that are read directly into its query buffer at a time.
///
/// Larger reads would delay other clients, because storing the bytes causes page faults. Each fault
/// can take 15 µs in a virtual machine. Smaller reads cost more turns of the event loop.
const DIRECT_READ_PER_POLL: usize = 256 * 1024;
/// Maximum number of pieces of output in one vectored write. Linux and macOS accept 1,024.
const WRITE_PIECES_MAX: usize = 512;

/// A source of pending client output.
pub(crate) trait Outputs {
    /// Returns the next bytes to write to a client, or an empty slice.
    fn output(&self, client: ClientId) -> &[u8];

    /// Returns the pieces of output that follow [`Self::output`].
    fn later_output(&self, client: ClientId) -> impl Iterator<Item = &[u8]>;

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
    /// Close after one more write attempt, even if output remains.
    Now,
    /// Like `Now`, but resets the connection if its socket is full. The kernel would otherwise keep
    /// the queued bytes for as long as the client does not read.
    Discard,
}

/// A thread's connections. The caller alternates [`Self::read`], execution and [`Self::write`].
#[derive(Default)]
pub(crate) struct Connections {
    table: ClientTable<Connection>,
    woken: ReadyList<ClientId>,
    to_read: VecDeque<ClientId>,
    to_write: Vec<ClientId>,
    closed: Vec<ClientId>,
    ring: Option<Ring>,
    /// Reusable buffers that hold the client (`ring_clients`) and the byte count (`lens`) of each
    /// io_uring operation.
    ring_clients: Vec<ClientId>,
    lens: Vec<usize>,
    /// The buffer size of each io_uring read.
    sizes: Vec<usize>,
}

impl Connections {
    /// Applies the `io-uring` option. Must be called on the thread that owns the connections.
    pub(crate) fn use_ring(&mut self, io_uring: bool) {
        let log_unavailable = |error: &io::Error| {
            let reason = error_text(error);
            log::log(
                LogLevel::Verbose,
                &format!("Serving clients without io_uring: {reason}"),
            );
        };
        if !io_uring {
            self.ring = None;
        } else if self.ring.is_none() {
            self.ring = Ring::new().inspect_err(log_unavailable).ok();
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
            read_closed: false,
            is_paused: false,
            missing: 0,
            read_size: ReadSize::default(),
            is_replica: false,
            is_blocked: false,
            in_read_queue: false,
            in_write_queue: false,
        };
        self.table.insert(client, connection);
    }

    /// Removes and returns a connection, so that another thread can take it over. The socket is
    /// first registered with `runtime`, the tokio runtime of that thread.
    ///
    /// Returns `None` and keeps the connection if it is closing or the registration fails.
    pub(crate) fn release(
        &mut self,
        client: ClientId,
        runtime: &Handle,
    ) -> Option<Box<dyn ClientStream>> {
        self.table.get(client).filter(|it| it.accepts_input())?;
        self.take(client, runtime)
    }

    /// Like [`Self::release`], even if the input is paused or has ended. The next reader finds
    /// that end again.
    pub(crate) fn take(
        &mut self,
        client: ClientId,
        runtime: &Handle,
    ) -> Option<Box<dyn ClientStream>> {
        let connection = self.table.get_mut(client).filter(|it| it.close.is_none())?;
        connection.stream.move_to(runtime).ok()?;
        // Remove the client from both queues. If the connection later migrates back to this thread,
        // a stale entry would queue it twice.
        if connection.in_read_queue {
            self.to_read.retain(|queued| *queued != client);
        }
        if connection.in_write_queue {
            self.to_write.retain(|queued| *queued != client);
        }
        Some(self.table.remove(client)?.stream)
    }

    /// Queues a client for the next [`Self::write`]. Does nothing if another thread serves the
    /// client.
    pub(crate) fn schedule_write(&mut self, client: ClientId) {
        if let Some(connection) = self.table.get_mut(client) {
            if self.to_write.is_empty() {
                self.woken.wake_task();
            }
            connection.queue_write(&mut self.to_write);
        }
    }

    /// Like [`Self::schedule_write`], for a caller that is about to write.
    pub(crate) fn queue_reply(&mut self, client: ClientId) {
        if let Some(connection) = self.table.get_mut(client) {
            connection.queue_write(&mut self.to_write);
        }
    }

    /// Queues a replica for the next [`Self::write`], ahead of all other clients, so that the
    /// replication stream is written before the replies that acknowledge the commands in it.
    pub(crate) fn schedule_write_first(&mut self, client: ClientId) {
        self.schedule_write(client);
        if let Some(connection) = self.table.get_mut(client).filter(|it| !it.is_replica) {
            connection.is_replica = true;
            // What the kernel has accepted reaches the replica even if this process crashes.
            connection.lift_unsent_limit();
        }
        if let Some(index) = self.to_write.iter().rposition(|queued| *queued == client) {
            self.to_write[..=index].rotate_right(1);
        }
    }

    /// Stops reading from a client, and schedules its connection to be closed.
    /// [`Self::next_closed`] returns the client once the connection is closed.
    pub(crate) fn close(&mut self, client: ClientId, close: Close) {
        if let Some(connection) = self.table.get_mut(client) {
            connection.close = connection.close.max(Some(close));
            self.schedule_write(client);
        }
    }

    /// Stops or resumes reading from a client.
    pub(crate) fn pause_input(&mut self, client: ClientId, paused: bool) {
        if let Some(connection) = self.table.get_mut(client) {
            connection.is_paused = paused;
            connection.waker.wake_by_ref();
        }
    }

    /// Records [`DataPlane::missing_input_len`] for a thread that reads without the data plane.
    pub(crate) fn expect_input(&mut self, client: ClientId, missing: usize) {
        if let Some(connection) = self.table.get_mut(client) {
            connection.missing = missing;
        }
    }

    /// Disables `TCP_NODELAY`, so that the kernel can coalesce small writes.
    pub(crate) fn merge_writes(&self, client: ClientId) {
        if let Some(tcp) = self.table.get(client).and_then(|it| it.stream.tcp()) {
            // Ignore a failure, which only results in more TCP packets.
            let _ = tcp.set_nodelay(false);
        }
    }

    /// Adds the connections that tokio has reported as ready to the read queue. A ready connection
    /// also goes to the write queue if its last write left output pending.
    pub(crate) fn queue_ready(&mut self) {
        self.woken.drain_into(&mut self.to_read, |client| {
            self.table.get_mut(*client).is_some_and(|connection| {
                if connection.is_blocked {
                    connection.queue_write(&mut self.to_write);
                }
                !std::mem::replace(&mut connection.in_read_queue, true)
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

    /// Reads from the queued connections in order until the batch is full.
    ///
    /// If `plane` is given, a very large argument is read directly into the client's query buffer.
    /// Such a read ends the batch, and the method returns that client. `is_short_of_room` is
    /// [`DataPlane::is_short_of_input_room`].
    pub(crate) fn read(
        &mut self,
        batch: &mut Batch,
        plane: Option<&Shared<DataPlane>>,
        is_short_of_room: bool,
    ) -> Option<ClientId> {
        while batch.reads_left() > 0 && batch.ring_room() >= RING_READ_MAX {
            if !is_short_of_room && self.read_with_ring(batch) {
                continue;
            }
            let client = self.to_read.pop_front()?;
            let Some(connection) = self.table.get_mut(client) else {
                continue;
            };
            connection.in_read_queue = false;
            // A direct read would allocate the whole argument of a client that waits for room.
            if !connection.accepts_input() {
                continue;
            }
            let mut missing = std::mem::take(&mut connection.missing);
            if let Some(plane) = plane.filter(|_| !connection.read_size.is_short()) {
                let mut plane = plane.lock();
                missing = plane.missing_input_len(client);
                if connection.read_size.choose_direct(missing) {
                    match plane.receive_argument(client, |room| connection.read_into(room, batch)) {
                        Some(0) => continue,
                        Some(_) => return Some(client),
                        None => {}
                    }
                }
            }
            let max = is_short_of_room.then(|| connection.read_size.sparing_limit(missing));
            connection.read(batch, 0, missing, max);
        }
        None
    }

    /// Reads from several connections with one io_uring call.
    ///
    /// Takes connections from the front of the read queue. Stops at the first one that is not plain
    /// TCP or whose input is unlikely to fit.
    ///
    /// Returns `false` without reading if io_uring is disabled or fewer than `RING_SOCKETS_MIN`
    /// connections qualify.
    fn read_with_ring(&mut self, batch: &mut Batch) -> bool {
        let is_worthwhile = self.to_read.len() >= RING_SOCKETS_MIN;
        let Some(ring) = self.ring.as_mut().filter(|_| is_worthwhile) else {
            return false;
        };
        let queued = self.to_read.iter().take(batch.reads_left());
        let queued = queued.map_while(|client| {
            let connection = self.table.get(*client).filter(|it| it.accepts_input())?;
            Some((connection.socket()?, connection.read_size.for_ring()?))
        });
        let mut room = batch.ring_room();
        self.sizes.clear();
        self.sizes.extend(queued.clone().map_while(|(_, size)| {
            room = room.checked_sub(size)?;
            Some(size)
        }));
        let (count, total) = (self.sizes.len(), batch.ring_room() - room);
        if count < RING_SOCKETS_MIN {
            return false;
        }
        let mut spare = batch.spare_mut(total);
        let reads = queued.map_while(|(socket, size)| Some((socket, spare.split_off_mut(..size)?)));
        let read = ring.read(reads, &mut self.lens);
        read.unwrap_or_else(|error| context::crash(error.to_string()));
        let mut start = batch.advance(total).start;
        for ((client, &len), &size) in self.to_read.drain(..count).zip(&self.lens).zip(&self.sizes)
        {
            let range = start..start + len;
            start += size;
            let Some(connection) = self.table.get_mut(client) else {
                continue;
            };
            connection.in_read_queue = false;
            if len > 0 {
                let input = &batch.buffer()[range.clone()];
                connection.read_size.record(len, input, len == size);
                batch.push(client, range);
            }
            if (1..size).contains(&len) {
                if let Some(tcp) = connection.stream.plain_tcp() {
                    wait_for_input(tcp, &connection.waker);
                }
            } else if batch.reads_left() > 0 {
                connection.read(batch, len, 0, None);
            } else {
                // Only an ordinary read reports the end of input or an error.
                connection.read_size.record(len, &[], true);
                connection.waker.wake_by_ref();
            }
        }
        true
    }

    /// Writes queued output until each socket is full, and closes finished connections.
    pub(crate) fn write(&mut self, outputs: &mut impl Outputs) {
        let mut to_write = std::mem::take(&mut self.to_write);
        // The replicas form a group of their own, because one io_uring call may send only a part
        // of the stream, and the rest must precede the replies too.
        let is_replica = |it: &ClientId| self.table.get(*it).is_some_and(|it| it.is_replica);
        let count = to_write.iter().copied().take_while(is_replica).count();
        let (replicas, others) = to_write.split_at(count);
        for clients in replicas.chunks(INPUTS_MAX).chain(others.chunks(INPUTS_MAX)) {
            self.write_with_ring(clients, outputs);
            for &client in clients {
                let Some(connection) = self.table.get_mut(client) else {
                    continue;
                };
                connection.in_write_queue = false;
                if connection.close == Some(Close::Now) && !outputs.output(client).is_empty() {
                    connection.lift_unsent_limit();
                    connection.write_despite_readiness(outputs);
                }
                let (was_blocked, written) =
                    (connection.is_blocked, connection.poll_write(outputs));
                connection.is_blocked = written.is_pending();
                if connection.is_blocked {
                    outputs.blocked(client);
                }
                let should_close = match written {
                    Poll::Ready(Ok(())) => connection.close.is_some(),
                    Poll::Ready(Err(_)) => true,
                    Poll::Pending => connection.close >= Some(Close::Now),
                };
                if should_close {
                    if connection.close == Some(Close::Discard)
                        && (was_blocked || connection.is_blocked)
                        && let Some(tcp) = connection.stream.tcp()
                    {
                        // Ignore a failure, after which the connection closes normally.
                        let _ = tcp.set_zero_linger();
                    }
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

    /// Writes the pending output of several clients with one io_uring call, and a second one for
    /// output in several pieces. The caller writes any remainder with ordinary system calls.
    fn write_with_ring(&mut self, clients: &[ClientId], outputs: &mut impl Outputs) {
        let Some(ring) = self
            .ring
            .as_mut()
            .filter(|_| clients.len() >= RING_SOCKETS_MIN)
        else {
            return;
        };
        self.ring_clients.clear();
        let (mut pieces, mut vectored) = (Vec::new(), Vec::new());
        let writes = clients.iter().filter_map(|&client| {
            let connection = self.table.get(client).filter(|it| !it.is_blocked)?;
            let socket = connection.socket()?;
            let output = Some(outputs.output(client)).filter(|output| !output.is_empty())?;
            if outputs.later_output(client).next().is_some() {
                let start = pieces.len();
                pieces.extend(pieces_of(outputs, client));
                vectored.push((client, socket, start..pieces.len()));
                return None;
            }
            self.ring_clients.push(client);
            Some((socket, output))
        });
        let written = ring.write(writes, &mut self.lens);
        written.unwrap_or_else(|error| context::crash(error.to_string()));
        if vectored.len() >= RING_SOCKETS_MIN {
            let writes = vectored.into_iter().map(|(client, socket, range)| {
                self.ring_clients.push(client);
                (socket, &pieces[range])
            });
            let mut lens = Vec::with_capacity(writes.len());
            let written = ring.write_vectored(writes, &mut lens);
            written.unwrap_or_else(|error| context::crash(error.to_string()));
            self.lens.extend(lens);
        }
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

/// Returns the pieces of a client's output for one vectored write.
fn pieces_of(outputs: &impl Outputs, client: ClientId) -> impl Iterator<Item = IoSlice<'_>> {
    let pieces = std::iter::once(outputs.output(client)).chain(outputs.later_output(client));
    pieces.take(WRITE_PIECES_MAX).map(IoSlice::new)
}

struct Connection {
    client: ClientId,
    stream: Box<dyn ClientStream>,
    waker: Waker,
    close: Option<Close>,
    /// A read hit EOF or failed. A half-closed client may still wait for its last replies.
    read_closed: bool,
    /// The data plane wants no input for now.
    is_paused: bool,
    /// The value of [`Connections::expect_input`], until the next read.
    missing: usize,
    read_size: ReadSize,
    /// The output is the replication stream.
    is_replica: bool,
    /// The last write left output pending.
    is_blocked: bool,
    /// Whether the connection is in `Connections::to_read`.
    in_read_queue: bool,
    /// Whether the connection is in `Connections::to_write`.
    in_write_queue: bool,
}

impl Connection {
    const fn accepts_input(&self) -> bool {
        !self.read_closed && !self.is_paused && self.close.is_none()
    }

    /// Returns the socket if io_uring can use it, which requires plain TCP.
    fn socket(&self) -> Option<BorrowedFd<'_>> {
        self.stream.plain_tcp().map(AsFd::as_fd)
    }

    fn lift_unsent_limit(&self) {
        if let Some(tcp) = self.stream.tcp() {
            socket::limit_unsent(tcp, None);
        }
    }

    /// Fills a plain TCP socket that has just gained room, which tokio still considers full.
    fn write_despite_readiness(&self, outputs: &mut impl Outputs) {
        let Some(socket) = self.socket() else { return };
        while let output @ [_, ..] = outputs.output(self.client)
            && let Ok(len @ 1..) = rustix::io::write(socket, output)
        {
            outputs.written(self.client, len);
        }
    }

    fn queue_write(&mut self, queue: &mut Vec<ClientId>) {
        if !std::mem::replace(&mut self.in_write_queue, true) {
            queue.push(self.client);
        }
    }

    /// Reads from the socket into `batch`, until the socket has no more data or the connection has
    /// reached its limit. At least `missing` bytes of the input belong to one argument.
    ///
    /// `already_read` is the number of bytes that a preceding io_uring read took from this socket.
    /// Those bytes count toward the limit. `max` replaces the limit that earlier reads suggest.
    fn read(&mut self, batch: &mut Batch, already_read: usize, missing: usize, max: Option<usize>) {
        if !self.accepts_input() {
            return;
        }
        let cx = &mut Context::from_waker(&self.waker);
        let usual = self.read_size.limit(missing).max(already_read);
        let usual = usual.max(self.stream.read_limit_min());
        let (mut len, mut limit) = (0, max.unwrap_or(usual));
        while !self.read_closed {
            let buffer = batch.spare_mut(limit - already_read);
            if len == buffer.len() {
                if max.is_none()
                    && let Some(raised) = self.read_size.raised_limit(limit, buffer)
                {
                    limit = raised;
                    continue;
                }
                // The read limit is reached. More input may be pending, so schedule another read
                // after the other connections have been served.
                continue_after_others(cx);
                break;
            }
            let mut room = ReadBuf::new(&mut buffer[len..]);
            match Pin::new(&mut self.stream).poll_read(cx, &mut room) {
                Poll::Ready(read) => self.read_closed = read.is_err() || room.filled().is_empty(),
                Poll::Pending => break,
            }
            len += room.filled().len();
        }
        if len > 0 {
            let total = already_read + len;
            self.read_size
                .record(total, batch.spare_mut(len), total == limit);
            let range = batch.advance(len);
            batch.push(self.client, range);
        }
        if self.read_closed {
            batch.push_disconnect(self.client);
        }
    }

    /// Reads from the socket into `room`, until the socket has no more data, `room` is full or
    /// [`DIRECT_READ_PER_POLL`] bytes have been read. Records a disconnection in `batch`.
    fn read_into(&mut self, room: &mut dyn BufMut, batch: &mut Batch) {
        if !self.accepts_input() {
            return;
        }
        let cx = &mut Context::from_waker(&self.waker);
        let mut room = room.limit(DIRECT_READ_PER_POLL);
        while room.has_remaining_mut() {
            match pin!(self.stream.read_buf(&mut room)).poll(cx) {
                Poll::Ready(Ok(1..)) => {}
                Poll::Ready(_) => {
                    self.read_closed = true;
                    return batch.push_disconnect(self.client);
                }
                Poll::Pending => return,
            }
        }
        continue_after_others(cx);
    }

    fn poll_write(&mut self, outputs: &mut impl Outputs) -> Poll<io::Result<()>> {
        let cx = &mut Context::from_waker(&self.waker);
        loop {
            let output = outputs.output(self.client);
            if output.is_empty() {
                // Flush, because a TLS stream may still buffer bytes that `poll_write` has
                // accepted.
                return Pin::new(&mut self.stream).poll_flush(cx);
            }
            let stream = Pin::new(&mut self.stream);
            let written = if outputs.later_output(self.client).next().is_none() {
                stream.poll_write(cx, output)
            } else {
                let slices = Vec::from_iter(pieces_of(outputs, self.client));
                stream.poll_write_vectored(cx, &slices)
            };
            match ready!(written)? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                len => outputs.written(self.client, len),
            }
        }
    }
}
