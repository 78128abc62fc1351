//! Chooses and appoints the voters of a cluster.

use std::time::Duration;

use shoal_slots::NodeId;
use tokio::time::Instant;

use super::domains::{Domains, Location};
use super::member::{Member, POLL};
use crate::remote::may_retry;

/// The longest time to wait for the members to agree on the voters.
const AGREEMENT_MAX: Duration = Duration::from_secs(30);

/// A node that is a voter or can become one.
struct Candidate<'a> {
    location: &'a Location,
    is_voter: bool,
    is_arbiter: bool,
}

/// Makes members voters until the cluster has `count` voters, and waits until all members know
/// them. Existing voters are kept.
pub(crate) async fn appoint_voters(members: &mut [Member], count: usize) -> Result<(), String> {
    let Some(first) = members.first_mut().filter(|_| count > 0) else {
        return Ok(());
    };
    let existing = first.voters().await;
    let domains = Domains::query(members).await;
    let listed = |id: &NodeId| members.iter().find(|member| member.id == *id);
    let mut ids = Vec::from_iter(members.iter().map(|member| member.id));
    let unlisted = existing.voters.iter().filter_map(|it| it.id.parse().ok());
    ids.extend(unlisted.filter(|id| listed(id).is_none()));
    let candidate = |id: &NodeId| Candidate {
        location: domains.location(*id),
        is_voter: existing.is_voter(id.as_str()),
        is_arbiter: listed(id).is_some_and(|member| member.is_arbiter),
    };
    let chosen = choose(ids.iter().map(candidate).collect(), count);
    let new = Vec::from_iter(chosen.iter().filter_map(|it| Some(ids.get(*it)?.as_str())));
    if new.is_empty() {
        return Ok(());
    }
    if let Some(first) = members.first_mut() {
        propose(first, &[&["CLUSTER", "ADDVOTER"], &new[..]].concat()).await?;
    }
    let deadline = Instant::now() + AGREEMENT_MAX;
    for member in members {
        while !member.has_voters(&new).await {
            if !may_retry(deadline, POLL).await {
                return Err(format!("{} has not learned of the voters", member.address));
            }
        }
    }
    Ok(())
}

/// Sends a command that changes the cluster record, and repeats it while the voters cannot decide.
pub(super) async fn propose(member: &mut Member, command: &[&str]) -> Result<(), String> {
    let deadline = Instant::now() + AGREEMENT_MAX;
    while let Err(error) = member.query(command).await {
        let is_final = error.contains(": ERR ") || error.contains(": NOPERM ");
        if is_final || !may_retry(deadline, POLL).await {
            return Err(error);
        }
    }
    Ok(())
}

/// Returns the indices of the candidates to add, so that there are `count` voters. Arbiters come
/// first, because they exist to vote. Each other voter goes to the zone, and then to the host, that
/// has the fewest voters.
fn choose(mut candidates: Vec<Candidate<'_>>, count: usize) -> Vec<usize> {
    let mut chosen = Vec::new();
    loop {
        let voters = candidates.iter().filter(|it| it.is_voter);
        let cost = |(_, it): &(usize, &Candidate<'_>)| {
            let locations = voters.clone().map(|voter| voter.location);
            let in_zone = locations.clone().filter(|at| at.zone == it.location.zone);
            let on_host = locations.filter(|at| at.host == it.location.host);
            (!it.is_arbiter, in_zone.count(), on_host.count())
        };
        let others = candidates.iter().enumerate().filter(|(_, it)| !it.is_voter);
        match others.min_by_key(cost) {
            Some((index, _)) if voters.count() < count => {
                candidates[index].is_voter = true;
                chosen.push(index);
            }
            _ => return chosen,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Chooses three voters. Each node is a zone letter and a host digit, optionally followed by
    /// `v` for a voter or `x` for an arbiter.
    fn choose_three(nodes: &str) -> Vec<usize> {
        let location = |node: &str| Location {
            zone: node[..1].into(),
            host: node[1..2].into(),
        };
        let locations = Vec::from_iter(nodes.split(' ').map(location));
        let candidates = nodes
            .split(' ')
            .zip(&locations)
            .map(|(node, location)| Candidate {
                location,
                is_voter: node.ends_with('v'),
                is_arbiter: node.ends_with('x'),
            });
        choose(candidates.collect(), 3)
    }

    #[test]
    fn voters_are_spread_over_zones_and_then_over_hosts() {
        assert_eq!(choose_three("a1 a2 b3 b4 c5 c6"), [0, 2, 4]);
        assert_eq!(choose_three("a1 a1 a2 a2 a3 a3"), [0, 2, 4]);
        assert_eq!(choose_three("a1 a1 a2 b3 b3"), [0, 3, 2]);
    }

    #[test]
    fn arbiters_are_chosen_first_and_existing_voters_are_kept() {
        assert_eq!(choose_three("a1 b2 c3 c4x"), [3, 0, 1]);
        assert_eq!(choose_three("a1 a2v b3 c4v"), [2]);
        assert_eq!(choose_three("a1v a1v a1v b2x"), [0; 0]);
    }
}
