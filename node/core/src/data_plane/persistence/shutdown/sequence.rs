//! Performs the steps that [`Shutdown`](super::Shutdown) decides on.

use super::{ShutdownOptions, ShutdownStep, send_failover_command};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{DataEvent, LogLevel};
use crate::data_plane::clients::Blocked;
use crate::data_plane::clients::blocking::Unblocker;
use crate::data_plane::persistence::aof::{AofContext, AofShutdown};
use crate::data_plane::persistence::snapshots::{Purpose, Scheduler};
use crate::data_plane::replication::{client_of, replica_address, replica_name};

impl DataPlane {
    /// Starts the shutdown, unless it is in progress.
    pub(crate) fn begin_shutdown(&mut self, mut options: ShutdownOptions) {
        if self.shutdown.has_begun() {
            return;
        }
        let request = &mut options.request;
        if self.is_loading() {
            // Do not save during a load. The partly loaded dataset would overwrite the complete
            // file.
            request.save = Some(false);
        }
        let saves = (request.save).unwrap_or(!self.settings.saving.points.is_empty());
        let may_end_soon = self.scripts.slow_script().is_none();
        if self.stream.is_open() && (saves || may_end_soon) {
            // Postpone the shutdown, because the final files must not contain half of a script or
            // transaction.
            return self.shutdown.want(options);
        }
        request.failover &= self.settings.cluster_enabled && !self.is_replica();
        // Do not pause writes for lagging replicas if `SAFE` is going to cancel the shutdown.
        request.now |= options.safe && !request.force && !request.failover && self.serves_slots();
        let timeout = self.settings.saving.shutdown_timeout;
        let members = self.sync.as_ref().map(|sync| &sync.node.shard().members);
        self.shutdown.electable = members
            .into_iter()
            .flatten()
            .map(|(node, _)| *node)
            .collect();
        let priorities = self.sentinel.as_ref().map(|it| it.replica_priorities());
        self.shutdown.priorities = priorities.unwrap_or_default();
        self.shutdown
            .begin(options, timeout, &self.primary, &mut self.outbox);
        self.pause.by_shutdown();
        self.poll_shutdown();
        if self.shutdown.due().is_some() {
            self.primary.request_acks();
            self.stream.note_growth();
            let text = "Waiting for replicas before shutting down.";
            self.outbox.log(LogLevel::Notice, text);
        }
    }

    /// Returns whether this node is a cluster primary that owns at least one slot.
    fn serves_slots(&self) -> bool {
        !self.is_replica() && !self.view.my_slots().is_empty()
    }

    /// Advances the shutdown after an acknowledgment, a role change or a timeout.
    pub(crate) fn poll_shutdown(&mut self) {
        // Postpone the shutdown's failover in two cases:
        //
        // - A manual failover is already running.
        // - A script or transaction is unfinished. Its writes would follow the failover command,
        //   which must be the last command in the replication stream.
        let may_fail_over = !self.pause.for_failover() && !self.gate.is_closed();
        let (is_replica, outbox) = (self.is_replica(), &mut self.outbox);
        let step = self
            .shutdown
            .poll(&self.primary, is_replica, may_fail_over, outbox);
        self.run_shutdown_step(step);
    }

    /// Performs `step` and the steps that follow from it.
    pub(crate) fn run_shutdown_step(&mut self, step: ShutdownStep) {
        match step {
            ShutdownStep::Wait => {}
            ShutdownStep::OrderFailover(id, replica, kind) => {
                let name = replica_name(&self.primary, &self.clients, client_of(replica));
                send_failover_command(
                    id,
                    kind,
                    &name,
                    &mut self.stream,
                    &mut self.primary,
                    &mut self.outbox,
                );
                self.pause.by_handover(true);
                self.pause_changed();
            }
            ShutdownStep::TakenOver => {
                self.pause.by_handover(false);
                self.pause.end_by_shutdown();
                self.pause_changed();
                self.run_shutdown_step(ShutdownStep::Save);
            }
            ShutdownStep::Save => {
                if self.serves_slots()
                    && let Some(step) = self.shutdown.refuse_if_safe(&mut self.outbox)
                {
                    return self.run_shutdown_step(step);
                }
                let replicas = self.primary.replicas().filter(|_| !self.is_replica());
                let addresses: Vec<_> = replicas
                    .map(|info| replica_address(&self.clients, &info))
                    .collect();
                let outbox = &mut self.outbox;
                let step = self
                    .shutdown
                    .begin_saving(&self.primary, &addresses, outbox);
                self.run_shutdown_step(step);
            }
            ShutdownStep::FinishAof { force } => {
                self.primary.set_paused(true);
                self.record_position(true);
                // Without data, there is no first rewrite to wait for.
                let force = force || self.lineage.is_discarded();
                let context = AofContext::new(&self.snapshots, self.is_replica());
                let end = self.aof.end(force, context, &mut self.outbox);
                self.follow_up();
                let step = match end {
                    AofShutdown::Safe => ShutdownStep::SaveSnapshot,
                    AofShutdown::Waits => ShutdownStep::Wait,
                    AofShutdown::Unfinished => self.shutdown.refuse(&mut self.outbox),
                };
                self.run_shutdown_step(step);
            }
            ShutdownStep::SaveSnapshot if !self.shutdown.has_begun() => {}
            ShutdownStep::SaveSnapshot => {
                self.note_final_data();
                if self.snapshots.background_since().is_some() {
                    let text = "There is a child saving an .rdb. Killing it!";
                    self.outbox.log(LogLevel::Warning, text);
                    Scheduler::of(self).stop_background_save();
                }
                let has_points = !self.settings.saving.points.is_empty();
                if self.shutdown.wants_snapshot(has_points) {
                    let text = "Saving the final RDB snapshot before exiting.";
                    self.outbox.log(LogLevel::Notice, text);
                    Scheduler::of(self).want_snapshot(Purpose::Shutdown);
                } else {
                    let step = self.shutdown.saved(true, &mut self.outbox);
                    self.run_shutdown_step(step);
                }
            }
            ShutdownStep::Exit(request) => {
                if !self
                    .sync
                    .as_mut()
                    .is_some_and(|sync| sync.file.delay_exit(request))
                {
                    self.outbox.push(DataEvent::Shutdown(request));
                }
            }
            ShutdownStep::Resume => {
                self.aof.resume();
                if let Some(sync) = &mut self.sync {
                    sync.file.cancel_shutdown();
                }
                self.pause.end_by_shutdown();
                self.pause.by_handover(false);
                self.pause_changed();
                for client in self.clients.ids() {
                    let session = self.clients.get(client);
                    if session.is_some_and(|session| session.blocked == Some(Blocked::Shutdown)) {
                        let text = "ERR Errors trying to SHUTDOWN. Check logs.";
                        Unblocker::of(self).end_wait(client, Some(text));
                    }
                }
            }
        }
    }
}
