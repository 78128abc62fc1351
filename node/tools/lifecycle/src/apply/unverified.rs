//! Names the lines of a file that have no effect, or that no node can confirm, each with a remedy.
//!
//! The comparison of an option adds those that depend on its values.

use shoal_config::options::{self, Id};

use super::running::Running;
use super::{ConfigFile, Target};
use crate::io::printable;
use crate::step::plural;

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

/// Describes a shard that has fewer replicas than the file asks for. The autopilot adds them at its
/// own pace, and only if it has nodes, so the operation does not wait for them.
pub(super) fn missing_replicas(running: &Running<'_>, target: &Target) -> Option<String> {
    let (config, cluster) = (&target.file.config, running.cluster);
    if !target.file.stated.contains(&Id::CLUSTER_AUTOPILOT_REPLICAS) || target.is_before_restart {
        return None;
    }
    let wanted = config.read(options::CLUSTER_AUTOPILOT_REPLICAS) as usize;
    let primaries = cluster.up().filter(|node| !node.slots.is_empty());
    let mut counts = primaries.map(|node| (node.name(), cluster.replicas_of(node.id).count()));
    let (primary, count) = counts.find(|(_, count)| *count < wanted)?;
    Some(format!(
        "The shard of {primary} has {count} of the {} of cluster-autopilot-replicas. The autopilot \
         adds the others from spare nodes, so start some if there are none",
        plural(wanted, "replica", "replicas")
    ))
}

/// Omits the new names, which serve as passwords.
fn renames(file: &ConfigFile) -> Option<String> {
    let renames = &file.config.directives().renamed_commands;
    let is_new_name = |name: &[u8]| renames.iter().any(|(_, to)| to.eq_ignore_ascii_case(name));
    let originals = renames.iter().filter(|(from, _)| !is_new_name(from));
    let names = Vec::from_iter(originals.map(|(from, _)| printable(from).to_ascii_uppercase()));
    (!renames.is_empty()).then(|| {
        format!(
            "rename-command ({}) was not compared, and takes effect only when a node restarts with \
             the file. To forbid a command at once, remove it from the users' rules",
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
