//! The layout that the autopilot must reach, derived from its documentation.

use std::collections::BTreeSet;

use shoal_core::shoal_coordinator::shoal_record::Record;
use shoal_simnet::HostId;
use shoal_simworld::World;
use shoal_slots::SLOT_COUNT;

use super::cluster::Cluster;
use super::machine::primary_id;
use super::operator::{Operator, known_to, members};

/// The number of running machines beyond which none is added.
const MACHINES_MAX: usize = 24;

/// Returns whether the target cannot be reached without another node.
pub(super) fn needs_node(cluster: &Cluster, operator: &Operator) -> bool {
    let world = &cluster.world;
    let shards = world.newest_record().map_or(0, |it| it.shards().len());
    let shards = shards.max(operator.policy.shards.unwrap_or(1));
    let machines = cluster.hosts().len();
    let staying = cluster.hosts_where(|it, _| !is_draining(cluster, operator, it));
    // A survey also finds the dead members that failed before the current voters joined.
    let members = known_to(cluster, members(cluster));
    let dead = members.iter().filter(|it| cluster.host_of(**it).is_none());
    // The autopilot removes no member while more than a third of the members are down.
    machines < MACHINES_MAX
        && (staying.len() < (shards * copies(cluster, operator)).max(3)
            || dead.count() * 2 > machines)
}

/// Returns a difference between the cluster's layout and its target.
pub(super) fn find_problem(cluster: &Cluster, operator: &Operator) -> Option<String> {
    let world = &cluster.world;
    let count = cluster.hosts().len();
    for host in cluster.hosts() {
        if !world.is_full_member(host, count) {
            return Some(format!("{host} is not a serving member among {count}"));
        }
        if is_draining(cluster, operator, host) {
            return Some(format!("{host} is not drained"));
        }
    }
    let Some(record) = world.newest_record() else {
        return Some("voter mode is off".into());
    };
    let is_idle = match copies(cluster, operator) {
        // A lone primary is then a whole shard, even before it has slots.
        1 => cluster.autopilot().is_some_and(|it| it.1 == "idle") && world.is_healthy(),
        _ => world.is_settled(),
    };
    find_shard_problem(cluster, operator, record)
        .or_else(|| find_voter_problem(cluster, record))
        .or_else(|| (!is_idle).then(|| "the autopilot is not idle".into()))
}

fn is_draining(cluster: &Cluster, operator: &Operator, host: HostId) -> bool {
    let id = cluster.machine(host).id;
    id.is_some_and(|it| operator.wants_drained(it))
}

/// Returns the number of nodes that each shard needs.
pub(super) fn copies(cluster: &Cluster, operator: &Operator) -> usize {
    let for_sync = usize::from(cluster.setup.is_synchronous())
        * (cluster.setup.min_sync_replicas as usize + 1);
    1 + operator.policy.replicas.max(for_sync)
}

fn find_shard_problem(cluster: &Cluster, operator: &Operator, record: &Record) -> Option<String> {
    let (world, policy) = (&cluster.world, operator.policy);
    let (shards, copies) = (record.shards().len(), copies(cluster, operator));
    let fitting = world.running_hosts().count() / copies;
    // A new shard gets its slots from a rebalance.
    let grows = policy.balance == "slots";
    let is_right = match policy.shards {
        Some(wanted) => shards == wanted || shards < wanted && !grows,
        None => shards >= fitting || !grows,
    };
    if !is_right || shards == 0 {
        return Some(format!("the cluster has {shards} shards"));
    }
    for (primary, shard) in record.shards() {
        let nodes = world.running_hosts();
        let nodes = nodes.filter(|it| primary_id(world, *it) == Some(*primary));
        let (nodes, slots) = (nodes.count(), shard.slots.len());
        if nodes < copies {
            return Some(format!("the shard of {primary} has {nodes} nodes"));
        }
        if grows && !is_even_share(slots, shards) {
            return Some(format!("the shard of {primary} has {slots} slots"));
        }
        let sync_set = shard.sync.as_ref();
        if sync_set.is_some_and(|it| it.members.len() < nodes) {
            return Some(format!("the sync set of {primary} is incomplete"));
        }
    }
    None
}

/// Returns whether `slots` is within 10% of an even share among `shards`.
pub(super) fn is_even_share(slots: usize, shards: usize) -> bool {
    let mean = usize::from(SLOT_COUNT) / shards;
    slots.abs_diff(mean) * 10 <= mean + 10
}

fn find_voter_problem(cluster: &Cluster, record: &Record) -> Option<String> {
    let domain = |host| cluster.machine(host).zone.unwrap_or(host.0);
    let mut domains = BTreeSet::from_iter(cluster.hosts().into_iter().map(domain));
    if domains.len() == 1 {
        // The hosts are the failure domains.
        domains = cluster.hosts().iter().map(|it| it.0).collect();
    }
    let wanted = if domains.len() >= 5 { 5 } else { 3 };
    let voters = Vec::from_iter(record.voters().keys().filter_map(|it| cluster.host_of(*it)));
    let (running, all) = (voters.len(), record.voters().len());
    if (running, all) != (wanted, wanted) {
        return Some(format!("{running} of {all} voters run, not {wanted}"));
    }
    let zones = |hosts: &mut dyn Iterator<Item = _>| BTreeSet::from_iter(hosts.map(domain)).len();
    let possible = zones(&mut cluster.hosts().into_iter()).min(wanted);
    let used = zones(&mut voters.into_iter());
    (used < possible).then(|| format!("the voters are in {used} of {possible} failure domains"))
}

/// Logs the state of each running node, and returns the status of the autopilot as a suffix.
pub(super) fn describe(world: &mut World) -> String {
    let mut status = String::new();
    for host in Vec::from_iter(world.running_hosts()) {
        let field = |name| world.manager_field(host, name).unwrap_or("-");
        if let Some(detail) = world.manager_field(host, "cluster_autopilot_detail") {
            status += &format!(" [{host} is {}: {detail}]", field("cluster_autopilot"));
        }
        let Some(gossip) = world.gossip(host) else {
            continue;
        };
        let (id, primary) = (gossip.my_id(), gossip.myself().primary);
        let text = format!(
            "> state: {id}, {}, {} members, voter: {}, {} slots, primary: {primary:?}, in sync: \
             {}, refusal: {}",
            field("cluster_membership"),
            gossip.nodes().len(),
            gossip.is_voter(&id),
            gossip.slot_count_of(&id),
            world.is_in_sync(host),
            field("cluster_refusing_clients"),
        );
        world.note(host, format_args!("{text}"));
    }
    status
}
