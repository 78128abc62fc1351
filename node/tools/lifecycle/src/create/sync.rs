//! Turns synchronous replication on, and describes what it protects.

use std::collections::BTreeMap;

use shoal_observer::SyncState;

use super::{Blueprint, plural};
use crate::cluster::{Cluster, Node};
use crate::error::{Error, refuse};
use crate::planner::Next;
use crate::step::Step;

/// The default of `min-sync-replicas`.
pub(super) const MIN_REPLICAS_DEFAULT: u8 = 1;

pub(super) fn check_voters(blueprint: &Blueprint) -> Result<(), Error> {
    if blueprint.sync_replication && blueprint.voters == 0 {
        refuse!("--sync-replication needs voters. Omit --voters 0");
    }
    Ok(())
}

pub(super) fn check_minimum(replicas: usize, min: usize) -> Result<(), Error> {
    if replicas < min {
        refuse!(
            "A shard with {} cannot commit writes with min-sync-replicas {min}. Add replicas, or \
             pass --min-sync-replicas {replicas}",
            plural(replicas, "replica", "replicas")
        );
    }
    Ok(())
}

/// Sets the options in which the cluster of `root` differs from `blueprint`.
pub(super) fn turn_on(
    cluster: &Cluster,
    root: &Node,
    blueprint: &Blueprint,
) -> Result<Next, Error> {
    let current = min_replicas(root);
    let min = blueprint.min_sync_replicas.map_or(current, usize::from);
    check_minimum(fewest_replicas(cluster), min)?;
    let set = |name, value| Step::SetOption { name, value };
    let is_off =
        root.status.sync.is_none() && root.status.option("sync-replication") != Some("yes");
    let minimum = (min != current).then(|| set("min-sync-replicas", min.to_string()));
    let mode = is_off.then(|| set("sync-replication", "yes".into()));
    Ok(Next::all(minimum.into_iter().chain(mode)))
}

/// Returns `true` if `node` commits writes, is in its sync set, or has no part in either.
pub(super) fn is_settled(cluster: &Cluster, node: &Node) -> bool {
    let is_settled = node.status.sync.as_ref().is_some_and(|it| match it.state {
        SyncState::NotMember => !it.is_eligible,
        state => matches!(state, SyncState::Ok | SyncState::Member),
    });
    is_settled || cluster.primary_of(node).slots.is_empty()
}

/// Describes the mode of a cluster that has turned it on.
pub(super) fn notes(cluster: &Cluster, root: &Node) -> Vec<String> {
    let min = min_replicas(root);
    let mut notes = vec![format!(
        "Synchronous replication is on, with min-sync-replicas {min}."
    )];
    if root.status.sync.as_ref().is_some_and(|it| it.is_optin) {
        let note = "The mode is optin, so only connections that send CLIENT SYNC-REPLICATION ON \
                    are protected. To protect all, run CLUSTER CONFIG-SET sync-replication yes.";
        notes.push(note.into());
    }
    notes.extend(trade_off(fewest_replicas(cluster), min).map(Into::into));
    notes
}

/// Returns a warning if a power loss would keep the shard of any of `nodes` down. Returns `None` if
/// synchronous replication is off, or if the options cannot be read.
pub(super) fn power_loss(cluster: &Cluster, nodes: &[&Node]) -> Option<&'static str> {
    let mut shards = BTreeMap::<_, Vec<&Node>>::new();
    for node in nodes {
        node.status
            .option("sync-replication")
            .filter(|it| *it != "no")?;
        let primary = cluster.primary_of(node);
        if !primary.slots.is_empty() {
            shards.entry(primary.id).or_default().push(node);
        }
    }
    let is = |node: &Node, name, value| node.status.option(name) == Some(value);
    let keeps_proof = |node: &&Node| {
        is(node, "appendonly", "yes")
            && is(node, "appendfsync", "always")
            && is(node, "no-appendfsync-on-rewrite", "no")
            && is(node, "sync-eligible", "yes")
    };
    let has_files = |node: &&Node| is(node, "appendonly", "yes") || !is(node, "save", "");
    let promotes_newest = |node: &&Node| is(node, "sync-promote-newest-copy", "yes");
    let recovers = |shard: &Vec<&Node>| {
        shard.iter().any(keeps_proof)
            || shard.iter().all(promotes_newest) && shard.iter().any(has_files)
    };
    (!shards.values().all(recovers)).then_some(
        "if all nodes of a shard lose power, the shard stays down until an operator promotes one. \
         To recover automatically, set 'appendonly yes' on all nodes, with either 'appendfsync \
         always' or 'sync-promote-newest-copy yes'. The latter can lose the last writes.",
    )
}

/// Returns the current value of `min-sync-replicas`. `INFO` has it only while the mode is on.
fn min_replicas(node: &Node) -> usize {
    let option = node.status.option("min-sync-replicas");
    let option = option.and_then(|it| it.parse().ok());
    let reported = node.status.sync.as_ref().map(|it| it.min_replicas);
    option.or(reported).unwrap_or(MIN_REPLICAS_DEFAULT.into())
}

/// Returns the smallest number of running replicas that any primary with slots has.
fn fewest_replicas(cluster: &Cluster) -> usize {
    let owners = cluster.members().filter(|node| !node.slots.is_empty());
    let replicas = owners.map(|it| {
        cluster
            .replicas_of(it.id)
            .filter(|it| !it.is_down())
            .count()
    });
    replicas.min().unwrap_or(0)
}

/// Describes the effect of one failure on a shard with `replicas` replicas, if the shard cannot
/// both stay available and keep two copies.
const fn trade_off(replicas: usize, min: usize) -> Option<&'static str> {
    Some(match (replicas, min) {
        (0, _) => "Note: a shard without a replica has a single copy of its data.",
        (1, 0) => {
            "Note: a shard of two nodes continues on a single copy if one fails, and loses data if \
             that copy is lost too. With --min-sync-replicas 1, it stops instead. Three nodes per \
             shard avoid this choice."
        }
        (1, _) => {
            "Note: a shard of two nodes stops serving if one fails, until it has a second copy \
             again. With --min-sync-replicas 0, it continues on a single copy instead. Three nodes \
             per shard avoid this choice."
        }
        _ if replicas == min => {
            "Note: a shard without a spare replica stops serving if any of its nodes fails."
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trade_off_is_stated_unless_a_shard_has_a_spare_replica() {
        assert!(trade_off(1, 1).unwrap().contains("--min-sync-replicas 0"));
        assert!(trade_off(1, 0).unwrap().contains("--min-sync-replicas 1"));
        assert!(trade_off(2, 2).is_some());
        assert_eq!((trade_off(2, 1), trade_off(2, 0)), (None, None));
    }
}
