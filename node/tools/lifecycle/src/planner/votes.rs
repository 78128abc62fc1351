//! Moves the votes of nodes that leave the cluster.
//!
//! The new voter is added before the old one is removed. The number of available voters therefore
//! never drops, and a run that is interrupted in between still finds the old voter.

use super::Next;
use crate::cluster::{Cluster, Node};
use crate::step::Step;

/// Gives the vote of `old`, if it has one, to `new`.
pub(super) fn transfer(old: &Node, new: &Node) -> Next {
    match (old.is_voter(), new.is_voter()) {
        (false, _) => Next::Done,
        (true, false) => Next::Step(Step::AddVoter(new.name())),
        (true, true) => Next::Step(Step::RemoveVoter(old.name())),
    }
}

/// Takes the votes from the `leaving` nodes, and gives them to other members as far as possible.
pub(super) fn withdraw(cluster: &Cluster, leaving: &[&Node]) -> Next {
    let voters = leaving.iter().filter(|node| node.is_voter());
    let Some(old) = voters.min_by_key(|node| node.is_up()) else {
        return Next::Done;
    };
    let stays = |node: &&Node| leaving.iter().all(|it| it.id != node.id);
    let neighbors = |node: &&Node| {
        let voters = cluster.voters().filter(stays);
        voters.filter(|voter| voter.domain == node.domain).count()
    };
    let candidates = cluster.up().filter(stays).filter(|node| !node.is_voter());
    // An even number of voters means that the successor has already been added, or is not needed.
    let needs_successor = cluster.voters().count() % 2 == 1;
    Next::Step(match candidates.min_by_key(neighbors) {
        Some(new) if needs_successor => Step::AddVoter(new.name()),
        _ => Step::RemoveVoter(old.name()),
    })
}
