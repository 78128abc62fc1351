//! Advances the migrations, and performs the actions that their state machines request.

use shoal_keyspace::Keyspace;
use shoal_migration::{
    Direction, ExportEvent, Failure, ImportEvent, Message, Outcome, Plan, SourceStatus,
};
use shoal_resp::{ReplyWriter, Version};
use shoal_slots::{ClusterState, Role, SlotSet};

use super::export::ExportJob;
use super::import::{ImportJob, ReplicationWait, replicas_have};
use crate::data_plane::base::{ClientId, DataEvent, Env, Followup, LogLevel, Outbox};
use crate::data_plane::clients::Clients;
use crate::data_plane::clients::pause::Pause;
use crate::data_plane::persistence::Persistence;
use crate::data_plane::replication::Replication;
use crate::data_plane::resharding::Resharding;
use crate::messages::ToControl;
use crate::slot_migration::ranges;

/// The parts of the data plane that slot migrations act on.
pub(crate) struct SlotMigrator<'a> {
    pub(crate) resharding: &'a mut Resharding,
    pub(crate) keyspace: &'a mut Keyspace,
    pub(crate) clients: &'a mut Clients,
    pub(crate) replication: &'a mut Replication,
    pub(crate) persistence: &'a mut Persistence,
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) env: &'a Env,
    pub(crate) pause: &'a Pause,
}

impl SlotMigrator<'_> {
    /// Performs one step of the work that does not wait for input: sending and deleting keys.
    pub(crate) fn step(&mut self) {
        let (now, key_delay) = (self.outbox.now, self.env.settings.saving.key_delay);
        for job in &mut self.resharding.slot_migrations.exports {
            job.send_keys(now, self.keyspace, self.outbox.sizes.export_step, key_delay);
        }
        if self.resharding.slot_migrations.copies.due().is_some() {
            self.delete_copies();
        }
    }

    /// Acts on the inputs since the previous call, and on timeouts. Unless the caller has closed
    /// the gate itself, the gate must be open.
    #[inline(never)]
    pub(crate) fn advance_all(&mut self) {
        if !self.is_primary() || self.persistence.is_loading_files() {
            self.resharding.slot_migrations.copies.stop();
        }
        let mut index = 0;
        while index < self.resharding.slot_migrations.exports.len() {
            let mut job = self.resharding.slot_migrations.exports.remove(index);
            if self.advance_export(&mut job) {
                self.resharding.slot_migrations.exports.insert(index, job);
                index += 1;
            }
        }
        let mut imports = core::mem::take(&mut self.resharding.slot_migrations.imports);
        imports.retain_mut(|job| self.advance_import(job));
        self.resharding.slot_migrations.imports = imports;
        self.clean_up();
        let migrations = &mut self.resharding.slot_migrations;
        migrations.is_freeing_memory &= migrations.is_deleting();
        self.update_pause();
    }

    /// Returns `true` if both planes consider this node a primary.
    pub(super) fn is_primary(&self) -> bool {
        self.replication.upstream.is_none() && self.env.view.my_role() == Role::Primary
    }

    /// Returns `true` if commands may be appended to the replication stream and the AOF now.
    pub(crate) fn may_propagate(&self) -> bool {
        self.is_primary()
            && !self.persistence.is_loading_files()
            && !self.pause.for_handover_or_shutdown()
    }

    /// Advances an export that is not in the list. Returns `false` if it can be dropped.
    fn advance_export(&mut self, job: &mut ExportJob) -> bool {
        let now = self.outbox.now;
        if job.link.is_none() && job.is_running() {
            self.connect(job);
        }
        job.send_changes(self.keyspace);
        let mut status = SourceStatus::default();
        status.all_sent = job.is_all_sent();
        // An earlier primary with a read lease would keep answering for the slots (rule S10).
        let sync = self.replication.sync.as_ref();
        status.may_pause = self.may_propagate()
            && !sync.is_some_and(|sync| sync.awaits_predecessor())
            && !self.resharding.slot_migrations.breakpoints.pause;
        status.failing_over = self.pause.for_handover_or_shutdown();
        status.cluster_ok = self.env.view.state() == ClusterState::Ok;
        let was_copying = job.machine.wants_changes();
        job.machine.advance(now, status);
        if !was_copying && job.machine.wants_changes() {
            let plan = Box::new(job.machine.plan().clone());
            self.outbox.send_to_control(ToControl::ExportAccepted(plan));
            let imported = self.resharding.slot_migrations.journal().empty_start();
            if let Some(time) = self.replication.lineage.empty_start.max(imported) {
                let mut command = Vec::new();
                Message::EmptyStart(time).encode(&mut command);
                job.machine.send_changes(command.into());
            }
        }
        if job.take_target_failover(&self.env.view) {
            let id = job.machine.plan().id;
            self.outbox.send_to_control(ToControl::FenceTarget(id));
        }
        while let Some((link, bytes)) = job.link.zip(job.machine.poll_transmit()) {
            self.outbox.push(DataEvent::LinkWrite { link, bytes });
        }
        while let Some(event) = job.machine.poll_event() {
            match (event, job.link) {
                (ExportEvent::Fence, _) => {
                    let id = job.machine.plan().id;
                    self.outbox.send_to_control(ToControl::FenceTarget(id));
                }
                (ExportEvent::Close, Some(link)) => self.outbox.push(DataEvent::LinkClose { link }),
                _ => {}
            }
        }
        if job.update_locks(&mut self.resharding.key_migrations) {
            self.outbox.then(Followup::ReleaseHeld);
        }
        if let Some(entry) = &mut job.entry {
            entry.update(now, job.machine.state(), job.machine.last_received());
        }
        self.answer_requester(job);
        if let Some(outcome) = job.machine.outcome()
            && let Some(entry) = job.entry.take()
        {
            if *outcome == Outcome::Success {
                self.resharding
                    .slot_migrations
                    .note_success(job.machine.plan().id);
            }
            self.end(job.machine.plan(), Direction::Export, outcome);
            let progress = job.progress(self.keyspace);
            let history = &mut self.resharding.slot_migrations.history;
            history.finish(entry, outcome, progress);
        }
        !job.machine.is_finished()
    }

    /// Journals an export and opens its connection, unless that has to wait.
    fn connect(&mut self, job: &mut ExportJob) {
        let plan = job.machine.plan();
        // The target refuses the slots until it has closed the connection of an earlier attempt.
        let mut others = self.resharding.slot_migrations.exports.iter();
        let is_retry = others.any(|other| other.machine.plan().slots.intersects(&plan.slots));
        if is_retry || !self.may_propagate() {
            return;
        }
        let (id, slots) = (plan.id, Box::new(plan.slots.clone()));
        self.journal(&Message::ExportBegin { id, slots });
        let (slots, target) = (ranges(&plan.slots), plan.target);
        let text = format!("Slot migration {id} started: slots {slots} to node {target}");
        self.outbox.log(LogLevel::Notice, text);
        let (link, host, port) = (
            self.resharding.key_migrations.next_link_id(),
            job.host.clone(),
            job.port,
        );
        self.outbox
            .push(DataEvent::LinkConnect { link, host, port });
        job.link = Some(link);
    }

    /// Replies to the `CLUSTER MIGRATESLOTS` that started `job`, if the reply is due.
    ///
    /// The client gets an error as soon as one of its targets refuses. It gets `OK` once each
    /// target has either accepted or taken too long to answer.
    fn answer_requester(&mut self, job: &mut ExportJob) {
        let (now, answered) = (self.outbox.now.instant, job.machine.is_established());
        let Some((ticket, _)) = job.requester.take_if(|(_, at)| answered || *at <= now) else {
            return;
        };
        let is_sibling = |job: &ExportJob| job.requester.is_some_and(|(it, _)| it == ticket);
        let mut reply = Vec::new();
        let mut writer = ReplyWriter::new(&mut reply, Version::Resp2);
        match job.machine.outcome() {
            Some(outcome) if *outcome != Outcome::Success => {
                let plan = job.machine.plan();
                let (slots, target) = (ranges(&plan.slots), plan.target);
                let reason = outcome.failure().map(Failure::to_string);
                let reason = reason.as_deref().unwrap_or(outcome.state());
                writer.error(&format!(
                    "ERR Cannot migrate slots {slots} to node {target}: {reason}"
                ));
            }
            _ if self
                .resharding
                .slot_migrations
                .exports
                .iter()
                .any(is_sibling) =>
            {
                return;
            }
            _ => writer.ok(),
        }
        self.outbox.answer(ticket, reply);
    }

    /// Starts the import that `client` has requested with `ESTABLISH`. With `spares_keys`, it fails
    /// instead of making this node evict keys.
    pub(crate) fn begin_import(&mut self, client: ClientId, plan: Plan, spares_keys: bool) {
        let (id, source, slots) = (plan.id, plan.source, Box::new(plan.slots.clone()));
        let text = format!("Slot import {id} from {source} started");
        self.outbox.log(LogLevel::Notice, text);
        self.journal(&Message::Establish { id, source, slots });
        let record_version = self
            .replication
            .sync
            .as_ref()
            .map(|sync| sync.record_version);
        let migrations = &mut self.resharding.slot_migrations;
        let job = migrations.begin_import(self.outbox.now, client, plan, record_version);
        job.spares_keys = spares_keys;
        self.hide_copies();
    }

    /// Advances an import. Returns `false` if it is over.
    fn advance_import(&mut self, job: &mut ImportJob) -> bool {
        let now = self.outbox.now;
        if let Some(session) = self.clients.get(job.client) {
            job.machine.handle_activity(session.last_active);
        }
        job.advance_save(now, &self.persistence.snapshots);
        let may_take_over =
            self.may_propagate() && !self.resharding.slot_migrations.breakpoints.takeover;
        job.machine.advance(now, may_take_over);
        let mut is_open = true;
        loop {
            match job.machine.poll_event() {
                Some(ImportEvent::Send(message)) => {
                    let mut bytes = Vec::new();
                    message.encode(&mut bytes);
                    let write = |out: &mut ReplyWriter<'_>| out.raw(&bytes);
                    self.clients.reply_late(job.client, self.outbox, write);
                }
                Some(ImportEvent::Replicate { complete }) => {
                    job.replication = ReplicationWait::Requested { complete };
                }
                Some(ImportEvent::TakeOver { deadline }) => {
                    let plan = Box::new(job.plan.clone());
                    // An import that began before the mode was turned on has no version, and fails.
                    let sync = self.replication.sync.as_ref();
                    let version = sync.map(|_| job.record_version.unwrap_or(0));
                    self.outbox.send_to_control(match version {
                        Some(record_version) => ToControl::TakeOverSlotsSince {
                            plan,
                            deadline,
                            record_version,
                        },
                        None => ToControl::TakeOverSlots { plan, deadline },
                    });
                }
                Some(ImportEvent::Close) => is_open = false,
                Some(_) => {}
                None if is_open && self.is_replicated(job) => job.machine.handle_replicated(now),
                None => break,
            }
        }
        let (state, last_received) = (job.state(), job.machine.last_received());
        job.entry.update(now, state, last_received);
        match job.machine.outcome() {
            // The new primary decides the outcome of an interrupted import, and reports it here.
            _ if !self.is_primary() => self
                .resharding
                .slot_migrations
                .history
                .follow(job.entry.clone()),
            Some(outcome) if !is_open => {
                if *outcome == Outcome::Success && job.has_unsaved_changes {
                    self.save_imported(&job.plan.slots);
                }
                self.end(&job.plan, Direction::Import, outcome);
                let (entry, progress) = (job.entry.clone(), job.progress(self.keyspace));
                let history = &mut self.resharding.slot_migrations.history;
                history.finish(entry, outcome, progress);
            }
            _ => return true,
        }
        self.clients.close_after_reply(job.client);
        false
    }

    /// Queues a snapshot if this node relies on snapshots, and has imported keys of `slots`. The
    /// files of the source's shard are about to lose those keys.
    pub(crate) fn save_imported(&mut self, slots: &SlotSet) {
        let (persistence, saving) = (&mut *self.persistence, &self.env.settings.saving);
        let has_keys = |slot| self.keyspace.count_keys_in_slot(slot) > 0;
        if persistence.relies_on_snapshots(saving)
            && !persistence.is_loading_files()
            && slots.iter().any(has_keys)
        {
            persistence.snapshots.enqueue_for_import();
        }
    }

    /// Advances an import's wait for the replicas and the AOF. Returns `true` if the wait has just
    /// ended.
    fn is_replicated(&mut self, job: &mut ImportJob) -> bool {
        if let ReplicationWait::Requested { complete } = job.replication
            && self.may_propagate()
        {
            if let Some(time) = job.empty_start.take() {
                self.journal(&Message::EmptyStart(time));
            }
            if complete {
                self.journal(&Message::Complete(job.plan.id));
            }
            let (offset, position) = (
                self.replication.primary.offset(),
                self.persistence.aof.position(),
            );
            job.replication = ReplicationWait::Waiting { offset, position };
            self.persistence.aof.request_sync();
            self.replication.primary.request_acks();
            self.replication.stream.note_growth();
        }
        let ReplicationWait::Waiting { offset, position } = job.replication else {
            return false;
        };
        if self.persistence.aof.awaits_base() {
            return false;
        }
        let is_replicated = match &self.replication.sync {
            Some(sync) => sync.has_committed(offset),
            None => replicas_have(offset, &self.replication.primary, &self.env.view),
        };
        let done = is_replicated && !self.persistence.aof.awaits_sync(position);
        if done {
            job.replication = ReplicationWait::Idle;
        }
        done
    }

    /// Logs the outcome of a migration, and schedules the deletion of its copies.
    fn end(&mut self, plan: &Plan, direction: Direction, outcome: &Outcome) {
        let (id, state) = (plan.id, outcome.state());
        let kind = match direction {
            Direction::Export => "migration",
            Direction::Import => "import",
        };
        let failure = outcome.failure().map(Failure::to_string);
        let (level, reason) = match outcome.failure() {
            // These reasons can quote a key, a user name or an error reply.
            Some(
                reason @ (Failure::Auth(_)
                | Failure::Refused(_)
                | Failure::AbortedByTarget(_)
                | Failure::AbortedBySource(_)
                | Failure::Protocol(_)
                | Failure::Other(_)),
            ) => (
                LogLevel::Warning,
                format!(": {}", self.outbox.redaction.text(reason)),
            ),
            Some(reason) => (LogLevel::Warning, format!(": {reason}")),
            None => (LogLevel::Notice, String::new()),
        };
        let text = format!("Slot {kind} {id} has ended: {state}{reason}");
        self.outbox.log(level, text);
        if self.is_primary() && !self.persistence.is_loading_files() {
            self.resharding
                .slot_migrations
                .copies
                .end(id, failure, &self.env.view);
        }
    }

    /// Updates the set of slots to which writes are delayed.
    fn update_pause(&mut self) {
        let migrations = &mut self.resharding.slot_migrations;
        let exports = migrations.exports.iter().map(|job| &job.machine);
        let exports = exports.filter(|it| it.pauses_writes()).map(|it| it.plan());
        let imports = migrations.imports.iter();
        let imports = imports.filter(|job| job.machine.pauses_writes());
        let mut paused: Option<Box<SlotSet>> = None;
        for plan in exports.chain(imports.map(|job| &job.plan)) {
            paused.get_or_insert_default().union_with(&plan.slots);
        }
        let now = self.outbox.now.instant;
        migrations.inherited.take_if(|(_, until)| *until <= now);
        if let Some((slots, _)) = &migrations.inherited {
            let owned = slots.intersection(&self.env.view.my_slots());
            if !owned.is_empty() {
                paused.get_or_insert_default().union_with(&owned);
            }
        }
        if paused != migrations.paused {
            // An evicted key would return when the target takes over.
            let exempt = paused.as_deref().cloned().unwrap_or_default();
            self.keyspace.exempt_from_eviction(exempt);
            self.resharding
                .key_migrations
                .set_paused_slots(paused.clone());
            migrations.paused = paused;
            self.outbox.then(Followup::ReleaseHeld);
        }
        if migrations.paused.is_none()
            && let Some(until) = migrations.deferred_failover.take()
        {
            self.outbox.then(Followup::PauseForFailover { until });
        }
    }
}
