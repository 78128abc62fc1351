//! Replica migration: a spare replica moves to an orphaned primary, one without working replicas.
//!
//! Each replica decides independently whether to move. All replicas apply the same rule, so they
//! choose the same one if they see the same cluster state. The rule considers the shards with the
//! most replicas, and picks the replica with the smallest node ID.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use shoal_slots::{Instant, NodeId, Now};

use crate::timing::Timing;

/// The state of a replica in this node's view of the cluster.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ReplicaHealth {
    /// The replica's node ID.
    pub id: NodeId,
    /// Whether the replica is flagged FAIL.
    pub failed: bool,
    /// Whether the replica is flagged PFAIL.
    pub suspected: bool,
}

/// The state of a primary and its replicas in this node's view of the cluster.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct PrimaryState {
    /// The primary's node ID.
    pub id: NodeId,
    /// Whether the primary is flagged FAIL.
    pub failed: bool,
    /// Whether the primary owns slots.
    pub has_slots: bool,
    /// Whether the primary has had replicas before (the MIGRATE_TO flag). Replicas migrate only to
    /// such primaries.
    pub migrate_to: bool,
    /// The primary's replicas.
    pub replicas: Vec<ReplicaHealth>,
}

/// The cluster state from which a replica decides whether to migrate.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct MigrationContext {
    /// This node's ID.
    pub myself: NodeId,
    /// This node's primary, or `None` if this node is a primary.
    pub primary: Option<NodeId>,
    /// Whether the cluster state is `ok`.
    pub cluster_ok: bool,
    /// Whether `cluster-allow-replica-migration` is enabled.
    pub allowed: bool,
    /// Whether this replica's link to its primary is up. A replica whose link is down does not
    /// migrate, because its shard may need its data.
    pub in_step: bool,
    /// `cluster-migration-barrier`: the number of replicas that the primary must keep.
    pub barrier: usize,
    /// All primaries of the cluster. If several are orphaned, the first one is the migration
    /// target.
    pub primaries: Vec<PrimaryState>,
}

/// The state machine for replica migration. Tracks how long each primary has been orphaned.
#[derive(Clone, Debug)]
pub struct Migration {
    timing: Timing,
    orphaned: BTreeMap<NodeId, Instant>,
}

impl PrimaryState {
    fn good_replicas(&self) -> usize {
        self.replicas
            .iter()
            .filter(|replica| !replica.failed)
            .count()
    }

    fn healthy_replicas(&self) -> usize {
        self.replicas
            .iter()
            .filter(|replica| !replica.failed && !replica.suspected)
            .count()
    }

    fn is_orphaned(&self) -> bool {
        !self.failed && self.has_slots && self.migrate_to && self.good_replicas() == 0
    }
}

impl Migration {
    /// Creates the state machine with no known orphans.
    #[must_use]
    pub const fn new(timing: Timing) -> Self {
        Self {
            timing,
            orphaned: BTreeMap::new(),
        }
    }

    /// Replaces the timing parameters.
    pub fn set_timing(&mut self, timing: Timing) {
        self.timing = timing;
    }

    /// Returns `true` if the last call to [`Migration::target`] found an orphaned primary.
    #[must_use]
    pub fn has_orphans(&self) -> bool {
        !self.orphaned.is_empty()
    }

    /// Updates the set of orphaned primaries and returns the one that this node should migrate to,
    /// if any. Call this periodically; Redis checks every 100 ms.
    pub fn target(&mut self, now: Now, context: &MigrationContext) -> Option<NodeId> {
        self.update_orphans(now, context);
        let target = context
            .primaries
            .iter()
            .find(|primary| primary.is_orphaned())?
            .id;
        let since = *self.orphaned.get(&target)?;
        let long_enough = now.instant - since > self.timing.migration_delay;
        (long_enough && context.may_leave() && context.candidate() == Some(context.myself))
            .then_some(target)
    }

    fn update_orphans(&mut self, now: Now, context: &MigrationContext) {
        let before = core::mem::take(&mut self.orphaned);
        for primary in context
            .primaries
            .iter()
            .filter(|primary| primary.is_orphaned())
        {
            let since = before.get(&primary.id).copied().unwrap_or(now.instant);
            self.orphaned.insert(primary.id, since);
        }
    }
}

impl MigrationContext {
    /// Returns `true` if this node's primary can spare a replica.
    fn may_leave(&self) -> bool {
        let mine = self
            .primaries
            .iter()
            .find(|primary| Some(primary.id) == self.primary);
        let has_spare = |mine: &PrimaryState| {
            let good = mine.good_replicas();
            good >= 2 && good == self.most_replicas() && mine.healthy_replicas() > self.barrier
        };
        self.cluster_ok && self.allowed && self.in_step && mine.is_some_and(has_spare)
    }

    /// Returns the replica that should migrate to an orphaned primary.
    ///
    /// The candidates are the replicas of the shards that have the most working replicas, and the
    /// smallest node ID wins. Unlike Redis, this skips failed replicas. A failed replica cannot
    /// migrate, so choosing one would block the migration.
    fn candidate(&self) -> Option<NodeId> {
        let most = self.most_replicas();
        let largest = self
            .primaries
            .iter()
            .filter(|primary| primary.good_replicas() == most);
        largest
            .flat_map(|primary| &primary.replicas)
            .filter(|replica| !replica.failed)
            .map(|replica| replica.id)
            .min()
    }

    fn most_replicas(&self) -> usize {
        self.primaries
            .iter()
            .map(PrimaryState::good_replicas)
            .max()
            .unwrap_or(0)
    }
}
