//! The values that a node announces only for the use of clients, and the heartbeat extensions that
//! carry them.
//!
//! Valkey defines these extensions. They are exchanged only with Valkey and Shoal nodes, because
//! Redis logs a warning for each unknown extension, and Redis 8 reads type 4 as a secret.

use alloc::string::String;
use alloc::vec::Vec;

use crate::nodes_conf::is_portable_aux_value;
use crate::peer::{Peer, is_same_name};
use crate::wire::{Capabilities, Dialect, Extension, Header, Name, NodeFlags};

/// The values that a node announces so that the other nodes can report them to clients. Nodes never
/// use these values themselves. By default, no value is set.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct ClientInfo {
    /// `availability-zone`; empty for none.
    pub availability_zone: String,
}

impl ClientInfo {
    /// Returns whether no value is set.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.availability_zone.is_empty()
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
        info
    }

    /// Returns the values that are stored for `peer`.
    pub(crate) fn of(peer: &Peer) -> Self {
        Self {
            availability_zone: peer.availability_zone.clone(),
        }
    }

    /// Returns whether exactly these values are stored for `peer`.
    pub(crate) fn is_stored_in(&self, peer: &Peer) -> bool {
        is_same_name(&self.availability_zone, &peer.availability_zone)
    }

    pub(crate) fn store_in(self, peer: &mut Peer) {
        peer.availability_zone = self.availability_zone;
    }

    /// Reads the values from a heartbeat. If its sender supports these extensions, also reads those
    /// that the configured dialect lacks.
    pub(crate) fn from_heartbeat(header: &Header, extensions: &[Extension]) -> Self {
        let mut info = Self::default();
        let is_supported = is_supported_by_sender(header);
        for extension in extensions {
            let parsed = is_supported.then(|| extension.parse_unknown_as(Dialect::Valkey9));
            if let Extension::AvailabilityZone(zone) =
                parsed.flatten().as_ref().unwrap_or(extension)
            {
                info.availability_zone = zone.as_str().into();
            }
        }
        info
    }

    /// Appends an extension for each value that is set, in the same order as Valkey.
    pub(crate) fn add_extensions(&self, list: &mut Vec<Extension>) {
        let name = |text: &str| Name::human(text).filter(|_| !text.is_empty());
        list.extend(name(&self.availability_zone).map(Extension::AvailabilityZone));
    }
}

/// Returns whether the sender of `header` numbers its extensions as Valkey does. Only Shoal sets
/// capabilities, and only Valkey 8 and later set the light header flag.
pub(crate) fn is_supported_by_sender(header: &Header) -> bool {
    let shoal = Capabilities::ROSTER | Capabilities::EXTENSIONS;
    header.abilities.intersects(shoal) || header.flags.contains(NodeFlags::LIGHT_HEADER)
}
