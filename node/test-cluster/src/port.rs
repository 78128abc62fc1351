//! The loopback ports of a node.

use std::io;
use std::net::{Ipv4Addr, Shutdown, SocketAddr};

use mio::net::{TcpListener, TcpStream};
use mio::{Interest, Registry, Token};
use socket2::{Domain, SockRef, Socket, Type};

/// The number of connections that the kernel queues, which matters while a node is paused.
const BACKLOG: i32 = 1024;
/// The distance from a data port to its Sentinel port, which must be the same on all nodes. It is
/// even because Linux prefers odd ports for listeners, and even ports for outgoing connections.
const SENTINEL_DISTANCE: u16 = 2;
/// The number of data ports to try until one has a free Sentinel port.
const ATTEMPTS: usize = 100;

/// The ports of one node.
pub(crate) struct NodePorts {
    pub(crate) data: Port,
    pub(crate) sentinel: Option<Port>,
}

impl NodePorts {
    pub(crate) fn reserve(has_sentinel_port: bool) -> io::Result<Self> {
        for _ in 0..ATTEMPTS {
            let data = Port::reserve(0)?;
            let sentinel = match data.number.checked_add(SENTINEL_DISTANCE) {
                _ if !has_sentinel_port => None,
                None => continue,
                Some(number) => match Port::reserve(number) {
                    Err(error) if error.kind() == io::ErrorKind::AddrInUse => continue,
                    result => Some(result?),
                },
            };
            return Ok(Self { data, sentinel });
        }
        Err(io::ErrorKind::AddrInUse.into())
    }

    /// Returns the data port, and then the Sentinel port if there is one.
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Port> {
        std::iter::once(&mut self.data).chain(&mut self.sentinel)
    }
}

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
    /// Reserves the port `number`, or for 0 a port that the operating system chooses.
    fn reserve(number: u16) -> io::Result<Self> {
        let reservation = new_socket()?;
        // Binding first makes the call fail if another test has reserved the port.
        bind(&reservation, number)?;
        allow_sharing(&reservation)?;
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
        let socket = new_socket()?;
        allow_sharing(&socket)?;
        bind(&socket, self.number)?;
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

fn new_socket() -> io::Result<Socket> {
    Socket::new(Domain::IPV4, Type::STREAM, None)
}

/// Sets the options that let a reservation and a listener share a port.
fn allow_sharing(socket: &Socket) -> io::Result<()> {
    #[cfg(target_os = "macos")]
    socket.set_reuse_port(true)?;
    socket.set_reuse_address(true)
}

fn bind(socket: &Socket, port: u16) -> io::Result<()> {
    socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into())
}
