//! The append-only file (AOF), which records every write and is replayed at startup.
//!
//! The commands of the replication stream (on a replica, its primary's stream) are appended to a
//! buffer that is written once per event-loop iteration ([`appender`]). With `appendfsync always`,
//! replies wait for the fsync. A manifest lists the base and incremental files ([`files`]). The set
//! of files changes at startup ([`start`]), during a rewrite ([`rewrite`]), and when the AOF is
//! enabled or disabled, always through a crash-safe sequence of disk operations ([`chain`]).
//!
//! An *AOF position* counts the bytes appended since the process started, across all files.

mod annotations;
mod appender;
mod chain;
mod files;
mod group_commit;
mod loader;
mod output;
mod reserve;
mod rewrite;
mod start;
mod unread;
mod unsynced;

use core::time::Duration;

use bytes::Bytes;
use shoal_aof::{BaseFormat, Fingerprint, write_timestamp};
use shoal_config::AppendOnly;
use shoal_resp::{ReplyWriter, Version};
use shoal_slots::{Instant, ReplOffset, UnixMillis};

use super::loading::LoadOutcome;
use super::position::ReplPosition;
use super::snapshots::Snapshots;
use crate::data_plane::base::{
    AofPurpose, DiskResult, Followup, IgnoredFile, Lines, LogLevel, Outbox, Sizes, lines,
};
use crate::data_plane::clients::replies::barrier;
use crate::disk::{DiskOperation, FileKey};
use crate::messages::Ticket;
use annotations::PositionReader;
use appender::{Appender, State};
use chain::{Continuation, Step};
use files::Files;
use rewrite::Rewrite;
use start::{AofLoad, Outcome, Progress, Reason};

pub(crate) use annotations::LossRecords;
pub(crate) use loader::{AofItem, AofLoadError, AofLoader, AofOutcome};

const NOT_LOADED: &str = "ERR Error trying to load the AOF files, check server logs.";

/// The state of the rest of the node that the AOF depends on, such as whether a snapshot is
/// running.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AofContext {
    /// A snapshot is being written.
    pub(crate) snapshot: bool,
    /// A snapshot for `BGSAVE` or a full resync is running or queued.
    pub(crate) saving: bool,
    /// This node is a replica.
    pub(crate) replica: bool,
    /// This node leads a shard with synchronous replication.
    synchronous_primary: bool,
    /// The bytes that the memory budget leaves to the buffers.
    memory_max: Option<u64>,
}

impl AofContext {
    pub(crate) fn new(
        snapshots: &Snapshots,
        replica: bool,
        synchronous_primary: bool,
        memory_max: Option<u64>,
    ) -> Self {
        Self {
            snapshot: snapshots.is_busy(),
            saving: snapshots.is_saving_in_background(),
            replica,
            synchronous_primary,
            memory_max,
        }
    }
}

/// Whether the state of the AOF allows a shutdown.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum AofShutdown {
    /// The AOF needs no more work, so the shutdown can continue.
    Safe,
    /// The shutdown must wait for a write or fsync. [`Followup::ContinueShutdown`] resumes it
    /// afterward.
    Waits,
    /// The shutdown must be refused, because the AOF does not contain the dataset yet: its first
    /// rewrite is unfinished, or commands were discarded after a write error.
    Unfinished,
}

/// The AOF of this node.
#[derive(Debug)]
pub(crate) struct Aof {
    files: Files,
    appender: Appender,
    rewrite: Rewrite,
    /// The state of loading the AOF files, at startup or for `DEBUG LOADAOF`. `None` otherwise.
    start: Option<Box<AofLoad>>,
    /// A `DEBUG LOADAOF` request that waits until the buffered commands are written to the file.
    reload: Option<Ticket>,
    /// The annotations of the files that have been loaded.
    pub(crate) loaded: PositionReader,
    /// Whether a shutdown has begun to finish the files. No rewrite may start then, because the size
    /// of the files proves a complete copy after the restart.
    is_final: bool,
    /// Whether the node is in cluster mode, where it keeps a [`reserve`] with `appendfsync always`.
    is_in_cluster: bool,
}

impl Aof {
    pub(crate) fn new(options: AppendOnly, directory: String, is_in_cluster: bool) -> Self {
        let mut appender = Appender::default();
        appender.set_options(&options);
        Self {
            files: Files::new(options, directory),
            appender,
            rewrite: Rewrite::default(),
            start: None,
            reload: None,
            loaded: PositionReader::default(),
            is_final: false,
            is_in_cluster,
        }
    }

    /// Appends a command that was executed in database `db`.
    #[inline]
    pub(crate) fn command(&mut self, now: UnixMillis, db: u32, command: &[u8]) {
        self.appender.command(now, db, command);
    }

    /// Appends a piece of a large unit, which can begin and end inside a command, without copying it.
    pub(crate) fn piece(&mut self, now: UnixMillis, db: u32, piece: Bytes) {
        self.appender.piece(now, db, piece);
    }

    /// Prepares for a large write of `len` bytes that is appended in parts.
    pub(crate) fn reserve(&mut self, len: usize) {
        self.appender.reserve_buffer(len);
    }

    /// Appends the `MULTI` or `EXEC` that frames a transaction.
    pub(crate) fn frame(&mut self, now: UnixMillis, command: &[u8]) {
        self.appender.frame(now, command);
    }

    /// Stores the replication position after the commands appended so far.
    pub(crate) fn annotate(&mut self, position: ReplPosition, is_final: bool) {
        let end = self.position();
        self.appender.annotate(position, is_final);
        // A replica keeps applying its stream until it exits.
        if is_final || self.is_final && self.position() > end {
            self.appender.repeat_position();
        }
    }

    /// Durably invalidates the positions in the current files, and any claim about them.
    pub(crate) fn mark_diverged(&mut self) {
        self.appender.mark_diverged();
    }

    /// Stores the offset up to which the writes are settled.
    pub(crate) fn mark_settled(&mut self, offset: ReplOffset) {
        self.appender.mark_settled(offset);
    }

    /// Forgets which replication offsets are durable, because the offsets have started anew.
    pub(crate) fn forget_offsets(&mut self) {
        self.appender.reset_offset_mapping();
    }

    /// Records that the current files will lack a write that the replication stream has.
    pub(crate) fn mark_skipped(&mut self) {
        self.appender.mark_skipped();
    }

    /// Schedules a rewrite, if the AOF is enabled, because its files may differ from the dataset.
    pub(crate) fn replace_diverged(&mut self) {
        if self.appender.state() != State::Off {
            self.mark_diverged();
            self.schedule_rewrite();
        }
    }

    /// Returns whether commands must be appended to the AOF.
    pub(crate) const fn is_appending(&self) -> bool {
        self.appender.is_appending()
    }

    /// Returns whether the AOF is turned on, but its files lack the dataset until a rewrite ends.
    pub(crate) fn awaits_base(&self) -> bool {
        self.appender.state() == State::Waiting
    }

    /// Returns whether the AOF is being loaded, or is about to be reloaded.
    pub(crate) const fn is_loading(&self) -> bool {
        self.start.is_some() || self.reload.is_some()
    }

    pub(crate) fn is_rewriting(&self) -> bool {
        self.rewrite.is_running()
    }

    /// Returns whether a rewrite is waiting to start its snapshot.
    pub(crate) fn wants_snapshot(&self) -> bool {
        self.rewrite.wants_snapshot()
    }

    /// Returns the error reply for client writes while the AOF cannot be written.
    pub(crate) fn refusal(&self) -> Option<String> {
        let error = self.appender.error()?;
        let refused = self.appender.state() != State::Off;
        refused.then(|| format!("MISCONF Errors writing to the AOF file: {error}"))
    }

    /// Returns the current AOF position: the number of bytes appended since the process started.
    pub(crate) const fn position(&self) -> u64 {
        self.appender.position()
    }

    /// Syncs everything that was appended so far as soon as possible, regardless of `appendfsync`.
    pub(crate) const fn request_sync(&mut self) {
        self.appender.request_sync();
    }

    /// Returns whether the AOF is on, and is not yet durable up to `position`.
    pub(crate) fn awaits_sync(&self, position: u64) -> bool {
        self.appender.awaits_sync(position)
    }

    /// Returns whether the AOF is durable up to `position`.
    pub(crate) fn has_synced(&self, position: u64) -> bool {
        self.appender.has_synced(position)
    }

    /// Returns whether an fsync has made more data durable, or the AOF was turned on or off, since
    /// the previous call. Clients blocked in `WAITAOF` then need to be checked again.
    pub(crate) fn take_sync_progress(&mut self) -> bool {
        self.appender.take_sync_progress()
    }

    /// Returns the replication offset up to which the primary's stream is durable in the AOF, or
    /// `None` unless the AOF is on. `offset` is the offset that this replica has applied.
    pub(crate) fn synced_offset(&mut self, offset: ReplOffset) -> Option<ReplOffset> {
        self.appender.synced_offset(offset)
    }

    /// Returns the total size of the files if they durably hold the whole dataset.
    pub(crate) fn synced_size(&self) -> Option<u64> {
        let size = self.appender.size_on_disk();
        self.has_synced(self.position()).then_some(size)
    }

    /// Returns the total size of the files that startup has just loaded, or `None` if there were none
    /// or the data is not intact.
    pub(crate) fn loaded_size(&self) -> Option<u64> {
        let start = self.start.as_ref().filter(|start| !start.is_empty())?;
        self.loaded.is_intact().then(|| start.sizes(&self.files).1)
    }

    /// Returns the number of bytes that are not written yet.
    pub(crate) fn buffered(&self) -> usize {
        self.appender.buffered()
    }

    /// Returns the memory allocated for buffers, in bytes.
    pub(crate) const fn memory(&self) -> u64 {
        self.appender.memory() as u64
    }

    /// Returns the time at which a write that is delayed for group commit must start.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.appender.deadline()
    }

    /// Returns whether `aof-timestamp-enabled` is set.
    pub(crate) const fn writes_timestamps(&self) -> bool {
        self.files.options().timestamps
    }

    pub(crate) const fn base_form(&self) -> BaseFormat {
        self.files.base_form()
    }

    /// Returns the temporary file name of a new base file.
    pub(crate) fn rewrite_file(&self) -> String {
        self.files.rewrite_file()
    }

    /// Returns the `INFO persistence` fields about the AOF and its rewrites.
    pub(crate) fn lines(&self, now: Instant, snapshot_memory: u64) -> Lines {
        let enabled = self.appender.state() != State::Off;
        let mut lines = lines! { "aof_enabled": u8::from(enabled) };
        lines.extend(self.rewrite.lines(now));
        lines.extend(lines! {
            "aof_last_write_status": if self.appender.error().is_some() { "err" } else { "ok" },
            "aof_last_cow_size": snapshot_memory,
        });
        lines
    }

    /// Returns the `INFO persistence` fields that appear only while the AOF is enabled.
    pub(crate) fn size_lines(&self) -> Lines {
        if self.appender.state() == State::Off {
            return Lines::new();
        }
        let (base, current) = self.appender.sizes();
        let mut lines = lines! {
            "aof_current_size": current,
            "aof_base_size": base,
            "aof_pending_rewrite": u8::from(self.rewrite.is_scheduled()),
        };
        lines.extend(self.appender.lines());
        if self.awaits_base() {
            lines.extend(lines! { "aof_awaiting_base": 1 });
        }
        lines
    }

    /// Returns whether replies must be withheld until the next fsync, because they may reveal a
    /// write that is not yet durable. This applies only with `appendfsync always`.
    #[inline]
    pub(crate) fn holds_output(&self) -> bool {
        self.appender.holds_output()
    }

    /// Returns the AOF positions that determine which client replies can be sent. With
    /// `appendfsync always`, replies are withheld until earlier writes are durable.
    ///
    /// `snapshot` is whether a snapshot is running, which matters for `no-appendfsync-on-rewrite`.
    pub(crate) fn progress(&self, snapshot: bool) -> barrier::Progress {
        self.appender.progress(snapshot)
    }

    /// Sets the number of clients whose replies are waiting for an fsync. Group commit starts a
    /// delayed fsync early once enough clients are waiting.
    pub(crate) const fn set_waiting_clients(&mut self, clients: usize) {
        self.appender.set_waiting_clients(clients);
    }

    /// Starts writing the buffered commands, and starts an fsync if `appendfsync` requires one now.
    /// Called after every event-loop iteration.
    pub(crate) fn flush(&mut self, context: AofContext, outbox: &mut Outbox) {
        if context.replica && self.appender.is_overflowing(context) {
            let text = "The AOF cannot be written and its buffer is full: discarding the buffer. \
                        The AOF is out of date until it can be rewritten.";
            outbox.log(LogLevel::Warning, text);
            if self.is_rewriting() {
                self.cancel_rewrite(outbox);
            }
            self.appender.abandon_file(outbox);
        }
        self.appender.flush(context, outbox);
    }

    /// Returns `true` if appended commands can be written to the file now.
    pub(crate) fn has_unwritten(&self) -> bool {
        self.appender.has_unwritten()
    }

    /// Returns whether `flush` has work to do: some bytes are not yet synced, or the pause of client
    /// writes may have to begin or end.
    #[inline]
    pub(crate) const fn wants_flush(&self) -> bool {
        self.appender.wants_flush()
    }

    /// Returns whether a slot import must wait for the disk, and if so arranges for it to resume.
    pub(crate) fn hold_import(&mut self, sizes: &Sizes) -> bool {
        self.appender.hold_import(sizes)
    }

    /// Runs the AOF's periodic tasks: retrying a failed write, flushing the buffer, and starting a
    /// scheduled or automatic rewrite.
    ///
    /// No rewrite starts while `loading` is set, because the dataset is incomplete.
    ///
    /// During a slot import, `importing` is the size of the dataset in bytes. An automatic rewrite
    /// then waits until it can halve the AOF, because it would copy a large value that is arriving.
    pub(crate) fn cron(
        &mut self,
        loading: bool,
        importing: Option<u64>,
        context: AofContext,
        outbox: &mut Outbox,
    ) {
        self.appender.retry(outbox);
        self.appender.flush(context, outbox);
        self.appender.shrink(context);
        self.maintain_reserve(outbox);
        let is_busy = self.is_loading() || self.is_rewriting() || context.snapshot;
        if loading || is_busy || self.is_final {
            return;
        }
        let (_, size) = self.appender.sizes();
        let excess = size.saturating_sub(self.files.options().rewrite_min_size);
        let growth = self
            .growth()
            .filter(|_| importing.is_none_or(|data| excess / 2 > data));
        self.rewrite
            .begin_if_due(growth, &self.appender, &mut self.files, outbox);
    }

    fn maintain_reserve(&mut self, outbox: &mut Outbox) {
        let is_needed = self.is_in_cluster && self.holds_output();
        let path = is_needed.then(|| self.files.reserve_path());
        self.appender.maintain_reserve(path, outbox);
    }

    /// Returns whether the disk is full, and each further write takes space from the [`reserve`].
    pub(crate) fn uses_reserve(&self) -> bool {
        self.appender.reserve.shortage().is_some()
    }

    /// Returns the percentage by which the AOF has grown since the last rewrite. Returns `None`
    /// unless that growth triggers an automatic rewrite.
    fn growth(&self) -> Option<u64> {
        let options = self.files.options();
        let (base, current) = self.appender.sizes();
        if self.appender.state() != State::On
            || options.rewrite_percentage == 0
            || current <= options.rewrite_min_size
        {
            return None;
        }
        let growth = (current.saturating_mul(100) / base.max(1)).checked_sub(100)?;
        (growth >= options.rewrite_percentage).then_some(growth)
    }

    /// Handles the result of a disk operation whose duration was `took`.
    pub(crate) fn handle_result(
        &mut self,
        purpose: AofPurpose,
        result: DiskResult,
        took: Duration,
        context: AofContext,
        outbox: &mut Outbox,
    ) {
        let Self {
            files,
            appender,
            rewrite,
            ..
        } = self;
        let succeeded = match purpose {
            AofPurpose::Truncate(file) => return appender.truncated(file, result, outbox),
            AofPurpose::Reserve => return appender.reserve.handle_result(result, outbox),
            AofPurpose::Step(chain) => {
                self.step_done(chain, result, outbox);
                return self.poll_shutdown(context, outbox);
            }
            AofPurpose::Start(step) => {
                return self.advance_start(outbox, |start, files, outbox| {
                    start.handle_result(step, result, files, outbox)
                });
            }
            AofPurpose::Write(file) => appender.written(file, result, outbox),
            AofPurpose::Sync { file, target } => {
                appender.synced(file, target, result, took, outbox)
            }
        };
        appender.update_write_pause(context, outbox);
        if succeeded {
            rewrite.poll_cut_point(appender, files, outbox)
        } else {
            rewrite.fail_if_old_file_incomplete(appender, files, outbox)
        }
        self.poll_reload(outbox);
        self.poll_shutdown(context, outbox);
    }

    /// Continues a shutdown that has waited for the AOF, once the files are final.
    fn poll_shutdown(&mut self, context: AofContext, outbox: &mut Outbox) {
        if self.appender.is_shutting_down()
            && self.appender.finish(context, outbox)
            && !self.rewrite.is_installing()
        {
            self.appender.set_shutting_down(false);
            outbox.then(Followup::ContinueShutdown);
        }
    }

    /// Handles the result of one disk operation in a sequence that changes the set of AOF files
    /// ([`chain`]). After the last operation or a failure, continues the AOF rewrite or the startup
    /// that was waiting for the sequence.
    fn step_done(&mut self, chain: u64, result: DiskResult, outbox: &mut Outbox) {
        if let Some((then, done)) = self.files.chain().handle_result(chain, result, outbox) {
            let (appender, files) = (&mut self.appender, &mut self.files);
            match then {
                Continuation::Rewrite(phase) => {
                    self.rewrite.step_done(phase, done, appender, files, outbox)
                }
                // Ignore a failure to delete the obsolete AOF files. The manifest still lists them,
                // so the next startup deletes them.
                Continuation::HistoryRemoved => {}
                Continuation::Moved => self.advance_start(outbox, |start, files, outbox| {
                    start.moved(done, files, outbox)
                }),
                Continuation::Opened(file) => self.opened(file, done, outbox),
            }
        }
        self.files.chain().start_next_step(outbox);
    }

    /// Applies changed options, and enables or disables the AOF if needed.
    pub(crate) fn set_options(
        &mut self,
        options: AppendOnly,
        directory: String,
        starting: bool,
        context: AofContext,
        outbox: &mut Outbox,
    ) {
        let (was, is) = (self.appender.state() != State::Off, options.enabled);
        self.appender.set_options(&options);
        self.files.set_options(options, directory);
        if starting || self.is_loading() {
            return;
        }
        match (was, is) {
            (false, true) => self.switch_on(context, outbox),
            (true, false) => self.switch_off(outbox),
            _ => {}
        }
        if !self.is_rewriting() {
            self.remove_history(outbox);
        }
        // A stricter `appendfsync` may require an fsync now.
        self.flush(context, outbox);
    }

    /// Sets the process ID, which appears in temporary file names.
    pub(crate) const fn set_pid(&mut self, pid: u32) {
        self.files.set_pid(pid);
    }

    /// Sets the delay before each write for `DEBUG AOF-FLUSH-SLEEP`, in microseconds.
    pub(crate) const fn set_flush_sleep(&mut self, micros: u64) {
        self.appender.set_flush_sleep(micros);
    }

    /// Handles `CONFIG SET appendonly yes` by starting a rewrite that creates the base file.
    fn switch_on(&mut self, context: AofContext, outbox: &mut Outbox) {
        self.appender.wait_for_base(outbox);
        if self.is_rewriting() {
            let text = "AOF was enabled but there is already an AOF rewriting in background. Stopping background AOF \
                        and starting a rewrite now.";
            outbox.log(LogLevel::Notice, text);
            self.cancel_rewrite(outbox);
        } else if context.snapshot {
            let text = "AOF was enabled but there is already another background operation. An AOF background was \
                        scheduled to start when possible.";
            outbox.log(LogLevel::Notice, text);
            return self.rewrite.set_scheduled(true);
        }
        if !self.begin_rewrite(context, outbox) {
            self.rewrite.set_scheduled(true);
        }
    }

    /// Handles `CONFIG SET appendonly no`.
    fn switch_off(&mut self, outbox: &mut Outbox) {
        self.stop_rewrite(outbox);
        self.rewrite.set_scheduled(false);
        self.appender.close(outbox);
    }

    /// Cancels a running rewrite, and schedules another if the AOF still needs a base file.
    pub(crate) fn stop_rewrite(&mut self, outbox: &mut Outbox) {
        if self.is_rewriting() {
            let pid = self.files.pid();
            let text = format!("Killing running AOF rewrite child: {pid}");
            outbox.log(LogLevel::Notice, text);
            self.cancel_rewrite(outbox);
        }
    }

    /// Rebuilds the AOF, if it is enabled, after a full resync has replaced the dataset.
    pub(crate) fn restart(&mut self, context: AofContext, outbox: &mut Outbox) {
        if self.appender.state() != State::Off {
            self.switch_off(outbox);
            self.appender.note_resync();
            self.switch_on(context, outbox);
        }
    }

    /// Returns whether client writes must wait for the disk, now that this node is a primary.
    pub(crate) fn handle_promotion(&mut self, context: AofContext, outbox: &mut Outbox) -> bool {
        self.appender.update_write_pause(context, outbox);
        self.appender.pauses_writes()
    }

    /// Returns whether no write may be acknowledged until a rewrite has ended.
    pub(crate) fn needs_base(&self) -> bool {
        self.appender.needs_base()
    }

    /// Ends any rewrite and syncs the AOF before a shutdown.
    pub(crate) fn end(
        &mut self,
        force: bool,
        context: AofContext,
        outbox: &mut Outbox,
    ) -> AofShutdown {
        if self.appender.state() == State::Off {
            return AofShutdown::Safe;
        }
        if self.appender.has_discarded() {
            // The AOF lacks commands that were discarded after a write error, so a primary must not
            // shut down. It would restart without those writes, and a full resync would then erase
            // them from its replicas too. A replica may shut down, because it gets the writes from
            // its primary again.
            if !force && !context.replica {
                let text = "The AOF is out of date and has not been rewritten yet, can't exit. \
                            Free disk space and try again, or use SHUTDOWN FORCE to lose the data.";
                outbox.log(LogLevel::Warning, text);
                return AofShutdown::Unfinished;
            }
            outbox.log(LogLevel::Warning, "The AOF is out of date. Exit anyway.");
        }
        if self.is_rewriting() {
            if self.appender.state() == State::Waiting && !self.appender.has_discarded() {
                let what = if force {
                    ". Exit anyway."
                } else {
                    ", can't exit."
                };
                outbox.log(LogLevel::Warning, format!("Writing initial AOF{what}"));
                if !force {
                    return AofShutdown::Unfinished;
                }
            }
            // After a canceled installation, either manifest could be on disk. The size of the
            // files, which proves a complete copy after the restart, would then be unknown.
            if force || !self.rewrite.is_installing() {
                let text = "There is a child saving an .aof. Killing it!";
                outbox.log(LogLevel::Warning, text);
                self.cancel_rewrite(outbox);
            }
        }
        let text = "Calling fsync() on the AOF file.";
        outbox.log(LogLevel::Notice, text);
        self.is_final = true;
        self.appender.set_shutting_down(true);
        if self.appender.finish(context, outbox) && !self.rewrite.is_installing() {
            self.appender.set_shutting_down(false);
            return AofShutdown::Safe;
        }
        AofShutdown::Waits
    }

    /// Resumes normal operation after a canceled shutdown.
    pub(crate) const fn resume(&mut self) {
        self.is_final = false;
        self.appender.set_shutting_down(false);
    }

    /// Schedules a rewrite, bypassing the backoff after earlier failures.
    pub(crate) const fn schedule_rewrite(&mut self) {
        self.rewrite.schedule();
    }

    /// Starts a rewrite. Returns `false` if that is not possible now.
    pub(crate) fn begin_rewrite(&mut self, context: AofContext, outbox: &mut Outbox) -> bool {
        let (appender, files) = (&self.appender, &mut self.files);
        !context.saving && !self.is_final && self.rewrite.begin(appender, files, outbox)
    }

    fn cancel_rewrite(&mut self, outbox: &mut Outbox) {
        self.rewrite
            .cancel(&mut self.appender, &mut self.files, outbox);
    }

    /// Records that the rewrite's snapshot has just started, so that later commands go to a new
    /// incremental file.
    pub(crate) fn cut(&mut self, outbox: &mut Outbox) {
        self.rewrite
            .cut(&mut self.appender, &mut self.files, outbox);
    }

    /// Handles the end of the rewrite's snapshot. If it `succeeded`, its file has already been
    /// synced and closed.
    pub(crate) fn snapshot_ended(&mut self, written: Option<Fingerprint>, outbox: &mut Outbox) {
        let succeeded = written.is_some();
        self.rewrite.fingerprint = written.unwrap_or_default();
        let (appender, files) = (&mut self.appender, &mut self.files);
        self.rewrite
            .snapshot_ended(succeeded, appender, files, outbox);
    }

    /// Deletes the history files, which a rewrite has superseded.
    pub(crate) fn remove_history(&mut self, outbox: &mut Outbox) {
        self.files
            .remove_history(Continuation::HistoryRemoved, outbox);
    }

    /// Reads the manifest at startup, and loads the AOF if it is enabled.
    pub(crate) fn find(&mut self, outbox: &mut Outbox) {
        let start = AofLoad::begin(Reason::Start, &self.files, outbox);
        self.start = Some(Box::new(start));
    }

    /// Starts `DEBUG LOADAOF`. `ticket` identifies the client request to answer when the load ends.
    pub(crate) fn reload(&mut self, ticket: Ticket, outbox: &mut Outbox) {
        self.reload = Some(ticket);
        self.poll_reload(outbox);
    }

    /// Continues a pending `DEBUG LOADAOF` once the buffer has been written.
    fn poll_reload(&mut self, outbox: &mut Outbox) {
        let Some(ticket) = self.reload else {
            return;
        };
        self.appender.write(outbox);
        match self.appender.has_written_all() {
            Some(false) => {}
            Some(true) => outbox.then(Followup::ReloadAof),
            None => self.end_reload(ticket, false, outbox),
        }
    }

    /// Starts loading the files for `DEBUG LOADAOF`, after the dataset has been flushed.
    pub(crate) fn begin_reload(&mut self, outbox: &mut Outbox) {
        if let Some(ticket) = self.reload.take() {
            let start = AofLoad::begin(Reason::Reload(ticket), &self.files, outbox);
            self.start = Some(Box::new(start));
        }
    }

    fn end_reload(&mut self, ticket: Ticket, loaded: bool, outbox: &mut Outbox) {
        self.start = None;
        self.reload = None;
        let mut reply = Vec::new();
        let mut writer = ReplyWriter::new(&mut reply, Version::Resp2);
        if loaded {
            writer.ok()
        } else {
            writer.error(NOT_LOADED)
        }
        outbox.then(Followup::AofReloaded { loaded });
        outbox.answer(ticket, reply);
    }

    /// Handles the result of loading one file.
    pub(crate) fn file_ended(&mut self, end: LoadOutcome, took: Duration, outbox: &mut Outbox) {
        self.advance_start(outbox, |start, files, outbox| {
            start.file_ended(end, took, files, outbox)
        });
    }

    /// Looks for data files that startup ignored because of the `appendonly` setting, in order to
    /// warn about them. `snapshot` is the path of `dbfilename`.
    pub(crate) fn check_ignored_files(&self, snapshot: String, outbox: &mut Outbox) {
        if !self.awaits_base() {
            IgnoredFile::probe(&self.files, snapshot, outbox);
        }
    }

    /// Logs a message if a data file exists but was not loaded because of the `appendonly` setting.
    ///
    /// `result` comes from the disk operation with which [`Self::check_ignored_files`] looked for
    /// the file. If this node is a primary without keys (`empty`), the message is a warning.
    pub(crate) fn report_ignored_file(
        &self,
        what: IgnoredFile,
        result: &DiskResult,
        snapshot: &str,
        empty: bool,
        outbox: &mut Outbox,
    ) {
        what.report(result, &self.files, snapshot, empty, outbox);
    }

    /// Records that a command from the AOF failed to replay. Returns the name of the file being
    /// loaded, and the number of failed commands so far.
    pub(crate) fn count_unapplied(&mut self) -> (&str, u64) {
        let start = self.start.as_mut();
        start.map_or(("", 0), |start| start.count_unapplied())
    }

    fn advance_start(
        &mut self,
        outbox: &mut Outbox,
        step: impl FnOnce(&mut AofLoad, &mut Files, &mut Outbox) -> Outcome,
    ) {
        let Some(start) = &mut self.start else {
            return;
        };
        match step(start, &mut self.files, outbox) {
            Ok(Progress::Waits) => {}
            Ok(Progress::AofDisabled) => {
                self.start = None;
                outbox.then(Followup::LoadSavedSnapshot);
            }
            Ok(Progress::Loaded) => {
                let (base, current) = start.sizes(&self.files);
                self.appender.set_sizes(base, current);
                start.report(outbox);
                if start.has_unapplied() {
                    self.loaded.handle_skipped_data();
                }
                if start.has_replaced_base() {
                    self.loaded.handle_replaced_base();
                }
                match start.reason() {
                    Reason::Start if start.is_empty() => outbox.then(Followup::LoadSavedSnapshot),
                    Reason::Start => outbox.then(Followup::OpenAof),
                    Reason::Reload(ticket) => {
                        let text = "Append Only File loaded by DEBUG LOADAOF";
                        outbox.log(LogLevel::Notice, text);
                        self.end_reload(ticket, true, outbox);
                    }
                }
            }
            Err(reason) => {
                outbox.has_damaged_files = start.has_found_damage();
                self.fail_start(reason, outbox);
            }
        }
    }

    /// Handles a load error: fails `DEBUG LOADAOF`, or exits the process at startup.
    fn fail_start(&mut self, reason: String, outbox: &mut Outbox) {
        match self.start.take().map(|start| start.reason()) {
            Some(Reason::Reload(ticket)) => {
                outbox.log(LogLevel::Warning, reason);
                self.end_reload(ticket, false, outbox);
            }
            _ => outbox.fatal(reason),
        }
    }

    /// Ends a startup that has loaded the RDB file. If the AOF is enabled, it has no files, so client
    /// writes wait until a rewrite has created them.
    pub(crate) fn handle_loaded_snapshot(&mut self, outbox: &mut Outbox) {
        if self.start.take().is_some() {
            let text = "There is no append only file. Creating one from the loaded RDB file";
            outbox.log(LogLevel::Warning, text);
            self.appender.wait_for_first_base(outbox);
            self.schedule_rewrite();
        }
    }

    /// Opens the AOF for appending. If there are no files, creates an empty base file and an
    /// incremental file. `empty` is an RDB snapshot without keys.
    pub(crate) fn open(&mut self, empty: Vec<u8>, losses: LossRecords, outbox: &mut Outbox) {
        let files = &mut self.files;
        let mut manifest = files.manifest().clone();
        let mut steps = vec![files.directory_step()];
        if manifest.is_empty() {
            let form = files.base_form();
            let base = manifest.replace_base(files.names(), form).name.clone();
            let bytes = match form {
                BaseFormat::Rdb => empty,
                BaseFormat::Commands => {
                    let mut bytes = Vec::new();
                    if files.options().timestamps {
                        write_timestamp(&mut bytes, outbox.now.unix());
                    }
                    bytes.extend(losses.to_annotations());
                    bytes
                }
            };
            let mut fingerprint = Fingerprint::default();
            fingerprint.update(&bytes);
            manifest.set_base_fingerprint(fingerprint);
            self.appender.note_created_base(bytes.len() as u64);
            steps.extend(files.base_steps(&base, bytes, outbox));
        }
        // A crash just before the switch to the next file leaves unsynced writes in this one.
        let loaded = self.start.as_deref().map(AofLoad::current);
        let mut earlier = manifest.increments().iter().rev().skip(1);
        if let Some(previous) = earlier.find(|file| Some(file.name.as_str()) == loaded) {
            steps.extend(files.sync_steps(&previous.name, outbox));
        }
        let opened = manifest.increments().last().map(|last| last.name.clone());
        let (what, name) = match opened {
            Some(name) => ("Opening", name),
            None => ("Creating", manifest.add_increment(files.names())),
        };
        let file = outbox.new_file_key();
        let path = files.path(&name);
        let failure = format!("Can't open the append-only file {name}");
        let open = Step::new(DiskOperation::OpenAppend { file, path }, failure.clone());
        steps.push(open.then_log(format!("{what} AOF incr file {name} on server start")));
        // Sync the file, so that the data just loaded from it is durable before clients can read
        // it. The previous process may have exited without syncing.
        steps.push(Step::new(DiskOperation::Sync { file }, failure));
        if manifest != *files.manifest() {
            steps.extend(files.manifest_steps(&manifest, outbox));
        }
        files.set_manifest(manifest);
        files.chain().run(steps, Continuation::Opened(file), outbox);
    }

    fn opened(&mut self, file: FileKey, succeeded: bool, outbox: &mut Outbox) {
        if !succeeded {
            let text = "Fatal error: the append only file cannot be opened for writing";
            return self.fail_start(text.to_owned(), outbox);
        }
        let len = self.files.chain().file_len();
        self.appender.open(file, len, outbox.now);
        self.maintain_reserve(outbox);
        let empty = self.start.take().is_none_or(|start| start.is_empty());
        outbox.then(Followup::BeginService { empty });
    }
}
