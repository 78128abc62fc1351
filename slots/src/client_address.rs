//! The address that clients use for a node, where it differs from the one that other nodes use.

use alloc::string::String;

use crate::node::ViewNode;

/// The address of a node in redirections, which replaces the IP address and the client ports of its
/// [`ViewNode`] (the `cluster-announce-client-*` options).
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct ClientAddress {
    /// The IP address for clients that are not connected over IPv6.
    pub ip_over_ipv4: String,
    /// The IP address for clients that are connected over IPv6.
    pub ip_over_ipv6: String,
    /// The port for plaintext connections, or 0 if there is none.
    pub port: u16,
    /// The port for TLS connections, or 0 if there is none.
    pub tls_port: u16,
}

impl ClientAddress {
    /// Returns a copy of `node` with this address. `ipv6` is whether the client uses IPv6.
    #[must_use]
    pub fn applied_to(&self, node: &ViewNode, ipv6: bool) -> ViewNode {
        let ip = if ipv6 {
            &self.ip_over_ipv6
        } else {
            &self.ip_over_ipv4
        };
        ViewNode {
            ip: ip.clone(),
            port: self.port,
            tls_port: self.tls_port,
            ..node.clone()
        }
    }
}
