//! The restrictions that synchronous replication puts on steps.

use shoal_observer::SyncState;

use super::Next;
use crate::cluster::{Cluster, Node};
use crate::error::{Error, refuse};
use crate::step::{Name, Step};

/// Returns `step` if the nodes would accept it. Because a plan passes all its steps through this
/// function, an operation fails before it has changed anything.
pub(super) fn check(cluster: &Cluster, step: Step) -> Result<Next, Error> {
    let Some(sync) = cluster.up().find_map(|node| node.status.sync.as_ref()) else {
        return Ok(Next::Step(step));
    };
    let node = |name: &Name| cluster.node(name.id);
    match &step {
        Step::Migrate {
            is_atomic: false, ..
        } => refuse!(
            "Synchronous replication does not allow this step: {step}. Check that this user may \
             run CLUSTER GETSLOTMIGRATIONS. To finish an open slot, first send CLUSTER CONFIG-SET \
             sync-replication no"
        ),
        Step::Migrate { target, .. } => {
            let replicas = cluster.replicas_of(target.id);
            let replicas = replicas.filter(|it| it.is_up() && it.is_sync_eligible());
            let (count, min) = (replicas.clone().count(), sync.min_replicas);
            if count < min {
                refuse!(
                    "{target} cannot receive slots: min-sync-replicas is {min}, but it has {count} \
                     running replicas that may join its sync set. Add a replica to it first"
                );
            }
            if replicas.filter(|it| it.is_synced()).count() < min {
                return Ok(Next::Wait(format!("Waiting for the replicas of {target}")));
            }
        }
        Step::Promote(name) if node(name).is_some_and(|it| !it.is_sync_eligible()) => {
            refuse!("{name} has 'sync-eligible no', so it cannot be promoted")
        }
        _ => {}
    }
    Ok(Next::Step(step))
}

/// Fails with the options that remain if a primary is down and `replica` is outside its sync set.
pub(super) fn refuse_take_over(replica: &Node) -> Result<Next, Error> {
    refuse!(
        "{} is not a current member of the sync set, so it may lack acknowledged writes. Restart \
         or promote a member. To accept the loss instead, run shoal failover with --unclean, which \
         sends CLUSTER FAILOVER UNCLEAN",
        replica.name()
    )
}

/// Returns `true` if `replica` is known to have every write that its primary has acknowledged.
pub(super) fn has_acknowledged_writes(replica: &Node) -> bool {
    let sync = replica.status.sync.as_ref();
    sync.is_some_and(|it| it.state == SyncState::Member && !it.is_optin)
}
