//! The failure domain of each node of a cluster that is being created or extended.

use std::collections::BTreeMap;

use shoal_lifecycle::failure_domains;
use shoal_resp::Frame;
use shoal_slots::NodeId;

use super::member::Member;
use crate::remote::{field, text_of};

const ZONE: &str = "availability-zone";

/// The availability zone and the IP address of a node. Each is empty if it is unknown.
pub(super) struct Location {
    pub(super) zone: String,
    pub(super) host: String,
}

/// The location and the failure domain of each node.
pub(super) struct Domains(BTreeMap<NodeId, (Location, String)>);

impl Domains {
    /// Determines the domains of `members`, and of the other nodes that the first member knows.
    pub(super) async fn query(members: &mut [Member]) -> Self {
        let mut locations = BTreeMap::new();
        if let Some(first) = members.first_mut() {
            let shards = first.query_frame(&["CLUSTER", "SHARDS"]).await;
            let mut zones = zones(&shards.unwrap_or(Frame::Null));
            for line in &first.nodes {
                let zone = zones.remove(&line.id).unwrap_or_default();
                locations.insert(line.id, (zone, line.ip.as_str().to_owned()));
            }
        }
        // A node's zone may not have spread yet, and a node does not always list its own address.
        for member in members {
            let zone = member.option(ZONE).await.unwrap_or_default();
            locations.insert(member.id, (zone, member.ip.to_string()));
        }
        let (ids, locations): (Vec<_>, Vec<_>) = locations.into_iter().unzip();
        let domains = failure_domains(&locations);
        let locations = locations
            .into_iter()
            .map(|(zone, host)| Location { zone, host });
        Self(ids.into_iter().zip(locations.zip(domains)).collect())
    }

    pub(super) fn of(&self, node: NodeId) -> &str {
        self.0.get(&node).map_or("", |(_, domain)| domain)
    }

    pub(super) fn location(&self, node: NodeId) -> &Location {
        static UNKNOWN: Location = Location {
            zone: String::new(),
            host: String::new(),
        };
        self.0.get(&node).map_or(&UNKNOWN, |(location, _)| location)
    }
}

/// Extracts the zone of each node that has one from a reply to `CLUSTER SHARDS`.
fn zones(reply: &Frame) -> BTreeMap<NodeId, String> {
    let shards = reply.as_items().unwrap_or_default().iter();
    let nodes = shards.filter_map(|shard| field(shard, "nodes")?.as_items());
    let zone = |node| {
        let id = NodeId::parse(field(node, "id")?.as_bytes()?).ok()?;
        Some((id, text_of(field(node, ZONE)?)))
    };
    nodes.flatten().filter_map(zone).collect()
}
