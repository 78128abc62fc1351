//! TLS as the transport of a client connection.

use std::io;
use std::pin::Pin;
use std::task::Context;

use shoal_config::Config;
use shoal_platform::tls::user_names;
use tokio::io::AsyncWrite;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio_rustls::server::TlsStream;

use crate::clients::ClientStream;

const RECORD_LEN: usize = 16 * 1024;

impl ClientStream for TlsStream<TcpStream> {
    fn send_close_notify(&mut self, cx: &mut Context<'_>) {
        // Send the TLS `close_notify` alert, which lets the client distinguish a clean close from
        // truncation. Try only once, and give up if the socket's send buffer is full.
        let _ = Pin::new(self).poll_shutdown(cx);
    }

    fn limit_buffer(&mut self) {
        self.get_mut().1.set_buffer_limit(Some(RECORD_LEN));
    }

    fn tcp(&self) -> Option<&TcpStream> {
        Some(self.get_ref().0)
    }

    fn certified_names(&self, config: &Config) -> Option<Vec<Vec<u8>>> {
        let certificate = self.get_ref().1.peer_certificates()?.first()?;
        Some(user_names(certificate, config))
    }

    #[cfg(feature = "proxy")]
    fn into_socket(self: Box<Self>) -> Option<shoal_proxy_server::Socket> {
        Some(shoal_platform::tls::Stream::Server(self).into())
    }

    fn move_to(&mut self, runtime: &Handle) -> io::Result<()> {
        self.get_mut().0.move_to(runtime)
    }
}
