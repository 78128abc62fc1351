//! The accepting of clients.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use shoal_platform::net::{self, ACCEPT_PAUSE};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::connection::Stream;
use crate::task::poll_finished;
use crate::{Host, Options};

pub(crate) enum Accepted {
    Client(Stream, SocketAddr),
    /// The host has taken the client.
    Taken,
    #[cfg(feature = "tls")]
    FailedHandshake(io::Error, SocketAddr),
    Failed(io::Error),
}

#[derive(Default)]
pub(crate) struct Listeners {
    sockets: Vec<TcpListener>,
    /// Delays the next `accept`, after a failure or until there is room for a handshake.
    delay: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    handshakes: JoinSet<Accepted>,
    #[cfg(feature = "tls")]
    gate: Option<std::sync::Arc<shoal_platform::gate::Gate>>,
}

impl Listeners {
    pub(crate) fn replace(&mut self, sockets: Vec<std::net::TcpListener>) -> io::Result<()> {
        self.sockets.clear();
        for socket in sockets {
            socket.set_nonblocking(true)?;
            self.sockets.push(TcpListener::from_std(socket)?);
        }
        Ok(())
    }

    #[cfg_attr(
        not(feature = "tls"),
        allow(clippy::never_loop, clippy::match_single_binding)
    )]
    pub(crate) fn poll_accept(
        &mut self,
        cx: &mut Context<'_>,
        options: &Options,
        host: Option<&dyn Host>,
    ) -> Poll<Accepted> {
        loop {
            if let Poll::Ready(accepted) = poll_finished(&mut self.handshakes, cx) {
                return Poll::Ready(accepted);
            }
            let (stream, peer) = match ready!(self.poll_sockets(cx, host)) {
                Ok(accepted) => accepted,
                Err(error) => {
                    self.delay = Some(Box::pin(sleep(ACCEPT_PAUSE)));
                    return Poll::Ready(Accepted::Failed(error));
                }
            };
            if let Some(host) = host.filter(|host| host.takes_clients()) {
                let taken = stream.into_std().map(|socket| host.take_client(socket));
                return Poll::Ready(taken.map_or_else(Accepted::Failed, |()| Accepted::Taken));
            }
            net::tune(&stream, options.keepalive);
            // The kernel's queues are outside of the memory that the proxy shares with a node.
            if options.proxy.memory_share < usize::MAX {
                net::limit_unsent(&stream, Some(net::UNSENT_MAX));
            }
            match options {
                #[cfg(feature = "tls")]
                Options {
                    acceptor: Some(acceptor),
                    ..
                } => self.start_handshake(acceptor.clone(), stream, peer),
                _ => return Poll::Ready(Accepted::Client(Stream::Tcp(stream), peer)),
            }
        }
    }

    fn poll_sockets(
        &mut self,
        cx: &mut Context<'_>,
        host: Option<&dyn Host>,
    ) -> Poll<io::Result<(TcpStream, SocketAddr)>> {
        if let Some(delay) = &mut self.delay {
            ready!(delay.as_mut().poll(cx));
            self.delay = None;
        }
        while let Some(socket) = host.and_then(Host::return_client) {
            // A connection that was reset meanwhile has no address.
            if let Ok(peer) = socket.peer_addr() {
                return Poll::Ready(TcpStream::from_std(socket).map(|stream| (stream, peer)));
            }
        }
        for (index, socket) in self.sockets.iter().enumerate() {
            if let Poll::Ready(result) = socket.poll_accept(cx) {
                // The other listeners come first next time.
                self.sockets.rotate_left(index + 1);
                return Poll::Ready(result);
            }
        }
        Poll::Pending
    }

    #[cfg(feature = "tls")]
    fn start_handshake(
        &mut self,
        acceptor: shoal_platform::tokio_rustls::TlsAcceptor,
        stream: TcpStream,
        peer: SocketAddr,
    ) {
        use shoal_platform::gate::{Gate, HANDSHAKE_GRACE, pool_size};
        use shoal_platform::tls::{self, HANDSHAKE_TIMEOUT};

        let new_gate = || Gate::new(HANDSHAKE_GRACE, HANDSHAKE_TIMEOUT);
        let gate = self.gate.get_or_insert_with(new_gate).clone();
        let (admit, admitted) = tokio::sync::oneshot::channel();
        self.delay = Some(Box::pin(async { _ = admitted.await }));
        self.handshakes.spawn(async move {
            let permit = gate.admit(pool_size()).await;
            let _ = admit.send(());
            let result = permit.run(tls::accept(&acceptor, stream)).await;
            match result.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into())) {
                Ok(mut stream) => {
                    // `Stats::tls_memory` counts one record of output.
                    stream.get_mut().1.set_buffer_limit(Some(16 << 10));
                    Accepted::Client(Stream::Tls(tls::Stream::Server(Box::new(stream))), peer)
                }
                Err(error) => Accepted::FailedHandshake(error, peer),
            }
        });
    }
}
