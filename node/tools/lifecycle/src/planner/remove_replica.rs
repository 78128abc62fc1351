//! Removes one node that owns no slots: a replica, an arbiter, or a primary that was failed over.

use shoal_slots::NodeId;

use super::failover::is_stopped;
use super::{Next, await_sync, first, remove, votes};
use crate::cluster::{Cluster, Node};
use crate::error::{Error, refuse};

pub(super) fn next(cluster: &Cluster, id: Option<NodeId>) -> Result<Next, Error> {
    let Some(node) = cluster.members().find(|node| Some(node.id) == id) else {
        return Ok(Next::Done);
    };
    let (name, primary) = (node.name(), cluster.current_primary_of(node));
    if !node.slots.is_empty() || node.is_migrating() {
        refuse!(
            "{name} is a primary that owns or imports slots. First make it a replica with shoal \
             failover, or remove its whole shard with shoal remove-shard"
        );
    }
    if cluster.replicas_of(node.id).any(Node::is_up) {
        refuse!("{name} is the primary of a shard with replicas. Use shoal remove-shard");
    }
    if !primary.slots.is_empty() {
        // A restarted primary reports the cluster as down while it waits for a newer copy.
        let is_waiting = !primary.status.is_cluster_ok && cluster.unserved_slots() == 0;
        if is_stopped(&primary) || is_waiting && !node.is_synced() {
            refuse!(
                "The primary {} does not serve, so {name} may have the newest copy of its data. \
                 Restore the shard first",
                primary.name()
            );
        }
        first!(keep_sync_set(cluster, node, primary)?);
    }
    first!(votes::withdraw(cluster, &[node]));
    Ok(remove::retire(&[node], id))
}

/// Ensures that the sync set of `primary` can spare `leaving`.
fn keep_sync_set(cluster: &Cluster, leaving: &Node, primary: &Node) -> Result<Next, Error> {
    let is_needed = leaving.is_synced() && !leaving.is_outside_sync_set();
    let Some(sync) = primary.status.sync.as_ref().filter(|_| is_needed) else {
        return Ok(Next::Done);
    };
    let (others, min) = (others(cluster, leaving), sync.min_replicas);
    let others = Vec::from_iter(others.filter(|node| node.is_sync_eligible()));
    if others.len() < min {
        refuse!(
            "Without {}, its shard would stop serving, because min-sync-replicas is {min}. Add \
             another replica first, or lower that option with CLUSTER CONFIG-SET",
            leaving.name()
        );
    }
    let (ready, joining): (Vec<&Node>, _) = others.iter().partition(|node| node.is_synced());
    let awaited = joining.first().filter(|_| ready.len() < min);
    Ok(awaited.map_or(Next::Done, |node| await_sync(node)))
}

/// Warns if the removal of `node` leaves its shard without a running replica.
pub(super) fn warning(cluster: &Cluster, node: &Node) -> Option<String> {
    let primary = cluster.current_primary_of(node);
    let is_last = !others(cluster, node).any(Node::is_synced);
    (is_last && !primary.slots.is_empty()).then(|| {
        let primary = primary.name();
        format!("{primary} will have no synchronized replica, so its shard cannot fail over")
    })
}

/// Returns the other running replicas in the shard of `node`.
fn others<'a>(cluster: &'a Cluster, node: &'a Node) -> impl Iterator<Item = &'a Node> {
    let replicas = cluster.replicas_of(cluster.current_primary_of(node).id);
    replicas.filter(|it| it.is_up() && it.id != node.id)
}
