//! Writes the AOF buffer once per event-loop iteration, and syncs it according to `appendfsync`.
//!
//! A write only reaches the page cache, where it survives a process crash. That is fast, so the
//! write normally runs *inline*: on the data plane's own thread, before replies are sent. While an
//! fsync is running, the kernel may block writes. A write then runs on another thread, later
//! commands are batched into the next write, and replies do not wait for it.
//!
//! With `always`, nothing is written during an fsync, and clients that made or may have observed a
//! write wait for the next fsync. An fsync that is faster than a round trip to another thread runs
//! inline, except on a synchronous primary. With `everysec`, an fsync is requested once per second.
//! While it is overdue, client writes are paused, so that at most [`UNSYNCED_MAX`] of changes can
//! be lost.
//!
//! With `always`, a write error exits the process, because executed commands can be neither rolled
//! back nor acknowledged, unless the [`Reserve`] makes room. With other policies, client writes
//! are refused until the disk recovers, and the buffer is kept.
//!
//! After a full resync, nothing is durable until a rewrite has ended. With `always`, a replica that is
//! promoted before then pauses client writes, and refuses them if the rewrite fails. So does a primary
//! with any policy that has started from an RDB file.
//!
//! A replica cannot refuse its primary's writes. Once [`UNWRITABLE_MAX`] bytes are buffered for a
//! failing disk, the replica discards them and appends nothing more to the existing files, so that
//! those files have no gap. A rewrite then replaces the files, as when the AOF is first enabled.
//!
//! An *AOF position* counts the bytes appended since the process started, across all files.

use core::time::Duration;

use bytes::Bytes;
use shoal_aof::AofWriter;
use shoal_config::info_fields::{AOF_APPENDED_BYTES, AOF_SYNCED_BYTES};
use shoal_config::{AppendFsync, AppendOnly};
use shoal_slots::{Instant, Now, ReplOffset, UnixMillis};

use super::AofContext;
use super::annotations::PositionWriter;
use super::group_commit::GroupCommit;
use super::output::{Output, Retry};
use super::reserve::Reserve;
use super::unsynced::{SyncedOffsetTracker, UnsyncedAges};
use crate::data_plane::base::{
    AofPurpose, DataEvent, DiskPurpose, DiskResult, Followup, Lines, LogLevel, Outbox, Sizes, lines,
};
use crate::data_plane::clients::replies::barrier::{Position, Progress};
use crate::data_plane::persistence::position::ReplPosition;
use crate::disk::{DiskError, DiskOperation, FileKey, Lane};

/// The buffer size in bytes above which client writes are paused.
const BUFFERED_MAX: usize = 64 * 1024 * 1024;
/// The lowest value to which the memory budget reduces [`BUFFERED_MAX`].
const BUFFERED_MIN: usize = 256 * 1024;
/// The maximum number of bytes that a replica buffers while AOF writes are failing. Above this
/// limit, the replica discards the buffer and later repairs the AOF with a rewrite.
const UNWRITABLE_MAX: usize = 16 * 1024 * 1024;
/// The maximum age of an unsynced change with `appendfsync everysec`.
const UNSYNCED_MAX: Duration = Duration::from_secs(2);
/// The minimum interval between log messages about write errors.
const ERROR_LOG_INTERVAL: Duration = Duration::from_secs(30);
const NO_BASE: &str = "the rewrite that creates its base file has failed";

/// Whether commands are appended to the AOF.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) enum State {
    #[default]
    Off,
    /// The AOF is enabled, but is waiting for a rewrite to create its base file. While that rewrite
    /// runs, commands go to a temporary incremental file.
    Waiting,
    On,
}

/// Writes and syncs the AOF.
#[derive(Debug, Default)]
pub(super) struct Appender {
    state: State,
    fsync: AppendFsync,
    /// Whether a change to `always` waits until a failed write has succeeded. Exiting would lose that write, which
    /// was acknowledged under the earlier policy.
    postpones_always: bool,
    /// `no-appendfsync-on-rewrite`: skips fsync while a snapshot is running.
    no_fsync_on_rewrite: bool,
    writer: AofWriter,
    positions: PositionWriter,
    output: Output,
    /// When the last sync was requested.
    synced_at: Instant,
    /// The position up to which [`Self::request_sync`] wants the AOF synced.
    sync_requested: u64,
    ages: UnsyncedAges,
    stream: SyncedOffsetTracker,
    /// Whether the AOF was on, and how many bytes were synced, at the previous call to
    /// `take_sync_progress`.
    reported_sync: (bool, u64),
    /// Whether client writes are paused because the disk is too slow.
    writes_paused: bool,
    /// Whether a full resync has replaced the dataset, and no rewrite has stored it yet.
    is_outdated: bool,
    /// Whether startup has found only an RDB file, and no rewrite has stored its data yet.
    lacks_files: bool,
    /// Whether a rewrite has failed since startup, or since the last full resync.
    has_rewrite_failed: bool,
    /// Whether a slot import waits for the buffer to drain.
    import_waits: bool,
    delayed_syncs: u64,
    group: GroupCommit,
    /// The number of clients whose replies wait for a sync.
    waiting_clients: usize,
    pub(super) reserve: Reserve,
    write_error: Option<String>,
    sync_error: Option<String>,
    /// The write error that forced buffered commands to be discarded. It stays set until an AOF
    /// rewrite has put the whole dataset on disk again.
    discard_error: Option<String>,
    error_logged_at: Option<Instant>,
    /// Whether a fatal I/O error has occurred, so that the process is exiting.
    fatal_error: bool,
    /// Whether a shutdown is waiting for the AOF.
    shutting_down: bool,
    /// The total size of the AOF in bytes right after the last rewrite (`aof_base_size` in `INFO`).
    base_size: u64,
    current_size: u64,
    /// The size of the empty base file that startup has created, which the sizes above omit.
    created_base_size: u64,
    /// The delay before each write that `DEBUG AOF-FLUSH-SLEEP` has set, in microseconds.
    flush_sleep: u64,
}

impl Appender {
    pub(super) fn set_options(&mut self, options: &AppendOnly) {
        self.writer.set_timestamps(options.timestamps);
        self.postpones_always = options.fsync == AppendFsync::Always && self.cannot_write();
        if !self.postpones_always {
            self.fsync = options.fsync;
        }
        self.no_fsync_on_rewrite = options.no_fsync_on_rewrite;
    }

    fn take_write_error(&mut self) -> Option<String> {
        if core::mem::take(&mut self.postpones_always) {
            self.fsync = AppendFsync::Always;
        }
        self.write_error.take()
    }

    pub(super) const fn set_flush_sleep(&mut self, micros: u64) {
        self.flush_sleep = micros;
    }

    pub(super) const fn state(&self) -> State {
        self.state
    }

    /// Returns whether commands must be appended to the AOF.
    #[inline]
    pub(super) const fn is_appending(&self) -> bool {
        match self.state {
            State::Off => false,
            State::Waiting => self.output.file().is_some(),
            State::On => true,
        }
    }

    /// Appends a command that was executed in database `db`.
    #[inline]
    pub(super) fn command(&mut self, now: UnixMillis, db: u32, command: &[u8]) {
        if self.is_appending() {
            if command.len() >= BUFFERED_MIN {
                self.output.reserve(command.len());
            }
            self.writer.command(self.output.buffer(), now, db, command);
        }
    }

    pub(super) fn piece(&mut self, now: UnixMillis, db: u32, piece: Bytes) {
        if self.is_appending() {
            // An empty command adds only the `SELECT` and the timestamp that are due.
            self.writer.command(self.output.buffer(), now, db, &[]);
            self.output.push(piece);
        }
    }

    pub(super) fn reserve_buffer(&mut self, len: usize) {
        if self.is_appending() {
            self.output.reserve(len);
        }
    }

    /// Appends the `MULTI` or `EXEC` that frames a transaction.
    pub(super) fn frame(&mut self, now: UnixMillis, command: &[u8]) {
        if self.is_appending() {
            self.writer
                .multi_or_exec(self.output.buffer(), now, command);
        }
    }

    /// Stores the replication position after the commands appended so far.
    pub(super) fn annotate(&mut self, position: ReplPosition, is_final: bool) {
        // A start accepts a first incremental file without a manifest only if that file is empty.
        if self.lacks_files {
            return;
        }
        let has_new_id = self.positions.write(position, is_final, &mut self.output);
        if has_new_id && self.fsync != AppendFsync::No {
            // After a crash, a primary recognizes the replicas that are ahead of it by this ID.
            self.request_sync();
        }
    }

    /// Lets the file end with its last position, if no command has followed that.
    pub(super) fn repeat_position(&mut self) {
        self.positions.repeat(&mut self.output);
    }

    pub(super) fn mark_diverged(&mut self) {
        if self.is_appending() {
            PositionWriter::write_diverged(self.output.buffer());
            self.request_sync();
        }
    }

    pub(super) fn mark_settled(&mut self, offset: ReplOffset) {
        if self.is_appending() && !self.lacks_files {
            PositionWriter::write_settled(offset, self.output.buffer());
        }
    }

    pub(super) fn mark_skipped(&mut self) {
        if self.is_appending() {
            self.positions.write_skipped(&mut self.output);
        }
    }

    /// Makes the following commands and annotations independent of the earlier ones.
    pub(super) fn begin_file(&mut self) {
        self.writer.forget_db();
        self.positions = PositionWriter::default();
        self.output.end_checksum();
    }

    /// Returns the current AOF position: the number of bytes appended since the process started.
    pub(super) const fn position(&self) -> u64 {
        self.output.appended()
    }

    /// Returns whether the AOF is durable up to `position`. Always `false` until the AOF has a base
    /// file.
    pub(super) fn has_synced(&self, position: u64) -> bool {
        self.state == State::On && self.output.synced() >= position
    }

    /// Returns whether an fsync has made more data durable, or the AOF was turned on or off, since
    /// the previous call. Clients blocked in `WAITAOF` then need to be checked again.
    pub(super) fn take_sync_progress(&mut self) -> bool {
        let now = (self.state == State::On, self.output.synced());
        core::mem::replace(&mut self.reported_sync, now) != now
    }

    /// Returns the replication offset up to which the primary's stream is durable in the AOF.
    /// Returns `None` unless the AOF is on.
    ///
    /// `offset` is the offset that this replica has applied. Every command up to `offset` must
    /// already have been appended to the AOF.
    pub(super) fn synced_offset(&mut self, offset: ReplOffset) -> Option<ReplOffset> {
        let position = self.output.appended();
        if position == self.output.submitted() {
            self.stream.note(position, offset, self.output.syncing());
        }
        let synced = self.stream.advance(self.output.synced());
        (self.state == State::On).then_some(synced)
    }

    /// Clears the mapping from AOF positions to replication offsets. The offsets recorded before a
    /// full resync do not apply to the new replication stream.
    pub(super) fn reset_offset_mapping(&mut self) {
        self.stream = SyncedOffsetTracker::default();
    }

    /// Returns the number of bytes that are not written yet.
    pub(super) fn buffered(&self) -> usize {
        self.output.buffered()
    }

    /// Frees the empty buffers if the memory budget leaves little room.
    pub(super) fn shrink(&mut self, context: AofContext) {
        if (context.memory_max).is_some_and(|max| self.memory() as u64 > max / 2) {
            self.output.free_empty_buffers();
        }
    }

    /// Returns the memory allocated for buffers, in bytes.
    pub(super) const fn memory(&self) -> usize {
        self.output.memory()
    }

    /// Returns the current write or fsync error, if any.
    pub(super) fn error(&self) -> Option<&str> {
        let errors = [&self.write_error, &self.sync_error, &self.discard_error];
        let error = errors.into_iter().find_map(Option::as_deref);
        let no_base = || self.needs_repair().then_some(NO_BASE);
        error.or_else(|| self.reserve.shortage()).or_else(no_base)
    }

    /// Returns whether changes were discarded after a write error, so that a rewrite is needed.
    pub(super) const fn has_discarded(&self) -> bool {
        self.discard_error.is_some()
    }

    /// Returns whether AOF writes are failing and the buffer is close to pausing the stream,
    /// in which case a replica must discard the buffer. Never with `always`, where discarding would
    /// acknowledge writes that are not stored.
    pub(super) fn is_overflowing(&self, context: AofContext) -> bool {
        self.cannot_write()
            && self.fsync != AppendFsync::Always
            && self.buffered() >= UNWRITABLE_MAX.min(self.buffered_max(context) / 2)
    }

    /// Returns the buffer size above which writes are paused.
    fn buffered_max(&self, context: AofContext) -> usize {
        // A primary that cannot write refuses writes, and so its buffer does not grow.
        let max = (context.memory_max).filter(|_| context.replica || !self.cannot_write());
        // A buffer doubles when it grows.
        let max = max.and_then(|it| usize::try_from(it / 2).ok());
        max.map_or(BUFFERED_MAX, |it| it.clamp(BUFFERED_MIN, BUFFERED_MAX))
    }

    pub(super) const fn cannot_write(&self) -> bool {
        self.write_error.is_some()
    }

    /// Keeps the [`Reserve`] at `path`, or removes it for `None`. Called on every cron tick.
    pub(super) fn maintain_reserve(&mut self, path: Option<String>, outbox: &mut Outbox) {
        let file = self.output.file().map(|file| file.key);
        // The reserve must not take back the space that it has released for a write.
        let may_grow = !self.cannot_write();
        self.reserve.maintain(path.zip(file), may_grow, outbox);
    }

    /// Returns `true` if appended commands can be written to the file now.
    pub(super) fn has_unwritten(&self) -> bool {
        self.output.ready() > 0
    }

    /// Returns whether `flush` has work to do: some bytes are not yet synced, or the pause of client
    /// writes may have to begin or end.
    #[inline]
    pub(super) const fn wants_flush(&self) -> bool {
        let may_pause =
            self.writes_paused || self.import_waits || self.is_outdated || self.lacks_files;
        (self.output.has_unsynced_bytes() || may_pause) && !self.fatal_error
    }

    /// Starts writing the buffered commands, and starts an fsync if `appendfsync` requires one now.
    /// Called after every event-loop iteration.
    pub(super) fn flush(&mut self, context: AofContext, outbox: &mut Outbox) {
        if !self.wants_flush() {
            return;
        }
        let suspended = self.syncs_are_suspended(context.snapshot);
        // Start the fsync before the next write. With `appendfsync always`, that write has to wait
        // until the earlier writes are synced.
        // After a failure, the regular schedule limits the rate of retries.
        let is_requested = self.awaits_sync(self.sync_requested) && self.sync_error.is_none();
        let is_due = !suspended && self.is_sync_due(outbox.now);
        if self.output.wants_sync() && (is_due || is_requested) {
            // An inline fsync would delay leased reads, and the stream that the replicas must sync too.
            self.sync(!context.synchronous_primary, outbox);
        }
        if self.output.ready() > 0 && !self.is_postponed(suspended, outbox.now.instant) {
            self.write(outbox);
        }
        self.update_write_pause(context, outbox);
    }

    /// Syncs everything that was appended so far as soon as possible, regardless of `appendfsync`.
    pub(super) const fn request_sync(&mut self) {
        self.sync_requested = self.position();
    }

    /// Returns whether the AOF is on, and is not yet durable up to `position`.
    pub(super) fn awaits_sync(&self, position: u64) -> bool {
        self.state == State::On && !self.has_synced(position)
    }

    fn syncs_are_suspended(&self, snapshot: bool) -> bool {
        self.no_fsync_on_rewrite && snapshot
    }

    fn is_sync_due(&self, now: Now) -> bool {
        let second = |at: Instant| at.since(Instant::ORIGIN).as_secs();
        let next_second = second(now.instant) > second(self.synced_at);
        match self.fsync {
            AppendFsync::Always => true,
            AppendFsync::Everysec => next_second,
            // `appendfsync no` normally never syncs. After a failed fsync, retry once per second to
            // detect that the disk has recovered.
            AppendFsync::No => next_second && self.sync_error.is_some(),
        }
    }

    /// Requests an fsync of all written bytes. A brief one runs inline if `may_block`.
    fn sync(&mut self, may_block: bool, outbox: &mut Outbox) {
        let Some(file) = self.output.file().map(|file| file.key) else {
            return;
        };
        let small = self.output.written() - self.output.synced() <= outbox.sizes.aof_inline as u64;
        let target = self.output.begin_sync();
        self.synced_at = outbox.now.instant;
        self.group.sync_began();
        let is_brief = small && self.group.is_fast();
        let lane = if may_block && is_brief && self.fsync == AppendFsync::Always {
            Lane::Now
        } else {
            Lane::Log
        };
        let purpose = DiskPurpose::Aof(AofPurpose::Sync { file, target });
        outbox.submit_disk_op(lane, DiskOperation::Sync { file }, purpose);
    }

    /// Returns whether `appendfsync always` delays the next write, either until the running fsync
    /// completes or until more clients join the group commit.
    fn is_postponed(&mut self, suspended: bool, now: Instant) -> bool {
        self.fsync == AppendFsync::Always
            && (self.output.syncing().is_some()
                || !self.shutting_down
                    && !suspended
                    && self.group.is_waiting(now, self.waiting_clients))
    }

    /// Returns the time at which a write that is delayed for group commit must start.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let deadline = self.group.deadline()?;
        let waits = self.output.syncing().is_none() && self.output.ready() > 0;
        waits.then_some(deadline)
    }

    /// Starts one write of all buffered bytes that can be written now.
    pub(super) fn write(&mut self, outbox: &mut Outbox) {
        let Some(file) = self.output.file().filter(|_| self.output.ready() > 0) else {
            return;
        };
        if self.flush_sleep > 0 {
            outbox.push(DataEvent::Stall(Duration::from_micros(self.flush_sleep)));
        }
        self.output.begin_write();
        self.write_piece(file.key, outbox);
    }

    /// Submits the current piece of the write in progress, if there is one.
    fn write_piece(&self, file: FileKey, outbox: &mut Outbox) {
        let Some(bytes) = self.output.piece() else {
            return;
        };
        let lane = if self.output.syncing().is_some()
            || self.output.write_len() > outbox.sizes.aof_inline
        {
            Lane::Append
        } else {
            Lane::Now
        };
        write_to(file, lane, bytes, outbox);
    }

    /// Pauses client writes while the disk is too slow, and resumes them once it has caught up.
    /// This bounds both the buffer size and the age of unsynced changes. Redis blocks its event
    /// loop instead.
    pub(super) fn update_write_pause(&mut self, context: AofContext, outbox: &mut Outbox) {
        let (buffered, late) = (
            self.output.buffered(),
            self.is_sync_late(context, outbox.now),
        );
        let is_full = if self.writes_paused {
            buffered >= self.buffered_max(context) / 2
        } else {
            buffered > self.buffered_max(context)
        };
        let awaits_base = self.needs_base() && !context.replica && self.error().is_none();
        let writes_paused = late || is_full || awaits_base;
        if writes_paused && !self.writes_paused && late {
            self.delayed_syncs += 1;
            let text = "Asynchronous AOF fsync is taking too long (disk is busy?). \
                 Pausing writes until it completes.";
            outbox.log(LogLevel::Notice, text);
        }
        self.set_writes_paused(writes_paused, outbox);
    }

    pub(super) const fn pauses_writes(&self) -> bool {
        self.writes_paused
    }

    /// Returns whether no write may be acknowledged, because a restart would load the RDB file again
    /// or, despite `always`, the data from before the last full resync.
    pub(super) fn needs_base(&self) -> bool {
        self.lacks_files || self.is_outdated && self.fsync == AppendFsync::Always
    }

    /// Enables an AOF that has no files yet, after startup has loaded the RDB file.
    pub(super) fn wait_for_first_base(&mut self, outbox: &mut Outbox) {
        self.wait_for_base(outbox);
        self.lacks_files = true;
    }

    /// Records that a full resync has replaced the dataset.
    pub(super) fn note_resync(&mut self) {
        (self.is_outdated, self.has_rewrite_failed) = (true, false);
        self.reset_offset_mapping();
    }

    /// Records that a rewrite has failed. Writes that have waited for it are then refused.
    pub(super) const fn note_failed_rewrite(&mut self) {
        self.has_rewrite_failed = true;
    }

    /// Returns whether writes are refused until a rewrite succeeds.
    pub(super) fn needs_repair(&self) -> bool {
        self.has_discarded() || self.needs_base() && self.has_rewrite_failed
    }

    /// Returns whether a slot import must wait for the disk. If so, [`Followup::PauseForDisk`] ends
    /// the wait.
    pub(super) fn hold_import(&mut self, sizes: &Sizes) -> bool {
        let waits = self.is_behind_import(sizes);
        self.import_waits |= waits;
        waits
    }

    /// Returns `false` after a disk error, so that the import fails instead of waiting.
    fn is_behind_import(&self, sizes: &Sizes) -> bool {
        self.is_appending() && self.buffered() > sizes.import_buffered && self.error().is_none()
    }

    fn set_writes_paused(&mut self, writes_paused: bool, outbox: &mut Outbox) {
        let resumes_import = self.import_waits && !self.is_behind_import(&outbox.sizes);
        self.import_waits &= !resumes_import;
        if core::mem::replace(&mut self.writes_paused, writes_paused) != writes_paused
            || resumes_import
        {
            outbox.then(Followup::PauseForDisk(writes_paused));
        }
    }

    /// Returns whether an unsynced change is older than `everysec` allows.
    fn is_sync_late(&mut self, context: AofContext, now: Now) -> bool {
        let monitored = self.fsync == AppendFsync::Everysec
            && !self.syncs_are_suspended(context.snapshot)
            // A late fsync makes the caller pause client writes. Do not report one where a pause is
            // useless. After a disk error, writes are refused anyway. On a replica, the writes come
            // from the primary, which cannot be paused.
            && self.error().is_none()
            && !context.replica;
        if !monitored || self.output.file().is_none() {
            self.ages.forget();
            return false;
        }
        let (end, synced) = (self.output.appended(), self.output.synced());
        self.ages.note(now.instant, end, synced);
        self.ages.oldest(now.instant) > UNSYNCED_MAX
    }

    /// Returns whether replies must be withheld until the next fsync, because they may reveal a
    /// write that is not yet durable. This applies only with `appendfsync always`.
    #[inline]
    pub(super) fn holds_output(&self) -> bool {
        self.fsync == AppendFsync::Always && self.is_appending()
    }

    /// Returns the AOF positions that determine which client replies can be sent. With
    /// `appendfsync always`, replies are withheld until earlier writes are durable.
    ///
    /// `snapshot` is whether a snapshot is running. With `no-appendfsync-on-rewrite`, replies then
    /// wait only for the write, not for an fsync.
    pub(super) fn progress(&self, snapshot: bool) -> Progress {
        let appended = self.output.appended();
        let reached = match self.fsync {
            AppendFsync::Always if !self.syncs_are_suspended(snapshot) => self.output.synced(),
            AppendFsync::Always => self.output.written(),
            _ => appended,
        };
        Progress {
            required: Position(if self.holds_output() { appended } else { 0 }),
            in_flight: Position(self.output.in_flight().unwrap_or(reached)),
            reached: Position(reached),
        }
    }

    pub(super) const fn set_waiting_clients(&mut self, clients: usize) {
        self.waiting_clients = clients;
    }

    /// Handles the result of a write to the AOF file `file`.
    ///
    /// Returns `false` if the write failed and will be retried. If an AOF rewrite is waiting for
    /// this file to be complete, the caller must then fail that rewrite.
    pub(super) fn written(
        &mut self,
        file: FileKey,
        result: DiskResult,
        outbox: &mut Outbox,
    ) -> bool {
        let current = self.output.is_current(file);
        let Err(error) = result else {
            if current && self.output.next_piece() {
                self.write_piece(file, outbox);
            } else if current {
                self.current_size += self.output.note_written();
                if self.take_write_error().is_some() && self.reserve.shortage().is_none() {
                    let text = "AOF write error looks solved, Redis can write again.";
                    outbox.log(LogLevel::Notice, text);
                }
            }
            return true;
        };
        let now = outbox.now.instant;
        if self
            .error_logged_at
            .is_none_or(|last| now.since(last) > ERROR_LOG_INTERVAL)
        {
            self.error_logged_at = Some(now);
            let text = format!("Error writing to the AOF file: {error}", error = error.text);
            outbox.log(LogLevel::Warning, text);
        }
        if !current {
            return true;
        }
        self.output.note_failed();
        if !self.may_retry(&error, outbox) {
            return true;
        }
        self.write_error = Some(error.text);
        self.retry(outbox);
        false
    }

    /// Returns whether a failed write may be retried after `error`. Otherwise the process exits.
    fn may_retry(&mut self, error: &DiskError, outbox: &mut Outbox) -> bool {
        if self.fsync != AppendFsync::Always || self.reserve.release(self.buffered(), error, outbox)
        {
            return true;
        }
        self.fatal_error = true;
        let text =
            "Can't recover from AOF write error when the AOF fsync policy is 'always'. Exiting...";
        outbox.fatal(text.to_owned());
        false
    }

    /// Retries a failed write, after truncating any partial data. Called on every cron tick.
    pub(super) fn retry(&mut self, outbox: &mut Outbox) {
        match self.output.retry() {
            None => {}
            Some(Retry::Write(file, bytes)) => write_to(file.key, Lane::Append, bytes, outbox),
            Some(Retry::Truncate(file)) => {
                let cut = DiskOperation::SetLen {
                    file: file.key,
                    len: file.len,
                };
                let purpose = DiskPurpose::Aof(AofPurpose::Truncate(file.key));
                outbox.submit_disk_op(Lane::Log, cut, purpose);
            }
        }
    }

    /// Handles the result of truncating the file to remove the partial data of a failed write.
    pub(super) fn truncated(&mut self, file: FileKey, result: DiskResult, outbox: &mut Outbox) {
        if !self.output.is_current(file) || !self.output.has_failed() {
            return;
        }
        self.output.note_truncation(result.is_ok());
        if let Err(error) = result {
            let text = format!(
                "Could not remove short write from the append-only file.  Redis may refuse to load the AOF the next \
                 time it starts.  ftruncate: {error}"
            );
            outbox.log(LogLevel::Warning, text);
            self.may_retry(&error, outbox);
        }
    }

    /// Handles the result of an fsync of the AOF file `file`.
    ///
    /// Returns `false` if the fsync failed and will be retried. If an AOF rewrite is waiting for
    /// this file to be durable, the caller must then fail that rewrite.
    pub(super) fn synced(
        &mut self,
        file: FileKey,
        target: u64,
        result: DiskResult,
        took: Duration,
        outbox: &mut Outbox,
    ) -> bool {
        if result.is_ok() {
            self.group.sync_took(took);
        }
        if !self.output.is_current(file) {
            // The AOF was disabled, and this was the last fsync of its file. Mark the data as
            // synced even if the fsync failed, so that the waiting clients are released.
            self.output.note_detached_synced(target);
            if let Err(error) = result {
                let text = format!("Fail to fsync the AOF file: {error}");
                outbox.log(LogLevel::Warning, text);
            }
            return true;
        }
        self.group
            .sync_ended(outbox.now.instant, self.waiting_clients);
        match result {
            Ok(_) => {
                self.output.note_synced(target);
                self.sync_error = None;
                true
            }
            Err(error) => {
                self.output.note_sync_failed();
                self.sync_failed(error, outbox)
            }
        }
    }

    fn sync_failed(&mut self, error: DiskError, outbox: &mut Outbox) -> bool {
        if self.fsync == AppendFsync::Always {
            self.fatal_error = true;
            outbox.fatal(format!(
                "Can't persist AOF for fsync error when the AOF fsync policy is 'always': {error}. Exiting..."
            ));
            return true;
        }
        if self.sync_error.is_none() {
            let text = format!("Fail to fsync the AOF file: {error}");
            outbox.log(LogLevel::Warning, text);
        }
        self.sync_error = Some(error.text);
        false
    }

    /// Marks the point at which a rewrite's snapshot starts (the cut point). Earlier commands go to
    /// the current incremental file, and later commands to the next one.
    pub(super) const fn cut(&mut self) {
        self.output.cut();
    }

    /// Cancels a rewrite's switch to a new incremental file, so that all buffered and later
    /// commands go to the current file.
    pub(super) const fn cancel_cut(&mut self) {
        self.output.cancel_cut();
    }

    /// Returns whether every command that precedes the rewrite's snapshot is durable in the old
    /// incremental file. Starts an fsync if the commands are written but not yet synced.
    pub(super) fn sync_to_cut_point(&mut self, outbox: &mut Outbox) -> bool {
        if !self.output.is_written_to_cut_point() {
            return false;
        }
        if self.output.is_synced() {
            return true;
        }
        if self.output.syncing().is_none() {
            self.sync(true, outbox);
        }
        false
    }

    /// Switches to a new, empty incremental file and closes the previous one.
    pub(super) fn switch_to(&mut self, file: FileKey, outbox: &mut Outbox) {
        if let Some(old) = self.output.switch_to(file, 0) {
            let close = DiskOperation::Close { file: old.key };
            outbox.submit_disk_op(Lane::Log, close, DiskPurpose::Cleanup);
        }
    }

    /// Records that a rewrite has installed a base file of `base_len` bytes.
    pub(super) fn base_file_installed(&mut self, base_len: u64) {
        if self.state == State::Off {
            return;
        }
        self.state = State::On;
        (self.discard_error, self.is_outdated) = (None, false);
        self.lacks_files = false;
        let increment = self.output.file().map_or(0, |file| file.len);
        self.set_sizes(base_len + increment, base_len + increment);
    }

    pub(super) const fn set_sizes(&mut self, base: u64, current: u64) {
        self.base_size = base;
        self.current_size = current;
        self.created_base_size = 0;
    }

    pub(super) const fn note_created_base(&mut self, size: u64) {
        self.created_base_size = size;
    }

    /// Returns the total size of the files, in bytes.
    pub(super) const fn size_on_disk(&self) -> u64 {
        self.current_size + self.created_base_size
    }

    /// Returns two sizes of the whole AOF in bytes: right after the last rewrite, and now.
    pub(super) const fn sizes(&self) -> (u64, u64) {
        (self.base_size, self.current_size)
    }

    /// Starts appending to `file`, which has `len` bytes, after the AOF was loaded.
    pub(super) fn open(&mut self, file: FileKey, len: u64, now: Now) {
        self.state = State::On;
        self.output.switch_to(file, len);
        self.synced_at = now.instant;
    }

    /// Enables the AOF and clears earlier I/O errors. The AOF stays in the `Waiting` state until a
    /// rewrite has created its base file.
    pub(super) fn wait_for_base(&mut self, outbox: &mut Outbox) {
        self.state = State::Waiting;
        if self.sync_error.take().is_some() {
            let text = "AOF reopen, just ignore the AOF fsync error in bio job";
            outbox.log(LogLevel::Warning, text);
        }
        if self.take_write_error().is_some() {
            let text = "AOF reopen, just ignore the last error.";
            outbox.log(LogLevel::Warning, text);
        }
    }

    /// Discards the buffered commands and stops appending to the current file. Returns that file,
    /// for the caller to close.
    pub(super) fn discard(&mut self) -> Option<FileKey> {
        let (file, _) = self.output.end()?;
        self.output.note_detached_synced(self.output.submitted());
        // Clear `write_error`, because it would block the rewrite that repairs the AOF in a new
        // file. Keep the error in `discard_error` instead.
        if let Some(error) = self.take_write_error() {
            self.discard_error = Some(error);
        }
        Some(file.key)
    }

    /// Stops using an AOF file that cannot be written. Discards the buffered commands, truncates
    /// the file after its last complete write, and closes it.
    ///
    /// From then on, no write counts as durable until a rewrite has created a new base file.
    pub(super) fn abandon_file(&mut self, outbox: &mut Outbox) {
        self.state = State::Waiting;
        self.sync_error = None;
        let len = self.output.file().map(|file| file.len);
        let Some((file, len)) = self.discard().zip(len) else {
            return;
        };
        // A retry of the failed write may still be running in the `Lane::Append` queue. Use the
        // same queue, so that the file is truncated and closed only after that retry.
        for operation in [
            DiskOperation::SetLen { file, len },
            DiskOperation::Close { file },
        ] {
            outbox.submit_disk_op(Lane::Append, operation, DiskPurpose::Cleanup);
        }
    }

    /// Disables the AOF: writes the remaining bytes, then syncs and closes the file.
    pub(super) fn close(&mut self, outbox: &mut Outbox) {
        self.state = State::Off;
        (self.discard_error, self.is_outdated) = (None, false);
        self.lacks_files = false;
        let Some((file, rest)) = self.output.end() else {
            return;
        };
        let file = file.key;
        for piece in rest {
            write_to(file, Lane::Append, piece, outbox);
        }
        let target = self.output.submitted();
        // Queue the fsync and the close behind the AOF writes, so that they run after any write
        // that is still in progress.
        let sync = DiskPurpose::Aof(AofPurpose::Sync { file, target });
        outbox.submit_disk_op(Lane::Append, DiskOperation::Sync { file }, sync);
        let close = DiskOperation::Close { file };
        outbox.submit_disk_op(Lane::Append, close, DiskPurpose::Cleanup);
        self.writer.forget_db();
        self.set_writes_paused(false, outbox);
    }

    /// Sets whether a shutdown is in progress. During a shutdown, an fsync is not delayed to
    /// collect more clients (group commit).
    pub(super) const fn set_shutting_down(&mut self, shutting_down: bool) {
        self.shutting_down = shutting_down;
    }

    pub(super) const fn is_shutting_down(&self) -> bool {
        self.shutting_down
    }

    /// Starts the next write or fsync that the AOF needs before a shutdown. Returns `true` when
    /// there is nothing left to wait for: the AOF is fully synced, or it cannot be written.
    pub(super) fn finish(&mut self, context: AofContext, outbox: &mut Outbox) -> bool {
        self.flush(context, outbox);
        if self.output.file().is_none() || !self.output.has_unsynced_bytes() {
            return true;
        }
        if self.output.has_failed() {
            let text = "Cannot write the last commands to the AOF file. Exit anyway.";
            outbox.log(LogLevel::Warning, text);
            return true;
        }
        if !self.output.is_writing() && self.output.wants_sync() {
            self.sync(true, outbox);
        }
        false
    }

    /// Returns whether all appended commands are written, or `None` if the files lack data.
    pub(super) const fn has_written_all(&self) -> Option<bool> {
        if self.output.has_failed() || self.has_discarded() || self.lacks_files {
            None
        } else {
            Some(self.output.written() == self.output.appended())
        }
    }

    /// Returns the `INFO` fields about buffered writes and fsyncs.
    pub(super) fn lines(&self) -> Lines {
        let mut lines = lines! {
            "aof_buffer_length": self.buffered(),
            "aof_pending_bio_fsync": u8::from(self.output.syncing().is_some()),
            "aof_delayed_fsync": self.delayed_syncs,
        };
        if self.awaits_sync(self.position()) {
            lines.extend(lines! {
                AOF_APPENDED_BYTES: self.position(),
                AOF_SYNCED_BYTES: self.output.synced(),
            });
        }
        lines
    }
}

fn write_to(file: FileKey, lane: Lane, bytes: Bytes, outbox: &mut Outbox) {
    let purpose = DiskPurpose::Aof(AofPurpose::Write(file));
    outbox.submit_disk_op(lane, DiskOperation::Write { file, bytes }, purpose);
}
