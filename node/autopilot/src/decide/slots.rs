//! Moves slots: out of surplus shards, and between the others.

use shoal_lifecycle::Change;

use super::planner::{Goal, Planner};
use crate::balance;
use crate::guard::MOVED_SLOTS_MAX;
use crate::layout::{Member, SLOTS};
use crate::roles::Shard;

/// The number of migrations that one decision considers, if the better ones are not possible.
const ALTERNATIVES_MAX: usize = 64;

/// Moves slots out of a shard while there are more shards than the policy allows.
pub(super) fn empty_surplus_shard(planner: &mut Planner<'_>) -> Option<Goal> {
    let wanted = planner.policy.shards?.max(1);
    let mut shards = planner.roles.shards.clone();
    let surplus = shards.len().checked_sub(wanted).filter(|it| *it > 0)?;
    // A shard that has begun to give up slots has the fewest, so it is chosen again.
    shards.sort_by_cached_key(|shard| {
        let stays = |it: &&Member| !it.is_draining && !planner.is_given_up(it);
        let copies = shard.members().filter(stays).count();
        (copies.min(planner.copies), shard.primary.slots)
    });
    let source = shards[0].primary;
    let (leaving, staying) = shards.split_at(surplus);
    let bytes = (leaving.iter().map(|it| it.primary.bytes)).fold(0, u64::saturating_add);
    if bytes > staying.iter().map(Shard::room).fold(0, u64::saturating_add) {
        planner.wait(format!(
            "The shard of {source} stays, because the data does not fit into the maxmemory of the \
             remaining shards with 10% to spare. Raise maxmemory or cluster-autopilot-shards"
        ));
        return None;
    }
    // If some shard cannot take all of the data, the sizes of the slots decide where they go.
    if staying.iter().any(|it| it.room() < bytes) {
        let primaries = |shards: &[Shard<'_>]| shards.iter().map(|it| it.primary.id).collect();
        let change = Change::MergeShards {
            from: primaries(leaving),
            to: primaries(staying),
            count: source.slots.min(MOVED_SLOTS_MAX),
        };
        return planner.propose("Emptying a surplus shard", vec![change]);
    }
    let mut targets = Vec::from_iter(staying.iter().map(|it| it.primary));
    targets.sort_by_key(|it| it.slots);
    let mut changes = targets.into_iter().filter_map(|target| {
        let room = SLOTS.div_ceil(wanted).saturating_sub(target.slots);
        (room > 0).then_some(Change::MoveSlots {
            from: source.id,
            to: target.id,
            count: room.min(source.slots).min(MOVED_SLOTS_MAX),
            bytes: None,
        })
    });
    changes.find_map(|it| planner.propose("Emptying a surplus shard", vec![it]))
}

pub(super) fn rebalance(planner: &mut Planner<'_>) -> Option<Goal> {
    let (policy, timers) = (planner.policy, planner.timers);
    if policy
        .shards
        .is_some_and(|it| it < planner.roles.shards.len())
    {
        return None;
    }
    let migrations = balance::migrations(planner.layout, &planner.roles, policy, timers.round());
    let mut migrations = migrations.take(ALTERNATIVES_MAX).peekable();
    migrations.peek()?;
    if timers.is_between_rounds(policy) {
        planner.wait("Waiting ten minutes between two rounds of balancing by memory".into());
        return None;
    }
    if !planner.require_calm() {
        return None;
    }
    migrations.find_map(|it| planner.propose("Rebalancing", vec![it]))
}
