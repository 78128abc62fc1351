//! Frees memory at once, for a command that does not fit into the headroom.
//!
//! Any command gets the allocator's free pages. A running script or transaction cannot wait, so a
//! cache also evicts keys that it has not used. Once it has written, the node defragments and gives
//! up its snapshot for it, and finally lets it exceed the budget.

use shoal_keyspace::{Eviction, Shortage};

use super::budget::{check_budget, has_evictable_keys};
use super::command_room::update_room;
use super::import_mode::is_in_import_mode;
use super::{Propagator, propagate_background_effects};
use crate::data_plane::DataPlane;
use crate::data_plane::base::UnitState;
use crate::data_plane::base::memory_times::ROUND_TIME;
use crate::data_plane::persistence::snapshots::CowLimiter;
use crate::data_plane::stats::limits::Limit;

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

/// Measures the headroom, and first releases free pages if it is below `wanted` bytes.
pub(super) fn measure_for(plane: &mut DataPlane, wanted: u64) -> u64 {
    check_budget(plane, true);
    if plane.dataset.command_room.headroom() < wanted {
        plane.dataset.budget.release_pages();
        check_budget(plane, true);
    }
    plane.dataset.command_room.headroom()
}

/// Enlarges the room of the running command as far as necessary and possible. Returns whether `need`
/// then fits, as it always does in a unit that has written. Before that, keys are evicted only for a
/// command that `writes`.
#[cold]
pub(crate) fn make_room(plane: &mut DataPlane, need: Shortage, writes: bool) -> bool {
    let has_written = plane.dataset.command_room.has_written();
    let total = need.total() as u64;
    measure_for(plane, total.saturating_add(margin(plane)));
    if plane.replication.stream.is_open() && (writes || has_written) {
        evict_for(plane, need);
    }
    if has_written && !plane.dataset.command_room.fits(need) {
        reclaim(plane, need);
    }
    if has_written && !plane.dataset.command_room.fits(need) {
        plane.dataset.command_room.unit = UnitState::Unlimited;
        update_room(plane);
        let text = "A script or transaction that has written may exceed maxmemory-rss to finish";
        plane.clients.warn_rate_limited(text, &mut plane.outbox);
    }
    plane.dataset.command_room.fits(need)
}

/// Returns the bytes to free beyond a need, which keep the node out of pressure.
const fn margin(plane: &DataPlane) -> u64 {
    2 * plane.dataset.budget.tolerance()
}

/// Evicts keys that the running unit has not used, if that can make `need` fit.
fn evict_for(plane: &mut DataPlane, need: Shortage) {
    loop {
        let room = &plane.dataset.command_room;
        let missing = room.missing(need);
        let evictable = (plane.dataset.budget.pool.evictable()).saturating_sub(room.growth());
        if missing == 0 || missing > evictable || !may_evict_unused(plane) {
            return;
        }
        // Each round costs a pass over all keys, so the rounds grow with the unit.
        let taken = room.growth() + room.script + plane.replication.stream.buffered_len() as u64;
        let bytes = (missing + margin(plane) + margin(plane).max(taken / 2)).min(evictable);
        let wanted = room.headroom() + bytes / 4 * 3;
        let deadline = round_deadline(plane);
        let size = plane.keyspace.memory_used();
        evict_unused(plane, bytes, deadline);
        let evicted = size.saturating_sub(plane.keyspace.memory_used());
        plane.dataset.command_room.note_eviction(evicted as u64);
        release(plane, wanted, deadline);
        if plane.dataset.command_room.missing(need) >= missing {
            // Further evictions would not help either.
            return plane.dataset.command_room.used_keys.end();
        }
    }
}

/// Returns whether the running unit may evict keys. A pause for a full buffer does not prevent that,
/// because the unit goes on writing anyway.
fn may_evict_unused(plane: &DataPlane) -> bool {
    plane.dataset.command_room.used_keys.is_complete()
        && has_evictable_keys(plane)
        && !is_in_import_mode(plane)
        && !plane.pause.is_deliberate()
        && !plane.pause.for_thaw()
        && !plane.gate.holds_demotion()
}

/// Frees memory other than keys, if that can make `need` fit.
fn reclaim(plane: &mut DataPlane, need: Shortage) {
    let waste = plane.dataset.defrag.avoidable() + plane.keyspace.lazy_free_queue().pending_bytes();
    let missing = plane.dataset.command_room.missing(need);
    if missing > waste + plane.keyspace.snapshot_memory() as u64 {
        return;
    }
    if missing > waste && plane.persistence.snapshots.is_writing() {
        CowLimiter::of(plane).give_way();
    }
    let deadline = round_deadline(plane);
    release(plane, need.total() as u64 + margin(plane), deadline);
}

/// Returns the reading of the stopwatch at which a round that starts now must end. The data thread
/// sends no heartbeat meanwhile.
fn round_deadline(plane: &mut DataPlane) -> u64 {
    plane.telemetry.timing.read().unwrap_or(0) + ROUND_TIME.as_nanos() as u64
}

/// Releases freed memory. Unless the headroom is then `wanted` bytes, also defragments until the
/// stopwatch reaches `deadline`.
fn release(plane: &mut DataPlane, wanted: u64, deadline: u64) {
    while plane.keyspace.free_some(1024) {}
    if measure_for(plane, u64::MAX) < wanted {
        let timing = &mut plane.telemetry.timing;
        let has_time = || timing.read() < Some(deadline);
        (plane.dataset.defrag).compact_now(&mut plane.keyspace, has_time);
        measure_for(plane, u64::MAX);
    }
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
