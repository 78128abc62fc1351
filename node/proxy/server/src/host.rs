//! The node in whose process a server runs.

use shoal_proxy::shoal_slots::NodeId;
use tokio::io::{AsyncRead, AsyncWrite};

/// The byte stream of a connection.
pub trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}

/// The node in whose process a server runs. Its methods must not wait for the node.
pub trait Host: Send + Sync {
    /// Opens an in-memory connection if `node` is the host. The server otherwise uses a socket.
    fn connect(&self, node: NodeId) -> Option<Box<dyn Transport>>;

    /// Returns whether the server may move to the thread that runs its [`Guest`](crate::Guest).
    fn offers_thread(&self) -> bool;
}
