//! Finds the settings that are made, but whose effect is incomplete, as after an interruption.

use shoal_config::options::Id;

use super::Target;
use super::edit::{Edit, uncommitted_shard};
use super::omitted::LAYOUT;
use super::running::Running;
use crate::cluster::Node;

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
    waits
}

/// Describes the first of `nodes` that is still moving the keys of a converted database.
pub(super) fn unplaced_keys<'a>(mut nodes: impl Iterator<Item = &'a Node>) -> Option<String> {
    let node = nodes.find(|node| node.status.is_placing_keys)?;
    Some(format!("{} is giving its keys new slots", node.name()))
}
