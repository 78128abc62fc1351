//! Atomic slot migration (`CLUSTER MIGRATESLOTS`).
//!
//! [`shoal_migration`] implements the protocol, and [`shoal_keyspace::SlotExporter`] turns keys
//! into commands. This module connects them to the links, the clients, the replication stream and
//! the control plane. `node/docs/internals/migration.md` has the specification, and
//! `execution/import.rs` executes the commands that a source sends.
//!
//! | File | Job |
//! | --- | --- |
//! | `export.rs` | a migration from this node |
//! | `import.rs` | a migration to this node |
//! | `copies.rs` | tracks which keys are only copies |
//! | `departures.rs` | tracks the slots whose keys leave a replica before its view changes |
//! | `journal.rs` | writes the journal, and deletes the copies |
//! | `driver.rs` | advances the migrations at the end of each call into the data plane |
//! | `request.rs` | validates `MIGRATESLOTS` and `SYNCSLOTS ESTABLISH` |
//! | `status.rs` | `CLUSTER GETSLOTMIGRATIONS` and the fields of `INFO` |

mod copies;
mod departures;
mod driver;
mod export;
mod import;
mod journal;
mod request;
mod status;

use shoal_config::{Config, options};
use shoal_keyspace::Keyspace;
use shoal_migration::{
    Direction, Failure, Journal, Message, MigrationConfig, MigrationId, Owner, Plan, Record,
};
use shoal_resp::RequestError;
use shoal_slots::{ClusterView, Instant, Now, Role, Slot, SlotSet};

use super::key_migration::Credentials;
use crate::data_plane::base::{ClientId, Outbox};
use crate::data_plane::replication::stream::Exports;
use crate::link::{DataLinkId, LinkInput};
use crate::messages::Ticket;
use copies::Copies;
use departures::Departures;
use export::ExportJob;
use import::{ImportJob, Save};
use status::History;

pub(crate) use driver::SlotMigrator;
pub(crate) use import::may_be_in_minority;
pub(crate) use request::{ExportRequest, check_import};

/// The switches of `DEBUG SLOTMIGRATION`, which stop migrations at a stage.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Breakpoints {
    /// Exports stay in the `waiting-to-pause` state.
    pub(crate) pause: bool,
    /// Imports stay in the `failover-granted` state.
    pub(crate) takeover: bool,
}

/// The running migrations, the journal of this shard, and the finished migrations.
///
/// The methods record inputs. [`SlotMigrator::advance_all`] acts on them before the call into the data
/// plane returns.
#[derive(Debug, Default)]
pub(crate) struct SlotMigrations {
    exports: Vec<ExportJob>,
    imports: Vec<ImportJob>,
    copies: Copies,
    /// The exports in the journal whose success this process has seen.
    successful_exports: Vec<MigrationId>,
    pub(crate) departures: Departures,
    recorded: u64,
    history: History,
    config: MigrationConfig,
    /// The slots to which client writes are delayed, if any.
    paused: Option<Box<SlotSet>>,
    /// The slots that the previous primary was exporting, and the time until which writes to them are
    /// delayed.
    inherited: Option<(Box<SlotSet>, Instant)>,
    /// The deadline of a manual failover that waits until no slot is paused.
    deferred_failover: Option<Instant>,
    /// Whether the voters may have completed an interrupted import, or still can.
    pub(crate) may_receive_slots: bool,
    /// Whether an import has failed at `maxmemory`, and its copies may not be deleted yet.
    is_freeing_memory: bool,
    pub(crate) breakpoints: Breakpoints,
}

impl SlotMigrations {
    /// Applies the options. `is_sync` is whether synchronous replication is on.
    pub(crate) fn reconfigure(&mut self, config: &Config, is_sync: bool) {
        self.config.fence_after_abort = is_sync;
        self.config.writer_patience = config.repl_lag_patience();
        let pause_backlog_max = config.read(options::SLOT_MIGRATION_MAX_FAILOVER_REPL_BYTES);
        self.config.pause_backlog_max = u64::try_from(pause_backlog_max).ok();
        self.config.idle_timeout = config.repl_timeout();
        self.config.pause_timeout = 2 * config.cluster_manual_failover_timeout();
        self.config.node_timeout = config.cluster_node_timeout();
        for job in &mut self.exports {
            job.machine.set_config(self.config);
        }
        for job in &mut self.imports {
            job.machine.set_config(self.config);
        }
        self.history.reconfigure(config);
    }

    pub(crate) const fn backlog_max(&self) -> Option<u64> {
        self.config.backlog_max
    }

    /// Sets the bytes of changes that an export may queue before it fails.
    pub(crate) fn set_backlog_max(&mut self, bytes: Option<u64>) {
        self.config.backlog_max = bytes;
        for job in &mut self.exports {
            job.machine.set_config(self.config);
        }
    }

    /// Returns `true` if [`Self::should_pause_writers`] may do so.
    #[inline]
    pub(crate) fn is_lagging(&self) -> bool {
        self.exports.iter().any(ExportJob::is_lagging)
    }

    /// Returns `true` if an export makes progress, but cannot keep up with the writes.
    #[inline]
    pub(crate) fn should_pause_writers(&mut self, now: Now) -> bool {
        let mut is_behind = false;
        // Each export updates its own state, so none may be skipped.
        for job in &mut self.exports {
            is_behind |= job.should_pause_writers(now);
        }
        is_behind
    }

    /// Returns the bytes of all writes that were made during exports.
    pub(crate) const fn recorded(&self) -> u64 {
        self.recorded
    }

    /// Records whether voters decide the owners of slots.
    pub(crate) fn set_voter_mode(&mut self, has_voters: bool) {
        self.config.takeover_is_final = has_voters;
        for job in &mut self.imports {
            job.machine.set_config(self.config);
        }
    }

    /// Returns `true` if [`SlotMigrator::advance_all`] has nothing to do.
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        let is_waiting = self.deferred_failover.is_some() || self.inherited.is_some();
        !self.is_running() && self.copies.is_empty() && !is_waiting
    }

    /// Returns `true` if this node is the source or the target of a migration.
    #[inline]
    pub(crate) fn is_running(&self) -> bool {
        self.has_exports() || !self.imports.is_empty()
    }

    /// Returns `true` if writes must be passed to [`Self::record`].
    #[inline]
    pub(crate) fn has_exports(&self) -> bool {
        !self.exports.is_empty()
    }

    /// Returns `true` while writes to any slot are delayed.
    pub(crate) const fn pauses_writes(&self) -> bool {
        self.paused.is_some()
    }

    /// Returns the slots to which writes are delayed, if any.
    pub(crate) fn paused_slots(&self) -> Option<&SlotSet> {
        self.paused.as_deref()
    }

    /// Returns `true` while the keys of a finished migration are being deleted.
    #[inline]
    pub(crate) const fn is_deleting(&self) -> bool {
        self.copies.is_deleting()
    }

    /// Returns the slots that this node is exporting.
    pub(crate) fn exporting(&self) -> SlotSet {
        let running = self.exports.iter().filter(|job| job.is_running());
        running.fold(SlotSet::new(), |all, job| {
            all.union(&job.machine.plan().slots)
        })
    }

    /// Returns whether this process still has the job of export `id`.
    fn has_export(&self, id: MigrationId) -> bool {
        self.exports.iter().any(|job| job.machine.plan().id == id)
    }

    fn note_success(&mut self, export: MigrationId) {
        let records = self.copies.journal().records();
        (self.successful_exports).retain(|id| records.iter().any(|it| it.id == *id));
        self.successful_exports.push(export);
    }

    /// Returns whether every record of the journal is an export whose success this process has seen.
    pub(crate) fn have_all_succeeded(&self) -> bool {
        let mut records = self.journal().records().iter();
        records.all(|it| self.successful_exports.contains(&it.id))
    }

    /// Returns the slots that this shard is importing, or whose copies remain to be deleted.
    pub(crate) fn importing(&self) -> SlotSet {
        let importing = self.copies.slots(Direction::Import);
        importing.union(&self.copies.deleting())
    }

    /// Returns whether this primary hides the keys of a complete import whose slots it may have won.
    /// The import may be from before a restart.
    pub(crate) fn awaits_takeover(&self, view: &ClusterView) -> bool {
        let is_waiting = |it: &Record| {
            it.direction == Direction::Import
                && it.complete
                && !self.copies.is_ending(it.id)
                && !it.copies(&view.my_slots()).is_empty()
        };
        view.my_role() == Role::Primary && self.journal().records().iter().any(is_waiting)
    }

    /// Returns the bytes that exports have queued for their targets.
    pub(crate) fn memory(&self) -> u64 {
        self.exports.iter().map(ExportJob::memory).sum()
    }

    pub(crate) const fn journal(&self) -> &Journal {
        self.copies.journal()
    }

    /// Returns the journal for the node's RDB file. An import whose keys have all arrived counts as
    /// complete, so that a restart after the takeover keeps them.
    pub(crate) fn journal_to_save(&self) -> Journal {
        let mut journal = self.journal().clone();
        for job in self.imports.iter().filter(|job| job.save != Save::None) {
            journal.apply(&Message::Complete(job.plan.id));
            if let Some(time) = job.empty_start {
                journal.apply(&Message::EmptyStart(time));
            }
        }
        journal
    }

    /// Returns the journal for a set-aside file. It has no exports, whose keys the file must offer.
    pub(crate) fn journal_to_set_aside(&self) -> Journal {
        let mut journal = self.journal().clone();
        let records = self.journal().records().iter();
        for record in records.filter(|it| it.direction == Direction::Export) {
            journal.apply(&Message::ExportEnd(record.id));
        }
        journal
    }

    /// Fails the imports for which no key may be evicted, because the node is over `maxmemory`.
    /// Returns `true` until their copies are deleted, which frees the memory instead.
    #[inline]
    pub(crate) fn free_memory(&mut self) -> bool {
        for job in &mut self.imports {
            if job.spares_keys && job.machine.accepts_data() {
                let reason = "Ran out of memory (OOM) during slot import. With cluster-autopilot \
                              yes, the target evicts no keys for an import";
                job.machine.fail(reason.into());
                self.is_freeing_memory = true;
            }
        }
        self.is_freeing_memory
    }

    /// Returns the time at which [`SlotMigrator::advance_all`] must run next. `key_delay` is the value
    /// of `rdb-key-save-delay`.
    #[inline]
    pub(crate) fn due(&self, key_delay: i64) -> Option<Instant> {
        if self.is_idle() {
            return None;
        }
        let exports = self.exports.iter().filter_map(|job| job.due(key_delay));
        let imports = self.imports.iter().map(|job| job.machine.poll_timeout());
        let all = exports.chain(imports.flatten());
        let inherited = self.inherited.as_ref().map(|(_, until)| *until);
        all.chain(self.copies.due()).chain(inherited).min()
    }

    /// Starts an export for the `CLUSTER MIGRATESLOTS` command with the ticket `requester`.
    pub(crate) fn begin_export(
        &mut self,
        now: Now,
        request: ExportRequest,
        credentials: Option<Credentials>,
        requester: Ticket,
    ) {
        let entry = self
            .history
            .new_entry(now, Direction::Export, &request.plan);
        let job = ExportJob::new(now, request, self.config, credentials, requester, entry);
        self.exports.push(job);
    }

    /// Starts the import that `client` has requested with `ESTABLISH`.
    fn begin_import(
        &mut self,
        now: Now,
        client: ClientId,
        plan: Plan,
        record_version: Option<u64>,
    ) -> &mut ImportJob {
        let entry = self.history.new_entry(now, Direction::Import, &plan);
        let job = ImportJob::new(now, client, plan, self.config, entry, record_version);
        let index = self.imports.len();
        self.imports.push(job);
        &mut self.imports[index]
    }

    /// Handles an event of an export's connection. Returns `false` if no export uses `link`.
    pub(crate) fn handle_link(
        &mut self,
        link: DataLinkId,
        input: LinkInput<'_>,
        outbox: &mut Outbox,
    ) -> bool {
        let job = self.exports.iter_mut().find(|job| job.link == Some(link));
        job.map(|job| job.handle_link(link, input, outbox))
            .is_some()
    }

    /// Handles the end of a client connection, which may be that of an import.
    pub(crate) fn handle_closed(&mut self, client: ClientId) {
        if let Some(job) = self.import_of(client) {
            job.machine.handle_closed();
        }
    }

    /// Fails the import on the connection of `client`, whose input cannot be parsed. Returns `false`
    /// if that connection carries no import that still accepts data.
    #[cold]
    pub(crate) fn handle_protocol_error(&mut self, client: ClientId, error: RequestError) -> bool {
        let job = self.import_of(client);
        let Some(job) = job.filter(|job| job.machine.accepts_data()) else {
            return false;
        };
        job.machine.fail(match error {
            RequestError::InvalidBulkLength => {
                "A key or an element of a value is too long for the \
                 target. Raise proto-max-bulk-len on the target"
                    .into()
            }
            _ => Failure::Other(error.to_string()),
        });
        true
    }

    /// Handles a new cluster view.
    pub(crate) fn handle_view(&mut self, now: Now, view: &ClusterView) {
        for job in &mut self.exports {
            let owner = job.machine.plan().owner(view);
            if owner != Owner::Source && job.is_running() && !job.may_have_handed_over(view) {
                self.copies.abandon_export(job.machine.plan().id);
            }
            job.machine.handle_owner(now, owner);
        }
        for job in &mut self.imports {
            job.handle_view(view);
        }
        if view.my_role() == Role::Replica {
            self.deferred_failover = None;
        }
        self.copies.handle_view();
        self.departures.handle_view(view);
    }

    /// Handles the control plane's answer to a takeover. `failure` is `None` if it succeeded.
    pub(crate) fn handle_takeover(&mut self, now: Now, name: &str, failure: Option<String>) {
        let id = MigrationId::parse(name.as_bytes());
        if let Some(job) = self.imports.iter_mut().find(|job| Some(job.plan.id) == id) {
            let result = failure.map(Failure::Other).map_or(Ok(()), Err);
            job.machine.handle_takeover(now, result);
        }
    }

    /// Handles the control plane's confirmation that it has fenced the target of export `id`.
    pub(crate) fn handle_fenced(&mut self, now: Now, id: MigrationId) {
        let mut exports = self.exports.iter_mut();
        if let Some(job) = exports.find(|job| job.machine.plan().id == id) {
            job.machine.handle_fenced(now);
        }
    }

    /// Delays the write pause of a manual failover that expires at `until`, if writes to any slot
    /// are paused. Returns `true` if so. The promoted replica would not continue that pause.
    pub(crate) const fn defer_failover(&mut self, until: Instant) -> bool {
        if self.pauses_writes() {
            self.deferred_failover = Some(until);
        }
        self.pauses_writes()
    }

    pub(crate) const fn cancel_deferred_failover(&mut self) {
        self.deferred_failover = None;
    }

    pub(crate) fn cancel_exports(&mut self, now: Now) {
        for job in &mut self.exports {
            job.machine.cancel(now);
        }
    }

    /// Fails all exports and imports, because keys have changed without being propagated.
    pub(crate) fn fail_all(&mut self, now: Now, reason: &str) {
        for job in &mut self.exports {
            job.machine.fail(now, reason.into());
        }
        for job in &mut self.imports {
            job.machine.fail(reason.into());
        }
    }

    /// Fails all migrations before `DEBUG RELOAD` or `DEBUG LOADAOF` replaces the dataset.
    pub(crate) fn fail_for_reload(&mut self, now: Now) {
        let reason = "Data was reloaded";
        self.fail_all(now, reason);
        self.set_interruption(reason);
    }

    /// Fails the import of `slot`, if there is one.
    pub(crate) fn fail_import(&mut self, slot: Slot, reason: &str) {
        let mut imports = self.imports.iter_mut();
        if let Some(job) = imports.find(|job| job.plan.slots.contains(slot)) {
            job.machine.fail(reason.into());
        }
    }

    /// Applies a journal message from the primary, the AOF or an RDB file. Returns the import that
    /// the message ends with success.
    pub(crate) fn replay(&mut self, now: Now, message: &Message) -> Option<Record> {
        let ended = self.copies.apply(message);
        let is_success = matches!(message, Message::Finish { failure: None, .. });
        let imported = ended.clone().filter(|_| is_success);
        if let Some(import) = &imported {
            self.departures.remove(&import.slots);
        }
        self.history.replay(now, message, ended);
        imported
    }

    /// Applies the journal that an RDB file contains.
    pub(crate) fn restore(&mut self, now: Now, journal: &Journal) {
        // A reload can bring back the copies of a migration whose copies were just deleted.
        self.copies.stop();
        for message in journal.messages() {
            self.replay(now, &message);
        }
    }

    /// Empties the journal, because a full resync replaces the dataset.
    pub(crate) fn clear_journal(&mut self, now: Now) {
        let reason = "Full resynchronization occurred";
        for record in self.journal().records().to_vec() {
            self.replay(now, &copies::end_of(&record, Some(reason.into())));
        }
        self.clear_empty_start();
    }

    /// Records the imported empty start that an AOF of commands contains.
    pub(crate) fn restore_empty_start(&mut self, now: Now, time: shoal_slots::UnixMillis) {
        self.replay(now, &Message::EmptyStart(time));
    }

    /// Forgets the empty start that has come with imported slots.
    pub(crate) const fn clear_empty_start(&mut self) {
        self.copies.clear_empty_start();
    }

    /// Sets the reason with which a primary fails the imports that it finds in the journal.
    const fn set_interruption(&mut self, reason: &'static str) {
        self.copies.interruption = Some(reason);
    }

    pub(crate) fn import_of(&mut self, client: ClientId) -> Option<&mut ImportJob> {
        self.imports.iter_mut().find(|job| job.client == client)
    }
}

impl Exports for SlotMigrations {
    #[cold]
    fn record(&mut self, now: Now, keyspace: &Keyspace, db: usize, command: &[u8]) {
        self.recorded += command.len() as u64;
        for job in &mut self.exports {
            job.record(now, keyspace, db, command, self.config.backlog_max);
        }
    }
}
