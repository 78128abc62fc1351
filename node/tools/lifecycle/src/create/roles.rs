//! Role assignment that spreads each shard over failure domains, so that no host or zone has every
//! copy of a slot.

/// The choice of primaries and replicas for a new cluster. Nodes are identified by their index.
#[derive(Debug, Eq, PartialEq)]
pub(super) struct Plan {
    pub(super) primaries: Vec<usize>,
    /// Pairs of a replica and its primary.
    pub(super) replicas: Vec<(usize, usize)>,
}

/// Selects `primaries` nodes as primaries and makes the rest replicas. `domains` has each node's
/// failure domain.
pub(super) fn plan<D: Copy + Eq>(domains: &[D], primaries: usize) -> Plan {
    let count = primaries.max(1).min(domains.len());
    let mut primaries = interleave_by_domain(domains);
    let others = primaries.split_off(count);
    let domain_of = |node: &usize| domains.get(*node).copied();
    let mut shards: Vec<Vec<D>> = primaries
        .iter()
        .map(|node| domain_of(node).into_iter().collect())
        .collect();
    let new: Vec<D> = others.iter().filter_map(domain_of).collect();
    let shard_of = assign_replicas(&mut shards, &new);
    let primary_of = |shard: usize| primaries.get(shard).copied();
    let replicas = others.iter().copied().zip(shard_of);
    let replicas = replicas.filter_map(|(node, shard)| Some((node, primary_of(shard)?)));
    Plan {
        replicas: replicas.collect(),
        primaries,
    }
}

/// The role that a node has before [`complete`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Role {
    /// A primary without slots.
    Empty,
    /// A primary with slots.
    Owner,
    /// A replica, with the index of its primary unless that node is absent.
    Replica(Option<usize>),
}

/// Like [`plan`], but keeps the primaries that have slots or replicas, and their replicas. Adds
/// primaries until there are `primaries`. The result lists only the new replicas.
pub(super) fn complete<D: Copy + Eq>(domains: &[D], roles: &[Role], primaries: usize) -> Plan {
    let replicas_of =
        |node| (0..roles.len()).filter(move |it| roles[*it] == Role::Replica(Some(node)));
    let is_kept = |node: &usize| roles[*node] == Role::Owner || replicas_of(*node).next().is_some();
    let order = interleave_by_domain(domains).into_iter();
    let (mut chosen, mut others): (Vec<_>, Vec<_>) = order
        .filter(|node| !matches!(roles[*node], Role::Replica(_)))
        .partition(is_kept);
    while chosen.len() < primaries {
        let in_domain = |node: usize| {
            chosen
                .iter()
                .filter(move |it| domains[**it] == domains[node])
        };
        let Some(best) = (0..others.len()).min_by_key(|it| in_domain(others[*it]).count()) else {
            break;
        };
        chosen.push(others.remove(best));
    }
    let shard = |node: &usize| {
        replicas_of(*node)
            .chain([*node])
            .map(|it| domains[it])
            .collect()
    };
    let mut shards: Vec<Vec<D>> = chosen.iter().map(shard).collect();
    let new = Vec::from_iter(others.iter().map(|node| domains[*node]));
    let assigned = assign_replicas(&mut shards, &new).into_iter();
    Plan {
        replicas: others
            .into_iter()
            .zip(assigned.map(|it| chosen[it]))
            .collect(),
        primaries: chosen,
    }
}

/// Returns all node indices, ordered round-robin by domain.
fn interleave_by_domain<D: Copy + Eq>(domains: &[D]) -> Vec<usize> {
    let round = |node: usize, domain: &D| {
        let before = domains.iter().take(node);
        before.filter(|other| *other == domain).count()
    };
    let mut order: Vec<(usize, usize)> = domains
        .iter()
        .enumerate()
        .map(|(node, domain)| (round(node, domain), node))
        .collect();
    order.sort_unstable();
    order.into_iter().map(|(_, node)| node).collect()
}

/// Chooses a shard for each new replica. Returns one index into `shards` per replica.
///
/// `new` holds the failure domain of each new replica, and `shards` those of each shard's nodes. A
/// replica goes to the shard with the fewest nodes. Among equal shards, it goes to the one with the
/// fewest nodes in the replica's domain.
pub(super) fn assign_replicas<D: Copy + Eq>(shards: &mut [Vec<D>], new: &[D]) -> Vec<usize> {
    let mut assignments = Vec::with_capacity(new.len());
    for domain in new {
        let cost = |(_, shard): &(usize, &Vec<D>)| (shard.len(), count_in_domain(shard, domain));
        let Some((index, _)) = shards.iter().enumerate().min_by_key(cost) else {
            return assignments;
        };
        if let Some(shard) = shards.get_mut(index) {
            shard.push(*domain);
        }
        assignments.push(index);
    }
    // The greedy loop above may have put a replica into a shard that already has a node in the same
    // domain. Swap the shards of two replicas wherever that reduces the number of such conflicts.
    for one in 0..new.len() {
        for other in 0..one {
            swap_if_better(shards, new, &mut assignments, one, other);
        }
    }
    assignments
}

fn count_in_domain<D: Copy + Eq>(shard: &[D], domain: &D) -> usize {
    shard.iter().filter(|other| *other == domain).count()
}

fn swap_if_better<D: Copy + Eq>(
    shards: &mut [Vec<D>],
    domains: &[D],
    assignments: &mut [usize],
    one: usize,
    other: usize,
) {
    let (Some(&a), Some(&b)) = (assignments.get(one), assignments.get(other)) else {
        return;
    };
    let (Some(domain_a), Some(domain_b)) = (domains.get(one), domains.get(other)) else {
        return;
    };
    if a == b || domain_a == domain_b {
        return;
    }
    let count = |shard: usize, domain| {
        shards
            .get(shard)
            .map_or(0, |shard| count_in_domain(shard, domain))
    };
    // Swap only if the two replicas then share their domains with fewer nodes of their own shards.
    // `now` counts such nodes before the swap, and `then` after it. `now` includes the two replicas
    // themselves, so add 2 to `then` to make the counts comparable.
    let now = count(a, domain_a) + count(b, domain_b);
    let then = count(a, domain_b) + count(b, domain_a) + 2;
    if then >= now {
        return;
    }
    for (shard, leaves, comes) in [(a, domain_a, domain_b), (b, domain_b, domain_a)] {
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

    #[test]
    fn plan_on_single_host_makes_first_nodes_primaries_and_the_rest_replicas() {
        let plan = plan(&[1; 6], 3);
        assert_eq!(plan.primaries, [0, 1, 2]);
        assert_eq!(plan.replicas, [(3, 0), (4, 1), (5, 2)]);
    }

    #[test]
    fn plan_spreads_each_shard_over_distinct_hosts() {
        for (hosts, primaries) in [
            (&[1, 1, 2, 2, 3, 3][..], 3),
            (&[1, 2, 3, 1, 2, 3], 3),
            (&[1, 2, 3, 4, 5, 6], 3),
            (&[1, 1, 1, 2, 2, 2], 3),
            (&[1, 1, 1, 2, 2, 2, 3, 3, 3], 3),
            (&[1, 1, 2, 2], 2),
            (&[1, 2, 3, 4, 4, 3, 2, 1], 4),
        ] {
            let plan = plan(hosts, primaries);
            assert_eq!(plan.primaries.len(), primaries);
            assert_eq!(plan.replicas.len(), hosts.len() - primaries);
            for primary in &plan.primaries {
                let copies = plan.replicas.iter().filter(|(_, of)| of == primary);
                let mut shard: Vec<u8> = copies.map(|(node, _)| hosts[*node]).collect();
                assert_eq!(shard.len(), hosts.len() / primaries - 1, "{hosts:?}");
                shard.push(hosts[*primary]);
                shard.sort();
                shard.dedup();
                assert_eq!(shard.len(), hosts.len() / primaries, "{hosts:?} {plan:?}");
            }
        }
    }

    #[test]
    fn completed_plan_of_empty_nodes_equals_a_new_plan() {
        let domains = [1, 1, 2, 2, 3, 3];
        assert_eq!(complete(&domains, &[Role::Empty; 6], 3), plan(&domains, 3));
    }

    #[test]
    fn completed_plan_keeps_the_roles_of_an_interrupted_run() {
        let mut roles = [Role::Empty; 7];
        (roles[0], roles[5], roles[6]) = (Role::Replica(Some(3)), Role::Owner, Role::Replica(None));
        let plan = complete(&[1, 1, 2, 2, 3, 3, 3], &roles, 3);
        assert_eq!(plan.primaries, [3, 5, 1]);
        assert_eq!(plan.replicas, [(2, 5), (4, 1)]);
    }

    #[test]
    fn new_replica_joins_smallest_shard() {
        let mut shards = vec![vec![1, 2], vec![2], vec![3]];
        assert_eq!(assign_replicas(&mut shards, &[2, 3]), [2, 1]);
        assert_eq!(assign_replicas(&mut [], &[1]), [0; 0]);
    }

    #[test]
    fn cluster_plan_has_one_primary_even_if_zero_are_requested() {
        let plan = plan(&[1], 0);
        assert_eq!((plan.primaries, plan.replicas), (vec![0], vec![]));
    }
}
