//! Handles the requests that components queue for each other in the [`Outbox`](super::Outbox).

use super::DataPlane;
use super::base::{Followup, Target, rdb_path};
use super::clients::Blocked;
use super::gate::Input;
use super::persistence::aof::AofLoader;
use super::persistence::loading::{Accepted, Content, Duplicates, LoadFor, RdbLoader};
use super::persistence::shutdown::ShutdownStep;
use super::persistence::snapshots::{Purpose, Scheduler};
use super::replication::sync::LoadedData;
use crate::messages::ToData;

impl DataPlane {
    /// Handles the start or end of a client pause: updates the replication state, and retries the
    /// migrations and commands that were waiting.
    pub(crate) fn pause_changed(&mut self) {
        // A `PING` during the final save would put the replicas ahead of the files.
        let is_frozen = self.pause.for_failover() || self.shutdown.is_saving();
        self.primary.set_paused(is_frozen);
        self.advance_migrations();
        self.pause.release(&mut self.clients, &self.outbox);
    }

    /// Handles the queued [`Followup`] requests of the data plane's components, in order. Then
    /// recomputes the `SlowPath` flags, which the requests may have affected.
    pub(crate) fn follow_up(&mut self) {
        while let Some(followup) = self.outbox.next_followup() {
            self.submit(Input::Followup(followup));
        }
        self.update_slow_path();
    }

    pub(crate) fn apply_followup(&mut self, followup: Followup) {
        match followup {
            Followup::Answer { ticket, reply } => {
                self.slot_changes.note_answered(ticket);
                self.gate.note_answered(ticket);
                if self.scripts.awaits(ticket).is_some() {
                    return self.resume_script(Some(&reply));
                }
                if let Some(client) = self.clients.waiting().client_for(ticket) {
                    let blocked = self.clients.unblock(client, self.outbox.now.instant);
                    let start = self.clients.get(client).map_or(0, |it| it.output.len());
                    self.clients
                        .reply_late(client, &mut self.outbox, |writer| writer.raw(&reply));
                    // `MIGRATE` has deleted keys, unlike the other commands that wait here.
                    if !matches!(blocked, Some(Blocked::Migrate(_))) {
                        self.clients.exempt_output(client, start);
                    }
                }
                if self.gate.awaits(ticket) {
                    self.continue_operation();
                }
            }
            Followup::CloseAfterReply(client) => self.clients.close_after_reply(client),
            Followup::ReleaseHeld => self.pause.release(&mut self.clients, &self.outbox),
            Followup::PauseForFailover { until } => {
                self.apply_control(ToData::PauseWrites { until });
            }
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
            Followup::BeginRewriteSnapshot => Scheduler::of(self).begin_queued_rewrite(),
            Followup::DropRewriteSnapshot => Scheduler::of(self).drop_rewrite_snapshot(),
            Followup::LoadAofFile { path, old, part } => {
                let accepted = Accepted::new(&self.keyspace, &self.settings, &self.config);
                let loader =
                    AofLoader::new(accepted, self.settings.databases, old, self.aof.loaded);
                let content = Content::Aof(Box::new(loader));
                self.loading
                    .open(path, LoadFor::Aof, content, part, &mut self.outbox);
            }
            Followup::LoadSavedSnapshot => {
                let accepted = Accepted::new(&self.keyspace, &self.settings, &self.config);
                let loader = RdbLoader::new(accepted, Duplicates::Refused);
                let path = rdb_path(&self.config);
                self.loading
                    .open_rdb(path, LoadFor::Start, loader, &mut self.outbox);
            }
            Followup::ReloadSnapshot(ticket, options) => {
                self.reload_snapshot(ticket, options);
                Scheduler::of(self).begin_next_job();
            }
            Followup::FinalSnapshotEnded { done } => {
                let step = self.shutdown.saved(done, &mut self.outbox);
                self.run_shutdown_step(step);
                Scheduler::of(self).begin_next_job();
            }
            Followup::OpenAof => {
                // Opening creates missing files, which must not pass for the complete data.
                let loaded = self.aof.loaded_size().map(LoadedData::Aof);
                self.restore_incarnation(loaded);
                let empty = Scheduler::of(self).rdb_writer(Purpose::Rewrite).finish();
                self.aof.open(empty, &mut self.outbox);
            }
            Followup::BeginService { empty } => {
                if empty {
                    self.note_empty_start();
                }
                self.begin_service(None);
                self.aof.remove_history(&mut self.outbox);
            }
            Followup::ReloadAof => {
                self.keyspace.flush(None);
                self.scripts.functions.forget();
                self.aof.begin_reload(&mut self.outbox);
            }
            Followup::AofReloaded { loaded } => {
                if loaded {
                    self.dirty = 0;
                }
                self.check_maxmemory();
            }
            Followup::ContinueShutdown => self.run_shutdown_step(ShutdownStep::SaveSnapshot),
        }
    }
}
