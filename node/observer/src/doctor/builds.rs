//! The check for Shoal nodes that were built from different commits.

use std::collections::BTreeMap;

use shoal_slots::{Instant, NodeId};

use super::{Findings, finding, responsive};
use crate::cluster_view::ClusterView;
use crate::message::Level;

/// The maximum number of addresses per build. The list shows an operator which nodes remain to be
/// upgraded, so it is longer than other lists.
const ADDRESSES_MAX: usize = 50;

pub(super) fn differ(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let mut builds = BTreeMap::<&str, Vec<NodeId>>::new();
    for (id, member) in responsive(cluster) {
        if let Some(build) = member.info.as_ref().and_then(|it| it.build.as_deref()) {
            builds.entry(build).or_default().push(id);
        }
    }
    if builds.len() < 2 {
        return;
    }
    let lists = builds.iter().map(|(build, nodes)| {
        let mut addresses = Vec::from_iter(nodes.iter().map(|id| cluster.address(*id)));
        addresses.sort();
        addresses.truncate(ADDRESSES_MAX);
        match nodes.len() - addresses.len() {
            0 => format!("{build} on {}", addresses.join(", ")),
            more => format!("{build} on {} and {more} more", addresses.join(", ")),
        }
    });
    let lists = Vec::from_iter(lists).join("; ");
    let mut groups = Vec::from_iter(builds.into_values());
    groups.sort_by_key(Vec::len);
    // The finding is about the nodes that do not run the most common build.
    groups.pop();
    findings.push(finding(
        Level::Note,
        &groups.concat(),
        format!("Nodes run different builds of Shoal: {lists}"),
        "This is expected during an upgrade. Restart the remaining nodes with the new binary before \
         you turn on voters or synchronous replication",
    ));
}
