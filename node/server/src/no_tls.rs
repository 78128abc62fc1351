//! The replacement for `tls/` in a build without the `tls` feature.
//!
//! [`features::check`](crate::features::check) rejects the options that turn TLS on, so all
//! connections to other nodes are unencrypted.

use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use shoal_config::Config;
use tokio::net::TcpStream;

use crate::context;
use crate::data::Data;
use crate::socket::{self, Purpose};

/// Handshakes fail immediately.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::ZERO;

/// A connection to or from another node.
pub(crate) type Stream = TcpStream;

/// A shared handle to the settings for connections to other nodes.
#[derive(Clone, Default)]
pub(crate) struct Tls {
    /// The source address of outbound connections (`bind-source-addr`).
    source: Arc<Mutex<Option<IpAddr>>>,
}

impl Tls {
    pub(crate) fn configure(&self, config: &Config) -> Result<(), String> {
        let source = config.bind_source_addr().and_then(|text| text.parse().ok());
        *context::lock(&self.source) = source;
        Ok(())
    }

    /// Closes a connection that should have been encrypted.
    pub(crate) async fn accept(&self, _: TcpStream) -> io::Result<TcpStream> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(crate) async fn accept_peer(&self, stream: TcpStream) -> io::Result<Stream> {
        Ok(stream)
    }

    pub(crate) async fn dial(&self, host: &str, port: u16, purpose: Purpose) -> io::Result<Stream> {
        self.secure(self.connect(host, port).await?, host, purpose)
            .await
    }

    pub(crate) async fn connect(&self, host: &str, port: u16) -> io::Result<TcpStream> {
        let source = *context::lock(&self.source);
        socket::connect(host, port, source).await
    }

    pub(crate) async fn secure(
        &self,
        stream: TcpStream,
        _: &str,
        _: Purpose,
    ) -> io::Result<Stream> {
        Ok(stream)
    }
}

pub(crate) fn tcp(stream: &Stream) -> &TcpStream {
    stream
}

pub(crate) fn is_handshake_error(_: &io::Error) -> bool {
    false
}

pub(crate) fn report_certificates(_: &Data) {}

pub(crate) async fn watch_files(_: Rc<Data>) {}

pub(crate) const fn check_certificates(_: &Config, _: &std::path::Path) -> Result<(), String> {
    Ok(())
}
