//! Checks of whether each shard, and the cluster, would survive another failure.

use std::collections::{BTreeMap, BTreeSet};

use shoal_gossip::wire::NodeFlags;
use shoal_slots::{Instant, NodeId};

use super::{Findings, cli, finding, host, names, plural};
use crate::cluster_view::ClusterView;
use crate::member::is;
use crate::message::Level;

/// Replication lag in bytes above which a replica is reported, because a failover would lose data.
const LAG_MAX: u64 = 16 << 20;
/// Minimum number of primaries for a majority to remain when one fails.
const PRIMARIES_MIN: usize = 3;

pub(super) fn without_replica(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let alive = |id: &NodeId| {
        let failed = cluster
            .lines
            .get(id)
            .is_some_and(|line| is(line, NodeFlags::FAIL));
        !failed && cluster.request_error(*id).is_none()
    };
    let unprotected = cluster
        .owners()
        .filter(|line| !cluster.replicas(line.id).any(|id| alive(&id)));
    let unprotected: Vec<NodeId> = unprotected.map(|line| line.id).collect();
    if !unprotected.is_empty() {
        findings.push(finding(
            Level::Warning,
            &unprotected,
            format!(
                "No replica is available for failover of {}",
                names(cluster, &unprotected)
            ),
            "Start the replica if it is down. To add one, start an empty node and run \
             'shoal add-replica MEMBER NEW'",
        ));
    }
}

pub(super) fn lagging_replicas(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    for (id, line) in cluster
        .lines
        .iter()
        .filter(|(_, line)| line.primary.is_some())
    {
        let (Some(member), Some(primary)) = (cluster.members.get(id), line.primary) else {
            continue;
        };
        let info = member.info.as_ref().filter(|_| !member.is_unreachable());
        let (address, primary) = (cluster.address(*id), cluster.address(primary));
        let lag = cluster.lag(*id).filter(|lag| *lag > LAG_MAX);
        if info.is_some_and(|info| info.link_up == Some(false)) {
            findings.push(finding(
                Level::Warning,
                &[*id],
                format!(
                    "Replication link is down between replica {address} and its primary {primary}"
                ),
                format!(
                    "Check the replica's server log for the cause. '{} info replication' shows \
                     whether a full resync is in progress",
                    cli(cluster, *id)
                ),
            ));
        } else if let Some(lag) = lag {
            findings.push(finding(
                Level::Warning,
                &[*id],
                format!(
                    "Replication lag of {} MiB between replica {address} and its primary {primary}",
                    lag >> 20
                ),
                "Check whether the replica's network and CPU can keep up with the write load. \
                 Writes that are not yet replicated are lost if the primary fails",
            ));
        }
    }
}

pub(super) fn same_host(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let hosts: BTreeSet<String> = cluster.lines.keys().map(|id| host(cluster, *id)).collect();
    if hosts.len() < 2 {
        let ids: Vec<NodeId> = cluster.lines.keys().copied().collect();
        if ids.len() > 1 {
            findings.push(finding(
                Level::Note,
                &[],
                "All nodes run on the same host".into(),
                "This is fine for testing. In production, run replicas on other hosts",
            ));
        }
        return;
    }
    let colocated = cluster.lines.iter().filter(|(id, line)| {
        let same = |primary| host(cluster, primary) == host(cluster, **id);
        line.primary.is_some_and(same)
    });
    let colocated: Vec<NodeId> = colocated.map(|(id, _)| *id).collect();
    if !colocated.is_empty() {
        findings.push(finding(
            Level::Warning,
            &colocated,
            format!(
                "Replicas on the same host as their primary: {}",
                names(cluster, &colocated)
            ),
            "A host failure takes down both the primary and its replica. Use CLUSTER REPLICATE to \
             assign each replica to a primary on another host",
        ));
    }
}

pub(super) fn majority(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let owners: Vec<NodeId> = cluster.owners().map(|line| line.id).collect();
    if owners.is_empty() {
        return;
    }
    if owners.len() < PRIMARIES_MIN {
        findings.push(finding(
            Level::Warning,
            &owners,
            format!(
                "Automatic failover is not possible with {}",
                plural(owners.len(), "primary", "primaries")
            ),
            format!(
                "Failover needs a majority of the primaries, so run at least {PRIMARIES_MIN}. \
                 Until then, fail over manually with CLUSTER FAILOVER TAKEOVER on a replica, \
                 which loses any writes that the replica has not received"
            ),
        ));
        return;
    }
    let mut hosts: BTreeMap<String, Vec<NodeId>> = BTreeMap::new();
    for id in &owners {
        hosts.entry(host(cluster, *id)).or_default().push(*id);
    }
    let largest = hosts.iter().max_by_key(|(_, nodes)| nodes.len());
    if let Some((host, nodes)) = largest
        && hosts.len() > 1
        && nodes.len() * 2 >= owners.len()
    {
        findings.push(finding(
            Level::Warning,
            nodes,
            format!(
                "{} of {} primaries are on {host}",
                nodes.len(),
                owners.len()
            ),
            "If that host fails, no majority is left for automatic failover. Run CLUSTER FAILOVER \
             on replicas on other hosts to spread the primaries",
        ));
    }
}
