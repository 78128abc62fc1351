//! A cluster view in the terms of Sentinel.

use std::collections::BTreeSet;

use shoal_config::{Config, options};
use shoal_slots::{ClusterView, EndpointType, NodeId, ViewNode};

use crate::data_plane::PeerInfo;

/// The nodes that the Sentinel interface reports. Nodes without a known address are omitted.
#[derive(Debug, Default)]
pub(super) struct Topology {
    /// The number of primaries that own slots.
    pub(super) shards: usize,
    /// The only primary that owns slots. An arbiter owns none, so it is never the master.
    pub(super) master: Option<ViewNode>,
    pub(super) replicas: Vec<ViewNode>,
    /// The voters other than this node.
    pub(super) sentinels: Vec<ViewNode>,
}

impl Topology {
    pub(super) fn of(view: &ClusterView, voters: &[NodeId]) -> Self {
        let owners: BTreeSet<_> = view.table().ranges().map(|(_, owner)| owner).collect();
        let owner = owners.first().copied().filter(|_| owners.len() == 1);
        let master = owner.and_then(|owner| view.node(owner));
        let replicas = owner.into_iter().flat_map(|owner| view.replicas_of(owner));
        let is_other_voter =
            |node: &&ViewNode| node.id != view.me().id && voters.contains(&node.id);
        let sentinels = view.nodes().iter().filter(is_other_voter);
        let has_address = |node: &&ViewNode| node.has_address();
        Self {
            shards: owners.len(),
            master: master.filter(has_address).cloned(),
            replicas: replicas.filter(has_address).cloned().collect(),
            sentinels: sentinels.filter(has_address).cloned().collect(),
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
