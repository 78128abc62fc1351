//! What happens because time passes.
//!
//! Precise deadlines (a `WAIT` that ends, a pause, the timers of replication) are kept where they belong and
//! fire when due. Everything else happens in turns, `hz` per second: idle clients, active expiry, rates,
//! news for the control plane. A turn does a bounded amount of each.

use core::time::Duration;

use shoal_slots::Instant;

use super::DataPlane;
use super::clients::blocked::Blocked;
use super::dataset::large_payloads::LargePayloads;
use super::outbox::Followup;
use super::persistence::aof::LogLoader;
use super::persistence::snapshots::Purpose;
use super::replication::handover::Target;
use crate::messages::ToControl;

/// How much of the tables may be moved in a second, in bytes: about a thousandth of a processor's time.
const MOVED_PER_SECOND: usize = 2 << 20;

/// Makes one list of two: when each timer is due, and what is done then. So none can be in one and not in the other, and
/// `poll_timeout`, which is asked after every call, pays for no table.
macro_rules! timers {
    (|$plane:ident| $($due:expr => $fire:expr,)*) => {
        impl DataPlane {
            /// When the next timer is due.
            pub(super) fn next_timer(&self) -> Option<Instant> {
                let $plane = self;
                [$($due),*].into_iter().flatten().min()
            }

            /// Fires the timers, in the order of the list. Each does nothing if it is not due.
            #[allow(clippy::no_effect, reason = "some timers only end a wait")]
            pub(super) fn fire_timers(&mut self) {
                let $plane = self;
                $($fire;)*
            }
        }
    };
}

timers! { |plane|
    plane.pause.deadline() => plane.end_pauses(),
    plane.clients.waiting().next_deadline() => plane.time_out_blocked(),
    plane.migrations.due() => plane.migrations_timeout(),
    // Before replication, which applies the primary's stream when the pause has ended.
    plane.snapshot_backlog_due() => plane.check_snapshot_backlog(),
    plane.replication_due() => plane.replication_timers(),
    plane.scripts.due() => plane.advance_script(),
    plane.large_payloads.due() => plane.advance_payload(),
    plane.expiry_due() => plane.expire_if_due(),
    plane.eviction_due() => plane.evict_if_due(),
    plane.snapshots.due(&plane.primary, &plane.settings.saving) => plane.advance_snapshot(),
    plane.transfer.due(&plane.primary, plane.outbox.now.instant) => plane.transfer.advance(&mut plane.primary, &mut plane.outbox),
    plane.load_due() => plane.advance_load(),
    plane.incoming_due() => plane.advance_incoming(),
    plane.shutdown.due() => plane.look_at_shutdown(),
    plane.handover.due() => plane.look_at_handover(),
    // The end of every call looks at these two.
    plane.aof.deadline() => {},
    plane.slow_replicas_due() => {},
    Some(plane.next_cron) => plane.cron_if_due(),
}

impl DataPlane {
    /// Pauses end by themselves.
    fn end_pauses(&mut self) {
        if self.pause.expire(self.outbox.now.instant) {
            self.pause_changed();
            // Keys expire again.
            self.update_slow_path();
        }
    }

    fn time_out_blocked(&mut self) {
        while let Some(client) = self.clients.waiting().expired(self.outbox.now.instant) {
            self.end_wait(client, None);
        }
    }

    fn migrations_timeout(&mut self) {
        self.migrations
            .handle_timeout(&self.keyspace, self.outbox.now);
        self.advance_migrations();
    }

    fn advance_payload(&mut self) {
        let now = self.outbox.now.instant;
        if self.large_payloads.advance(&mut self.keyspace, now) {
            self.release_held();
        }
    }

    fn cron_if_due(&mut self) {
        let now = self.outbox.now.instant;
        if now < self.next_cron {
            return;
        }
        self.next_cron = now + self.settings.cron_period;
        if !self.cron_paused {
            let began = self.timing.read();
            self.cron();
            self.timing.end_cron(began);
        }
    }

    fn cron(&mut self) {
        let now = self.outbox.now;
        if let Some(request) = self.shutdown.take_wanted() {
            self.begin_shutdown(request);
        }
        self.stats.sample(now.instant, self.timing.turns());
        self.timing.calm_down(now.instant, &self.settings);
        let totals = self.totals();
        self.hot_keys.pass_time(now.instant, totals);
        let (turns, timeout) = (self.turns_per_second(), self.settings.timeout);
        self.clients.check_some(turns, timeout, &mut self.outbox);
        if !self.scripts.is_suspended() {
            self.expire_in_turn();
        }
        self.keyspace
            .compact(MOVED_PER_SECOND / self.turns_per_second());
        self.limit_tracking_table();
        self.tracking.forget_gone_readers(&mut self.keyspace);
        LargePayloads::end_offers(&mut self.keyspace);
        self.memory.note_peak(&self.books());
        self.migrations.close_idle_links(&mut self.outbox);
        self.log_cron();
        self.snapshots
            .look_after_held(&self.keyspace, &mut self.outbox);
        let patience = self.settings.lost_data_patience;
        let (primary, outbox) = (&mut self.primary, &mut self.outbox);
        self.lost_data.look(&self.view, patience, primary, outbox);
        self.begin_due_snapshots();
        if self.settings.cluster_enabled {
            self.look_at_slot_changes();
            self.report_progress();
            self.outbox.tell_control(ToControl::Heartbeat);
        }
    }

    fn turns_per_second(&self) -> usize {
        let turns = 1_000_000 / self.settings.cron_period.as_micros().max(1);
        usize::try_from(turns).unwrap_or(10).max(1)
    }

    /// The pauses may have changed.
    pub(crate) fn pause_changed(&mut self) {
        self.primary.set_paused(self.pause.for_failover());
        self.advance_migrations();
        self.release_held();
    }

    /// Those who were held back try again, in their order; some may be held back again.
    pub(crate) fn release_held(&mut self) {
        for client in self.pause.take_held() {
            let held = self
                .clients
                .get(client)
                .is_some_and(|session| session.blocked == Some(Blocked::Paused));
            if held {
                self.clients.unblock(client, self.outbox.now.instant);
            }
        }
    }

    /// Does what parts of this plane asked of each other, and looks anew at what that changed for commands.
    pub(crate) fn follow_up(&mut self) {
        while let Some(followup) = self.outbox.next_followup() {
            match followup {
                Followup::Answer { ticket, reply } => self.finish_ticket(ticket, &reply),
                Followup::CloseAfterReply(client) => self.clients.close_after_reply(client),
                Followup::ReleaseHeld => self.release_held(),
                Followup::AdvanceMigrations => self.advance_migrations(),
                Followup::Follow(Target { host, port }) => self.follow(&host, port),
                Followup::BecomePrimary => self.become_primary(),
                Followup::HoldWrites(hold) => {
                    self.pause.by_handover(hold);
                    self.pause_changed();
                }
                Followup::PauseForDisk(slow) => {
                    self.pause.by_disk(slow);
                    if !slow {
                        self.pause_changed();
                    }
                }
                Followup::BeginRewriteSnapshot => self.begin_queued_rewrite(),
                Followup::DropRewriteSnapshot => self.drop_rewrite_snapshot(),
                Followup::LoadLogFile { path, old, part } => {
                    let databases = self.settings.databases;
                    let loader = LogLoader::new(self.accepted_rdb(), databases, old);
                    self.load_log_part(path, loader, part);
                }
                Followup::LoadSavedSnapshot => self.load_saved_snapshot(),
                Followup::OpenLog => {
                    let empty = self.rdb_writer(Purpose::Rewrite).finish();
                    self.aof.open(empty, &mut self.outbox);
                }
                Followup::BeginService { empty } => self.begin_service_with_log(empty),
                Followup::ReloadLog => {
                    self.keyspace.flush(None);
                    self.scripts.functions.forget();
                    self.aof.begin_reload(&mut self.outbox);
                }
                Followup::LogReloaded { loaded } => self.log_reloaded(loaded),
                Followup::ContinueShutdown => self.log_safe_at_end(),
            }
        }
        self.update_slow_path();
    }

    /// How long ago this plane was made.
    pub(crate) fn uptime(&self) -> Duration {
        self.outbox.now.instant.since(self.started.instant)
    }
}
