//! How data comes into this node and how it is saved: the order in which the parts that do that act, from the start of the node
//! to its end.

use bytes::Bytes;
use rand_core::Rng;
use shoal_aof::BaseForm;
use shoal_config::DisklessLoad;
use shoal_keyspace::command::CommandSpec;
use shoal_keyspace::{Keyspace, SnapshotWriter};
use shoal_rdb::{Limits, Writer};
use shoal_replication::{History, SnapshotForm};
use shoal_resp::{Args, ReplyWriter, Version};
use shoal_slots::{Instant, NodeId, ReplId, Slot, SlotSet};

use super::aof::{LogAtEnd, LogLoader};
use super::files::{DiskPurpose, DiskResult};
use super::loading::{
    Accepted, Content, CopyPlan, CopyStep, Duplicates, IncomingCopy, LoadCounts, LoadEnd,
    LoadError, LoadFor, LoadedFile, LoadedPart, Piece, RdbLoader, log_loading,
};
use super::shutdown::ShutdownStep;
use super::snapshots::{
    Ended, Header, NewSnapshot, Purpose, ReloadOptions, SnapshotFile, SnapshotStep,
};
use crate::data_plane::clients::blocked::Blocked;
use crate::data_plane::clients::session::Flags;
use crate::data_plane::event::{LogLevel, ShutdownRequest};
use crate::data_plane::execution::MAY_WRITE;
use crate::data_plane::replication::client_of;
use crate::data_plane::{ClientId, DataEvent, DataPlane, settings};
use crate::disk::{DiskOperation, FileKey, Lane};
use crate::messages::{Ticket, ToControl};

impl DataPlane {
    /// Makes a snapshot of this moment, or of the one when what is being made now has ended.
    pub(crate) fn want_snapshot(&mut self, purpose: Purpose) {
        if !self.snapshots.wait_in_line(purpose) {
            self.begin_snapshot(purpose);
        }
    }

    fn begin_snapshot(&mut self, purpose: Purpose) {
        let pid = self.process.pid;
        let paths = match purpose {
            Purpose::Sync(_) => None,
            // The log gives it its name.
            Purpose::Rewrite => Some((self.path_of(&self.rewrite_file()), None)),
            _ => {
                let target = self.path_of(&self.config.dbfilename());
                Some((self.path_of(&format!("temp-{pid}.rdb")), Some(target)))
            }
        };
        let file = paths.map(|(aside, target)| {
            SnapshotFile::create(aside, target, &self.settings.saving, &mut self.outbox)
        });
        let writer = if purpose == Purpose::Rewrite && self.base_form() == BaseForm::Commands {
            let with_time = self.aof.writes_timestamps();
            SnapshotWriter::Commands(self.snapshot_header().commands(with_time))
        } else {
            SnapshotWriter::Rdb(self.rdb_writer(purpose))
        };
        let new = NewSnapshot {
            purpose,
            writer,
            file,
            unsaved: self.dirty,
            pid,
        };
        self.snapshots
            .begin(new, &mut self.keyspace, &mut self.outbox);
        // Small data needs no further call.
        self.advance_snapshot();
    }

    /// A writer of RDB that has everything behind it that stands before the keys.
    pub(crate) fn rdb_writer(&self, purpose: Purpose) -> Writer {
        self.snapshot_header().rdb(purpose, &self.settings.saving)
    }

    fn snapshot_header(&self) -> Header<'_> {
        let (history, stream_db) = match &self.upstream {
            Some(upstream) => (upstream.history(), upstream.stream_db()),
            None => {
                let listening = self.primary.is_listening();
                let history = listening.then(|| self.primary.history());
                (history, self.primary.stream_db().unwrap_or(0))
            }
        };
        Header {
            now: self.outbox.now,
            memory: self.keyspace.memory_used(),
            timed_fields: (self.keyspace.has_timed_fields())
                .then_some(self.keyspace.options().family),
            history,
            stream_db,
            functions: self.scripts.functions.sources().collect(),
        }
    }

    /// Writes a piece of the snapshot that is being made, if it is time and there is room.
    pub(crate) fn advance_snapshot(&mut self) {
        let ended = self.snapshots.advance(
            &mut self.keyspace,
            &mut self.primary,
            &self.settings.saving,
            &mut self.outbox,
        );
        if let Some(ended) = ended {
            self.snapshot_ended(ended);
        }
    }

    /// A snapshot is complete, or will not be: what wanted it goes on, and then the next one begins.
    pub(crate) fn snapshot_ended(&mut self, ended: Ended) {
        let Ended {
            purpose,
            done,
            saved,
        } = ended;
        self.keyspace.abort_snapshot();
        self.dirty = self.dirty.saturating_sub(saved);
        match purpose {
            Purpose::Background | Purpose::Flush => {}
            Purpose::Reload(ticket, options) if done => self.load_again(ticket, options),
            Purpose::Save(ticket) | Purpose::Reload(ticket, _) => {
                let mut reply = Vec::new();
                let mut writer = ReplyWriter::new(&mut reply, Version::Resp2);
                match done {
                    true => writer.ok(),
                    false => writer.error("ERR"),
                }
                self.outbox.answer(ticket, reply);
            }
            Purpose::Shutdown => {
                let step = self.shutdown.saved(done, &mut self.outbox);
                self.go_on_ending(step);
            }
            Purpose::Sync(_) | Purpose::SyncByFile(_) if !done => {
                self.primary.snapshot_failed(self.outbox.now);
            }
            Purpose::Sync(_) => {
                let receivers = self.primary.receivers();
                let text = format!(
                    "Diskless rdb transfer, done reading from pipe, {receivers} replicas still up."
                );
                self.outbox.log(LogLevel::Notice, text);
                self.primary.snapshot_done(self.outbox.now);
            }
            // All receivers may have gone away meanwhile.
            Purpose::SyncByFile(_) if self.primary.snapshot_running() => {
                let path = self.path_of(&self.config.dbfilename());
                self.transfer.begin(path.clone(), &mut self.outbox);
                let text = "Removing the RDB file after full resynchronization, to comply with rdb-del-sync-files";
                self.remove_sync_file(path, Lane::Snapshot, text);
            }
            Purpose::SyncByFile(_) => {}
            Purpose::Rewrite => self.rewrite_snapshot_ended(done),
        }
        self.begin_next_job();
    }

    /// The file of a full synchronisation has served its purpose (`rdb-del-sync-files`), unless a restart loads it.
    pub(crate) fn remove_sync_file(&mut self, path: String, lane: Lane, text: &str) {
        let saving = &self.settings.saving;
        if saving.delete_sync_files && saving.points.is_empty() && !self.config.appendonly() {
            self.outbox.log(LogLevel::Notice, text);
            let remove = DiskOperation::Remove { path };
            self.outbox.ask_disk(lane, remove, DiskPurpose::Cleanup);
        }
    }

    /// What waits for its turn begins: snapshots first, then a rewrite of the log, then a full synchronisation.
    pub(crate) fn begin_next_job(&mut self) {
        if self.scripts.is_suspended() {
            return;
        }
        if let Some(purpose) = self.snapshots.next_in_line() {
            self.begin_snapshot(purpose);
        }
        if !self.snapshots.is_busy() {
            self.begin_queued_rewrite();
        }
        self.begin_sync_if_wanted();
    }

    /// Starts the snapshots that are due, including those postponed while a script was suspended.
    ///
    /// A snapshot must not start between two slices of a script. It would contain the script's
    /// first writes, which the AOF and the replicas receive again when the script ends.
    pub(crate) fn begin_due_snapshots(&mut self) {
        if !self.scripts.is_suspended() && !self.stream.is_open() {
            self.begin_next_job();
            self.save_in_turn();
        }
    }

    /// Replicas may wait for a snapshot: makes one of this moment, unless another is being made.
    pub(crate) fn begin_sync_if_wanted(&mut self) {
        let now = self.outbox.now;
        if self.snapshots.is_busy() || self.is_loading() || self.scripts.is_suspended() {
            return;
        }
        let timed_fields = self.keyspace.has_timed_fields();
        self.primary.set_timed_fields(timed_fields);
        if self.primary.snapshot_wanted(now).is_none() {
            return;
        }
        let Some(sync) = self.primary.full_sync_started(now) else {
            return;
        };
        let (target, purpose) = match sync.request.form {
            SnapshotForm::Counted => ("disk", Purpose::SyncByFile(sync)),
            SnapshotForm::Marked => ("replicas sockets", Purpose::Sync(sync)),
        };
        let text = format!(
            "Starting BGSAVE for SYNC with target: {target} ({} receivers, offset {})",
            sync.receivers, sync.history.offset
        );
        self.outbox.log(LogLevel::Notice, text);
        self.want_snapshot(purpose);
    }

    /// No replica takes the snapshot that is being sent any more.
    pub(crate) fn sync_abandoned(&mut self) {
        self.transfer.stop(&mut self.outbox);
        if self.snapshots.is_for_nobody(&self.settings.saving) {
            let text = "Diskless rdb transfer, last replica dropped, killing fork child.";
            self.outbox.log(LogLevel::Notice, text);
            self.kill_job();
            self.begin_next_job();
            self.follow_up();
        }
    }

    /// Gives up the snapshot that is being made.
    pub(crate) fn kill_job(&mut self) -> Option<Purpose> {
        self.snapshots.stop(&mut self.keyspace, &mut self.outbox)
    }

    /// Gives up what is being saved in the background, if anything is. That is no failure.
    pub(crate) fn stop_background_save(&mut self) {
        if self.snapshots.background_since().is_none() {
            return;
        }
        let purpose = self.kill_job();
        let text = "Background saving terminated by signal 10";
        self.outbox.log(LogLevel::Warning, text);
        if matches!(purpose, Some(Purpose::Sync(_) | Purpose::SyncByFile(_))) {
            self.primary.snapshot_failed(self.outbox.now);
        }
        self.begin_next_job();
    }

    /// `FLUSHALL`: a snapshot of what is gone is of no use, and its file must not bring it back.
    pub(crate) fn save_flushed(&mut self) {
        self.stop_background_save();
        if !self.settings.saving.points.is_empty() && !self.is_loading() {
            self.want_snapshot(Purpose::Flush);
        }
    }

    /// Saves what a save point or `BGSAVE SCHEDULE` wants saved. Called in every turn of the cron.
    fn save_in_turn(&mut self) {
        let free = !self.is_loading() && !self.is_rewriting_log();
        let saving = &self.settings.saving;
        if free
            && self
                .snapshots
                .is_save_due(self.dirty, saving, &mut self.outbox)
        {
            self.want_snapshot(Purpose::Background);
        }
    }

    /// Whether a command has to wait until the snapshot has what it would change.
    pub(crate) fn waits_for_snapshot(
        &mut self,
        client: ClientId,
        spec: &CommandSpec,
        args: Args<'_>,
    ) -> bool {
        if !self.snapshots.is_holding() {
            return false;
        }
        let (keyspace, now) = (&self.keyspace, self.outbox.now);
        let owed = |db: usize, spec: &CommandSpec, args: Args<'_>| {
            let mut keys = spec.keys(args).map(|position| position.key);
            let owed = spec.flags.intersects(MAY_WRITE).then(|| {
                keys.find(|key| keyspace.is_owed_to_snapshot(db, key, now.unix()))
                    .map(|key| (db, key.to_vec()))
            });
            owed.flatten()
        };
        let key = match self.clients.transaction_to_execute(client, spec) {
            Some(transaction) => transaction
                .commands_with_db()
                .find_map(|(db, kept)| owed(db, kept.spec, kept.args())),
            // It will only be queued.
            None if self.clients.flags_of(client).contains(Flags::MULTI) => None,
            None => owed(self.clients.db_of(client), spec, args),
        };
        if let Some((db, key)) = &key {
            self.snapshots.hold(*db, key, &mut self.keyspace, now);
        }
        key.is_some()
    }

    /// Begins to end, unless that is going on already.
    pub(crate) fn begin_shutdown(&mut self, mut request: ShutdownRequest) {
        if self.shutdown.has_begun() {
            return;
        }
        if self.is_loading() {
            // What is half loaded must not replace the file it comes from.
            request.save = Some(false);
        }
        request.failover &= self.settings.cluster_enabled && !self.is_replica();
        let patience = self.settings.saving.shutdown_timeout;
        self.shutdown
            .begin(request, patience, &self.primary, &mut self.outbox);
        self.pause.by_shutdown();
        self.look_at_shutdown();
        if self.shutdown.due().is_some() {
            self.primary.request_acks();
            self.stream.note_growth();
            let text = "Waiting for replicas before shutting down.";
            self.outbox.log(LogLevel::Notice, text);
        }
    }

    /// Replicas acknowledged something, the role changed, or time passed: the end may go on.
    pub(crate) fn look_at_shutdown(&mut self) {
        // An operator may have asked for the same. Nor must anything follow the request in the stream.
        let may_appoint = !self.pause.for_failover() && !self.scripts.is_suspended();
        let (is_replica, outbox) = (self.is_replica(), &mut self.outbox);
        let step = self
            .shutdown
            .look(&self.primary, is_replica, may_appoint, outbox);
        self.go_on_ending(step);
    }

    fn go_on_ending(&mut self, step: ShutdownStep) {
        match step {
            ShutdownStep::Wait => {}
            ShutdownStep::Appoint(id, replica) => {
                let name = self.replica_name(client_of(replica));
                self.tell_to_take_over(id, &name);
                self.pause.by_handover(true);
                self.pause_changed();
            }
            ShutdownStep::TakenOver => {
                self.pause.by_handover(false);
                self.pause.end_by_shutdown();
                self.pause_changed();
                self.go_on_ending(ShutdownStep::Save);
            }
            ShutdownStep::Save => {
                let replicas = self.primary.replicas().filter(|_| !self.is_replica());
                let addresses: Vec<_> = replicas.map(|info| self.replica_address(&info)).collect();
                let outbox = &mut self.outbox;
                let step = self
                    .shutdown
                    .begin_saving(&self.primary, &addresses, outbox);
                self.go_on_ending(step);
            }
            ShutdownStep::FinishLog { force } => match self.end_log(force) {
                LogAtEnd::Safe => self.log_safe_at_end(),
                LogAtEnd::Waits => {}
                LogAtEnd::Unfinished => {
                    let step = self.shutdown.refuse(&mut self.outbox);
                    self.go_on_ending(step);
                }
            },
            ShutdownStep::Exit(request) => self.outbox.push(DataEvent::Shutdown(request)),
            ShutdownStep::GoOn => {
                self.aof.resume();
                self.pause.end_by_shutdown();
                self.pause.by_handover(false);
                self.pause_changed();
                for client in self.clients.ids() {
                    let session = self.clients.get(client);
                    if session.is_some_and(|session| session.blocked == Some(Blocked::Shutdown)) {
                        let text = "ERR Errors trying to SHUTDOWN. Check logs.";
                        self.end_wait(client, Some(text));
                    }
                }
            }
        }
    }

    /// The append-only log has everything: the last snapshot follows, if one is wanted.
    pub(crate) fn log_safe_at_end(&mut self) {
        if !self.shutdown.has_begun() {
            return;
        }
        if self.snapshots.background_since().is_some() {
            let text = "There is a child saving an .rdb. Killing it!";
            self.outbox.log(LogLevel::Warning, text);
            self.stop_background_save();
        }
        let has_points = !self.settings.saving.points.is_empty();
        if self.shutdown.wants_snapshot(has_points) {
            let text = "Saving the final RDB snapshot before exiting.";
            self.outbox.log(LogLevel::Notice, text);
            self.want_snapshot(Purpose::Shutdown);
        } else {
            let step = self.shutdown.saved(true, &mut self.outbox);
            self.go_on_ending(step);
        }
    }

    /// `SHUTDOWN ABORT`. False if there is nothing to abort.
    pub(crate) fn abort_shutdown(&mut self) -> bool {
        let step = self.shutdown.abort(&mut self.outbox);
        if let Some(step) = step {
            self.go_on_ending(step);
        }
        step.is_some()
    }

    /// Tells a replica to stand for election, as the last thing in the stream.
    pub(crate) fn tell_to_take_over(&mut self, id: NodeId, name: &str) {
        let text = format!("Sending CLUSTER FAILOVER FORCE to replica {name}.");
        self.outbox.log(LogLevel::Notice, text);
        let words: [&[u8]; 5] = [
            b"CLUSTER",
            b"FAILOVER",
            b"FORCE",
            b"REPLICAID",
            id.as_bytes(),
        ];
        self.propagate_to_replicas(0, &words);
    }

    /// There was no file at the start. If that is a loss, replicas are asked first.
    pub(crate) fn started_empty(&mut self) {
        let patience = self.settings.lost_data_patience;
        self.lost_data
            .note_empty_start(&self.view, patience, &mut self.outbox);
    }

    /// What is read of RDB.
    pub(crate) fn accepted_rdb(&self) -> Accepted {
        let mut limits = Limits::default();
        let longest = self.keyspace.options().string_len_max as u64;
        limits.string_len_max = limits.string_len_max.max(longest);
        limits.verify_checksum = self.settings.saving.checksum;
        Accepted {
            limits,
            without_unknown: self.config.rdb_skip_unknown(),
        }
    }

    /// Whether a dataset is being loaded: most commands are answered with `-LOADING` meanwhile.
    pub(crate) fn is_loading(&self) -> bool {
        self.loading.is_loading() || self.aof.is_loading() || self.shows_old_data() == Some(false)
    }

    /// Whether a dataset is being loaded beside an older state of itself, which is shown meanwhile.
    pub(crate) fn is_loading_beside(&self) -> bool {
        self.shows_old_data() == Some(true)
    }

    fn shows_old_data(&self) -> Option<bool> {
        self.upstream.as_ref()?.incoming.as_ref()?.shows_old()
    }

    /// There is no log to be loaded: the data is in a snapshot, if it is anywhere.
    pub(crate) fn load_saved_snapshot(&mut self) {
        let path = self.path_of(&self.config.dbfilename());
        self.load_file(path, LoadFor::Start, Duplicates::Refused);
    }

    /// `DEBUG RELOAD`: loads the file that was just saved, or was there.
    pub(crate) fn load_again(&mut self, ticket: Ticket, options: ReloadOptions) {
        // A migration may have begun while the file was being saved.
        self.end_migrations_for_reload();
        if options.flush {
            self.keyspace.flush(None);
            self.scripts.functions.forget();
        }
        let duplicates = match options.merge {
            true => Duplicates::Replace,
            false => Duplicates::Refused,
        };
        let path = self.path_of(&self.config.dbfilename());
        self.load_file(path, LoadFor::Reload(ticket), duplicates);
    }

    fn load_file(&mut self, path: String, purpose: LoadFor, duplicates: Duplicates) {
        self.loading.note_loaded(LoadCounts::default());
        let loader = RdbLoader::new(self.accepted_rdb(), duplicates);
        let (content, part) = (Content::Rdb(Box::new(loader)), LoadedPart::default());
        self.loading
            .open(path, purpose, content, part, &mut self.outbox);
    }

    /// Begins to load a file of the append-only log.
    pub(crate) fn load_log_part(&mut self, path: String, loader: LogLoader, part: LoadedPart) {
        let content = Content::Log(Box::new(loader));
        self.loading
            .open(path, LoadFor::Log, content, part, &mut self.outbox);
    }

    /// When a file wants to be loaded further. Not while a script stands still: it is a part of what is loaded, or in front of it.
    pub(crate) fn load_due(&self) -> Option<Instant> {
        match self.scripts.is_suspended() {
            true => None,
            false => self.loading.due(&self.settings.saving),
        }
    }

    /// Loads a piece of a file, if it is time and there is one.
    pub(crate) fn advance_load(&mut self) {
        if self.scripts.is_suspended() {
            return;
        }
        let now = self.outbox.now;
        let Some(piece) = self.loading.next_piece(now.instant, &self.settings.saving) else {
            return;
        };
        let Piece {
            mut content,
            bytes,
            budget,
        } = piece;
        let more = match &mut content {
            Content::Rdb(loader) => {
                loader.feed(&bytes);
                let more = loader.advance(&mut self.keyspace, now, budget);
                loader.log_lines(&mut self.outbox);
                more.and_then(|more| self.load_functions_of(loader).map(|()| more))
                    .map_err(LoadEnd::Damaged)
            }
            Content::Log(loader) => self
                .load_log_piece(loader, &bytes, budget)
                .map_err(LoadEnd::Log),
        };
        let (saving, outbox) = (&self.settings.saving, &mut self.outbox);
        if let Some(file) = self.loading.piece_loaded(content, more, saving, outbox) {
            self.file_loaded(file);
        }
    }

    /// A file was taken to its end, or cannot be loaded.
    pub(crate) fn file_loaded(&mut self, file: LoadedFile) {
        let end = match file.content {
            Ok(Content::Rdb(mut loader)) => {
                let finished = loader.finish();
                loader.log_lines(&mut self.outbox);
                match finished {
                    Ok(()) => LoadEnd::Done(loader),
                    Err(error) => LoadEnd::Damaged(error),
                }
            }
            Ok(Content::Log(mut loader)) => LoadEnd::Log(self.finish_log_file(&mut loader)),
            Err(end) => end,
        };
        self.watch_memory();
        match (file.purpose, end) {
            (LoadFor::Log, end) => self.log_file_ended(end, file.took),
            (LoadFor::Start, LoadEnd::Missing) => {
                self.started_empty();
                self.begin_service(None);
            }
            (LoadFor::Start, LoadEnd::Done(loader)) => {
                let seconds = file.took.as_secs_f64();
                let text = format!("DB loaded from disk: {seconds:.3} seconds");
                self.outbox.log(LogLevel::Notice, text);
                self.begin_service(Some(loader));
            }
            (LoadFor::Start, end) => {
                end.log_failure(&file.path, &mut self.outbox);
                self.outbox.give_up(end.last_words());
            }
            (LoadFor::Reload(ticket), end) => {
                let mut reply = Vec::new();
                let mut writer = ReplyWriter::new(&mut reply, Version::Resp2);
                if let LoadEnd::Done(_) = end {
                    writer.ok();
                    self.outbox
                        .log(LogLevel::Notice, "DB reloaded by DEBUG RELOAD");
                } else {
                    writer.error("ERR Error trying to load the RDB dump, check server logs.");
                    end.log_failure(&file.path, &mut self.outbox);
                }
                self.outbox.answer(ticket, reply);
            }
            (LoadFor::Primary, end) => {
                self.remove_copied_file(file.path.clone());
                if let LoadEnd::Done(mut loader) = end {
                    self.copy_loaded(&mut loader);
                } else {
                    end.log_failure(&file.path, &mut self.outbox);
                    self.copy_failed("the DB dump file cannot be loaded");
                }
                self.serve_link();
            }
        }
    }

    /// Libraries of functions that came with a snapshot.
    pub(crate) fn load_functions_of(&mut self, loader: &mut RdbLoader) -> Result<(), LoadError> {
        loader.load_functions(&mut self.scripts.functions, &mut self.outbox)
    }

    /// The data is here: the node takes its place.
    pub(crate) fn begin_service(&mut self, loader: Option<Box<RdbLoader>>) {
        self.dirty = 0;
        self.loading.end_start();
        self.watch_memory();
        let history = loader
            .as_ref()
            .and_then(|loader| Some((loader.about.history()?, loader.about.stream_db?)));
        if let Some((history, stream_db)) = history {
            // Other servers may know it: they may go on with us, or we with them.
            let is_replica = self.is_replica();
            self.primary.restore(self.outbox.now, history, is_replica);
            if let Some(upstream) = self.upstream.take() {
                let mut fresh = self.new_upstream(&upstream.host, upstream.port, Some(history));
                fresh.link.select_db(stream_db);
                if let Some(node) = upstream.node() {
                    fresh.set_node(node);
                }
                self.upstream = Some(Box::new(fresh));
            }
        }
        if self.is_replica() {
            self.serve_link();
        } else if let Some(loader) = &loader {
            // Replicas that go on with our history hold keys that were left out here.
            let command: &[u8] = match self.settings.lazy_expire {
                true => b"UNLINK",
                false => b"DEL",
            };
            for (db, key) in &loader.expired {
                self.propagate_plain(*db, &[command, key]);
            }
        }
        if self.settings.cluster_enabled {
            let slots = Box::new(slots_with_keys(&self.keyspace));
            self.outbox.tell_control(ToControl::Loaded { slots });
        }
        self.report_replication();
        self.outbox.tell_control(ToControl::Heartbeat);
        self.loading.open_doors(&mut self.outbox);
        self.look_for_unread_files();
    }

    /// The payload of a full synchronisation begins.
    pub(crate) fn begin_incoming(&mut self, len: Option<u64>, history: Option<History>) {
        let empty =
            self.keyspace.total_keys() == 0 && self.scripts.functions.sources().next().is_none();
        let way = match self.config.repl_diskless_load() {
            DisklessLoad::OnEmptyDb if !empty => DisklessLoad::Disabled,
            way => way,
        };
        let goal = match way {
            DisklessLoad::Disabled => "to disk",
            _ => "to parser",
        };
        let what = match len {
            Some(len) => format!("{len} bytes from master"),
            None => "streamed RDB from master with EOF".to_owned(),
        };
        let text = format!("MASTER <-> REPLICA sync: receiving {what} {goal}");
        self.outbox.log(LogLevel::Notice, text);
        let (now, pid) = (self.outbox.now, self.process.pid);
        let copy = IncomingCopy::new(CopyPlan {
            len,
            started: now,
            way,
            same_history: history.is_some_and(|history| history.replid == self.primary.replid()),
            accepted: self.accepted_rdb(),
            databases: self.settings.databases,
            keyspace: settings::keyspace_config(&self.config),
            seed: self.rng.next_u64(),
            aside: self.path_of(&format!("temp-{}.{pid}.rdb", now.unix().secs())),
            target: self.path_of(&self.config.dbfilename()),
        });
        if let Some(upstream) = &mut self.upstream {
            upstream.incoming = Some(Box::new(copy));
        }
    }

    fn copy(&mut self) -> Option<&mut IncomingCopy> {
        self.upstream.as_mut()?.incoming.as_deref_mut()
    }

    /// Bytes of the payload.
    pub(crate) fn take_incoming(&mut self, bytes: Bytes) {
        if let Some(copy) = self.copy() {
            copy.push(bytes);
            self.advance_copy();
        }
    }

    /// All bytes of the payload have come.
    pub(crate) fn incoming_complete(&mut self) {
        if let Some(copy) = self.copy() {
            copy.end();
            self.advance_copy();
        }
    }

    /// The link broke before all had come, or is given up.
    pub(crate) fn abort_incoming(&mut self) {
        self.drop_copy("the connection ended");
    }

    /// When the load of a copy goes on by itself.
    pub(crate) fn incoming_due(&self) -> Option<Instant> {
        let copy = self.upstream.as_ref()?.incoming.as_ref()?;
        copy.due(&self.settings.saving)
    }

    /// Time passed: a load that is slowed down goes on.
    pub(crate) fn advance_incoming(&mut self) {
        let now = self.outbox.now.instant;
        if self.incoming_due().is_some_and(|due| due <= now) {
            self.advance_copy();
            self.serve_link();
        }
    }

    /// The disk did a step for a file. False: it is not that of a copy.
    pub(crate) fn incoming_step_done(
        &mut self,
        file: FileKey,
        step: SnapshotStep,
        result: &DiskResult,
    ) -> bool {
        let upstream = self.upstream.as_mut();
        let copy = upstream.and_then(|upstream| upstream.incoming.as_mut());
        let outbox = &mut self.outbox;
        let ours = copy.is_some_and(|copy| copy.file_step_done(file, step, result, outbox));
        if ours {
            self.advance_copy();
            self.serve_link();
        }
        ours
    }

    /// Does what the copy of our primary's data needs, until it waits for something.
    fn advance_copy(&mut self) {
        while let Some(link) = &mut self.upstream
            && let Some(copy) = &mut link.incoming
        {
            let (saving, outbox) = (&self.settings.saving, &mut self.outbox);
            match copy.advance(&mut self.keyspace, saving, outbox) {
                CopyStep::Wait => return,
                CopyStep::MakeRoom => self.make_room_for_copy(),
                CopyStep::TryFunctions(sources, offset) => {
                    match self.scripts.functions.try_all(&sources, outbox) {
                        Ok(()) => copy.functions_accepted(outbox),
                        Err(reason) => {
                            let error = LoadError::Function { offset, reason };
                            self.copy_failed(&error.report());
                        }
                    }
                }
                CopyStep::LoadFile(path) => {
                    self.make_room_for_copy();
                    self.load_file(path, LoadFor::Primary, Duplicates::Refused);
                }
                CopyStep::Complete => self.take_copy(),
                CopyStep::Fail(why) => self.copy_failed(&why),
            }
        }
    }

    /// What is here goes, and with it the place in the stream that it belongs to.
    fn make_room_for_copy(&mut self) {
        self.primary.abandon_history();
        if let Some(upstream) = &mut self.upstream {
            upstream.link.discard_history();
        }
        self.stop_background_save();
        let text = "MASTER <-> REPLICA sync: Flushing old data";
        self.outbox.log(LogLevel::Notice, text);
        self.empty_data();
        log_loading(&mut self.outbox);
    }

    fn empty_data(&mut self) {
        self.keyspace.flush(None);
        self.keyspace.set_replica(true);
        self.scripts.functions.forget();
        self.own_keys.clear();
    }

    /// A copy is complete: it takes the place of what is here.
    fn take_copy(&mut self) {
        let Some(link) = &mut self.upstream else {
            return;
        };
        let copy = link.incoming.as_mut();
        let Some(loader) = copy.and_then(|copy| copy.loader()) else {
            return;
        };
        self.loading.note_loaded(loader.counts);
        // If one of the new libraries of functions is refused, ours stay.
        let (functions, outbox) = (&mut self.scripts.functions, &mut self.outbox);
        let ours: Vec<Vec<u8>> = functions.sources().map(<[u8]>::to_vec).collect();
        functions.forget();
        if let Err(error) = loader.load_functions(functions, outbox) {
            functions.forget();
            for source in &ours {
                // They were loaded before.
                let _ = functions.load(source, true, outbox);
            }
            return self.copy_failed(&error.report());
        }
        let copy = link.incoming.take();
        let Some(mut copy) = copy.and_then(|copy| copy.into_loaded()) else {
            return;
        };
        if let Some(keyspace) = copy.keyspace.take() {
            let swapping = "MASTER <-> REPLICA sync: Swapping active DB with loaded DB";
            let flushing = "MASTER <-> REPLICA sync: Flushing old data";
            let text = if copy.streamed { swapping } else { flushing };
            self.outbox.log(LogLevel::Notice, text);
            if !copy.streamed {
                log_loading(&mut self.outbox);
            }
            if let Some(link) = &mut self.upstream {
                link.link.discard_history();
            }
            self.stop_background_save();
            self.replace_keyspace(keyspace);
            if copy.streamed {
                let text = "MASTER <-> REPLICA sync: Discarding old DB in background";
                self.outbox.log(LogLevel::Notice, text);
            }
        }
        self.copy_loaded(&mut copy.loader);
        if let Some(path) = copy.file {
            self.remove_copied_file(path);
        }
    }

    /// A new dataset takes the place of the old one, whose memory is freed elsewhere.
    fn replace_keyspace(&mut self, mut keyspace: Keyspace) {
        if self.large_payloads.forget(None, &mut self.keyspace) {
            self.release_held();
        }
        // They may have changed since the load began.
        *keyspace.options_mut() = self.keyspace.options().clone();
        let mut old = core::mem::replace(&mut self.keyspace, keyspace);
        self.keyspace.inherit_signals(&mut old);
        self.keyspace.succeed(old);
        self.own_keys.clear();
    }

    /// The primary's data is ours: its history goes on here.
    fn copy_loaded(&mut self, loader: &mut RdbLoader) {
        if let Some(link) = &mut self.upstream {
            link.incoming = None;
            link.is_partial = loader.counts.left_out > 0;
            let created = loader.about.created;
            if let Some(text) = created.and_then(|created| link.compare_clocks(created)) {
                self.outbox.log(LogLevel::Warning, text);
            }
        }
        self.restart_log();
        let Some(link) = &mut self.upstream else {
            return;
        };
        link.link
            .snapshot_loaded(self.outbox.now, loader.about.stream_db);
        // After a plain SYNC we do not know what history this is, and ours must not claim to be it. Nor is it all of that history's
        // data if something was left out: no replica, and no restart, may go on from it.
        let history = match link.link.history() {
            Some(history) if !link.is_partial => history,
            known => History {
                replid: ReplId::random(&mut self.rng),
                offset: known.map_or_else(|| self.primary.offset(), |known| known.offset),
            },
        };
        self.primary.adopt(history);
        self.forget_primarys_open_slots(loader);
        self.dirty += 1;
        let text = "MASTER <-> REPLICA sync: Finished with success";
        self.outbox.log(LogLevel::Notice, text);
    }

    /// The file that came from our primary has served its purpose.
    fn remove_copied_file(&mut self, path: String) {
        let text =
            "Removing the RDB file obtained from the master. This replica has persistence disabled";
        self.remove_sync_file(path, Lane::Load, text);
    }

    /// It is damaged, or has no room: everything starts again.
    fn copy_failed(&mut self, why: &str) {
        self.drop_copy(why);
        if let Some(link) = &mut self.upstream {
            link.failure = Some(format!("The copy of the primary cannot be loaded: {why}"));
            link.link.snapshot_failed(self.outbox.now);
        }
    }

    fn drop_copy(&mut self, why: &str) {
        let link = self.upstream.as_mut();
        let Some(copy) = link.and_then(|link| link.incoming.take()) else {
            return;
        };
        if copy.discard(why, &mut self.keyspace, &mut self.outbox) {
            self.loading.abandon_copy(&mut self.outbox);
            // Nothing half loaded is left.
            self.empty_data();
        }
    }
}

/// The slots that have keys.
pub(crate) fn slots_with_keys(keyspace: &Keyspace) -> SlotSet {
    Slot::all()
        .filter(|slot| keyspace.count_keys_in_slot(*slot) > 0)
        .collect()
}
