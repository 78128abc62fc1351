//! From memory to the disk: one write per turn, and a sync when `appendfsync` says so.
//!
//! A write gets no further than the system's cache, where it survives the end of this process. That is quick, and so it
//! happens before clients are answered. Only during a sync the system may make it wait: then another thread writes, what
//! comes meanwhile is written together afterwards, and no client waits for it.
//!
//! With `always` nothing is written during a sync, and clients that caused a write, or may have seen it, wait for the next
//! sync. Then none could be answered meanwhile, and a disk that syncs in less time than two threads need to tell each other
//! about it is waited for on the spot. With `everysec` a sync is asked for once a second; while it takes too long, writes are
//! held back, so that never more than the changes of [`UNSYNCED_MAX`] can be lost.
//!
//! With `always` a log that cannot be written ends the process: what was executed cannot be taken back, and clients must not
//! be told of it. Otherwise writes are refused until the disk takes them again; nothing that waits is lost.
//!
//! A replica cannot refuse its primary's writes. Once [`UNWRITABLE_MAX`] bytes wait for a failing
//! disk, it discards them and appends nothing more to the existing files, which therefore remain a
//! prefix of the history. A rewrite then replaces them, as when the AOF is first enabled.

use core::time::Duration;

use bytes::Bytes;
use shoal_aof::LogWriter;
use shoal_config::{AppendFsync, AppendOnly};
use shoal_slots::{Instant, Now, ReplOffset, UnixMillis};

use super::group_commit::GroupCommit;
use super::output::{Output, Retry};
use super::unsynced::{Ages, StreamMarks};
use super::{LogPurpose, Surroundings};
use crate::data_plane::DataEvent;
use crate::data_plane::clients::replies::barrier::{Position, Progress};
use crate::data_plane::commands::info::{Lines, lines};
use crate::data_plane::event::LogLevel;
use crate::data_plane::outbox::{Followup, Outbox};
use crate::data_plane::persistence::files::{DiskPurpose, DiskResult};
use crate::disk::{DiskError, DiskOperation, FileKey, Lane};

/// How many bytes may wait for the disk before writes are held back.
const BUFFERED_MAX: usize = 64 * 1024 * 1024;
/// The number of bytes that a replica buffers while the AOF cannot be written.
const UNWRITABLE_MAX: usize = 16 * 1024 * 1024;
/// How old a change may get before it is synced, with `everysec`.
const UNSYNCED_MAX: Duration = Duration::from_secs(2);
/// To copy more than this takes longer than all clients should wait.
const AT_ONCE_MAX: usize = 1024 * 1024;
/// How long an error that repeats itself is not logged again.
const COMPLAINT_PERIOD: Duration = Duration::from_secs(30);

/// Whether changes are logged.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) enum State {
    /// No.
    #[default]
    Off,
    /// They are to be, but there is no base yet: they go to a file of their own as soon as the base is begun.
    Waiting,
    /// Yes.
    On,
}

/// Writes and syncs the AOF.
#[derive(Debug, Default)]
pub(super) struct Appender {
    state: State,
    fsync: AppendFsync,
    /// `no-appendfsync-on-rewrite`: nothing is synced while a snapshot keeps the disk busy.
    no_fsync_on_rewrite: bool,
    writer: LogWriter,
    output: Output,
    /// When the last sync was requested.
    synced_at: Instant,
    ages: Ages,
    stream: StreamMarks,
    /// What the plane was last told: whether there is a log, and how far it is synced.
    told: (bool, u64),
    /// The disk is too slow: writes wait.
    slow: bool,
    delayed_syncs: u64,
    group: GroupCommit,
    /// The number of clients whose replies wait for a sync.
    waiting_clients: usize,
    write_error: Option<String>,
    sync_error: Option<String>,
    /// The write error that caused changes to be discarded, until a rewrite has restored them.
    discard_error: Option<String>,
    complained: Option<Instant>,
    /// An error that ends the process.
    lost: bool,
    /// The process is about to end.
    ending: bool,
    /// Bytes of all files when the last rewrite ended, and now.
    base_size: u64,
    current_size: u64,
    /// `DEBUG AOF-FLUSH-SLEEP`, in microseconds.
    flush_sleep: u64,
}

impl Appender {
    pub(super) fn set_options(&mut self, options: &AppendOnly) {
        self.writer.set_timestamps(options.timestamps);
        self.fsync = options.fsync;
        self.no_fsync_on_rewrite = options.no_fsync_on_rewrite;
    }

    pub(super) const fn set_flush_sleep(&mut self, micros: u64) {
        self.flush_sleep = micros;
    }

    pub(super) const fn state(&self) -> State {
        self.state
    }

    /// Whether changes are to be told to the log.
    #[inline]
    pub(super) const fn is_fed(&self) -> bool {
        match self.state {
            State::Off => false,
            State::Waiting => self.output.file().is_some(),
            State::On => true,
        }
    }

    /// A command of this database happened.
    #[inline]
    pub(super) fn command(&mut self, now: UnixMillis, db: u32, command: &[u8]) {
        if self.is_fed() {
            self.writer.command(self.output.buffer(), now, db, command);
        }
    }

    /// The frame of a transaction happened: `MULTI` or `EXEC`.
    pub(super) fn frame(&mut self, now: UnixMillis, command: &[u8]) {
        if self.is_fed() {
            self.writer.frame(self.output.buffer(), now, command);
        }
    }

    /// What is written next selects its database again.
    pub(super) const fn forget_db(&mut self) {
        self.writer.forget_db();
    }

    /// The position of what was appended last.
    pub(super) const fn position(&self) -> u64 {
        self.output.appended()
    }

    /// Whether everything up to here is on the disk. Not while the first base is being made, whatever was written.
    pub(super) fn has_synced(&self, position: u64) -> bool {
        self.state == State::On && self.output.synced() >= position
    }

    /// Whether `has_synced` may answer otherwise than when this was asked last.
    pub(super) fn has_synced_more(&mut self) -> bool {
        let now = (self.state == State::On, self.output.synced());
        core::mem::replace(&mut self.told, now) != now
    }

    /// The stream has come to `offset`, and all of it is appended: how far it is synced. `None` without a log.
    pub(super) fn synced_offset(&mut self, offset: ReplOffset) -> Option<ReplOffset> {
        let position = self.output.appended();
        if position == self.output.given() {
            self.stream.note(position, offset, self.output.syncing());
        }
        let synced = self.stream.advance(self.output.synced());
        (self.state == State::On).then_some(synced)
    }

    /// The stream begins anew.
    pub(super) fn forget_stream(&mut self) {
        self.stream = StreamMarks::default();
    }

    /// Bytes that wait to be written.
    pub(super) fn buffered(&self) -> usize {
        self.output.buffered()
    }

    /// How much memory they take.
    pub(super) const fn memory(&self) -> usize {
        self.output.memory()
    }

    /// Why writing or syncing fails.
    pub(super) fn error(&self) -> Option<&str> {
        let errors = [&self.write_error, &self.sync_error, &self.discard_error];
        errors.into_iter().find_map(Option::as_deref)
    }

    /// Returns whether changes were discarded after a write error, so that a rewrite is needed.
    pub(super) const fn has_discarded(&self) -> bool {
        self.discard_error.is_some()
    }

    /// Returns whether writing fails and the buffer exceeds a replica's limit.
    pub(super) fn is_overflowing(&self) -> bool {
        self.cannot_write() && self.buffered() > UNWRITABLE_MAX
    }

    pub(super) const fn cannot_write(&self) -> bool {
        self.write_error.is_some()
    }

    /// Returns `true` if appended commands can be written to the file now.
    pub(super) fn has_unwritten(&self) -> bool {
        self.output.ready() > 0
    }

    /// Whether `flush` has something to do.
    #[inline]
    pub(super) const fn wants_flush(&self) -> bool {
        (self.output.is_behind() || self.slow) && !self.lost
    }

    /// Gives the disk what was appended. Called at the end of every turn.
    pub(super) fn flush(&mut self, around: Surroundings, outbox: &mut Outbox) {
        if !self.wants_flush() {
            return;
        }
        let suspended = self.syncs_are_suspended(around.snapshot);
        // First what is written: with `always` nothing more is before it is synced.
        if !suspended && self.output.wants_sync() && self.is_sync_due(outbox.now) {
            self.sync(outbox);
        }
        if self.output.ready() > 0 && !self.is_postponed(suspended, outbox.now.instant) {
            self.write(outbox);
        }
        self.watch(around, outbox);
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
            // Only to see whether one that failed succeeds by now.
            AppendFsync::No => next_second && self.sync_error.is_some(),
        }
    }

    /// Asks for a sync of everything that is written.
    fn sync(&mut self, outbox: &mut Outbox) {
        let Some(file) = self.output.file().map(|file| file.key) else {
            return;
        };
        let small = self.output.written() - self.output.synced() <= AT_ONCE_MAX as u64;
        let target = self.output.begin_sync();
        self.synced_at = outbox.now.instant;
        self.group.sync_began();
        let lane = match self.fsync == AppendFsync::Always && small && self.group.is_quick() {
            true => Lane::Now,
            false => Lane::Log,
        };
        let purpose = DiskPurpose::Log(LogPurpose::Sync { file, target });
        outbox.ask_disk(lane, DiskOperation::Sync { file }, purpose);
    }

    /// Whether a write waits: for the sync that is under way, to get one of its own with all that came meanwhile; or for
    /// others that are about to come.
    fn is_postponed(&mut self, suspended: bool, now: Instant) -> bool {
        self.fsync == AppendFsync::Always
            && (self.output.syncing().is_some()
                || !self.ending && !suspended && self.group.is_waiting(now, self.waiting_clients))
    }

    /// When a write that waits for others goes without them.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let deadline = self.group.deadline()?;
        let waits = self.output.syncing().is_none() && self.output.ready() > 0;
        waits.then_some(deadline)
    }

    /// Gives the disk everything at once, as far as it can take it.
    pub(super) fn write(&mut self, outbox: &mut Outbox) {
        let Some(file) = self.output.file().filter(|_| self.output.ready() > 0) else {
            return;
        };
        if self.flush_sleep > 0 {
            outbox.push(DataEvent::Stall(Duration::from_micros(self.flush_sleep)));
        }
        let bytes = self.output.take_ready();
        let lane = match self.output.syncing().is_some() || bytes.len() > AT_ONCE_MAX {
            true => Lane::Append,
            false => Lane::Now,
        };
        write_to(file.key, lane, bytes, outbox);
    }

    /// Neither must memory grow with what a slow disk does not take, nor the time whose changes could be lost: writes wait
    /// for it. The reference server stands still.
    pub(super) fn watch(&mut self, around: Surroundings, outbox: &mut Outbox) {
        let (buffered, late) = (
            self.output.buffered(),
            self.is_sync_late(around, outbox.now),
        );
        let slow = match self.slow {
            true => late || buffered >= BUFFERED_MAX / 2,
            false => late || buffered > BUFFERED_MAX,
        };
        if slow && !self.slow && late {
            self.delayed_syncs += 1;
            let text =
                "Asynchronous AOF fsync is taking too long (disk is busy?). Writes wait for it.";
            outbox.log(LogLevel::Notice, text);
        }
        self.set_slow(slow, outbox);
    }

    fn set_slow(&mut self, slow: bool, outbox: &mut Outbox) {
        if core::mem::replace(&mut self.slow, slow) != slow {
            outbox.then(Followup::PauseForDisk(slow));
        }
    }

    /// Whether more could be lost than `everysec` promises.
    fn is_sync_late(&mut self, around: Surroundings, now: Now) -> bool {
        let promised = self.fsync == AppendFsync::Everysec
            && !self.syncs_are_suspended(around.snapshot)
            // Then writes are refused, or come from the primary.
            && self.error().is_none()
            && !around.replica;
        if !promised || self.output.file().is_none() {
            self.ages.forget();
            return false;
        }
        let (end, synced) = (self.output.appended(), self.output.synced());
        self.ages.note(now.instant, end, synced);
        self.ages.oldest(now.instant) > UNSYNCED_MAX
    }

    /// Whether clients wait for the disk before they read what may tell of a change.
    #[inline]
    pub(super) fn holds_output(&self) -> bool {
        self.fsync == AppendFsync::Always && self.is_fed()
    }

    /// Returns the positions for the reply barrier.
    pub(super) fn progress(&self, snapshot: bool) -> Progress {
        let appended = self.output.appended();
        let reached = match self.fsync {
            AppendFsync::Always if !self.syncs_are_suspended(snapshot) => self.output.synced(),
            AppendFsync::Always => self.output.written(),
            _ => appended,
        };
        Progress {
            required: Position(if self.holds_output() { appended } else { 0 }),
            in_flight: Position(self.output.under_way().unwrap_or(reached)),
            reached: Position(reached),
        }
    }

    pub(super) const fn set_waiting_clients(&mut self, clients: usize) {
        self.waiting_clients = clients;
    }

    /// The disk answered a write to this file. False if what is before a cut cannot be completed now.
    pub(super) fn written(
        &mut self,
        file: FileKey,
        result: DiskResult,
        outbox: &mut Outbox,
    ) -> bool {
        let current = self.output.is_current(file);
        let Err(error) = result else {
            if current {
                self.current_size += self.output.note_written();
                if self.write_error.take().is_some() {
                    let text = "AOF write error looks solved, Redis can write again.";
                    outbox.log(LogLevel::Notice, text);
                }
            }
            return true;
        };
        let now = outbox.now.instant;
        if self
            .complained
            .is_none_or(|last| now.since(last) > COMPLAINT_PERIOD)
        {
            self.complained = Some(now);
            let text = format!("Error writing to the AOF file: {error}", error = error.text);
            outbox.log(LogLevel::Warning, text);
        }
        if !current {
            return true;
        }
        self.output.note_failed();
        if self.fsync == AppendFsync::Always {
            self.lost = true;
            outbox.give_up(
                "Can't recover from AOF write error when the AOF fsync policy is 'always'. Exiting..."
                    .to_owned(),
            );
            return true;
        }
        self.write_error = Some(error.text);
        self.retry(outbox);
        false
    }

    /// First what may be there of a failed write is cut off, then it is written again. Called in every cron turn.
    pub(super) fn retry(&mut self, outbox: &mut Outbox) {
        match self.output.retry() {
            None => {}
            Some(Retry::Write(file, bytes)) => write_to(file.key, Lane::Append, bytes, outbox),
            Some(Retry::CutOff(file)) => {
                let cut = DiskOperation::SetLen {
                    file: file.key,
                    len: file.len,
                };
                let purpose = DiskPurpose::Log(LogPurpose::CutOff(file.key));
                outbox.ask_disk(Lane::Log, cut, purpose);
            }
        }
    }

    /// The disk answered whether what may be there of a failed write is cut off.
    pub(super) fn cut_off(&mut self, file: FileKey, result: DiskResult, outbox: &mut Outbox) {
        if !self.output.is_current(file) || !self.output.has_failed() {
            return;
        }
        self.output.note_cut_off(result.is_ok());
        if let Err(error) = result {
            let text = format!(
                "Could not remove short write from the append-only file.  Redis may refuse to load the AOF the next \
                 time it starts.  ftruncate: {error}"
            );
            outbox.log(LogLevel::Warning, text);
        }
    }

    /// The disk answered a sync of this file. False if what is before a cut cannot be completed now.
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
            // The log was switched off: no client waits for more of it.
            self.output.note_ended(target);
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
            self.lost = true;
            outbox.give_up(format!(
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

    /// What is appended from now on belongs to the next file.
    pub(super) const fn cut(&mut self) {
        self.output.cut();
    }

    /// There is no next file.
    pub(super) const fn mend(&mut self) {
        self.output.mend();
    }

    /// Whether everything before the cut is written and synced; asks for the sync that is missing.
    pub(super) fn completes_cut(&mut self, outbox: &mut Outbox) -> bool {
        if !self.output.is_cut_off() {
            return false;
        }
        if self.output.is_synced() {
            return true;
        }
        if self.output.syncing().is_none() {
            self.sync(outbox);
        }
        false
    }

    /// What is appended goes to this new file.
    pub(super) fn switch_to(&mut self, file: FileKey, outbox: &mut Outbox) {
        if let Some(old) = self.output.switch_to(file, 0) {
            let close = DiskOperation::Close { file: old.key };
            outbox.ask_disk(Lane::Log, close, DiskPurpose::Cleanup);
        }
    }

    /// There is a new base of this length: everything before it counts no more.
    pub(super) fn rebased(&mut self, base_len: u64) {
        if self.state == State::Off {
            return;
        }
        self.state = State::On;
        self.discard_error = None;
        let increment = self.output.file().map_or(0, |file| file.len);
        self.set_sizes(base_len + increment, base_len + increment);
    }

    pub(super) const fn set_sizes(&mut self, base: u64, current: u64) {
        self.base_size = base;
        self.current_size = current;
    }

    /// Bytes of all files when the last rewrite ended, and now.
    pub(super) const fn sizes(&self) -> (u64, u64) {
        (self.base_size, self.current_size)
    }

    /// A log that was loaded goes on in this file.
    pub(super) fn open(&mut self, file: FileKey, len: u64, now: Now) {
        self.state = State::On;
        self.output.switch_to(file, len);
        self.synced_at = now.instant;
    }

    /// There is to be a log, as soon as it has a base. What was wrong with an earlier one is forgotten.
    pub(super) fn wait_for_base(&mut self, outbox: &mut Outbox) {
        self.state = State::Waiting;
        if self.sync_error.take().is_some() {
            let text = "AOF reopen, just ignore the AOF fsync error in bio job";
            outbox.log(LogLevel::Warning, text);
        }
        if self.write_error.take().is_some() {
            let text = "AOF reopen, just ignore the last error.";
            outbox.log(LogLevel::Warning, text);
        }
    }

    /// There is no base for what was appended: it is forgotten. Returns its file.
    pub(super) fn discard(&mut self) -> Option<FileKey> {
        let (file, _) = self.output.end()?;
        self.output.note_ended(self.output.given());
        // The next rewrite uses a new file, and must not be blocked by an error of this one.
        if let Some(error) = self.write_error.take() {
            self.discard_error = Some(error);
        }
        Some(file.key)
    }

    /// Discards the buffer and closes the file after its last complete write. No position counts as
    /// synced until there is a new base.
    pub(super) fn abandon_file(&mut self, outbox: &mut Outbox) {
        self.state = State::Waiting;
        self.sync_error = None;
        let len = self.output.file().map(|file| file.len);
        let Some((file, len)) = self.discard().zip(len) else {
            return;
        };
        // A retried write may still be in progress on this lane.
        for operation in [
            DiskOperation::SetLen { file, len },
            DiskOperation::Close { file },
        ] {
            outbox.ask_disk(Lane::Append, operation, DiskPurpose::Cleanup);
        }
    }

    /// There is no log any more: what was appended is written and synced, and nothing more.
    pub(super) fn close(&mut self, outbox: &mut Outbox) {
        self.state = State::Off;
        self.discard_error = None;
        let Some((file, rest)) = self.output.end() else {
            return;
        };
        let file = file.key;
        if !rest.is_empty() {
            write_to(file, Lane::Append, rest, outbox);
        }
        let target = self.output.given();
        // All behind each other, and behind a write that is under way.
        let sync = DiskPurpose::Log(LogPurpose::Sync { file, target });
        outbox.ask_disk(Lane::Append, DiskOperation::Sync { file }, sync);
        let close = DiskOperation::Close { file };
        outbox.ask_disk(Lane::Append, close, DiskPurpose::Cleanup);
        self.writer.forget_db();
        self.set_slow(false, outbox);
    }

    /// The process is about to end, or is not: then no client is waited for.
    pub(super) const fn set_ending(&mut self, ending: bool) {
        self.ending = ending;
    }

    pub(super) const fn is_ending(&self) -> bool {
        self.ending
    }

    /// Takes the next step towards a log that has everything. True if there is none.
    pub(super) fn finish(&mut self, around: Surroundings, outbox: &mut Outbox) -> bool {
        self.flush(around, outbox);
        if self.output.file().is_none() || !self.output.is_behind() {
            return true;
        }
        if self.output.has_failed() {
            let text = "The end of the AOF file cannot be written. Exit anyway.";
            outbox.log(LogLevel::Warning, text);
            return true;
        }
        if !self.output.is_writing() && self.output.wants_sync() {
            self.sync(outbox);
        }
        false
    }

    /// Whether everything that was appended is written. `None`: it cannot be.
    pub(super) const fn has_written_all(&self) -> Option<bool> {
        match self.output.has_failed() || self.has_discarded() {
            true => None,
            false => Some(self.output.written() == self.output.appended()),
        }
    }

    /// What `INFO` says of the bytes on their way.
    pub(super) fn lines(&self) -> Lines {
        lines! {
            "aof_buffer_length": self.buffered(),
            "aof_pending_bio_fsync": u8::from(self.output.syncing().is_some()),
            "aof_delayed_fsync": self.delayed_syncs,
        }
    }
}

fn write_to(file: FileKey, lane: Lane, bytes: Bytes, outbox: &mut Outbox) {
    let purpose = DiskPurpose::Log(LogPurpose::Write(file));
    outbox.ask_disk(lane, DiskOperation::Write { file, bytes }, purpose);
}
