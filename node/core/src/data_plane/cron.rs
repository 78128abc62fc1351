//! Timers and the periodic cron tick.
//!
//! Exact deadlines (`WAIT` timeouts, pauses, replication timers) are stored in their components and
//! fire when due. Other periodic work runs `hz` times per second, in bounded amounts: idle client
//! checks, active expiry, rate sampling and reports to the control plane.

use shoal_slots::Instant;

use super::DataPlane;
use super::base::Settings;
use super::clients::Notifier;
use super::clients::blocking::{Unblocker, next_ready_key};
use super::dataset::expire::ExpireCycle;
use super::dataset::import_lease::ImportLease;
use super::dataset::large_payloads::LargePayloads;
use super::dataset::{MemoryUsers, import_lease};
use super::gate::Gate;
use super::persistence::aof::AofContext;
use super::persistence::loading::FullResync;
use super::persistence::snapshots::{CowGauge, Scheduler};
use super::replication::StatusReporter;
use super::replication::handover::synced_replicas;
use super::replication::primary_link::PrimaryLink;
use super::replication::slot_changes::SlotReplicator;
use super::replication::slot_migration::SlotMigrator;
use super::stats::hot_keys::Totals;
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
        impl DataPlane {
            /// Returns the earliest deadline of all timers.
            pub(super) fn next_timer(&self) -> Option<Instant> {
                let ($plane, $now) = (self, self.outbox.now.instant);
                [$($due.filter(|_| Runs::$runs.at(&$plane.gate))),*].into_iter().flatten().min()
            }

            /// Runs the actions of all timers in order. Each action checks its own deadline, and
            /// does nothing if it is not due.
            #[allow(clippy::no_effect, reason = "some timers only end a wait")]
            pub(super) fn fire_timers(&mut self) {
                let $plane = self;
                $(if Runs::$runs.at(&$plane.gate) {
                    #[allow(unused_variables, reason = "most actions read the time themselves")]
                    let $now = $plane.outbox.now.instant;
                    $fire;
                })*
            }
        }
    };
}

timers! { |plane, now|
    Always: plane.pause.deadline() => if plane.pause.expire(now) { plane.pause_changed() },
    Always: plane.clients.waiting().next_deadline() => while let Some(client) = plane.clients.waiting().expired(now) {
        Unblocker::of(plane).end_wait(client, None);
    },
    Gated: next_ready_key(&plane.keyspace, plane.outbox.now) => {
        plane.keyspace.mark_due_keys_ready(plane.outbox.now.unix());
    },
    Gated: plane.migrations.due() => {
        plane.migrations.handle_timeout(plane.outbox.now);
        plane.advance_migrations();
    },
    Gated: plane.slot_migrations.due(plane.settings.saving.key_delay) => SlotMigrator::of(plane).step(),
    // This timer ends the write pause that a snapshot causes when it has too much unwritten data.
    // It precedes the replication timers, so that they can resume applying the primary's stream at
    // once.
    Always: CowGauge::of(plane).due(now) => plane.check_cow_buffer(),
    ForLoads: (CowGauge::of(plane).is_aborted_and_idle() && !plane.is_loading())
        .then_some(now) => Scheduler::of(plane).end_aborted_snapshot(),
    Always: plane.primary.poll_timeout() => {
        plane.primary.handle_timeout(plane.outbox.now);
        plane.stream.note_growth();
    },
    Gated: plane.upstream.as_ref().filter(|_| !plane.loading.is_starting()).and_then(|it| it.poll_timeout()) => {
        if let Some(upstream) = plane.upstream.as_mut().filter(|_| !plane.loading.is_starting()) {
            upstream.link.handle_timeout(plane.outbox.now);
            plane.serve_link();
        }
    },
    Always: plane.scripts.due() => plane.advance_script(),
    Gated: plane.large_payloads.due() => if plane.large_payloads.advance(&mut plane.keyspace, now) {
        plane.pause.release(&mut plane.clients, &plane.outbox);
    },
    Gated: plane.import_lease.as_ref().map(ImportLease::deadline) => import_lease::expire(plane, now),
    Gated: plane.expiry.due() => {
        if is_due(plane.expiry.due(), now) {
            plane.expire_keys(ExpireCycle::Fast);
        }
    },
    Gated: plane.evictor.due() => {
        if is_due(plane.evictor.due(), now) {
            plane.evictor.cancel_step();
            plane.evict_keys();
        }
    },
    Gated: plane.defrag.due() => plane.defrag.advance(&mut plane.keyspace, &mut plane.timing, plane.outbox.now),
    Always: plane.snapshots.due(&plane.primary, &plane.settings.saving) => Scheduler::of(plane).advance_snapshot(),
    Always: plane.snapshots.transfer.due(&plane.primary, now) => {
        plane.snapshots.transfer.advance(&mut plane.primary, &mut plane.outbox);
    },
    ForLoads: plane.loading.due(&plane.settings.saving) => plane.advance_load(),
    Gated: resync_due(plane.upstream.as_deref(), &plane.settings) => {
        if is_due(resync_due(plane.upstream.as_deref(), &plane.settings), now) {
            FullResync::of(plane).advance();
            plane.serve_link();
        }
    },
    Always: plane.shutdown.due() => plane.poll_shutdown(),
    Gated: plane.handover.due() => if plane.handover.is_waiting() {
        plane.handover.advance(synced_replicas(&plane.primary, &plane.clients), &mut plane.outbox);
        plane.follow_up();
    },
    // The next three timers have empty actions, because they only need to wake the data plane. Every
    // call into the data plane ends by advancing synchronous replication, flushing the AOF and
    // resuming the writes that waited for replicas (`pending_work.rs`).
    Always: plane.sync.as_ref().and_then(|sync| sync.due(&plane.pause)) => {},
    Always: plane.aof.deadline() => {},
    Always: (plane.pause.for_replicas() && plane.primary.can_resume_writers(plane.outbox.now)).then_some(now) => {},
    Always: Some(plane.next_cron) => if plane.next_cron <= now {
        plane.next_cron = now + plane.settings.cron_period;
        if !plane.cron_paused {
            let began = plane.timing.read();
            plane.cron();
            plane.timing.end_cron(began);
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

impl DataPlane {
    /// Runs the slow expiry cycle, if a cron tick has requested one since the last.
    pub(super) fn run_slow_expiry(&mut self) {
        if self.expiry.take_slow_cycle() {
            self.expire_keys(ExpireCycle::Slow);
        }
    }

    fn cron(&mut self) {
        let now = self.outbox.now;
        if let Some(request) = self.shutdown.take_wanted() {
            self.begin_shutdown(request);
        }
        self.stats.sample(now.instant, self.timing.iterations());
        self.timing.resume_grouping(now.instant, &self.settings);
        let totals = Totals::of(&self.timing, &self.stats, &self.process);
        self.hot_keys.expire(now.instant, totals);
        let ticks_per_second = 1_000_000 / self.settings.cron_period.as_micros().max(1);
        let ticks_per_second = usize::try_from(ticks_per_second).unwrap_or(10).max(1);
        let timeout = self.settings.timeout;
        self.clients
            .check_timeouts_and_limits(ticks_per_second, timeout, &mut self.outbox);
        self.expiry.request_slow_cycle();
        if !self.gate.is_closed() {
            self.run_slow_expiry();
        }
        self.keyspace
            .compact(COMPACTION_BYTES_PER_SECOND / ticks_per_second);
        Notifier::of(self).limit_tracking_table();
        self.tracking.clean_up_disconnected(&mut self.keyspace);
        LargePayloads::discard_unused_results(&mut self.keyspace);
        let usage = MemoryUsers::of(self).usage();
        self.memory.update_peak(&usage);
        self.migrations.close_idle_links(&mut self.outbox);
        let aof_context = AofContext::new(&self.snapshots, self.is_replica());
        self.aof
            .cron(self.is_loading(), aof_context, &mut self.outbox);
        self.snapshots.poll_held(&self.keyspace, &mut self.outbox);
        let timeout = self.settings.lost_data_timeout;
        let (primary, outbox) = (&mut self.primary, &mut self.outbox);
        self.lost_data.poll(&self.view, timeout, primary, outbox);
        if let Some(sync) = &mut self.sync {
            sync.discard_overdue(&mut self.clients, &mut self.outbox);
        }
        Scheduler::of(self).begin_due_snapshots();
        if self.settings.cluster_enabled {
            SlotReplicator::of(self).poll();
            let is_busy =
                self.gate.is_closed() || self.pause.for_client() || self.pause.for_full_buffer();
            if is_busy && self.sync.is_some() && self.is_replica() {
                self.outbox.send_to_control(ToControl::ReplicaBusy);
            }
            StatusReporter::of(self).report_if_changed();
            self.outbox.send_to_control(ToControl::Heartbeat);
        }
    }
}
