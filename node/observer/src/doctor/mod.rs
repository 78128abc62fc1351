//! Cluster health checks, whose findings `shoal doctor` and the dashboard display.
//!
//! Each check is a function that inspects the observed cluster state and appends a [`Finding`] for
//! each problem. A finding's advice names only commands that the manual documents.

mod nodes;
mod settings;
mod shards;
mod slots;

use shoal_slots::{Instant, NodeId};

use crate::cluster_view::ClusterView;
use crate::message::{Finding, Level};

const NAMES_MAX: usize = 5;

type Findings = Vec<Finding>;

/// Runs all health checks and returns the findings, most severe first.
pub(crate) fn run_checks(cluster: &ClusterView, now: Instant) -> Findings {
    let rules: [fn(&ClusterView, Instant, &mut Findings); 17] = [
        slots::without_owner,
        slots::of_failed_primaries,
        slots::cluster_down,
        nodes::flagged,
        nodes::unreachable_from_observer,
        nodes::disks,
        nodes::memory,
        nodes::clients,
        slots::disagreement,
        slots::open,
        slots::migrations,
        shards::without_replica,
        shards::lagging_replicas,
        shards::same_host,
        shards::majority,
        nodes::clocks,
        settings::differ,
    ];
    let mut findings = Findings::new();
    if cluster.lines.is_empty() {
        return findings;
    }
    for rule in rules {
        rule(cluster, now, &mut findings);
    }
    findings.sort_by_key(|finding| finding.level);
    findings
}

fn finding(level: Level, nodes: &[NodeId], title: String, advice: impl Into<String>) -> Finding {
    Finding {
        level,
        title,
        advice: advice.into(),
        nodes: nodes.iter().map(ToString::to_string).collect(),
    }
}

/// Formats a list of nodes, such as `127.0.0.1:7000, 127.0.0.1:7001 and 3 more`.
fn names(cluster: &ClusterView, nodes: &[NodeId]) -> String {
    let shown = nodes.iter().take(NAMES_MAX);
    let text = shown
        .map(|id| cluster.address(*id))
        .collect::<Vec<_>>()
        .join(", ");
    match nodes.len().saturating_sub(NAMES_MAX) {
        0 => text,
        more => format!("{text} and {more} more"),
    }
}

/// Formats a count with the matching form of a noun, such as `1 slot` or `2 slots`.
fn plural(count: usize, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

fn host(cluster: &ClusterView, node: NodeId) -> String {
    let address = cluster.address(node);
    let host = address.rsplit_once(':').map(|(host, _)| host.to_owned());
    host.unwrap_or(address)
}

/// Returns the redis-cli command line that connects to a node.
fn cli(cluster: &ClusterView, node: NodeId) -> String {
    let address = cluster.address(node);
    let (host, port) = address.rsplit_once(':').unwrap_or((&address, "6379"));
    let host = host.trim_matches(['[', ']']);
    format!("redis-cli -h {host} -p {port}")
}
