//! The addresses, role and health of a node, as reported to clients.

use alloc::string::String;

use crate::ids::NodeId;
use crate::table::NodeIndex;

/// The role of a node in its shard.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Role {
    /// A node that can own slots and accepts writes (`master` on the wire).
    Primary,
    /// A node that replicates a primary (`slave` or `replica` on the wire).
    Replica,
}

/// The kind of host that is advertised to clients (`cluster-preferred-endpoint-type`).
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub enum EndpointType {
    /// The IP address.
    #[default]
    Ip,
    /// The announced host name, or `?` for a node that has none.
    Hostname,
    /// An empty host, so that the client reuses the host that it is connected to.
    Unknown,
}

/// The policy for authenticating cluster bus packets (`cluster-auth`). An authenticated packet
/// carries a message authentication code (MAC) computed from a shared secret.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub enum ClusterAuth {
    /// Cluster bus packets are not authenticated: message authentication codes (MACs) are neither
    /// sent nor verified.
    #[default]
    Off,
    /// Outgoing cluster bus packets carry a message authentication code (MAC), but incoming packets
    /// without one are still accepted.
    Prefer,
    /// Outgoing cluster bus packets carry a message authentication code (MAC), and incoming packets
    /// without one are rejected.
    Require,
}

/// The client-visible description of a node.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ViewNode {
    /// The node ID.
    pub id: NodeId,
    /// The IP address, or an empty string if it is unknown.
    pub ip: String,
    /// The port for plaintext connections, or 0 if there is none.
    pub port: u16,
    /// The port for TLS connections, or 0 if there is none.
    pub tls_port: u16,
    /// The port of the cluster bus.
    pub bus_port: u16,
    /// The announced host name, or an empty string if there is none.
    pub hostname: String,
    /// The role of the node in its shard.
    pub role: Role,
    /// The index of the node's primary, if the node is a replica and its primary is known.
    pub primary: Option<NodeIndex>,
    /// Whether the node is flagged FAIL, because a majority of the slot-owning primaries reported
    /// it as unreachable.
    pub failing: bool,
    /// Whether the local node cannot reach the node, without confirmation by a majority (PFAIL).
    pub suspected: bool,
}

impl ViewNode {
    /// Creates a healthy primary with the default bus port, and no TLS port or host name.
    #[must_use]
    pub fn new(id: NodeId, ip: impl Into<String>, port: u16) -> Self {
        Self {
            id,
            ip: ip.into(),
            port,
            tls_port: 0,
            bus_port: port.saturating_add(10_000),
            hostname: String::new(),
            role: Role::Primary,
            primary: None,
            failing: false,
            suspected: false,
        }
    }

    /// Returns the TLS or plaintext port, as `tls` selects, or the other one if that port is unset.
    #[must_use]
    pub const fn client_port(&self, tls: bool) -> u16 {
        let (wanted, other) = if tls {
            (self.tls_port, self.port)
        } else {
            (self.port, self.tls_port)
        };
        if wanted == 0 { other } else { wanted }
    }

    /// Returns whether this node has a known client port, so that clients can be redirected to it.
    /// This is `false` for a node flagged `noaddr`.
    #[must_use]
    pub const fn has_address(&self) -> bool {
        self.port != 0 || self.tls_port != 0
    }

    /// Returns the host to use in redirections to this node.
    #[must_use]
    pub fn client_host(&self, endpoint: EndpointType) -> &str {
        match endpoint {
            EndpointType::Ip => &self.ip,
            EndpointType::Hostname if self.hostname.is_empty() => "?",
            EndpointType::Hostname => &self.hostname,
            EndpointType::Unknown => "",
        }
    }
}
