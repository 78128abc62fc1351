//! The TLS state of a node, shared by its threads.
//!
//! The state is replaced as a whole when the options or the files change. Existing connections
//! keep their certificates; new connections use the new ones.

mod client_stream;
mod reload;

use std::ffi::OsString;
use std::io;
use std::net::IpAddr;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use shoal_config::Config;
use shoal_core::{CertificateInfo, LogLevel};
use shoal_platform::tls::{self, Certificate, Contexts, Fingerprint};
use shoal_slots::UnixMillis;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::data::Data;
use crate::socket::{self, Purpose};
use crate::{context, log};
use reload::Files;

pub(crate) use reload::watch_files;
pub(crate) use shoal_platform::tls::{HANDSHAKE_TIMEOUT, Stream};

/// A shared handle to the TLS configuration.
#[derive(Clone, Default)]
pub(crate) struct Tls {
    state: Arc<Mutex<State>>,
    /// Notified when the options have changed.
    configured: Arc<Notify>,
}

#[derive(Clone, Default)]
struct State {
    contexts: Option<Contexts>,
    files: Option<Arc<Files>>,
    replication: bool,
    cluster: bool,
    /// The source address of outbound connections (`bind-source-addr`).
    source: Option<IpAddr>,
}

fn is_needed(config: &Config) -> bool {
    config.tls_replication() || config.tls_cluster() || config.tls_port() != 0
}

/// Fails if a node could not load the certificates and keys that `config` needs, which blocks.
pub(crate) fn check_certificates(config: &Config, dir: &Path) -> Result<(), String> {
    match is_needed(config) {
        true => Contexts::load(config, dir).map(drop),
        false => Ok(()),
    }
}

impl Tls {
    /// Loads the certificates and keys if any option needs TLS, which blocks. On error the state is
    /// unchanged.
    pub(crate) fn configure(&self, config: &Config) -> Result<(), String> {
        let (replication, cluster) = (config.tls_replication(), config.tls_cluster());
        let (contexts, files) = if is_needed(config) {
            let working_dir = &context::current().dir;
            let dir = PathBuf::from(OsString::from_vec(working_dir.absolute()));
            // Read the fingerprint first, so that a change during loading causes a reload.
            let files = Files {
                fingerprint: Fingerprint::read(config, &dir),
                config: config.clone(),
                dir,
            };
            let contexts = Contexts::load(config, &working_dir.base())?;
            (Some(contexts), Some(Arc::new(files)))
        } else {
            (None, None)
        };
        let state = State {
            contexts,
            files,
            replication,
            cluster,
            source: config.bind_source_addr().and_then(|text| text.parse().ok()),
        };
        *context::lock(&self.state) = state;
        self.configured.notify_one();
        Ok(())
    }

    fn state(&self) -> State {
        context::lock(&self.state).clone()
    }

    #[cfg(feature = "proxy")]
    pub(crate) fn contexts(&self) -> Option<Contexts> {
        self.state().contexts
    }

    /// Performs the TLS handshake with a client, and logs a failure.
    pub(crate) async fn accept(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let contexts = self.state().contexts.ok_or(io::ErrorKind::NotConnected)?;
        handshake(&contexts.clients, stream, "a client").await
    }

    /// Wraps an inbound cluster bus connection, and performs the TLS handshake if `tls-cluster` is
    /// set.
    ///
    /// The peer must present a certificate, regardless of `tls-auth-clients`. A failed handshake is
    /// logged.
    pub(crate) async fn accept_peer(&self, stream: TcpStream) -> io::Result<Stream> {
        let state = self.state();
        if !state.cluster {
            return Ok(Stream::Plain(stream));
        }
        let peers = state.contexts.and_then(|contexts| contexts.peers);
        let peers = peers.ok_or(io::ErrorKind::NotConnected)?;
        let stream = handshake(&peers, stream, "cluster node").await?;
        Ok(Stream::Server(Box::new(stream)))
    }

    /// Connects to another node, with TLS if it is enabled for `purpose`.
    pub(crate) async fn dial(&self, host: &str, port: u16, purpose: Purpose) -> io::Result<Stream> {
        self.secure(self.connect(host, port).await?, host, purpose)
            .await
    }

    /// Opens the TCP connection, which is the first half of [`Self::dial`].
    pub(crate) async fn connect(&self, host: &str, port: u16) -> io::Result<TcpStream> {
        let source = self.state().source;
        socket::connect(host, port, source).await
    }

    /// Performs any TLS handshake, which is the second half of [`Self::dial`].
    pub(crate) async fn secure(
        &self,
        stream: TcpStream,
        host: &str,
        purpose: Purpose,
    ) -> io::Result<Stream> {
        let state = self.state();
        let wanted = match purpose {
            Purpose::Replication => state.replication,
            Purpose::Cluster => state.cluster,
        };
        let Some(contexts) = state.contexts.filter(|_| wanted) else {
            return Ok(Stream::Plain(stream));
        };
        tls::connect(&contexts.connector, host, stream).await
    }
}

/// Returns the socket that carries `stream`.
pub(crate) fn tcp(stream: &Stream) -> &TcpStream {
    stream.tcp()
}

/// Returns whether an error of [`Tls::dial`] suggests that the two nodes' TLS options disagree.
pub(crate) fn is_handshake_error(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::InvalidData || tls::is_hang_up(error)
}

/// Passes the certificates in use to the data plane, for `INFO tls`.
pub(crate) fn report_certificates(data: &Data) {
    let contexts = data.io.tls.state().contexts;
    let loaded = contexts.map(|it| it.certificates).unwrap_or_default();
    let info = |certificate: Certificate| {
        let expires = certificate.not_after.as_millis().try_into();
        CertificateInfo::new(certificate.serial, UnixMillis(expires.unwrap_or_default()))
    };
    let [server, client, ca] = [loaded.server, loaded.client, loaded.ca].map(|it| it.map(info));
    data.plane.lock().set_certificates(server, client, ca);
}

/// Performs the server side of a handshake with `peer`, and logs a failure.
async fn handshake(
    acceptor: &TlsAcceptor,
    stream: TcpStream,
    peer: &str,
) -> io::Result<TlsStream<TcpStream>> {
    let addr = stream.peer_addr();
    tls::accept(acceptor, stream).await.inspect_err(|error| {
        let addr = addr.map_or_else(|_| "?".to_owned(), |addr| addr.to_string());
        let text = format!("Error accepting {peer} connection: {error} (addr={addr})");
        log::log(LogLevel::Verbose, &text);
    })
}
