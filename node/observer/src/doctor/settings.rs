//! Checks for versions that differ between nodes.

use std::collections::BTreeMap;

use shoal_slots::{Instant, NodeId};

use super::{Findings, finding, names, plural};
use crate::cluster_view::ClusterView;
use crate::message::Level;

pub(super) fn differ(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let versions = cluster.members.iter().filter_map(|(id, member)| {
        let info = member.info.as_ref()?;
        Some((info.server.clone()?, *id))
    });
    if let Some((text, outliers)) = differences(cluster, versions) {
        findings.push(finding(
            Level::Note,
            &outliers,
            format!("Nodes run different versions: {text}"),
            "This is expected during an upgrade. Complete the upgrade, so that all nodes have the \
             same features",
        ));
    }
}

/// Compares the value that each node reports for one setting.
///
/// Returns `None` if all values are equal. Otherwise returns a description of the values, and the
/// nodes whose value is not the most common one.
pub(super) fn differences(
    cluster: &ClusterView,
    values: impl Iterator<Item = (String, NodeId)>,
) -> Option<(String, Vec<NodeId>)> {
    let mut groups: BTreeMap<String, Vec<NodeId>> = BTreeMap::new();
    for (value, id) in values {
        groups.entry(value).or_default().push(id);
    }
    let mut groups: Vec<(String, Vec<NodeId>)> = groups.into_iter().collect();
    groups.sort_by_key(|(_, nodes)| core::cmp::Reverse(nodes.len()));
    let (common, outliers) = groups
        .split_first()
        .filter(|(_, outliers)| !outliers.is_empty())?;
    let texts = outliers
        .iter()
        .map(|(value, nodes)| format!("'{value}' on {}", names(cluster, nodes)));
    let text = texts.collect::<Vec<_>>().join(", ");
    let others = plural(common.1.len(), "other node", "other nodes");
    let text = format!("{text}, and '{}' on {others}", common.0);
    Some((
        text,
        outliers
            .iter()
            .flat_map(|(_, nodes)| nodes.clone())
            .collect(),
    ))
}
