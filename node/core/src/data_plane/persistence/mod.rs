//! Where the append-only log meets the rest of the plane: clients that wait for the disk, snapshots that become its base, and
//! commands that are done again when it is loaded.

pub(crate) mod aof;
pub(crate) mod files;
pub(crate) mod lifecycle;
pub(crate) mod loading;
pub(crate) mod lost_data;
pub(crate) mod shutdown;
pub(crate) mod snapshots;

use core::time::Duration;

use shoal_aof::BaseForm;
use shoal_keyspace::command::{Attributes, CommandError, Handler, attributes};
use shoal_resp::Args;

use super::clients::session::Flags;
use super::event::LogLevel;
use super::execution::MAY_WRITE;
use super::replication::unapplied::{OnError, Unapplied};
use super::{ClientId, DataEvent, DataPlane};
use crate::disk::{DiskOperation, Lane};
use crate::messages::Ticket;
use aof::{LogAtEnd, LogDamage, LogEnd, LogLoader, LogPurpose, Logged, Surroundings, Unread};
use files::{DiskPurpose, DiskResult};
use loading::LoadEnd;
use snapshots::Purpose;

/// How many commands that were not applied are logged one by one.
const UNAPPLIED_SHOWN: u64 = 10;

impl DataPlane {
    fn around_log(&self) -> Surroundings {
        Surroundings {
            snapshot: self.snapshots.is_busy(),
            saving: self.snapshots.is_saving_in_background(),
            replica: self.upstream.is_some(),
        }
    }

    /// Gives the disk what was appended, and clients what it made safe. Called at the end of every call from outside.
    #[inline]
    pub(crate) fn flush_log(&mut self) {
        // Clients that are answered now may come with their next writes before the next sync.
        self.release_output();
        if self.aof.wants_flush() {
            let around = self.around_log();
            self.aof.flush(around, &mut self.outbox);
            if self.outbox.has_followups() {
                self.follow_up();
            }
        }
        if self.upstream.is_some() {
            let synced = self.aof.synced_offset(self.offset());
            if let Some(upstream) = &mut self.upstream {
                upstream.link.set_fsynced(synced);
            }
        }
        if self.aof.has_synced_more() {
            self.look_at_waiting();
        }
    }

    /// What this session has got to read so far may tell of what is not yet safe.
    #[inline]
    pub(crate) fn hold_output(&mut self, client: ClientId) {
        if self.aof.holds_output() {
            self.hold_until_safe(client);
        }
    }

    fn hold_until_safe(&mut self, client: ClientId) {
        let snapshot = self.snapshots.is_busy();
        if let Some(session) = self.clients.get_mut(client)
            && session.unsent() > 0
        {
            let end = session.output.len();
            self.aof.hold(client, end, &mut session.held, snapshot);
        }
    }

    fn release_output(&mut self) {
        let Some((safe, mut clients)) = self.aof.take_held(self.snapshots.is_busy()) else {
            return;
        };
        clients.retain(|client| {
            let Some(session) = self.clients.get_mut(*client) else {
                return false;
            };
            let Some(held) = &mut session.held else {
                return false;
            };
            held.release(safe);
            let waits = held.is_holding();
            if !waits && session.flags.contains(Flags::CLOSING) {
                self.outbox.push(DataEvent::Close(*client));
            } else {
                self.clients.announce_released(*client, &mut self.outbox);
            }
            waits
        });
        self.aof.keep_held(clients);
    }

    /// The disk answered the log; it took so long.
    pub(crate) fn log_answered(&mut self, purpose: LogPurpose, result: DiskResult, took: Duration) {
        let around = self.around_log();
        self.aof
            .answered(purpose, result, took, around, &mut self.outbox);
    }

    /// Called in every cron turn.
    pub(crate) fn log_cron(&mut self) {
        let around = self.around_log();
        let loading = self.loading.is_starting() || self.is_loading();
        self.aof.cron(loading, around, &mut self.outbox);
    }

    /// Options of the log changed.
    pub(crate) fn log_options_changed(&mut self) {
        let (around, starting) = (self.around_log(), self.loading.is_starting());
        let (options, directory) = (self.config.append_only(), self.config.dir());
        self.aof
            .set_options(options, directory, starting, around, &mut self.outbox);
        self.follow_up();
    }

    /// The data came from somewhere else, as a whole: the log begins anew with it.
    pub(crate) fn restart_log(&mut self) {
        let around = self.around_log();
        self.aof.restart(around, &mut self.outbox);
    }

    /// The process is about to end.
    pub(crate) fn end_log(&mut self, force: bool) -> LogAtEnd {
        let around = self.around_log();
        let end = self.aof.end(force, around, &mut self.outbox);
        self.follow_up();
        end
    }

    pub(crate) fn begin_rewrite(&mut self) -> bool {
        let around = self.around_log();
        self.aof.begin_rewrite(around, &mut self.outbox)
    }

    /// Begins the snapshot that a rewrite waits for, unless another one is being made.
    pub(crate) fn begin_queued_rewrite(&mut self) {
        if self.aof.wants_snapshot() && !self.snapshots.is_busy() && !self.scripts.is_suspended() {
            self.want_snapshot(Purpose::Rewrite);
            self.aof.cut(&mut self.outbox);
            // The next change may be the first that is logged.
            self.update_slow_path();
        }
    }

    /// The snapshot of a rewrite is complete in its file, synced and closed; or it failed.
    pub(crate) fn rewrite_snapshot_ended(&mut self, succeeded: bool) {
        self.aof.snapshot_ended(succeeded, &mut self.outbox);
    }

    /// A rewrite was given up: so is its snapshot, and what there is of it goes.
    pub(crate) fn drop_rewrite_snapshot(&mut self) {
        if self.snapshots.is_rewriting() {
            self.kill_job();
            self.begin_next_job();
        }
        let path = self.path_of(&self.aof.rewrite_file());
        let remove = DiskOperation::Remove { path };
        self.outbox
            .ask_disk(Lane::Snapshot, remove, DiskPurpose::Cleanup);
    }

    pub(crate) fn is_rewriting_log(&self) -> bool {
        self.aof.is_rewriting()
    }

    pub(crate) fn rewrite_file(&self) -> String {
        self.aof.rewrite_file()
    }

    pub(crate) const fn base_form(&self) -> BaseForm {
        self.aof.base_form()
    }

    /// Looks for a log, and loads it if there is to be one.
    pub(crate) fn look_for_log(&mut self) {
        self.aof.find(&mut self.outbox);
    }

    /// `DEBUG LOADAOF`.
    pub(crate) fn load_log_again(&mut self, ticket: Ticket) {
        self.aof.reload(ticket, &mut self.outbox);
        // Until it is over no command changes anything.
        self.follow_up();
    }

    /// All keys came back from the log, or it cannot be loaded.
    pub(crate) fn log_reloaded(&mut self, loaded: bool) {
        if loaded {
            self.dirty = 0;
        }
        self.watch_memory();
    }

    /// The log is loaded and open. `empty`: there was none.
    pub(crate) fn begin_service_with_log(&mut self, empty: bool) {
        if empty {
            self.started_empty();
        }
        self.begin_service(None);
        self.aof.tidy(&mut self.outbox);
    }

    /// A file of the log was read to its end, or not.
    pub(crate) fn log_file_ended(&mut self, end: LoadEnd, took: Duration) {
        self.aof.file_ended(end, took, &mut self.outbox);
    }

    /// The node has started.
    pub(crate) fn look_for_unread_files(&mut self) {
        let snapshot = self.path_of(&self.config.dbfilename());
        self.aof.look_for_unread(snapshot, &mut self.outbox);
    }

    pub(crate) fn unread_file_answered(&mut self, what: Unread, result: &DiskResult) {
        let snapshot = self.path_of(&self.config.dbfilename());
        let empty = self.keyspace.total_keys() == 0 && !self.is_replica();
        self.aof
            .report_unread(what, result, &snapshot, empty, &mut self.outbox);
    }

    /// Loads what these bytes of a log hold, or what is left of those before, at most about `budget` commands or keys.
    /// Returns whether there is more of them.
    ///
    /// # Errors
    /// Nothing more of the file is to be read.
    pub(crate) fn load_log_piece(
        &mut self,
        loader: &mut LogLoader,
        bytes: &[u8],
        budget: usize,
    ) -> Result<bool, LogEnd> {
        loader.feed(bytes, &mut self.outbox);
        if let Some(rdb) = loader.snapshot() {
            let more = rdb.advance(&mut self.keyspace, self.outbox.now, budget);
            rdb.log_lines(&mut self.outbox);
            let loaded = more.and_then(|more| self.load_functions_of(rdb).map(|()| more));
            let more = loaded.map_err(LogDamage::Snapshot)?;
            if !rdb.has_ended() {
                return Ok(more);
            }
            rdb.finish().map_err(LogDamage::Snapshot)?;
            rdb.log_lines(&mut self.outbox);
            loader.end_snapshot(&mut self.outbox);
        }
        Ok(self.redo_commands(loader, budget)?)
    }

    /// All bytes of a file of the log were fed.
    pub(crate) fn finish_log_file(&mut self, loader: &mut LogLoader) -> LogEnd {
        loader.begin_commands();
        match self.redo_commands(loader, usize::MAX) {
            Ok(_) => loader.finish(),
            Err(damage) => damage.into(),
        }
    }

    fn redo_commands(&mut self, loader: &mut LogLoader, budget: usize) -> Result<bool, LogDamage> {
        for _ in 0..budget {
            if self.scripts.is_suspended() {
                return Ok(true);
            }
            match loader.next()? {
                Logged::Command { db, args, offset } => self.redo(db, args, offset)?,
                Logged::Nothing => {}
                Logged::End => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Does what a command of the log says. `Err`: there is no such command, or none that can be done here although it may
    /// change data.
    fn redo(&mut self, db: usize, args: Args<'_>, offset: u64) -> Result<(), LogDamage> {
        let commands = self.stats.commands;
        let essential = match self.names.resolve(args) {
            Ok(spec) => {
                let scripting = Attributes::REPLAYED | Attributes::MANAGES_FUNCTIONS;
                spec.flags.intersects(MAY_WRITE)
                    && !matches!(spec.handler, Handler::Keyspace(_))
                    && !attributes(spec).intersects(scripting)
            }
            Err(error) => matches!(*error, CommandError::Unknown { .. }),
        };
        let applied = self.apply(db, args);
        // They were counted when they were executed first.
        self.stats.commands = commands;
        let Err(error) = applied else {
            return Ok(());
        };
        let name = args.first().unwrap_or_default().escape_ascii().to_string();
        if essential {
            return Err(LogDamage::Unknown { name, offset });
        }
        self.note_unapplied(&name, &error, offset);
        Ok(())
    }

    /// Says that a command of the log has not done what it did when it was logged.
    fn note_unapplied(&mut self, name: &str, error: &Unapplied, offset: u64) {
        if !error.spoils_data() {
            let text =
                format!("The command '{name}' of the append only file failed again: {error}");
            return self.outbox.log(LogLevel::Debug, text);
        }
        let (file, count) = self.aof.count_unapplied();
        if count <= UNAPPLIED_SHOWN {
            let text = format!(
                "== CRITICAL == This server is sending an error to its AOF-loading-client: '{error}' after processing the \
                 command '{name}' at offset {offset} of {file}"
            );
            self.outbox.log(LogLevel::Warning, text);
        }
        if self.settings.on_error == OnError::Panic {
            let reason = format!(
                "This server panicked sending an error to its AOF-loading-client after processing the command '{name}'"
            );
            self.outbox.push(DataEvent::Crash { reason });
        }
    }
}
