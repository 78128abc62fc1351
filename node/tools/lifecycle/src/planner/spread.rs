//! Spreads the primaries over the failure domains with manual failovers.

use std::collections::{BTreeMap, BTreeSet};

use super::{Next, has_slots};
use crate::cluster::Cluster;
use crate::step::Step;

/// A failover that moves a primary from one domain to another, and the replica to promote.
type Edge<'a, T> = (&'a str, &'a str, T);

pub(super) fn next(cluster: &Cluster) -> Next {
    let (mut counts, mut edges) = (BTreeMap::new(), Vec::new());
    for primary in cluster.primaries().filter(has_slots) {
        *counts.entry(&*primary.domain).or_default() += 1;
        let replicas = cluster.replicas_of(primary.id);
        let replicas = replicas.filter(|it| it.is_synced() && it.is_sync_eligible());
        let replicas = replicas.filter(|it| it.memory().can_replace(&primary.memory()));
        edges.extend(replicas.map(|replica| (&*primary.domain, &*replica.domain, replica)));
    }
    let replica = next_failover(&counts, &edges);
    replica.map_or(Next::Done, |node| Next::Step(Step::Promote(node.name())))
}

/// Finds the shortest chain of failovers from any domain to one with at least two primaries fewer, and
/// returns its last failover. After that failover, a shorter chain remains.
fn next_failover<T: Copy>(counts: &BTreeMap<&str, usize>, edges: &[Edge<'_, T>]) -> Option<T> {
    let chain_from = |(&start, &count): (&&str, &usize)| {
        let (mut reached, mut length) = (BTreeSet::from([start]), 0);
        loop {
            length += 1;
            let leaves =
                |edge: &&Edge<'_, T>| reached.contains(edge.0) && !reached.contains(edge.1);
            let frontier = Vec::from_iter(edges.iter().filter(leaves));
            let primaries = |edge: &Edge<'_, T>| counts.get(edge.1).copied().unwrap_or(0);
            let last = frontier.iter().min_by_key(|edge| primaries(edge))?;
            if primaries(last) + 2 <= count {
                return Some((length, last.2));
            }
            reached.extend(frontier.iter().map(|edge| edge.1));
        }
    };
    let chains = counts
        .iter()
        .filter(|(_, count)| **count >= 2)
        .filter_map(chain_from);
    chains.min_by_key(|chain| chain.0).map(|chain| chain.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies all failovers to shards of two nodes, given as `(primary domain, replica domain)`.
    fn spread<'a>(mut shards: Vec<(&'a str, &'a str)>) -> String {
        loop {
            let mut counts = BTreeMap::new();
            for (domain, _) in &shards {
                *counts.entry(*domain).or_default() += 1;
            }
            let edges = shards.iter().enumerate().map(|(at, it)| (it.0, it.1, at));
            match next_failover(&counts, &Vec::from_iter(edges)) {
                Some(at) => shards[at] = (shards[at].1, shards[at].0),
                None => return shards.iter().map(|shard| shard.0).collect(),
            }
        }
    }

    #[test]
    fn primary_moves_to_a_domain_without_one_directly_or_through_a_chain() {
        assert_eq!(spread(vec![("a", "b"), ("a", "c"), ("b", "c")]), "acb");
        assert_eq!(spread(vec![("a", "b"), ("a", "b"), ("b", "c")]), "bac");
    }

    #[test]
    fn no_failover_happens_if_it_would_not_improve_the_spread() {
        assert_eq!(spread(vec![("a", "a"), ("a", "a"), ("a", "a")]), "aaa");
        assert_eq!(spread(vec![("a", "b"), ("a", "b"), ("b", "a")]), "aab");
    }
}
