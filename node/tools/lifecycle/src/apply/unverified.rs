//! Names the lines of a file that have no effect, or that no node can confirm, each with a remedy.
//!
//! The comparison of an option adds those that depend on its values.

use shoal_config::options::Id;

use super::effects::{lacking_replicas, wanted_replicas};
use super::options::renamed_commands;
use super::running::Running;
use super::{ConfigFile, Target};
use crate::io::printable;

pub(super) fn lines(running: &Running<'_>, target: &Target) -> Vec<String> {
    let file = &target.file;
    let mut lines = Vec::from_iter(file.unverified_logins.clone());
    lines.extend(renames(file));
    lines.extend(databases(running, file));
    if file.stated_value(Id::STANDBY).as_deref() == Some(b"yes")
        && running.text(Id::STANDBY) == "no"
    {
        lines.push(
            "standby has no effect, because the cluster has been promoted. Remove that line".into(),
        );
    }
    let arbiters = running.nodes.iter().filter(|(node, _)| node.is_arbiter());
    lines.extend(arbiters.map(|(node, _)| {
        format!(
            "The options of the arbiter {} were not compared. Check them with CONFIG GET",
            node.name()
        )
    }));
    lines
}

/// Describes a shard that has fewer replicas than the file asks for, although no step adds any.
pub(super) fn missing_replicas(running: &Running<'_>, target: &Target) -> Option<String> {
    let text = lacking_replicas(running.cluster, wanted_replicas(target)?)?;
    Some(format!(
        "{text}. Start more nodes, which the autopilot then adds"
    ))
}

/// The nodes reveal which commands they have renamed, but not the new names.
fn renames(file: &ConfigFile) -> Option<String> {
    let renames = &file.config.directives().renamed_commands;
    let names = Vec::from_iter(renamed_commands(renames));
    renames.iter().any(|(_, to)| !to.is_empty()).then(|| {
        format!(
            "The new names of rename-command ({}) were not compared, and take effect only when a \
             node restarts with the file",
            names.join(", ")
        )
    })
}

fn databases(running: &Running<'_>, file: &ConfigFile) -> Option<String> {
    let wanted = file.stated_value(Id::DATABASES)?;
    if file.config.sentinel_port() == 0 {
        return Some(
            "databases has no effect in a cluster. Remove that line, or use cluster-databases"
                .into(),
        );
    }
    let mut values = (running.data_nodes()).filter_map(|(_, values)| values.get(&Id::DATABASES));
    let other = values.find(|value| **value != wanted)?;
    Some(format!(
        "databases changes from {} to {} only when a node restarts with the file",
        printable(other),
        printable(&wanted)
    ))
}
