//! The consequences of a step that the operator should know before confirming it.

use super::{VOTERS_MIN, failover, has_slots, lost, sync};
use crate::cluster::{Cluster, Node};
use crate::step::{Name, Step};

/// Returns the warnings for `step`, which is about to be applied to `cluster`.
pub(super) fn of(cluster: &Cluster, step: &Step) -> Vec<String> {
    let warnings = match step {
        Step::AssignSlots { slots, .. } => Some(vec![format!(
            "The data of {} slots is lost. The slots will be served without their keys. To get the \
             keys back from a backup, run shoal restore with --keep. For an archive, give --until \
             a time before the loss, not 'latest'",
            slots.len()
        )]),
        Step::Elect(node) | Step::TakeOver(node) | Step::PromoteUnclean(node) => {
            forced_failover(cluster, step, node)
        }
        Step::ResetVoters | Step::ReplaceVoters(_) => Some(reset(cluster)),
        Step::Replicate { replica, primary } => {
            shared_domain(cluster, replica, primary).map(|warning| vec![warning])
        }
        Step::Migrate {
            source,
            target,
            is_atomic: false,
            ..
        } => unsaved_move(cluster, source, target).map(|warning| vec![warning]),
        _ => None,
    };
    warnings.unwrap_or_default()
}

/// Returns the warning for the end state of a plan, if that has too few new voters.
pub(super) fn after_reset(cluster: &Cluster, steps: &[Step]) -> Option<String> {
    let text = match cluster.voters().count() {
        0 => {
            "The cluster will have no voters until every shard has a primary. To finish, run this \
             command without --from and --to, once every shard has a running node, or with --unclean"
        }
        1..VOTERS_MIN => {
            "The cluster will have only one voter. Add nodes, so that it can have three"
        }
        _ => return None,
    };
    let replaces = (steps.iter()).any(|step| matches!(step, Step::ReplaceVoters(_)));
    (replaces || lost::has_reset_voters(cluster)).then(|| text.into())
}

/// Returns the warnings for a removal in `steps` while members of `cluster` are down.
pub(super) fn of_removal(cluster: &Cluster, steps: &[Step]) -> Vec<String> {
    let has_autopilot =
        (cluster.up()).any(|it| it.status.option("cluster-autopilot") == Some("yes"));
    let resets_a_node = steps.iter().any(|it| matches!(it, Step::Reset(_)));
    let warning = |node: &Node| {
        let name = node.name();
        if !steps.contains(&Step::Forget(name.clone())) {
            return resets_a_node.then(|| {
                format!(
                    "{name} is down, and can bring the removed nodes back into the cluster. Stop \
                     them before you restart it"
                )
            });
        }
        // The advice would otherwise reset the new node at the same address.
        let is_superseded =
            (cluster.nodes().iter()).any(|it| !it.is_down() && it.address == node.address);
        // With the autopilot, a forgotten node joins again by itself.
        (!is_superseded && !has_autopilot).then(|| {
            format!(
                "{name} is down, so it is not reset. Run CLUSTER RESET HARD on it before you \
                 reuse it"
            )
        })
    };
    let down = cluster.members().filter(|it| it.is_down());
    down.filter_map(warning).collect()
}

fn reset(cluster: &Cluster) -> Vec<String> {
    let mut warnings = vec!["Writes and settings that only the lost nodes have are lost".into()];
    let min = cluster.min_sync_replicas().unwrap_or(0);
    for primary in cluster.members().filter(has_slots) {
        let shard = cluster.replicas_of(primary.id).chain([primary]);
        let survivors = Vec::from_iter(shard.filter(|it| it.is_up()));
        if (1..=min).contains(&survivors.len()) {
            warnings.push(format!(
                "The shard of {} will refuse clients until it has more replicas, because \
                 min-sync-replicas is {min}. Add nodes, or lower that option with CLUSTER CONFIG-SET",
                survivors[0].name()
            ));
        }
    }
    warnings
}

fn forced_failover(cluster: &Cluster, step: &Step, name: &Name) -> Option<Vec<String>> {
    let node = cluster.node(name.id)?;
    let primary = cluster.primary_of(node);
    let mut warnings = Vec::new();
    if let Step::PromoteUnclean(_) = step {
        warnings.push(format!(
            "Acknowledged writes that {name} lacks are lost, and the other nodes of the shard will \
             copy its data. Back up their data files first"
        ));
        let shard = cluster.replicas_of(primary.id).chain([primary]);
        let absent = shard.filter(|it| !it.is_up() && failover::was_member(cluster, it.id));
        warnings.extend(absent.map(|it| format!("{} is down, and may have all writes", it.name())));
    } else if !sync::has_acknowledged_writes(node) {
        warnings.push(format!("Writes that {name} has not received are lost"));
    }
    warnings.extend(failover::uncompared(cluster, node).iter().map(|it| {
        format!(
            "{} does not reply, and may have newer data than {name}. That data is deleted when it \
             replicates {name}",
            it.name()
        )
    }));
    if node.keys() == 0 && !warnings.is_empty() {
        warnings.push(format!("{name} has no keys, so the shard will be empty"));
    }
    if matches!(step, Step::TakeOver(_)) && cluster.voters().next().is_none() {
        warnings.push(format!(
            "If {} is only cut off, it can still accept writes, which are lost too",
            primary.name()
        ));
    }
    Some(warnings)
}

fn unsaved_move(cluster: &Cluster, source: &Name, target: &Name) -> Option<String> {
    cluster.node(source.id)?.status.persists().then(|| {
        format!(
            "{source} deletes each key before {target} has saved it, so a crash during the move can \
             lose saved keys"
        )
    })
}

fn shared_domain(cluster: &Cluster, replica: &Name, primary: &Name) -> Option<String> {
    let domain = &cluster.node(replica.id)?.domain;
    let is_shared = cluster.node(primary.id)?.domain == *domain;
    let has_choice = cluster.up().any(|node| node.domain != *domain);
    (is_shared && has_choice)
        .then(|| format!("{replica} and its primary {primary} share the host or zone {domain}"))
}
