//! The parser for CLUSTER NODES, which returns one line of text per node:
//!
//! ```text
//! <id> <ip>:<port>@<bus port>[,<hostname>[,…]] <flags> <primary|-> <ping> <pong> <epoch> <link> <slots…>
//! ```
//!
//! Lines come in any order, so replicas are matched with their primaries after all lines are read.

use alloc::collections::BTreeMap;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use super::{Health, Shard, Topology, TopologyError, TopologyNode};
use crate::address::Host;
use crate::ids::NodeId;
use crate::node::Role;
use crate::set_text::parse_range;
use crate::slot::Slot;

/// Parses a CLUSTER NODES reply. Shards are in the order of their primaries' lines.
///
/// Omits nodes that cannot serve clients: nodes in handshake, nodes without an address, and
/// replicas without a primary.
///
/// # Errors
/// Returns [`TopologyError::BadLine`] if a line is malformed.
pub fn parse_nodes(text: &str) -> Result<Topology, TopologyError> {
    let mut shards = Vec::new();
    let mut shard_of = BTreeMap::new();
    let mut replicas = Vec::new();
    for (number, text) in text
        .lines()
        .enumerate()
        .filter(|(_, text)| !text.is_empty())
    {
        let line = parse_line(text).ok_or(TopologyError::BadLine { line: number + 1 })?;
        let Some(line) = line else { continue };
        match line.primary {
            Some(primary) => replicas.push((primary, line.node)),
            None => {
                shard_of.insert(line.id, shards.len());
                let primary = Some(line.node);
                shards.push(Shard {
                    slots: line.slots,
                    primary,
                    replicas: Vec::new(),
                });
            }
        }
    }
    for (primary, node) in replicas {
        // Skip a replica whose primary is not listed.
        if let Some(shard) = shard_of
            .get(&primary)
            .and_then(|&index| shards.get_mut(index))
        {
            shard.replicas.push(node);
        }
    }
    Ok(Topology { shards })
}

struct Line {
    id: NodeId,
    node: TopologyNode,
    primary: Option<NodeId>,
    slots: Vec<RangeInclusive<Slot>>,
}

/// Parses one line of CLUSTER NODES. Returns `None` if the line is malformed. Returns `Some(None)`
/// if the line is valid but the node cannot serve clients.
fn parse_line(text: &str) -> Option<Option<Line>> {
    let mut tokens = text.split(' ');
    let id = NodeId::parse(tokens.next()?.as_bytes()).ok()?;
    let address = tokens.next()?;
    let flags = tokens.next()?;
    let primary = match tokens.next()? {
        "-" => None,
        name => Some(NodeId::parse(name.as_bytes()).ok()?),
    };
    // Skip the ping, pong, epoch and link state fields. They must be present, but a client does not
    // need them.
    tokens.nth(3)?;
    let has = |flag: &str| flags.split(',').any(|token| token == flag);
    // Skip the entries for migrating and importing slots, such as `[5->-id]`. A client does not
    // need them, because ASK redirections guide it during a migration.
    let owned = tokens.filter(|token| !token.is_empty() && !token.starts_with('['));
    let slots = owned
        .map(|token| parse_range(token).ok())
        .collect::<Option<Vec<_>>>()?;
    let (host, port, hostname) = parse_address(address)?;
    let replica = has("slave") || has("replica");
    if has("handshake") || has("noaddr") || (replica && primary.is_none()) {
        return Some(None);
    }
    let health = match () {
        () if has("fail") => Health::Failed,
        () if has("fail?") => Health::Suspected,
        () => Health::Online,
    };
    let node = TopologyNode {
        id: Some(id),
        host: Host::parse(host),
        port: Some(port),
        tls_port: None,
        ip: Some(host)
            .filter(|ip| !ip.is_empty())
            .map(ToString::to_string),
        hostname: hostname.map(ToString::to_string),
        role: if replica {
            Role::Replica
        } else {
            Role::Primary
        },
        health,
    };
    Some(Some(Line {
        id,
        node,
        primary: primary.filter(|_| replica),
        slots,
    }))
}

/// Parses `<ip>:<port>[@<bus port>][,<hostname>]` into the IP address, port and host name. The bus
/// port is ignored, and Redis 3 does not send one.
fn parse_address(text: &str) -> Option<(&str, u16, Option<&str>)> {
    let mut parts = text.split(',');
    let address = parts.next()?;
    let hostname = parts.next().filter(|name| !name.is_empty());
    let address = address
        .split_once('@')
        .map_or(address, |(address, _)| address);
    let (host, port) = address.rsplit_once(':')?;
    Some((host, port.parse().ok()?, hostname))
}
