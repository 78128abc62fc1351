//! Queries of the nodes' states and of their views of the cluster.

use shoal_config::Config;
use shoal_gossip::Gossip;
use shoal_sim::World;
use shoal_sim::shoal_core::shoal_coordinator::shoal_record::{Record, SyncEntry};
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

    pub(crate) fn is_standalone(self) -> bool {
        self.nodes.iter().all(|node| node.is_standalone())
    }

    /// Returns an error if the nodes are standalone servers.
    pub(crate) fn check_has_slots(self) -> Result<(), Error> {
        if self.is_standalone() {
            let message = "a standalone server has no slots; start a cluster of several shards";
            return Err(ErrorKind::InvalidState.error(message));
        }
        Ok(())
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
        if self.is_replica(node) {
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

    /// Returns whether `to` is active and on the same side of all partitions as `from`.
    pub(crate) fn can_reach(self, from: Node, to: Node) -> bool {
        self.reachable(from).any(|(node, _)| node == to)
    }

    /// Returns whether `node` can reach a majority of the voters of its `view`. Outside voter mode,
    /// the voters are the primaries with slots.
    pub(crate) fn reaches_majority(self, node: Node, view: &Gossip) -> bool {
        let reachable = self.reachable(node);
        let voters = reachable.filter(|(_, other)| view.is_voter(&other.my_id()));
        voters.count() >= view.quorum()
    }

    pub(crate) fn config(self, node: Node) -> Option<&'a Config> {
        Some(self.world.data(node.host)?.config())
    }

    /// Returns a running node's copy of the cluster record, which exists in voter mode.
    pub(crate) fn record(self, node: Node) -> Option<&'a Record> {
        let voters = self.world.control(node.host)?.voters()?;
        Some(voters.agreement().record()?)
    }

    pub(crate) fn has_sync_sets(self, node: Node) -> bool {
        self.record(node).is_some_and(Record::has_sync_sets)
    }

    /// Returns the number of replicas that a commit needs, which is 0 for asynchronous replication.
    pub(crate) fn min_sync_replicas(self, node: Node) -> usize {
        let record = self.record(node).filter(|record| record.has_sync_sets());
        record.map_or(0, |record| record.sync_options().min_replicas.into())
    }

    /// Returns the sync set of a running primary with slots, according to its own record.
    pub(crate) fn sync_entry(self, primary: Node) -> Option<&'a SyncEntry> {
        let id = self.world.id_of(primary.host)?;
        self.record(primary)?.sync_entry(&id)
    }

    fn is_replica(self, node: Node) -> bool {
        if self.is_standalone() {
            return self.config(node).and_then(Config::replicaof).is_some();
        }
        self.running(node).is_ok_and(|it| it.myself().is_replica())
    }

    /// Returns the node that a running replica follows.
    pub(crate) fn primary_of_replica(self, replica: Node) -> Option<Node> {
        let port = if self.is_standalone() {
            self.config(replica)?.replicaof()?.1
        } else {
            self.world.gossip(replica.host)?.my_primary()?.address.port
        };
        self.nodes.iter().copied().find(|node| node.port == port)
    }

    pub(crate) fn primaries(self) -> Vec<Node> {
        let nodes = self.running_nodes().map(|(node, _)| node);
        nodes.filter(|node| !self.is_replica(*node)).collect()
    }

    pub(crate) fn replicas_of(self, primary: Node) -> Vec<Node> {
        let mut nodes = self.nodes.to_vec();
        nodes.retain(|node| self.primary_of_replica(*node) == Some(primary));
        nodes
    }

    pub(crate) fn primary_of(self, key: &[u8]) -> Result<Node, Error> {
        if self.is_standalone() {
            let down = || ErrorKind::InvalidState.error("the primary is down; restart it first");
            return self.primaries().first().copied().ok_or_else(down);
        }
        self.owner_of(Slot::of_key(key))
    }

    /// Returns the running node that claims `slot` with the greatest config epoch.
    pub(crate) fn owner_of(self, slot: Slot) -> Result<Node, Error> {
        let owner_in = |view: &'a Gossip| view.node(&view.slot_owner(slot)?);
        let nodes = self.running_nodes();
        let claims = nodes.filter(|(_, view)| view.slot_owner(slot) == Some(view.my_id()));
        // A partitioned primary still claims the slot after its replacement has gone down.
        let is_replaced = |claim: &Gossip| {
            let mut owners = self.running_nodes().filter_map(|(_, view)| owner_in(view));
            owners.any(|owner| {
                owner.config_epoch > claim.config_epoch()
                    && self.running_nodes().all(|(_, it)| it.my_id() != owner.id)
            })
        };
        let newest = claims.max_by_key(|(_, view)| view.config_epoch());
        match newest.filter(|(_, view)| !is_replaced(view)) {
            Some((node, _)) => Ok(node),
            None => Err(ErrorKind::InvalidState.error(format!(
                "no running node owns slot {slot}; restart its primary or call wait_for_failover"
            ))),
        }
    }

    /// Returns the replica that a manual failover of `primary` promotes.
    pub(crate) fn successor(self, primary: Node) -> Result<Node, Error> {
        let view = self.active_primary(primary)?;
        if !self.is_standalone() && view.slot_count_of(&view.my_id()) == 0 {
            let message = format!("{primary} owns no slots, so it cannot be failed over");
            return Err(ErrorKind::InvalidState.error(message));
        }
        let entry = self.sync_entry(primary);
        let replica = self.reachable(primary).find(|(node, view)| {
            self.primary_of_replica(*node) == Some(primary)
                && entry.is_none_or(|it| it.members.contains_key(&view.my_id()))
        });
        let (replica, _) = replica.ok_or_else(|| no_replica(primary))?;
        if view.authority().voters().is_some() && !self.reaches_majority(primary, view) {
            return Err(ErrorKind::InvalidState.error(format!(
                "{primary} cannot reach a majority of the voters; restart, resume or reconnect them"
            )));
        }
        Ok(replica)
    }

    /// Returns an error if synchronous replication keeps `primary` from committing writes, because
    /// too few of its replicas are available.
    pub(crate) fn check_can_commit(self, primary: Node) -> Result<(), Error> {
        let mut replicas = self.replicas_of(primary);
        replicas.retain(|replica| self.can_reach(primary, *replica));
        if replicas.len() < self.min_sync_replicas(primary) {
            return Err(ErrorKind::InvalidState.error(format!(
                "{primary} has fewer than min-sync-replicas available replicas; restart, resume or \
                 reconnect them"
            )));
        }
        Ok(())
    }

    /// Splits `slots` by their current owner, omitting the slots that `target` already owns.
    pub(crate) fn sources(
        self,
        slots: &SlotSet,
        target: Node,
    ) -> Result<Vec<(Node, SlotSet)>, Error> {
        self.check_has_slots()?;
        let view = self.active_primary(target)?;
        let (mut remaining, mut sources) = (slots.clone(), Vec::new());
        for (node, own_view) in self.reachable(target) {
            let owned = view.slots_of(&own_view.my_id()).intersection(slots);
            remaining.subtract(&owned);
            if node != target && !owned.is_empty() {
                if let Some((slot, _)) = own_view.migrating().find(|(it, _)| owned.contains(*it)) {
                    let message = format!("slot {slot} is migrating; call finish_migration first");
                    return Err(ErrorKind::Rejected.error(message));
                }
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
