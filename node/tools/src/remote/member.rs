//! The members of a cluster, as the command line names them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use shoal_lifecycle::{Address as NodeAddress, Cluster, Node, NodeId, NodeRef};
use tokio::net::lookup_host;

use super::{Access, Address, survey};

/// Parses an address, a node ID, or a word that the cluster resolves as the beginning of an ID or
/// as a host name. A number up to 65535 is a port, unless it begins with a zero.
pub(crate) fn parse_member(text: &str) -> Result<NodeRef, String> {
    if let Ok(id) = NodeId::parse(text.to_ascii_lowercase().as_bytes()) {
        return Ok(NodeRef::Id(id));
    }
    let is_port = text.parse::<u16>().is_ok() && !text.starts_with('0');
    if text.contains([':', '.', '[']) || is_port {
        return Ok(NodeRef::Address(text.parse::<Address>()?.into()));
    }
    let is_plain = |it: char| it.is_ascii_alphanumeric() || it == '-' || it == '_';
    match !text.is_empty() && text.chars().all(is_plain) {
        true => Ok(NodeRef::Word(text.into())),
        false => Err("expected HOST:PORT, a node ID, or the beginning of one".into()),
    }
}

/// Replaces each host name that stands for a member that is down with that member's IP address.
/// Only a running member can confirm its name, by replying to it.
///
/// Any other name is left to the operation, which also reports a failure to reach `seed`.
pub(crate) async fn resolve_dead_members(
    access: &Access,
    seed: &Address,
    names: Vec<&mut NodeRef>,
) {
    if names.iter().all(|name| named_host(name).is_none()) {
        return;
    }
    let Ok(cluster) = survey(access, seed).await else {
        return;
    };
    for name in names {
        if let Some(host) = named_host(name)
            && let Some(address) = dead_member_at(&cluster, &host).await
        {
            *name = NodeRef::Address(address);
        }
    }
}

/// Returns the host name and port in `name`, unless it is an IP address or can begin a node ID.
fn named_host(name: &NodeRef) -> Option<NodeAddress> {
    name.address().filter(|it| {
        it.host.parse::<IpAddr>().is_err() && !it.host.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

/// Returns the listed address of the only member at `host`, if that member is down.
async fn dead_member_at(cluster: &Cluster, host: &NodeAddress) -> Option<NodeAddress> {
    // If the member has announced another name, its IP address may now belong to another machine.
    let is_candidate = |node: &Node| {
        let has_name =
            node.hostname().is_empty() || node.hostname().eq_ignore_ascii_case(&host.host);
        has_name && !node.is_up() && node.announced().port == host.port
    };
    if !cluster.nodes().iter().any(is_candidate) {
        return None;
    }
    let found = lookup_host((host.host.as_str(), host.port)).await.ok()?;
    let ips = BTreeSet::from_iter(found.map(|it| it.ip().to_canonical()));
    let is_there = |node: &&Node| {
        let Ok(ip) = node.announced().host.parse::<IpAddr>() else {
            return false;
        };
        node.announced().port == host.port && ips.contains(&ip.to_canonical())
    };
    match Vec::from_iter(cluster.nodes().iter().filter(is_there))[..] {
        [node] if is_candidate(node) && is_one_machine(&ips) => Some(node.announced().clone()),
        _ => None,
    }
}

/// Returns `false` if `ips` has several addresses of one family, as the name of a service does.
fn is_one_machine(ips: &BTreeSet<IpAddr>) -> bool {
    let v4_count = ips.iter().filter(|ip| ip.is_ipv4()).count();
    v4_count <= 1 && ips.len() - v4_count <= 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_with_several_addresses_of_one_family_is_not_one_machine() {
        let check =
            |ips: [&str; 2]| is_one_machine(&ips.map(|it| it.parse::<IpAddr>().unwrap()).into());
        assert!(check(["10.0.0.1", "fd00::1"]));
        assert!(!check(["10.0.0.1", "10.0.0.2"]));
        assert!(!check(["fd00::1", "fd00::2"]));
    }

    #[test]
    fn only_a_word_without_a_port_or_a_dot_can_be_the_beginning_of_an_id() {
        for text in ["0a1119e0", "12345678", "0996", "db1"] {
            assert_eq!(parse_member(text), Ok(NodeRef::Word(text.into())));
        }
        for text in ["7000", "abcd:7000", "10.0.0.1", "[::1]"] {
            assert!(matches!(parse_member(text), Ok(NodeRef::Address(_))));
        }
        assert!(matches!(parse_member(&"A".repeat(40)), Ok(NodeRef::Id(_))));
        assert!(parse_member("").is_err() && parse_member("0a1119e0…").is_err());
    }
}
