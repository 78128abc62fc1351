//! Checks whether enough primaries or voters remain for a failover.

use shoal_slots::NodeId;

use super::voters::{lacks_majority, missing};
use super::{finding, member_address, names, plural, recovery};
use crate::cluster_view::ClusterView;
use crate::member::{Contact, error_code};
use crate::message::sync::SyncStatus;
use crate::message::{Finding, Level};

/// Returns the finding for a cluster that cannot elect a primary, with the commands that
/// repair it. If `secrets_differ`, missing nodes are running, and those commands would split
/// the cluster.
pub(super) fn lost(cluster: &ClusterView, secrets_differ: bool) -> Option<Finding> {
    let owners = Vec::from_iter(cluster.owners().map(|line| line.id));
    let down = Vec::from_iter(owners.iter().copied().filter(|id| is_down(cluster, *id)));
    let has_voters = cluster.is_in_voter_mode();
    let (missing, count) = match has_voters {
        true if lacks_majority(cluster) => {
            let count = plural(cluster.voter_ids().len(), "voter", "voters");
            (missing(cluster), count)
        }
        false if !down.is_empty() && down.len() * 2 >= owners.len() => {
            let count = plural(owners.len(), "primary", "primaries");
            (down.clone(), count)
        }
        _ => return None,
    };
    let electorate = match has_voters {
        true => cluster.voter_ids().len(),
        false => owners.len(),
    };
    let title = format!(
        "No majority: {} of {count} can vote. Missing: {}",
        electorate.saturating_sub(missing.len()),
        names(cluster, &missing)
    );
    if secrets_differ {
        let advice = "Correct the secret, and check again. Do not force a failover meanwhile";
        return Some(finding(Level::Error, &missing, title, advice));
    }
    // An interrupted recovery has turned voter mode off already.
    let is_reset = super::responsive(cluster).any(|(_, it)| it.has_reset_voters);
    let remedy = match has_voters || is_reset {
        true => reset_voters(cluster, &down),
        false => take_over(cluster, &down),
    };
    let advice = format!(
        "No failover is possible. Restart the missing nodes if you can. Otherwise make sure that \
         they cannot return{remedy}"
    );
    Some(finding(Level::Error, &missing, title, advice))
}

/// Returns the remedy for a cluster with voters, in which the primaries `down` have failed.
fn reset_voters(cluster: &ClusterView, down: &[NodeId]) -> String {
    let (mut loss, mut flag) = ("", "");
    for &primary in down {
        let running = running_replicas(cluster, primary);
        let is_excluded = |id: &NodeId| cluster.sync(*id).is_some_and(SyncStatus::is_excluded);
        if running.is_empty() {
            loss = ", and gives up the keys of each shard without a running node";
        }
        if running.iter().all(is_excluded) {
            flag = " --unclean";
        }
    }
    // A managed node without a majority admits no other login.
    let login = match cluster.managed_nodes().next() {
        Some(_) => "export the cluster-auth-secret as SHOAL_CLUSTER_SECRET, and ",
        None => "",
    };
    format!(
        ". Then {login}appoint new voters with this command, which can lose the latest \
         writes{loss}: shoal failover {} --reset-voters{flag}",
        member_address(cluster)
    )
}

/// Returns the remedy for a cluster without voters, with a command for each primary in `down`.
fn take_over(cluster: &ClusterView, down: &[NodeId]) -> String {
    let seed = member_address(cluster);
    let (mut failovers, mut replacements) = (Vec::new(), Vec::new());
    for &primary in down {
        if running_replicas(cluster, primary).is_empty() {
            let address = cluster.address(primary);
            replacements.push(format!("shoal replace {seed} {address} NEW --force"));
        } else {
            let subject = subject(cluster, primary);
            failovers.push(format!("shoal failover {seed} {subject} --takeover"));
        }
    }
    let mut advice = String::new();
    if !failovers.is_empty() {
        advice += ". Then run this, which can lose the latest writes: ";
        advice += &failovers.join(" ; ");
    }
    if !replacements.is_empty() {
        advice += " . To serve the shards that have no running replica, without their keys, start \
                   empty nodes and run: ";
        advice += &replacements.join(" ; ");
    }
    advice
}

fn running_replicas(cluster: &ClusterView, primary: NodeId) -> Vec<NodeId> {
    let replicas = cluster.replicas(primary);
    replicas.filter(|id| is_running(cluster, *id)).collect()
}

/// Returns the option with which `shoal failover` replaces `primary`. If a replica is not running,
/// that command refuses to choose, so the option names the running replica with the newest data.
fn subject(cluster: &ClusterView, primary: NodeId) -> String {
    let (running, absent): (Vec<_>, Vec<_>) =
        (cluster.replicas(primary)).partition(|id| is_running(cluster, *id));
    let rank = |id: &NodeId| {
        let is_excluded = cluster.sync(*id).is_some_and(SyncStatus::is_excluded);
        let info = cluster.members.get(id).and_then(|it| it.info.as_ref());
        let offset = info.and_then(|info| info.offset);
        (
            !is_excluded,
            recovery::rank(cluster, *id, is_excluded),
            offset,
        )
    };
    match running.into_iter().max_by_key(rank) {
        Some(newest) if !absent.is_empty() => format!("--to {}", cluster.address(newest)),
        _ => format!("--from {}", cluster.address(primary)),
    }
}

/// Returns `true` if a node is flagged and does not reply to the observer either. The flag alone
/// may come from a reference node that is cut off.
fn is_down(cluster: &ClusterView, id: NodeId) -> bool {
    cluster.lines.is_flagged(id) && !is_running(cluster, id)
}

fn is_running(cluster: &ClusterView, id: NodeId) -> bool {
    cluster
        .members
        .get(&id)
        .is_some_and(|it| match &it.contact {
            Contact::Responded => true,
            Contact::Failed(why) => error_code(why).is_some(),
            Contact::None => false,
        })
}
