//! Removes the members that are given up or drained.

use shoal_lifecycle::Change;

use super::planner::{Goal, Planner};
use crate::layout::Member;

pub(super) fn forget(planner: &mut Planner<'_>) -> Option<Goal> {
    let members = planner.layout.members.iter();
    let gone = members.filter(|it| planner.is_given_up(it));
    let changes = gone.map(|it| Change::Forget(it.id)).collect();
    planner.propose("Removing the members that are gone", changes)
}

/// Takes the primary role and then the copy from each draining node, and finally resets it.
pub(super) fn drain(planner: &mut Planner<'_>) -> Option<Goal> {
    let layout = planner.layout;
    for node in layout.up().filter(|it| it.is_draining) {
        let changes = match (node.primary, node.slots) {
            (Some(_), _) => vec![Change::Detach(node.id)],
            (None, 0) => vec![Change::Reset(node.id)],
            (None, _) => promotions(planner, node),
        };
        let purpose = format!("Draining {node}");
        let mut changes = changes.into_iter();
        if let Some(goal) = changes.find_map(|it| planner.propose(&purpose, vec![it])) {
            return Some(goal);
        }
    }
    None
}

/// Returns the failovers that would replace `primary`, the best first.
fn promotions(planner: &mut Planner<'_>, primary: &Member) -> Vec<Change> {
    let layout = planner.layout;
    let stays = |it: &&Member| it.is_up() && it.is_sync_eligible && !it.is_draining;
    let mut replicas = Vec::from_iter(layout.replicas_of(primary.id).filter(stays));
    replicas.sort_by_cached_key(|replica| {
        let owners = layout.up().filter(|it| it.slots > 0 && it.id != primary.id);
        let neighbors = owners.filter(|it| it.domain == replica.domain);
        (replica.avoids_failover, neighbors.count())
    });
    if replicas.is_empty() {
        planner.wait(format!(
            "{primary} stays until a replica can take over its shard. Add a node, or lower \
             cluster-autopilot-shards"
        ));
    }
    replicas.iter().map(|it| Change::Promote(it.id)).collect()
}
