//! A migration to this node: its connection, and its wait for the replicas and the AOF.

use shoal_keyspace::Keyspace;
use shoal_migration::{Import, MigrationConfig, Plan};
use shoal_replication::{Primary, ReplicaStage};
use shoal_slots::{ClusterState, ClusterView, Now, ReplOffset, Role, ViewNode};

use super::status::{Entry, Progress};
use crate::data_plane::base::ClientId;

/// The progress of an [`ImportEvent::Replicate`](shoal_migration::ImportEvent::Replicate).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum ReplicationWait {
    Idle,
    /// The wait begins as soon as this node may append to its replication stream.
    Requested {
        complete: bool,
    },
    /// The replicas must acknowledge `offset`, and the AOF must be synced up to `position`.
    Waiting {
        offset: ReplOffset,
        position: u64,
    },
}

/// A running import.
#[derive(Debug)]
pub(crate) struct ImportJob {
    pub(crate) machine: Import,
    pub(crate) plan: Plan,
    /// The source's connection.
    pub(super) client: ClientId,
    pub(super) replication: ReplicationWait,
    pub(super) entry: Entry,
    /// With synchronous replication, the version of the cluster record when the import began.
    pub(super) record_version: Option<u64>,
}

impl ImportJob {
    pub(super) fn new(
        now: Now,
        client: ClientId,
        plan: Plan,
        config: MigrationConfig,
        entry: Entry,
        record_version: Option<u64>,
    ) -> Self {
        Self {
            machine: Import::new(now, config),
            plan,
            client,
            replication: ReplicationWait::Idle,
            entry,
            record_version,
        }
    }

    pub(super) fn handle_view(&mut self, view: &ClusterView) {
        if view.my_role() == Role::Replica {
            self.machine
                .fail("The target is no longer a primary".into());
        }
        self.machine.handle_owner(self.plan.owner(view));
    }

    pub(super) fn progress(&self, keyspace: &Keyspace) -> Progress {
        let slots = self.plan.slots.iter();
        Progress {
            keys_done: slots.map(|it| keyspace.count_keys_in_slot(it) as u64).sum(),
            bytes_done: self.machine.bytes_processed(),
            ..Progress::default()
        }
    }
}

/// Returns `true` if the cluster is down and a primary is unreachable.
///
/// The cluster state alone is not enough. A node that has just joined considers the cluster down
/// for a few seconds, and a rebalance may already send it slots.
pub(crate) fn may_be_in_minority(view: &ClusterView) -> bool {
    let is_unreachable =
        |node: &ViewNode| node.role == Role::Primary && (node.failing || node.suspected);
    view.state() != ClusterState::Ok && view.nodes().iter().any(is_unreachable)
}

/// Returns `true` if every replica that could be promoted has acknowledged `offset`.
///
/// A disconnected replica counts until it is marked FAIL. Clients that only read the replication
/// stream, such as `redis-cli --replica`, announce no port and do not count.
pub(super) fn replicas_have(offset: ReplOffset, primary: &Primary, view: &ClusterView) -> bool {
    let mut acknowledged = 0;
    for replica in primary.replicas() {
        if replica.snapshot_only || replica.port == 0 {
            continue;
        }
        if replica.stage != ReplicaStage::Online || replica.acked < offset {
            return false;
        }
        acknowledged += 1;
    }
    let members = view.replicas_of(view.myself());
    acknowledged >= members.filter(|node| !node.failing).count()
}
