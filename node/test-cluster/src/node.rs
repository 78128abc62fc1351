//! The public identifier of a node.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};

use shoal_sim::HostId;
use shoal_slots::NodeId;

/// One node of a [`TestCluster`](crate::TestCluster).
///
/// A node keeps its address across restarts and role changes.
#[derive(Clone, Copy, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Node {
    pub(crate) host: HostId,
    pub(crate) port: u16,
    pub(crate) sentinel_port: Option<u16>,
    pub(crate) id: Option<NodeId>,
}

impl Node {
    /// Returns the address at which the node serves clients.
    #[must_use]
    pub fn address(self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port).into()
    }

    /// Returns the node's address in the form `redis://127.0.0.1:port`.
    #[must_use]
    pub fn url(self) -> String {
        format!("redis://{}", self.address())
    }

    /// Returns the address of the node's Sentinel port, or `None` without
    /// [`Builder::sentinel`](crate::Builder::sentinel).
    #[must_use]
    pub fn sentinel_address(self) -> Option<SocketAddr> {
        Some((Ipv4Addr::LOCALHOST, self.sentinel_port?).into())
    }

    /// Returns the node ID, as `CLUSTER MYID` does, or `None` for a standalone server.
    ///
    /// The ID is also available while the node is down. After `CLUSTER RESET HARD`, this method
    /// still returns the first ID.
    #[must_use]
    pub fn id(self) -> Option<String> {
        self.id.map(|id| id.to_string())
    }

    pub(crate) const fn is_standalone(self) -> bool {
        self.id.is_none()
    }

    /// Returns the node's position in [`TestCluster::nodes`](crate::TestCluster::nodes).
    #[must_use]
    pub const fn index(self) -> usize {
        self.host.0 as usize
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} ({})", self.index(), self.address())
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
