//! All connections, with their read and write queues.

use std::collections::VecDeque;
use std::io;
use std::mem::replace;
use std::os::fd::AsFd;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use shoal_platform::gate::pool_size;
use shoal_platform::net::{RING_SOCKETS_MAX, RING_SOCKETS_MIN, ReadyList, Ring, wait_for_input};
use shoal_proxy::{ConnectionId, Instant, Proxy};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::connection::{Connection, Stream, WRITE_MAX};
use crate::placement::Reads;
use crate::task::{poll_finished, wake_after_others};

/// The maximum number of bytes read from a connection before the others are served.
const READ_MAX: usize = 64 << 10;
/// The same limit for a node while memory is plentiful. One link has the replies for many clients.
const LINK_READ_MAX: usize = 256 << 10;
/// The size of each io_uring read. With a power of two, the adjacent buffers would all compete for
/// the same CPU cache sets.
const SHORT_READ: usize = 4096 + 64;
/// The time that a closed client has for accepting its last bytes.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct Connections {
    table: Table,
    ready: ReadyList<ConnectionId>,
    to_read: VecDeque<ConnectionId>,
    to_write: Vec<ConnectionId>,
    /// Whether the host's thread serves the connections.
    is_at_host: bool,
    /// Whether the current turn has read from a pipe.
    has_read_pipe: bool,
    /// The connections whose sockets are to be registered with the serving thread's runtime.
    to_move: Vec<ConnectionId>,
    /// The tasks that send the last bytes to closed clients.
    closing: JoinSet<()>,
    buffer: Vec<u8>,
    ring: Option<Ring>,
    /// The connection and the byte count of each operation in the last call to the ring.
    batch: Vec<ConnectionId>,
    lens: Vec<usize>,
}

impl Connections {
    pub(crate) fn new() -> Self {
        Self {
            table: Table::default(),
            ready: ReadyList::default(),
            to_read: VecDeque::new(),
            to_write: Vec::new(),
            is_at_host: false,
            has_read_pipe: false,
            to_move: Vec::new(),
            closing: JoinSet::new(),
            buffer: vec![0; LINK_READ_MAX + RING_SOCKETS_MAX * SHORT_READ],
            ring: None,
            batch: Vec::new(),
            lens: Vec::new(),
        }
    }

    /// Turns io_uring on or off. Fails if it is not available.
    pub(crate) fn use_ring(&mut self, is_wanted: bool) -> io::Result<()> {
        if !is_wanted {
            self.ring = None;
        } else if self.ring.is_none() {
            self.ring = Some(Ring::new()?);
        }
        Ok(())
    }

    /// Prepares for the calling thread to serve the connections, and turns io_uring off, because a
    /// ring belongs to one thread.
    ///
    /// A socket moves to the host when it is next ready, so idle ones cost nothing. All sockets
    /// return at once, because a stalled host reports no readiness.
    pub(crate) fn change_thread(&mut self, is_at_host: bool) {
        (self.is_at_host, self.ring) = (is_at_host, None);
        self.to_move.clear();
        if !is_at_host {
            for connection in self.table.0.iter().flatten() {
                // The host's runtime may hold a deferred wake-up.
                connection.waker.wake_by_ref();
                self.to_move
                    .extend(connection.is_at_host.then_some(connection.id));
            }
        }
    }

    /// Registers the sockets that are due with the current runtime. One that fails keeps working
    /// through the other thread's runtime, and is tried again.
    pub(crate) fn move_sockets(&mut self) {
        while let Some(id) = self.to_move.pop() {
            let Some(connection) = self.table.get_mut(id) else {
                continue;
            };
            if connection.stream.register().is_ok() {
                connection.is_at_host = self.is_at_host;
                connection.waker.wake_by_ref();
            } else if !self.is_at_host {
                return self.to_move.push(id);
            }
        }
    }

    pub(crate) fn add(&mut self, id: ConnectionId, stream: Stream) {
        let waker = self.ready.waker(id);
        waker.wake_by_ref();
        self.table.insert(Connection::new(id, stream, waker));
    }

    /// Sets the stream of a connection that was connecting, unless it has been closed meanwhile.
    pub(crate) fn set_stream(&mut self, id: ConnectionId, stream: Stream) {
        if let Some(connection) = self.table.get_mut(id) {
            (connection.stream, connection.is_at_host) = (stream, false);
            connection.waker.wake_by_ref();
        }
    }

    pub(crate) fn set_paused(&mut self, id: ConnectionId, is_paused: bool) {
        if let Some(connection) = self.table.get_mut(id) {
            connection.is_paused = is_paused;
            if !is_paused {
                connection.waker.wake_by_ref();
            }
        }
    }

    /// Closes a connection. The sockets that stay open for their last bytes are limited, unless the
    /// server `is_stopping`, and so needs no descriptors for new clients.
    pub(crate) fn close(&mut self, id: ConnectionId, is_stopping: bool) {
        let Some(Connection { mut stream, .. }) = self.table.remove(id) else {
            return;
        };
        let is_finished = stream.begin_close();
        if !is_finished && id.is_client() && (is_stopping || self.closing.len() < pool_size()) {
            let finish = timeout(CLOSE_TIMEOUT, stream.finish_close());
            self.closing.spawn(async { _ = finish.await });
        }
    }

    /// Returns `Ready` if all closed clients have got their last bytes.
    pub(crate) fn poll_closed(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while !self.closing.is_empty() {
            std::task::ready!(poll_finished(&mut self.closing, cx));
        }
        Poll::Ready(())
    }

    pub(crate) fn schedule_write(&mut self, id: ConnectionId) {
        if let Some(connection) = self.table.get_mut(id)
            && !replace(&mut connection.in_write_queue, true)
        {
            self.to_write.push(id);
        }
    }

    /// Queues the connections that have become ready.
    pub(crate) fn queue_ready(&mut self) {
        self.has_read_pipe = false;
        self.ready.drain_into(&mut self.to_read, |id| {
            self.table.get_mut(*id).is_some_and(|connection| {
                if connection.is_blocked && !replace(&mut connection.in_write_queue, true) {
                    self.to_write.push(*id);
                }
                !replace(&mut connection.in_read_queue, true)
            })
        });
    }

    /// Wakes `task` as soon as any connection is ready.
    pub(crate) fn wait(&self, task: &Waker) {
        self.ready.wait(task);
    }

    pub(crate) fn has_reads(&self) -> bool {
        !self.to_read.is_empty()
    }

    pub(crate) const fn has_writes(&self) -> bool {
        !self.to_write.is_empty()
    }

    /// Passes the input of the next queued connections to the proxy.
    pub(crate) fn read(&mut self, proxy: &mut Proxy, now: Instant) -> io::Result<Reads> {
        let count = self.to_read.len().min(RING_SOCKETS_MAX);
        let (buffer, short_buffers) = self.buffer.split_at_mut(LINK_READ_MAX);
        self.batch.clear();
        let uses_ring = count >= RING_SOCKETS_MIN && !proxy.limits_reads();
        if let Some(ring) = self.ring.as_mut().filter(|_| uses_ring) {
            let sockets = self.to_read.iter().take(count).filter_map(|&id| {
                // `wait_for_input` would race with another thread that reports readiness.
                let is_here = |it: &&Connection| it.is_at_host == self.is_at_host;
                let connection = self.table.get(id).filter(is_here);
                let socket = connection.filter(|it| it.wants_input())?.socket()?;
                self.batch.push(id);
                Some(socket.as_fd())
            });
            let buffers = short_buffers.as_chunks_mut::<SHORT_READ>().0;
            let buffers = buffers.iter_mut().map(|it| it.as_mut_slice());
            ring.read(sockets.zip(buffers), &mut self.lens)?;
        }
        let (buffers, _) = short_buffers.as_chunks::<SHORT_READ>();
        let inputs = (buffers.iter().zip(&self.lens)).map(|(it, len)| &it[..*len]);
        let mut inputs = self.batch.iter().zip(inputs).peekable();
        let mut reads = Reads::default();
        for id in self.to_read.drain(..count) {
            let Some(connection) = self.table.get_mut(id) else {
                continue;
            };
            connection.in_read_queue = false;
            let input = inputs.next_if(|it| *it.0 == id).map_or(&[][..], |it| it.1);
            match connection.stream {
                _ if id.is_client() => reads.clients += 1,
                Stream::Pipe(_) => reads.local += 1,
                _ => reads.remote += 1,
            }
            if self.is_at_host && !connection.is_at_host {
                self.to_move.push(id);
            }
            match (input.len(), connection.socket()) {
                (1..SHORT_READ, Some(socket)) => {
                    proxy.handle_input(now, id, input);
                    wait_for_input(socket, &connection.waker);
                }
                _ => {
                    let buffer = &mut buffer[..read_max(proxy, id).max(input.len())];
                    connection.read(proxy, now, input, buffer);
                }
            }
        }
        self.has_read_pipe |= reads.local > 0;
        Ok(reads)
    }

    /// Writes the output of all queued connections.
    pub(crate) fn write(&mut self, proxy: &mut Proxy, now: Instant) -> io::Result<()> {
        for ids in self.to_write.chunks(RING_SOCKETS_MAX) {
            self.batch.clear();
            if let Some(ring) = self.ring.as_mut().filter(|_| ids.len() >= RING_SOCKETS_MIN) {
                let writes = ids.iter().filter_map(|&id| {
                    let socket = self.table.get(id).filter(|it| !it.is_blocked)?.socket()?;
                    let output =
                        Some(proxy.output(id)).filter(|it| (1..WRITE_MAX).contains(&it.len()))?;
                    self.batch.push(id);
                    Some((socket.as_fd(), output))
                });
                ring.write(writes, &mut self.lens)?;
            }
            // Reporting a write to a client runs its session, which must already know everything
            // that the nodes may have received.
            for is_client in [false, true] {
                for (&id, &len) in self.batch.iter().zip(&self.lens) {
                    if id.is_client() == is_client && len > 0 {
                        proxy.consume_output(now, id, len);
                    }
                }
            }
            for &id in ids {
                if let Some(connection) = self.table.get_mut(id) {
                    connection.in_write_queue = false;
                    // On one thread, a pipe's replies and requests could follow each other without
                    // a poll for I/O, which would starve all sockets.
                    if self.is_at_host
                        && self.has_read_pipe
                        && matches!(connection.stream, Stream::Pipe(_))
                        && !replace(&mut connection.is_blocked, true)
                    {
                        wake_after_others(&mut Context::from_waker(&connection.waker));
                    } else {
                        connection.write(proxy, now);
                    }
                }
            }
        }
        self.to_write.clear();
        Ok(())
    }
}

/// Returns the number of bytes to read from a connection at once. The proxy buffers that much more
/// for each slow client.
fn read_max(proxy: &Proxy, id: ConnectionId) -> usize {
    if proxy.limits_reads() {
        return proxy.read_limit(id).min(READ_MAX);
    }
    let plentiful = (proxy.config().max_memory / 16).saturating_sub(LINK_READ_MAX);
    match !id.is_client() && proxy.stats().memory < plentiful as u64 {
        true => LINK_READ_MAX,
        false => READ_MAX,
    }
}

/// The connections, by the index of their ID.
#[derive(Default)]
struct Table(Vec<Option<Connection>>);

impl Table {
    fn insert(&mut self, connection: Connection) {
        let index = connection.id.index();
        if self.0.len() <= index {
            self.0.resize_with(index + 1, || None);
        }
        self.0[index] = Some(connection);
    }

    fn get(&self, id: ConnectionId) -> Option<&Connection> {
        self.0.get(id.index())?.as_ref().filter(|it| it.id == id)
    }

    fn get_mut(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        self.0
            .get_mut(id.index())?
            .as_mut()
            .filter(|it| it.id == id)
    }

    fn remove(&mut self, id: ConnectionId) -> Option<Connection> {
        self.0.get_mut(id.index())?.take_if(|it| it.id == id)
    }
}
