//! Spreads the copies of each shard, and the primaries, over the failure domains.
//!
//! Each goal strictly improves the spread, so no later goal reverts it.

use std::collections::BTreeMap;

use shoal_lifecycle::Change;

use super::planner::{Goal, Planner, attach};

/// Moves a spare whose shard does not need its domain to a shard that lacks that domain.
pub(super) fn copies(planner: &mut Planner<'_>) -> Option<Goal> {
    let (copies, shards) = (planner.copies, &planner.roles.shards);
    let spares = shards.iter().flat_map(|shard| {
        (shard.spares(copies)).filter(move |it| !shard.needs_domain_of(it, copies))
    });
    let change = spares
        .filter(|it| planner.can_place(it))
        .find_map(|spare| {
            let shard = (shards.iter().filter(|it| spare.can_hold(it.primary)))
                .find(|it| it.lacks_domain_of(spare, copies))?;
            Some(attach(spare, shard.primary))
        })?;
    planner.propose_if_calm("Spreading the copies", vec![change])
}

/// Promotes a replica whose domain has at least two primaries fewer than that of its primary.
pub(super) fn primaries(planner: &mut Planner<'_>) -> Option<Goal> {
    let mut counts = BTreeMap::<&str, usize>::new();
    for shard in &planner.roles.shards {
        *counts.entry(&shard.primary.domain).or_default() += 1;
    }
    let count = |domain: &str| counts.get(domain).copied().unwrap_or(0);
    let mut failovers = Vec::new();
    for shard in &planner.roles.shards {
        for replica in shard.staying().filter(|it| !it.avoids_failover) {
            let gain = count(&shard.primary.domain).saturating_sub(count(&replica.domain));
            if gain >= 2 {
                failovers.push((gain, replica.id));
            }
        }
    }
    failovers.sort_unstable();
    failovers.into_iter().rev().find_map(|(_, id)| {
        planner.propose_if_calm("Spreading the primaries", vec![Change::Promote(id)])
    })
}
