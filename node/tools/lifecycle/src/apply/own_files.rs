//! Names the nodes that would no longer match a complete file after a restart.
//!
//! A restart keeps the shared settings, but takes all other options from the node's own file.

use std::collections::BTreeMap;

use shoal_config::options::Id;

use super::Target;
use super::running::Running;
use crate::cluster::Node;

const UPDATE: &str = "Update the file with which each node starts";

/// Omits the options in `needs_restart`, which the plan has named already.
pub(super) fn outdated(
    running: &Running<'_>,
    target: &Target,
    needs_restart: &[&str],
) -> Vec<String> {
    if !target.file.is_complete || target.is_before_restart {
        return Vec::new();
    }
    let mut groups: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (node, _) in running.data_nodes() {
        if let Some(effect) = effect_of_restart(node, needs_restart) {
            let name = node.name().to_string();
            groups.entry(effect).or_default().push(name);
        }
    }
    let sentence = |(effect, names): (String, Vec<String>)| {
        let names = names.join(", ");
        format!("A restart of {names} would {effect}")
    };
    let sentences = groups.into_iter().map(sentence);
    sentences.chain(founders(running, target)).collect()
}

/// Names the nodes whose own files still have the founders that the target has dropped.
fn founders(running: &Running<'_>, target: &Target) -> Option<String> {
    let nodes = (running.data_nodes()).filter(|(node, _)| running.founding.contains(&node.id));
    let names = Vec::from_iter(nodes.map(|(node, _)| node.name().to_string())).join(", ");
    (!names.is_empty() && !target.file.has_line(Id::CLUSTER_FOUNDERS)).then(|| {
        format!(
            "The files of {names} still have cluster-founders, so these nodes could form an empty \
             cluster after losing their disks. {UPDATE}"
        )
    })
}

fn effect_of_restart(node: &Node, needs_restart: &[&str]) -> Option<String> {
    if let Some(problem) = &node.status.restart_problem {
        return Some(format!("fail: {problem}. {UPDATE}"));
    }
    let changes = node.status.restart_changes.iter().map(String::as_str);
    let names = Vec::from_iter(changes.filter(|name| !needs_restart.contains(name)));
    let names = names.join(", ");
    (!names.is_empty())
        .then(|| format!("change {names}. {UPDATE}, or restart it if its file is right"))
}
