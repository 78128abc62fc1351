//! The HTTP server behind `metrics-port` and the dashboard.
//!
//! Unlike `axum::serve`, it bounds the number of connections and closes those that make no
//! progress: silent ones, half-sent requests, idle keep-alive, and responses that are not read.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::ConnectInfo;
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse, Response};
use futures_util::future::join_all;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};

use crate::gate::{Gate, Permit, SHORT_GRACE, pool_size};
use crate::net::ACCEPT_PAUSE;

/// The timeout of an HTTP connection. A client must send its whole request within this time. A
/// response may not stall for longer than this, so a streaming response must produce data more
/// often.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a request body, in bytes.
const BODY_MAX: usize = 64 << 10;

/// Serves `router` on all listeners. Handlers can extract `ConnectInfo<SocketAddr>`.
pub async fn serve(listeners: Vec<TcpListener>, router: Router) {
    let gate = Gate::new(SHORT_GRACE, IDLE_TIMEOUT);
    let listeners = listeners.into_iter();
    join_all(listeners.map(|listener| accept(listener, &gate, &router))).await;
}

async fn accept(listener: TcpListener, gate: &Arc<Gate>, router: &Router) {
    loop {
        let Ok((stream, peer)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let permit = Arc::new(gate.admit(pool_size()).await);
        tokio::spawn(serve_connection(stream, peer, permit, router.clone()));
    }
}

async fn serve_connection(
    stream: TcpStream,
    peer: SocketAddr,
    permit: Arc<Permit>,
    router: Router,
) {
    let socket = Socket {
        stream,
        permit: permit.clone(),
    };
    let service = service_fn(|request| respond(request, peer, permit.clone(), router.clone()));
    let connection = http1::Builder::new().serve_connection(TokioIo::new(socket), service);
    // Ignore connection errors, because they affect only this client.
    let _ = permit.run(connection).await;
}

async fn respond(
    request: Request<Incoming>,
    peer: SocketAddr,
    permit: Arc<Permit>,
    router: Router,
) -> Result<Response, Infallible> {
    let (mut head, body) = request.into_parts();
    // Read the body before calling `Permit::busy`, which suspends the idle timeout. A client that
    // sends only half of the body then still times out.
    let Ok(body) = to_bytes(Body::new(body), BODY_MAX).await else {
        return Ok(StatusCode::PAYLOAD_TOO_LARGE.into_response());
    };
    head.extensions.insert(ConnectInfo(peer));
    let request = Request::from_parts(head, Body::from(body));
    let response = TowerToHyperService::new(router).call(request);
    permit.busy(response).await
}

/// A TCP stream that restarts the connection's idle timeout on each successful write. Reads do not
/// restart it, or a client could keep its connection by sending a request one byte at a time.
struct Socket {
    stream: TcpStream,
    permit: Arc<Permit>,
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        if matches!(written, Poll::Ready(Ok(1..))) {
            self.permit.touch();
        }
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
