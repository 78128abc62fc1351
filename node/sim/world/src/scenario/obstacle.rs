//! The explanation of a failover that does not happen.

use std::collections::BTreeSet;

use shoal_simnet::HostId;
use shoal_slots::NodeId;

use crate::world::World;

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
        return Some("no node is running".into());
    };
    let reachable = BTreeSet::from_iter(views.iter().map(|view| view.my_id()));
    let ids = view.nodes().map(|node| node.id);
    let primaries = Vec::from_iter(ids.filter(|id| view.slot_count_of(id) > 0));
    let lost = Vec::from_iter(primaries.iter().filter(|id| !reachable.contains(id)));
    if lost.is_empty() {
        return None;
    }
    let has_replica = |id: &NodeId| views.iter().any(|view| view.myself().primary == Some(*id));
    if let Some(primary) = lost.iter().find(|id| !has_replica(id)) {
        return Some(format!("{} has no reachable replica", name(primary)));
    }
    let (electors, kind, advice) = match world.newest_record().filter(|record| record.is_active()) {
        Some(record) => (
            Vec::from_iter(record.voters().keys().copied()),
            "voters",
            "",
        ),
        None => (
            primaries,
            "primaries",
            ". Replicas vote only as voters: try --recommended, or --voters 3",
        ),
    };
    let present = electors.iter().filter(|id| reachable.contains(id)).count();
    let total = electors.len();
    (present <= total / 2).then(|| {
        format!(
            "an election needs a majority of the {kind}, but {present} of {total} can be \
             reached{advice}"
        )
    })
}
