//! The work that a manager hands to its driver.

use core::net::SocketAddr;

use bytes::Bytes;
use shoal_core::LogLevel;
use shoal_core::management::FromManager;

/// Identifies a connection, a request or a save. A manager never reuses an ID.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Id(pub(crate) u64);

/// An action that a [`Manager`](crate::Manager) requests from its driver.
#[non_exhaustive]
pub enum Output {
    /// Pass this message to [`DataPlane::handle_manager`](shoal_core::DataPlane::handle_manager).
    Node(FromManager),
    /// Open a connection, and report its events to [`Manager::handle_link`](crate::Manager::handle_link).
    Connect {
        /// The ID of the connection.
        link: Id,
        /// The client port of another node, which uses TLS if `tls-cluster` is set. `None` stands
        /// for [`DataPlane::connect_manager`](shoal_core::DataPlane::connect_manager).
        peer: Option<SocketAddr>,
    },
    /// Write these bytes to a connection.
    Write(Id, Bytes),
    /// Close a connection or cancel the attempt, and report nothing more about it.
    Close(Id),
    /// Resolve this host name, and call [`Manager::handle_lookup`](crate::Manager::handle_lookup).
    LookUp(Id, String),
    /// Replace a file atomically and durably, with access for its owner only. Then call
    /// [`Manager::handle_saved`](crate::Manager::handle_saved). Saves must complete in order.
    Save {
        /// The ID of the save.
        id: Id,
        /// The path, which is resolved like that of nodes.conf.
        path: String,
        /// The new content.
        content: Bytes,
    },
    /// Write a line to the server log.
    Log(LogLevel, String),
    /// Rename a file or a directory durably, and call
    /// [`Manager::handle_saved`](crate::Manager::handle_saved). Succeed if `from` does not exist,
    /// and otherwise fail if `to` does. Only a [repair](crate::Manager::repair) requests this.
    Rename {
        /// The ID of the rename.
        id: Id,
        /// The old path, which is resolved like that of nodes.conf.
        from: String,
        /// The new path.
        to: String,
    },
    /// Drop the manager of [`Manager::repair`](crate::Manager::repair), and start the node again.
    Repaired,
}

impl core::fmt::Debug for Output {
    /// Omits the bytes, which can contain a password.
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Node(message) => write!(f, "Node({message:?})"),
            Self::Connect { link, peer } => write!(f, "Connect({link:?}, {peer:?})"),
            Self::Write(link, bytes) => write!(f, "Write({link:?}, {} bytes)", bytes.len()),
            Self::Close(link) => write!(f, "Close({link:?})"),
            Self::LookUp(id, host) => write!(f, "LookUp({id:?}, {host:?})"),
            Self::Save { id, path, .. } => write!(f, "Save({id:?}, {path:?})"),
            Self::Rename { id, from, to } => write!(f, "Rename({id:?}, {from:?}, {to:?})"),
            Self::Repaired => f.write_str("Repaired"),
            Self::Log(level, text) => write!(f, "Log({level:?}, {text:?})"),
        }
    }
}

/// The queue of outputs, and the source of IDs.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    queue: std::collections::VecDeque<Output>,
    last_id: u64,
}

impl Outbox {
    pub(crate) const fn new_id(&mut self) -> Id {
        self.last_id += 1;
        Id(self.last_id)
    }

    pub(crate) fn push(&mut self, output: Output) {
        self.queue.push_back(output);
    }

    pub(crate) fn pop(&mut self) -> Option<Output> {
        self.queue.pop_front()
    }
}
