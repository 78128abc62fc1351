//! The nodes, shards and slots of a cluster according to one node. The observer, `shoal-lifecycle`
//! and the commands all read `CLUSTER NODES` through this type.

use core::ops::Deref;
use std::collections::BTreeMap;

use shoal_gossip::nodes_conf::{NodeLine, parse_nodes};
use shoal_gossip::wire::NodeFlags;
use shoal_slots::NodeId;

/// A reply to `CLUSTER NODES`. Dereferences to the nodes that have completed the handshake.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Topology {
    nodes: BTreeMap<NodeId, NodeLine>,
    /// The nodes in the handshake state, which have temporary random IDs.
    pub handshakes: Vec<NodeLine>,
}

impl Topology {
    /// Parses a reply.
    ///
    /// # Errors
    /// Returns the description of a malformed line.
    pub fn parse(text: &str) -> Result<Self, String> {
        let lines = parse_nodes(text).map_err(|error| error.to_string())?;
        Ok(Self::new(lines))
    }

    pub(crate) fn new(lines: Vec<NodeLine>) -> Self {
        let is_meeting = |line: &NodeLine| line.flags.contains(NodeFlags::HANDSHAKE);
        let (handshakes, lines): (_, Vec<_>) = lines.into_iter().partition(is_meeting);
        let nodes = lines.into_iter().map(|line| (line.id, line)).collect();
        Self { nodes, handshakes }
    }

    /// Returns the node that has replied.
    pub fn myself(&self) -> Option<&NodeLine> {
        self.values()
            .find(|it| it.flags.contains(NodeFlags::MYSELF))
    }

    /// Returns the primaries that own slots.
    pub fn owners(&self) -> impl Iterator<Item = &NodeLine> + Clone {
        self.values().filter(|line| !line.slots.is_empty())
    }

    /// Returns the replicas of `primary`, in any state.
    pub fn replicas(&self, primary: NodeId) -> impl Iterator<Item = NodeId> {
        let replicas = self.values().filter(move |it| it.primary == Some(primary));
        replicas.map(|line| line.id)
    }

    /// Returns the primary of a node's shard, which may be the node itself.
    pub fn shard(&self, id: NodeId) -> NodeId {
        self.get(&id).and_then(|line| line.primary).unwrap_or(id)
    }

    /// Returns `true` if a node is flagged PFAIL or FAIL.
    pub fn is_flagged(&self, id: NodeId) -> bool {
        let flags = NodeFlags::PFAIL | NodeFlags::FAIL;
        self.get(&id).is_some_and(|it| it.flags.intersects(flags))
    }

    /// Returns `true` if a node is flagged PFAIL, FAIL or NOADDR.
    pub fn is_down(&self, id: NodeId) -> bool {
        let lacks_address = |line: &NodeLine| line.flags.contains(NodeFlags::NOADDR);
        self.is_flagged(id) || self.get(&id).is_some_and(lacks_address)
    }
}

impl Deref for Topology {
    type Target = BTreeMap<NodeId, NodeLine>;

    fn deref(&self) -> &Self::Target {
        &self.nodes
    }
}
