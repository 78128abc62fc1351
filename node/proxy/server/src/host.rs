//! The node in whose process a server runs.

use shoal_proxy::shoal_slots::NodeId;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::connection::Stream;

/// The byte stream of a connection.
pub trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}

/// The node in whose process a server runs. Its methods must not wait for the node.
pub trait Host: Send + Sync {
    /// Opens an in-memory connection if `node` is the host. The server otherwise uses a socket.
    fn connect(&self, node: NodeId) -> Option<Box<dyn Transport>>;

    /// Returns whether the server may move to the thread that runs its [`Guest`](crate::Guest).
    fn offers_thread(&self) -> bool;

    /// Returns whether the host serves new clients itself.
    fn takes_clients(&self) -> bool {
        false
    }

    /// Gives the host a new client, before any TLS handshake.
    fn take_client(&self, _socket: std::net::TcpStream) {}

    /// Gives back a new client that the host has failed to serve.
    fn return_client(&self) -> Option<std::net::TcpStream> {
        None
    }
}

/// The connection of a client that moves from the host to the server.
pub struct Socket(pub(crate) Stream);

impl From<TcpStream> for Socket {
    fn from(stream: TcpStream) -> Self {
        Self(Stream::Tcp(stream))
    }
}

#[cfg(feature = "tls")]
impl From<shoal_platform::tls::Stream> for Socket {
    fn from(stream: shoal_platform::tls::Stream) -> Self {
        Self(Stream::Tls(stream))
    }
}

impl std::fmt::Debug for Socket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Socket").finish_non_exhaustive()
    }
}
