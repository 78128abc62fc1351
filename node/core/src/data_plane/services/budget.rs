//! Keeps the process within its [budget](crate::data_plane::dataset::budget).

use shoal_keyspace::EvictionPolicy;
use shoal_slots::ReplOffset;

use super::command_room::check_room;
use super::maxmemory::{check_limits, may_evict};
use super::relief::relieve;
use super::{back_pressure, memory_usage, update_slow_path};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Consumer, LogLevel, MemoryStats};
use crate::data_plane::clients::Notifier;
use crate::data_plane::dataset::budget::{Account, Activity};
use crate::data_plane::dataset::memory::MemoryUsage;
use crate::data_plane::stats::limits::Limit;

/// Checks the budget after a write to database `db`, if that write can have mattered.
#[inline]
pub(crate) fn check_budget_after_write(plane: &mut DataPlane, db: usize) {
    if plane.dataset.budget.size() > 0 {
        let len = plane.keyspace.database_memory(db) as u64;
        if plane.dataset.budget.needs_check(db, len) {
            check_budget(plane, false);
            watch(plane, db);
        }
    }
}

/// Lets the writes to `db` skip their checks for a while. The budget must have just been checked.
fn watch(plane: &mut DataPlane, db: usize) {
    let (len, all) = (
        plane.keyspace.database_memory(db),
        plane.keyspace.memory_used(),
    );
    plane.dataset.budget.watch(db, len as u64, all as u64);
}

/// Checks the budget after a client's input, if that input can have mattered. A check costs more
/// than a small read.
#[inline]
pub(crate) fn check_budget_after_input(plane: &mut DataPlane) {
    if plane.dataset.budget.size() == 0 {
        return;
    }
    let (input, clients) = (plane.telemetry.stats.net_input, &plane.clients.memory);
    // A write can make a snapshot or a migration copy a whole value.
    let copies_values =
        plane.persistence.snapshots.is_writing() || plane.resharding.slot_migrations.is_running();
    let activity = Activity {
        changes: plane.persistence.dirty * u64::from(copies_values),
        bytes: [
            input,
            clients.held(),
            clients.output(),
            plane.keyspace.memory_used() as u64,
            plane.replication.primary.offset().0,
            plane.persistence.aof.position(),
        ],
    };
    if !(plane.dataset.budget.has_checked(activity) && has_ample_room(plane)) {
        let watched = plane.dataset.budget.watched_database();
        apply_budget(plane, false);
        if has_ample_room(plane) {
            plane.dataset.budget.checked = Some(activity);
            // The check after the next write would otherwise cause another one here.
            watched.into_iter().for_each(|db| watch(plane, db));
        }
    }
}

/// Returns whether nothing is short of memory, or close to that.
#[inline]
pub(crate) fn has_ample_room(plane: &DataPlane) -> bool {
    plane.dataset.budget.is_relaxed()
        && plane.dataset.command_room.is_unused()
        && plane.clients.room.next_poll.is_none()
        && !plane.dataset.evictor.is_over()
}

/// Compares the memory with the budget, and takes the steps that are due. With `is_forced`, the
/// resident memory is measured even if the node's own account has hardly changed.
#[inline]
pub(crate) fn check_budget(plane: &mut DataPlane, is_forced: bool) {
    if plane.dataset.budget.size() > 0 {
        apply_budget(plane, is_forced);
    }
}

#[inline(never)]
fn apply_budget(plane: &mut DataPlane, is_forced: bool) {
    // The check can start work that needs a timer, such as defragmentation.
    plane.outbox.has_left_fast_path = true;
    let usage = memory_usage(plane);
    count_consumers(plane, &usage);
    back_pressure::count(plane);
    let (account, now) = (account(plane, &usage), plane.outbox.now.instant);
    let budget = &mut plane.dataset.budget;
    let was_under_pressure = budget.is_under_pressure();
    if let Some(stats) = budget.update(account, is_forced, now) {
        sample_fragmentation(plane, stats);
    }
    back_pressure::refresh(plane);
    check_room(plane, account);
    if let Some(excess) = plane.dataset.budget.relief(now) {
        relieve(plane, account, excess);
    }
    let budget = &plane.dataset.budget;
    let is_under_pressure = budget.is_under_pressure();
    if is_under_pressure {
        plane.telemetry.limits.note(Limit::MemoryPressure, now);
    }
    if budget.excess(account.keyspace) > 0 || is_under_pressure || plane.dataset.evictor.is_over() {
        check_limits(plane);
    }
    if is_under_pressure != was_under_pressure {
        update_slow_path(plane);
    }
}

/// Tells the pool what each consumer holds.
fn count_consumers(plane: &mut DataPlane, usage: &MemoryUsage) {
    let migration = plane.resharding.slot_migrations.memory();
    let pool = &mut plane.dataset.budget.pool;
    pool.set(Consumer::Snapshot, usage.snapshot - migration);
    pool.set(Consumer::Replicas, usage.surplus);
    pool.set(Consumer::Aof, usage.aof);
    pool.set(Consumer::Migration, migration);
    let withheld = (plane.replication.sync.as_ref()).map_or(0, |it| it.publishes.size());
    pool.set(Consumer::Bus, plane.env.bus_buffers + withheld);
    pool.set(Consumer::Tracking, plane.keyspace.tracking_memory() as u64);
}

fn account(plane: &DataPlane, usage: &MemoryUsage) -> Account {
    let stats = &plane.telemetry.stats;
    let (backlog, clients) = (plane.replication.primary.backlog(), &plane.clients.memory);
    let command =
        plane.replication.stream.buffered_len() as u64 + plane.dataset.command_room.script;
    Account {
        keyspace: usage.keyspace,
        total: usage.sum() - usage.clients + clients.buffers() + clients.uploads() + command,
        backlog: backlog.map_or(0, |it| it.size().min(usage.stream)),
        input: stats.net_input + stats.repl_input,
        // A claim must outlast a short pause, such as one for the disk.
        can_evict: has_evictable_keys(plane),
        volatile: plane.keyspace.volatile_memory().map(|it| it as u64),
    }
}

pub(super) fn copies(plane: &DataPlane) -> u64 {
    u64::from(plane.replication.primary.has_backlog())
        + u64::from(plane.persistence.aof.is_appending())
}

/// Accounts for the `bytes` that a replica is about to allocate for the command or transaction at
/// `offset`. The primary has evicted keys for them, but their memory may not be free yet.
#[cold]
pub(crate) fn expect_replicated(plane: &mut DataPlane, offset: ReplOffset, bytes: usize) {
    (plane.dataset.budget).promise(offset, bytes as u64, plane.outbox.now.instant);
    check_budget(plane, true);
}

/// Starts, hastens or ends defragmentation, given a sample of the allocator.
pub(crate) fn sample_fragmentation(plane: &mut DataPlane, stats: MemoryStats) {
    let account = account(plane, &memory_usage(plane));
    plane.dataset.budget.sample_overhead(account, stats);
    let replays = plane.is_replica() || plane.is_loading();
    let (dataset, now) = (&mut plane.dataset, plane.outbox.now.instant);
    let urgency = dataset.budget.urgency(stats, replays);
    dataset.defrag.handle_sample(stats, urgency, now);
    let buffers = [Consumer::Snapshot, Consumer::Aof].map(|it| dataset.budget.pool.held(it));
    let returning = dataset.defrag.avoidable() + buffers.iter().sum::<u64>();
    dataset.budget.prolong_expectation(returning, now);
}

/// Passes their limits to the cluster bus and the tracking table, and trims the table.
pub(crate) fn limit_bus_and_tracking(plane: &mut DataPlane) {
    let budget = &plane.dataset.budget;
    let peers = plane.env.view.nodes().len().saturating_sub(1);
    (plane.outbox.bus).set_limit(budget.pool.limit(Consumer::Bus), peers);
    plane.registry.tracking.memory_max = match budget.is_under_pressure() {
        true => Some(0),
        false => budget.pool.limit(Consumer::Tracking),
    };
    // The invalidations are as large as the names, whose memory is not free at once. The upper
    // bound limits the delay.
    let step = (budget.tolerance() / 8).clamp(512 << 10, 8 << 20);
    Notifier::of(plane).trim_tracking_table(step);
}

/// Returns whether the node can free memory by evicting keys.
pub(crate) fn can_evict(plane: &DataPlane) -> bool {
    has_evictable_keys(plane) && may_evict(plane)
}

pub(super) fn has_evictable_keys(plane: &DataPlane) -> bool {
    plane.keyspace.options().policy != EvictionPolicy::NoEviction
        && !plane.is_replica()
        && !plane.dataset.evictor.has_nothing_to_evict()
}

/// Logs a warning if the memory options contradict each other or the container's limit.
pub(crate) fn warn_about_limits(plane: &mut DataPlane) {
    if let Some(text) = plane.dataset.budget.warning(plane.env.settings.maxmemory) {
        plane.outbox.log(LogLevel::Warning, text);
    }
}
