//! Keeps three or five running voters, in different failure domains.
//!
//! A vote moves in two goals. The first adds a voter, and the second removes the least useful one
//! because there is one too many. The second goal therefore needs no timer, even on a new leader.

use std::collections::BTreeSet;

use shoal_lifecycle::Change;

use super::planner::{Goal, Planner};
use crate::layout::{Health, Member, Vote};
use crate::timers::Subject;

const FEW: usize = 3;
/// The number of voters if there are as many failure domains.
const MANY: usize = 5;

/// Replaces the voters that cannot stay, and completes a move that has begun.
pub(super) fn repair(planner: &mut Planner<'_>) -> Option<Goal> {
    let voters = Vec::from_iter(planner.layout.voters());
    let is_lost = |it: &&&Member| it.vote == Vote::Lost && it.is_up() && !it.is_draining;
    for lost in voters.iter().filter(is_lost) {
        let change = Change::AddVoters(vec![lost.id]);
        if let Some(goal) = planner.propose("Restoring a lost vote", vec![change]) {
            return Some(goal);
        }
    }
    let leaving = voters.iter().filter(|it| must_leave(planner, it));
    let (old, leaving) = (leaving.clone().next(), leaving.count());
    let available = voters.len() - leaving + others(planner).count();
    let wanted = if voters.len().min(available) >= MANY {
        MANY
    } else {
        FEW
    };
    if voters.len() != wanted {
        return resize(planner, voters, wanted);
    }
    let old = *voters
        .iter()
        .find(|it| can_move_early(planner, &voters, it))
        .or(old)?;
    let replacement = planner.layout.replacement_of(old).map(|it| it.id);
    let staying = Vec::from_iter(voters.iter().copied().filter(|it| it.id != old.id));
    let replacement = candidates(planner).find(|it| Some(it.id) == replacement);
    let Some(new) = replacement.or_else(|| best_candidate(planner, &staying)) else {
        planner.wait(format!("No node can take the vote of {old}. Add a node"));
        return None;
    };
    let change = Change::AddVoters(vec![new.id]);
    planner.propose(&format!("Moving the vote of {old}"), vec![change])
}

/// Adapts the voters to the failure domains, and prefers arbiters.
pub(super) fn spread(planner: &mut Planner<'_>) -> Option<Goal> {
    let voters = Vec::from_iter(planner.layout.voters());
    let staying = planner.layout.up().filter(|it| !it.is_draining);
    let domains = BTreeSet::from_iter(staying.map(|it| &it.domain)).len();
    let wanted = if domains >= MANY { MANY } else { FEW };
    if voters.len() != wanted {
        return planner
            .require_calm()
            .then(|| resize(planner, voters, wanted))?;
    }
    let before = cost(&voters);
    let new = candidates(planner).find(|new| {
        let mut after = [&voters[..], &[*new]].concat();
        let old = least_useful(planner, &after).map(|it| it.id);
        after.retain(|it| Some(it.id) != old);
        cost(&after) < before
    })?;
    let change = Change::AddVoters(vec![new.id]);
    planner.propose_if_calm("Spreading the votes", vec![change])
}

fn resize<'a>(
    planner: &mut Planner<'a>,
    mut voters: Vec<&'a Member>,
    wanted: usize,
) -> Option<Goal> {
    let purpose = format!("Keeping {wanted} voters");
    if voters.len() > wanted {
        let change = Change::RemoveVoter(least_useful(planner, &voters)?.id);
        return planner.propose(&purpose, vec![change]);
    }
    // All are added together, because an even number of voters tolerates no more failures.
    let mut added = Vec::new();
    while voters.len() < wanted {
        let Some(new) = best_candidate(planner, &voters) else {
            planner.wait(format!(
                "Too few nodes can vote for {wanted} voters. Add a node"
            ));
            return None;
        };
        voters.push(new);
        added.push(new.id);
    }
    planner.propose(&purpose, vec![Change::AddVoters(added)])
}

/// A vote has no data, so it need not wait for the grace period. But it must not crowd a failure
/// domain, whose loss would then cost the majority even after `old` has returned.
fn can_move_early(planner: &Planner<'_>, voters: &[&Member], old: &Member) -> bool {
    let staying = Vec::from_iter(voters.iter().copied().filter(|it| it.id != old.id));
    old.health == Health::Down
        && best_candidate(planner, &staying)
            .is_some_and(|new| neighbors(&staying, new) <= neighbors(&staying, old))
}

fn must_leave(planner: &Planner<'_>, voter: &Member) -> bool {
    voter.is_draining || planner.is_given_up(voter) || voter.vote == Vote::Lost && !voter.is_up()
}

/// Returns the running members that stay and have no vote.
fn others<'a>(planner: &Planner<'a>) -> impl Iterator<Item = &'a Member> + use<'a> {
    (planner.layout.up()).filter(|it| !it.is_voter() && !it.is_draining)
}

fn candidates<'a>(planner: &Planner<'a>) -> impl Iterator<Item = &'a Member> + use<'a> {
    let timers = planner.timers;
    others(planner).filter(move |it| timers.backoff(Subject::Vote(it.id)).is_none())
}

fn best_candidate<'a>(planner: &Planner<'a>, voters: &[&Member]) -> Option<&'a Member> {
    let new = candidates(planner).filter(|it| voters.iter().all(|voter| voter.id != it.id));
    new.min_by_key(|it| (!it.has_settings, neighbors(voters, it), !it.is_arbiter))
}

fn least_useful<'a>(planner: &Planner<'_>, voters: &[&'a Member]) -> Option<&'a Member> {
    // A voter that is down goes before a draining one, without which the others might not survive
    // another failure. Among equals, the highest ID goes, because the lowest is the leader.
    voters.iter().copied().max_by_key(|it| {
        let health = (!it.is_up(), must_leave(planner, it));
        (health, neighbors(voters, it), !it.is_arbiter, it.id)
    })
}

fn neighbors(voters: &[&Member], node: &Member) -> usize {
    voters.iter().filter(|it| it.domain == node.domain).count()
}

/// Orders sets of voters, the best first.
fn cost(voters: &[&Member]) -> (usize, usize) {
    let crowding = voters.iter().map(|it| neighbors(voters, it)).sum();
    (crowding, voters.iter().filter(|it| !it.is_arbiter).count())
}
