//! Checks that the nodes can restart one at a time without losing the quorum or a last copy.

use super::Target;
use crate::cluster::{Cluster, Node};
use crate::drain::Leaving;
use crate::error::{Error, refuse};

/// Fails if the rolling restart that follows the operation would stop a node that the cluster needs.
pub(super) fn check(cluster: &Cluster, target: &Target, leaving: &Leaving) -> Result<(), Error> {
    if let Some(text) = obstacle(cluster, target, leaving) {
        refuse!(
            "{text}. Repair the cluster first. If the restart is the repair, add --allow-outage, or \
             set hook.allowOutage in the chart"
        );
    }
    Ok(())
}

/// Describes the first running node that the cluster cannot spare. The members in `leaving` count as
/// available, because their drain replaces their votes and their copies before the restart.
pub(super) fn obstacle(cluster: &Cluster, target: &Target, leaving: &Leaving) -> Option<String> {
    if !target.is_before_restart || target.allows_outage {
        return None;
    }
    let number = |node: &Node| {
        target
            .drain
            .iter()
            .find_map(|series| series.number_of(node))
    };
    let mut staying = cluster.up().filter(|node| !leaving.ids.contains(&node.id));
    staying.find_map(|stopped| {
        let is_restored = |other: &Node| {
            let numbers = number(other).zip(number(stopped));
            leaving.ids.contains(&other.id)
                || target.restarts_highest_first && numbers.is_some_and(|(its, own)| its > own)
        };
        let others = cluster.members().filter(|node| node.id != stopped.id);
        let name = stopped.name();

        let can_vote =
            |node: &&Node| is_restored(node) || node.is_up() && !cluster.has_lost_vote(node.id);
        let votes = (others.clone().filter(|node| node.is_voter()))
            .filter(can_vote)
            .count();
        let voters = cluster.voters().count();
        if stopped.is_voter() && 2 * votes <= voters {
            return Some(format!(
                "A restart of {name} would cost the quorum, because it leaves {votes} of the \
                 {voters} voters"
            ));
        }

        let primary = cluster.current_primary_of(stopped);
        let has_copy = |node: &Node| node.is_up() && (node.id == primary.id || node.is_synced());
        let mut shard = others.filter(|node| cluster.current_primary_of(node).id == primary.id);
        let has_other_copy = shard.any(|node| has_copy(node) || is_restored(node));
        // A replica whose primary is down has no link, but still has the data.
        let is_copy = has_copy(stopped) || !primary.is_up();
        (!primary.slots.is_empty() && is_copy && !has_other_copy)
            .then(|| format!("A restart of {name} would stop the last copy of its shard"))
    })
}
