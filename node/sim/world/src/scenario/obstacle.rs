//! The explanation of a failover that does not happen.

use std::collections::BTreeSet;

use shoal_simnet::HostId;
use shoal_slots::NodeId;

use crate::world::World;

const TRACE: &str = "--trace writes the logs of the nodes";

/// Returns the reason why a primary with slots cannot be replaced, if the clients cannot reach one.
///
/// `reachable` has the running nodes on the clients' side of the network, and `name` describes a
/// node, even one that is down.
pub(super) fn failover_obstacle(
    world: &World,
    reachable: &[HostId],
    name: impl Fn(&NodeId) -> String,
) -> Option<String> {
    let views = Vec::from_iter(reachable.iter().filter_map(|host| world.gossip(*host)));
    let Some(view) = views.first() else {
        return Some(format!(
            "the clients cannot reach any running node. {TRACE}"
        ));
    };
    let ids = BTreeSet::from_iter(views.iter().map(|view| view.my_id()));
    let members = view.nodes().map(|node| node.id);
    let primaries = Vec::from_iter(members.filter(|id| view.slot_count_of(id) > 0));
    let lost = Vec::from_iter(primaries.iter().filter(|id| !ids.contains(id)));
    let first_lost = lost.first()?;
    let has_replica = |id: &NodeId| views.iter().any(|view| view.myself().primary == Some(*id));
    if let Some(primary) = lost.iter().find(|id| !has_replica(id)) {
        return Some(format!("{} has no reachable replica", name(primary)));
    }
    let record = world.newest_record().filter(|record| record.is_active());
    let (electors, kind) = match record {
        Some(record) => (Vec::from_iter(record.voters().keys().copied()), "voters"),
        None => (primaries.clone(), "primaries"),
    };
    let present = electors.iter().filter(|id| ids.contains(id)).count();
    let total = electors.len();
    if present > total / 2 {
        let primary = name(first_lost);
        return Some(format!(
            "no replica of {primary} has won an election. {TRACE}"
        ));
    }
    // Both flags make the first three nodes voters.
    let would_have_majority = reachable.iter().filter(|host| host.0 < 3).count() >= 2;
    let advice = match record.is_none() && would_have_majority {
        true => ". Replicas vote only as voters: try --recommended, or --voters 3",
        false => "",
    };
    Some(format!(
        "an election needs a majority of the {kind}, but {present} of {total} can be reached{advice}"
    ))
}
