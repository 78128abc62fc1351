//! Packet counters by type, for `CLUSTER INFO`. `CLUSTER RESET` does not clear them.

/// The number of counted packet types, which are numbered 0 to 10.
pub const PACKET_TYPES: usize = 11;

/// The names of the packet types in the statistics, by type number.
pub const PACKET_NAMES: [&str; PACKET_TYPES] = [
    "ping",
    "pong",
    "meet",
    "fail",
    "publish",
    "auth-req",
    "auth-ack",
    "update",
    "mfstart",
    "module",
    "publishshard",
];

/// Cluster bus counters since startup or [`Gossip::reset_stats`](crate::Gossip::reset_stats).
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Stats {
    /// Packets sent, by type number.
    pub sent: [u64; PACKET_TYPES],
    /// Packets received, by type number, including malformed ones.
    pub received: [u64; PACKET_TYPES],
    /// Connections closed because their output queue exceeded `cluster-link-sendbuf-limit`.
    pub links_over_limit: u64,
}

impl Stats {
    /// Returns the total number of packets sent.
    #[must_use]
    pub fn total_sent(&self) -> u64 {
        self.sent.iter().sum()
    }

    /// Returns the total number of packets received.
    #[must_use]
    pub fn total_received(&self) -> u64 {
        self.received.iter().sum()
    }

    pub(crate) fn count_sent(&mut self, kind: u16) {
        count(&mut self.sent, kind);
    }

    pub(crate) fn count_received(&mut self, kind: u16) {
        count(&mut self.received, kind);
    }
}

/// Increments the counter for the packet type `kind`, unless the type is unknown. The top bit,
/// which marks Valkey's light header, is ignored.
fn count(counters: &mut [u64; PACKET_TYPES], kind: u16) {
    if let Some(counter) = counters.get_mut(usize::from(kind & 0x7fff)) {
        *counter += 1;
    }
}
