//! The check for a primary that has lost its data, and waits for a node that may still have it.

use shoal_slots::Instant;

use super::{Findings, finding, names, responsive};
use crate::cluster_view::ClusterView;
use crate::message::Level;

pub(super) fn awaited_copies(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    for (id, member) in responsive(cluster) {
        let awaited = &member.inspection.awaited_copies;
        if awaited.is_empty() {
            continue;
        }
        let (address, nodes) = (cluster.address(id), names(cluster, awaited));
        findings.push(finding(
            Level::Error,
            &[id],
            format!("{address} has lost its data, and waits for nodes that may have it: {nodes}"),
            format!(
                "Start those nodes with their files. If the volume of {address} was only missing, \
                 restart that node with it. If the data is gone for good, accept the loss, and \
                 then restore a backup: shoal failover {address} --unclean"
            ),
        ));
    }
}
