//! Finds room beyond the pool for work that cannot wait, or whose refusal would strand data.
//!
//! Only one command runs at a time, so it can have the *headroom*: all memory that the budget still
//! has. In a cache, a running script or transaction also evicts keys that it has not used. Before
//! one stops halfway, any node gives up its snapshot and defragments.

use core::ops::Range;

use shoal_keyspace::{Eviction, Shortage};

use super::budget::{can_evict, check_budget, copies};
use super::command_room::update_room;
use super::import_mode::is_in_import_mode;
use super::{Propagator, propagate_background_effects};
use crate::data_plane::DataPlane;
use crate::data_plane::base::Consumer;
use crate::data_plane::persistence::snapshots::CowLimiter;
use crate::data_plane::stats::limits::Limit;

/// The time that one script or transaction may spend on freeing memory. The data thread sends no
/// heartbeat meanwhile.
const FREEING_NANOS_MAX: u64 = 2_000_000_000;
/// The number of consecutive searches without a victim that end the eviction.
const MISSES_MAX: usize = 256;

/// Starts to record the keys of a script or transaction, if it might have to evict others.
#[inline]
pub(crate) fn begin_using_keys(plane: &mut DataPlane) {
    let (budget, room) = (&plane.dataset.budget, &mut plane.dataset.command_room);
    match budget.pool.evictable() > room.total() / 2 {
        true => room.used_keys.begin(budget.size()),
        false => room.used_keys.end(),
    }
}

/// Measures the headroom, without the copies that the buffered writes are going to need.
fn measure(plane: &mut DataPlane) -> u64 {
    check_budget(plane, true);
    usable(plane)
}

/// Returns the part of the headroom that the running command has no use for yet.
fn usable(plane: &DataPlane) -> u64 {
    let (budget, room) = (&plane.dataset.budget, &plane.dataset.command_room);
    // The margin is for the replicas, which need as many copies, but may have more overhead.
    let copied = plane.replication.stream.buffered_len() as u64 * copies(plane);
    let copied = copied + copied / 4;
    // A third of Lua's part is not allocated, but would count as freed after a garbage collection.
    let pending = copied + room.lua / 3;
    // Untouched pages are not resident, and a driver need not measure at all.
    let unaccounted = budget
        .size()
        .saturating_sub(room.keyspace + room.temporary());
    budget.headroom().saturating_sub(pending).min(unaccounted)
}

/// Like [`measure`], but first releases free pages if the result is below `wanted`.
pub(super) fn measure_for(plane: &mut DataPlane, wanted: u64) -> u64 {
    let headroom = measure(plane);
    if headroom >= wanted {
        return headroom;
    }
    plane.dataset.budget.release_pages();
    measure(plane)
}

/// Returns the bytes of the keys that may give way to the running command.
fn evictable(plane: &DataPlane) -> u64 {
    (plane.dataset.budget.pool.evictable()).saturating_sub(plane.dataset.command_room.growth())
}

/// Returns the growth of the dataset that the node can keep, and load again.
fn data_max(plane: &DataPlane) -> u64 {
    let (pool, room) = (&plane.dataset.budget.pool, &plane.dataset.command_room);
    let ceiling = pool.ceiling(Consumer::Command).unwrap_or(0);
    (ceiling.saturating_sub(room.overshoot) + evictable(plane)).max(room.data())
}

/// Returns whether [`stretch`] would succeed without evictions.
#[cold]
pub(crate) fn has_headroom(plane: &mut DataPlane, need: Shortage) -> bool {
    let total = need.total() as u64;
    total < plane.dataset.budget.size()
        && total <= measure_for(plane, total)
        && need.stored as u64 <= data_max(plane)
}

/// Enlarges the room of the running command, script or transaction as far as necessary and possible.
/// Returns whether `need` then fits.
#[cold]
pub(crate) fn stretch(plane: &mut DataPlane, need: Shortage, may_evict: bool) -> bool {
    let (budget, total) = (&plane.dataset.budget, need.total() as u64);
    if total >= budget.size() {
        return false;
    }
    // Evicting a little early keeps the node out of pressure, but is not worth a snapshot.
    let wanted = total + 2 * budget.tolerance();
    let least = if plane.persistence.snapshots.is_writing() {
        total
    } else {
        wanted
    };
    let mut headroom = measure_for(plane, wanted);
    while may_evict
        && headroom < least
        && total <= headroom + evictable(plane)
        && free(plane, wanted - headroom)
    {
        let before = core::mem::replace(&mut headroom, measure(plane));
        if headroom <= before {
            plane.dataset.command_room.used_keys.end();
        }
    }
    let has_written =
        plane.replication.stream.has_buffered_writes() || plane.dataset.command_room.growth() > 0;
    if may_evict && has_written && headroom < total {
        headroom = reclaim(plane, total);
    }
    // Estimates are rough, so the rest is granted only after another measurement.
    let (granted, data) = (
        (total + total / 4).clamp(headroom / 2, headroom),
        data_max(plane),
    );
    (plane.dataset.command_room).stretch(granted, data, &plane.dataset.budget.pool);
    update_room(plane);
    plane.dataset.command_room.fits(need)
}

/// Frees memory other than keys, if that can yield `wanted` bytes. Returns the headroom.
fn reclaim(plane: &mut DataPlane, wanted: u64) -> u64 {
    let waste = plane.dataset.defrag.avoidable() + plane.keyspace.lazy_free_queue().pending_bytes();
    let (missing, snapshot) = (
        wanted.saturating_sub(usable(plane)),
        plane.keyspace.snapshot_memory() as u64,
    );
    let time_left = FREEING_NANOS_MAX.saturating_sub(plane.dataset.command_room.freeing_nanos);
    if time_left > 0 && (1..=waste + snapshot).contains(&missing) {
        if missing > waste && plane.persistence.snapshots.is_writing() {
            CowLimiter::of(plane).give_way();
        }
        let began = plane.telemetry.timing.read().unwrap_or(0);
        release(plane, wanted, began..began + time_left);
        check_budget(plane, true);
    }
    usable(plane)
}

/// Evicts keys for at least `bytes`, and releases their pages. Returns `false` if that is not allowed.
fn free(plane: &mut DataPlane, bytes: u64) -> bool {
    let (budget, room) = (&plane.dataset.budget, &plane.dataset.command_room);
    // Each round costs a pass over all keys, so the rounds grow with the script.
    let step = (2 * budget.tolerance()).max((room.growth() + room.temporary()) / 2);
    let bytes = (bytes + step).min(evictable(plane));
    let time_left = FREEING_NANOS_MAX.saturating_sub(room.freeing_nanos);
    if bytes < budget.tolerance()
        || time_left == 0
        || !room.used_keys.is_complete()
        || !can_evict(plane)
        || is_in_import_mode(plane)
        || plane.gate.holds_demotion()
        || plane.resharding.slot_migrations.is_running()
    {
        return false;
    }
    let began = plane.telemetry.timing.read().unwrap_or(0);
    let (before, size) = (measure(plane), plane.keyspace.memory_used());
    evict_unused(plane, bytes, began + time_left);
    let evicted = size.saturating_sub(plane.keyspace.memory_used());
    plane.dataset.command_room.note_eviction(evicted as u64);
    release(plane, before + bytes / 4 * 3, began..began + time_left);
    true
}

/// Releases freed memory, and defragments unless the headroom is then `wanted` bytes. `time` is the
/// span of the stopwatch for this round of freeing.
fn release(plane: &mut DataPlane, wanted: u64, time: Range<u64>) {
    while plane.keyspace.free_some(1024) {}
    if measure_for(plane, u64::MAX) < wanted {
        let timing = &mut plane.telemetry.timing;
        let has_time = || timing.read() < Some(time.end);
        plane
            .dataset
            .defrag
            .compact_now(&mut plane.keyspace, has_time);
        plane.dataset.budget.release_pages();
    }
    let ended = plane.telemetry.timing.read().unwrap_or(0);
    plane.dataset.command_room.freeing_nanos += ended.saturating_sub(time.start);
}

/// Evicts `bytes` of keys, unless the stopwatch reaches `deadline` first.
fn evict_unused(plane: &mut DataPlane, bytes: u64, deadline: u64) {
    let (now, lazy) = (plane.outbox.now, plane.env.settings.lazy_eviction);
    let goal = (plane.keyspace.memory_used() as u64).saturating_sub(bytes);
    let snapshot_max = plane.keyspace.snapshot_memory() + plane.dataset.budget.tolerance() as usize;
    let (hash, mut misses) = (plane.keyspace.hash_function(), 0);
    while plane.keyspace.memory_used() as u64 > goal
        && misses < MISSES_MAX
        && plane.telemetry.timing.read() < Some(deadline)
    {
        // The keys that a snapshot has yet to save only move into its buffer.
        if plane.persistence.snapshots.is_writing()
            && plane.keyspace.snapshot_memory() > snapshot_max
        {
            CowLimiter::of(plane).give_way();
        }
        let (used, effects) = (
            &plane.dataset.command_room.used_keys,
            &mut plane.dataset.effects,
        );
        let eviction =
            (plane.keyspace).evict_except(now.unix(), effects, |key| used.contains(hash(key)));
        let Eviction::Evicted { db, key } = eviction else {
            misses += 1;
            continue;
        };
        // The deletion precedes the open unit, so that a replica has room when the unit arrives.
        let unit = core::mem::take(&mut plane.replication.stream);
        Propagator::of(plane).delete(db, &key, lazy);
        plane.replication.stream = unit;
        plane.replication.stream.note_growth();
        propagate_background_effects(plane);
        plane.persistence.dirty += 1;
        plane.telemetry.limits.note(Limit::Budget, now.instant);
        (plane.dataset.evictor.evicted_at, misses) = (Some(now.instant), 0);
    }
}
