//! A node's description of its cluster.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use shoal_resp::Frame;
use shoal_slots::topology::{Health, TopologyNode, parse_shards};
use shoal_slots::{Address, DatabaseSet, Host, NodeId, SlotMap};

use crate::Config;

/// The result of a topology query.
pub(crate) struct Report {
    pub(crate) map: SlotMap,
    pub(crate) nodes: Vec<ReportedNode>,
    /// Online nodes that `nodes` omits, because a failover has left their shard with two primaries.
    pub(crate) second_primaries: BTreeSet<NodeId>,
    /// Whether changes of users, options and libraries on one node reach all nodes.
    pub(crate) shares_settings: bool,
    /// Whether the node is a managed member of a cluster that has no shared settings yet.
    pub(crate) awaits_settings: bool,
    /// Whether the node is a Shoal node.
    pub(crate) is_shoal: bool,
    /// Whether the node refuses clients, as a removed or isolated node does, and so may have missed
    /// changes. A node that does so only because some slots are not served is not cut off.
    pub(crate) is_cut_off: bool,
    pub(crate) is_synchronous: bool,
    pub(crate) unsharded: DatabaseSet,
}

pub(crate) struct ReportedNode {
    pub(crate) id: Option<NodeId>,
    pub(crate) address: Address,
    pub(crate) ip: Option<IpAddr>,
    pub(crate) has_failed: bool,
    /// Whether all nodes of its shard have failed.
    pub(crate) has_shard_failed: bool,
    /// For a primary, the replicas that should serve this proxy's reads.
    pub(crate) readers: Vec<Address>,
}

impl Report {
    /// Parses the replies of the node at `host` to `CLUSTER SHARDS` and `CLUSTER INFO`.
    pub(crate) fn parse(
        [shards, info]: [&Frame; 2],
        host: &str,
        config: &Config,
    ) -> Result<Self, String> {
        let mut topology = parse_shards(shards).map_err(|error| error.to_string())?;
        for shard in &mut topology.shards {
            for node in shard.primary.iter_mut().chain(&mut shard.replicas) {
                // An empty endpoint is meant for clients behind a load balancer.
                if node.host == Host::Same && node.ip.is_some() {
                    node.host = Host::Unknown;
                }
            }
        }
        let zones = node_fields(shards, "availability-zone");
        let mut second_primaries = node_fields(shards, "health");
        second_primaries.retain(|_, health| *health == b"online");
        let address = |node: &TopologyNode| node.address(host, config.tls);
        let is_near = |node: &TopologyNode| {
            let zone = node.id.and_then(|id| zones.get(&id).copied());
            (config.zone.as_ref()).is_none_or(|own| zone == Some(own.as_bytes()))
        };
        let mut nodes = Vec::new();
        for shard in &topology.shards {
            let online = shard
                .replicas
                .iter()
                .filter(|it| it.health == Health::Online);
            let mut readers = Some(
                online
                    .filter(|it| is_near(it))
                    .filter_map(address)
                    .collect(),
            );
            let members = shard.primary.iter().chain(&shard.replicas);
            let has_shard_failed = members.clone().all(|it| it.health == Health::Failed);
            for node in members {
                if let Some(id) = node.id {
                    second_primaries.remove(&id);
                }
                let readers = readers.take().unwrap_or_default();
                nodes.extend(address(node).map(|address| ReportedNode {
                    id: node.id,
                    address,
                    ip: node.ip.as_ref().and_then(|ip| ip.parse().ok()),
                    has_failed: node.health == Health::Failed,
                    has_shard_failed,
                    readers,
                }));
            }
        }
        let field = |name: &[u8]| {
            let mut lines = info.as_bytes().unwrap_or_default().split(|it| *it == b'\n');
            lines.find_map(|line| Some(line.strip_prefix(name)?.trim_ascii()))
        };
        let is_zero = |name| field(name).map(|it| it == b"0");
        let has_no_version = is_zero(b"cluster_settings_version:");
        let awaits_settings = has_no_version == Some(true) && nodes.len() > 1;
        let has_some = |name| is_zero(name) == Some(false);
        let lacks_slots = has_some(b"cluster_slots_fail:")
            || field(b"cluster_slots_assigned:").is_some_and(|count| count != b"16384");
        // Flagging a node takes a majority, so an isolated node only ever suspects the others.
        let suspects =
            has_some(b"cluster_slots_pfail:") || has_some(b"cluster_voting_nodes_pfail:");
        let is_down = field(b"cluster_state:") == Some(b"fail");
        Ok(Self {
            map: SlotMap::from_topology(&topology, host, config.tls),
            nodes,
            second_primaries: second_primaries.into_keys().collect(),
            shares_settings: has_no_version == Some(false),
            awaits_settings,
            is_shoal: false,
            is_cut_off: is_down && (suspects || !lacks_slots),
            is_synchronous: is_zero(b"cluster_sync_replication:") == Some(false),
            unsharded: DatabaseSet::from_cluster_info(&String::from_utf8_lossy(
                info.as_bytes().unwrap_or_default(),
            )),
        })
    }
}

/// Returns the field `name` of each node in a reply to `CLUSTER SHARDS`.
fn node_fields<'a>(shards: &'a Frame, name: &str) -> BTreeMap<NodeId, &'a [u8]> {
    fn field<'a>(map: &'a Frame, name: &str) -> Option<&'a Frame> {
        let pair = (map.as_pairs()?).find(|it| it.0.as_bytes() == Some(name.as_bytes()));
        Some(pair?.1)
    }
    let shards = shards.as_items().unwrap_or_default().iter();
    let nodes = shards.filter_map(|shard| field(shard, "nodes")?.as_items());
    let values = nodes.flatten().filter_map(|node| {
        let id = NodeId::parse(field(node, "id")?.as_bytes()?).ok()?;
        Some((id, field(node, name)?.as_bytes()?))
    });
    values.collect()
}
