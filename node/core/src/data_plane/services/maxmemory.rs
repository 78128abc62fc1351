//! Compares the used memory with `maxmemory`, and evicts keys.

use shoal_config::options;
use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes};

use super::import_mode::is_in_import_mode;
use super::{Propagator, propagate_background_effects, update_slow_path};
use crate::data_plane::DataPlane;
use crate::data_plane::base::ClientId;
use crate::data_plane::clients::Flags;
use crate::data_plane::dataset::evict::EvictResult;
use crate::data_plane::dataset::memory::MemoryUsage;

/// The share of `maxmemory` from which a node that has evicted keys counts as a full cache.
const FULL_PERCENT: u64 = 95;

/// Returns the memory that each component reports.
pub(crate) fn memory_usage(plane: &DataPlane) -> MemoryUsage {
    let backlog = plane.replication.primary.backlog();
    let stream = backlog.map_or(0, |backlog| backlog.memory() as u64);
    let kept = backlog.map_or(0, shoal_replication::Backlog::size);
    let copies = plane.clients.memory.stream();
    let (stream, surplus) = (stream + copies, stream.saturating_sub(kept) + copies);
    MemoryUsage {
        keyspace: plane.keyspace.memory_used() as u64,
        lazy_free: plane.keyspace.lazy_free_queue().pending_bytes(),
        snapshot: plane.persistence.snapshots.memory(&plane.keyspace)
            + plane.resharding.slot_migrations.memory(),
        stream,
        surplus,
        replicas: match plane.replication.primary.replicas().count() {
            0 => 0,
            _ => surplus,
        },
        clients: plane.clients.memory.held(),
        eviction_output: plane.clients.eviction_output.memory(),
        delayed_output: plane.clients.delayed_memory(),
        aof: plane.persistence.aof.memory(),
        timing: plane.telemetry.timing.commands().memory(),
    }
}

/// Returns `true` if an import that begins now must fail instead of making this node evict keys.
///
/// No operator confirms the migrations of the autopilot, and their sizes are estimates. A cache that
/// its own clients keep full is exempt, because it could otherwise never receive slots.
pub(crate) fn import_spares_keys(plane: &DataPlane) -> bool {
    let used = plane.dataset.memory.limited(&memory_usage(plane));
    let is_full = used >= plane.env.settings.maxmemory / 100 * FULL_PERCENT;
    let now = plane.outbox.now.instant;
    let is_full_cache = is_full && plane.dataset.evictor.has_evicted_recently(now);
    plane.env.config.read(options::CLUSTER_AUTOPILOT) && !is_full_cache
}

/// Compares the used memory with `maxmemory`.
#[inline]
pub(crate) fn check_maxmemory(plane: &mut DataPlane) {
    let has_limit = plane.env.settings.maxmemory > 0 || plane.dataset.evictor.is_over();
    if has_limit && has_crossed_limit(plane) {
        update_slow_path(plane);
    }
}

/// Evicts keys before a command runs, if memory usage is over `maxmemory`. Returns `true` if
/// the command must fail with `OOM`.
///
/// Commands fail only when no key can be evicted. This affects commands with the `DENYOOM`
/// flag, and commands that would be queued in `MULTI`. For `EXEC`, `flags` are those of the
/// whole transaction.
pub(crate) fn is_out_of_memory(
    plane: &mut DataPlane,
    client: ClientId,
    spec: &CommandSpec,
    flags: CommandFlags,
) -> bool {
    if !plane.dataset.evictor.is_over() {
        return false;
    }
    let result = evict_keys(plane);
    plane.dataset.evictor.has_failed = result == EvictResult::Failed;
    // Send the tracking invalidations for evicted keys before this command's reply begins.
    plane.clients.eviction_output.set_share(Some((1, 1)));
    plane.clients.send_pending(client, &mut plane.outbox);
    plane.clients.eviction_output.set_share(None);
    if result != EvictResult::Failed {
        return false;
    }
    let queued = plane.clients.flags_of(client).contains(Flags::MULTI)
        && !attributes(spec).intersects(Attributes::NOT_QUEUED | Attributes::QUEUED_WHEN_OOM);
    queued || flags.contains(CommandFlags::DENYOOM)
}

/// Evicts a bounded number of keys to get below `maxmemory`.
pub(crate) fn evict_keys(plane: &mut DataPlane) -> EvictResult {
    // First enforce `maxmemory-clients`. Closing clients may free enough memory that no key has
    // to be evicted.
    if plane.clients.evict(&mut plane.outbox) {
        check_maxmemory(plane);
    }
    if !plane.dataset.evictor.is_over() || !may_evict(plane) {
        return EvictResult::Done;
    }
    if plane.resharding.slot_migrations.free_memory() {
        return EvictResult::Done;
    }
    if is_in_import_mode(plane) {
        let evictor = &mut plane.dataset.evictor;
        evictor.finish_step(EvictResult::Failed, plane.outbox.now.instant);
        return EvictResult::Failed;
    }
    // Compute the amount to free once, before evicting. The notifications that eviction
    // produces use memory too, and must not cause further eviction.
    let excess = plane.dataset.memory.limited(&memory_usage(plane));
    let excess = excess.saturating_sub(plane.env.settings.maxmemory);
    let (now, tenacity) = (plane.outbox.now, plane.env.settings.eviction_tenacity);
    let (keyspace, effects) = (&mut plane.keyspace, &mut plane.dataset.effects);
    let mut evicted = Vec::new();
    let evictor = &mut plane.dataset.evictor;
    let result = evictor.evict(tenacity, excess, now, keyspace, effects, &mut evicted);
    if !evicted.is_empty() {
        evictor.evicted_at = Some(now.instant);
    }
    plane.persistence.dirty += evicted.len() as u64;
    let lazy = plane.env.settings.lazy_eviction;
    for (db, key) in &evicted {
        Propagator::of(plane).delete(*db, key, lazy);
    }
    plane.clients.eviction_output.set_share(Some((1, 1)));
    propagate_background_effects(plane);
    plane.clients.eviction_output.set_share(None);
    if result == EvictResult::Done {
        check_maxmemory(plane);
    }
    plane.dataset.evictor.finish_step(result, now.instant);
    result
}

/// Compares the used memory with `maxmemory`, and schedules eviction if needed. Returns whether
/// usage has crossed the limit in either direction since the last check.
#[inline]
fn has_crossed_limit(plane: &mut DataPlane) -> bool {
    let limit = plane.env.settings.maxmemory;
    let over = limit > 0 && plane.dataset.memory.limited(&memory_usage(plane)) > limit;
    let may_evict = over && may_evict(plane);
    let evictor = &mut plane.dataset.evictor;
    evictor.note(over, may_evict, plane.outbox.now.instant)
}

/// Returns whether keys may be evicted now. Eviction is disabled during a pause, during
/// loading, on a restarted primary that waits for its replicas, and on a replica with
/// `replica-ignore-maxmemory yes`. A managed node that refuses clients may not have the shared
/// `maxmemory` yet.
fn may_evict(plane: &DataPlane) -> bool {
    let ignores =
        plane.replication.upstream.is_some() && plane.env.settings.replica_ignore_maxmemory;
    !ignores
        && !plane.persistence.lost_data.is_lost()
        && !plane.pause.is_active()
        && !plane.is_loading()
        && plane.clients.refusal_for(Flags::empty()).is_none()
}
