//! The HTTP endpoints for Prometheus and health probes (`metrics-port`).
//!
//! A dedicated thread serves them, and queries the data thread as a client over an in-memory pipe.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use axum::extract::{ConnectInfo, RawQuery, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use shoal_config::Config;
use shoal_core::{DataPlane, PeerInfo};
use shoal_gossip::nodes_conf::parse_nodes;
use shoal_gossip::wire::NodeFlags;
use shoal_observer::metrics::{COMMANDS, page, proxy_page};
use shoal_observer::reply::text_of;
use shoal_observer::{Info, readiness};
use shoal_platform::error_text;
use shoal_platform::http;
use shoal_resp::Frame;
use tokio::time::timeout;

use crate::listeners::{self, Ports};
use crate::local::Connector;
use crate::proxy::ProxyStats;
use crate::server_thread::ServerThread;
use crate::{LocalClientError, StartError, StartErrorKind, descriptors, log};

/// How long an HTTP request waits for the data thread's replies. This exceeds the usual timeouts of
/// health probes, so that those decide whether a busy node has failed, and is below
/// [`http::IDLE_TIMEOUT`].
const REPLY_TIMEOUT: Duration = Duration::from_secs(8);
/// The content type of the Prometheus text format.
const TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The metrics server, which runs only if `metrics-port` is set.
pub(crate) struct Metrics {
    thread: RefCell<Option<ServerThread>>,
    connector: Connector,
    proxy: ProxyStats,
}

impl Metrics {
    pub(crate) fn new(connector: Connector, proxy: ProxyStats) -> Self {
        Self {
            thread: RefCell::default(),
            connector,
            proxy,
        }
    }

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
        let (connector, proxy) = (self.connector.clone(), self.proxy.clone());
        let run = |listeners: Vec<_>| async move {
            let routes = Router::new()
                .route("/metrics", get(metrics).layer(Extension(proxy)))
                .route("/health", get(health))
                .route("/ready", get(ready))
                .route("/primary", get(primary))
                .with_state(connector);
            http::serve(listeners, routes).await;
        };
        let thread = ServerThread::start("shoal-metrics", config.bio_cpulist(), listeners, run);
        self.thread.replace(Some(thread.map_err(failed)?));
        log::notice(&format!("Serving metrics on port {port}"));
        Ok(addresses)
    }
}

/// Runs `commands` on the data thread. Returns their replies, or an HTTP error response.
async fn query(
    connector: &Connector,
    peer: SocketAddr,
    commands: &[&[&str]],
) -> Result<Vec<Frame>, Response> {
    let unavailable = |reason: &str| text_response(StatusCode::SERVICE_UNAVAILABLE, reason);
    let peer = PeerInfo {
        addr: peer.to_string(),
        ..PeerInfo::default()
    };
    let exchange = async {
        let mut client = connector.connect(peer, DataPlane::connect_internal).await?;
        for command in commands {
            client.send_async(*command).await?;
        }
        let mut replies = Vec::with_capacity(commands.len());
        for _ in commands {
            replies.push(client.receive_async().await?);
        }
        Ok(replies)
    };
    match timeout(REPLY_TIMEOUT, exchange).await {
        Ok(Ok(replies)) => Ok(replies),
        Ok(Err(LocalClientError::Rejected(reason))) => {
            Err(text_response(StatusCode::FORBIDDEN, &reason))
        }
        Ok(Err(_)) => Err(unavailable("the node is shutting down")),
        Err(_) => Err(unavailable("the node is not responding")),
    }
}

fn text_response(status: StatusCode, text: &str) -> Response {
    (status, format!("{text}\n")).into_response()
}

async fn metrics(
    State(connector): State<Connector>,
    Extension(proxy): Extension<ProxyStats>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
) -> Response {
    match query(&connector, peer, &COMMANDS).await {
        Ok(replies) => {
            let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
            let now = now.unwrap_or_default().as_secs();
            let text = page(now, &replies) + &proxy_page(proxy.fields());
            ([(header::CONTENT_TYPE, TEXT)], text).into_response()
        }
        Err(response) => response,
    }
}

/// Returns 200 if the node replies at all, even while it is loading, and is not quarantined.
/// `/health?alive` omits the second condition, because a restart does not repair a machine.
async fn health(
    State(connector): State<Connector>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    RawQuery(options): RawQuery,
) -> Response {
    let replies = match query(&connector, peer, &[&["INFO", "cluster"]]).await {
        Ok(replies) => replies,
        Err(response) => return response,
    };
    let info = replies
        .first()
        .filter(|_| options.as_deref() != Some("alive"));
    match info.map_or(Ok(()), |info| readiness::check_health(&info.into())) {
        Ok(()) => text_response(StatusCode::OK, "ok"),
        Err(reason) => text_response(StatusCode::SERVICE_UNAVAILABLE, &reason),
    }
}

/// Returns 200 if the node passes the [`readiness`] check, or 503 with the reason.
async fn ready(
    State(connector): State<Connector>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
) -> Response {
    let mut commands: Vec<&[&str]> = vec![&["PING"], &["CLUSTER", "INFO"], &["INFO"]];
    let mut replies = query(&connector, peer, &commands).await;
    if let Ok([_, cluster_info, _]) = replies.as_deref()
        && readiness::needs_role(&cluster_info.into())
    {
        // `CLUSTER NODES` is slow in a large cluster, so it is sent only if necessary.
        commands.splice(2..2, [&["CLUSTER", "NODES"][..], &["CLUSTER", "VOTERS"]]);
        replies = query(&connector, peer, &commands).await;
    }
    match replies.map(|replies| check_ready(&replies)) {
        Ok(Ok(())) => text_response(StatusCode::OK, "ok"),
        Ok(Err(reason)) => text_response(StatusCode::SERVICE_UNAVAILABLE, &reason),
        Err(response) => response,
    }
}

/// Returns 200 if the node is a ready primary with slots, so that its proxy can avoid a hop.
async fn primary(connector: State<Connector>, peer: ConnectInfo<SocketAddr>) -> Response {
    let commands: [&[&str]; 2] = [&["INFO", "replication", "cluster"], &["CLUSTER", "NODES"]];
    match query(&connector, *peer, &commands).await {
        Ok(replies) if serves_writes(&replies) => ready(connector, peer).await,
        Ok(_) => text_response(
            StatusCode::SERVICE_UNAVAILABLE,
            "is a replica, or has no slots",
        ),
        Err(response) => response,
    }
}

fn serves_writes(replies: &[Frame]) -> bool {
    let [info, nodes] = replies else {
        return false;
    };
    let info = Info::from(info);
    let nodes = parse_nodes(&text_of(nodes)).unwrap_or_default();
    let has_slots = nodes
        .iter()
        .any(|it| it.flags.contains(NodeFlags::MYSELF) && !it.slots.is_empty());
    info.get("role") == Some("master") && (has_slots || !readiness::is_cluster_node(&info))
}

fn check_ready(replies: &[Frame]) -> Result<(), String> {
    let [pong, cluster_info, role @ .., info] = replies else {
        return Err("the node is not responding".into());
    };
    let check_reply = |reply: &Frame| match reply.as_error() {
        Some(error) => Err(String::from_utf8_lossy(error).into_owned()),
        None => Ok(()),
    };
    check_reply(pong)?;
    let info = Info::from(info);
    if readiness::is_cluster_node(&info) {
        check_reply(cluster_info)?;
        readiness::check_cluster(&cluster_info.into())?;
    }
    if let [nodes, voters] = role {
        readiness::check_role(&text_of(nodes), voters)?;
    }
    readiness::check_node(&info)
}
