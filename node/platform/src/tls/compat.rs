//! Deprecated items, kept so that existing programs compile.

use std::io;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::tls::{self, Stream};

#[doc(hidden)]
#[deprecated = "renamed to `HANDSHAKE_TIMEOUT`"]
pub const HANDSHAKE_MAX: Duration = tls::HANDSHAKE_TIMEOUT;

#[doc(hidden)]
#[deprecated = "renamed to `connect`"]
pub async fn begin(connector: &TlsConnector, host: &str, stream: TcpStream) -> io::Result<Stream> {
    tls::connect(connector, host, stream).await
}
