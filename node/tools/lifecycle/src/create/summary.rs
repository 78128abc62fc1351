//! The description of a finished cluster, with warnings about failures that it would not survive.

use super::{Creation, sync};
use crate::cluster::{Cluster, Node};
use crate::error::Error;
use crate::placement::{Location, is_loopback};

/// A cluster that has reached a [`Goal::Create`](crate::Goal::Create).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Summary {
    /// The members. The first has its address from the [`Blueprint`](super::Blueprint), and the
    /// others have the addresses that the first lists. A member that the blueprint omits was not
    /// queried, so its state is `Down` or `Unreachable`.
    pub nodes: Vec<Node>,
    /// The `sentinel-port` of the first member.
    pub sentinel_port: Option<u16>,
    /// Sentences that describe synchronous replication, if the blueprint requests it.
    pub notes: Vec<String>,
    /// The failures of a host, a zone or the power that the cluster would not survive.
    pub warnings: Vec<String>,
}

impl Summary {
    pub(crate) fn new(creation: &Creation, cluster: &Cluster) -> Result<Self, Error> {
        let listed = creation.nodes(cluster)?;
        let (first, mut nodes) = (listed[0], cluster.nodes.clone());
        nodes.sort_by_key(|node| node.id != first.id);
        for node in &mut nodes[1..] {
            if let Some(peer) = first.status.view.get(&node.id) {
                node.address = peer.address.clone();
            }
        }
        let mut warnings = placement(&nodes);
        warnings.extend(sync::power_loss(cluster, &listed).map(Into::into));
        let is_sync = creation.blueprint.sync_replication;
        Ok(Self {
            nodes,
            sentinel_port: first.status.sentinel_port(),
            notes: if is_sync {
                sync::notes(cluster, first)
            } else {
                Vec::new()
            },
            warnings,
        })
    }
}

/// Returns a warning for each host or zone that has a whole shard or a majority of the voters.
fn placement(nodes: &[Node]) -> Vec<String> {
    let locations = |is_in_group: &dyn Fn(&&Node) -> bool| {
        Vec::from_iter(nodes.iter().filter(is_in_group).map(Node::location))
    };
    let mut warnings = Vec::new();
    for primary in nodes.iter().filter(|node| !node.slots.is_empty()) {
        let shard = locations(&|node| node.primary.unwrap_or(node.id) == primary.id);
        warnings.extend(shared(&shard, shard.len()).map(|location| {
            format!(
                "primary {} and all its replicas are {location}. A failure there takes \
                 down the shard.",
                primary.address
            )
        }));
    }
    let voters = locations(&|node| node.is_voter());
    warnings.extend(shared(&voters, voters.len() / 2 + 1).map(|location| {
        format!("a majority of the voters is {location}. A failure there stops the cluster.")
    }));
    warnings
}

/// Describes a host, or else a zone, that has at least `count` of the nodes, and at least two.
/// Loopback addresses are ignored, because they indicate a test cluster.
fn shared<'a>(nodes: &[Location<'a>], count: usize) -> Option<String> {
    let find = |part: fn(&Location<'a>) -> &'a str| {
        let parts = nodes.iter().map(part);
        let is_shared =
            |it: &&str| parts.clone().filter(|other| other == it).count() >= count.max(2);
        parts.clone().filter(|it| !it.is_empty()).find(is_shared)
    };
    match find(|node| node.host).filter(|host| !is_loopback(host)) {
        Some(host) => Some(format!("on host {host}")),
        None => find(|node| node.zone).map(|zone| format!("in availability zone '{zone}'")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_host_or_zone_is_found_unless_it_is_loopback_or_unset() {
        for (nodes, expected) in [
            ([("", "h1"), ("", "h2"), ("", "h2")], Some("on host h2")),
            (
                [("a", "h1"), ("b", "h2"), ("a", "h3")],
                Some("in availability zone 'a'"),
            ),
            ([("", "h1"), ("", "h2"), ("", "h3")], None),
            ([("", "127.0.0.1"); 3], None),
        ] {
            let nodes = nodes.map(|(zone, host)| Location { zone, host });
            assert_eq!(shared(&nodes, 2).as_deref(), expected);
            assert_eq!(shared(&nodes, 3), None);
        }
    }
}
