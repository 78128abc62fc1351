//! Who becomes what: the nodes of a shard should not stand on one host, which would take all copies of its slots with it.

use std::net::IpAddr;

/// The roles in a new cluster, by the numbers of the nodes.
#[derive(Debug, Eq, PartialEq)]
pub(super) struct Plan {
    pub(super) primaries: Vec<usize>,
    /// Each replica with its primary.
    pub(super) replicas: Vec<(usize, usize)>,
}

/// Shares nodes on these hosts out: so many primaries, every other node copies one of them.
pub(super) fn plan(hosts: &[IpAddr], primaries: usize) -> Plan {
    let count = primaries.max(1).min(hosts.len());
    let mut primaries = one_of_each_host(hosts);
    let others = primaries.split_off(count);
    let host_of = |node: &usize| hosts.get(*node).copied();
    let mut shards: Vec<Vec<IpAddr>> = primaries
        .iter()
        .map(|node| host_of(node).into_iter().collect())
        .collect();
    let new: Vec<IpAddr> = others.iter().filter_map(host_of).collect();
    let shard_of = place(&mut shards, &new);
    let primary_of = |shard: usize| primaries.get(shard).copied();
    let replicas = others.iter().copied().zip(shard_of);
    let replicas = replicas.filter_map(|(node, shard)| Some((node, primary_of(shard)?)));
    Plan {
        replicas: replicas.collect(),
        primaries,
    }
}

/// All nodes: first one of each host, then the second ones, and so on.
fn one_of_each_host(hosts: &[IpAddr]) -> Vec<usize> {
    let round = |node: usize, host: &IpAddr| {
        let before = hosts.iter().take(node);
        before.filter(|other| *other == host).count()
    };
    let mut order: Vec<(usize, usize)> = hosts
        .iter()
        .enumerate()
        .map(|(node, host)| (round(node, host), node))
        .collect();
    order.sort_unstable();
    order.into_iter().map(|(_, node)| node).collect()
}

/// Adds a replica on each of these hosts to one of the shards, which are given by the hosts of their nodes. Answers with the number of its
/// shard for each: those with the fewest nodes first, and hosts that a shard is not on yet.
pub(super) fn place(shards: &mut [Vec<IpAddr>], new: &[IpAddr]) -> Vec<usize> {
    let mut places = Vec::with_capacity(new.len());
    for host in new {
        let cost = |(_, shard): &(usize, &Vec<IpAddr>)| (shard.len(), neighbours(shard, host));
        let Some((place, _)) = shards.iter().enumerate().min_by_key(cost) else {
            return places;
        };
        if let Some(shard) = shards.get_mut(place) {
            shard.push(*host);
        }
        places.push(place);
    }
    // The last ones had no choice: let them change places where that helps.
    for one in 0..new.len() {
        for other in 0..one {
            swap_if_better(shards, new, &mut places, one, other);
        }
    }
    places
}

/// How many nodes of a shard are on a host.
fn neighbours(shard: &[IpAddr], host: &IpAddr) -> usize {
    shard.iter().filter(|other| *other == host).count()
}

fn swap_if_better(
    shards: &mut [Vec<IpAddr>],
    hosts: &[IpAddr],
    places: &mut [usize],
    one: usize,
    other: usize,
) {
    let (Some(&a), Some(&b)) = (places.get(one), places.get(other)) else {
        return;
    };
    let (Some(host_a), Some(host_b)) = (hosts.get(one), hosts.get(other)) else {
        return;
    };
    if a == b || host_a == host_b {
        return;
    }
    let count = |shard: usize, host| shards.get(shard).map_or(0, |shard| neighbours(shard, host));
    // They count themselves where they are.
    let now = count(a, host_a) + count(b, host_b);
    let then = count(a, host_b) + count(b, host_a) + 2;
    if then >= now {
        return;
    }
    for (shard, leaves, comes) in [(a, host_a, host_b), (b, host_b, host_a)] {
        let nodes = shards.get_mut(shard);
        if let Some(node) = nodes.and_then(|nodes| nodes.iter_mut().rfind(|node| *node == leaves)) {
            *node = *comes;
        }
    }
    places.swap(one, other);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(numbers: &[u8]) -> Vec<IpAddr> {
        let host = |number: &u8| IpAddr::from([10, 0, 0, *number]);
        numbers.iter().map(host).collect()
    }

    #[test]
    fn on_one_host_nodes_have_their_roles_in_order() {
        let plan = plan(&hosts(&[1; 6]), 3);
        assert_eq!(plan.primaries, [0, 1, 2]);
        assert_eq!(plan.replicas, [(3, 0), (4, 1), (5, 2)]);
    }

    #[test]
    fn no_shard_is_on_one_host_if_that_can_be() {
        for (numbers, primaries) in [
            (&[1, 1, 2, 2, 3, 3][..], 3),
            (&[1, 2, 3, 1, 2, 3], 3),
            (&[1, 2, 3, 4, 5, 6], 3),
            (&[1, 1, 1, 2, 2, 2], 3),
            (&[1, 1, 1, 2, 2, 2, 3, 3, 3], 3),
            (&[1, 1, 2, 2], 2),
            (&[1, 2, 3, 4, 4, 3, 2, 1], 4),
        ] {
            let hosts = hosts(numbers);
            let plan = plan(&hosts, primaries);
            assert_eq!(plan.primaries.len(), primaries);
            assert_eq!(plan.replicas.len(), hosts.len() - primaries);
            for primary in &plan.primaries {
                let copies = plan.replicas.iter().filter(|(_, of)| of == primary);
                let mut shard: Vec<IpAddr> = copies.map(|(node, _)| hosts[*node]).collect();
                assert_eq!(shard.len(), hosts.len() / primaries - 1, "{numbers:?}");
                shard.push(hosts[*primary]);
                shard.sort();
                shard.dedup();
                assert_eq!(shard.len(), hosts.len() / primaries, "{numbers:?} {plan:?}");
            }
        }
    }

    #[test]
    fn a_new_replica_goes_where_there_are_fewest() {
        let mut shards = vec![hosts(&[1, 2]), hosts(&[2]), hosts(&[3])];
        assert_eq!(place(&mut shards, &hosts(&[2, 3])), [2, 1]);
        assert_eq!(place(&mut [], &hosts(&[1])), [0; 0]);
    }

    #[test]
    fn there_is_a_primary_whatever_is_asked_for() {
        let plan = plan(&hosts(&[1]), 0);
        assert_eq!((plan.primaries, plan.replicas), (vec![0], vec![]));
    }
}
