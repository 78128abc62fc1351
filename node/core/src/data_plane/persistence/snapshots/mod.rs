//! Snapshots on their way out: into a file, or straight to replicas. One at a time.
//!
//! A job shows the moment when it began, whatever is written meanwhile; the keyspace sees to that. Here it is driven: a
//! bounded piece per call, for as long as the disk or the replicas have room for more. Another snapshot that is wanted
//! meanwhile waits in line, or is refused as the reference server refuses.

mod backlog;
mod file;
mod header;
mod pace;
mod scheduler;
mod transfer;

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use shoal_config::Config;
use shoal_keyspace::{Keyspace, SnapshotOptions, SnapshotWriter};
use shoal_rdb::Family;
use shoal_replication::{FullSync, Primary, SnapshotFilter, SnapshotReader};
use shoal_slots::{Instant, Now};

pub(crate) use backlog::{BacklogGauge, BacklogLimiter};
pub(crate) use file::{SnapshotFile, SnapshotStep};
pub(crate) use header::Header;
pub(crate) use pace::Pace;
pub(crate) use scheduler::Scheduler;
pub(crate) use transfer::TransferStep;

use super::files::DiskResult;
use crate::data_plane::event::LogLevel;
use crate::data_plane::outbox::{Followup, Outbox};
use crate::data_plane::settings::Saving;
use crate::disk::FileKey;
use crate::messages::Ticket;
use backlog::{Backlog, Throttle};
use pace::Stride;
use transfer::Transfer;

/// How much is handed over at a time, at least.
const PIECE: usize = 64 * 1024;
/// The longest single write to a file, so that progress within a large value is visible.
const WRITE_MAX: usize = 1024 * 1024;
/// How long after a failure nothing is tried again without being asked for.
const RETRY_DELAY_SECS: u64 = 5;
/// How long a command is held back at most.
const HELD_MAX: Duration = Duration::from_secs(1);

/// What a snapshot is made for, and who waits for it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Purpose {
    /// `BGSAVE`, or a save point that was reached.
    Background,
    /// `SAVE`: this client waits.
    Save(Ticket),
    /// `DEBUG RELOAD`: this client waits, and what was saved is then loaded.
    Reload(Ticket, ReloadOptions),
    /// `FLUSHALL`: the file must not keep what is gone.
    Flush,
    /// The last file before the process ends.
    Shutdown,
    /// A file for replicas that cannot take a stream of unknown length; otherwise as `BGSAVE`.
    SyncByFile(FullSync),
    /// Straight to replicas, without a file.
    Sync(FullSync),
    /// The new base of the append-only log, which then takes it over.
    Rewrite,
}

/// How `DEBUG RELOAD` loads.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct ReloadOptions {
    /// What is there goes first.
    pub(crate) flush: bool,
    /// Keys that are there already are replaced.
    pub(crate) merge: bool,
}

impl Purpose {
    /// Whether it is what the reference server makes in a child process of the kind that `BGSAVE` starts.
    const fn is_background(self) -> bool {
        matches!(self, Self::Background | Self::SyncByFile(_) | Self::Sync(_))
    }

    /// Whether it becomes the file `dbfilename`.
    const fn is_saved(self) -> bool {
        !matches!(self, Self::Sync(_) | Self::Rewrite)
    }

    /// What of the data is wanted.
    const fn filter(self) -> SnapshotFilter {
        match self {
            Self::Sync(sync) | Self::SyncByFile(sync) => sync.request.filter,
            _ => SnapshotFilter::Everything,
        }
    }

    /// Whose servers are to read it, if only one family can.
    fn reader(self) -> Option<Family> {
        let (Self::Sync(sync) | Self::SyncByFile(sync)) = self else {
            return None;
        };
        Some(match sync.request.reader? {
            SnapshotReader::Redis => Family::Redis,
            SnapshotReader::Valkey => Family::Valkey,
        })
    }
}

/// What a snapshot needs to begin.
pub(crate) struct NewSnapshot {
    pub(crate) purpose: Purpose,
    /// It has everything behind it that stands before the keys.
    pub(crate) writer: SnapshotWriter,
    /// Where it goes, unless to replicas.
    pub(crate) file: Option<SnapshotFile>,
    /// How many changes no file has yet.
    pub(crate) unsaved: u64,
    pub(crate) pid: u32,
}

/// How a snapshot ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ended {
    pub(crate) purpose: Purpose,
    /// It is complete.
    pub(crate) done: bool,
    /// How many changes are in a file now that were not before.
    pub(crate) saved: u64,
}

/// What is remembered of snapshots that were saved.
#[derive(Clone, Debug, Default)]
pub(crate) struct SaveStatus {
    /// Seconds of the Unix epoch. At the start everything counts as saved.
    pub(crate) last_save: u64,
    /// The same moment on the monotonic clock, from which save points are measured.
    saved_at: Instant,
    /// When the last background save started.
    tried_at: Instant,
    /// Whether the last one in the background failed.
    pub(crate) failed: bool,
    /// How long the last one in the background took.
    pub(crate) last_took: Option<Duration>,
    /// The most memory that was kept for the last one in the background, in bytes.
    pub(crate) last_memory: u64,
    /// As `last_memory`, for the last one that was to become the base of the log.
    pub(crate) last_rewrite_memory: u64,
    /// How many were begun.
    pub(crate) saves: u64,
}

/// The snapshot that is being made.
#[derive(Debug)]
struct Job {
    purpose: Purpose,
    started: Now,
    /// The changes that no file had when it began.
    unsaved: u64,
    /// There is more to be written.
    writing: bool,
    /// All of it, if no keys are wanted.
    without_keys: Vec<u8>,
    /// Keys that the pace knows of.
    paced: u64,
    pace: Pace,
    /// The most memory that was kept for it, in bytes.
    memory_peak: u64,
    file: Option<SnapshotFile>,
    /// The total number of bytes queued for the disk or the replicas.
    handed_over: u64,
    /// The result of [`Self::queued`] at the last check.
    queued_memory: usize,
    backlog: Backlog,
    /// The backlog could not be bounded, so the snapshot will not be completed.
    aborted: bool,
}

impl Job {
    /// Gives bytes to the disk, or to replicas.
    fn hand_over(&mut self, bytes: Vec<u8>, primary: &mut Primary, outbox: &mut Outbox) {
        self.handed_over += bytes.len() as u64;
        let mut bytes = Bytes::from(bytes);
        match &mut self.file {
            Some(file) => {
                while !bytes.is_empty() {
                    file.write(bytes.split_to(bytes.len().min(WRITE_MAX)), outbox);
                }
            }
            None if bytes.is_empty() => {}
            None => primary.snapshot_chunk(bytes),
        }
    }

    /// Returns the number of bytes that wait for the disk or the slowest replica.
    fn queued(&self, primary: &Primary) -> usize {
        match &self.file {
            Some(file) => file.outstanding(),
            None => primary.slowest_receiver().map_or(0, |(_, queued)| queued),
        }
    }

    /// Returns the number of bytes that the disk or the slowest replica has accepted.
    fn consumed(&self, primary: &Primary) -> u64 {
        self.handed_over.saturating_sub(self.queued(primary) as u64)
    }

    /// Returns whether the queue is short enough for the walk to continue.
    fn has_room(&self, primary: &Primary) -> bool {
        match &self.file {
            Some(file) => file.has_room(),
            None => primary.snapshot_room() > 0,
        }
    }
}

/// Commands that wait because they would change a huge value that the snapshot has not written yet.
///
/// Such a change has to write all of the old value first. The command is held back instead, while the snapshot writes that
/// value in parts and other clients go on. Not for long: where the snapshot itself has to wait for the disk or a replica, or
/// where no command can be held (scripts that name other keys than they declared, expiry, the stream of a primary), the value
/// is written in one go.
#[derive(Debug, Default)]
struct Holding {
    /// Since when some are held.
    since: Option<Instant>,
    /// How many large values were written then.
    written: u64,
    /// It took too long: the snapshot holds back nothing any more.
    over: bool,
}

/// The job that runs, those that wait, and what became of earlier ones.
#[derive(Debug)]
pub(crate) struct Snapshots {
    job: Option<Box<Job>>,
    /// They begin in this order, as soon as nothing else runs.
    line: VecDeque<Purpose>,
    /// `BGSAVE` is to begin as soon as it can.
    scheduled: bool,
    holding: Holding,
    throttle: Throttle,
    stride: Stride,
    status: SaveStatus,
    /// The file of a full resync that is being sent to replicas.
    pub(crate) transfer: Transfer,
}

impl Snapshots {
    pub(crate) fn new(now: Now) -> Self {
        Self {
            job: None,
            line: VecDeque::new(),
            scheduled: false,
            holding: Holding::default(),
            throttle: Throttle::default(),
            stride: Stride::default(),
            transfer: Transfer::default(),
            status: SaveStatus {
                last_save: seconds(now),
                saved_at: now.instant,
                ..SaveStatus::default()
            },
        }
    }

    /// Whether a snapshot is being made, or about to be.
    pub(crate) fn is_busy(&self) -> bool {
        self.job.is_some() || !self.line.is_empty()
    }

    /// Whether `BGSAVE`, or what the reference server counts as such, is under way.
    pub(crate) fn is_saving_in_background(&self) -> bool {
        let running = self.job.as_ref().map(|job| job.purpose);
        let mut all = running.iter().chain(&self.line);
        all.any(|purpose| purpose.is_background())
    }

    /// Since when it runs.
    pub(crate) fn background_since(&self) -> Option<Now> {
        let job = self.job.as_ref()?;
        job.purpose.is_background().then_some(job.started)
    }

    /// Whether a snapshot is being made that becomes the base of the append-only log.
    pub(crate) fn is_rewriting(&self) -> bool {
        let job = self.job.as_ref();
        job.is_some_and(|job| job.purpose == Purpose::Rewrite)
    }

    pub(crate) const fn status(&self) -> &SaveStatus {
        &self.status
    }

    /// The file of the job, until it has its name.
    pub(crate) fn unfinished_file(&self) -> Option<&str> {
        let file = self.job.as_ref()?.file.as_ref()?;
        Some(file.aside())
    }

    /// The memory that the snapshot keeps: what forked servers call copy-on-write. In bytes.
    ///
    /// That is what [the keyspace](Keyspace::snapshot_memory) keeps for it, plus the bytes queued
    /// for the disk or the replicas.
    pub(crate) fn memory(&self, keyspace: &Keyspace) -> u64 {
        let job = self.job.as_ref();
        let queued = job.map_or(0, |job| {
            let file = job.file.as_ref();
            file.map_or(job.queued_memory, SnapshotFile::outstanding)
        });
        (keyspace.snapshot_memory() + queued) as u64
    }

    /// The most that the job has kept so far, in bytes.
    pub(crate) fn memory_peak(&self) -> u64 {
        self.job.as_ref().map_or(0, |job| job.memory_peak)
    }

    /// Of so many changes since the last file those that matter: what was before a `FLUSHALL` does not, as its empty file is
    /// on its way.
    pub(crate) fn unsaved(&self, changes: u64) -> u64 {
        let flushed = self.job.as_ref();
        let flushed = flushed.filter(|job| job.purpose == Purpose::Flush);
        changes.saturating_sub(flushed.map_or(0, |job| job.unsaved))
    }

    /// `SAVE` counts among what was begun.
    pub(crate) const fn count_save(&mut self) {
        self.status.saves += 1;
    }

    /// `BGSAVE SCHEDULE`.
    pub(crate) const fn schedule(&mut self) {
        self.scheduled = true;
    }

    /// Takes that back. False if nothing was scheduled.
    pub(crate) const fn unschedule(&mut self) -> bool {
        core::mem::replace(&mut self.scheduled, false)
    }

    /// Whether one is to be saved without being asked for now: a save point is reached, or it was scheduled.
    pub(crate) fn is_save_due(
        &mut self,
        changes: u64,
        saving: &Saving,
        outbox: &mut Outbox,
    ) -> bool {
        let elapsed = |at| outbox.now.instant.since(at).as_secs();
        let soon_after_failure =
            self.status.failed && elapsed(self.status.tried_at) <= RETRY_DELAY_SECS;
        if self.is_busy() || soon_after_failure {
            return false;
        }
        let since = elapsed(self.status.saved_at);
        let mut points = saving.points.iter();
        let reached = points.find(|(seconds, least)| changes >= *least && since > *seconds);
        if let Some((seconds, least)) = reached {
            let text = format!("{least} changes in {seconds} seconds. Saving...");
            outbox.log(LogLevel::Notice, text);
            return true;
        }
        self.unschedule()
    }

    /// Whether a snapshot may begin now. If not, it begins when those before it have ended.
    pub(crate) fn wait_in_line(&mut self, purpose: Purpose) -> bool {
        let busy = self.is_busy();
        if busy {
            self.line.push_back(purpose);
        }
        busy
    }

    /// The first in line, if nothing else runs.
    pub(crate) fn next_in_line(&mut self) -> Option<Purpose> {
        if self.job.is_some() {
            return None;
        }
        self.line.pop_front()
    }

    /// Those in the background that have not begun will not.
    pub(crate) fn clear_line(&mut self) {
        self.line.retain(|waits| !waits.is_background());
    }

    /// Begins a snapshot of this moment. Its first piece is written by [`Self::advance`].
    pub(crate) fn begin(&mut self, new: NewSnapshot, keyspace: &mut Keyspace, outbox: &mut Outbox) {
        let (purpose, now, pid) = (new.purpose, outbox.now, new.pid);
        let mut without_keys = Vec::new();
        match new.writer {
            SnapshotWriter::Rdb(writer) if purpose.filter() != SnapshotFilter::Everything => {
                without_keys = writer.finish();
            }
            writer => {
                let mut options = SnapshotOptions::new(now.unix());
                options.with_usage = keyspace.options().policy.needs_clocks();
                let begun = keyspace.begin_snapshot(writer, options);
                debug_assert!(begun.is_ok(), "nothing else makes snapshots of these keys");
            }
        }
        self.holding = Holding::default();
        self.job = Some(Box::new(Job {
            purpose,
            started: now,
            unsaved: new.unsaved,
            writing: true,
            without_keys,
            paced: 0,
            pace: Pace::from(now.instant),
            memory_peak: 0,
            file: new.file,
            handed_over: 0,
            queued_memory: 0,
            backlog: Backlog::new(keyspace.memory_used()),
            aborted: false,
        }));
        let what = match purpose {
            Purpose::Background | Purpose::SyncByFile(_) => {
                self.status.saves += 1;
                self.status.tried_at = now.instant;
                "saving"
            }
            Purpose::Sync(_) => "RDB transfer",
            _ => return,
        };
        let text = format!("Background {what} started by pid {pid}");
        outbox.log(LogLevel::Notice, text);
    }

    /// When the job wants to go on; `None` while it waits for the disk or a replica.
    pub(crate) fn due(&self, primary: &Primary, saving: &Saving) -> Option<Instant> {
        let job = self.job.as_ref().filter(|job| job.writing)?;
        // `rdb-key-save-delay` must not prolong a pause of writes.
        let delay = if self.throttle.is_pausing_writes() {
            0
        } else {
            saving.key_delay
        };
        job.has_room(primary).then(|| job.pace.next(delay))
    }

    /// Writes a piece, if it is time and there is room. Returns how the job ended, if it did.
    pub(crate) fn advance(
        &mut self,
        keyspace: &mut Keyspace,
        primary: &mut Primary,
        saving: &Saving,
        outbox: &mut Outbox,
    ) -> Option<Ended> {
        let now = outbox.now;
        self.due(primary, saving)
            .filter(|due| *due <= now.instant)?;
        // Before what was kept is handed over: it is never more than then.
        let memory = self.memory(keyspace);
        let job = self.job.as_mut()?;
        job.memory_peak = job.memory_peak.max(memory);
        let stride = self.stride.take();
        // Slow means one key at a time.
        let budget = if saving.key_delay > 0 { 1 } else { stride };
        let more = keyspace.advance_snapshot(now.unix(), budget);
        let done = keyspace.snapshot_progress().map_or(0, |all| all.done);
        job.pace
            .spend(done.saturating_sub(job.paced), saving.key_delay);
        job.paced = done;
        if keyspace.snapshot_buffered() >= PIECE || !more {
            job.hand_over(keyspace.take_snapshot_bytes(), primary, outbox);
            job.backlog.walk_advanced();
        }
        if more {
            self.look_after_held(keyspace, outbox);
            return None;
        }
        let rest = keyspace.finish_snapshot();
        let rest = rest.unwrap_or_else(|| core::mem::take(&mut job.without_keys));
        job.hand_over(rest, primary, outbox);
        job.writing = false;
        self.throttle.snapshot_completed();
        if let Some(file) = &job.file {
            file.finish(outbox);
            self.release_held(outbox);
            return None;
        }
        self.end(true, outbox)
    }

    /// The shell says how long the last `handle_timeout` took.
    pub(crate) fn call_took(&mut self, time: Duration) {
        self.stride.took(time);
    }

    /// The disk did a step for a job, or could not. Returns how the job ended, if it did.
    pub(crate) fn step_done(
        &mut self,
        file: FileKey,
        step: SnapshotStep,
        result: DiskResult,
        config: &Config,
        outbox: &mut Outbox,
    ) -> Option<Ended> {
        let all = &mut self.job.as_mut()?.file;
        let known = all.as_mut().filter(|known| known.is(file))?;
        if let Err(error) = result {
            let text = known.failure(step, &error, &config.dir());
            outbox.log(LogLevel::Warning, text);
            if let Some(file) = all.take() {
                file.discard(outbox);
            }
            return self.end(false, outbox);
        }
        match known.step_done(step, outbox) {
            true => self.end(true, outbox),
            false => None,
        }
    }

    fn end(&mut self, done: bool, outbox: &mut Outbox) -> Option<Ended> {
        let job = self.job.take()?;
        self.release_held(outbox);
        let (purpose, status) = (job.purpose, &mut self.status);
        let saved = done && purpose.is_saved();
        if saved {
            outbox.log(LogLevel::Notice, "DB saved on disk");
            status.last_save = seconds(outbox.now);
            status.saved_at = outbox.now.instant;
            status.failed = false;
        }
        if purpose == Purpose::Rewrite {
            status.last_rewrite_memory = job.memory_peak;
        }
        if purpose.is_background() {
            status.last_memory = job.memory_peak;
            status.last_took = Some(outbox.now.instant.since(job.started.instant));
            status.failed |= !done && purpose.is_saved();
            let what = match purpose {
                Purpose::Sync(_) => "transfer",
                _ => "saving",
            };
            let (level, end) = match done {
                true => (LogLevel::Notice, "terminated with success"),
                false => (LogLevel::Warning, "error"),
            };
            outbox.log(level, format!("Background {what} {end}"));
        }
        Some(Ended {
            purpose,
            done,
            saved: if saved { job.unsaved } else { 0 },
        })
    }

    /// Gives the job up: what was written goes, and a client that waits for it is told nothing.
    pub(crate) fn stop(&mut self, keyspace: &mut Keyspace, outbox: &mut Outbox) -> Option<Purpose> {
        let job = self.job.take()?;
        keyspace.abort_snapshot();
        self.release_held(outbox);
        if let Some(file) = job.file {
            file.discard(outbox);
        }
        Some(job.purpose)
    }

    /// Whether the job is of no use now that its replicas are gone. A whole file is where files are wanted anyway.
    pub(crate) fn is_for_nobody(&self, saving: &Saving) -> bool {
        let purpose = self.job.as_ref().map(|job| job.purpose);
        match purpose {
            Some(Purpose::Sync(_)) => true,
            Some(Purpose::SyncByFile(_)) => saving.points.is_empty(),
            _ => false,
        }
    }

    /// Returns whether writes have to save old values for a snapshot.
    pub(crate) fn is_writing(&self) -> bool {
        self.job.as_ref().is_some_and(|job| job.writing)
    }

    /// Whether commands have to ask if the job needs what they would change.
    pub(crate) fn is_holding(&self) -> bool {
        !self.holding.over && self.is_writing()
    }

    /// A command waits until the job has this value, which is written next.
    pub(crate) fn hold(&mut self, db: usize, key: &[u8], keyspace: &mut Keyspace, now: Now) {
        keyspace.hurry_snapshot(db, key, now.unix());
        self.holding.since.get_or_insert(now.instant);
        self.holding.written = keyspace.snapshot_large_done();
    }

    /// The job went on, or time passed: commands that wait may try again, if there is reason.
    pub(crate) fn look_after_held(&mut self, keyspace: &Keyspace, outbox: &mut Outbox) {
        let Some(since) = self.holding.since else {
            return;
        };
        let late = outbox.now.instant.since(since) > HELD_MAX;
        if late || keyspace.snapshot_large_done() != self.holding.written {
            self.holding.over |= late;
            self.release_held(outbox);
        }
    }

    fn release_held(&mut self, outbox: &mut Outbox) {
        if self.holding.since.take().is_some() {
            outbox.then(Followup::ReleaseHeld);
        }
    }
}

/// Seconds of the Unix epoch.
const fn seconds(now: Now) -> u64 {
    now.unix_micros / 1_000_000
}
