//! Checks of whether each shard, and the cluster, would survive another failure.

use std::collections::{BTreeMap, BTreeSet};

use shoal_gossip::wire::NodeFlags;
use shoal_slots::{Instant, NodeId};

use super::{Findings, cli, finding, host, names};
use crate::member::is;
use crate::message::Level;
use crate::picture::ClusterView;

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
            format!("No replica could take over from {}", names(picture, &bare)),
            "Start its replica, or add one: 'shoal create' with the address of a new node, or CLUSTER MEET and CLUSTER REPLICATE there",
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
                format!("The replica {address} is not connected to its primary {primary}"),
                format!(
                    "Its log says why; '{} info replication' says whether it is copying",
                    cli(picture, *id)
                ),
            ));
        } else if let Some(lag) = lag {
            findings.push(finding(
                Level::Warning,
                &[*id],
                format!(
                    "The replica {address} is {} MiB behind its primary {primary}",
                    lag >> 20
                ),
                "Its network or processor is too slow for what is written. What it does not have is lost if the primary fails",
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
                "All nodes are on one machine".into(),
                "That is fine to try things. Data that matters needs replicas on other machines",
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
            format!("On the machine of their primary: {}", names(picture, &together)),
            "When that machine fails, both are gone. Make each the replica of a primary elsewhere: CLUSTER REPLICATE",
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
            format!("With {} primaries no replica takes over by itself", owners.len()),
            format!("A majority of the primaries decides that one has failed, so that {PRIMARIES_MIN} are needed. Until then, CLUSTER FAILOVER TAKEOVER on a replica does it by hand"),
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
            format!("{} of {} primaries are on {host}", nodes.len(), owners.len()),
            "If that machine fails, no majority is left to let replicas take over. Hand some over to replicas elsewhere: CLUSTER FAILOVER",
        ));
    }
}
