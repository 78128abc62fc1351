//! Chooses the voters of a cluster.

use crate::cluster::{Cluster, Node};
use crate::placement::Location;
use crate::planner::Next;
use crate::step::{Name, Step};

/// A node that is a voter or can become one.
struct Candidate<'a> {
    location: Location<'a>,
    is_voter: bool,
    is_arbiter: bool,
}

/// Makes some of `nodes` voters, until the cluster has `count` voters. Existing voters are kept.
pub(crate) fn appoint(cluster: &Cluster, nodes: &[&Node], count: usize) -> Next {
    let others = nodes.iter().copied().filter(|node| !node.is_voter());
    let nodes = Vec::from_iter(others.chain(cluster.voters()));
    let candidates = nodes.iter().map(|node| Candidate {
        location: node.location(),
        is_voter: node.is_voter(),
        is_arbiter: node.is_arbiter(),
    });
    let chosen = choose(candidates.collect(), count).into_iter();
    Next::all(chosen.map(|index| Step::AddVoter(nodes[index].name())))
}

/// Returns `count` of `nodes` as voters, regardless of the present ones.
pub(crate) fn choose_voters(nodes: &[&Node], count: usize) -> Vec<Name> {
    let candidates = nodes.iter().map(|node| Candidate {
        location: node.location(),
        is_voter: false,
        is_arbiter: node.is_arbiter(),
    });
    let chosen = choose(candidates.collect(), count).into_iter();
    chosen.map(|index| nodes[index].name()).collect()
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
        let candidates = nodes.split(' ').map(|node| Candidate {
            location: Location {
                zone: &node[..1],
                host: &node[1..2],
            },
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
