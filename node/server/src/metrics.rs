//! The HTTP endpoints for Prometheus and health probes (`metrics-port`).
//!
//! A dedicated thread serves them, and queries the data thread as a client over an in-memory pipe.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use axum::Router;
use axum::extract::{ConnectInfo, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bytes::BytesMut;
use shoal_config::Config;
use shoal_core::PeerInfo;
use shoal_observer::metrics::{COMMANDS, page};
use shoal_observer::{Info, readiness};
use shoal_platform::error_text;
use shoal_platform::http;
use shoal_resp::{Decoder, Frame, Limits, write_command};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::time::timeout;

use crate::data::Data;
use crate::listeners::{self, Ports};
use crate::server_thread::ServerThread;
use crate::{StartError, StartErrorKind, clients, descriptors, log};

/// How long an HTTP request waits for the data thread's replies. Waiting longer is useless, because
/// a health probe would have timed out by then.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// Capacity in bytes of the in-memory pipe through which the metrics thread sends commands to the
/// data thread.
const PIPE: usize = 64 * 1024;
/// Maximum number of requests queued for the data thread.
const QUEUE_MAX: usize = 256;
/// The content type of the Prometheus text format.
const TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The connection through which one HTTP request sends commands to the data thread. It consists of
/// the data thread's end of an in-memory pipe and the address of the HTTP client.
type InternalClient = (DuplexStream, PeerInfo);

/// The metrics server, which runs only if `metrics-port` is set.
pub(crate) struct Metrics {
    thread: RefCell<Option<ServerThread>>,
    connections: Sender<InternalClient>,
    receiver: Cell<Option<Receiver<InternalClient>>>,
}

impl Default for Metrics {
    fn default() -> Self {
        let (connections, receiver) = channel(QUEUE_MAX);
        Self {
            thread: RefCell::default(),
            connections,
            receiver: Cell::new(Some(receiver)),
        }
    }
}

impl Metrics {
    /// Restarts the metrics HTTP server on `metrics-port`, and returns the addresses that it
    /// listens on. Only stops the server if `metrics-port` is 0.
    pub(crate) fn serve(
        &self,
        config: &Config,
        ports: &mut Ports,
    ) -> Result<Vec<SocketAddr>, StartError> {
        if let Some(thread) = self.thread.take() {
            thread.stop();
        }
        let port = config.metrics_port();
        if port == 0 {
            return Ok(Vec::new());
        }
        descriptors::raise_limit_for_port("metrics-port", config);
        let failed = |error| {
            let reason = error_text(&error);
            let message = format!("Unable to listen on metrics-port {port}: {reason}");
            StartErrorKind::Listen.error(message).caused_by(error)
        };
        let listeners = ports.listen(config, port).map_err(failed)?;
        let addresses = listeners::addresses(&listeners);
        let connections = self.connections.clone();
        let run = |listeners: Vec<_>| async move {
            let routes = Router::new()
                .route("/metrics", get(metrics))
                .route("/health", get(health))
                .route("/ready", get(ready))
                .with_state(connections);
            http::serve(listeners, routes).await;
        };
        let thread = ServerThread::start("shoal-metrics", config.bio_cpulist(), listeners, run);
        self.thread.replace(Some(thread.map_err(failed)?));
        log::notice(&format!("Serving metrics on port {port}"));
        Ok(addresses)
    }
}

/// Registers each in-memory pipe from the metrics thread as a client connection of the data thread.
/// Runs until the node stops.
pub(crate) async fn serve_pipes(data: Rc<Data>) {
    let Some(mut receiver) = data.io.metrics.receiver.take() else {
        return;
    };
    while let Some((stream, peer)) = receiver.recv().await {
        clients::serve_internal(&data, stream, peer);
    }
}

/// Runs `commands` on the data thread. Returns their replies, or an HTTP error response.
async fn query(
    connections: &Sender<InternalClient>,
    peer: SocketAddr,
    commands: &[&[&str]],
) -> Result<Vec<Frame>, Response> {
    let unavailable = |reason: &str| text_response(StatusCode::SERVICE_UNAVAILABLE, reason);
    let peer = PeerInfo {
        addr: peer.to_string(),
        ..PeerInfo::default()
    };
    let (mut stream, theirs) = duplex(PIPE);
    if connections.try_send((theirs, peer)).is_err() {
        return Err(unavailable("the node is not responding"));
    }
    let exchange = async {
        let mut request = Vec::new();
        for command in commands {
            let args: Vec<&[u8]> = command.iter().map(|word| word.as_bytes()).collect();
            write_command(&mut request, &args);
        }
        stream.write_all(&request).await?;
        let (mut decoder, mut input) = (Decoder::new(Limits::default()), BytesMut::new());
        let mut replies = Vec::with_capacity(commands.len());
        while replies.len() < commands.len() {
            match decoder.decode(&mut input) {
                Ok(Some(reply)) => replies.push(reply),
                Ok(None) if stream.read_buf(&mut input).await? > 0 => {}
                // The node closed the connection early. If it rejected the connection, the first
                // reply is the error.
                _ => break,
            }
        }
        Ok::<_, std::io::Error>(replies)
    };
    match timeout(REPLY_TIMEOUT, exchange).await {
        Ok(Ok(replies)) if replies.len() == commands.len() => Ok(replies),
        Ok(Ok(replies)) => {
            let reason = replies.first().and_then(Frame::as_error);
            let reason = String::from_utf8_lossy(reason.unwrap_or(b"the node is shutting down"));
            Err(text_response(StatusCode::FORBIDDEN, &reason))
        }
        Ok(Err(error)) => Err(unavailable(&error_text(&error))),
        Err(_) => Err(unavailable("the node is not responding")),
    }
}

fn text_response(status: StatusCode, text: &str) -> Response {
    (status, format!("{text}\n")).into_response()
}

async fn metrics(
    State(connections): State<Sender<InternalClient>>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
) -> Response {
    match query(&connections, peer, &COMMANDS).await {
        Ok(replies) => {
            let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
            let now = now.unwrap_or_default().as_secs();
            ([(header::CONTENT_TYPE, TEXT)], page(now, &replies)).into_response()
        }
        Err(response) => response,
    }
}

/// Returns 200 if the node replies at all, even while it is loading.
async fn health(
    State(connections): State<Sender<InternalClient>>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
) -> Response {
    match query(&connections, peer, &[&["PING"]]).await {
        Ok(_) => text_response(StatusCode::OK, "ok"),
        Err(response) => response,
    }
}

/// Returns 200 if the node passes the [`readiness`] check, or 503 with the reason.
async fn ready(
    State(connections): State<Sender<InternalClient>>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
) -> Response {
    let queries: [&[&str]; 3] = [&["PING"], &["CLUSTER", "INFO"], &["INFO"]];
    match query(&connections, peer, &queries).await {
        Ok(replies) => match check_ready(&replies) {
            Ok(()) => text_response(StatusCode::OK, "ok"),
            Err(reason) => text_response(StatusCode::SERVICE_UNAVAILABLE, &reason),
        },
        Err(response) => response,
    }
}

fn check_ready(replies: &[Frame]) -> Result<(), String> {
    let [pong, cluster_info, info] = replies else {
        return Err("the node is not responding".into());
    };
    if let Some(error) = pong.as_error() {
        return Err(String::from_utf8_lossy(error).into_owned());
    }
    let info = Info::from(info);
    if readiness::is_cluster_node(&info) {
        readiness::check_cluster(&cluster_info.into())?;
    }
    readiness::check_node(&info)
}
