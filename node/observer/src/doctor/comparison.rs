//! The check for shards whose copies differ.

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_slots::Instant;

use super::{Findings, finding, levels, responsive};
use crate::Info;
use crate::cluster_view::ClusterView;
use crate::message::Level;
use crate::message::overview::Comparison;

/// What a primary reports about the comparisons of its shard's copies.
#[derive(Clone, Debug)]
pub(super) struct ComparisonStatus {
    /// The value of `comparison_difference`.
    difference: String,
    /// The time since the copies were last found equal.
    age: Option<Duration>,
    /// The number of copies that were equal then.
    copies: Option<u64>,
}

impl ComparisonStatus {
    pub(super) fn parse(info: &Info) -> Option<Self> {
        Some(Self {
            difference: info.get("comparison_difference")?.into(),
            age: info
                .number("comparison_seconds_ago")
                .map(Duration::from_secs),
            copies: info.number("comparison_copies"),
        })
    }
}

/// Returns the address of each primary that compares its copies, and the age of its last result.
pub(crate) fn ages(cluster: &ClusterView) -> Vec<(String, Option<Duration>)> {
    let ages = responsive(cluster).filter_map(|(id, member)| {
        Some((
            cluster.address(id),
            member.inspection.comparison.as_ref()?.age,
        ))
    });
    ages.collect()
}

/// Returns the value of [`Overview::comparisons`](crate::Overview::comparisons).
pub(crate) fn by_primary(cluster: &ClusterView, now: Instant) -> BTreeMap<String, Comparison> {
    let problems = levels(differences, cluster, now);
    let comparisons = responsive(cluster).filter_map(|(id, member)| {
        let status = member.inspection.comparison.as_ref()?;
        let comparison = Comparison {
            seconds_ago: status.age.map(|age| age.as_secs()),
            copies: status.copies,
            problem: problems.get(id.as_str()).copied(),
        };
        Some((id.to_string(), comparison))
    });
    comparisons.collect()
}

pub(super) fn differences(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    for (id, member) in responsive(cluster) {
        let Some(status) = &member.inspection.comparison else {
            continue;
        };
        let address = cluster.address(id);
        let (level, title, advice) = match status.difference.as_str() {
            "none" => continue,
            "replica" => (
                Level::Warning,
                format!("A replica of {address} has had other data than the majority"),
                "The primary's log names it. It sets its data aside and copies the primary's, unless \
                 it cannot write that file. Check its memory and its disk",
            ),
            "primary" => (
                Level::Error,
                format!("{address} has other data than the majority of its copies"),
                "A managed primary fails over by itself, but only once after each start. \
                 Otherwise fail over to a replica. Then check the machine's memory and disk",
            ),
            _ => (
                Level::Error,
                format!("The copies of the data of {address} differ, and none was replaced"),
                "No majority of the copies is equal, or a script has written without replication. \
                 Copy the files of any replica that is down, and start it. If the tie stays, make \
                 the copy that you trust the primary, and replace the nodes that differ",
            ),
        };
        findings.push(finding(level, &[id], title, advice));
    }
}
