//! The check for nodes that neither expire nor evict keys because of an import.

use shoal_slots::Instant;

use super::advice::set_options;
use super::{Findings, finding, names, responsive};
use crate::cluster_view::ClusterView;
use crate::message::Level;

pub(super) fn is_on(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let (mut configured, mut leased) = (Vec::new(), Vec::new());
    for (id, member) in responsive(cluster) {
        if member
            .settings
            .get("import-mode")
            .is_some_and(|it| it == "yes")
        {
            configured.push(id);
        } else if member.inspection.has_import_lease {
            leased.push(id);
        }
    }
    let turn_off = set_options(cluster, "import-mode no");
    for (level, nodes, advice) in [
        (
            Level::Warning,
            configured,
            format!("Unless an import is running, run: {turn_off}"),
        ),
        (
            Level::Note,
            leased,
            "An import is running, and the mode ends with it".into(),
        ),
    ] {
        if !nodes.is_empty() {
            let title = format!(
                "import-mode is on, so keys neither expire nor are evicted: {}",
                names(cluster, &nodes)
            );
            findings.push(finding(level, &nodes, title, advice));
        }
    }
}
