//! Recomputes the [`SlowPath`] flags, and the other values that are derived from the same state.

use shoal_keyspace::ExpiredKeys;

use super::flow_control::may_slow_writers;
use super::{Propagator, StateChecks};
use crate::data_plane::DataPlane;
use crate::data_plane::base::SlowPath;
use crate::data_plane::clients::Flags;

pub(crate) fn update_slow_path(plane: &mut DataPlane) {
    let slow = current_flags(plane);
    plane.slow_path = slow;
    if let Some(sync) = &mut plane.replication.sync {
        sync.note_time(plane.outbox.now);
    }
    plane.dataset.effects.enabled = Propagator::of(plane).is_recorded();
    // The commands of a primary or of the AOF must succeed in any database.
    let is_replaying = plane.is_replica() || plane.is_loading();
    let management = plane.clients.management.as_ref().filter(|_| !is_replaying);
    let limit = management.and_then(|management| management.database_limit);
    plane.keyspace.limit_databases(limit);
    // `set_replica(true)` stops the keyspace from deleting expired keys. Besides a replica,
    // these cases need this:
    //
    // - A paused node must not propagate deletions.
    // - A primary that is loading or does not serve yet may become a replica, whose primary has
    //   extended the TTLs. An AOF also contains the deletions.
    // - In import mode, the import source sends the deletions.
    //
    // A pause that begins or ends while an operation is suspended must not affect its commands.
    let paused = (plane.gate.conditions().unwrap_or(slow)).contains(SlowPath::PAUSED);
    let is_passive = !plane.replication.is_serving_primary(&plane.persistence)
        || slow.contains(SlowPath::LOADING);
    let keeps_expired = is_passive || paused || plane.env.settings.import_mode;
    plane.keyspace.set_replica(keeps_expired);
    plane.keyspace.set_expired_keys(ExpiredKeys::ByRole);
    let is_synchronous = plane.replication.sync.is_some();
    plane.keyspace.set_strict_expiry(is_synchronous);
}

/// In debug builds, panics if a condition has begun to apply since [`update_slow_path`], which
/// would let a command skip a check. A flag may stay set after its condition has ended.
#[inline]
pub(crate) fn debug_assert_slow_path(plane: &DataPlane) {
    debug_assert_eq!(
        current_flags(plane) - plane.slow_path - SlowPath::SLOWED,
        SlowPath::empty(),
        "missing `SlowPath` flags"
    );
}

#[inline]
fn current_flags(plane: &DataPlane) -> SlowPath {
    let (settings, resharding) = (&plane.env.settings, &plane.resharding);
    let (upstream, migrations) = (
        plane.replication.upstream.as_ref(),
        &resharding.slot_migrations,
    );
    let link_is_down = upstream.is_some_and(|upstream| !upstream.is_up());
    let stale = link_is_down && !settings.replica_serve_stale_data;
    let wants_replicas = settings.wants_replicas() && upstream.is_none();
    let disk_has_failed = StateChecks::of(plane).disk_error().is_some();
    let mut slow = SlowPath::empty();
    slow.set(SlowPath::PAUSED, plane.pause.is_active());
    slow.set(SlowPath::LOADING, plane.is_loading());
    slow.set(SlowPath::ASYNC_LOADING, plane.is_async_loading());
    slow.set(SlowPath::STALE, stale);
    slow.set(SlowPath::DEPARTED, !migrations.departures.is_empty());
    slow.set(SlowPath::YIELDING, plane.persistence.lost_data.is_lost());
    let refusal = plane.clients.refusal_for(Flags::empty());
    slow.set(SlowPath::REFUSING, refusal.is_some());
    let management = plane.clients.management.as_ref();
    let limit = management.and_then(|management| management.database_limit);
    slow.set(SlowPath::DATABASES, limit.is_some());
    slow.set(SlowPath::REPLICA, upstream.is_some());
    slow.set(SlowPath::MIN_REPLICAS, wants_replicas);
    if plane.dataset.evictor.is_over() {
        slow.set(SlowPath::MEMORY, settings.maxmemory > 0);
        slow.insert(SlowPath::BUDGET);
    }
    slow.set(SlowPath::SLOWED, may_slow_writers(plane));
    slow.set(SlowPath::MOVING, resharding.key_migrations.holds_keys());
    slow.set(SlowPath::DISK, disk_has_failed);
    slow.set(SlowPath::MONITORED, !plane.registry.monitors.is_empty());
    slow.set(SlowPath::GATE, plane.gate.is_closed());
    slow.set(SlowPath::SNAPSHOT, plane.persistence.snapshots.is_writing());
    slow.set(SlowPath::STANDBY, settings.standby);
    slow.set(SlowPath::SLOT_STATS, settings.slot_stats);
    if let Some(sync) = &plane.replication.sync {
        let must_check = sync.refusal().is_some() || migrations.pauses_writes();
        slow.set(SlowPath::SYNC, must_check);
    }
    slow
}
