//! Health checks of individual nodes.

use shoal_gossip::wire::NodeFlags;
use shoal_slots::{Instant, NodeId};

use super::{Findings, cli, finding, names};
use crate::cluster_view::ClusterView;
use crate::member::is;
use crate::message::Level;
use crate::node_info::NodeInfo;

/// Maximum clock skew in microseconds. Skew matters because keys expire by each node's own clock.
const CLOCK_SKEW_MAX: i64 = 1_000_000;

/// Returns the responsive nodes with their INFO fields.
fn node_infos(cluster: &ClusterView) -> impl Iterator<Item = (NodeId, &NodeInfo)> {
    let members = cluster
        .members
        .iter()
        .filter(|(_, member)| !member.is_unreachable());
    members.filter_map(|(id, member)| Some((*id, member.info.as_ref()?)))
}

pub(super) fn flagged(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let flagged = |flag| {
        let lines = cluster.lines.values().filter(move |line| is(line, flag));
        lines.map(|line| line.id).collect::<Vec<NodeId>>()
    };
    let failed = flagged(NodeFlags::FAIL);
    if !failed.is_empty() {
        findings.push(finding(
            Level::Warning,
            &failed,
            format!("Marked as failed (FAIL): {}", names(cluster, &failed)),
            "A majority of the primaries cannot reach these nodes. Restart them. To remove a node \
             permanently, run CLUSTER FORGET on every other node",
        ));
    }
    let suspected = flagged(NodeFlags::PFAIL);
    if !suspected.is_empty() {
        findings.push(finding(
            Level::Warning,
            &suspected,
            format!("Suspected down (PFAIL): {}", names(cluster, &suspected)),
            "Check whether these nodes are down or overloaded, and whether their cluster bus ports \
             are reachable",
        ));
    }
}

pub(super) fn unreachable_from_observer(
    cluster: &ClusterView,
    _: Instant,
    findings: &mut Findings,
) {
    for (id, line) in &cluster.lines {
        let known = line.flags.intersects(NodeFlags::FAIL | NodeFlags::PFAIL);
        if let Some(why) = cluster.request_error(*id).filter(|_| !known) {
            let address = cluster.address(*id);
            findings.push(finding(
                Level::Warning,
                &[*id],
                format!(
                    "{address} is unreachable from here, but not suspected down by the cluster: \
                     {why}"
                ),
                "Clients on this network may be unable to reach the node too. Check \
                 cluster-announce-ip, the firewall and the password",
            ));
        }
    }
}

pub(super) fn disks(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    for (id, info) in node_infos(cluster) {
        let (address, cli) = (cluster.address(id), cli(cluster, id));
        let mut report = |what: &str| {
            findings.push(finding(
                Level::Error,
                &[id],
                format!("{address} failed to write its {what}"),
                format!(
                    "Check the server log and the free disk space. '{cli} info persistence' shows \
                     the current status"
                ),
            ));
        };
        if info.snapshot_failed {
            report("last RDB snapshot");
        }
        if info.aof_failed {
            report("AOF");
        }
    }
}

pub(super) fn memory(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    for (id, info) in node_infos(cluster) {
        // Skip a node with an eviction policy, because reaching `maxmemory` is normal for it.
        let (Some(used), Some(max), false) = (info.memory, info.memory_max, info.evicts) else {
            continue;
        };
        let percent = u128::from(used) * 100 / u128::from(max.max(1));
        if percent >= 90 {
            let full = percent >= 100;
            findings.push(finding(
                if full { Level::Error } else { Level::Warning },
                &[id],
                format!("{} uses {percent}% of its maxmemory", cluster.address(id)),
                if full {
                    "The node rejects writes. Raise maxmemory, delete keys, or move slots to other \
                     shards"
                } else {
                    "The node will reject writes when it reaches the limit. Raise maxmemory, or \
                     move slots to other shards"
                },
            ));
        }
    }
}

pub(super) fn clients(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    for (id, info) in node_infos(cluster) {
        let (used, max) = (
            info.clients.unwrap_or(0),
            info.clients_max.unwrap_or(u64::MAX),
        );
        if u128::from(used) * 10 >= u128::from(max) * 9 {
            findings.push(finding(
                Level::Warning,
                &[id],
                format!(
                    "{} has {used} connected clients (maxclients is {max})",
                    cluster.address(id)
                ),
                "New connections are rejected at the limit. Check clients for connection leaks, or \
                 raise maxclients",
            ));
        }
    }
}

pub(super) fn clocks(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let ahead = cluster
        .members
        .iter()
        .filter(|(_, member)| !member.is_unreachable());
    let ahead = ahead.filter_map(|(id, member)| Some((member.clock_ahead?, *id)));
    let mut ahead: Vec<(i64, NodeId)> = ahead.collect();
    ahead.sort_unstable();
    let Some((median, _)) = ahead.get(ahead.len() / 2).copied() else {
        return;
    };
    let outliers = ahead
        .iter()
        .filter(|(ahead, _)| ahead.saturating_sub(median).saturating_abs() > CLOCK_SKEW_MAX);
    let outliers: Vec<(i64, NodeId)> = outliers.copied().collect();
    if let Some((worst, _)) = outliers
        .iter()
        .max_by_key(|(ahead, _)| ahead.saturating_sub(median).saturating_abs())
    {
        let apart = worst.saturating_sub(median).saturating_abs() / 1_000_000;
        let nodes: Vec<NodeId> = outliers.iter().map(|(_, id)| *id).collect();
        findings.push(finding(
            Level::Warning,
            &nodes,
            format!(
                "Clock skew of up to {apart} s on {}",
                names(cluster, &nodes)
            ),
            "Keys can expire too early or too late, especially after a failover. Synchronize the \
             clocks with NTP",
        ));
    }
}
