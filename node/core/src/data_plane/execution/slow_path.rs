//! Recomputes the [`SlowPath`] flags, and the other values that are derived from the same state.

use shoal_keyspace::ExpiredKeys;

use super::state_checks::StateChecks;
use crate::data_plane::DataPlane;
use crate::data_plane::base::SlowPath;
use crate::data_plane::persistence::loading::LoadState;
use crate::data_plane::replication::Propagator;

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
