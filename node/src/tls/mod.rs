//! TLS for clients, replication and the bus: rustls under the names of the `tls-…` options.
//!
//! One [`Tls`] is shared by both threads. What it holds is replaced as a whole when the options change: connections
//! that exist keep what they began with, new ones use the new certificates.

mod ciphers;
mod contexts;
mod files;
mod keys;
mod p521;
mod reasons;
mod sessions;
mod stream;
mod verify;

use std::io;
use std::net::IpAddr;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use shoal_config::Config;
use tokio::net::TcpStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::server::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use contexts::Contexts;
pub(crate) use reasons::is_hang_up;
pub(crate) use stream::Stream;

use crate::{log, socket};

/// How long a peer may take to agree with us on keys. It holds a descriptor meanwhile, and is not known yet.
pub(crate) const HANDSHAKE_MAX: Duration = Duration::from_secs(10);

/// How a TLS connection begins (RFC 8446, 5.1). To a peer that begins otherwise, an alert of TLS is noise: it is not sent.
const HANDSHAKE: u8 = 22;

/// Which of our connections to other nodes a connection is.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Purpose {
    /// To the primary: `tls-replication`.
    Replication,
    /// To another node of the cluster, over the bus or for `MIGRATE`: `tls-cluster`.
    Cluster,
}

/// What TLS connections are made of, if there are any.
#[derive(Clone, Default)]
pub(crate) struct Tls(Arc<RwLock<State>>);

#[derive(Clone, Default)]
struct State {
    contexts: Option<Contexts>,
    replication: bool,
    cluster: bool,
    /// Where connections to other nodes come from.
    source: Option<IpAddr>,
}

impl Tls {
    /// Reads what the options name. Without an option that needs TLS nothing is read. An error changes nothing.
    ///
    /// # Errors
    /// What is wrong, for the log.
    pub(crate) fn configure(&self, config: &Config) -> Result<(), String> {
        let (replication, cluster) = (config.tls_replication(), config.tls_cluster());
        let contexts = match replication || cluster || config.tls_port() != 0 {
            true => Some(Contexts::load(config)?),
            false => None,
        };
        let state = State {
            contexts,
            replication,
            cluster,
            source: config.bind_source_addr().and_then(|text| text.parse().ok()),
        };
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = state;
        Ok(())
    }

    fn state(&self) -> State {
        self.0
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Agrees on keys with a client. `Err` was logged.
    pub(crate) async fn accept(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let contexts = self.state().contexts.ok_or(io::ErrorKind::NotConnected)?;
        agree(&contexts.clients, stream, "a client").await
    }

    /// Begins with a node that came to our bus port: with `tls-cluster` it has to show a certificate, whatever is asked of
    /// clients. `Err` was logged.
    pub(crate) async fn accept_peer(&self, stream: TcpStream) -> io::Result<Stream> {
        let state = self.state();
        if !state.cluster {
            return Ok(Stream::Plain(stream));
        }
        let peers = state.contexts.and_then(|contexts| contexts.peers);
        let peers = peers.ok_or(io::ErrorKind::NotConnected)?;
        let stream = agree(&peers, stream, "cluster node").await?;
        Ok(Stream::Server(Box::new(stream)))
    }

    /// Dials another node, and agrees on keys where the options say so.
    ///
    /// # Errors
    /// What the network or TLS says.
    pub(crate) async fn dial(&self, host: &str, port: u16, purpose: Purpose) -> io::Result<Stream> {
        let state = self.state();
        let stream = socket::connect(host, port, state.source).await?;
        let wanted = match purpose {
            Purpose::Replication => state.replication,
            Purpose::Cluster => state.cluster,
        };
        let Some(contexts) = state.contexts.filter(|_| wanted) else {
            return Ok(Stream::Plain(stream));
        };
        begin(&contexts.connector, host, stream).await
    }
}

/// What a program that only dials needs. It shows a certificate only if the options name one for clients.
///
/// # Errors
/// What is wrong with the files.
pub(crate) fn connector(config: &Config) -> Result<TlsConnector, String> {
    Contexts::connector(config)
}

/// Agrees on keys with a node that we dialled.
///
/// # Errors
/// What TLS says.
pub(crate) async fn begin(
    connector: &TlsConnector,
    host: &str,
    stream: TcpStream,
) -> io::Result<Stream> {
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let handshake = connector.connect(name, stream);
    let stream = tokio::time::timeout(HANDSHAKE_MAX, handshake).await?;
    let stream =
        stream.map_err(|error| io::Error::new(error.kind(), reasons::of_dialled(&error)))?;
    Ok(Stream::Client(Box::new(stream)))
}

/// Agrees on keys with a client or a peer that came to us; `Err` was logged.
async fn agree(
    acceptor: &TlsAcceptor,
    stream: TcpStream,
    visitor: &str,
) -> io::Result<TlsStream<TcpStream>> {
    let addr = stream.peer_addr();
    let handshake = async {
        let mut first = [0];
        if stream.peek(&mut first).await? > 0 && first != [HANDSHAKE] {
            return Err(io::Error::other("not a TLS handshake"));
        }
        acceptor.accept(stream).await
    };
    let result = match tokio::time::timeout(HANDSHAKE_MAX, handshake).await {
        Ok(result) => result,
        Err(late) => Err(late.into()),
    };
    if let Err(error) = &result {
        let addr = addr.map_or_else(|_| "?".to_owned(), |addr| addr.to_string());
        let reason = reasons::of_connection(error);
        let text = format!("Error accepting {visitor} connection: {reason} (addr={addr})");
        log::log(shoal_core::LogLevel::Verbose, &text);
    }
    result
}
