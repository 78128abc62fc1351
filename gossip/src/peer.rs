//! An entry of the node table: the state of one node, which may be the local node.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use shoal_slots::{ClientAddress, Epoch, Instant, NodeId, ReplOffset, Role, ShardId};

use crate::dns_discovery::LookupSchedule;
use crate::event::LinkId;
use crate::redial::{Redial, Refusals};
use crate::wire::{NodeFlags, SentinelStatus};

/// The network address of a node.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Address {
    /// The IP address as text; empty while unknown.
    pub ip: String,
    /// The main client port: the TLS port in a TLS cluster, otherwise the plaintext port.
    pub port: u16,
    /// The secondary client port: plaintext in a TLS cluster, otherwise TLS; 0 if none.
    pub other_port: u16,
    /// The cluster bus port.
    pub bus_port: u16,
}

impl Address {
    pub(crate) fn is_dialable(&self) -> bool {
        !self.ip.is_empty() && self.bus_port != 0
    }
}

/// The failure state of a node. PFAIL and FAIL are mutually exclusive.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Liveness {
    /// The node is neither PFAIL nor FAIL.
    #[default]
    Alive,
    /// PFAIL: the local node cannot reach the node, but no majority has confirmed the failure.
    Suspected,
    /// FAIL: a majority of the voters reported the node as unreachable.
    Failed {
        /// When the FAIL flag was set. `None` if the node was already FAIL when it was discovered
        /// through gossip.
        since: Option<Instant>,
    },
}

/// An entry of the node table. Other crates only ever get shared references to it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Peer {
    /// The node ID; a random placeholder during a handshake.
    pub id: NodeId,
    /// The address; an empty IP and port 0 while `noaddr` is set.
    pub address: Address,
    /// The announced hostname; empty if none.
    pub hostname: String,
    /// The announced human-readable name; empty if none.
    pub human_name: String,
    /// The IPv4 address that clients should use instead of `address` (Valkey 8); empty if none.
    pub client_ipv4: String,
    /// The IPv6 address that clients should use instead of `address` (Valkey 8); empty if none.
    pub client_ipv6: String,
    /// The plaintext port that clients should use instead of `address` (Valkey 9); 0 if none.
    pub client_port: u16,
    /// The TLS port that clients should use instead of `address` (Valkey 9); 0 if none.
    pub client_tls_port: u16,
    /// The announced availability zone (Valkey 9); empty if none.
    pub availability_zone: String,
    /// The shard ID; a locally generated placeholder until the real one is received.
    pub shard: ShardId,
    /// Whether `shard` is the real shard ID instead of a placeholder. The real ID comes from the
    /// node itself, one of its replicas, or nodes.conf.
    pub(crate) shard_announced: bool,
    /// Whether the node is a primary or a replica.
    pub role: Role,
    /// The node's primary, if the node is a replica and the primary is known.
    pub primary: Option<NodeId>,
    /// The node's replicas, in the order of their discovery.
    pub replicas: Vec<NodeId>,
    /// The node's own configEpoch. `CLUSTER NODES` shows the primary's epoch for a replica.
    pub config_epoch: Epoch,
    /// The failure state: alive, PFAIL or FAIL.
    pub liveness: Liveness,
    /// Whether a handshake is in progress, so that the real ID is not known yet.
    pub handshake: bool,
    /// Whether to send this peer MEET instead of PING. `CLUSTER MEET` sets the flag. It is cleared
    /// once the peer has connected back.
    pub send_meet: bool,
    /// The inbound link that this peer opened in response to a MEET. Cleared once a heartbeat shows
    /// that the peer has completed its own handshake.
    pub(crate) unconfirmed_link: Option<LinkId>,
    /// Whether this handshake only checks if a known member has moved to an address found through
    /// DNS. Such a handshake never adds a new node.
    pub(crate) is_probe: bool,
    /// NOADDR: the address turned out to be wrong, so no connection is attempted.
    pub noaddr: bool,
    /// When the node was last flagged NOADDR. Initially, the time at which the node was added to
    /// the table.
    pub(crate) address_lost_at: Instant,
    /// The time of the last [`Gossip::confirm`](crate::Gossip::confirm) for the node.
    pub confirmed_at: Option<Instant>,
    /// Whether the node is a primary that is a valid target for replica migration.
    pub migrate_to: bool,
    /// Whether the node has `cluster-replica-no-failover` set, and so starts no automatic election.
    pub nofailover: bool,
    /// Whether the node's last packet announced support for voter mode.
    pub supports_voters: bool,
    /// Whether the node's last packet announced support for synchronous replication.
    pub supports_sync_replication: bool,
    /// Whether the node's last packet announced support for registers in the cluster record.
    pub supports_registers: bool,
    /// Whether the node can decode a record with read leases.
    pub supports_read_leases: bool,
    /// Whether the node's last packet announced that it is an arbiter.
    pub arbiter: bool,
    /// The announced `cluster-replica-priority`; 0 if none.
    pub replica_priority: u32,
    /// The node's last announced state for Sentinel clients, if both it and this node serve them.
    pub sentinel: Option<Box<SentinelStatus>>,
    /// Whether the node's last packet asked for this node's [`SentinelStatus`].
    pub(crate) accepts_sentinel: bool,
    /// Whether the node has sent packets with the EXT_DATA flag.
    pub extensions_supported: bool,
    /// Whether the node supports light messages (Valkey 8).
    pub light_supported: bool,
    /// Whether the node supports extensions other than the hostname.
    pub(crate) accepts_all_extensions: bool,
    /// Whether the node supports the extensions that carry a [`ClientInfo`](crate::ClientInfo).
    pub(crate) accepts_client_info: bool,
    /// Whether the node supports the [`Roster`](crate::wire::Roster) extension, which carries the
    /// last-seen times of all nodes.
    pub(crate) supports_rosters: bool,
    /// When the node was added to the table.
    pub created: Instant,
    /// When the local node last saw this peer raise its configEpoch or become a primary. For one
    /// node timeout afterwards, packets that the peer sent before that change are treated as
    /// outdated.
    pub(crate) epoch_raised_at: Option<Instant>,
    /// When a `CLUSTER MEET` handshake with the node completed. `None` if the node was learned only
    /// from gossip or nodes.conf.
    pub(crate) met: Option<Instant>,
    /// When the pending ping was sent; `None` if no ping is pending.
    pub ping_sent: Option<Instant>,
    /// When the last pong was received, directly or according to gossip.
    pub pong_received: Option<Instant>,
    /// When the last packet of any type was received.
    pub data_received: Option<Instant>,
    pub(crate) refusals: Refusals,
    /// The reconnect backoff.
    pub(crate) redial: Redial,
    /// The DNS lookup schedule while the node is unreachable.
    pub(crate) lookups: Option<LookupSchedule>,
    /// The node whose address must be sent to this peer, because the peer requested it or has an
    /// outdated one. The next heartbeat to this peer includes the address in a gossip entry.
    pub(crate) address_hint: Option<NodeId>,
    /// The replication offset that the node last announced.
    pub repl_offset: ReplOffset,
    /// When `repl_offset` was received.
    pub repl_offset_at: Option<Instant>,
    /// The failure reports about the node: each reporter and the time of its latest report.
    pub reports: BTreeMap<NodeId, Instant>,
    /// The connection opened by the local node.
    pub outbound: Option<LinkId>,
    /// The connection opened by the peer.
    pub inbound: Option<LinkId>,
}

impl Peer {
    pub(crate) fn new(id: NodeId, shard: ShardId, now: Instant) -> Self {
        Self {
            id,
            address: Address::default(),
            hostname: String::new(),
            human_name: String::new(),
            client_ipv4: String::new(),
            client_ipv6: String::new(),
            client_port: 0,
            client_tls_port: 0,
            availability_zone: String::new(),
            shard,
            shard_announced: false,
            role: Role::Primary,
            primary: None,
            replicas: Vec::new(),
            config_epoch: Epoch(0),
            liveness: Liveness::Alive,
            handshake: false,
            send_meet: false,
            unconfirmed_link: None,
            is_probe: false,
            noaddr: false,
            address_lost_at: now,
            confirmed_at: None,
            migrate_to: false,
            nofailover: false,
            supports_voters: false,
            supports_sync_replication: false,
            supports_registers: false,
            supports_read_leases: false,
            arbiter: false,
            replica_priority: 0,
            sentinel: None,
            accepts_sentinel: false,
            extensions_supported: false,
            light_supported: false,
            accepts_all_extensions: false,
            accepts_client_info: false,
            supports_rosters: false,
            created: now,
            epoch_raised_at: None,
            ping_sent: None,
            pong_received: None,
            met: None,
            data_received: None,
            refusals: Refusals::default(),
            redial: Redial::default(),
            lookups: None,
            address_hint: None,
            repl_offset: ReplOffset(0),
            repl_offset_at: None,
            reports: BTreeMap::new(),
            outbound: None,
            inbound: None,
        }
    }

    /// Returns whether the node is a primary.
    #[must_use]
    pub fn is_primary(&self) -> bool {
        self.role == Role::Primary
    }

    /// Returns whether the node is a replica.
    #[must_use]
    pub fn is_replica(&self) -> bool {
        self.role == Role::Replica
    }

    /// Returns whether the node is flagged FAIL.
    #[must_use]
    pub const fn is_failed(&self) -> bool {
        matches!(self.liveness, Liveness::Failed { .. })
    }

    /// Returns whether the node is flagged PFAIL.
    #[must_use]
    pub const fn is_suspected(&self) -> bool {
        matches!(self.liveness, Liveness::Suspected)
    }

    /// Returns whether the node is flagged neither FAIL nor PFAIL.
    #[must_use]
    pub const fn is_alive(&self) -> bool {
        matches!(self.liveness, Liveness::Alive)
    }

    /// Returns the plaintext client port, or 0 if there is none.
    #[must_use]
    pub const fn plain_port(&self, tls_cluster: bool) -> u16 {
        if tls_cluster {
            self.address.other_port
        } else {
            self.address.port
        }
    }

    /// Returns the TLS client port, or 0 if there is none.
    #[must_use]
    pub const fn tls_port(&self, tls_cluster: bool) -> u16 {
        if tls_cluster {
            self.address.port
        } else {
            self.address.other_port
        }
    }

    /// Returns the IP address to report to a client: the announced client address of the client's
    /// address family, or else the node's own address. `ipv6` is `true` for an IPv6 client.
    #[must_use]
    pub fn ip_for_client(&self, ipv6: bool) -> &str {
        let announced = if ipv6 {
            &self.client_ipv6
        } else {
            &self.client_ipv4
        };
        if announced.is_empty() || self.noaddr {
            &self.address.ip
        } else {
            announced
        }
    }

    /// Returns the plaintext port to report to clients, or 0 if the node has no plaintext port.
    #[must_use]
    pub const fn plain_port_for_client(&self, tls_cluster: bool) -> u16 {
        port_for_client(self.plain_port(tls_cluster), self.client_port)
    }

    /// Returns the TLS port to report to clients, or 0 if the node has no TLS port.
    #[must_use]
    pub const fn tls_port_for_client(&self, tls_cluster: bool) -> u16 {
        port_for_client(self.tls_port(tls_cluster), self.client_tls_port)
    }

    /// Returns the address for redirections, or `None` if the node announces no client address.
    pub(crate) fn client_address(&self, tls_cluster: bool) -> Option<ClientAddress> {
        let has_ip = !self.client_ipv4.is_empty() || !self.client_ipv6.is_empty();
        (has_ip || self.client_port != 0 || self.client_tls_port != 0).then(|| {
            let mut address = ClientAddress::default();
            address.ip_over_ipv4 = self.ip_for_client(false).into();
            address.ip_over_ipv6 = self.ip_for_client(true).into();
            address.port = self.plain_port_for_client(tls_cluster);
            address.tls_port = self.tls_port_for_client(tls_cluster);
            address
        })
    }

    /// Returns the node's flags for gossip entries and nodes.conf. Never includes MYSELF.
    #[must_use]
    pub fn flags(&self) -> NodeFlags {
        let mut flags = match self.role {
            Role::Primary => NodeFlags::PRIMARY,
            Role::Replica => NodeFlags::REPLICA,
        };
        if self.handshake {
            // The role is unknown until the handshake completes.
            flags = NodeFlags::HANDSHAKE;
        }
        flags.set(NodeFlags::PFAIL, self.is_suspected());
        flags.set(NodeFlags::FAIL, self.is_failed());
        flags.set(NodeFlags::NOADDR, self.noaddr);
        flags.set(NodeFlags::MEET, self.send_meet && self.handshake);
        flags.set(NodeFlags::MIGRATE_TO, self.migrate_to);
        flags.set(NodeFlags::NOFAILOVER, self.nofailover);
        flags.set(NodeFlags::EXTENSIONS, self.extensions_supported);
        flags.set(NodeFlags::LIGHT_HEADER, self.light_supported);
        flags
    }

    /// Returns how long the node has been unresponsive: the time since the pending ping was sent,
    /// or since the last packet arrived if that is later. Returns `None` if no ping is pending.
    pub(crate) fn silence(&self, now: Instant) -> Option<Duration> {
        let ping = now.since(self.ping_sent?);
        let data = self.data_received.map_or(Duration::MAX, |at| now.since(at));
        Some(ping.min(data))
    }

    /// Returns whether the node's process appears to have exited: for `timeout`, connections were
    /// refused and no packet arrived.
    pub(crate) fn has_exited(&self, now: Instant, timeout: Duration) -> bool {
        // Also require that no packet has arrived. A node that refuses connections but still sends
        // packets is running, and has only stopped listening.
        let received = self.data_received;
        received.is_none_or(|at| now.since(at) >= timeout)
            && self.refusals.persisted_for(now, timeout)
    }

    pub(crate) fn shard_primary(&self) -> NodeId {
        self.primary.unwrap_or(self.id)
    }

    /// Returns the node's connections, outbound first.
    pub(crate) fn links(&self) -> impl Iterator<Item = LinkId> + use<> {
        [self.outbound, self.inbound].into_iter().flatten()
    }

    pub(crate) fn has_address(&self) -> bool {
        !self.noaddr && self.address.is_dialable()
    }

    pub(crate) fn lose_address(&mut self, now: Instant) {
        self.noaddr = true;
        self.address_lost_at = now;
        self.address = Address::default();
    }
}

/// Returns the `announced` client port if it is set and the node has an `own` port of that kind.
const fn port_for_client(own: u16, announced: u16) -> u16 {
    if own == 0 || announced == 0 {
        own
    } else {
        announced
    }
}

/// Compares two strings byte by byte, to avoid the `memcmp` call of `==`. Most names are empty, and
/// an empty `String` has a dangling pointer. The C library's AVX-512 `memcmp` issues a masked load
/// from that pointer, which is very slow.
pub(crate) fn is_same_name(one: &str, other: &str) -> bool {
    one.len() == other.len() && one.bytes().eq(other.bytes())
}
