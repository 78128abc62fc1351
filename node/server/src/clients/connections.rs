//! The connections of one thread: which to read, which to write, which to close.
//!
//! A client that does not read its replies is still read from, because some send a whole pipeline before they read the first
//! reply; the output limits of the plane bound what that costs.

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

/// How many bytes a connection reads before others get a turn. They are commands, and some take a while.
const READ_PER_TURN: usize = 16 * 1024;
/// How many bytes it reads if they all belong to one argument. They go to new pages, which can take 15 µs each in a virtual machine.
const READ_PER_TURN_MAX: usize = 64 * 1024;
/// The room of each read where many are made together. Not a power of two, or all would compete for the same lines of the cache.
const SHORT_READ: usize = 1024 + 64;
/// For fewer sockets the ring is no faster than a system call for each.
const TOGETHER_MIN: usize = 3;

/// Where the output of clients waits.
pub(crate) trait Outputs {
    /// The next bytes for a client; empty if there are none.
    fn output(&self, client: ClientId) -> &[u8];

    /// The system has taken so many of them.
    fn written(&mut self, client: ClientId, len: usize);

    /// The system takes no more of them now.
    fn blocked(&mut self, _client: ClientId) {}
}

/// When a connection is to end.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Close {
    /// When the client has all its output.
    AfterOutput,
    /// After one more write, whatever the system takes of it.
    Now,
}

/// See the module. A turn is [`Self::read`], the plane, [`Self::write`].
#[derive(Default)]
pub(crate) struct Connections {
    table: ClientTable<Connection>,
    woken: ReadyList,
    to_read: VecDeque<ClientId>,
    to_write: Vec<ClientId>,
    closed: Vec<ClientId>,
    ring: Option<Ring>,
    /// The clients of the ring's operations, and the bytes of each. Kept for their memory.
    together: Vec<ClientId>,
    lens: Vec<usize>,
}

impl Connections {
    /// Follows the option `io-uring`. A ring belongs to the thread that calls this, and has nothing under way between two turns.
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

    /// Gives a connection away to the thread of another runtime. `None` if it stays: it is about to end, or the system refuses.
    pub(crate) fn give_away(
        &mut self,
        client: ClientId,
        runtime: &Handle,
    ) -> Option<Box<dyn ClientStream>> {
        let connection = self.table.get_mut(client).filter(|it| it.is_read())?;
        connection.stream.move_to(runtime).ok()?;
        // It may come back, and must not be in a queue twice then.
        if connection.will_read {
            self.to_read.retain(|queued| *queued != client);
        }
        if connection.will_write {
            self.to_write.retain(|queued| *queued != client);
        }
        Some(self.table.remove(client)?.stream)
    }

    /// The client has output. As with the two methods that follow, clients of other threads are ignored.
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

    /// Nothing more is read from the client. [`Self::next_closed`] tells when its connection has ended.
    pub(crate) fn close(&mut self, client: ClientId, close: Close) {
        if let Some(connection) = self.table.get_mut(client) {
            connection.close = connection.close.max(Some(close));
            self.announce(client);
        }
    }

    /// The system may wait for more before it sends a little to this client.
    pub(crate) fn merge_writes(&self, client: ClientId) {
        if let Some(tcp) = self.table.get(client).and_then(|it| it.stream.tcp()) {
            // It works without, with more packets.
            let _ = tcp.set_nodelay(false);
        }
    }

    /// Queues the connections that were woken. Those that are woken later wait for the next call.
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

    /// The task that takes the turns is to be woken when there is something to do.
    pub(crate) fn wait(&self, task: &Waker) {
        self.woken.wait(task);
    }

    pub(crate) fn has_reads(&self) -> bool {
        !self.to_read.is_empty()
    }

    pub(crate) const fn has_writes(&self) -> bool {
        !self.to_write.is_empty()
    }

    /// Reads from queued connections, in their order, until the batch is full. `missing` tells how many bytes a client has yet to
    /// send of one argument.
    pub(crate) fn read(&mut self, batch: &mut Batch, missing: impl Fn(ClientId) -> usize) {
        while batch.reads_left() > 0 {
            if self.read_together(batch) {
                continue;
            }
            let Some(client) = self.to_read.pop_front() else {
                return;
            };
            if let Some(connection) = self.table.get_mut(client) {
                connection.will_read = false;
                let share = match connection.reads_little {
                    true => READ_PER_TURN,
                    false => missing(client).clamp(READ_PER_TURN, READ_PER_TURN_MAX),
                };
                connection.read(batch, 0, share);
            }
        }
    }

    /// Reads with one system call from the connections at the front of the queue that usually have little. False if they are too few.
    fn read_together(&mut self, batch: &mut Batch) -> bool {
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
        if count < TOGETHER_MIN {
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
                _ if batch.reads_left() > 0 => connection.read(batch, len, READ_PER_TURN),
                _ => {
                    connection.reads_little = false;
                    connection.waker.wake_by_ref();
                }
            }
        }
        true
    }

    /// Writes what was announced, as far as the system takes it, and ends the connections that are done with.
    pub(crate) fn write(&mut self, outputs: &mut impl Outputs) {
        let mut to_write = std::mem::take(&mut self.to_write);
        for clients in to_write.chunks(INPUTS_MAX) {
            self.write_together(clients, outputs);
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
                    connection.stream.say_goodbye(cx);
                    self.table.remove(client);
                    self.closed.push(client);
                }
            }
        }
        to_write.clear();
        self.to_write = to_write;
    }

    /// Makes the first write to these clients with one system call. For most that is all.
    fn write_together(&mut self, clients: &[ClientId], outputs: &mut impl Outputs) {
        let Some(ring) = self.ring.as_mut().filter(|_| clients.len() >= TOGETHER_MIN) else {
            return;
        };
        self.together.clear();
        let writes = clients.iter().filter_map(|&client| {
            let connection = self.table.get(client).filter(|it| !it.is_blocked)?;
            let socket = connection.socket()?;
            let output = Some(outputs.output(client)).filter(|output| !output.is_empty())?;
            self.together.push(client);
            Some((socket, output))
        });
        ring.write(writes, &mut self.lens);
        for (&client, &len) in self.together.iter().zip(&self.lens) {
            if len > 0 {
                outputs.written(client, len);
            }
        }
    }

    /// A client whose connection has ended.
    pub(crate) fn next_closed(&mut self) -> Option<ClientId> {
        self.closed.pop()
    }
}

struct Connection {
    client: ClientId,
    stream: Box<dyn ClientStream>,
    waker: Waker,
    close: Option<Close>,
    /// The client says nothing more. It may have closed its own direction only, and wait for its last replies.
    has_ended: bool,
    /// What it said last was less than [`SHORT_READ`].
    reads_little: bool,
    /// The system did not take all of its output.
    is_blocked: bool,
    /// It is in the queue of reads, of writes.
    will_read: bool,
    will_write: bool,
}

impl Connection {
    const fn is_read(&self) -> bool {
        !self.has_ended && self.close.is_none()
    }

    /// The socket, if the ring may use it.
    fn socket(&self) -> Option<BorrowedFd<'_>> {
        self.stream.plain_tcp().map(AsFd::as_fd)
    }

    fn queue_write(&mut self, queue: &mut Vec<ClientId>) {
        if !std::mem::replace(&mut self.will_write, true) {
            queue.push(self.client);
        }
    }

    /// Reads what has come, until it has had its `share` of the turn. So many bytes it has `got` already.
    fn read(&mut self, batch: &mut Batch, got: usize, share: usize) {
        if !self.is_read() {
            return;
        }
        let cx = &mut Context::from_waker(&self.waker);
        let mut room = ReadBuf::new(batch.room(share - got));
        while !self.has_ended {
            let left = room.remaining();
            if left == 0 {
                // It has more to say, but so may others.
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

    /// The ring has emptied the socket, which the runtime cannot know. No event is lost: it collects them on this thread, later.
    fn wait_for_input(&self) {
        let Some(tcp) = self.stream.plain_tcp() else {
            return;
        };
        let drained = || Err::<(), _>(io::ErrorKind::WouldBlock.into());
        let _ = tcp.try_io(Interest::READABLE, drained);
        // It stays ready if the client has closed its direction.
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
                // An encrypted connection may have taken bytes that it has not passed on.
                return Pin::new(&mut self.stream).poll_flush(cx);
            }
            match ready!(Pin::new(&mut self.stream).poll_write(cx, output))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                len => outputs.written(self.client, len),
            }
        }
    }
}
