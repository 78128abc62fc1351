//! The checks for data that a node has set aside, or cannot set aside.

use shoal_slots::Instant;

use super::{Findings, finding, member_address, responsive};
use crate::cluster_view::ClusterView;
use crate::message::Level;
use crate::shell_word;

pub(super) fn files(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    for (id, member) in responsive(cluster) {
        let address = cluster.address(id);
        let target = match cluster.is_standalone {
            true => cluster.address(cluster.shard(id)),
            false => member_address(cluster).to_owned(),
        };
        for path in &member.inspection.set_aside_files {
            findings.push(finding(
                Level::Warning,
                &[id],
                format!("{address} has set data aside that may be the last copy: {path}"),
                format!(
                    "If no data is missing, delete the file. An import with --keep changes no existing \
                     key, but also brings back keys that clients have deleted since. To add the \
                     missing keys, run on that node's host: shoal import {} {} --keep",
                    shell_word(path),
                    shell_word(&target),
                ),
            ));
        }
        if member.inspection.has_damaged_files {
            findings.push(finding(Level::Warning, &[id], format!("{address} has repaired itself, and keeps its damaged files"),
"Check its disk. The files *.damaged-* in its data directory can have writes that no \
                 other node received. If no data is missing, delete them"));
        }
        if let Some(reason) = &member.inspection.set_aside_error {
            findings.push(finding(
                Level::Warning,
                &[id],
                format!("{address} cannot set its data aside: {reason}"),
                "The node keeps the data meanwhile, and a replica does not replicate. Make room in \
                 its data directory, make it writable, or move its set-aside files away. To let it discard the data, set set-aside-max-files to 0",
            ));
        }
    }
}
