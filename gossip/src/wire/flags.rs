//! The flag fields of a packet.

use bitflags::bitflags;

bitflags! {
    /// The flags of a node, in its own header or in a gossip entry. Unknown bits are preserved,
    /// because newer servers define more.
    #[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
    pub struct NodeFlags: u16 {
        /// A primary (`master`).
        const PRIMARY = 1;
        /// A replica (`slave`).
        const REPLICA = 2;
        /// Suspected to be failing by the sender (`fail?`).
        const PFAIL = 4;
        /// Failed, by agreement of a majority (`fail`).
        const FAIL = 8;
        /// The sender itself (`myself`).
        const MYSELF = 16;
        /// In handshake, so the real ID is not known yet (`handshake`).
        const HANDSHAKE = 32;
        /// No address is known (`noaddr`).
        const NOADDR = 64;
        /// A handshake with the node must start with MEET instead of PING.
        const MEET = 128;
        /// A primary that is a valid target for replica migration.
        const MIGRATE_TO = 256;
        /// A replica that never starts an automatic election (`nofailover`).
        const NOFAILOVER = 512;
        /// Supports extensions. Set only in gossip entries, never in the sender's own header.
        const EXTENSIONS = 1024;
        /// Supports Valkey's light header, a 16-byte header for Pub/Sub messages.
        const LIGHT_HEADER = 2048;
        /// Bits defined by newer servers.
        const _ = !0;
    }
}

impl NodeFlags {
    /// The flags that have a textual name, in output order.
    const NAMES: [(Self, &'static str); 8] = [
        (Self::MYSELF, "myself"),
        (Self::PRIMARY, "master"),
        (Self::REPLICA, "slave"),
        (Self::PFAIL, "fail?"),
        (Self::FAIL, "fail"),
        (Self::HANDSHAKE, "handshake"),
        (Self::NOADDR, "noaddr"),
        (Self::NOFAILOVER, "nofailover"),
    ];

    /// Returns the names of the set flags, in the order used by `CLUSTER NODES` and nodes.conf.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        Self::NAMES
            .into_iter()
            .filter(move |(flag, _)| self.contains(*flag))
            .map(|(_, name)| name)
    }

    /// Parses a flag name. Also accepts `primary` and `replica`, which newer servers write.
    #[must_use]
    pub fn from_text(name: &str) -> Option<Self> {
        match name {
            "primary" => Some(Self::PRIMARY),
            "replica" => Some(Self::REPLICA),
            "noflags" => Some(Self::empty()),
            _ => Self::NAMES
                .into_iter()
                .find(|(_, known)| *known == name)
                .map(|(flag, _)| flag),
        }
    }
}

bitflags! {
    /// The message flags in a packet header (`mflags`).
    #[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
    pub struct MessageFlags: u8 {
        /// The sender is a primary paused for a manual failover; its offset is final.
        const PAUSED = 1;
        /// Requests a vote even though the primary is up, for a manual failover.
        const FORCE_ACK = 2;
        /// The extension count is valid, and the sender supports extensions.
        const EXT_DATA = 4;
        /// Bits defined by newer servers.
        const _ = !0;
    }
}

bitflags! {
    /// The Shoal-specific capabilities of the sender. Redis and Valkey leave this header byte zero
    /// and never read it, so it is safe to send to any peer.
    #[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
    pub struct Capabilities: u8 {
        /// Supports the [`Roster`](super::Roster) extension.
        const ROSTER = 1;
        /// Supports packet MACs that include the receiver's node ID. Set only while `cluster-auth`
        /// is enabled.
        const RECEIVER_ID_IN_MAC = 2;
        // Keep this deprecated alias here instead of in compat.rs, so that the generated
        // `from_name` still accepts the old name.
        #[doc(hidden)]
        #[deprecated = "renamed to `RECEIVER_ID_IN_MAC`"]
        const NAMED_SEALS = 2;
        /// The sender supports all [`Extension`](super::Extension)s, not just the hostname.
        ///
        /// Only Shoal sets this bit. A Redis or Valkey node is known to have the same support once
        /// it sends an extension other than the hostname, or sets EXT_DATA in a packet without
        /// extensions.
        const EXTENSIONS = 4;
        /// Bits defined by later Shoal versions.
        const _ = !0;
    }
}
