//! What a client's connection runs over.

use std::io;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::Context;

use tokio::io::{AsyncRead, AsyncWrite, DuplexStream};
use tokio::net::{TcpStream, UnixStream};
use tokio::runtime::Handle;
use tokio_rustls::server::TlsStream;

/// TCP, TLS, a Unix socket, or a pipe within the process.
pub(crate) trait ClientStream: AsyncRead + AsyncWrite + Send + Unpin + 'static {
    /// Says that nothing more comes, where the end of the connection itself does not say it.
    fn say_goodbye(&mut self, _cx: &mut Context<'_>) {}

    /// The TCP connection below, if there is one.
    fn tcp(&self) -> Option<&TcpStream> {
        self.plain_tcp()
    }

    /// The TCP connection, if it carries requests and replies as they are.
    fn plain_tcp(&self) -> Option<&TcpStream> {
        None
    }

    /// From now on another runtime watches it.
    ///
    /// # Errors
    /// What the system says; nothing has changed then.
    fn move_to(&mut self, _runtime: &Handle) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

impl ClientStream for TcpStream {
    fn plain_tcp(&self) -> Option<&TcpStream> {
        Some(self)
    }

    fn move_to(&mut self, runtime: &Handle) -> io::Result<()> {
        // By a second descriptor: TLS only lends its socket, and this one is still good if the system refuses.
        let socket = self.as_fd().try_clone_to_owned()?;
        let _entered = runtime.enter();
        *self = Self::from_std(socket.into())?;
        Ok(())
    }
}

impl ClientStream for UnixStream {}

impl ClientStream for DuplexStream {}

impl ClientStream for TlsStream<TcpStream> {
    fn say_goodbye(&mut self, cx: &mut Context<'_>) {
        // Without it the client cannot tell the end from a cut. A client that takes nothing is not waited for.
        let _ = Pin::new(self).poll_shutdown(cx);
    }

    fn tcp(&self) -> Option<&TcpStream> {
        Some(self.get_ref().0)
    }

    fn move_to(&mut self, runtime: &Handle) -> io::Result<()> {
        self.get_mut().0.move_to(runtime)
    }
}
