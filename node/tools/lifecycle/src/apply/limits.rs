//! Checks that the data fits into the memory and the databases that a file leaves to it.

use shoal_config::budget::{data_share, extra_backlog};
use shoal_config::options::{self, Id};

use super::Target;
use super::running::Running;
use crate::cluster::{Node, distinct_owners};
use crate::error::{Error, refuse};
use crate::step::plural;

/// Returns the memory limit that follows from the target alone, if any does.
fn limit_of(target: &Target) -> Option<u64> {
    let config = &target.file.config;
    let budget = config.read(options::MAXMEMORY_RSS).or(target.memory_limit);
    let of_budget = |size| data_share(size) + extra_backlog(config, size);
    let limits = [
        budget.filter(|it| *it > 0).map(of_budget),
        Some(config.maxmemory()),
    ];
    limits.into_iter().flatten().filter(|it| *it > 0).min()
}

/// Returns the nodes whose limit falls, and their new limit.
fn lowered<'a>(running: &Running<'a>, target: &Target) -> Option<(Vec<&'a Node>, u64)> {
    let limit = limit_of(target)?;
    let nodes = running.data_nodes().map(|(node, _)| *node);
    let nodes = Vec::from_iter(nodes.filter(|it| !(1..=limit).contains(&it.memory().limit())));
    (!nodes.is_empty()).then_some((nodes, limit))
}

/// Fails if a node's data exceeds its new limit. Returns a warning instead if the node will evict.
pub(super) fn check_data(running: &Running<'_>, target: &Target) -> Result<Option<String>, Error> {
    let Some((nodes, limit)) = lowered(running, target) else {
        return Ok(None);
    };
    let Some(node) = nodes.iter().find(|it| it.memory().used() > limit) else {
        return Ok(None);
    };
    let (name, used) = (node.name(), node.memory().used());
    let text = format!("{name} uses {used} bytes, but the new limits leave room for {limit}");
    let policy = running.future_text(Id::MAXMEMORY_POLICY, &target.file);
    // A restarting node must load all its data before it can evict any.
    if !policy.starts_with("allkeys-") || target.is_before_restart {
        refuse!(
            "{text}. First add shards, or let a cache evict keys by lowering maxmemory while it runs, \
             with an allkeys maxmemory-policy"
        );
    }
    Ok(Some(format!("{text}. It will evict keys")))
}

/// Fails if a node that restarts with a complete file would lack a database that has keys.
pub(super) fn check_databases(running: &Running<'_>, target: &Target) -> Result<(), Error> {
    let count = target.file.config.databases();
    let used = (running.data_nodes()).flat_map(|(node, _)| &node.status.databases);
    match used.max() {
        Some(last) if *last >= count && target.file.is_complete => refuse!(
            "Database {last} has keys, but the file provides only {}, so no node could restart with \
             it. Raise cluster-databases",
            plural(count as usize, "database", "databases")
        ),
        _ => Ok(()),
    }
}

/// Fails unless some `count` of the shards have room for the data of all.
pub(super) fn check_merge(
    running: &Running<'_>,
    target: &Target,
    count: usize,
) -> Result<(), Error> {
    // The autopilot would check the merge against limits that are about to fall.
    if lowered(running, target).is_some() {
        refuse!("Lower the memory and the number of shards in separate steps");
    }
    let owners = distinct_owners(running.cluster.up()).into_iter();
    let data: u64 = owners.clone().map(Node::data_size).sum();
    let mut capacities =
        Vec::from_iter(owners.map(|it| it.memory().room().saturating_add(it.data_size())));
    capacities.sort_unstable();
    let capacity = (capacities.into_iter().rev().take(count)).fold(0, u64::saturating_add);
    if data > capacity {
        refuse!(
            "The cluster cannot shrink to {}: its data of {data} bytes does not fit into the \
             remaining room of {capacity}",
            plural(count, "shard", "shards")
        );
    }
    Ok(())
}
