//! Compares the used memory with `maxmemory` and with the budget's data limit, and evicts keys.

use shoal_config::options;
use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, Group, attributes};

use super::budget::can_evict;
use super::import_mode::is_in_import_mode;
use super::{Propagator, propagate_background_effects, standby_room, update_slow_path};
use crate::data_plane::DataPlane;
use crate::data_plane::base::ClientId;
use crate::data_plane::clients::Flags;
use crate::data_plane::dataset::evict::EvictResult;
use crate::data_plane::dataset::memory::MemoryUsage;
use crate::data_plane::stats::limits::Limit;

/// The share of `maxmemory` from which a node that has evicted keys counts as a full cache.
const FULL_PERCENT: u64 = 95;

/// Returns the memory that each component reports.
pub(crate) fn memory_usage(plane: &DataPlane) -> MemoryUsage {
    let backlog = plane.replication.primary.backlog();
    let stream = backlog.map_or(0, |backlog| backlog.memory() as u64);
    let kept = backlog.map_or(0, shoal_replication::Backlog::size);
    let spool = &plane.replication.flow.spool;
    let copies = plane.clients.memory.stream() + spool.memory(&plane.replication.primary);
    let (stream, surplus) = (stream + copies, stream.saturating_sub(kept) + copies);
    MemoryUsage {
        keyspace: plane.keyspace.memory_used() as u64,
        lazy_free: plane.keyspace.lazy_free_queue().pending_bytes(),
        snapshot: plane.persistence.snapshots.memory(&plane.keyspace)
            + plane.resharding.slot_migrations.memory(),
        stream,
        surplus,
        replicas: match plane.replication.primary.count_attached() {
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
    let is_full = used >= effective_limit(plane) / 100 * FULL_PERCENT;
    let now = plane.outbox.now.instant;
    let is_full_cache = is_full && plane.dataset.evictor.has_evicted_recently(now);
    plane.env.config.read(options::CLUSTER_AUTOPILOT) && !is_full_cache
}

/// Returns the lower of `maxmemory` and the budget's data limit, or zero if there is neither.
pub(crate) fn effective_limit(plane: &DataPlane) -> u64 {
    let maxmemory = Some(plane.env.settings.maxmemory).filter(|it| *it > 0);
    let limits = maxmemory
        .into_iter()
        .chain(plane.dataset.budget.data_limit());
    limits.min().unwrap_or(0)
}

/// Compares the used memory with `maxmemory`, and notices the end of any excess.
#[inline]
pub(crate) fn check_maxmemory(plane: &mut DataPlane) {
    if plane.env.settings.maxmemory > 0 || plane.dataset.evictor.is_over() {
        check_limits(plane);
    }
}

/// Compares the used memory with both limits, and schedules eviction if needed.
#[inline]
pub(super) fn check_limits(plane: &mut DataPlane) {
    let over = maxmemory_excess(plane) > 0 || budget_excess(plane) > 0 || is_exhausted(plane);
    let may_evict = over && may_evict(plane);
    let evictor = &mut plane.dataset.evictor;
    if evictor.note(over, may_evict, plane.outbox.now.instant) {
        update_slow_path(plane);
    }
}

#[inline]
pub(super) fn maxmemory_excess(plane: &DataPlane) -> u64 {
    match plane.env.settings.maxmemory {
        0 => 0,
        limit if plane.env.settings.standby => {
            let usage = memory_usage(plane);
            let used = plane.dataset.memory.limited(&usage);
            standby_room::excess(
                used.saturating_sub(usage.clients).saturating_sub(limit),
                limit,
            )
        }
        limit => {
            let usage = memory_usage(plane);
            let exempt = usage.eviction_output + usage.delayed_output;
            let buffers = plane.clients.memory.buffers().saturating_sub(exempt);
            let excess = plane.dataset.memory.limited(&usage).saturating_sub(limit);
            excess.saturating_sub(plane.dataset.budget.surplus_of(buffers))
        }
    }
}

/// Returns the bytes by which the keys exceed the budget's data limit. A replica must keep all keys
/// of its primary, whatever `replica-ignore-maxmemory` says.
#[inline]
pub(super) fn budget_excess(plane: &DataPlane) -> u64 {
    match plane.dataset.budget.size() == 0 || plane.is_replica() {
        true => 0,
        false if plane.env.settings.standby => standby_room::excess(
            plane.dataset.command_room.overshoot,
            plane.dataset.budget.data_limit().unwrap_or(0),
        ),
        false => (plane.dataset.budget).excess(plane.keyspace.memory_used() as u64),
    }
}

fn is_exhausted(plane: &DataPlane) -> bool {
    (plane.dataset.budget).refuses_writes(plane.outbox.now.instant) && !plane.is_replica()
}

/// Evicts keys before a command runs, if memory usage is over `maxmemory`. Returns `true` if
/// the command must fail with `OOM`.
///
/// Commands fail only when no key can be evicted. This affects commands with the `DENYOOM`
/// flag, and commands that would be queued in `MULTI`, unless they [drain a queue](drains_queue).
/// For `EXEC`, `flags` are those of the whole transaction.
pub(crate) fn is_out_of_memory(
    plane: &mut DataPlane,
    client: ClientId,
    spec: &CommandSpec,
    flags: CommandFlags,
) -> bool {
    if !plane.dataset.evictor.is_over() {
        return false;
    }
    let result = match evict_keys(plane) {
        _ if is_exhausted(plane) => EvictResult::Failed,
        result => result,
    };
    plane.dataset.evictor.has_failed = result == EvictResult::Failed;
    // Send the tracking invalidations for evicted keys before this command's reply begins.
    plane.clients.eviction_output.set_share(Some((1, 1)));
    plane.clients.send_pending(client, &mut plane.outbox);
    plane.clients.eviction_output.set_share(None);
    result == EvictResult::Failed && needs_memory(plane, client, spec, flags)
}

/// Returns whether the node is over a limit, and cannot evict keys.
pub(super) fn is_full(plane: &DataPlane) -> bool {
    plane.dataset.evictor.is_over()
        && may_evict(plane)
        && (!can_evict(plane) || is_exhausted(plane))
}

/// Returns whether a full node refuses a command.
pub(super) fn needs_memory(
    plane: &DataPlane,
    client: ClientId,
    spec: &CommandSpec,
    flags: CommandFlags,
) -> bool {
    // A proxy has already replied `QUEUED`, so only the rule for `EXEC` is left to apply.
    let queued = plane.clients.flags_of(client) & (Flags::MULTI | Flags::PROXIED) == Flags::MULTI
        && !attributes(spec).intersects(Attributes::NOT_QUEUED | Attributes::QUEUED_WHEN_OOM);
    let drains = || match plane.clients.transaction_to_execute(client, spec) {
        Some(transaction) => transaction.commands().all(|queued| {
            queued.spec.flags.contains(CommandFlags::READONLY) || drains_queue(plane, queued.spec)
        }),
        None => drains_queue(plane, spec),
    };
    (queued || flags.contains(CommandFlags::DENYOOM)) && !drains()
}

/// Returns whether a command only moves or removes data, and so runs on a full node with a budget.
/// Redis refuses it, which stops the consumers that would free the memory.
///
/// A move can create a key, so moves may exceed the limits only as far as a script may.
pub(crate) fn drains_queue(plane: &DataPlane, spec: &CommandSpec) -> bool {
    let budget = &plane.dataset.budget;
    if budget.size() == 0 || !spec.flags.contains(CommandFlags::WRITE) {
        return false;
    }
    let excess = maxmemory_excess(plane).max(plane.dataset.command_room.overshoot);
    // The list commands with a source and a destination are `LMOVE`, `RPOPLPUSH` and their variants.
    let is_move = spec.group == Group::List && spec.key_specs.len() == 2;
    !spec.flags.contains(CommandFlags::DENYOOM)
        || (is_move && excess < budget.pool.ceiling_when_full() && !is_exhausted(plane))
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
    let excess = maxmemory_excess(plane);
    let deferred = deferred_excess(plane).min(excess);
    let (excess, limit) = match (excess - deferred, budget_excess(plane)) {
        (0, 0) if deferred > 0 => return EvictResult::Done,
        (excess, over_budget) if excess > over_budget => (excess, Limit::Maxmemory),
        (_, excess) => (excess, Limit::Budget),
    };
    if excess > 0 {
        plane.telemetry.limits.note(limit, plane.outbox.now.instant);
    }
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

/// Returns the bytes by which a transaction that waits for an edit has lowered `maxmemory`. As on one
/// server, the new limit applies once the transaction has ended.
fn deferred_excess(plane: &DataPlane) -> u64 {
    match plane.dataset.evictor.limit_before_edits {
        _ if !plane.clients.has_editing_transaction() => 0,
        0 => u64::MAX,
        limit => limit.saturating_sub(plane.env.settings.maxmemory),
    }
}

/// Returns whether keys may be evicted now. Eviction is disabled during a pause, during
/// loading, on a restarted primary that waits for its replicas, and on a replica with
/// `replica-ignore-maxmemory yes`. A managed node that refuses clients may not have the shared
/// `maxmemory` yet.
pub(super) fn may_evict(plane: &DataPlane) -> bool {
    let ignores =
        plane.replication.upstream.is_some() && plane.env.settings.replica_ignore_maxmemory;
    !ignores
        && !plane.persistence.lost_data.is_lost()
        && !plane.pause.stops_eviction()
        && !plane.is_loading()
        && plane.clients.refusal_for(Flags::empty()).is_none()
}
