//! The loopback port of a node.

use std::io;
use std::net::{Ipv4Addr, Shutdown, SocketAddr};

use mio::net::{TcpListener, TcpStream};
use mio::{Interest, Registry, Token};
use socket2::{Domain, SockRef, Socket, Type};

/// The number of connections that the kernel queues, which matters while a node is paused.
const BACKLOG: i32 = 1024;

/// A port that stays reserved for one node, whether or not the node is running.
pub(crate) struct Port {
    number: u16,
    /// A socket that is bound but never listens. While the node is down, this socket keeps the
    /// operating system from assigning the port to another test.
    _reservation: Socket,
    listener: Option<TcpListener>,
    /// Whether `accept` may succeed. Readiness events are edge-triggered.
    pub(crate) is_readable: bool,
}

impl Port {
    /// Reserves a port that the operating system chooses.
    pub(crate) fn reserve() -> io::Result<Self> {
        let reservation = bind(0)?;
        let address = reservation.local_addr()?.as_socket();
        Ok(Self {
            number: address.ok_or(io::ErrorKind::AddrNotAvailable)?.port(),
            _reservation: reservation,
            listener: None,
            is_readable: false,
        })
    }

    pub(crate) const fn number(&self) -> u16 {
        self.number
    }

    pub(crate) fn listen(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        let socket = bind(self.number)?;
        socket.set_nonblocking(true)?;
        socket.listen(BACKLOG)?;
        let mut listener = TcpListener::from_std(socket.into());
        registry.register(&mut listener, token, Interest::READABLE)?;
        self.listener = Some(listener);
        Ok(())
    }

    /// Returns the next queued connection. After an error such as a lack of file descriptors, the
    /// next call tries again.
    pub(crate) fn accept(&mut self) -> Option<(TcpStream, SocketAddr)> {
        let listener = self.listener.as_ref().filter(|_| self.is_readable)?;
        let result = listener.accept();
        self.is_readable = !matches!(&result, Err(e) if e.kind() == io::ErrorKind::WouldBlock);
        result.ok()
    }

    /// Stops listening, and keeps the port reserved.
    pub(crate) fn close(&mut self) {
        if let Some(listener) = self.listener.take() {
            // A child process that another test is spawning holds a copy of the descriptor until
            // its `exec`. Closing only this descriptor would leave the socket listening.
            let _ = SockRef::from(&listener).shutdown(Shutdown::Both);
        }
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        self.close();
    }
}

/// Binds a socket with the options that let a reservation and a listener share a port.
fn bind(port: u16) -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    #[cfg(target_os = "macos")]
    socket.set_reuse_port(true)?;
    socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into())?;
    Ok(socket)
}
