//! The transports of client connections.

use std::io;
use std::os::fd::AsFd;
use std::task::Context;

use shoal_config::Config;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream};
use tokio::net::{TcpStream, UnixStream};
use tokio::runtime::Handle;

/// The byte stream of a client: TCP, TLS, a Unix socket, or an in-memory pipe.
pub(crate) trait ClientStream: AsyncRead + AsyncWrite + Send + Unpin + 'static {
    /// Signals the end of output, on transports that need more than closing the socket.
    fn send_close_notify(&mut self, _cx: &mut Context<'_>) {}

    /// Lowers the output that the transport buffers to what the memory budget counts.
    fn limit_buffer(&mut self) {}

    /// Returns the lowest limit for the bytes that are read before other clients are served.
    fn read_limit_min(&self) -> usize {
        0
    }

    /// Returns the underlying TCP stream, if any.
    fn tcp(&self) -> Option<&TcpStream> {
        self.plain_tcp()
    }

    /// Returns the TCP stream if the connection is unencrypted TCP.
    fn plain_tcp(&self) -> Option<&TcpStream> {
        None
    }

    /// Returns the user names (`tls-auth-clients-user`) in the verified certificate of a TLS
    /// client, if it presented one.
    fn certified_names(&self, _config: &Config) -> Option<Vec<Vec<u8>>> {
        None
    }

    /// Converts a connection to `proxy-port` for the proxy.
    #[cfg(feature = "proxy")]
    fn into_socket(self: Box<Self>) -> Option<shoal_proxy_server::Socket> {
        None
    }

    /// Registers the stream with another runtime. On error the stream is unchanged.
    fn move_to(&mut self, _runtime: &Handle) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

impl ClientStream for TcpStream {
    fn plain_tcp(&self) -> Option<&TcpStream> {
        Some(self)
    }

    #[cfg(feature = "proxy")]
    fn into_socket(self: Box<Self>) -> Option<shoal_proxy_server::Socket> {
        Some((*self).into())
    }

    fn move_to(&mut self, runtime: &Handle) -> io::Result<()> {
        // Register a duplicate of the file descriptor with `runtime`, and replace `self` with it.
        // The socket itself cannot be moved, because a TLS stream exposes it only by reference.
        // Using a duplicate also leaves `self` intact if the registration fails.
        let socket = self.as_fd().try_clone_to_owned()?;
        let _entered = runtime.enter();
        *self = Self::from_std(socket.into())?;
        Ok(())
    }
}

impl ClientStream for UnixStream {}

impl ClientStream for DuplexStream {}
