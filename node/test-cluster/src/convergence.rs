//! The conditions for which operations wait.

use shoal_gossip::Gossip;
use shoal_slots::{ClusterState, SLOT_COUNT};

use crate::driver::Check;
use crate::topology::{Topology, no_replica};
use crate::{Error, Node};

/// Checks whether the nodes have settled after an operation.
pub(crate) struct Convergence<'a> {
    topology: Topology<'a>,
}

impl<'a> Convergence<'a> {
    pub(crate) const fn new(topology: Topology<'a>) -> Self {
        Self { topology }
    }

    /// Returns the node that serves the shard of `old` in its place, once the cluster has converged.
    pub(crate) fn check_replaced(&self, old: Node) -> Result<Check<Node>, Error> {
        self.topology.member(old)?;
        let shares_shard = |view: &Gossip| {
            let mut peers = view.nodes();
            peers.any(|peer| peer.address.port == old.port && peer.shard == view.my_shard())
        };
        let others = self
            .topology
            .active_nodes()
            .filter(|(node, _)| *node != old);
        let shard: Vec<_> = others.filter(|(_, view)| shares_shard(view)).collect();
        if shard.is_empty() {
            return Err(no_replica(old));
        }
        // A replaced primary on the other side of a partition still claims its role, with a lower
        // config epoch.
        let old_view = self.topology.world.gossip(old.host).map(|view| (old, view));
        let shard = shard.into_iter().chain(old_view);
        let primaries = shard.filter(|(_, view)| view.myself().is_primary());
        let newest = primaries.max_by_key(|(_, view)| view.config_epoch());
        Ok(match newest.filter(|(node, _)| *node != old) {
            Some((new, _)) => self.check_converged().map(|()| new),
            None => Err(format!(
                "no replica has won an election, which needs {old} to be unreachable and a \
                 majority of the primaries to be reachable"
            )),
        })
    }

    /// Checks that each active node is up to date with all nodes that it can reach.
    pub(crate) fn check_converged(&self) -> Check<()> {
        let mut nodes = self.topology.active_nodes();
        nodes.try_for_each(|(node, view)| self.check_node(node, view))
    }

    fn check_node(&self, node: Node, view: &Gossip) -> Check<()> {
        let mut reachable_slots = 0;
        for (other, own_view) in self.topology.reachable(node) {
            let actual = own_view.myself();
            // The peer is unknown after `CLUSTER FORGET` or `CLUSTER RESET`.
            let Some(peer) = view.node(&actual.id) else {
                continue;
            };
            if !peer.is_alive() {
                return Err(format!("{node} flags {other} as failing"));
            }
            if peer.primary != actual.primary
                || view.slots_digest_of(&peer.id) != own_view.slots_digest_of(&peer.id)
            {
                return Err(format!("{node} has an outdated role or slots for {other}"));
            }
            if view.myself().primary == Some(peer.id) && !self.is_caught_up(node, other) {
                return Err(format!(
                    "{node} has not caught up with its primary, {other}"
                ));
            }
            reachable_slots += view.slot_count_of(&peer.id);
        }
        if reachable_slots == usize::from(SLOT_COUNT) && view.state() != ClusterState::Ok {
            return Err(format!("{node} reports cluster_state:fail"));
        }
        Ok(())
    }

    fn is_caught_up(&self, replica: Node, primary: Node) -> bool {
        let offset = |node: Node| {
            Some(
                self.topology
                    .world
                    .data(node.host)?
                    .replication_status()
                    .offset,
            )
        };
        self.topology.world.is_in_sync(replica.host) && offset(replica) == offset(primary)
    }
}
