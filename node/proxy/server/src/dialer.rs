//! The opening of connections to nodes.

use std::io;
use std::net::{IpAddr, ToSocketAddrs};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use shoal_platform::{error_text, net};
use shoal_proxy::{Address, ConnectionId};
use tokio::io::DuplexStream;
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet, spawn_blocking};

use crate::Options;
use crate::connection::Stream;
use crate::task::poll_finished;

/// The maximum number of concurrent DNS lookups, each of which blocks a thread.
const LOOKUPS_MAX: usize = 4;

/// A function that connects to the node in which the server runs.
pub(crate) type LocalNode =
    Box<dyn Fn() -> Pin<Box<dyn Future<Output = io::Result<DuplexStream>> + Send>> + Send>;

/// A new connection, or a line for the log.
pub(crate) type Dialed = (ConnectionId, Result<Stream, String>);

/// The attempts to connect. They have no timeout, because the proxy closes a late connection.
pub(crate) struct Dialer {
    attempts: JoinSet<Dialed>,
    lookups: Arc<Semaphore>,
    local_node: Option<LocalNode>,
}

impl Dialer {
    pub(crate) fn new(local_node: Option<LocalNode>) -> Self {
        Self {
            attempts: JoinSet::new(),
            lookups: Arc::new(Semaphore::new(LOOKUPS_MAX)),
            local_node,
        }
    }

    pub(crate) const fn has_local_node(&self) -> bool {
        self.local_node.is_some()
    }

    pub(crate) fn dial(
        &mut self,
        id: ConnectionId,
        node: Address,
        options: Arc<Options>,
    ) -> AbortHandle {
        let lookups = self.lookups.clone();
        self.attempts.spawn(async move {
            let describe =
                |error| format!("Proxy: cannot connect to {node}: {}", error_text(&error));
            (
                id,
                connect(&node, &options, lookups).await.map_err(describe),
            )
        })
    }

    pub(crate) fn dial_local(&mut self, id: ConnectionId) -> AbortHandle {
        let connecting = self.local_node.as_ref().map(|connect| connect());
        self.attempts.spawn(async move {
            let stream = match connecting {
                Some(connecting) => connecting.await,
                None => Err(io::ErrorKind::Unsupported.into()),
            };
            let describe = |error| format!("Proxy: cannot connect to its own node: {error}");
            let stream = stream.map(|it| Stream::Pipe(Box::new(it)));
            (id, stream.map_err(describe))
        })
    }

    pub(crate) fn poll_dialed(&mut self, cx: &mut Context<'_>) -> Poll<Dialed> {
        poll_finished(&mut self.attempts, cx)
    }
}

/// Tries each address of a node, and returns the last error if all fail.
async fn connect(node: &Address, options: &Options, lookups: Arc<Semaphore>) -> io::Result<Stream> {
    let ips = resolve(&node.host, lookups).await?;
    let targets = ips.into_iter().map(|ip| (ip, node.port).into());
    let stream = net::connect_any(targets.collect(), options.source).await?;
    net::tune(&stream, options.keepalive);
    #[cfg(feature = "tls")]
    if let Some(connector) = &options.connector {
        let stream = shoal_platform::tls::connect(connector, &node.host, stream).await;
        return stream.map(Stream::Tls);
    }
    Ok(Stream::Tcp(stream))
}

async fn resolve(host: &str, lookups: Arc<Semaphore>) -> io::Result<Vec<IpAddr>> {
    if let Ok(ip) = host.parse() {
        return Ok(vec![ip]);
    }
    // The thread holds the permit, because the lookup continues if the attempt is aborted.
    let (permit, host) = (lookups.acquire_owned().await, host.to_owned());
    let lookup = spawn_blocking(move || {
        let _permit = permit;
        Ok((host, 0).to_socket_addrs()?.map(|it| it.ip()).collect())
    });
    lookup.await?
}
