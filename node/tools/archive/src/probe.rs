//! The queries for a node's role, slots and cluster.

use std::collections::BTreeSet;
use std::rc::Rc;

use shoal_gossip::nodes_conf::{NodeLine, OpenSlot};
use shoal_gossip::wire::NodeFlags;
use shoal_observer::Info;
use shoal_resp::Frame;
use shoal_slots::topology::{
    Shard, Topology, TopologyError, TopologyNode, parse_nodes, parse_slots,
};
use shoal_slots::{
    Address, DatabaseLayout, DatabaseSet, Host, NodeId, SlotMap, SlotSet, UnixMillis,
};

use crate::connection::{Connection, text};
use crate::error::Result;
use crate::io::Io;
use crate::lineage::{IMPORTED_EMPTY_START_FIELD, Lineage};
use crate::link::{Link, LinkError};
use crate::mark::Mark;

/// The state of a node at one moment.
pub(crate) struct Probe {
    /// The reply to `INFO replication`.
    pub(crate) replication: Info,
    /// The reply to `CLUSTER INFO`, which is empty for a standalone server.
    pub(crate) cluster: Info,
    /// `None` unless the node is a primary.
    pub(crate) mark: Option<Mark>,
}

impl Probe {
    pub(crate) async fn take(connection: &mut Connection, is_cluster: bool) -> Result<Self> {
        let asked = connection.io.unix();
        if !is_cluster {
            let replication = Info::from(&connection.query("INFO replication").await?);
            let mark = standalone_mark(&replication, asked, connection.io.unix());
            let cluster = Info::default();
            return Ok(Self {
                replication,
                cluster,
                mark,
            });
        }
        // No command returns both the slots and the offset, so read the slots before and after.
        connection.send_lines(&[
            "CLUSTER NODES",
            "INFO replication",
            "CLUSTER NODES",
            "CLUSTER INFO",
        ]);
        let before = own_line(&connection.success().await?);
        let replication = Info::from(&connection.success().await?);
        let after = own_line(&connection.success().await?);
        let cluster = connection.success().await?;
        let (Some(before), Some(after)) = (before, after) else {
            return Err(connection.unavailable("the reply to CLUSTER NODES is invalid"));
        };
        let mut mark = standalone_mark(&replication, asked, connection.io.unix());
        if let Some(mark) = &mut mark {
            (mark.node, mark.epoch) = (after.id, before.config_epoch.0);
            mark.slots = Rc::new(before.slots.intersection(&after.slots));
            mark.unsharded = Some(DatabaseSet::from_cluster_info(text(&cluster)));
            for open in before.marks.iter().chain(&after.marks) {
                match *open {
                    OpenSlot::Migrating { slot, to } => mark.migrating.push((slot, to)),
                    OpenSlot::Importing { slot, .. } => mark.importing.push(slot),
                }
            }
            mark.migrating.sort_unstable();
            mark.migrating.dedup();
            mark.importing.sort_unstable();
            mark.importing.dedup();
        }
        let cluster = Info::from(&cluster);
        Ok(Self {
            replication,
            cluster,
            mark,
        })
    }

    /// Like [`Self::take`], for a cluster that denies `CLUSTER NODES`. The mark lists no open slots,
    /// and a node without slots has none.
    pub(crate) async fn take_restricted(connection: &mut Connection) -> Result<Self> {
        let address = connection.address.clone();
        let own = |all: Vec<(Member, SlotSet)>| all.into_iter().find(|it| it.0.address == address);
        let before = own(serving_members(connection).await?);
        let mut probe = Self::take(connection, false).await?;
        let after = own(serving_members(connection).await?);
        let cluster = connection.query("CLUSTER INFO").await?;
        probe.cluster = Info::from(&cluster);
        probe.mark = match (probe.mark, before, after) {
            (Some(mark), Some((_, before)), Some((member, after))) => Some(Mark {
                node: member.id,
                epoch: probe.cluster.number("cluster_my_epoch").unwrap_or(0),
                slots: Rc::new(before.intersection(&after)),
                unsharded: Some(DatabaseSet::from_cluster_info(text(&cluster))),
                ..mark
            }),
            _ => None,
        };
        Ok(probe)
    }

    /// Returns `false` if the node refuses clients, so that its data may be outdated.
    pub(crate) fn is_serving(&self) -> bool {
        self.cluster
            .get("cluster_state")
            .is_none_or(|it| it == "ok")
    }

    /// Returns the layout that the cluster has agreed on, or else the default.
    pub(crate) fn layout(&self) -> DatabaseLayout {
        self.cluster
            .number("cluster_databases_layout")
            .unwrap_or_default()
    }

    /// Returns the address of a replica's primary.
    pub(crate) fn primary(&self) -> Option<Address> {
        let info = &self.replication;
        Some(Address::new(
            info.get("master_host")?,
            info.number("master_port")?,
        ))
    }
}

fn standalone_mark(info: &Info, asked: UnixMillis, time: UnixMillis) -> Option<Mark> {
    info.get("role").filter(|role| *role == "master")?;
    Some(Mark {
        asked,
        // Rounded up, so that no write before the offset is later.
        time: UnixMillis(time.0 + 1),
        node: NodeId::ZERO,
        epoch: 0,
        replid: info.number("master_replid")?,
        offset: info.number("master_repl_offset")?,
        slots: Rc::new(SlotSet::full()),
        migrating: Vec::new(),
        importing: Vec::new(),
        unsharded: None,
        empty_start: info.number(Lineage::EMPTY_START_FIELD),
        imported_empty_start: info.number(IMPORTED_EMPTY_START_FIELD),
    })
}

fn own_line(reply: &Frame) -> Option<NodeLine> {
    let line = text(reply).lines().find(|it| it.contains(" myself"))?;
    NodeLine::parse(line, 1).ok()
}

/// Connects to a node, and returns whether it is in cluster mode.
pub(crate) async fn connect(io: &Io, address: &Address) -> Result<(Connection, bool)> {
    let mut connection = Connection::open(io, address);
    // Without the first command, a node with `sentinel-port` appears to be standalone.
    connection.send_lines(&["CLIENT CAPA cluster", "INFO cluster"]);
    connection.reply().await?;
    let info = Info::from(&connection.success().await?);
    let is_cluster = is_in_cluster(&mut connection, &info).await;
    let is_cluster = is_cluster.map_err(|error| connection.error(error))?;
    Ok((connection, is_cluster))
}

/// Returns whether the server that has sent `info`, with the Cluster section, is in cluster mode.
///
/// # Errors
/// Fails if the server shows neither, because taking a cluster node for a standalone server would
/// omit the other shards.
pub async fn is_in_cluster(link: &mut impl Link, info: &Info) -> Result<bool, LinkError> {
    if let Some(flag) = info.get("cluster_enabled") {
        return Ok(flag == "1");
    }
    let is_standalone = |why: &str| {
        let texts = ["cluster support disabled", "unknown command"];
        texts.iter().any(|text| why.contains(text))
    };
    match link.request(&["CLUSTER", "SLOTS"]).await {
        Ok(_) => Ok(true),
        Err(LinkError::Refused(why)) if is_standalone(&why) => Ok(false),
        // An archiver needs no right to the first command.
        Err(LinkError::Refused(_)) if link.request(&["CLUSTER", "INFO"]).await.is_ok() => Ok(true),
        Err(LinkError::Refused(why)) => Err(LinkError::Refused(format!(
            "{why}. Cannot determine whether the server is in a cluster, because its INFO has no \
             cluster_enabled. Permit CLUSTER SLOTS"
        ))),
        Err(error) => Err(error),
    }
}

/// Returns the slot map of the cluster node at `host`.
pub async fn slot_map(link: &mut impl Link, host: &str) -> Result<SlotMap, LinkError> {
    Ok(SlotMap::from_topology(&topology(link).await?, host, false))
}

async fn topology(link: &mut impl Link) -> Result<Topology, LinkError> {
    let reply = link.request(&["CLUSTER", "SLOTS"]).await?;
    parse_slots(&reply).map_err(|error| LinkError::Unreachable(error.to_string()))
}

/// A node of a cluster, as another node lists it.
pub(crate) struct Member {
    pub(crate) id: NodeId,
    pub(crate) address: Address,
    pub(crate) has_slots: bool,
}

/// Returns all nodes of a cluster, with the addresses that clients should use.
pub(crate) async fn members(connection: &mut Connection) -> Result<Vec<Member>> {
    // Only the first reply has the shards without slots, and only the second one has the
    // preferred endpoints.
    connection.send_lines(&["CLUSTER NODES", "CLUSTER SLOTS"]);
    let (nodes, slots) = (connection.success().await?, connection.reply().await?);
    parse_members(text(&nodes), &slots, &connection.address.host)
        .map_err(|error| connection.unavailable(&error.to_string()))
}

fn parse_members(nodes: &str, slots: &Frame, host: &str) -> Result<Vec<Member>, TopologyError> {
    let all = parse_nodes(nodes)?;
    let serving = parse_slots(slots).map_or(Vec::new(), |it| it.shards);
    let serving = Vec::from_iter(serving.iter().flat_map(nodes_of));
    let hostname = |node: &TopologyNode| node.hostname.as_deref().map(Host::parse);
    let mut hostnames = all.shards.iter().flat_map(nodes_of).filter_map(hostname);
    let prefers_hostnames = hostnames.any(|name| serving.iter().any(|it| it.host == name));
    let mut members = Vec::new();
    for shard in &all.shards {
        for (index, node) in nodes_of(shard).enumerate() {
            let mut endpoint = node.clone();
            if let Some(listed) = serving.iter().find(|it| it.id == node.id) {
                endpoint.clone_from(listed);
            } else if prefers_hostnames && let Some(name) = hostname(node) {
                endpoint.host = name;
            }
            let address = endpoint.address(host, false);
            members.extend(node.id.zip(address).map(|(id, address)| Member {
                id,
                address,
                has_slots: index == 0 && !shard.slots.is_empty(),
            }));
        }
    }
    // A removed node does not learn of new primaries. Their replicas are its only link to the cluster.
    let listed = BTreeSet::from_iter(members.iter().map(|it| it.id));
    let orphans = (nodes.lines().filter_map(|it| NodeLine::parse(it, 1).ok())).filter(|it| {
        !listed.contains(&it.id)
            && !it
                .flags
                .intersects(NodeFlags::HANDSHAKE | NodeFlags::NOADDR)
    });
    members.extend(orphans.map(|it| {
        let hostname = it.hostname.filter(|_| prefers_hostnames);
        let name = hostname.map_or_else(|| it.ip.to_string(), |it| it.to_string());
        Member {
            id: it.id,
            address: Address::new(if name.is_empty() { host } else { &name }, it.port),
            has_slots: false,
        }
    }));
    Ok(members)
}

/// Returns the nodes that `CLUSTER SLOTS` lists, each with the slots of its shard.
pub(crate) async fn serving_members(connection: &mut Connection) -> Result<Vec<(Member, SlotSet)>> {
    let topology = topology(connection).await;
    let topology = topology.map_err(|error| connection.error(error))?;
    let mut members = Vec::new();
    for shard in &topology.shards {
        members.extend(nodes_of(shard).enumerate().filter_map(|(index, node)| {
            let member = Member {
                id: node.id?,
                address: node.address(&connection.address.host, false)?,
                has_slots: index == 0,
            };
            Some((member, shard.slots.iter().cloned().collect()))
        }));
    }
    Ok(members)
}

fn nodes_of(shard: &Shard) -> impl Iterator<Item = &TopologyNode> {
    shard.primary.iter().chain(&shard.replicas)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_include_the_replicas_of_an_unknown_primary() {
        let [a, b, c, d, unknown] = ["a", "b", "c", "d", "e"].map(|it| it.repeat(40));
        let nodes = format!(
            "{a} 10.0.0.1:7000@17000 myself,master - 0 0 1 connected 0-16383\n\
             {b} 10.0.0.2:7000@17000 slave - 0 0 1 connected\n\
             {c} 10.0.0.3:7000@17000 slave {unknown} 0 0 1 connected\n\
             {d} 10.0.0.4:7000@17000 handshake - 0 0 0 connected\n"
        );
        let members = parse_members(&nodes, &Frame::bulk(""), "").unwrap();
        let found = Vec::from_iter(members.iter().map(|it| (&*it.address.host, it.has_slots)));
        let expected = [("10.0.0.1", true), ("10.0.0.2", false), ("10.0.0.3", false)];
        assert_eq!(found, expected);
    }
}
