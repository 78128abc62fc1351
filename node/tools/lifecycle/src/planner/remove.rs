//! Drains a shard, and removes nodes from the cluster.
//!
//! A node is reset before the members forget it. If the run is interrupted in between, the members
//! still list a node that knows no peer, which the next run recognizes. In the opposite order, the
//! node could no longer be found.

use std::collections::BTreeSet;

use shoal_slots::{NodeId, SlotSet};

use super::balance::descending;
use super::{Next, first, has_slots, slots, votes};
use crate::cluster::{Cluster, Node, State};
use crate::copies::check_primary_has_keys_of;
use crate::error::{Error, refuse};
use crate::step::Step;

/// Returns the nodes of the shard of `named`, and the nodes that an interrupted removal has reset.
pub(super) fn leaving(cluster: &Cluster, named: Option<&Node>) -> Result<BTreeSet<NodeId>, Error> {
    let Some(named) = named else {
        return Ok(BTreeSet::new());
    };
    let primary = cluster.current_primary_of(named).id;
    let is_reset = |node: &Node| {
        node.state == State::Detached && node.status.is_alone() && node.slots.is_empty()
    };
    let members = cluster.members();
    let leaving = members.filter(|it| cluster.current_primary_of(it).id == primary || is_reset(it));
    let leaving = leaving.map(|node| node.id).collect();
    check_root_stays(cluster, &leaving)?;
    Ok(leaving)
}

/// Fails if the member through which the operator has named the cluster is about to leave it. The
/// same command could not be run again after an interruption.
pub(super) fn check_root_stays(cluster: &Cluster, leaving: &BTreeSet<NodeId>) -> Result<(), Error> {
    let Some(root) = cluster
        .node(cluster.root)
        .filter(|it| leaving.contains(&it.id))
    else {
        return Ok(());
    };
    match cluster.up().find(|node| !leaving.contains(&node.id)) {
        Some(other) => refuse!(
            "{} would leave the cluster. Name the cluster by a node that stays, such as {}",
            root.name(),
            other.name()
        ),
        None => refuse!("No running node would remain in the cluster"),
    }
}

pub(super) fn next(
    cluster: &Cluster,
    named: Option<NodeId>,
    leaving: &BTreeSet<NodeId>,
) -> Result<Next, Error> {
    let nodes = cluster.members().filter(|node| leaving.contains(&node.id));
    let mut nodes = Vec::from_iter(nodes);
    if let Some(source) = nodes.iter().copied().find(has_slots) {
        for node in &nodes {
            check_primary_has_keys_of(cluster, node)?;
        }
        // A node that followed its last slot to another shard would make the next run drain that
        // shard.
        let mut running = nodes.iter().filter(|node| node.is_up());
        if let Some(node) = running.find(|node| !node.status.stays_in_shard()) {
            return Ok(Next::Step(Step::PinToShard(node.name())));
        }
        first!(slots::prepare(cluster)?);
        let targets = cluster.primaries().filter(|it| !leaving.contains(&it.id));
        return drain(source, &Vec::from_iter(targets));
    }
    // A migration to this shard would give it slots again.
    if nodes.iter().any(|node| node.is_migrating()) {
        first!(slots::prepare(cluster)?);
    }
    first!(votes::withdraw(cluster, &nodes));
    // The named node goes last, because the next run finds the shard through it.
    nodes.sort_by_key(|node| (Some(node.id) == named, node.primary.is_none()));
    Ok(retire(&nodes, named))
}

/// Removes `nodes`, which own no slots, in the given order.
pub(super) fn retire(nodes: &[&Node], last: Option<NodeId>) -> Next {
    // A node that is down belongs to the shard only while its primary or successor is listed.
    let is_dead_follower = |node: &&&Node| {
        let has_primary = node.primary.or(node.successor).is_some();
        node.state == State::Down && has_primary && Some(node.id) != last
    };
    if let Some(node) = nodes.iter().find(is_dead_follower) {
        return Next::Step(Step::Forget(node.name()));
    }
    match (nodes.iter().find(|node| node.is_up()), nodes.first()) {
        (Some(node), _) => Next::Step(Step::Reset(node.name())),
        (None, Some(node)) => Next::Step(Step::Forget(node.name())),
        (None, None) => Next::Done,
    }
}

/// Moves slots from `source` to the target with the fewest, so that the targets end up level.
fn drain(source: &Node, targets: &[&Node]) -> Result<Next, Error> {
    let Some(target) = targets.iter().min_by_key(|node| node.slots.len()) else {
        refuse!("No other shard can take the slots of {}", source.name());
    };
    let (left, sizes) = (source.slots.len(), targets.iter().map(|it| it.slots.len()));
    let sizes = Vec::from_iter(sizes);
    let room = |level: &usize| {
        sizes
            .iter()
            .map(|it| level.saturating_sub(*it))
            .sum::<usize>()
    };
    let level = (target.slots.len()..).find(|level| room(level) >= left);
    let mut count = level.map_or(left, |level| left.min(level - target.slots.len()));
    // If an empty primary claimed all slots at once, the shard would take that for a failover, and
    // replicate it.
    if target.slots.is_empty() && count == left {
        count = (count - 1).max(1);
    }
    let moved: SlotSet = descending(&source.slots).take(count).collect();
    Ok(slots::migrate(moved, source, target))
}
