//! A tokio driver for the sans-IO cluster client in `shoal-client`.
//!
//! The driver spawns no task: it performs I/O only while one of its futures is polled. All its
//! state is in [`Client`], so dropping a future (on a timeout or in `select!`) loses nothing. The
//! requests that the future has submitted still execute, and their replies are discarded.

use std::collections::BTreeMap;
use std::fmt;
use std::future::{Future, poll_fn};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use shoal_client::{
    Address, ClusterClient, Config, ConnectionId, Destination, Error, Event, Frame, Full, Instant,
    Push, Request, Slot, SlotMap,
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{self, Sleep};

/// The result type of this crate, with a boxed error.
pub type Outcome<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

const READ_BUFFER_LEN: usize = 64 << 10;

/// A cluster client that runs on tokio.
pub struct Client {
    machine: ClusterClient,
    sockets: BTreeMap<ConnectionId, Socket>,
    read_buffer: Box<[u8]>,
    /// The origin of the state machine's clock.
    origin: time::Instant,
    timer: Pin<Box<Sleep>>,
    /// The result of the last refresh of the slot map.
    refreshed: Option<Outcome<()>>,
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("machine", &self.machine)
            .finish_non_exhaustive()
    }
}

enum Socket {
    Connecting(Pin<Box<dyn Future<Output = io::Result<TcpStream>> + Send + Sync>>),
    Open(TcpStream),
}

impl Client {
    /// Connects to the node at `seed` with the default settings, and loads the slot map from it.
    ///
    /// # Errors
    /// Fails if the node is unreachable or is not in cluster mode.
    pub async fn connect(seed: Address) -> Outcome<Self> {
        Self::with_config(Config::new(seed)).await
    }

    /// Connects to a seed node of `config`, and loads the slot map from it.
    ///
    /// # Errors
    /// Fails if no seed node returns a slot map.
    pub async fn with_config(config: Config) -> Outcome<Self> {
        let origin = time::Instant::now();
        let seed = RandomState::new().hash_one(());
        let mut client = Self {
            machine: ClusterClient::new(config, seed, Instant::ORIGIN),
            sockets: BTreeMap::new(),
            read_buffer: vec![0; READ_BUFFER_LEN].into(),
            origin,
            timer: Box::pin(time::sleep_until(origin)),
            refreshed: None,
        };
        client.run_until(|client| client.refreshed.take()).await?;
        Ok(client)
    }

    /// Returns the current slot map.
    #[must_use]
    pub const fn map(&self) -> &SlotMap {
        self.machine.slot_map()
    }

    /// Sends a command to the primary of `slot`, or to any node if the slot is `None`. Error replies
    /// that a retry cannot cure are returned as `Ok`.
    ///
    /// # Errors
    /// Fails with an [`Error`] if the connection is lost or the retry budget is used up.
    pub async fn command(&mut self, slot: Option<Slot>, words: &[&[u8]]) -> Outcome<Frame> {
        let destination = slot.map_or(Destination::any(), Destination::slot);
        let mut replies = self.pipeline([Request::new(destination, words)]).await;
        Ok(replies.pop().ok_or("no reply")??)
    }

    /// Sends `requests` to their nodes concurrently, and returns one result for each, in order.
    /// Takes requests from the iterator only as fast as the limits of the [`Config`] allow.
    pub async fn pipeline(
        &mut self,
        requests: impl IntoIterator<Item = Request>,
    ) -> Vec<Result<Frame, Error>> {
        let mut requests = requests.into_iter().fuse();
        let mut results = Vec::with_capacity(requests.size_hint().0);
        let (mut abandoned, mut refused) = (self.machine.outstanding(), None);
        let step = |client: &mut Self| {
            let now = client.now();
            loop {
                while let Some(reply) = client.machine.poll_reply() {
                    match abandoned {
                        0 => results.push(reply.result),
                        _ => abandoned -= 1,
                    }
                }
                let Some(request) = refused.take().or_else(|| requests.next()) else {
                    return (client.machine.outstanding() == 0).then_some(());
                };
                if let Err(Full(request)) = client.machine.submit(now, request) {
                    refused = Some(request);
                    return None;
                }
            }
        };
        self.run_until(step).await;
        results
    }

    /// Waits for the next RESP3 push.
    pub async fn next_push(&mut self) -> Push {
        self.run_until(|client| client.machine.poll_push()).await
    }

    /// Alternates between `step` and I/O until `step` returns a value.
    async fn run_until<T>(&mut self, mut step: impl FnMut(&mut Self) -> Option<T>) -> T {
        poll_fn(|cx| {
            loop {
                if let Some(value) = step(self) {
                    return Poll::Ready(value);
                }
                ready!(self.poll_progress(cx));
            }
        })
        .await
    }

    /// Performs the I/O that is possible now. Returns `Ready` if the state machine may have
    /// something new to deliver or to write.
    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let now = self.now();
        let mut progress = self.handle_events();
        for (&id, socket) in &mut self.sockets {
            match socket.poll(cx, now, id, &mut self.machine, &mut self.read_buffer) {
                Poll::Pending => continue,
                Poll::Ready(Ok(())) => {}
                Poll::Ready(Err(error)) => self.machine.handle_closed(now, id, &error.to_string()),
            }
            progress = true;
        }
        let deadline = self.machine.poll_timeout();
        if let Some(deadline) = deadline
            && (deadline <= now || (!progress && self.poll_timer(cx, deadline).is_ready()))
        {
            self.machine.handle_timeout(self.now());
            progress = true;
        }
        if progress {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }

    /// Returns `Ready` at `deadline` or earlier. The response timeout moves with every reply, so
    /// the timer is reset only if it has fired or would fire too late.
    fn poll_timer(&mut self, cx: &mut Context<'_>, deadline: Instant) -> Poll<()> {
        let deadline = self.origin + deadline.since(Instant::ORIGIN);
        if self.timer.is_elapsed() || deadline < self.timer.deadline() {
            self.timer.as_mut().reset(deadline);
        }
        self.timer.as_mut().poll(cx)
    }

    /// Drains the events of the state machine. Returns whether there were any.
    fn handle_events(&mut self) -> bool {
        let mut any = false;
        while let Some(event) = self.machine.poll_event() {
            match event {
                Event::Connect {
                    connection,
                    address,
                } => {
                    let connect = Box::pin(TcpStream::connect((address.host, address.port)));
                    self.sockets.insert(connection, Socket::Connecting(connect));
                }
                Event::Close { connection } => drop(self.sockets.remove(&connection)),
                Event::Refreshed => self.refreshed = Some(Ok(())),
                Event::RefreshFailed(cause) => self.refreshed = Some(Err(cause.into())),
                _ => {}
            }
            any = true;
        }
        any
    }

    fn now(&self) -> Instant {
        Instant::ORIGIN + self.origin.elapsed()
    }
}

impl Socket {
    /// Connects, or reads once and then writes. Returns `Ready` after a connect, a read or a failure.
    fn poll(
        &mut self,
        cx: &mut Context<'_>,
        now: Instant,
        id: ConnectionId,
        machine: &mut ClusterClient,
        buffer: &mut [u8],
    ) -> Poll<io::Result<()>> {
        let stream = match self {
            Self::Open(stream) => stream,
            Self::Connecting(connect) => {
                let stream = ready!(connect.as_mut().poll(cx))?;
                stream.set_nodelay(true)?;
                *self = Self::Open(stream);
                return Poll::Ready(Ok(()));
            }
        };
        // Read first. If the node has closed an idle connection, the requests in the output are
        // then still unwritten, and can be retried.
        let mut buffer = ReadBuf::new(buffer);
        let read = Pin::new(&mut *stream).poll_read(cx, &mut buffer)?;
        if read.is_ready() {
            if buffer.filled().is_empty() {
                return Poll::Ready(Err(io::Error::other("connection closed by the server")));
            }
            machine.handle_input(now, id, buffer.filled());
        }
        while let output @ [_, ..] = machine.output(id)
            && let Poll::Ready(len) = Pin::new(&mut *stream).poll_write(cx, output)?
        {
            machine.handle_written(now, id, len);
        }
        read.map(Ok)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::BytesMut;
    use shoal_resp::{Decoder, Limits};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio::sync::Notify;

    use super::*;

    /// Runs a mock node that owns all slots. On `GET late`, it notifies `asked` and delays the
    /// reply until `allowed` is notified.
    async fn mock_node(listener: TcpListener, asked: Arc<Notify>, allowed: Arc<Notify>) {
        let port = listener.local_addr().expect("bound").port();
        loop {
            let (mut stream, _) = listener.accept().await.expect("a connection");
            let (asked, allowed) = (asked.clone(), allowed.clone());
            tokio::spawn(async move {
                let (mut input, mut decoder) = (BytesMut::new(), Decoder::new(Limits::default()));
                while stream.read_buf(&mut input).await.is_ok_and(|n| n > 0) {
                    while let Some(request) = decoder.decode(&mut input).expect("a request") {
                        let text = format!("{request:?}");
                        let late = text.contains("late");
                        if late {
                            asked.notify_one();
                            allowed.notified().await;
                        }
                        let reply = if text.contains("CLUSTER") {
                            format!(
                                "*1\r\n*3\r\n:0\r\n:16383\r\n*2\r\n$9\r\n127.0.0.1\r\n:{port}\r\n"
                            )
                        } else if late {
                            "+late\r\n".into()
                        } else {
                            "+prompt\r\n".into()
                        };
                        // The client may have disconnected.
                        let _ = stream.write_all(reply.as_bytes()).await;
                    }
                }
            });
        }
    }

    #[test]
    fn late_reply_to_a_canceled_command_is_discarded() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime");
        runtime.block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
            let seed = Address::new("127.0.0.1", listener.local_addr().expect("bound").port());
            let (asked, allowed) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
            tokio::spawn(mock_node(listener, asked.clone(), allowed.clone()));

            let mut client = Client::connect(seed).await.expect("a map");
            let late: &[&[u8]] = &[b"GET", b"late"];
            tokio::select! {
                reply = client.command(None, late) => unreachable!("answered too early: {reply:?}"),
                () = asked.notified() => {}
            }

            // Let the mock node send its late reply to the canceled command. The next command must
            // not receive that reply.
            allowed.notify_one();
            let prompt: &[&[u8]] = &[b"GET", b"prompt"];
            let reply = client.command(None, prompt).await.expect("a reply");
            assert!(format!("{reply:?}").contains("prompt"), "{reply:?}");
        });
    }
}
