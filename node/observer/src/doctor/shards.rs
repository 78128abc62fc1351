//! Checks of whether each shard, and the cluster, would survive another failure.

use shoal_gossip::wire::NodeFlags;
use shoal_slots::{Instant, NodeId};

use super::advice::by_autopilot;
use super::{Findings, cli, finding, host_and_port, member_address, names, plural, responsive};
use crate::cluster_view::ClusterView;
use crate::member::{error_code, is};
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
        // A node that replies with an error such as NOAUTH is running.
        !failed
            && cluster
                .request_error(*id)
                .is_none_or(|why| error_code(why).is_some())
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
            by_autopilot(
                cluster,
                "Start the replica if it is down. To add one, start another node, which the \
                 autopilot assigns to the shard with the fewest copies",
                format!(
                    "Start the replica if it is down. To add one, start an empty node and run: \
                     shoal add-replica {} NEW",
                    member_address(cluster)
                ),
            ),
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

pub(super) fn too_few(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let owners: Vec<NodeId> = cluster.owners().map(|line| line.id).collect();
    if (1..PRIMARIES_MIN).contains(&owners.len()) && !cluster.is_in_voter_mode() {
        findings.push(finding(
            Level::Warning,
            &owners,
            format!(
                "Automatic failover is not possible with {}",
                plural(owners.len(), "primary", "primaries")
            ),
            format!(
                "Failover needs a majority of the primaries, so run at least {PRIMARIES_MIN}: \
                 'shoal add-shard {} PRIMARY REPLICA' adds one. If all nodes run Shoal, 'shoal \
                 create NODE... --voters 3' lets any three nodes decide instead. Until then, fail \
                 over manually with 'shoal failover NODE --takeover', which loses any writes \
                 that the replica has not received",
                member_address(cluster)
            ),
        ));
    }
}

pub(super) fn single_server(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    if let (1, Some(id)) = (cluster.lines.len(), cluster.lines.keys().next()) {
        findings.push(finding(
            Level::Note,
            &[*id],
            format!("{} has no connected replica", cluster.address(*id)),
            "To add one, start another server with --replicaof HOST PORT",
        ));
    }
}

/// Reports standalone servers that were connected by replication, but now all accept writes.
pub(super) fn several_primaries(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let Some(owner) = cluster.owners().next() else {
        return;
    };
    let address = cluster.address(owner.id);
    let (host, port) = host_and_port(&address);
    for (id, _) in
        responsive(cluster).filter(|(id, _)| cluster.shard(*id) == *id && *id != owner.id)
    {
        findings.push(finding(
            Level::Warning,
            &[id, owner.id],
            format!("Both {} and {address} are primaries", cluster.address(id)),
            format!(
                "Their data diverges if clients write to both. To replace the data of the first, \
                 run: {} replicaof {host} {port}",
                cli(cluster, id)
            ),
        ));
    }
}
