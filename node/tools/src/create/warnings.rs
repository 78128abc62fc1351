//! Warnings about hosts and zones whose failure a cluster would not survive.

use std::net::IpAddr;

use shoal_gossip::nodes_conf::NodeLine;
use shoal_observer::Voters;

use super::domains::{Domains, Location};

/// Returns a warning for each host or zone that has a whole shard or a majority of the voters.
/// `name` formats a node.
pub(super) fn placement(
    view: &[NodeLine],
    voters: &Voters,
    domains: &Domains,
    name: impl Fn(&NodeLine) -> String,
) -> Vec<String> {
    let locations = |is_in_group: &dyn Fn(&&NodeLine) -> bool| {
        let group = view.iter().filter(is_in_group);
        Vec::from_iter(group.map(|line| domains.location(line.id)))
    };
    let mut warnings = Vec::new();
    for primary in view.iter().filter(|line| !line.slots.is_empty()) {
        let shard = locations(&|line| line.primary.unwrap_or(line.id) == primary.id);
        warnings.extend(shared(&shard, shard.len()).map(|location| {
            format!(
                "primary {} and all its replicas are {location}. A failure there takes \
                 down the shard.",
                name(primary)
            )
        }));
    }
    let voters = locations(&|line| voters.is_voter(line.id.as_str()));
    warnings.extend(shared(&voters, voters.len() / 2 + 1).map(|location| {
        format!("a majority of the voters is {location}. A failure there stops the cluster.")
    }));
    warnings
}

/// Describes a host, or else a zone, that has at least `count` of the nodes, and at least two.
/// Loopback addresses are ignored, because they indicate a test cluster.
fn shared(nodes: &[&Location], count: usize) -> Option<String> {
    let find = |part: fn(&Location) -> &str| {
        let parts = nodes.iter().map(|node| part(node));
        let is_shared =
            |it: &&str| parts.clone().filter(|other| other == it).count() >= count.max(2);
        parts.clone().filter(|it| !it.is_empty()).find(is_shared)
    };
    let is_loopback = |host: &str| host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    match find(|node| &node.host).filter(|host| !is_loopback(host)) {
        Some(host) => Some(format!("on host {host}")),
        None => find(|node| &node.zone).map(|zone| format!("in availability zone '{zone}'")),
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
            let nodes = nodes.map(|(zone, host)| Location {
                zone: zone.into(),
                host: host.into(),
            });
            assert_eq!(shared(&nodes.each_ref(), 2).as_deref(), expected);
            assert_eq!(shared(&nodes.each_ref(), 3), None);
        }
    }
}
