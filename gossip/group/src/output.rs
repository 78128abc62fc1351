//! The actions that a driver performs.

use core::net::SocketAddr;

use bytes::Bytes;
use shoal_gossip::LinkId;

use crate::event::Event;

/// An action for the driver, which must perform the actions in order. The enum is exhaustive
/// because a driver must handle every variant.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Output {
    /// Replace the saved state atomically, and sync it to disk before any later action. If that
    /// fails, drop the [`Group`](crate::Group).
    Save(Bytes),
    /// Open a TCP connection. Then call [`handle_connected`](crate::Group::handle_connected) or,
    /// after a failure, [`handle_closed`](crate::Group::handle_closed).
    Connect {
        /// The ID of the new connection.
        link: LinkId,
        /// The address to connect to.
        address: SocketAddr,
    },
    /// Write to a connection. A driver whose send buffer is full may close the connection instead,
    /// and call [`handle_closed`](crate::Group::handle_closed).
    Send {
        /// The connection.
        link: LinkId,
        /// The bytes to write.
        bytes: Bytes,
    },
    /// Close a connection, or stop opening it.
    Close {
        /// The connection.
        link: LinkId,
    },
    /// Pass an event to the service.
    Event(Event),
}
