//! Checks of how nodes are spread over hosts and zones, and data over shards.

use std::collections::{BTreeMap, BTreeSet};

use shoal_slots::{Instant, NodeId};

use super::advice::by_autopilot;
use super::sharding::mind_unsharded;
use super::{Findings, finding, member_address, names, responsive};
use crate::cluster_view::ClusterView;
use crate::message::Level;

/// Minimum difference in bytes between the largest and the smallest shard that counts as uneven.
const MEMORY_DIFFERENCE_MIN: u64 = 64 << 20;
/// Minimum number of keys per shard for an even key count to be more than chance.
const KEYS_MIN: u64 = 1000;

/// Returns `true` if all nodes share a host, as in a test or with `shoal local`.
pub(super) fn is_on_one_host(cluster: &ClusterView) -> bool {
    hosts(cluster).len() < 2
}

pub(super) fn same_host(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    if is_on_one_host(cluster) {
        if cluster.lines.len() > 1 {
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
        let own = host(cluster, **id);
        own.is_some() && own == line.primary.and_then(|primary| host(cluster, primary))
    });
    let colocated = Vec::from_iter(colocated.map(|(id, _)| *id));
    if let Some(first) = colocated.first() {
        findings.push(finding(
            Level::Warning,
            &colocated,
            format!(
                "Replicas on the same host as their primary: {}",
                names(cluster, &colocated)
            ),
            format!(
                "A host failure takes down both the primary and its replica. {}",
                relocate(cluster, *first, "on another host")
            ),
        ));
    }
}

pub(super) fn same_zone(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let zone = |id: &NodeId| zone(cluster, *id);
    let zones = BTreeSet::from_iter(cluster.lines.keys().map(zone));
    if let (1, Some(Some(zone))) = (zones.len(), zones.first()) {
        if cluster.lines.len() > 1 {
            findings.push(finding(
                Level::Note,
                &[],
                format!("All nodes are in availability zone '{zone}'"),
                "To survive the failure of a zone, run replicas in other zones",
            ));
        }
        return;
    }
    for primary in cluster.owners().map(|line| line.id) {
        let replicas = Vec::from_iter(cluster.replicas(primary));
        if let (Some(shared), Some(first)) = (zone(&primary), replicas.first())
            && replicas.iter().all(|id| zone(id) == Some(shared))
        {
            findings.push(finding(
                Level::Warning,
                &[&[primary], &replicas[..]].concat(),
                format!(
                    "Primary {} and all its replicas are in availability zone '{shared}'",
                    cluster.address(primary)
                ),
                format!(
                    "A failure of that zone takes down the shard. {}",
                    relocate(cluster, *first, "in another zone")
                ),
            ));
        }
    }
}

/// Returns the advice for moving `replica` to a new node at `location`.
fn relocate(cluster: &ClusterView, replica: NodeId, location: &str) -> String {
    if cluster.is_standalone {
        return format!("Start a replica {location}");
    }
    if cluster.has_autopilot() {
        return format!("Start a node {location}, with which the autopilot can spread the shard");
    }
    let (primary, replica) = (
        cluster.address(cluster.shard(replica)),
        cluster.address(replica),
    );
    format!("Start an empty node {location}, and run: shoal replace {primary} {replica} NEW")
}

/// Reports a host or a zone whose failure would leave no majority of the voters or, in a cluster
/// without voters, of the primaries.
pub(super) fn majority(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let zones = BTreeSet::from_iter(cluster.lines.keys().filter_map(|id| zone(cluster, *id)));
    let (mut by_host, mut by_zone) = (BTreeMap::new(), BTreeMap::new());
    let has_voters = cluster.is_in_voter_mode();
    let electorate = match has_voters {
        true => cluster.voter_ids(),
        false => cluster.owners().map(|line| line.id).collect(),
    };
    for &id in &electorate {
        if let Some(host) = host(cluster, id) {
            by_host
                .entry(format!("on {host}"))
                .or_insert(vec![])
                .push(id);
        }
        if let Some(zone) = zone(cluster, id) {
            let location = format!("in availability zone '{zone}'");
            by_zone.entry(location).or_insert(vec![]).push(id);
        }
    }
    // With fewer than three zones, one of them always has at least half of the primaries. A vote
    // can move to any node, even to an arbiter in a further zone.
    let (several_hosts, several_zones) = match has_voters {
        true => (hosts(cluster).len() > 1, zones.len() > 1),
        false => (by_host.len() > 1, zones.len() > 2),
    };
    let (count, noun) = (electorate.len(), cluster.electorate());
    for (kind, can_spread, groups) in [
        ("host", several_hosts, by_host),
        ("zone", several_zones, by_zone),
    ] {
        if let Some((location, nodes)) = groups.iter().max_by_key(|(_, nodes)| nodes.len())
            && can_spread
            && nodes.len() > 1
            && nodes.len() * 2 >= count
        {
            let remedy = match has_voters {
                true if cluster.has_autopilot() => {
                    format!("The autopilot spreads the votes, if nodes run in a third {kind}")
                }
                true => "Add a voter elsewhere with CLUSTER ADDVOTER, and remove one of these \
                         with CLUSTER DELVOTER"
                    .into(),
                false => format!(
                    "To promote replicas elsewhere, run: shoal rebalance {}",
                    member_address(cluster)
                ),
            };
            findings.push(finding(
                Level::Warning,
                nodes,
                format!("{} of {count} {noun} are {location}", nodes.len()),
                format!(
                    "If that {kind} fails, no majority is left for automatic failover. {remedy}"
                ),
            ));
        }
    }
}

pub(super) fn uneven_shards(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    // With `sentinel-port`, nodes refuse to move slots to a second shard.
    if responsive(cluster).any(|(_, member)| member.settings.is_set("sentinel-port")) {
        return;
    }
    let primaries = cluster
        .lines
        .values()
        .filter(|line| line.primary.is_none() && !cluster.is_arbiter(line.id));
    // A failed primary that was replaced has no slots either, but is not a shard.
    let responds = |id| responsive(cluster).any(|(other, _)| other == id);
    let primaries = primaries.filter(|line| !line.slots.is_empty() || responds(line.id));
    let info = |id| cluster.members.get(&id)?.info.as_ref();
    let slots = Spread::of(
        primaries
            .clone()
            .map(|it| Some((it.slots.len() as u64, it.id))),
    );
    let keys = Spread::of(primaries.clone().map(|it| Some((info(it.id)?.keys, it.id))));
    let memory = Spread::of(primaries.map(|it| Some((info(it.id)?.memory?, it.id))));
    // `shoal rebalance --by keys` and `--by memory` leave the other measures uneven on purpose.
    let is_even =
        |spread: Option<Spread>, min| spread.is_some_and(|it| !it.is_uneven() && it.least.0 >= min);
    let is_even_by_keys = is_even(keys, KEYS_MIN) && slots.is_some_and(Spread::is_uneven);
    if is_even_by_keys || is_even(memory, MEMORY_DIFFERENCE_MIN) {
        return;
    }
    let memory = memory.filter(|it| it.most.0 - it.least.0 >= MEMORY_DIFFERENCE_MIN);
    let (spread, shift, unit, option) = match (slots, memory) {
        (Some(slots), _) if slots.is_uneven() => (slots, 0, "slots", ""),
        (_, Some(memory)) if memory.is_uneven() => (memory, 20, "MiB", " --by memory"),
        _ => return,
    };
    let [most, least] = [spread.most, spread.least]
        .map(|(amount, id)| format!("{} has {} {unit}", cluster.address(id), amount >> shift));
    let advice = by_autopilot(
        cluster,
        "The autopilot evens out the quantity that cluster-autopilot-balance names, once all \
         members are healthy. It can undo a manual rebalance",
        format!(
            "Unless this is intended, run: shoal rebalance {}{option}",
            member_address(cluster)
        ),
    );
    findings.push(finding(
        Level::Note,
        &[spread.most.1, spread.least.1],
        format!("Shards are uneven: {most}, and {least}"),
        mind_unsharded(cluster, spread.most.1, &advice),
    ));
}

/// The largest and the smallest amount of something that any primary has.
#[derive(Clone, Copy)]
struct Spread {
    most: (u64, NodeId),
    least: (u64, NodeId),
}

impl Spread {
    /// Returns `None` if there is no amount, or if one is unknown.
    fn of(amounts: impl Iterator<Item = Option<(u64, NodeId)>>) -> Option<Self> {
        let amounts: Vec<_> = amounts.collect::<Option<_>>()?;
        let (most, least) = (*amounts.iter().max()?, *amounts.iter().min()?);
        Some(Self { most, least })
    }

    /// Returns `true` if the largest amount exceeds the smallest by more than half.
    const fn is_uneven(self) -> bool {
        self.most.0 - self.least.0 > self.least.0 / 2
    }
}

pub(super) fn zone(cluster: &ClusterView, node: NodeId) -> Option<&str> {
    cluster.members.get(&node)?.inspection.zone.as_deref()
}

fn hosts(cluster: &ClusterView) -> BTreeSet<String> {
    cluster
        .lines
        .keys()
        .filter_map(|id| host(cluster, *id))
        .collect()
}

/// Returns the host of a node, or `None` if its address is unknown.
fn host(cluster: &ClusterView, node: NodeId) -> Option<String> {
    // Prefer the address that the cluster uses, because the user may name a seed differently.
    let host = match cluster.lines.get(&node)?.ip.as_str() {
        "" => cluster.members.get(&node)?.address.rsplit_once(':')?.0,
        ip => ip,
    };
    match host.trim_matches(['[', ']']).to_ascii_lowercase().as_str() {
        "" => None,
        "localhost" | "::1" => Some("127.0.0.1".into()),
        host => Some(host.into()),
    }
}
