//! Queries of the nodes' states and of their views of the cluster.

use shoal_gossip::Gossip;
use shoal_sim::World;
use shoal_slots::{Slot, SlotSet};

use crate::{Error, ErrorKind, Node};

/// A read-only view of all nodes. A node is *active* if it is running and not paused.
#[derive(Clone, Copy)]
pub(crate) struct Topology<'a> {
    pub(crate) world: &'a World,
    nodes: &'a [Node],
}

impl<'a> Topology<'a> {
    pub(crate) const fn new(world: &'a World, nodes: &'a [Node]) -> Self {
        Self { world, nodes }
    }

    /// Returns an error if `node` is not a node of this cluster.
    pub(crate) fn member(self, node: Node) -> Result<(), Error> {
        if self.nodes.contains(&node) {
            return Ok(());
        }
        Err(ErrorKind::InvalidInput.error(format!("{node} belongs to another cluster")))
    }

    /// Returns a node's view of the cluster, or an error if the node is down.
    pub(crate) fn running(self, node: Node) -> Result<&'a Gossip, Error> {
        self.member(node)?;
        let down = || ErrorKind::InvalidState.error(format!("{node} is down; restart it first"));
        self.world.gossip(node.host).ok_or_else(down)
    }

    /// Returns a node's view of the cluster, or an error if the node is down or paused.
    pub(crate) fn active(self, node: Node) -> Result<&'a Gossip, Error> {
        let view = self.running(node)?;
        if self.world.is_process_suspended(node.host) {
            let message = format!("{node} is paused; resume it first");
            return Err(ErrorKind::InvalidState.error(message));
        }
        Ok(view)
    }

    /// Returns the view of an active primary, or an error for any other node.
    pub(crate) fn active_primary(self, node: Node) -> Result<&'a Gossip, Error> {
        let view = self.active(node)?;
        if view.myself().is_replica() {
            let message = format!("{node} is a replica; pass a primary");
            return Err(ErrorKind::InvalidState.error(message));
        }
        Ok(view)
    }

    fn running_nodes(self) -> impl Iterator<Item = (Node, &'a Gossip)> {
        let nodes = self.nodes.iter();
        nodes.filter_map(move |node| Some((*node, self.world.gossip(node.host)?)))
    }

    pub(crate) fn active_nodes(self) -> impl Iterator<Item = (Node, &'a Gossip)> {
        let nodes = self.running_nodes();
        nodes.filter(move |(node, _)| !self.world.is_process_suspended(node.host))
    }

    /// Returns the active nodes on the same side of all partitions as `from`, including `from`.
    pub(crate) fn reachable(self, from: Node) -> impl Iterator<Item = (Node, &'a Gossip)> {
        let nodes = self.active_nodes();
        nodes.filter(move |(to, _)| self.world.network().can_communicate(from.host, to.host))
    }

    pub(crate) fn primaries(self) -> Vec<Node> {
        let nodes = self.running_nodes();
        let primaries = nodes.filter(|(_, view)| view.myself().is_primary());
        primaries.map(|(node, _)| node).collect()
    }

    pub(crate) fn replicas_of(self, primary: Node) -> Vec<Node> {
        let port_of_primary = |view: &Gossip| Some(view.my_primary()?.address.port);
        let nodes = self.running_nodes();
        let replicas = nodes.filter(|(_, view)| port_of_primary(view) == Some(primary.port));
        replicas.map(|(node, _)| node).collect()
    }

    pub(crate) fn primary_of(self, key: &[u8]) -> Result<Node, Error> {
        let owner = self.world.owner_of(key);
        let owner = self.nodes.iter().find(|node| Some(node.host) == owner);
        owner.copied().ok_or_else(|| {
            ErrorKind::InvalidState.error(format!(
                "no running node owns slot {}; restart its primary or call wait_for_failover",
                Slot::of_key(key)
            ))
        })
    }

    /// Returns the replica that a manual failover of `primary` promotes.
    pub(crate) fn successor(self, primary: Node) -> Result<Node, Error> {
        let view = self.active_primary(primary)?;
        if view.slot_count_of(&view.my_id()) == 0 {
            let message = format!("{primary} owns no slots, so it cannot be failed over");
            return Err(ErrorKind::InvalidState.error(message));
        }
        let replicas = self.replicas_of(primary);
        let mut reachable = self.reachable(primary).map(|(node, _)| node);
        let replica = reachable.find(|node| replicas.contains(node));
        replica.ok_or_else(|| no_replica(primary))
    }

    /// Splits `slots` by their current owner, omitting the slots that `target` already owns.
    pub(crate) fn sources(
        self,
        slots: &SlotSet,
        target: Node,
    ) -> Result<Vec<(Node, SlotSet)>, Error> {
        let view = self.active_primary(target)?;
        let (mut remaining, mut sources) = (slots.clone(), Vec::new());
        for (node, own_view) in self.reachable(target) {
            let owned = view.slots_of(&own_view.my_id()).intersection(slots);
            remaining.subtract(&owned);
            if node != target && !owned.is_empty() {
                sources.push((node, owned));
            }
        }
        match remaining.first() {
            None => Ok(sources),
            Some(slot) => Err(ErrorKind::InvalidState.error(format!(
                "the owner of slot {slot} is down, paused or partitioned from {target}"
            ))),
        }
    }
}

pub(crate) fn no_replica(primary: Node) -> Error {
    let message = format!("{primary} has no available replica; restart, resume or reconnect one");
    ErrorKind::InvalidState.error(message)
}
