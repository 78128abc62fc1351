//! The flag fields of a packet.

use bitflags::bitflags;

bitflags! {
    /// The flags of a node. A packet header carries the sender's flags, and a gossip entry carries
    /// the flags of another node. Unknown bits are preserved, because newer servers define more
    /// flags.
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
        /// The sender is a primary that has paused its clients for a manual failover. The
        /// replication offset in this header will therefore not grow.
        const PAUSED = 1;
        /// Set in the vote request of a manual failover. Voters then vote for the replica even
        /// though its primary is not flagged FAIL.
        const FORCE_ACK = 2;
        /// The sender supports heartbeat extensions, and the header's extension count is valid.
        const EXT_DATA = 4;
        /// The sender supports an unsharded database 0. Only Shoal sets this bit.
        const UNSHARDED_DATABASE_ZERO = 32;
        /// The sender supports unsharded databases. Only Shoal sets this bit.
        const UNSHARDED_DATABASES = 64;
        /// The sender can decode a record with read leases. Only Shoal sets this bit, which is here
        /// because [`Capabilities`] has none left.
        const READ_LEASES = 128;
        /// Bits defined by newer servers.
        const _ = !0;
    }
}

bitflags! {
    /// The Shoal-specific capabilities of the sender. Redis and Valkey leave this header byte zero
    /// and never read it, so it is safe to send to any peer.
    ///
    /// All eight bits are in use. Announce a further capability in a new heartbeat
    /// [`Extension`](super::Extension), sent only to peers with [`Self::VOTERS`]. Those releases
    /// ignore an extension of an unknown type, and a heartbeat without the extension shows that its
    /// sender lacks the capability. A node sends such extensions only once it knows the receiver,
    /// so check that capability when it is used, and not during the handshake.
    #[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
    pub struct Capabilities: u8 {
        /// Supports the [`Roster`](super::Roster) extension.
        const ROSTER = 1;
        /// The sender supports packet MACs that also cover the receiver's node ID. The bit is set
        /// only while `cluster-auth` is enabled.
        const RECEIVER_ID_IN_MAC = 2;
        // Keep this deprecated alias here instead of in compat.rs, so that the generated
        // `from_name` still accepts the old name.
        #[doc(hidden)]
        #[deprecated = "renamed to `RECEIVER_ID_IN_MAC`"]
        const NAMED_SEALS = 2;
        /// The sender supports all [`Extension`](super::Extension)s, not just the hostname.
        ///
        /// Only Shoal sets this bit. For a Redis or Valkey node, either of these shows full
        /// support:
        ///
        /// - The node sends an extension other than the hostname.
        /// - The node sets EXT_DATA in a packet that has no extensions.
        const EXTENSIONS = 4;
        /// The sender supports voter mode, including [`Body::Record`](super::Body::Record) and the
        /// extensions for the record's status and the replica priority.
        const VOTERS = 8;
        /// The sender is an arbiter: a member that takes no slots and replicates no primary.
        const ARBITER = 16;
        /// The sender supports synchronous replication, and so can decode a record that uses it.
        const SYNC_REPLICATION = 32;
        /// The sender serves Sentinel clients, and so needs the
        /// [`SentinelStatus`](super::SentinelStatus) of other nodes.
        const SENTINEL = 64;
        /// The sender can decode a record with registers.
        const REGISTERS = 128;
    }
}
