//! Timers and the periodic cron tick.
//!
//! Exact deadlines (`WAIT` timeouts, pauses, replication timers) are stored in their components and
//! fire when due. Other periodic work runs `hz` times per second, in bounded amounts: idle client
//! checks, active expiry, rate sampling and reports to the control plane.

use shoal_replication::ManualKind;
use shoal_slots::Instant;

use super::gate::abort_obstructing_script;
use super::link::serve_link;
use super::load::{advance_load, load_due};
use super::options::share_budget;
use super::pending_work::control_flow;
use super::set_aside::poll_set_aside;
use super::shutdown::{send_failover_command, shut_down_despite_script};
use super::{
    advance_comparison, advance_key_migrations, begin_shutdown, follow_up, health, one_server,
    pause_changed, poll_shutdown,
};
use crate::data_plane::DataPlane;
use crate::data_plane::base::Settings;
use crate::data_plane::clients::blocking::next_ready_key;
use crate::data_plane::dataset::expire::ExpireCycle;
use crate::data_plane::dataset::import_lease::ImportLease;
use crate::data_plane::dataset::large_payloads::LargePayloads;
use crate::data_plane::execution::scripts::busy::advance_script;
use crate::data_plane::execution::turns;
use crate::data_plane::gate::Gate;
use crate::data_plane::persistence::loading::UNWRITABLE_SNAPSHOT;
use crate::data_plane::persistence::snapshots::{CowGauge, CowLimiter};
use crate::data_plane::replication::StatusReporter;
use crate::data_plane::replication::handover::synced_replicas;
use crate::data_plane::replication::primary_link::PrimaryLink;
use crate::data_plane::resharding::slot_changes::SlotReplicator;
use crate::data_plane::resharding::slot_migration::SlotMigrator;
use crate::data_plane::services::{
    StateChecks, back_pressure, budget, conversion, evict_keys, expire_import_lease, expire_keys,
    guard, lag, memory_usage, resync, run_slow_expiry, scheduler, unblock, update_slow_path,
};
use crate::data_plane::stats::limits::Limit;
use crate::messages::ToControl;

/// Bytes per second that hash table compaction may move. This costs about 0.1% of a CPU core.
const COMPACTION_BYTES_PER_SECOND: usize = 2 << 20;

/// The states of the gate in which a timer runs.
#[derive(Clone, Copy)]
enum Runs {
    /// The timer changes neither the data, the role nor the routing.
    Always,
    /// The timer waits for scripts and transactions, but a reload needs it.
    ForLoads,
    /// The timer waits while the gate is closed.
    Gated,
}

impl Runs {
    #[inline]
    const fn at(self, gate: &Gate) -> bool {
        match self {
            Self::Always => true,
            Self::ForLoads => !gate.holds_loads(),
            Self::Gated => !gate.is_closed(),
        }
    }
}

/// Generates `next_timer` and `fire_timers` from one list of `Runs: deadline => action` entries, so
/// that no timer can be missing from either. `now` is the current instant.
macro_rules! timers {
    (|$plane:ident, $now:ident| $($runs:ident: $due:expr => $fire:expr,)*) => {
        /// Returns the earliest deadline of all timers.
        pub(crate) fn next_timer($plane: &DataPlane) -> Option<Instant> {
            let $now = $plane.outbox.now.instant;
            // The cron tick always has a deadline.
            let mut next = $plane.schedule.next_cron;
            $(if let Some(due) = $due.filter(|_| Runs::$runs.at(&$plane.gate)) {
                next = next.min(due);
            })*
            Some(next)
        }

        /// Runs the actions of all timers in order. Each action checks its own deadline, and
        /// does nothing if it is not due.
        #[allow(clippy::no_effect, reason = "some timers only end a wait")]
        pub(crate) fn fire_timers($plane: &mut DataPlane) {
            $(if Runs::$runs.at(&$plane.gate) {
                #[allow(unused_variables, reason = "most actions read the time themselves")]
                let $now = $plane.outbox.now.instant;
                $fire;
            })*
        }
    };
}

timers! { |plane, now|
    Always: plane.pause.deadline() => if plane.pause.expire(now) { pause_changed(plane) },
    Always: plane.clients.waiting().next_deadline() => while let Some(client) = plane.clients.waiting().expired(now) {
        unblock::time_out(plane, client);
    },
    Gated: next_ready_key(&plane.keyspace, plane.outbox.now) => {
        plane.keyspace.mark_due_keys_ready(plane.outbox.now.unix());
    },
    Gated: plane.resharding.key_migrations.due() => {
        plane.resharding.key_migrations.handle_timeout(plane.outbox.now);
        advance_key_migrations(plane);
    },
    Gated: plane.resharding.slot_migrations.due(plane.env.settings.saving.key_delay) => SlotMigrator::of(plane).step(),
    // A replica resumes applying its primary's stream in a later timer of the same call.
    Always: plane.dataset.budget.due() => if is_due(plane.dataset.budget.due(), now) {
        budget::check_budget(plane, true);
        budget::limit_bus_and_tracking(plane);
        control_flow(plane);
    },
    // This timer ends the write pause that a snapshot causes when it has too much unwritten data.
    // It precedes the replication timers, so that they can resume applying the primary's stream at
    // once.
    Always: CowGauge::of(plane).due(now) => check_cow_buffer(plane),
    ForLoads: (CowGauge::of(plane).is_aborted_and_idle() && !plane.is_loading())
        .then_some(now) => scheduler::end_aborted_snapshot(plane),
    Always: plane.replication.primary.poll_timeout() => {
        plane.replication.primary.handle_timeout(plane.outbox.now);
        plane.replication.stream.note_growth();
    },
    Gated: plane.replication.upstream.as_ref().filter(|_| !plane.persistence.loading.is_starting()).and_then(|it| it.poll_timeout()) => {
        if let Some(upstream) = plane.replication.upstream.as_mut().filter(|_| !plane.persistence.loading.is_starting()) {
            upstream.link.handle_timeout(plane.outbox.now);
            serve_link(plane);
        }
    },
    Always: plane.executor.scripts.due() => if advance_script(plane) {
        abort_obstructing_script(plane);
        shut_down_despite_script(plane);
    },
    Gated: plane.dataset.large_payloads.due() => if plane.dataset.large_payloads.advance(&mut plane.keyspace, now) {
        plane.pause.release(&mut plane.clients, &plane.outbox);
    },
    Gated: plane.dataset.import_lease.as_ref().map(ImportLease::deadline) => expire_import_lease(plane, now),
    Gated: plane.dataset.expiry.due() => {
        if is_due(plane.dataset.expiry.due(), now) {
            expire_keys(plane, ExpireCycle::Fast);
        }
    },
    Gated: plane.dataset.evictor.due() => {
        if is_due(plane.dataset.evictor.due(), now) {
            plane.dataset.evictor.cancel_step();
            evict_keys(plane);
        }
    },
    Gated: conversion::is_due(&plane.keyspace).then_some(now) => conversion::advance(&mut plane.keyspace, &plane.outbox.sizes),
    Gated: plane.dataset.defrag.due() => plane.dataset.defrag.advance(&mut plane.keyspace, &mut plane.telemetry.timing, plane.outbox.now),
    Always: plane.persistence.snapshots.due(&plane.replication.primary, &plane.env.settings.saving) => scheduler::advance_snapshot(plane),
    Always: plane.persistence.snapshots.transfer.due(&plane.replication.primary, now) => {
        plane.persistence.snapshots.transfer.advance(&mut plane.replication.primary, &mut plane.outbox);
    },
    ForLoads: load_due(plane) => if is_due(load_due(plane), now) { advance_load(plane) },
    Gated: resync_due(plane.replication.upstream.as_deref(), &plane.env.settings) => {
        if is_due(resync_due(plane.replication.upstream.as_deref(), &plane.env.settings), now) {
            resync::advance(plane);
            serve_link(plane);
        }
    },
    Always: plane.persistence.shutdown.due() => poll_shutdown(plane),
    Gated: plane.replication.handover.due() => if plane.replication.handover.is_waiting() {
        plane.replication.handover.advance(synced_replicas(&plane.replication.primary, &plane.clients), &mut plane.outbox);
        follow_up(plane);
    },
    Always: plane.executor.turns.due(now) => turns::resume_all(plane),
    Always: plane.clients.room.due(now) => back_pressure::poll(plane),
    // The next four timers have empty actions, because they only need to wake the data plane. Every
    // call into the data plane ends by advancing synchronous replication, flushing the AOF,
    // resuming the writes that waited for replicas, and relaying output (`pending_work.rs`).
    Always: plane.relays.is_due.then_some(now) => {},
    Always: plane.replication.sync.as_ref().and_then(|sync| sync.due(&plane.pause)) => {},
    Always: plane.persistence.aof.deadline() => {},
    Always: plane.replication.flow.due(&plane.replication.primary, plane.outbox.now) => {},
    Always: Some(plane.schedule.next_cron) => if plane.schedule.next_cron <= now {
        if plane.clients.management.is_some() {
            health::record_tick(plane, now.since(plane.schedule.next_cron));
        }
        plane.schedule.next_cron = now + plane.env.settings.cron_period;
        if !plane.schedule.cron_paused {
            let began = plane.telemetry.timing.read();
            cron(plane);
            plane.telemetry.timing.end_cron(began);
        }
    },
}

fn is_due(deadline: Option<Instant>, now: Instant) -> bool {
    deadline.is_some_and(|deadline| deadline <= now)
}

/// Returns the time at which this replica loads the next part of a full resync's snapshot.
fn resync_due(upstream: Option<&PrimaryLink>, settings: &Settings) -> Option<Instant> {
    upstream?.incoming.as_ref()?.due(&settings.saving)
}

/// Pauses or resumes writes depending on how much snapshot data is buffered, and gives up on a
/// disk or replica that has stopped accepting that data.
fn check_cow_buffer(plane: &mut DataPlane) {
    scheduler::throttle_for_snapshot(plane);
    if CowLimiter::of(plane).poll_pause() {
        plane.pause.by_snapshot(false);
        update_slow_path(plane);
        pause_changed(plane);
    }
}

/// Records the limits that act for as long as a state lasts.
fn note_limits(plane: &mut DataPlane) {
    // The limit applies to the node and its proxy separately.
    let clients = plane.clients.len().max(plane.telemetry.proxy_clients);
    let is_full = clients >= plane.env.settings.clients_max;
    let failure = plane
        .replication
        .upstream
        .as_ref()
        .and_then(|it| it.failure.as_ref());
    let disk_wait = plane.outbox.disk_watch.oldest(plane.outbox.now.instant);
    let is_hung_replica = plane.is_replica() && disk_wait > plane.env.config.cluster_node_timeout();
    let cannot_resync = failure.is_some_and(|it| it.contains(UNWRITABLE_SNAPSHOT));
    for (limit, acts) in [
        (
            Limit::OutOfMemory,
            plane.dataset.evictor.has_nothing_to_evict(),
        ),
        (Limit::AofBacklog, plane.pause.for_disk()),
        (Limit::SnapshotBuffer, plane.pause.for_snapshot()),
        (
            Limit::Disk,
            cannot_resync || is_hung_replica || StateChecks::of(plane).disk_error().is_some(),
        ),
        (Limit::Maxclients, is_full),
    ] {
        if acts {
            plane.telemetry.limits.note(limit, plane.outbox.now.instant);
        }
    }
}

fn cron(plane: &mut DataPlane) {
    let now = plane.outbox.now;
    if let Some(request) = plane.persistence.shutdown.take_wanted() {
        begin_shutdown(plane, request);
    }
    plane.telemetry.cron(&plane.env, now.instant);
    let ticks_per_second = 1_000_000 / plane.env.settings.cron_period.as_micros().max(1);
    let ticks_per_second = usize::try_from(ticks_per_second).unwrap_or(10).max(1);
    let timeout = plane.env.settings.timeout;
    plane
        .clients
        .check_timeouts_and_limits(ticks_per_second, timeout, &mut plane.outbox);
    // A subscriber sends no command at which the port could notice its revocation.
    if let Some(sentinel) = &mut plane.sentinel {
        sentinel.inherit_login(
            &plane.registry.access,
            &mut plane.clients,
            &mut plane.outbox,
        );
    }
    plane.dataset.expiry.request_slow_cycle();
    if !plane.gate.is_closed() {
        run_slow_expiry(plane);
    }
    plane
        .keyspace
        .compact(COMPACTION_BYTES_PER_SECOND / ticks_per_second);
    budget::limit_bus_and_tracking(plane);
    let tracking = &mut plane.registry.tracking;
    tracking.clean_up_disconnected(&mut plane.keyspace);
    LargePayloads::discard_unused_results(&mut plane.keyspace);
    let usage = memory_usage(plane);
    plane.dataset.memory.update_peak(&usage);
    if plane.dataset.budget.size() > 0 {
        budget::check_budget(plane, false);
        share_budget(plane);
    }
    lag::advance(plane);
    one_server::poll(plane);
    note_limits(plane);
    let migrations = &mut plane.resharding.key_migrations;
    migrations.close_idle_links(&mut plane.outbox);
    let (is_loading, aof_context) = (plane.is_loading(), plane.aof_context());
    let is_importing = !plane.resharding.slot_migrations.importing().is_empty();
    let importing = is_importing.then(|| plane.keyspace.memory_used() as u64);
    let (persistence, outbox) = (&mut plane.persistence, &mut plane.outbox);
    persistence
        .aof
        .cron(is_loading, importing, aof_context, outbox);
    persistence.snapshots.poll_held(&plane.keyspace, outbox);
    poll_lost_data(plane);
    advance_comparison(plane);
    if let Some(sync) = &mut plane.replication.sync {
        sync.discard_overdue(&mut plane.clients, &mut plane.outbox);
    }
    poll_set_aside(plane);
    scheduler::begin_due_snapshots(plane);
    if plane.env.settings.cluster_enabled {
        SlotReplicator::of(plane).poll();
        (plane.replication).report_refusal(&plane.env.settings, &mut plane.outbox);
        StatusReporter::of(plane).report_if_changed();
        guard::age_writes(plane);
        plane.outbox.send_to_control(ToControl::Heartbeat);
    }
}

/// Advances the recovery of a primary that has restarted with missing or older data.
fn poll_lost_data(plane: &mut DataPlane) {
    let (lost_data, outbox) = (&mut plane.persistence.lost_data, &mut plane.outbox);
    let (settings, primary) = (&plane.env.settings, &mut plane.replication.primary);
    let facts = (plane.clients.management.as_ref()).and_then(|managed| managed.facts.as_ref());
    // A forgotten node never regains a majority, and its operator needs access to its keys.
    let lacks_majority = facts
        .filter(|facts| !facts.is_forgotten)
        .is_some_and(|facts| facts.record.is_some() && !facts.has_majority());
    lost_data.poll(&plane.env.view, settings, lacks_majority, primary, outbox);
    if let Some(request) = lost_data.poll_request(settings, outbox.now.instant) {
        let stream = &mut plane.replication.stream;
        send_failover_command(
            request.id,
            ManualKind::Force,
            &request.name,
            stream,
            primary,
            outbox,
        );
    }
}
