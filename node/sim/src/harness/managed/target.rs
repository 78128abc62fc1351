//! The layout that the autopilot must reach, derived from its documentation.

use std::collections::BTreeSet;

use shoal_core::shoal_coordinator::shoal_record::Record;
use shoal_slots::SLOT_COUNT;

use super::Stage;
use super::fleet::shard_of;
use super::operator::Operator;

/// The number of running machines beyond which none is added.
const MACHINES_MAX: usize = 24;

/// Returns whether the target cannot be reached without another node.
pub(super) fn needs_node(stage: &Stage, operator: &Operator) -> bool {
    let Stage { world, fleet, .. } = stage;
    let shards = world.newest_record().map_or(0, |it| it.shards().len());
    let shards = shards.max(operator.policy.shards.unwrap_or(1));
    let machines = fleet.machines().count();
    let staying = fleet.machines().map(|(_, it)| it.id);
    let staying = staying.filter(|id| !id.is_some_and(|it| operator.wants_drained(it)));
    // A survey also finds the dead members that failed before the current voters joined.
    let members = fleet.known_to(world, fleet.members(world));
    let dead = members.iter().filter(|it| fleet.host_of(**it).is_none());
    // The autopilot does nothing while more than a third of the members are down.
    machines < MACHINES_MAX
        && (staying.count() < (shards * copies(stage, operator)).max(3)
            || dead.count() * 2 > machines)
}

/// Returns a difference between the cluster's layout and its target.
pub(super) fn find_problem(stage: &Stage, operator: &Operator) -> Option<String> {
    let Stage { world, fleet, .. } = stage;
    let count = fleet.machines().count();
    for (host, machine) in fleet.machines() {
        if !world.is_full_member(host, count) {
            return Some(format!("{host} is not a serving member among {count}"));
        }
        if machine.id.is_some_and(|it| operator.wants_drained(it)) {
            return Some(format!("{host} is not drained"));
        }
    }
    let Some(record) = world.newest_record() else {
        return Some("voter mode is off".into());
    };
    find_shard_problem(stage, operator, record)
        .or_else(|| find_voter_problem(stage, record))
        .or_else(|| (!world.is_settled()).then(|| "the autopilot is not idle".into()))
}

/// Returns the number of nodes that each shard needs.
fn copies(stage: &Stage, operator: &Operator) -> usize {
    let for_sync = stage.setup.min_sync_replicas.map_or(0, |it| it + 1);
    1 + operator.policy.replicas.max(for_sync)
}

fn find_shard_problem(stage: &Stage, operator: &Operator, record: &Record) -> Option<String> {
    let (world, policy) = (&stage.world, operator.policy);
    let (shards, copies) = (record.shards().len(), copies(stage, operator));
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
    let mean = usize::from(SLOT_COUNT) / shards;
    for (primary, shard) in record.shards() {
        let nodes = world.running_hosts();
        let nodes = nodes.filter(|it| shard_of(world, *it) == Some(*primary));
        let (nodes, slots) = (nodes.count(), shard.slots.len());
        if nodes < copies {
            return Some(format!("the shard of {primary} has {nodes} nodes"));
        }
        if policy.balance == "slots" && slots.abs_diff(mean) * 10 > mean + 10 {
            return Some(format!("the shard of {primary} has {slots} slots"));
        }
        if shard
            .sync
            .as_ref()
            .is_some_and(|it| it.members.len() < nodes)
        {
            return Some(format!("the sync set of {primary} is incomplete"));
        }
    }
    None
}

fn find_voter_problem(stage: &Stage, record: &Record) -> Option<String> {
    let fleet = &stage.fleet;
    let domain = |host| fleet.machine(host).zone.unwrap_or(host.0);
    let mut domains = BTreeSet::from_iter(fleet.machines().map(|it| domain(it.0)));
    if domains.len() == 1 {
        // The hosts are the failure domains.
        domains = fleet.machines().map(|it| it.0.0).collect();
    }
    let wanted = if domains.len() >= 5 { 5 } else { 3 };
    let voters = Vec::from_iter(record.voters().keys().filter_map(|it| fleet.host_of(*it)));
    if (voters.len(), record.voters().len()) != (wanted, wanted) {
        let all = record.voters().len();
        return Some(format!(
            "{} of {all} voters run, instead of {wanted}",
            voters.len()
        ));
    }
    let zones = |hosts: &mut dyn Iterator<Item = _>| BTreeSet::from_iter(hosts.map(domain)).len();
    let possible = zones(&mut fleet.machines().map(|it| it.0)).min(wanted);
    let used = zones(&mut voters.into_iter());
    (used < possible).then(|| format!("the voters are in {used} of {possible} failure domains"))
}
