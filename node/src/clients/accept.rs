//! Client connections: one task each, one read and one write per turn (see `turn.rs`).
//!
//! A connection owns no buffer: reads go into the thread's shared buffer and from there straight into the
//! plane, and writes come from the plane's output. A slow reader does not stop its own requests from being
//! read, because clients exist that send a whole pipeline before they read the first reply; the output limits
//! of the plane bound what that costs.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use shoal_core::{ClientId, DataPlane, PeerInfo, Rejected};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::Semaphore;
use tokio::task::spawn_local;
use tokio_rustls::server::TlsStream;

use crate::data::{Data, READ_LEN};
use crate::fairness::continue_after_others;
use crate::outbox::Bell;
use crate::turn::Listener;
use crate::{log, neighbours, socket};

/// How many bytes a connection reads before others get a turn. They are commands, and some take a while.
pub(crate) const READ_PER_TURN: usize = READ_LEN / 4;
/// How many bytes it reads if they all belong to one argument.
const READ_PER_TURN_MAX: usize = 4 * READ_LEN;
/// How many clients may be agreeing on keys with us at a time. More wait in the system's queue.
pub(crate) const HANDSHAKES_MAX: usize = 256;
/// How long to wait when the system has no more descriptors for us.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How the rest of the thread reaches a connection's task.
#[derive(Debug)]
pub(crate) struct Mailbox {
    pub(crate) client: ClientId,
    pub(crate) bell: Bell,
    closing: Cell<bool>,
    merging: Cell<bool>,
}

impl Mailbox {
    pub(crate) fn new(client: ClientId) -> Self {
        Self {
            client,
            bell: Bell::default(),
            closing: Cell::new(false),
            merging: Cell::new(false),
        }
    }

    /// Asks for the system to wait for more before it sends a little.
    pub(crate) fn merge_writes(&self) {
        self.merging.set(true);
        self.bell.ring();
    }

    /// Asks for the connection to end once its output is written.
    pub(crate) fn close(&self) {
        self.closing.set(true);
        self.bell.ring();
    }
}

/// What a client's connection runs over.
pub(crate) trait ClientStream: AsyncRead + AsyncWrite + Unpin + 'static {
    /// Says that nothing more comes, where the end of the connection itself does not say it.
    fn say_goodbye(&mut self, _cx: &mut Context<'_>) {}

    /// The TCP connection below, if there is one.
    fn tcp(&self) -> Option<&TcpStream>;
}

impl ClientStream for TcpStream {
    fn tcp(&self) -> Option<&TcpStream> {
        Some(self)
    }
}

impl ClientStream for UnixStream {
    fn tcp(&self) -> Option<&TcpStream> {
        None
    }
}

impl ClientStream for DuplexStream {
    fn tcp(&self) -> Option<&TcpStream> {
        None
    }
}

impl ClientStream for TlsStream<TcpStream> {
    fn say_goodbye(&mut self, cx: &mut Context<'_>) {
        // Without it, the end could be the work of somebody in between. A peer that takes nothing is not waited for.
        let _ = Pin::new(self).poll_shutdown(cx);
    }

    fn tcp(&self) -> Option<&TcpStream> {
        Some(self.get_ref().0)
    }
}

/// The life of one connection.
struct Connection<S> {
    data: Rc<Data>,
    mailbox: Rc<Mailbox>,
    stream: RefCell<S>,
}

enum Flushed {
    All,
    Blocked,
}

impl<S: ClientStream> Connection<S> {
    /// Writes what the plane has for this client.
    fn flush(&self, cx: &mut Context<'_>) -> io::Result<Flushed> {
        let mut plane = self.data.plane.lock();
        let flushed = self.write_output(&mut plane, cx);
        self.data.after_output(&mut plane);
        flushed
    }

    fn write_output(&self, plane: &mut DataPlane, cx: &mut Context<'_>) -> io::Result<Flushed> {
        let client = self.mailbox.client;
        let mut stream = self.stream.borrow_mut();
        loop {
            let output = plane.output(client);
            if output.is_empty() {
                // An encrypted connection may have taken bytes that it has not passed on.
                return match Pin::new(&mut *stream).poll_flush(cx) {
                    Poll::Ready(result) => result.map(|()| Flushed::All),
                    Poll::Pending => Ok(Flushed::Blocked),
                };
            }
            match Pin::new(&mut *stream).poll_write(cx, output) {
                Poll::Ready(Ok(0)) => return Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(Ok(written)) => plane.output_written(client, written),
                Poll::Ready(Err(error)) => return Err(error),
                Poll::Pending => return Ok(Flushed::Blocked),
            }
        }
    }

    /// Reads once, at most so many bytes; the plane will get them at the end of the turn. Answers with how many came; `None`:
    /// the connection ended.
    fn read(self: &Rc<Self>, cx: &mut Context<'_>, most: usize) -> Poll<Option<usize>> {
        if !self.data.shell.turn.has_room() {
            self.data.end_turn();
        }
        let listener = || -> Rc<dyn Listener> { self.clone() };
        let read =
            |room: &mut ReadBuf<'_>| Pin::new(&mut *self.stream.borrow_mut()).poll_read(cx, room);
        let client = self.mailbox.client;
        let result = self.data.shell.turn.read(client, most, listener, read);
        result.map(|read| read.ok().filter(|len| *len > 0))
    }

    /// How many bytes it may read before others get a turn.
    fn share(&self) -> usize {
        let missing = self.data.plane.lock().missing_of(self.mailbox.client);
        missing.clamp(READ_PER_TURN, READ_PER_TURN_MAX)
    }

    fn end(&self) {
        // What it said last counts, and may have been read in this very turn.
        self.data.end_turn();
        let (now, client) = (self.data.clock.now(), self.mailbox.client);
        self.data.shell.remove_connection(client);
        self.data.call(|plane| plane.handle_closed(now, client));
    }

    /// Whether the connection is done with.
    fn has_ended(&self, cx: &mut Context<'_>) -> bool {
        match self.flush(cx) {
            Err(_) => true,
            Ok(Flushed::All) => self.mailbox.closing.get(),
            Ok(Flushed::Blocked) => false,
        }
    }
}

impl<S: ClientStream> Listener for Connection<S> {
    fn answer(&self) {
        let flushed = self
            .mailbox
            .bell
            .with_waker(|waker| self.flush(&mut Context::from_waker(waker)));
        // What cannot be written now is the task's affair: it wakes when there is room. It also finds the error again.
        if let Some(Err(_)) = flushed {
            self.mailbox.bell.ring();
        }
    }
}

/// The task of a connection.
struct Serving<S>(Rc<Connection<S>>);

impl<S: ClientStream> Future for Serving<S> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Self(connection) = self.get_mut();
        connection.mailbox.bell.listen(cx.waker());
        if connection.mailbox.merging.take()
            && let Some(tcp) = connection.stream.borrow().tcp()
        {
            // It works without, with more packets.
            let _ = tcp.set_nodelay(false);
        }
        if connection.has_ended(cx) {
            connection.stream.borrow_mut().say_goodbye(cx);
            connection.end();
            return Poll::Ready(());
        }
        if connection.mailbox.closing.get() {
            return Poll::Pending;
        }
        let mut left = connection.share();
        while left > 0 {
            match connection.read(cx, left) {
                Poll::Ready(Some(len)) => left = left.saturating_sub(len),
                Poll::Pending => return Poll::Pending,
                Poll::Ready(None) => {
                    // It may have closed its own direction only, and wait for the answer to what it said last.
                    connection.data.end_turn();
                    connection.stream.borrow_mut().say_goodbye(cx);
                    connection.end();
                    return Poll::Ready(());
                }
            }
        }
        // It has more to say, but so may others.
        continue_after_others(cx);
        Poll::Pending
    }
}

/// Serves a connection until it ends.
fn serve<S: ClientStream>(data: &Rc<Data>, stream: S, peer: PeerInfo) {
    let now = data.clock.now();
    let admitted = data.call(|plane| plane.connect(now, peer));
    serve_admitted(data, stream, admitted);
}

/// Serves questions of this process itself, which `peer` made it ask.
pub(crate) fn serve_own(data: &Rc<Data>, stream: DuplexStream, peer: PeerInfo) {
    let now = data.clock.now();
    let admitted = data.call(|plane| plane.connect_own(now, peer));
    serve_admitted(data, stream, admitted);
}

fn serve_admitted<S: ClientStream>(
    data: &Rc<Data>,
    mut stream: S,
    admitted: Result<ClientId, Rejected>,
) {
    match admitted {
        Ok(client) => {
            let mailbox = data.shell.add_mailbox(client);
            spawn_local(Serving(Rc::new(Connection {
                data: data.clone(),
                mailbox,
                stream: RefCell::new(stream),
            })));
        }
        Err(rejected) => {
            spawn_local(async move { turn_away(&mut stream, &rejected).await });
        }
    }
}

/// Whether the peer reads why it is turned away is its own affair.
pub(crate) async fn turn_away(stream: &mut impl ClientStream, rejected: &Rejected) {
    let _ = stream.write_all(&rejected.reply).await;
    let _ = stream.shutdown().await;
}

/// Accepts clients over TCP for as long as the listener lives.
pub(crate) async fn accept_tcp(data: Rc<Data>, listener: TcpListener) {
    loop {
        let stream = next_client(&data, &listener).await;
        let peer = peer_info(&stream, false);
        if data.shell.io_threads.are_on() {
            serve_elsewhere(&data, stream, peer);
        } else {
            serve(&data, stream, peer);
        }
    }
}

/// Lets an I/O thread serve a connection.
fn serve_elsewhere(data: &Rc<Data>, mut stream: TcpStream, peer: PeerInfo) {
    let now = data.clock.now();
    match data.call(|plane| plane.connect(now, peer)) {
        Ok(client) => match data.shell.io_threads.serve(client, stream) {
            Some(remote) => data.shell.add_remote(remote),
            None => data.call(|plane| plane.handle_closed(now, client)),
        },
        Err(rejected) => {
            spawn_local(async move { turn_away(&mut stream, &rejected).await });
        }
    }
}

/// Accepts clients over TLS for as long as the listener lives. To agree on keys takes a while: others come in meanwhile.
pub(crate) async fn accept_tls(data: Rc<Data>, listener: TcpListener) {
    let under_way = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    loop {
        let stream = next_client(&data, &listener).await;
        if data.shell.io_threads.are_on() {
            let peer = peer_info(&stream, true);
            data.shell.io_threads.agree(stream, peer);
            continue;
        }
        let Ok(permit) = under_way.clone().acquire_owned().await else {
            return;
        };
        let data = data.clone();
        spawn_local(async move {
            let peer = peer_info(&stream, true);
            // Why it failed was logged, and the client was told by TLS itself.
            if let Ok(stream) = data.shell.tls.accept(stream).await {
                serve(&data, stream, peer);
            }
            drop(permit);
        });
    }
}

async fn next_client(data: &Data, listener: &TcpListener) -> TcpStream {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                let keepalive = data.plane.lock().config().tcp_keepalive();
                socket::tune(&stream, keepalive);
                return stream;
            }
            Err(error) => pause_after(&error).await,
        }
    }
}

/// Both ends of a connection, in the words of `CLIENT LIST`.
pub(crate) fn peer_info(stream: &TcpStream, tls: bool) -> PeerInfo {
    let text = |address: io::Result<SocketAddr>| {
        address
            .map(|address| address.to_string())
            .unwrap_or_default()
    };
    PeerInfo {
        addr: text(stream.peer_addr()),
        local_addr: text(stream.local_addr()),
        unix: false,
        tls,
        outside: stream
            .peer_addr()
            .is_ok_and(|address| neighbours::is_outside(address.ip())),
    }
}

/// Accepts clients over the Unix socket.
pub(crate) async fn accept_unix(data: Rc<Data>, listener: UnixListener, path: String) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                let addr = format!("{path}:0");
                serve(
                    &data,
                    stream,
                    PeerInfo {
                        local_addr: addr.clone(),
                        addr,
                        unix: true,
                        tls: false,
                        outside: false,
                    },
                );
            }
            Err(error) => pause_after(&error).await,
        }
    }
}

async fn pause_after(error: &io::Error) {
    log::warning(&format!(
        "Error accepting a client connection: {}",
        log::system_text(error)
    ));
    tokio::time::sleep(ACCEPT_PAUSE).await;
}
