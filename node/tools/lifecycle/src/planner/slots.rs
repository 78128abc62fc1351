//! The rules that all slot migrations share.

use shoal_gossip::nodes_conf::OpenSlot;
use shoal_slots::{NodeId, SlotSet};

use super::{Next, await_up, first, has_slots};
use crate::cluster::{Cluster, Node};
use crate::error::{Error, refuse};
use crate::step::{Step, slot_of};

/// Ensures that every slot has a running owner, and completes the migrations that are under way.
pub(super) fn prepare(cluster: &Cluster) -> Result<Next, Error> {
    let mut unowned = SlotSet::full();
    for owner in cluster.members().filter(has_slots) {
        first!(await_up(owner));
        unowned.subtract(&owner.slots);
    }
    if !unowned.is_empty() {
        refuse!("Slots {unowned} have no owner. Assign them first, with CLUSTER ADDSLOTSRANGE");
    }
    first!(await_placement(cluster.primaries()));
    first!(finish_atomic(cluster));
    Ok(finish_key_by_key(cluster))
}

/// Waits until `nodes` have moved the keys of a converted database to their new slots.
pub(super) fn await_placement<'a>(mut nodes: impl Iterator<Item = &'a Node>) -> Next {
    let text = |it: &Node| format!("Waiting for {} to give its keys their new slots", it.name());
    let busy = nodes.find(|it| it.status.is_placing_keys);
    busy.map(text).map_or(Next::Done, Next::Wait)
}

/// Fails if `step` would begin to move an unsharded database key by key, which the nodes refuse.
pub(super) fn check_method(cluster: &Cluster, step: &Step) -> Result<(), Error> {
    if let Step::Migrate {
        slots,
        source,
        is_atomic: false,
        ..
    } = step
        && let Some(Node { status, .. }) = cluster.node(source.id)
        && let Some(db) = status.unsharded.iter().find(|db| {
            let slot = status.unsharded.slot_of(*db);
            slot.is_some_and(|it| slots.contains(it) && !status.is_open(it))
        })
    {
        refuse!(
            "The unsharded database {db} can move only atomically. Allow this user to run CLUSTER \
             MIGRATESLOTS and CLUSTER GETSLOTMIGRATIONS"
        );
    }
    Ok(())
}

/// Moves `slots` to the shard of `to`, one owner at a time.
pub(super) fn move_to(cluster: &Cluster, slots: &SlotSet, to: &Node) -> Result<Next, Error> {
    first!(prepare(cluster)?);
    let target = cluster.primary_of(to);
    super::check_stores_data(target)?;
    first!(await_up(target));
    let mut sources = cluster.primaries().filter(|node| node.id != target.id);
    Ok(match sources.find(|node| node.slots.intersects(slots)) {
        Some(source) => migrate(source.slots.intersection(slots), source, target),
        None => Next::Done,
    })
}

/// Starts a migration, atomically if both nodes support that.
pub(super) fn migrate(slots: SlotSet, source: &Node, target: &Node) -> Next {
    if let Some(node) = [source, target].iter().find(|it| !it.status.is_cluster_ok) {
        return Next::Wait(format!("Waiting for cluster_state:ok on {}", node.name()));
    }
    // While Valkey 9.1 imports slots, it and its replicas can apply a write to the wrong database.
    let has_databases = |node: &Node| node.status.databases.iter().any(|&db| db != 0);
    let is_unsafe = target.status.is_valkey && (has_databases(source) || has_databases(target));
    let is_atomic = [source, target]
        .iter()
        .all(|it| it.status.migrations.is_some())
        && !is_unsafe;
    step(slots, source, target, is_atomic)
}

fn step(slots: SlotSet, source: &Node, target: &Node, is_atomic: bool) -> Next {
    Next::Step(Step::Migrate {
        slots: Box::new(slots),
        source: source.name(),
        target: target.name(),
        is_atomic,
    })
}

fn finish_atomic(cluster: &Cluster) -> Next {
    let node = |id: &str| cluster.node(NodeId::parse(id.as_bytes()).ok()?);
    for reporter in cluster.primaries() {
        for row in reporter.status.migrations.iter().flatten() {
            match (node(&row.source), node(&row.target)) {
                (Some(source), Some(target)) if source.id == reporter.id => {
                    return step(row.slot_set(), source, target, true);
                }
                // The source's row decides. Without one, the target is about to end the import.
                (Some(source), _) if source.status.migrations.iter().flatten().count() > 0 => {}
                _ => {
                    return Next::Wait(format!("Waiting for {} to end an import", reporter.name()));
                }
            }
        }
    }
    Next::Done
}

/// Completes or undoes the migration of a slot that an interrupted run has left open.
fn finish_key_by_key(cluster: &Cluster) -> Next {
    for source in cluster.primaries() {
        for open in &source.status.open_slots {
            if let OpenSlot::Migrating { slot, to } = *open
                && source.slots.contains(slot)
                && let Some(target) = cluster.node(to).map(|it| cluster.primary_of(it))
                && target.id != source.id
            {
                return match await_up(target) {
                    Next::Done => step([slot].into_iter().collect(), source, target, false),
                    wait => wait,
                };
            }
        }
    }
    // The source had not begun, or the target has already taken the slot.
    let mut open = (cluster.primaries()).filter_map(|it| Some((it, it.status.open_slots.first()?)));
    open.next().map_or(Next::Done, |(node, open)| {
        let (slot, node) = (slot_of(*open), node.name());
        Next::Step(Step::CloseSlot { slot, node })
    })
}
