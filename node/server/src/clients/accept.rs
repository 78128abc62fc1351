//! How clients come in, and which thread gets them.

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use shoal_core::{ClientId, PeerInfo, Rejected};
use shoal_platform::gate::{Gate, pool_size};
use shoal_platform::tls::HANDSHAKE_MAX;
use tokio::io::{AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::net::{TcpListener, TcpStream, UnixListener};

use super::ClientStream;
use crate::context::spawn_local;
use crate::data::Data;
use crate::{neighbors, socket};

/// Time after which a TLS handshake can be evicted in favor of a new client. It is long enough that
/// real clients that connect in a burst do not evict each other.
const HANDSHAKE_GRACE: Duration = Duration::from_secs(2);
/// The peer in the log line of a failed `accept`.
const CLIENT: &str = "a client connection";

/// Asks the plane whether a connection is served. If not, the client is told why.
pub(crate) fn admit<S: AsyncWrite + Unpin + 'static>(
    data: &Rc<Data>,
    stream: S,
    peer: PeerInfo,
) -> Option<(ClientId, S)> {
    let now = data.clock.now();
    match data.call(|plane| plane.connect(now, peer)) {
        Ok(client) => Some((client, stream)),
        Err(rejected) => {
            turn_away(stream, rejected);
            None
        }
    }
}

/// Serves a connection on the data thread.
fn serve(data: &Rc<Data>, stream: impl ClientStream, peer: PeerInfo) {
    if let Some((client, stream)) = admit(data, Box::new(stream), peer) {
        data.shell.connections.borrow_mut().add(client, stream);
    }
}

/// Serves questions of this process itself, which `peer` made it ask.
pub(crate) fn serve_own(data: &Rc<Data>, stream: DuplexStream, peer: PeerInfo) {
    let (now, stream) = (data.clock.now(), Box::new(stream));
    match data.call(|plane| plane.connect_own(now, peer)) {
        Ok(client) => data.shell.connections.borrow_mut().add(client, stream),
        Err(rejected) => turn_away(stream, rejected),
    }
}

/// Whether the client reads why it is turned away is its own affair.
fn turn_away(mut stream: impl AsyncWrite + Unpin + 'static, rejected: Rejected) {
    spawn_local(async move {
        let _ = stream.write_all(&rejected.reply).await;
        let _ = stream.shutdown().await;
    });
}

/// Accepts clients over TCP for as long as the listener lives.
pub(crate) async fn accept_tcp(data: Rc<Data>, listener: TcpListener) {
    let io_threads = &data.shell.io_threads;
    loop {
        let stream = next_client(&data, &listener).await;
        let peer = peer_info(&stream, false);
        if !io_threads.borrow().are_on() {
            serve(&data, stream, peer);
        } else if let Some((client, stream)) = admit(&data, stream, peer) {
            match stream.into_std() {
                Ok(stream) => io_threads.borrow_mut().serve(client, stream),
                Err(_) => data.closed(client),
            }
        }
    }
}

/// Accepts clients over TLS for as long as the listener lives. A handshake takes a while: other clients come in meanwhile.
pub(crate) async fn accept_tls(data: Rc<Data>, listener: TcpListener) {
    let io_threads = &data.shell.io_threads;
    let under_way = Gate::new(HANDSHAKE_GRACE, HANDSHAKE_MAX);
    loop {
        let stream = next_client(&data, &listener).await;
        let peer = peer_info(&stream, true);
        let permit = under_way.admit(pool_size()).await;
        if io_threads.borrow().are_on() {
            if let Ok(stream) = stream.into_std() {
                io_threads.borrow_mut().secure(stream, peer, permit);
            }
            continue;
        }
        let data = data.clone();
        spawn_local(async move {
            // Why it failed was logged, and the client was told by TLS itself.
            if let Some(Ok(stream)) = permit.run(data.shell.tls.accept(stream)).await {
                serve(&data, stream, peer);
            }
        });
    }
}

async fn next_client(data: &Data, listener: &TcpListener) -> TcpStream {
    let (stream, _) = socket::accept(CLIENT, || listener.accept()).await;
    let keepalive = data.plane.lock().config().tcp_keepalive();
    socket::tune(&stream, keepalive);
    stream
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
            .is_ok_and(|address| neighbors::is_outside(address.ip())),
    }
}

/// Accepts clients over the Unix socket.
pub(crate) async fn accept_unix(data: Rc<Data>, listener: UnixListener, path: String) {
    loop {
        let (stream, _) = socket::accept(CLIENT, || listener.accept()).await;
        let addr = format!("{path}:0");
        let peer = PeerInfo {
            local_addr: addr.clone(),
            addr,
            unix: true,
            tls: false,
            outside: false,
        };
        serve(&data, stream, peer);
    }
}
