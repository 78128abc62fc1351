//! The values that a node announces only for the use of clients, and the heartbeat extensions that
//! carry them.
//!
//! Valkey defines these extensions. They are exchanged only with Valkey and Shoal nodes, because
//! Redis logs a warning for each unknown extension, and Redis 8 reads type 4 as a secret.

use alloc::string::String;
use alloc::vec::Vec;
use core::net::{Ipv4Addr, Ipv6Addr};

use crate::nodes_conf::is_portable_aux_value;
use crate::peer::{Peer, is_same_name};
use crate::wire::{Capabilities, Dialect, Extension, Header, Name, NodeFlags};

/// The values that a node announces so that the other nodes can report them to clients. Nodes never
/// use these values themselves. By default, no value is set.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct ClientInfo {
    /// `availability-zone` in the form of [`raw_text`](crate::raw_text); empty for none.
    pub availability_zone: String,
    /// `cluster-announce-client-ipv4`, for clients that connect over IPv4; empty for none.
    pub ipv4: String,
    /// `cluster-announce-client-ipv6`, for clients that connect over IPv6; empty for none.
    pub ipv6: String,
    /// `cluster-announce-client-port`; 0 for none.
    pub port: u16,
    /// `cluster-announce-client-tls-port`; 0 for none.
    pub tls_port: u16,
}

impl ClientInfo {
    /// Returns whether no value is set.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.availability_zone.is_empty()
            && self.ipv4.is_empty()
            && self.ipv6.is_empty()
            && self.port == 0
            && self.tls_port == 0
    }

    /// Returns whether the availability zone can be announced. Valkey writes a peer's zone to
    /// nodes.conf unescaped, and then cannot restart if the zone contains a separator such as a
    /// space or a comma.
    #[must_use]
    pub fn has_valid_zone(&self) -> bool {
        let zone = &self.availability_zone;
        is_portable_aux_value(zone) && Name::human(zone).is_some()
    }

    /// Returns a copy without the values that cannot be announced.
    pub(crate) fn validated(&self) -> Self {
        let mut info = self.clone();
        if !info.has_valid_zone() {
            info.availability_zone.clear();
        }
        info.clear_invalid_ips();
        info
    }

    fn clear_invalid_ips(&mut self) {
        if !self.ipv4.is_empty() && self.ipv4.parse::<Ipv4Addr>().is_err() {
            self.ipv4.clear();
        }
        if !self.ipv6.is_empty() && self.ipv6.parse::<Ipv6Addr>().is_err() {
            self.ipv6.clear();
        }
    }

    /// Returns the values that are stored for `peer`.
    pub(crate) fn of(peer: &Peer) -> Self {
        Self {
            availability_zone: peer.availability_zone.clone(),
            ipv4: peer.client_ipv4.clone(),
            ipv6: peer.client_ipv6.clone(),
            port: peer.client_port,
            tls_port: peer.client_tls_port,
        }
    }

    /// Returns whether exactly these values are stored for `peer`.
    pub(crate) fn is_stored_in(&self, peer: &Peer) -> bool {
        is_same_name(&self.availability_zone, &peer.availability_zone)
            && is_same_name(&self.ipv4, &peer.client_ipv4)
            && is_same_name(&self.ipv6, &peer.client_ipv6)
            && (self.port, self.tls_port) == (peer.client_port, peer.client_tls_port)
    }

    pub(crate) fn store_in(self, peer: &mut Peer) {
        peer.availability_zone = self.availability_zone;
        peer.client_ipv4 = self.ipv4;
        peer.client_ipv6 = self.ipv6;
        peer.client_port = self.port;
        peer.client_tls_port = self.tls_port;
    }

    /// Reads the values from a heartbeat. The configured dialect may have parsed these extensions
    /// as unknown, so they are parsed again as Valkey 9 if the sender uses Valkey's type numbers.
    pub(crate) fn from_heartbeat(header: &Header, extensions: &[Extension]) -> Self {
        let mut info = Self::default();
        let is_supported = is_supported_by_sender(header);
        for extension in extensions {
            let parsed = is_supported.then(|| extension.parse_unknown_as(Dialect::Valkey9));
            match parsed.flatten().as_ref().unwrap_or(extension) {
                Extension::AvailabilityZone(zone) => info.availability_zone = zone.as_str().into(),
                Extension::ClientIpv4(ip) => info.ipv4 = ip.as_str().into(),
                Extension::ClientIpv6(ip) => info.ipv6 = ip.as_str().into(),
                Extension::ClientPort(port) => info.port = *port,
                Extension::ClientTlsPort(port) => info.tls_port = *port,
                _ => {}
            }
        }
        info.clear_invalid_ips();
        info
    }

    /// Appends an extension for each value that is set, in the same order as Valkey.
    pub(crate) fn add_extensions(&self, list: &mut Vec<Extension>) {
        let name = |text: &str| Name::human(text).filter(|_| !text.is_empty());
        list.extend(name(&self.ipv4).map(Extension::ClientIpv4));
        list.extend(name(&self.ipv6).map(Extension::ClientIpv6));
        list.extend((self.port != 0).then_some(Extension::ClientPort(self.port)));
        list.extend((self.tls_port != 0).then_some(Extension::ClientTlsPort(self.tls_port)));
        list.extend(name(&self.availability_zone).map(Extension::AvailabilityZone));
    }
}

/// Returns whether the sender of `header` uses Valkey's extension type numbers, as Shoal and Valkey
/// do. Shoal is recognized by its capability bits, and Valkey 8 and later by the `LIGHT_HEADER`
/// flag.
pub(crate) fn is_supported_by_sender(header: &Header) -> bool {
    let shoal = Capabilities::ROSTER | Capabilities::EXTENSIONS;
    header.abilities.intersects(shoal) || header.flags.contains(NodeFlags::LIGHT_HEADER)
}
