//! Failure domains, over which primaries and the nodes of each shard are spread.

use core::net::IpAddr;
use std::collections::BTreeSet;

/// The availability zone and the IP address of a node. Each is empty if it is unknown.
#[derive(Clone, Copy)]
pub(crate) struct Location<'a> {
    pub(crate) zone: &'a str,
    pub(crate) host: &'a str,
}

/// Returns the failure domain of each node, given its availability zone and its host.
///
/// If the nodes are in at least two zones, the domain is the zone. Otherwise, and for a node whose
/// zone is empty, the domain is the host.
///
/// ```
/// use shoal_lifecycle::failure_domains;
///
/// assert_eq!(failure_domains(&[("a", "10.0.0.1"), ("b", "10.0.0.2")]), ["a", "b"]);
/// assert_eq!(failure_domains(&[("a", "10.0.0.1"), ("a", "10.0.0.2")]), ["10.0.0.1", "10.0.0.2"]);
/// ```
#[must_use]
pub fn failure_domains<S: AsRef<str>>(nodes: &[(S, S)]) -> Vec<String> {
    let nodes = nodes.iter().map(|it| (it.0.as_ref(), it.1.as_ref()));
    let zones = nodes.clone().map(|(zone, _)| zone);
    let has_zones = BTreeSet::from_iter(zones.filter(|zone| !zone.is_empty())).len() > 1;
    let domain = |(zone, host): (&str, &str)| match has_zones && !zone.is_empty() {
        true => zone.to_owned(),
        false => host.to_owned(),
    };
    nodes.map(domain).collect()
}

pub(crate) fn is_loopback(host: &str) -> bool {
    host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}
