//! Finds the settings that are made, but whose effect is incomplete, as after an interruption.

use shoal_config::options::{self, Id};

use super::Target;
use super::edit::{Edit, uncommitted_shard};
use super::omitted::LAYOUT;
use super::running::{Running, is_flagged};
use crate::cluster::{Cluster, Node};
use crate::step::plural;

/// Returns a wait for each incomplete effect, with a description of what is missing.
pub(super) fn pending(running: &Running<'_>, target: &Target) -> Vec<(Edit, String)> {
    let (file, mut waits) = (&target.file, Vec::new());
    let nodes = running.data_nodes().map(|(node, _)| *node);
    if file.stated_value(Id::APPENDONLY).as_deref() == Some(b"yes") {
        // A replica without a link can write its AOF only after its next full resync.
        let has_data = |node: &&Node| node.primary.is_none() || node.is_synced();
        let writers = nodes.clone().filter(has_data);
        for node in writers.filter(|node| node.status.is_awaiting_aof) {
            let text = format!("{} has not written its AOF yet", node.name());
            waits.push((Edit::AwaitAof(node.name()), text));
        }
    }
    // A restart may be the very repair that a shard needs.
    if target.is_before_restart {
        return waits;
    }
    if LAYOUT.iter().any(|id| file.stated.contains(id))
        && let Some(text) = unplaced_keys(nodes)
    {
        waits.push((Edit::AwaitConversion, text));
    }
    // An operation that turns the mode on has a wait of its own.
    let mode = running.text(Id::SYNC_REPLICATION);
    let keeps_mode = file.stated_value(Id::SYNC_REPLICATION).as_deref() == Some(mode.as_bytes());
    if keeps_mode
        && mode != "no"
        && let Some(text) = uncommitted_shard(running.cluster)
    {
        waits.push((Edit::AwaitCommits, text));
    }
    if let Some(count) = wanted_replicas(target)
        && has_nodes_for(running, target, count)
        && let Some(text) = lacking_replicas(running.cluster, count)
    {
        waits.push((Edit::AwaitReplicas(count), text));
    }
    waits
}

/// Returns the number of replicas per shard that must exist when the operation ends.
pub(super) fn wanted_replicas(target: &Target) -> Option<usize> {
    let is_stated = target.file.stated.contains(&Id::CLUSTER_AUTOPILOT_REPLICAS);
    let count = target.file.config.read(options::CLUSTER_AUTOPILOT_REPLICAS);
    (is_stated && !target.is_before_restart).then_some(count as usize)
}

/// Returns whether the autopilot can give each shard `replicas` replicas from the running members.
fn has_nodes_for(running: &Running<'_>, target: &Target, replicas: usize) -> bool {
    let (file, present) = (&target.file, running.cluster.shard_count());
    let shards = running.future_text(Id::CLUSTER_AUTOPILOT_SHARDS, file);
    let shards = shards.parse().map_or(present, |wanted| present.min(wanted));
    running.future_text(Id::CLUSTER_AUTOPILOT, file) == "yes"
        && (running.staying()).all(|node| node.is_up() && !is_flagged(running.cluster, node))
        && running.data_nodes().count() >= shards * (replicas + 1)
}

/// Describes the first shard that has fewer than `wanted` replicas, in any state.
pub(super) fn lacking_replicas(cluster: &Cluster, wanted: usize) -> Option<String> {
    let primaries = cluster.up().filter(|node| !node.slots.is_empty());
    let mut counts = primaries.map(|node| (node.name(), cluster.replicas_of(node.id).count()));
    let (primary, count) = counts.find(|(_, count)| *count < wanted)?;
    Some(format!(
        "The shard of {primary} has {count} of the {} of cluster-autopilot-replicas",
        plural(wanted, "replica", "replicas")
    ))
}

/// Describes the first of `nodes` that is still moving the keys of a converted database.
pub(super) fn unplaced_keys<'a>(mut nodes: impl Iterator<Item = &'a Node>) -> Option<String> {
    let node = nodes.find(|node| node.status.is_placing_keys)?;
    Some(format!("{} is giving its keys new slots", node.name()))
}
