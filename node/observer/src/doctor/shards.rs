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

pub(super) fn without_replica(picture: &ClusterView, _: Instant, findings: &mut Findings) {
    let alive = |id: &NodeId| {
        let failed = picture
            .lines
            .get(id)
            .is_some_and(|line| is(line, NodeFlags::FAIL));
        !failed && picture.silence(*id).is_none()
    };
    let bare = picture
        .owners()
        .filter(|line| !picture.replicas(line.id).any(|id| alive(&id)));
    let bare: Vec<NodeId> = bare.map(|line| line.id).collect();
    if !bare.is_empty() {
        findings.push(finding(
            Level::Warning,
            &bare,
            format!(
                "No replica is available for failover of {}",
                names(picture, &bare)
            ),
            "Start the replica if it is down. To add one, run 'shoal create' with the addresses of \
             the cluster and of a new node, or run CLUSTER MEET and CLUSTER REPLICATE on the new \
             node",
        ));
    }
}

pub(super) fn lagging_replicas(picture: &ClusterView, _: Instant, findings: &mut Findings) {
    for (id, line) in picture
        .lines
        .iter()
        .filter(|(_, line)| line.primary.is_some())
    {
        let (Some(member), Some(primary)) = (picture.members.get(id), line.primary) else {
            continue;
        };
        let facts = member.facts.as_ref().filter(|_| !member.is_silent());
        let (address, primary) = (picture.address(*id), picture.address(primary));
        let lag = picture.lag(*id).filter(|lag| *lag > LAG_MAX);
        if facts.is_some_and(|facts| facts.link_up == Some(false)) {
            findings.push(finding(
                Level::Warning,
                &[*id],
                format!(
                    "Replication link is down between replica {address} and its primary {primary}"
                ),
                format!(
                    "Check the replica's server log for the cause. '{} info replication' shows \
                     whether a full resync is in progress",
                    cli(picture, *id)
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

pub(super) fn same_host(picture: &ClusterView, _: Instant, findings: &mut Findings) {
    let hosts: BTreeSet<String> = picture.lines.keys().map(|id| host(picture, *id)).collect();
    if hosts.len() < 2 {
        let ids: Vec<NodeId> = picture.lines.keys().copied().collect();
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
    let together = picture.lines.iter().filter(|(id, line)| {
        let same = |primary| host(picture, primary) == host(picture, **id);
        line.primary.is_some_and(same)
    });
    let together: Vec<NodeId> = together.map(|(id, _)| *id).collect();
    if !together.is_empty() {
        findings.push(finding(
            Level::Warning,
            &together,
            format!(
                "Replicas on the same host as their primary: {}",
                names(picture, &together)
            ),
            "A host failure takes down both the primary and its replica. Use CLUSTER REPLICATE to \
             assign each replica to a primary on another host",
        ));
    }
}

pub(super) fn majority(picture: &ClusterView, _: Instant, findings: &mut Findings) {
    let owners: Vec<NodeId> = picture.owners().map(|line| line.id).collect();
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
                 Until then, fail over manually with CLUSTER FAILOVER TAKEOVER on a replica"
            ),
        ));
        return;
    }
    let mut hosts: BTreeMap<String, Vec<NodeId>> = BTreeMap::new();
    for id in &owners {
        hosts.entry(host(picture, *id)).or_default().push(*id);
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
