//! Checks of synchronous replication: whether each shard commits writes, and would keep them in a
//! failure.

use shoal_gossip::wire::NodeFlags;
use shoal_slots::{Instant, NodeId};

use super::advice::{by_autopilot, set_options};
use super::placement::zone;
use super::voters::lacks_majority;
use super::{Findings, finding, member_address, names, responsive};
use crate::cluster_view::ClusterView;
use crate::member::{Member, is};
use crate::message::Level;
use crate::message::sync::{SyncState, SyncStatus};

/// Returns each reachable primary that owns slots, with its status.
pub(super) fn owners(cluster: &ClusterView) -> impl Iterator<Item = (NodeId, &SyncStatus)> {
    let owners = cluster.owners();
    owners.filter_map(|line| Some((line.id, cluster.sync(line.id)?)))
}

pub(super) fn members(status: &SyncStatus) -> impl Iterator<Item = NodeId> {
    status.members.iter().filter_map(|id| id.parse().ok())
}

pub(super) fn without_voters(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let configured = responsive(cluster).filter(|(_, member)| {
        let mode = member.settings.get("sync-replication");
        mode.is_some_and(|mode| mode != "no")
    });
    let configured = Vec::from_iter(configured.map(|(id, _)| id));
    if !configured.is_empty() && !cluster.is_in_voter_mode() {
        findings.push(finding(
            Level::Warning,
            &configured,
            format!(
                "sync-replication has no effect without voters, but is set on {}",
                names(cluster, &configured)
            ),
            "A failover can lose acknowledged writes. Start all nodes with 'cluster-enabled yes', \
             and run: shoal create NODE... --sync-replication",
        ));
    }
}

pub(super) fn too_few_replicas(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    for (id, status) in owners(cluster) {
        let (address, seed) = (cluster.address(id), member_address(cluster));
        let (replicas, min) = (status.replicas, status.min_replicas);
        let manual = format!("and run: shoal add-replica {seed} NEW --of {address}");
        let addition = by_autopilot(cluster, "for the autopilot to add", manual);
        match status.state {
            SyncState::TooFewReplicas => findings.push(finding(
                Level::Error,
                &[id],
                format!(
                    "{address} refuses commands with NOSYNCREPLICAS: {replicas} of the required \
                     {min} replicas are in sync"
                ),
                format!(
                    "Restart the missing replica, or start an empty node {addition}. To let all \
                     shards continue with fewer copies instead, send CLUSTER CONFIG-SET \
                     min-sync-replicas {replicas} to any node"
                ),
            )),
            SyncState::Starting => findings.push(finding(
                Level::Warning,
                &[id],
                format!("{address} is still forming its sync set, and commits no writes yet"),
                "If this persists, check that its replicas are connected, and that it can reach a \
                 majority of the voters",
            )),
            _ => {}
        }
    }
}

/// Returns `true` if `primary` does not serve, and none of its running replicas may replace it.
pub(super) fn lacks_successor(cluster: &ClusterView, primary: NodeId) -> bool {
    let replicas = Vec::from_iter(cluster.replicas(primary).filter_map(|id| cluster.sync(id)));
    let is_stopped = match cluster.sync(primary) {
        // A primary with a complete copy also waits while it loads, or lacks the voters.
        Some(status) => {
            let is_loading = cluster
                .members
                .get(&primary)
                .is_some_and(Member::is_loading);
            status.state == SyncState::AwaitingPromotion && !is_loading && !lacks_majority(cluster)
        }
        None => {
            let line = cluster.lines.get(&primary);
            line.is_some_and(|line| is(line, NodeFlags::FAIL)) && !replicas.is_empty()
        }
    };
    is_stopped && replicas.iter().all(|status| status.is_excluded())
}

pub(super) fn excluded_replicas(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    for (is_eligible, level, advice) in [
        (
            true,
            Level::Warning,
            "A replica joins once it has caught up, and cannot be promoted before. If this \
             persists, check its replication link, and whether it acknowledges writes within \
             sync-replica-timeout",
        ),
        (
            false,
            Level::Note,
            "They have 'sync-eligible no', so they are never promoted",
        ),
    ] {
        let excluded = cluster.sync_nodes();
        let excluded = excluded.filter(|(_, it)| it.is_excluded() && it.is_eligible == is_eligible);
        let excluded = Vec::from_iter(excluded.map(|(id, _)| id));
        if !excluded.is_empty() {
            let title = format!(
                "Replicas outside their sync set: {}",
                names(cluster, &excluded)
            );
            findings.push(finding(level, &excluded, title, advice));
        }
    }
}

/// Reports the shards that must give up either availability or redundancy if one node fails.
pub(super) fn no_spare_replica(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let Some(min) = owners(cluster).map(|(_, status)| status.min_replicas).max() else {
        return;
    };
    let is_eligible = |id: &NodeId| cluster.sync(*id).is_none_or(|status| status.is_eligible);
    let has_no_spare =
        |id: &NodeId| cluster.replicas(*id).filter(is_eligible).count() == min.max(1);
    let primaries = owners(cluster).map(|(id, _)| id);
    let primaries = Vec::from_iter(primaries.filter(has_no_spare));
    if primaries.is_empty() {
        return;
    }
    let (consequence, alternative) = match min {
        0 => (
            "continue on a single copy",
            "keep two copies instead, but stop",
        ),
        _ => ("stop serving", "continue with fewer copies instead"),
    };
    let manual = format!("shoal add-replica {} NEW", member_address(cluster));
    let addition = by_autopilot(cluster, "start more nodes for the autopilot", manual);
    findings.push(finding(
        Level::Note,
        &primaries,
        format!(
            "With min-sync-replicas {min}, these shards {consequence} if one node fails: {}",
            names(cluster, &primaries)
        ),
        format!(
            "To avoid that, give each shard another replica: {addition}. To {alternative}, send \
             CLUSTER CONFIG-SET min-sync-replicas {} to any node",
            min.checked_sub(1).unwrap_or(1)
        ),
    ));
}

pub(super) fn eviction(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let evicts = |id: &NodeId| {
        let info = cluster.members.get(id).and_then(|it| it.info.as_ref());
        info.is_some_and(|info| info.evicts)
    };
    let nodes = Vec::from_iter(cluster.sync_nodes().map(|(id, _)| id).filter(evicts));
    if !nodes.is_empty() {
        findings.push(finding(
            Level::Warning,
            &nodes,
            format!(
                "Committed keys can be evicted, because of the maxmemory-policy of {}",
                names(cluster, &nodes)
            ),
            format!(
                "Synchronous replication does not protect keys from eviction. To refuse writes at \
                 maxmemory instead, run: {}",
                set_options(cluster, "maxmemory-policy noeviction")
            ),
        ));
    }
}

/// Reports the nodes whose replies can wait for a failed replica for most of the node timeout, after
/// which the primary disconnects the client.
pub(super) fn replica_timeout(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let nodes = cluster.sync_nodes().filter_map(|(id, _)| {
        let settings = &cluster.members.get(&id)?.settings;
        let millis = |name| settings.get(name)?.parse::<u64>().ok();
        let node_timeout = millis("cluster-node-timeout")?;
        (millis("sync-replica-timeout")? > node_timeout / 2).then_some((id, node_timeout))
    });
    let (nodes, node_timeouts): (Vec<NodeId>, Vec<u64>) = nodes.unzip();
    let Some(shortest) = node_timeouts.into_iter().min() else {
        return;
    };
    let option = format!("sync-replica-timeout {}", (shortest / 4).max(1));
    findings.push(finding(
        Level::Note,
        &nodes,
        format!(
            "sync-replica-timeout exceeds half of cluster-node-timeout on {}",
            names(cluster, &nodes)
        ),
        format!(
            "When a replica fails or leaves, replies can wait for so long that the primary \
             disconnects its clients. Run: {}",
            set_options(cluster, &option)
        ),
    ));
}

/// Reports a sync set in one zone. `placement::same_zone` reports a whole shard in one zone.
pub(super) fn same_zone(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    for (primary, status) in owners(cluster) {
        let Some(shared) = zone(cluster, primary) else {
            continue;
        };
        let is_in_zone = |id| zone(cluster, id) == Some(shared);
        let set = Vec::from_iter(members(status));
        if set.len() > 1
            && set.iter().copied().all(is_in_zone)
            && !cluster.replicas(primary).all(is_in_zone)
        {
            findings.push(finding(
                Level::Warning,
                &set,
                format!(
                    "The whole sync set of {} is in availability zone '{shared}'",
                    cluster.address(primary)
                ),
                "If that zone fails, no replica can be promoted without risking acknowledged \
                 writes. Check that the replicas in other zones are running, keep up, and have \
                 'sync-eligible yes'",
            ));
        }
    }
}

pub(super) fn open_slots(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let has_open_slot = |id: &NodeId| {
        let view = cluster.members.get(id).and_then(|it| it.view.as_ref());
        view.is_some_and(|view| !view.marks.is_empty())
    };
    let nodes = Vec::from_iter(cluster.sync_nodes().map(|(id, _)| id).filter(has_open_slot));
    if !nodes.is_empty() {
        findings.push(finding(
            Level::Error,
            &nodes,
            format!(
                "Synchronous replication does not protect the open slots of {}",
                names(cluster, &nodes)
            ),
            "A failover can bring back stale keys of an open slot. A key-by-key migration is \
             refused in this mode: to finish one, send CLUSTER CONFIG-SET sync-replication no, \
             close the slots, and turn the mode on again",
        ));
    }
}
