//! A client's TCP connection, relayed to a simulated node.

use std::io::{ErrorKind, Read, Write};
use std::net::Shutdown;

use bytes::{Buf, Bytes};
use mio::net::TcpStream;
use shoal_sim::{Connection, HostId, World};

pub(crate) struct Client {
    pub(crate) host: HostId,
    stream: TcpStream,
    connection: Connection,
    /// Output that the socket has not accepted yet.
    unsent: Bytes,
    /// Whether a read may succeed. Readiness events are edge-triggered.
    pub(crate) is_readable: bool,
    /// Whether the client has closed the socket, or the socket has failed.
    is_closed: bool,
}

impl Client {
    pub(crate) const fn new(host: HostId, stream: TcpStream, connection: Connection) -> Self {
        Self {
            host,
            stream,
            connection,
            unsent: Bytes::new(),
            is_readable: true,
            is_closed: false,
        }
    }

    /// Passes at most one buffer of input to the node. Returns whether there may be more.
    pub(crate) fn read(&mut self, world: &mut World, buffer: &mut [u8]) -> bool {
        if !self.is_readable {
            return false;
        }
        match self.stream.read(buffer) {
            Ok(len @ 1..) => world.send(self.connection, &buffer[..len]),
            Err(error) if error.kind() == ErrorKind::WouldBlock => self.is_readable = false,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Ok(0) | Err(_) => self.is_closed = true,
        }
        self.is_readable
    }

    /// Writes the node's output to the socket. Returns whether there may be more to write at once.
    pub(crate) fn write(&mut self, world: &mut World) -> bool {
        // Further output stays in the node until the socket has accepted the previous output, so
        // that `client-output-buffer-limit` applies to a slow reader.
        if self.unsent.is_empty() {
            self.unsent = world.receive(self.connection).into();
        }
        if self.unsent.is_empty() {
            self.is_closed |= !world.is_connected(self.connection);
            return false;
        }
        match self.stream.write(&self.unsent) {
            Ok(len) => self.unsent.advance(len),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return false,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(_) => self.is_closed = true,
        }
        true
    }

    pub(crate) const fn is_closed(&self) -> bool {
        self.is_closed
    }

    pub(crate) fn close(self, world: &mut World) {
        world.disconnect(self.connection);
        // As in `Port::close`, a child process may hold a copy of the descriptor.
        let _ = self.stream.shutdown(Shutdown::Write);
    }
}
