//! Accepts client connections and assigns them to threads.

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;

use shoal_config::{Config, options};
use shoal_core::{ClientId, PeerInfo, Rejected};
use shoal_platform::gate::{Gate, HANDSHAKE_GRACE, Permit, pool_size};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixListener};

use super::ClientStream;
use super::accept_pace::AcceptPace;
use crate::context::spawn_local;
use crate::data::Data;
use crate::listeners::prefers_tls;
use crate::tls::HANDSHAKE_TIMEOUT;
use crate::{neighbors, socket};

/// The text that identifies the kind of connection in the log line for a failed `accept`.
const CLIENT: &str = "a client connection";

/// Registers a connection with the data plane and passes it to `serve`, or sends the error reply if
/// it is rejected. `serve` precedes the client's first event, and must not call the data plane.
pub(crate) fn admit<S: ClientStream + ?Sized, T>(
    data: &Rc<Data>,
    mut stream: Box<S>,
    peer: PeerInfo,
    serve: impl FnOnce(ClientId, Box<S>) -> T,
) -> Option<T> {
    let now = data.clock.now();
    data.call(|plane| {
        let names = stream.certified_names(plane.config()).unwrap_or_default();
        let admitted = if is_of_proxy_port(&peer, plane.config()) {
            plane.connect_proxy_port(now, peer, names)
        } else {
            let admitted = plane.connect_with_reserve(now, peer);
            admitted.inspect(|client| plane.authenticate_certificate(*client, &names))
        };
        match admitted {
            Ok(client) => {
                if plane.has_memory_budget() {
                    stream.limit_buffer();
                }
                Some(serve(client, stream))
            }
            Err(rejected) => {
                reject(stream, rejected);
                None
            }
        }
    })
}

/// Serves a connection on the data thread.
fn serve(data: &Rc<Data>, stream: impl ClientStream, peer: PeerInfo) {
    admit(data, Box::new(stream), peer, |client, stream| {
        data.io.connections.borrow_mut().add(client, stream);
    });
}

/// Sends the error reply on a best-effort basis and closes the connection.
fn reject(mut stream: impl AsyncWrite + Unpin + 'static, rejected: Rejected) {
    spawn_local(async move {
        let _ = stream.write_all(&rejected.reply).await;
        let _ = stream.shutdown().await;
    });
}

fn is_of_proxy_port(peer: &PeerInfo, config: &Config) -> bool {
    let local = peer.local_addr.parse::<SocketAddr>();
    !peer.unix && local.is_ok_and(|it| it.port() == config.read(options::PROXY_PORT))
}

pub(crate) async fn accept_tcp(data: Rc<Data>, listener: TcpListener) {
    let mut pace = AcceptPace::default();
    loop {
        pace.wait(&data, |_| false).await;
        serve_tcp(&data, next_client(&data, &listener).await);
    }
}

fn serve_tcp(data: &Rc<Data>, stream: TcpStream) {
    let (io_threads, peer) = (&data.io.io_threads, peer_info(&stream, false));
    if !io_threads.borrow().has_active_workers() {
        return serve(data, stream, peer);
    }
    let served = admit(data, Box::new(stream), peer, |client, stream| {
        let stream = stream.into_std().or(Err(client))?;
        io_threads.borrow_mut().serve(client, stream);
        Ok(())
    });
    if let Some(Err(client)) = served {
        data.closed(client);
    }
}

/// Accepts TLS clients. Handshakes run concurrently, so a slow one blocks no other client.
pub(crate) async fn accept_tls(data: Rc<Data>, listener: TcpListener) {
    let handshakes = Gate::new(HANDSHAKE_GRACE, HANDSHAKE_TIMEOUT);
    let mut pace = AcceptPace::default();
    loop {
        pace.wait(&data, |_| true).await;
        let stream = next_client(&data, &listener).await;
        serve_tls(&data, stream, handshakes.admit(pool_size()).await);
    }
}

fn serve_tls(data: &Rc<Data>, stream: TcpStream, permit: Permit) {
    let (io_threads, peer) = (&data.io.io_threads, peer_info(&stream, true));
    if io_threads.borrow().has_active_workers() {
        if let Ok(stream) = stream.into_std() {
            io_threads
                .borrow_mut()
                .start_handshake(stream, peer, permit);
        }
        return;
    }
    let data = data.clone();
    spawn_local(async move {
        // A failed handshake needs no handling here. It has already been logged, and reported
        // to the client by a TLS alert.
        if let Some(Ok(stream)) = permit.run(data.io.tls.accept(stream)).await {
            serve(&data, stream, peer);
        }
    });
}

/// Serves the connections to `proxy-port` that the proxy's thread has accepted for the data plane.
#[cfg(feature = "proxy")]
pub(crate) async fn accept_proxy_port(
    data: Rc<Data>,
    sockets: std::sync::Arc<crate::proxy::NewClients>,
) {
    let handshakes = Gate::new(HANDSHAKE_GRACE, HANDSHAKE_TIMEOUT);
    let mut pace = AcceptPace::default();
    loop {
        if let Ok(stream) = TcpStream::from_std(sockets.next().await) {
            tune(&data, &stream);
            let tls = prefers_tls(data.plane.lock().config());
            match tls {
                true => serve_tls(&data, stream, handshakes.admit(pool_size()).await),
                false => serve_tcp(&data, stream),
            }
        }
        pace.wait(&data, prefers_tls).await;
    }
}

/// Accepts Sentinel clients. They send few commands, so the data thread serves all of them.
pub(crate) async fn accept_sentinel(data: Rc<Data>, listener: TcpListener) {
    let handshakes = Gate::new(HANDSHAKE_GRACE, HANDSHAKE_TIMEOUT);
    let mut pace = AcceptPace::default();
    loop {
        pace.wait(&data, prefers_tls).await;
        let stream = next_client(&data, &listener).await;
        let tls = prefers_tls(data.plane.lock().config());
        let peer = peer_info(&stream, tls);
        if !tls {
            serve_sentinel(&data, stream, peer);
            continue;
        }
        let (data, permit) = (data.clone(), handshakes.admit(pool_size()).await);
        spawn_local(async move {
            if let Some(Ok(stream)) = permit.run(data.io.tls.accept(stream)).await {
                serve_sentinel(&data, stream, peer);
            }
        });
    }
}

fn serve_sentinel(data: &Rc<Data>, stream: impl ClientStream, peer: PeerInfo) {
    let (now, stream) = (data.clock.now(), Box::new(stream));
    match data.call(|plane| plane.connect_sentinel(now, peer)) {
        Ok(client) => data.io.connections.borrow_mut().add(client, stream),
        Err(rejected) => reject(stream, rejected),
    }
}

async fn next_client(data: &Data, listener: &TcpListener) -> TcpStream {
    let (stream, _) = socket::accept(CLIENT, || listener.accept()).await;
    tune(data, &stream);
    stream
}

fn tune(data: &Data, stream: &TcpStream) {
    let keepalive = data.plane.lock().config().tcp_keepalive();
    socket::tune(stream, keepalive);
    if data.plane.lock().has_memory_budget() {
        socket::limit_unsent(stream, Some(socket::UNSENT_MAX));
    }
}

/// Returns the addresses of a connection as `CLIENT LIST` formats them.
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
        outside: match (stream.peer_addr(), stream.local_addr()) {
            (Ok(client), Ok(local)) => neighbors::is_outside(client.ip(), local.ip()),
            _ => false,
        },
    }
}

pub(crate) async fn accept_unix(data: Rc<Data>, listener: UnixListener, path: String) {
    let mut pace = AcceptPace::default();
    loop {
        pace.wait(&data, |_| false).await;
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
