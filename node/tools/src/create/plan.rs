//! Role assignment that spreads each shard over hosts, so that no host has every copy of a slot.

use std::net::IpAddr;

/// The choice of primaries and replicas for a new cluster. Nodes are identified by their index.
#[derive(Debug, Eq, PartialEq)]
pub(super) struct Plan {
    pub(super) primaries: Vec<usize>,
    /// Pairs of a replica and its primary.
    pub(super) replicas: Vec<(usize, usize)>,
}

/// Selects `primaries` nodes as primaries and makes the rest replicas. `hosts` has each node's IP.
pub(super) fn plan(hosts: &[IpAddr], primaries: usize) -> Plan {
    let count = primaries.max(1).min(hosts.len());
    let mut primaries = interleave_by_host(hosts);
    let others = primaries.split_off(count);
    let host_of = |node: &usize| hosts.get(*node).copied();
    let mut shards: Vec<Vec<IpAddr>> = primaries
        .iter()
        .map(|node| host_of(node).into_iter().collect())
        .collect();
    let new: Vec<IpAddr> = others.iter().filter_map(host_of).collect();
    let shard_of = assign_replicas(&mut shards, &new);
    let primary_of = |shard: usize| primaries.get(shard).copied();
    let replicas = others.iter().copied().zip(shard_of);
    let replicas = replicas.filter_map(|(node, shard)| Some((node, primary_of(shard)?)));
    Plan {
        replicas: replicas.collect(),
        primaries,
    }
}

/// Returns all node indices, ordered round-robin by host.
fn interleave_by_host(hosts: &[IpAddr]) -> Vec<usize> {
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

/// Chooses a shard for each new replica. Returns one index into `shards` per replica.
///
/// `new` holds the IP address of each new replica, and `shards` holds the IP addresses of each
/// shard's nodes. A replica goes to the shard with the fewest nodes. Among equal shards, it goes to
/// the one with the fewest nodes at the replica's IP address.
pub(super) fn assign_replicas(shards: &mut [Vec<IpAddr>], new: &[IpAddr]) -> Vec<usize> {
    let mut assignments = Vec::with_capacity(new.len());
    for host in new {
        let cost = |(_, shard): &(usize, &Vec<IpAddr>)| (shard.len(), count_on_host(shard, host));
        let Some((index, _)) = shards.iter().enumerate().min_by_key(cost) else {
            return assignments;
        };
        if let Some(shard) = shards.get_mut(index) {
            shard.push(*host);
        }
        assignments.push(index);
    }
    // The greedy loop above may have put a replica into a shard that already has a node on the same
    // host. Swap the shards of two replicas wherever that reduces the number of such conflicts.
    for one in 0..new.len() {
        for other in 0..one {
            swap_if_better(shards, new, &mut assignments, one, other);
        }
    }
    assignments
}

fn count_on_host(shard: &[IpAddr], host: &IpAddr) -> usize {
    shard.iter().filter(|other| *other == host).count()
}

fn swap_if_better(
    shards: &mut [Vec<IpAddr>],
    hosts: &[IpAddr],
    assignments: &mut [usize],
    one: usize,
    other: usize,
) {
    let (Some(&a), Some(&b)) = (assignments.get(one), assignments.get(other)) else {
        return;
    };
    let (Some(host_a), Some(host_b)) = (hosts.get(one), hosts.get(other)) else {
        return;
    };
    if a == b || host_a == host_b {
        return;
    }
    let count = |shard: usize, host| {
        shards
            .get(shard)
            .map_or(0, |shard| count_on_host(shard, host))
    };
    // Swap only if the two replicas then share their hosts with fewer nodes of their own shards.
    // `now` counts such nodes before the swap, and `then` after it. `now` includes the two replicas
    // themselves, so add 2 to `then` to make the counts comparable.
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
    assignments.swap(one, other);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(numbers: &[u8]) -> Vec<IpAddr> {
        let host = |number: &u8| IpAddr::from([10, 0, 0, *number]);
        numbers.iter().map(host).collect()
    }

    #[test]
    fn plan_on_single_host_makes_first_nodes_primaries_and_the_rest_replicas() {
        let plan = plan(&hosts(&[1; 6]), 3);
        assert_eq!(plan.primaries, [0, 1, 2]);
        assert_eq!(plan.replicas, [(3, 0), (4, 1), (5, 2)]);
    }

    #[test]
    fn plan_spreads_each_shard_over_distinct_hosts() {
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
    fn new_replica_joins_smallest_shard() {
        let mut shards = vec![hosts(&[1, 2]), hosts(&[2]), hosts(&[3])];
        assert_eq!(assign_replicas(&mut shards, &hosts(&[2, 3])), [2, 1]);
        assert_eq!(assign_replicas(&mut [], &hosts(&[1])), [0; 0]);
    }

    #[test]
    fn cluster_plan_has_one_primary_even_if_zero_are_requested() {
        let plan = plan(&hosts(&[1]), 0);
        assert_eq!((plan.primaries, plan.replicas), (vec![0], vec![]));
    }
}
