//! Node-wide conditions that force commands onto the slow path, which runs the full checks in
//! `checks.rs`.
//!
//! The conditions change rarely but are tested for every command, so they are cached as a bit set.
//! The set is recomputed at the start of every call into the data plane, after `follow_up`, after a
//! command that does not operate on keys, and before an unblocked client resumes. Code that runs at
//! other times must query the components directly.

use bitflags::bitflags;
use shoal_keyspace::ExpiredKeys;

use super::state_checks::StateChecks;
use crate::data_plane::DataPlane;
use crate::data_plane::persistence::loading::LoadState;
use crate::data_plane::replication::Propagator;

bitflags! {
    /// The conditions that currently require additional checks.
    #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
    pub(crate) struct SlowPath: u16 {
        /// Clients are paused, by `CLIENT PAUSE` or for an internal reason such as a failover.
        const PAUSED = 1;
        /// A dataset is being loaded.
        const LOADING = 1 << 1;
        /// The link to the primary is down, and `replica-serve-stale-data` is off.
        const STALE = 1 << 2;
        /// This node is a replica.
        const REPLICA = 1 << 3;
        /// `min-replicas-to-write` applies.
        const MIN_REPLICAS = 1 << 4;
        /// Memory usage is over `maxmemory`.
        const MEMORY = 1 << 5;
        /// Keys are being migrated to another server.
        const MOVING = 1 << 6;
        /// Writes are refused because saving a snapshot or writing the AOF has failed.
        const DISK = 1 << 7;
        /// A client is in `MONITOR` mode.
        const MONITORED = 1 << 8;
        /// The gate is closed for a script, a transaction or a reload.
        const GATE = 1 << 9;
        /// A new dataset is being loaded while the old one is still served.
        const ASYNC_LOADING = 1 << 10;
        /// A snapshot is running: writes may have to wait for it.
        const SNAPSHOT = 1 << 11;
        /// Per-slot statistics are enabled.
        const SLOT_STATS = 1 << 12;
        /// Synchronous replication may have to refuse or postpone commands.
        const SYNC = 1 << 13;
        /// Keys have left this replica's shard, and its cluster view does not show that yet.
        const DEPARTED = 1 << 14;
        /// This primary may lack data, and waits for a replica to take over.
        const YIELDING = 1 << 15;
    }
}

impl SlowPath {
    /// The conditions that force read-only commands onto the slow path. All other commands take the
    /// slow path whenever any `SlowPath` flag is set.
    pub(crate) const READS: Self = Self::PAUSED
        .union(Self::LOADING)
        .union(Self::ASYNC_LOADING)
        .union(Self::STALE)
        .union(Self::DEPARTED)
        .union(Self::YIELDING)
        .union(Self::MEMORY)
        .union(Self::MONITORED)
        .union(Self::GATE)
        .union(Self::SLOT_STATS)
        .union(Self::SYNC);
}

impl DataPlane {
    pub(crate) fn update_slow_path(&mut self) {
        let upstream = self.upstream.as_ref();
        let (replica, paused) = (upstream.is_some(), self.pause.is_active());
        let link_is_down = upstream.is_some_and(|upstream| !upstream.is_up());
        let settings = &self.settings;
        let stale = link_is_down && !settings.replica_serve_stale_data;
        let mut slow = SlowPath::empty();
        slow.set(SlowPath::PAUSED, paused);
        slow.set(SlowPath::LOADING, self.is_loading());
        slow.set(
            SlowPath::ASYNC_LOADING,
            LoadState::of(self).is_async_loading(),
        );
        slow.set(SlowPath::STALE, stale);
        slow.set(
            SlowPath::DEPARTED,
            !self.slot_migrations.departures.is_empty(),
        );
        slow.set(SlowPath::YIELDING, self.lost_data.is_lost());
        slow.set(SlowPath::REPLICA, replica);
        let wants_replicas = settings.wants_replicas() && !replica;
        slow.set(SlowPath::MIN_REPLICAS, wants_replicas);
        slow.set(SlowPath::MEMORY, self.evictor.is_over());
        slow.set(SlowPath::MOVING, self.migrations.holds_keys());
        slow.set(SlowPath::DISK, StateChecks::of(self).disk_error().is_some());
        slow.set(SlowPath::MONITORED, !self.monitors.is_empty());
        slow.set(SlowPath::GATE, self.gate.is_closed());
        slow.set(SlowPath::SNAPSHOT, self.snapshots.is_writing());
        slow.set(SlowPath::SLOT_STATS, settings.slot_stats);
        if let Some(sync) = &self.sync {
            slow.set(
                SlowPath::SYNC,
                sync.refusal().is_some() || self.slot_migrations.pauses_writes(),
            );
        }
        self.slow_path = slow;
        self.effects.enabled = Propagator::of(self).is_recorded();
        // `set_replica(true)` stops the keyspace from deleting expired keys. Besides a replica,
        // these cases need this:
        //
        // - A paused node must not propagate deletions.
        // - A primary that is loading or does not serve yet may become a replica, whose primary has
        //   extended the TTLs. An AOF also contains the deletions.
        // - In import mode, the import source sends the deletions.
        //
        // A pause that begins or ends while an operation is suspended must not affect its commands.
        let paused = self
            .gate
            .conditions()
            .unwrap_or(slow)
            .contains(SlowPath::PAUSED);
        let is_passive = !self.is_serving_primary() || slow.contains(SlowPath::LOADING);
        self.keyspace
            .set_replica(is_passive || paused || self.settings.import_mode);
        self.keyspace.set_expired_keys(ExpiredKeys::ByRole);
    }
}
