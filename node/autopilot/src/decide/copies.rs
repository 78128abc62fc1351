//! Adds replicas to the shards that have too few.

use core::cmp::Reverse;

use super::planner::{Goal, Planner, attach};
use crate::guard;
use crate::layout::Member;
use crate::roles::Shard;

/// Places replacements, and fills the shards: with empty nodes immediately, and with nodes from
/// other shards once the missing members are given up.
pub(super) fn refill(planner: &mut Planner<'_>) -> Option<Goal> {
    let (copies, roles) = (planner.copies, &planner.roles);
    let (mut shards, mut changes) = (roles.shards.clone(), Vec::new());
    for &(replacement, index) in &roles.replacements {
        changes.push(attach(replacement, shards[index].primary));
        if planner.can_place(replacement) {
            shards[index].replicas.push(replacement);
        }
    }
    let is_usable = |it: &&Member| {
        let is_fit = it.has_settings
            && it.is_sync_eligible
            && !it.memory.is_disk_failing()
            && !it.is_migrating;
        is_fit && it.is_up() && !it.is_draining && planner.can_place(it)
    };
    let singles = roles.groups.iter().filter(|it| it.is_single());
    let mut empty = Vec::from_iter(singles.map(|it| it.primary).filter(is_usable));
    let is_short = |it: &Shard<'_>| it.primary.serves() && it.staying().count() < copies;
    while let Some((node, index)) = take_best(&mut empty, &shards, is_short) {
        changes.push(attach(node, shards[index].primary));
        shards[index].replicas.push(node);
    }

    let stays_short = |shard: &Shard<'_>| {
        let may_return = |it: &&Member| !it.is_up() && !planner.is_given_up(it);
        let expected = shard.staying().count() + shard.members().filter(may_return).count();
        shard.primary.serves() && expected < copies
    };
    let unused = roles.groups.iter().flat_map(|it| &it.replicas);
    let mut unused = Vec::from_iter(unused.chain(&roles.orphans).copied().filter(is_usable));
    while let Some((node, index)) = take_best(&mut unused, &shards, stays_short) {
        changes.push(attach(node, shards[index].primary));
        shards[index].replicas.push(node);
    }
    while let Some(index) = (0..shards.len())
        .filter(|index| stays_short(&shards[*index]))
        .min_by_key(|index| shards[*index].staying().count())
    {
        let short = shards[index].clone();
        let cost = |it: &Member| it.can_hold(short.primary).then(|| short.neighbors(it));
        let Some(node) = take_spare(planner, &mut shards, cost) else {
            break;
        };
        changes.push(attach(node, short.primary));
        shards[index].replicas.push(node);
    }
    planner.propose("Restoring copies", changes)
}

/// Removes from `nodes` the best one for the neediest of the shards that are short, and returns it
/// with the index of that shard.
fn take_best<'a>(
    nodes: &mut Vec<&'a Member>,
    shards: &[Shard<'_>],
    is_short: impl Fn(&Shard<'_>) -> bool,
) -> Option<(&'a Member, usize)> {
    let short = shards.iter().enumerate().filter(|it| is_short(it.1));
    let short = short.filter(|it| nodes.iter().any(|node| node.can_hold(it.1.primary)));
    let fewest = short.clone().map(|it| it.1.staying().count()).min()?;
    let neediest = short.filter(|it| it.1.staying().count() == fewest);
    let mut best = None;
    for (index, shard) in neediest {
        let fitting = nodes
            .iter()
            .zip(0..)
            .filter(|it| it.0.can_hold(shard.primary));
        let (cost, at) = fitting.map(|(it, at)| (shard.neighbors(it), at)).min()?;
        best = best.into_iter().chain([(cost, index, at)]).min();
        if cost == 0 {
            break;
        }
    }
    best.map(|(_, index, at)| (nodes.remove(at), index))
}

/// Removes a spare from one of `shards`: one whose domain its shard does not need, and among those,
/// one with the lowest `cost`. A spare without a cost is unsuitable.
pub(super) fn take_spare<'a>(
    planner: &Planner<'_>,
    shards: &mut [Shard<'a>],
    cost: impl Fn(&Member) -> Option<usize>,
) -> Option<&'a Member> {
    let copies = planner.copies;
    let spares = (shards.iter().enumerate())
        .flat_map(|(index, shard)| shard.spares(copies).map(move |it| (index, it)));
    let spares = spares.filter(|it| planner.can_place(it.1) && cost(it.1).is_some());
    let (index, node) = spares.min_by_key(|&(index, node)| {
        let (shard, cost) = (&shards[index], cost(node));
        let is_needed = shard.needs_domain_of(node, copies);
        (is_needed, cost, Reverse(shard.staying().count()))
    })?;
    shards[index].replicas.retain(|it| it.id != node.id);
    Some(node)
}

/// Describes the part of the target for which the cluster has too few nodes.
pub(super) fn shortage(planner: &Planner<'_>) -> Option<String> {
    let (copies, roles) = (planner.copies, &planner.roles);
    if let Some(shard) = roles.shards.iter().find(|it| it.staying().count() < copies) {
        let (primary, count) = (shard.primary, shard.staying().count());
        let mut running = shard.replicas.iter().filter(|it| it.is_up());
        if let Some(reason) = running.find_map(|it| guard::check_memory(it, primary).err()) {
            return Some(reason);
        }
        return Some(format!(
            "The shard of {primary} has {count} of {copies} copies, and there is no spare. Add a \
             node"
        ));
    }
    let is_stray = |it: &&Member| it.primary.is_none() && it.slots == 0 && it.has_keys;
    if let Some(node) = planner.layout.up().find(is_stray) {
        return Some(format!(
            "{node} has keys but no slots, so it joins no shard. To delete them, run FLUSHALL on it"
        ));
    }
    let formed = roles.groups.iter();
    let formed = formed.filter(|it| it.staying().count() >= copies);
    let count = roles.shards.len() + formed.count();
    let wanted = planner.policy.shards.filter(|wanted| *wanted > count)?;
    Some(match planner.policy.is_unsharded {
        true => "No shard is added with sentinel-port or cluster-allow-cross-slot-keys".into(),
        false => format!(
            "The cluster has {count} of {wanted} shards, and each needs {copies} nodes. Add nodes"
        ),
    })
}
