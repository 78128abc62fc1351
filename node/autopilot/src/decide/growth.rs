//! Forms shards from the nodes that no shard needs, and makes the rest spares.
//!
//! New nodes stay empty until no more arrive. They then form all possible shards in one goal,
//! without ever having copied the data of another shard.

use core::cmp::Reverse;
use std::collections::BTreeMap;

use shoal_lifecycle::Change;

use super::copies::take_spare;
use super::planner::{Goal, Planner, attach};
use crate::layout::Member;
use crate::roles::Shard;

pub(super) fn place(planner: &mut Planner<'_>) -> Option<Goal> {
    let (copies, roles) = (planner.copies, &planner.roles);
    let room = planner.policy.room(roles.shards.len());
    let is_usable = |it: &Member| it.is_fit_replica() && planner.can_place(it);
    let (mut groups, mut rest): (Vec<_>, Vec<_>) =
        (roles.groups.iter().cloned()).partition(|it| is_usable(it.primary));
    let unused = groups.iter().map(|it| it.staying().count()).sum::<usize>();
    let spares = roles.shards.iter().map(|shard| {
        let movable = shard.spares(copies).filter(|it| planner.can_place(it));
        movable.count().min(shard.surplus(copies))
    });
    let count = room.min((unused + spares.sum::<usize>()) / copies);

    // The replicas of primaries without slots have no data, so taking them apart costs nothing.
    let mut misplaced = roles.orphans.clone();
    for (index, group) in groups.iter().chain(&rest).enumerate() {
        let kept = if index < count.min(groups.len()) {
            copies - 1
        } else {
            0
        };
        let (fit, unfit): (Vec<&Member>, Vec<_>) = (group.replicas.iter().copied())
            .filter(|it| it.is_up() && !it.is_draining)
            .partition(|it| it.is_fit_replica());
        misplaced.extend(fit.into_iter().skip(kept).chain(unfit));
    }
    let changes = misplaced.iter().map(|it| Change::Detach(it.id)).collect();
    if let Some(goal) = planner.propose("Freeing replicas that have no slots", changes) {
        return Some(goal);
    }

    let changes = match (count * copies).saturating_sub(unused) {
        0 => form_shards(planner, &mut groups, count),
        missing => detach_spares(planner, &groups, missing),
    };
    if !changes.is_empty() {
        return planner.propose_if_calm("Forming new shards", changes);
    }
    rest.append(&mut groups);
    let singles = rest.iter().filter(|it| it.is_single());
    let changes = add_spares(planner, singles.map(|it| it.primary));
    // A short shard gets an empty node after its failover, but a spare only after the grace period.
    let awaits_failover =
        |it: &Shard<'_>| !it.primary.serves() && (1..copies).contains(&it.staying().count());
    if planner.roles.shards.iter().any(awaits_failover) {
        return None;
    }
    if !changes.is_empty() && room > 0 && planner.timers.has_recent_arrival(planner.policy) {
        let seconds = planner.policy.quiet_period().as_secs();
        planner.wait(format!(
            "Waiting {seconds} s for more new nodes, which could form a shard"
        ));
        return None;
    }
    planner.propose("Adding spares", changes)
}

/// Frees `count` spares, preferably from the domains that `groups` have fewest nodes in.
fn detach_spares(planner: &Planner<'_>, groups: &[Shard<'_>], count: usize) -> Vec<Change> {
    let mut shards = planner.roles.shards.clone();
    let mut free = Vec::from_iter(groups.iter().flat_map(Shard::staying));
    let mut changes = Vec::new();
    while changes.len() < count {
        let neighbors = |node: &Member| free.iter().filter(|it| it.domain == node.domain).count();
        let Some(spare) = take_spare(planner, &mut shards, |it| Some(neighbors(it))) else {
            break;
        };
        free.push(spare);
        changes.push(Change::Detach(spare.id));
    }
    changes
}

/// Makes `count` complete shards of `groups`, and leaves only the unused single nodes in there.
fn form_shards<'a>(
    planner: &Planner<'a>,
    groups: &mut Vec<Shard<'a>>,
    count: usize,
) -> Vec<Change> {
    let (singles, mut begun): (Vec<_>, Vec<_>) = groups.drain(..).partition(Shard::is_single);
    let mut free = BTreeMap::<&str, Vec<&Member>>::new();
    for node in singles.iter().rev().map(|it| it.primary) {
        free.entry(&node.domain).or_default().push(node);
    }
    let mut primaries = BTreeMap::<&str, usize>::new();
    for shard in planner.roles.shards.iter().chain(&begun) {
        *primaries.entry(&shard.primary.domain).or_default() += 1;
    }
    begun.truncate(count);
    let mut changes = Vec::new();
    for index in 0..count {
        let mut nodes = Vec::from_iter(begun.get(index).into_iter().flat_map(Shard::staying));
        let present = nodes.len();
        // The fullest domain goes first, so that the last shards are not left with only that one.
        while nodes.len() < planner.copies
            && let Some((_, domain)) =
                (free.iter_mut().filter(|it| !it.1.is_empty())).min_by_key(|(domain, free)| {
                    let neighbors = nodes.iter().filter(|it| it.domain == **domain);
                    (neighbors.count(), Reverse(free.len()))
                })
        {
            nodes.extend(domain.pop());
        }
        let cost = |it: &&Member| (it.avoids_failover, primaries.get(&*it.domain).copied());
        let primary = begun.get(index).map(|it| it.primary);
        let Some(primary) = primary.or_else(|| nodes.iter().copied().min_by_key(cost)) else {
            break;
        };
        *primaries.entry(&primary.domain).or_default() += usize::from(present == 0);
        let replicas = nodes[present..].iter().filter(|it| it.id != primary.id);
        changes.extend(replicas.map(|it| attach(it, primary)));
    }
    let is_free = |it: &Shard<'_>| free.values().flatten().any(|node| node.id == it.primary.id);
    groups.extend(singles.into_iter().filter(is_free));
    changes
}

/// Gives each of `nodes` to a shard whose data it can hold: the one that lacks its domain, or else
/// has the fewest members.
fn add_spares<'a>(planner: &Planner<'a>, nodes: impl Iterator<Item = &'a Member>) -> Vec<Change> {
    let mut shards = planner.roles.shards.clone();
    shards.retain(|it| it.primary.serves());
    let place = |node: &'a Member| {
        let shard = shards.iter_mut().min_by_key(|it| {
            let is_spread = !it.lacks_domain_of(node, planner.copies);
            (
                !node.can_hold(it.primary),
                is_spread,
                it.members().count(),
                it.neighbors(node),
            )
        })?;
        shard.replicas.push(node);
        Some(attach(node, shard.primary))
    };
    nodes.filter_map(place).collect()
}
