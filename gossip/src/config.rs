//! The configuration: redis.conf options, resource limits, and timing ([`Timing`]).

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use shoal_slots::{RouteOptions, Rules, UnresolvedAddress};

use crate::auth::Auth;
use crate::client_info::ClientInfo;
use crate::timers::Timing;
use crate::wire::{ClusterTag, Dialect};

/// The cluster bus configuration of a node. [`Config::new`] returns the Redis defaults. Any field
/// can be changed at run time ([`Gossip::config_mut`](crate::Gossip::config_mut)), and takes effect
/// with the next packet or tick.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// `cluster-node-timeout`: how long a peer may be unresponsive before it is flagged PFAIL. A
    /// lower value detects failures sooner, but causes more false positives.
    pub node_timeout: Duration,
    /// All other intervals and timeouts.
    pub timing: Timing,
    /// The protocol variant to use where Redis and Valkey differ, as in extension numbers.
    pub dialect: Dialect,
    /// The addresses and names that this node announces.
    pub announce: Announce,
    /// The values that this node announces for the use of clients. Invalid values are omitted.
    pub client_info: ClientInfo,
    /// `cluster-seeds`: hosts to resolve in order to find members whose address has changed.
    pub seeds: Vec<UnresolvedAddress>,
    /// `cluster-name`: unknown nodes with a different cluster name are refused.
    pub cluster: ClusterTag,
    /// The hash of an ID that distinguishes clusters of one name, if this node has one. Unknown
    /// nodes with another ID are refused, except with probability 2^-20. A node without an ID
    /// accepts one with an ID only under `cluster-auth require`, and then compares 20 bits of the
    /// name's hash.
    pub cluster_id: ClusterTag,
    /// `cluster-auth` and its secrets.
    pub auth: Auth,
    /// `tls-cluster`: whether the cluster bus uses TLS. If so, packet headers announce the TLS port
    /// as the main client port.
    pub tls_cluster: bool,
    /// `cluster-require-full-coverage`: whether one uncovered slot takes the whole cluster down.
    pub require_full_coverage: bool,
    /// `cluster-allow-replica-migration`: whether a primary that lost its last slot, or a spare
    /// replica, may move to another shard automatically.
    pub allow_replica_migration: bool,
    /// `cluster-replica-no-failover`: if `true`, this node never starts an automatic election.
    pub replica_no_failover: bool,
    /// The options that affect the routing of client commands. This crate does not act on them; it
    /// only passes them on through [`Cluster::view`](crate::Cluster::view).
    pub route: RouteOptions,
    /// `cluster-link-sendbuf-limit` in bytes; 0 means no limit.
    pub link_sendbuf_limit: u64,
    /// `cluster-refused-timeout`: how long a peer's port may refuse connections before the peer is
    /// flagged PFAIL. With `None`, as in Redis, only the node timeout applies.
    pub refused_timeout: Option<Duration>,
    /// `cluster-rosters`: whether heartbeats carry a [`Roster`](crate::wire::Roster), which reports
    /// when each node was last seen. A node then pings only the peers that no node has seen
    /// recently. If `false`, every node pings every peer, as in Redis.
    pub rosters: bool,
    /// Whether `CLUSTER SETSLOT MIGRATING` defers the fsync of nodes.conf, so that many slots can
    /// share one fsync. If `true`, the driver must sync the file before the slot's first key moves.
    /// If `false`, each command requests its own fsync.
    pub late_marks: bool,
    /// `cluster-arbiter`: whether this node announces that it takes no slots and replicates no
    /// primary. This crate does not enforce that.
    pub arbiter: bool,
    /// `cluster-replica-priority`: among replicas with equal offsets, the one with the lowest value
    /// is promoted.
    pub replica_priority: u32,
    /// Resource limits that apply to any input from peers.
    pub limits: Limits,
    /// Unused. The field remains only for API compatibility.
    pub rules: Rules,
}

/// The addresses and names that a node announces (the `cluster-announce-*` options).
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Announce {
    /// `cluster-announce-ip`; with `None`, peers use the source address of the connection.
    pub ip: Option<String>,
    /// The port for plain connections; 0 if there is none.
    pub port: u16,
    /// The port for TLS connections; 0 if there is none.
    pub tls_port: u16,
    /// The cluster bus port.
    pub bus_port: u16,
    /// `cluster-announce-hostname`; empty for none.
    pub hostname: String,
    /// `cluster-announce-human-nodename` in the form of [`raw_text`](crate::raw_text); empty for
    /// none.
    pub human_name: String,
}

/// Limits on the resources that peers can make this node use.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Limits {
    /// The maximum number of nodes in the table, including nodes in handshake.
    pub nodes_max: usize,
    /// The maximum number of concurrent handshakes.
    pub handshakes_max: usize,
    /// The maximum number of inbound connections.
    pub inbound_links_max: usize,
    /// The maximum number of FORGOTTEN_NODE extensions sent in one packet.
    pub forgotten_notes_max: usize,
    /// The maximum number of gossip entries about PFAIL nodes in one heartbeat. If more nodes are
    /// PFAIL, each heartbeat reports a random subset of them.
    pub doubts_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            nodes_max: 8192,
            handshakes_max: 1024,
            inbound_links_max: 16384,
            forgotten_notes_max: 256,
            doubts_max: 256,
        }
    }
}

impl Config {
    /// Returns the Redis defaults for a node with the given plaintext client port and bus port.
    #[must_use]
    pub fn new(port: u16, bus_port: u16) -> Self {
        Self {
            node_timeout: Duration::from_secs(15),
            timing: Timing::default(),
            dialect: Dialect::default(),
            announce: Announce {
                port,
                bus_port,
                ..Announce::default()
            },
            client_info: ClientInfo::default(),
            seeds: Vec::new(),
            cluster: ClusterTag::default(),
            cluster_id: ClusterTag::default(),
            auth: Auth::default(),
            tls_cluster: false,
            require_full_coverage: true,
            allow_replica_migration: true,
            replica_no_failover: false,
            route: RouteOptions::default(),
            link_sendbuf_limit: 0,
            refused_timeout: None,
            rosters: true,
            late_marks: false,
            arbiter: false,
            replica_priority: 0,
            limits: Limits::default(),
            rules: Rules::default(),
        }
    }

    pub(crate) fn handshake_lifetime(&self) -> Duration {
        self.node_timeout.max(self.timing.handshake_lifetime_min)
    }

    /// Returns how old a peer's last PONG may become before the peer is pinged again.
    pub(crate) fn ping_interval(&self) -> Duration {
        self.timing.ping_interval.unwrap_or(self.node_timeout / 2)
    }

    pub(crate) fn redial_pause_max(&self) -> Duration {
        let part = self.node_timeout.checked_div(self.timing.redial_parts);
        part.unwrap_or_default()
    }

    /// Returns how long a failure report stays valid after its last refresh.
    pub(crate) fn report_validity(&self) -> Duration {
        self.node_timeout
            .saturating_mul(self.timing.report_validity_timeouts)
    }

    /// Returns how long a primary with slots stays FAIL even if it is reachable again.
    pub(crate) fn fail_undo(&self) -> Duration {
        self.node_timeout
            .saturating_mul(self.timing.fail_undo_timeouts)
    }

    /// Returns how long a primary waits before serving after it was in a minority partition.
    pub(crate) fn rejoin_delay(&self) -> Duration {
        // Avoid `clamp`, which panics if the configured minimum exceeds the maximum.
        self.node_timeout
            .min(self.timing.rejoin_delay_max)
            .max(self.timing.rejoin_delay_min)
    }
}
