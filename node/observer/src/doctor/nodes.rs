//! Health checks of individual nodes.

use shoal_gossip::wire::NodeFlags;
use shoal_slots::{Instant, NodeId};

use super::advice::{by_autopilot, set_options};
use super::sharding::mind_unsharded;
use super::{Findings, cli, finding, member_address, names, responsive};
use crate::cluster_view::ClusterView;
use crate::member::{SUSPENDED, is};
use crate::message::Level;
use crate::node_info::NodeInfo;

/// Maximum clock skew in microseconds. Skew matters because keys expire by each node's own clock.
const CLOCK_SKEW_MAX: i64 = 1_000_000;

/// Returns the responsive nodes with their INFO fields.
fn node_infos(cluster: &ClusterView) -> impl Iterator<Item = (NodeId, &NodeInfo)> {
    responsive(cluster).filter_map(|(id, member)| Some((id, member.info.as_ref()?)))
}

pub(super) fn flagged(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let flagged = |flag| {
        let lines = cluster.lines.values().filter(move |line| is(line, flag));
        lines.map(|line| line.id).collect::<Vec<NodeId>>()
    };
    let failed = flagged(NodeFlags::FAIL);
    if let Some(first) = failed.first() {
        let (seed, address) = (member_address(cluster), cluster.address(*first));
        let removal = match cluster.owners().any(|line| line.id == *first) {
            true => String::new(),
            false => format!(". To remove it, run: shoal remove-replica {seed} {address}"),
        };
        let replacement = by_autopilot(
            cluster,
            "A node that still runs is quarantined, because writes through it are late. The logs of \
             the voters name the cause. Repair that first. The autopilot removes failed nodes after \
             cluster-autopilot-grace, once other nodes have taken their places. If it lacks a node \
             for that, start one",
            format!("To replace a node instead, run: shoal replace {seed} {address} NEW{removal}"),
        );
        findings.push(finding(
            Level::Warning,
            &failed,
            format!("Marked as failed (FAIL): {}", names(cluster, &failed)),
            format!(
                "A majority of the {} cannot reach these nodes. Restart them. {replacement}",
                cluster.electorate()
            ),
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

pub(super) fn quarantined(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    for (id, _) in responsive(cluster).filter(|(_, member)| member.inspection.is_quarantined) {
        let title = format!(
            "{} is quarantined, because writes through it are late",
            cluster.address(id)
        );
        let advice = "Check the disk, the network, the CPU and the swap space of that machine, and \
                      whether the node keeps restarting. The quarantine ends once the node recovers";
        findings.push(finding(Level::Warning, &[id], title, advice));
    }
}

pub(super) fn loading(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    for (id, _) in node_infos(cluster).filter(|(_, info)| info.loading) {
        let owns_slots = cluster.owners().any(|line| line.id == id);
        findings.push(finding(
            if owns_slots {
                Level::Error
            } else {
                Level::Warning
            },
            &[id],
            format!(
                "{} is loading its data, and rejects commands",
                cluster.address(id)
            ),
            format!("'{} info persistence' shows the progress", cli(cluster, id)),
        ));
    }
}

pub(super) fn inexact_copies(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    for (id, _) in responsive(cluster).filter(|(_, it)| it.inspection.data_may_differ) {
        findings.push(finding(
            Level::Warning,
            &[id],
            format!(
                "The data of {} may differ from that in Valkey",
                cluster.address(id)
            ),
            format!(
                "Before a failover, stop the writes that its server log reports, and start a full \
                 resync: {} client kill type master",
                cli(cluster, id)
            ),
        ));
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

pub(super) fn hung_disks(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    for (id, member) in &cluster.members {
        let state = match cluster.request_error(*id) {
            Some(why) if why.starts_with(SUSPENDED) => "hangs or fails: nodes.conf cannot be saved",
            None if member.inspection.is_aof_stalled => "hangs: the AOF makes no progress",
            _ => continue,
        };
        let level = match cluster.owners().any(|line| line.id == *id) {
            true => Level::Error,
            false => Level::Warning,
        };
        let title = format!("The disk of {} {state}", cluster.address(*id));
        let advice = "Check the volume and the kernel log of that machine. The node continues by \
                      itself once the disk works. Otherwise replace the machine";
        findings.push(finding(level, &[*id], title, advice));
    }
}

pub(super) fn memory(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    // Reaching `maxmemory` is normal for a node that can evict keys.
    for (id, member) in responsive(cluster).filter(|(_, it)| !it.inspection.can_evict) {
        let Some(info) = &member.info else { continue };
        let Some((used, max)) = info.memory.zip(info.memory_max) else {
            continue;
        };
        let percent = u128::from(used) * 100 / u128::from(max.max(1));
        let (level, effect) = match percent {
            ..90 => continue,
            90..100 => (Level::Warning, "will reject writes with OOM at the limit"),
            _ => (Level::Error, "rejects writes with OOM"),
        };
        let cause = match info.evicts {
            true => ", and has no key that its maxmemory-policy can evict",
            false => "",
        };
        let (limit, option) = match info.is_limited_by_rss {
            true => ("the data limit of its maxmemory-rss", "maxmemory-rss BYTES"),
            false => ("its maxmemory", "maxmemory BYTES"),
        };
        findings.push(finding(
            level,
            &[id],
            format!("{} uses {percent}% of {limit}{cause}", cluster.address(id)),
            format!(
                "The node {effect}. {}, or run: {}",
                mind_unsharded(cluster, id, "Delete keys, add a shard"),
                set_options(cluster, option)
            ),
        ));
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
