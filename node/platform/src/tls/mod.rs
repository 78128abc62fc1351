//! TLS for clients, replication and the cluster bus, using rustls and Redis' `tls-*` options.

mod certificate;
mod ciphers;
mod compat;
mod contexts;
mod errors;
mod files;
mod keys;
mod p521;
mod renewal;
mod sessions;
mod stream;
mod verify;

use std::io;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio_rustls::rustls::crypto::{self, CryptoProvider};
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::server::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

pub use certificate::{Certificate, Certificates, user_names};
pub use contexts::Contexts;
pub use errors::is_hang_up;
pub use renewal::Fingerprint;
pub use stream::Stream;

#[doc(hidden)]
#[allow(deprecated)]
pub use compat::{HANDSHAKE_MAX, begin};

/// The handshake timeout, which limits how long an unauthenticated peer holds a file descriptor.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The TLS record type of a handshake, which is the first byte that a TLS client sends (RFC 8446,
/// 5.1). A peer that starts with any other byte does not use TLS, so no TLS alert is sent to it.
const HANDSHAKE: u8 = 22;

/// Performs the client side of a handshake.
///
/// # Errors
/// Returns an error with a message for the operator if the handshake fails or times out.
pub async fn connect(
    connector: &TlsConnector,
    host: &str,
    stream: TcpStream,
) -> io::Result<Stream> {
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let handshake = connector.connect(name, stream);
    let stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await?;
    let stream = stream
        .map_err(|error| io::Error::new(error.kind(), errors::describe_connect_error(&error)))?;
    Ok(Stream::Client(Box::new(stream)))
}

/// Performs the server side of a handshake.
///
/// # Errors
/// Returns an error with a message for the operator if the handshake fails or times out.
pub async fn accept(acceptor: &TlsAcceptor, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
    let handshake = async {
        let mut first = [0];
        if stream.peek(&mut first).await? > 0 && first != [HANDSHAKE] {
            return Err(io::Error::other("not a TLS handshake"));
        }
        acceptor.accept(stream).await
    };
    let result = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await;
    let result = result.unwrap_or_else(|elapsed| Err(elapsed.into()));
    result.map_err(|error| io::Error::new(error.kind(), errors::describe_io_error(&error)))
}

/// Returns the algorithms of the `ring` crate.
#[expect(deprecated, reason = "ring lacks only post-quantum algorithms")]
fn ring() -> CryptoProvider {
    crypto::ring::default_provider()
}
