//! A cluster view in the terms of Sentinel.

use std::collections::BTreeSet;

use shoal_config::{Config, options};
use shoal_slots::{ClusterState, ClusterView, EndpointType, Instant, NodeId, ViewNode};

use crate::data_plane::base::PeerInfo;
use crate::sentinel::SentinelReport;

/// The nodes that the Sentinel interface reports. Nodes without a known address are omitted.
#[derive(Debug, Default)]
pub(super) struct Topology {
    /// The number of primaries that own slots.
    pub(super) shards: usize,
    /// The only primary that owns slots. An arbiter owns none, so it is never the master.
    pub(super) master: Option<Instance>,
    /// The other nodes of the master's shard. They include a former primary that is down, and so
    /// has not become a replica yet.
    pub(super) replicas: Vec<Instance>,
    /// The voters other than this node.
    pub(super) sentinels: Vec<Instance>,
    /// The majority of the voters.
    pub(super) quorum: usize,
    /// The replica that is being promoted because this node has received `SENTINEL FAILOVER`.
    pub(super) promoting: Option<NodeId>,
    pub(super) failover_timeouts: u64,
}

/// A node in one of its roles.
#[derive(Clone, Debug)]
pub(super) struct Instance {
    pub(super) node: ViewNode,
    /// The time since which the node has this role.
    pub(super) listed_since: Instant,
    /// The time since which the node is subjectively down (`s_down`).
    pub(super) down_since: Option<Instant>,
    /// The time since which the master is objectively down (`o_down`), that is, flagged FAIL.
    pub(super) failed_since: Option<Instant>,
    /// A value that changes when the node restarts.
    pub(super) started: Option<u64>,
}

impl Instance {
    pub(super) const fn is_down(&self) -> bool {
        self.down_since.is_some()
    }
}

impl Topology {
    /// Returns the topology that follows this one. `hidden` are replicas to omit.
    pub(super) fn next(
        &self,
        now: Instant,
        view: &ClusterView,
        voters: &[NodeId],
        report: &SentinelReport,
        hidden: &BTreeSet<NodeId>,
    ) -> Self {
        let owners: BTreeSet<_> = view.table().ranges().map(|(_, owner)| owner).collect();
        let owner = owners.first().copied().filter(|_| owners.len() == 1);
        let master = owner.and_then(|owner| view.node(owner));
        let shard_of = |node: &ViewNode| report.state.nodes.get(&node.id).map(|it| it.shard);
        let is_replica = |node: &&ViewNode| {
            master.is_some_and(|master| {
                let is_in_shard = shard_of(master).is_some() && shard_of(node) == shard_of(master);
                node.id != master.id && (is_in_shard || node.primary == owner)
            }) && !hidden.contains(&node.id)
        };
        let is_other_voter =
            |node: &&ViewNode| node.id != view.me().id && voters.contains(&node.id);
        let instance = |node: &ViewNode, kind, known: &[Instance]| {
            let known = known.iter().find(|it| it.node.id == node.id);
            // While the cluster is down, the master refuses writes or may have been replaced.
            let is_master = kind == Kind::Master;
            let is_down = is_down(node) || is_master && view.state() != ClusterState::Ok;
            node.has_address().then(|| Instance {
                node: node.clone(),
                listed_since: known.map_or(now, |it| it.listed_since),
                down_since: is_down.then(|| known.and_then(|it| it.down_since).unwrap_or(now)),
                failed_since: (is_master && node.failing)
                    .then(|| known.and_then(|it| it.failed_since).unwrap_or(now)),
                started: report.status_of(&node.id).map(|it| it.started),
            })
        };
        let replicas = view.nodes().iter().filter(is_replica);
        let sentinels = view.nodes().iter().filter(is_other_voter);
        let is_master = |id: &NodeId| master.is_some_and(|it| it.id == *id);
        Self {
            shards: owners.len(),
            master: master.and_then(|it| instance(it, Kind::Master, self.master.as_slice())),
            replicas: replicas
                .filter_map(|it| instance(it, Kind::Replica, &self.replicas))
                .collect(),
            sentinels: sentinels
                .filter_map(|it| instance(it, Kind::Sentinel, &self.sentinels))
                .collect(),
            quorum: voters.len() / 2 + 1,
            promoting: report.state.promoting.filter(|id| !is_master(id)),
            failover_timeouts: report.state.failover_timeouts,
        }
    }
}

/// The role of a node in Sentinel's replies and events. A voter with data has two of these roles.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Kind {
    Master,
    Replica,
    Sentinel,
}

impl Kind {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Master => "master",
            Self::Replica => "slave",
            Self::Sentinel => "sentinel",
        }
    }
}

/// Returns whether this node cannot reach `node`, which Sentinel calls subjectively down.
pub(super) const fn is_down(node: &ViewNode) -> bool {
    node.suspected || node.failing
}

/// Chooses the addresses of nodes for one client, by the same options as cluster redirections.
#[derive(Clone, Copy)]
pub(super) struct Addresses<'a> {
    pub(super) view: &'a ClusterView,
    pub(super) config: &'a Config,
    pub(super) peer: &'a PeerInfo,
}

impl Addresses<'_> {
    /// Returns the host and port of `node`: its Sentinel port for [`Kind::Sentinel`], and otherwise
    /// its data port.
    pub(super) fn of(self, node: &ViewNode, kind: Kind) -> (String, u16) {
        let announced = self.view.client_address(&node.id);
        let announced = announced.map(|address| address.applied_to(node, self.peer.is_ipv6()));
        let node = announced.as_ref().unwrap_or(node);
        let port = node.client_port(self.peer.tls);
        let port = match kind {
            Kind::Master | Kind::Replica => port,
            Kind::Sentinel => port.wrapping_add(self.sentinel_offset()),
        };
        (self.host(node), port)
    }

    /// Returns the name of a replica or Sentinel: `host:port` or the node ID, respectively.
    pub(super) fn name_of(self, node: &ViewNode, kind: Kind) -> String {
        match self.of(node, kind) {
            _ if kind == Kind::Sentinel => node.id.to_string(),
            (host, port) if host.contains(':') => format!("[{host}]:{port}"),
            (host, port) => format!("{host}:{port}"),
        }
    }

    fn host(self, node: &ViewNode) -> String {
        let outside = self.config.read(options::CLUSTER_OUTSIDE_HOST);
        if let Some(host) = outside.filter(|_| self.peer.outside) {
            return host;
        }
        if self.view.options().endpoint == EndpointType::Hostname && !node.hostname.is_empty() {
            return node.hostname.clone();
        }
        // A node learns its own IP address from other nodes, so a single node has none.
        match node.ip.as_str() {
            "" => self.peer.local_ip().to_owned(),
            ip => ip.to_owned(),
        }
    }

    /// Returns the distance from this node's data port to its Sentinel port, modulo 65536. The
    /// cluster bus does not carry Sentinel ports, so all nodes are assumed to use this distance.
    fn sentinel_offset(self) -> u16 {
        let data_port = match self.peer.tls {
            true => self.config.tls_port(),
            false => self.config.port(),
        };
        self.config.sentinel_port().wrapping_sub(data_port)
    }
}
