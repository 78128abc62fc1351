//! A driver for `shoal-client`, over connections with the password and TLS settings of the tools.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use shoal_client::{
    Cause, ClusterClient, Config, ConnectionId, Error, Event, Frame, Full, Instant, Request,
    SlotMap,
};
use shoal_platform::clock::{Clock, unix_micros};
use shoal_platform::tls::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::timeout_at;

use super::{Access, Client, Failure};

const READ_BUFFER_LEN: usize = 64 << 10;

/// A client for a whole cluster. Performs I/O only during its `async` methods, which must not be
/// canceled if the client is used afterwards.
pub(crate) struct Cluster {
    machine: ClusterClient,
    access: Access,
    clock: Clock,
    sockets: BTreeMap<ConnectionId, Socket>,
    read_buffer: Box<[u8]>,
    /// The result of the last refresh of the slot map.
    refreshed: Option<Result<(), Cause>>,
}

enum Socket {
    Connecting(Pin<Box<dyn Future<Output = Result<Client, Failure>>>>),
    Open(Stream),
}

impl Cluster {
    /// Loads the slot map from the first seed node of `config` that replies.
    pub(crate) async fn connect(access: Access, config: Config) -> Result<Self, Cause> {
        let clock = Clock::start();
        let mut cluster = Self {
            machine: ClusterClient::new(config, unix_micros(), clock.instant()),
            access,
            clock,
            sockets: BTreeMap::new(),
            read_buffer: vec![0; READ_BUFFER_LEN].into(),
            refreshed: None,
        };
        cluster.wait_for_refresh().await.map(|()| cluster)
    }

    pub(crate) const fn map(&self) -> &SlotMap {
        self.machine.slot_map()
    }

    /// Reloads the slot map from the first node that replies.
    pub(crate) async fn refresh(&mut self) -> Result<(), Cause> {
        self.handle_events();
        self.refreshed = None;
        self.machine.refresh(self.clock.instant());
        self.wait_for_refresh().await
    }

    async fn wait_for_refresh(&mut self) -> Result<(), Cause> {
        loop {
            match self.refreshed.take() {
                Some(result) => return result,
                None => self.make_progress().await,
            }
        }
    }

    /// Sends `requests` to their nodes concurrently, and returns one result for each, in order.
    pub(crate) async fn pipeline(
        &mut self,
        requests: impl IntoIterator<Item = Request>,
    ) -> Vec<Result<Frame, Error>> {
        let mut results = Vec::new();
        for mut request in requests {
            while let Err(Full(refused)) = self.machine.submit(self.clock.instant(), request) {
                request = refused;
                results.push(self.next_result().await);
            }
        }
        while self.machine.outstanding() > 0 {
            results.push(self.next_result().await);
        }
        results
    }

    async fn next_result(&mut self) -> Result<Frame, Error> {
        loop {
            match self.machine.poll_reply() {
                Some(reply) => return reply.result,
                None => self.make_progress().await,
            }
        }
    }

    /// Handles the pending events, or else waits for a socket or for the next timeout.
    async fn make_progress(&mut self) {
        if self.handle_events() {
            return;
        }
        let deadline = self.clock.deadline(self.machine.poll_timeout());
        // Check the timeouts in either case, so that a busy socket cannot postpone them.
        let _ = timeout_at(deadline, poll_fn(|cx| self.poll_sockets(cx))).await;
        self.machine.handle_timeout(self.clock.instant());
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
                    let access = self.access.clone();
                    let connect = async move { Client::connect(&access, &(&address).into()).await };
                    self.sockets
                        .insert(connection, Socket::Connecting(Box::pin(connect)));
                }
                Event::Close { connection } => drop(self.sockets.remove(&connection)),
                Event::Refreshed => self.refreshed = Some(Ok(())),
                Event::RefreshFailed(cause) => self.refreshed = Some(Err(cause)),
                _ => {}
            }
            any = true;
        }
        any
    }

    fn poll_sockets(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let (now, mut progress) = (self.clock.instant(), Poll::Pending);
        for (&id, socket) in &mut self.sockets {
            let polled = socket.poll(cx, now, id, &mut self.machine, &mut self.read_buffer);
            if let Poll::Ready(result) = polled {
                if let Err(failure) = result {
                    self.machine.handle_closed(now, id, &failure.to_string());
                }
                progress = Poll::Ready(());
            }
        }
        progress
    }
}

impl Socket {
    /// Connects, or reads and writes once. Returns `Ready` if anything has happened.
    fn poll(
        &mut self,
        cx: &mut Context<'_>,
        now: Instant,
        id: ConnectionId,
        machine: &mut ClusterClient,
        buffer: &mut [u8],
    ) -> Poll<Result<(), Failure>> {
        let mut stream = match self {
            Self::Open(stream) => Pin::new(stream),
            Self::Connecting(connect) => {
                *self = Self::Open(ready!(connect.as_mut().poll(cx))?.into_stream());
                return Poll::Ready(Ok(()));
            }
        };
        let mut buffer = ReadBuf::new(buffer);
        let mut progress = stream.as_mut().poll_read(cx, &mut buffer)?;
        if progress.is_ready() {
            if buffer.filled().is_empty() {
                Err(io::Error::other("connection closed by the server"))?;
            }
            machine.handle_input(now, id, buffer.filled());
        }
        if let output @ [_, ..] = machine.output(id)
            && let Poll::Ready(len) = stream.as_mut().poll_write(cx, output)?
        {
            machine.handle_written(now, id, len);
            progress = Poll::Ready(());
        }
        // A TLS stream buffers its output. If the flush is pending, the next poll continues it.
        let _ = stream.poll_flush(cx)?;
        progress.map(Ok)
    }
}
