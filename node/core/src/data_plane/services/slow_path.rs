//! Recomputes the [`SlowPath`] flags, and the other values that are derived from the same state.

use shoal_keyspace::ExpiredKeys;

use super::propagation::Propagator;
use super::state_checks::StateChecks;
use crate::data_plane::DataPlane;
use crate::data_plane::base::SlowPath;

pub(crate) fn update_slow_path(plane: &mut DataPlane) {
    let upstream = plane.replication.upstream.as_ref();
    let (replica, paused) = (upstream.is_some(), plane.pause.is_active());
    let link_is_down = upstream.is_some_and(|upstream| !upstream.is_up());
    let settings = &plane.env.settings;
    let stale = link_is_down && !settings.replica_serve_stale_data;
    let mut slow = SlowPath::empty();
    slow.set(SlowPath::PAUSED, paused);
    slow.set(SlowPath::LOADING, plane.is_loading());
    slow.set(SlowPath::ASYNC_LOADING, plane.is_async_loading());
    slow.set(SlowPath::STALE, stale);
    slow.set(
        SlowPath::DEPARTED,
        !plane.resharding.slot_migrations.departures.is_empty(),
    );
    slow.set(SlowPath::YIELDING, plane.persistence.lost_data.is_lost());
    slow.set(SlowPath::REPLICA, replica);
    let wants_replicas = settings.wants_replicas() && !replica;
    slow.set(SlowPath::MIN_REPLICAS, wants_replicas);
    slow.set(SlowPath::MEMORY, plane.dataset.evictor.is_over());
    slow.set(
        SlowPath::MOVING,
        plane.resharding.key_migrations.holds_keys(),
    );
    slow.set(
        SlowPath::DISK,
        StateChecks::of(plane).disk_error().is_some(),
    );
    slow.set(SlowPath::MONITORED, !plane.registry.monitors.is_empty());
    slow.set(SlowPath::GATE, plane.gate.is_closed());
    slow.set(SlowPath::SNAPSHOT, plane.persistence.snapshots.is_writing());
    slow.set(SlowPath::SLOT_STATS, settings.slot_stats);
    if let Some(sync) = &plane.replication.sync {
        slow.set(
            SlowPath::SYNC,
            sync.refusal().is_some() || plane.resharding.slot_migrations.pauses_writes(),
        );
    }
    plane.slow_path = slow;
    plane.dataset.effects.enabled = Propagator::of(plane).is_recorded();
    // `set_replica(true)` stops the keyspace from deleting expired keys. Besides a replica,
    // these cases need this:
    //
    // - A paused node must not propagate deletions.
    // - A primary that is loading or does not serve yet may become a replica, whose primary has
    //   extended the TTLs. An AOF also contains the deletions.
    // - In import mode, the import source sends the deletions.
    //
    // A pause that begins or ends while an operation is suspended must not affect its commands.
    let paused = plane
        .gate
        .conditions()
        .unwrap_or(slow)
        .contains(SlowPath::PAUSED);
    let is_passive = !plane.replication.is_serving_primary(&plane.persistence)
        || slow.contains(SlowPath::LOADING);
    plane
        .keyspace
        .set_replica(is_passive || paused || plane.env.settings.import_mode);
    plane.keyspace.set_expired_keys(ExpiredKeys::ByRole);
}
