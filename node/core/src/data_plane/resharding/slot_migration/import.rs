//! A migration to this node: its connection, and its wait for the replicas and the disk.

use shoal_keyspace::Keyspace;
use shoal_migration::{Import, Message, MigrationConfig, Plan};
use shoal_replication::{Primary, ReplicaStage};
use shoal_slots::{ClusterState, ClusterView, Now, ReplOffset, Role, UnixMillis, ViewNode};

use super::status::{Entry, Progress};
use crate::data_plane::base::ClientId;
use crate::data_plane::persistence::snapshots::Snapshots;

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

/// The progress of the snapshot that puts the imported keys into the RDB file of a node without an
/// AOF. The source may replace its own file at any time after the takeover.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Save {
    /// Keys are still arriving, or the import needs no snapshot.
    None,
    /// All keys have arrived, when `begun` snapshots had started. A later one must reach the file.
    Waiting {
        begun: u64,
    },
    Done,
}

/// A running import.
#[derive(Debug)]
pub(crate) struct ImportJob {
    pub(crate) machine: Import,
    pub(crate) plan: Plan,
    /// The source's connection.
    pub(super) client: ClientId,
    pub(super) replication: ReplicationWait,
    /// The source's empty start, until it is in the journal.
    pub(crate) empty_start: Option<UnixMillis>,
    pub(super) entry: Entry,
    pub(super) save: Save,
    /// Whether the source has changed a key since the snapshot was requested.
    pub(crate) has_unsaved_changes: bool,
    /// Whether the import fails at `maxmemory`, instead of making the node evict its own keys.
    pub(super) spares_keys: bool,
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
            empty_start: None,
            entry,
            save: Save::None,
            has_unsaved_changes: false,
            spares_keys: false,
            record_version,
        }
    }

    /// Handles `SNAPSHOT-EOF` by queuing a snapshot, if the slots have keys. Returns `true` if so.
    /// The state machine then gets the message after the save, which may exceed its timeouts.
    pub(crate) fn begin_save(&mut self, keyspace: &Keyspace, snapshots: &mut Snapshots) -> bool {
        let is_needed = self.save == Save::None
            && self.machine.accepts_data()
            && self.progress(keyspace).keys_done > 0;
        if is_needed {
            let begun = snapshots.status().begun;
            (self.save, self.has_unsaved_changes) = (Save::Waiting { begun }, false);
            snapshots.enqueue_for_import();
        }
        is_needed
    }

    /// Continues or fails the import once its snapshot has ended.
    pub(super) fn advance_save(&mut self, now: Now, snapshots: &Snapshots) {
        let Save::Waiting { begun } = self.save else {
            return;
        };
        if snapshots.status().last_saved > begun {
            self.save = Save::Done;
            self.machine.handle_message(now, &Message::SnapshotEof);
        } else if !snapshots.is_busy() {
            let reason = "The target cannot save the imported keys in its RDB file. Check its \
                          disk and its log";
            self.machine.fail(reason.into());
        }
    }

    /// Returns the `state` that `CLUSTER GETSLOTMIGRATIONS` reports.
    pub(super) fn state(&self) -> &'static str {
        match self.save {
            Save::Waiting { .. } if self.machine.outcome().is_none() => "waiting-for-replicas",
            _ => self.machine.state(),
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
