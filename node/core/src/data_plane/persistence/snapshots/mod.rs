//! Writes snapshots, one at a time, to a file or directly to replicas.
//!
//! There is no fork. The keyspace preserves the point-in-time view by saving the old value of a key
//! before a write changes it. This module serializes the keyspace in small steps, between which
//! clients are served, as long as the disk or the replicas keep up. A snapshot requested meanwhile
//! is queued, or refused where Redis refuses it.

mod cow_buffer;
mod culprits;
mod file;
mod header;
mod pace;
mod transfer;

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use shoal_config::Config;
use shoal_keyspace::{Keyspace, SnapshotOptions, SnapshotWriter};
use shoal_rdb::Family;
use shoal_replication::{FullSync, Primary, RdbFlavor, SnapshotFilter};
use shoal_slots::{Instant, Now};

use crate::data_plane::base::{
    DiskResult, Followup, LogLevel, Outbox, PersistenceSettings, ReloadOptions, SnapshotStep,
};
use crate::disk::FileKey;
use crate::messages::Ticket;
use cow_buffer::{CowBuffer, Throttle, Wait};
use pace::StepSize;
use transfer::Transfer;

pub(crate) use cow_buffer::{CowGauge, CowLimiter};
pub(crate) use file::SnapshotFile;
pub(crate) use header::{CLUSTER_AUX, EMPTY_START_AUX, Header, JOURNAL_AUX, LOST_AOF_AUX};
pub(crate) use pace::Pace;

/// The delay before an automatic save is retried after a failure.
const RETRY_DELAY_SECS: u64 = 5;
/// Once a command has waited this long for a large value to be saved, the snapshot saves the value
/// without waiting for the disk or the replicas, as far as the pool has room.
const WRITE_DELAY_MAX: Duration = Duration::from_secs(1);

/// The reason for a snapshot.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Purpose {
    /// `BGSAVE`, or a save point that was reached.
    Background,
    /// `SAVE`, with the ID of the request to answer.
    Save(Ticket),
    /// A set-aside file, which the node never loads or replaces.
    SetAside,
    /// `DEBUG RELOAD`, which loads the file afterward, with the ID of the request to answer.
    Reload(Ticket, ReloadOptions),
    /// The save that follows `FLUSHALL`, so that the RDB file does not keep the deleted keys.
    Flush,
    /// The save of the keys of a slot import. Unlike that of a background save, its failure does
    /// not make the node refuse writes.
    Import,
    /// The final save before a shutdown.
    Shutdown,
    /// A disk-based full resync, for replicas that must be sent the snapshot's length before its
    /// data. It writes `dbfilename`, so it also counts as a `BGSAVE`.
    SyncByFile(FullSync),
    /// A diskless full resync.
    Sync(FullSync),
    /// The base file of an AOF rewrite.
    Rewrite,
}

impl Purpose {
    /// Returns whether this snapshot counts as a background save: `BGSAVE`, a save point or a full
    /// resync. Redis runs these in an RDB child process.
    const fn is_background(self) -> bool {
        matches!(self, Self::Background | Self::SyncByFile(_) | Self::Sync(_))
    }

    /// Returns whether the snapshot is saved as `dbfilename`.
    pub(crate) const fn is_saved(self) -> bool {
        !matches!(self, Self::Sync(_) | Self::Rewrite | Self::SetAside)
    }

    /// Returns which part of the dataset the snapshot includes.
    const fn filter(self) -> SnapshotFilter {
        match self {
            Self::Sync(sync) | Self::SyncByFile(sync) => sync.request.filter,
            _ => SnapshotFilter::Everything,
        }
    }

    /// For a full resync, returns the RDB variant (Redis or Valkey) that the replicas require.
    /// Returns `None` if they have no requirement, or for any other snapshot.
    fn reader(self) -> Option<Family> {
        let (Self::Sync(sync) | Self::SyncByFile(sync)) = self else {
            return None;
        };
        Some(match sync.request.reader? {
            RdbFlavor::Redis => Family::Redis,
            RdbFlavor::Valkey => Family::Valkey,
        })
    }
}

/// The parameters for starting a snapshot.
pub(crate) struct NewSnapshot {
    pub(crate) purpose: Purpose,
    /// The serializer, which has already written the AUX fields and function libraries.
    pub(crate) writer: SnapshotWriter,
    /// The destination file, or `None` for a diskless full resync.
    pub(crate) file: Option<SnapshotFile>,
    /// The number of changes since the last save.
    pub(crate) unsaved: u64,
    pub(crate) pid: u32,
}

/// The result of a snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SnapshotResult {
    pub(crate) purpose: Purpose,
    /// Whether the snapshot succeeded.
    pub(crate) done: bool,
    /// The number of dataset changes that this snapshot has saved to the RDB file. The caller
    /// subtracts it from the count of unsaved changes.
    pub(crate) saved: u64,
}

/// Statistics about earlier saves.
#[derive(Clone, Debug, Default)]
pub(crate) struct SaveStatus {
    /// The time of the last save in Unix seconds. Initially the startup time.
    pub(crate) last_save: u64,
    /// The time of the last save on the monotonic clock. Save points are measured from it.
    saved_at: Instant,
    /// When the last background save started.
    tried_at: Instant,
    /// Whether the last background save failed.
    pub(crate) failed: bool,
    /// The duration of the last background snapshot.
    pub(crate) last_took: Option<Duration>,
    /// The peak memory overhead of the last background snapshot, in bytes.
    pub(crate) last_memory: u64,
    /// The peak memory overhead of the last AOF rewrite, in bytes.
    pub(crate) last_rewrite_memory: u64,
    /// The number of saves started.
    pub(crate) saves: u64,
    /// The number of snapshots started, for any purpose.
    pub(crate) begun: u64,
    /// The value of `begun` just after the start of the last snapshot that reached `dbfilename`.
    pub(crate) last_saved: u64,
}

/// The running snapshot.
#[derive(Debug)]
struct Job {
    purpose: Purpose,
    started: Now,
    /// The number of unsaved changes when the snapshot started.
    unsaved: u64,
    /// Whether keys are still being serialized. Once this is `false`, only disk operations can
    /// remain.
    writing: bool,
    /// The complete RDB data of a snapshot for a replica that asked for no keys
    /// (`REPLCONF RDB-FILTER-ONLY`). Empty for other snapshots.
    without_keys: Vec<u8>,
    /// The number of keys that the snapshot had serialized after its previous step. The next
    /// `rdb-key-save-delay` wait covers only the keys serialized since then.
    paced: u64,
    pace: Pace,
    /// The peak memory overhead, in bytes.
    memory_peak: u64,
    file: Option<SnapshotFile>,
    /// The total number of bytes queued for the disk or the replicas.
    total_queued: u64,
    /// The size in bytes of the snapshot's output queue at the last measurement. The queue holds
    /// the data that the disk or the slowest replica has not accepted yet.
    queued_memory: usize,
    cow_buffer: CowBuffer,
    /// Whether the snapshot was aborted, because writes buffered too many old values or the disk
    /// stalled.
    aborted: bool,
}

impl Job {
    /// Queues bytes for the disk or the replicas.
    fn queue_output(&mut self, bytes: Vec<u8>, primary: &mut Primary, outbox: &mut Outbox) {
        self.total_queued += bytes.len() as u64;
        let mut bytes = Bytes::from(bytes);
        match &mut self.file {
            Some(file) => {
                while !bytes.is_empty() {
                    let len = bytes.len().min(outbox.sizes.snapshot_write);
                    file.write(bytes.split_to(len), outbox);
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
        self.total_queued
            .saturating_sub(self.queued(primary) as u64)
    }

    /// Returns whether the disk or the replicas can accept more data, so that more keys may be
    /// serialized.
    fn has_room(&self, primary: &Primary) -> bool {
        match &self.file {
            Some(file) => file.has_room() && file.outstanding() < self.cow_buffer.window,
            None => primary.snapshot_room() > 0,
        }
    }
}

/// Tracks write commands that wait until the running snapshot has saved a large value.
///
/// A write must first serialize the key's old value if the snapshot has not saved it yet. Doing
/// that at once for a large value would block all clients. The command therefore waits while the
/// snapshot saves the value in parts.
///
/// The value is still serialized at once if a script modifies it and cannot be restarted. If
/// the pool has no room for that, the snapshot is aborted.
#[derive(Debug, Default)]
struct DelayedWrites {
    /// When the first of the waiting commands was delayed.
    since: Option<Instant>,
    /// The number of large values that the snapshot had saved when the first of the waiting commands
    /// was delayed. The waiting commands are retried as soon as the snapshot has saved one more.
    written: u64,
    /// Whether a command has waited longer than [`WRITE_DELAY_MAX`] for a large value to be saved.
    /// For the rest of the snapshot, such values are then saved even if the output queue is full.
    over: bool,
    /// Present while the commands depend on the disk or the replicas, because the pool is full.
    wait: Option<Wait>,
}

impl DelayedWrites {
    const fn are_urgent(&self) -> bool {
        self.over && self.since.is_some()
    }
}

/// The running snapshot, the queued ones, and save statistics.
#[derive(Debug)]
pub(crate) struct Snapshots {
    job: Option<Box<Job>>,
    /// Snapshots that start in this order after the running one.
    queue: VecDeque<Purpose>,
    /// Whether `BGSAVE SCHEDULE` is pending.
    scheduled: bool,
    delayed: DelayedWrites,
    throttle: Throttle,
    step_size: StepSize,
    status: SaveStatus,
    /// The fingerprint of the last file that was completed.
    pub(crate) last_file: shoal_aof::Fingerprint,
    /// The file of a full resync that is being sent to replicas.
    pub(crate) transfer: Transfer,
}

impl Snapshots {
    pub(crate) fn new(now: Now) -> Self {
        Self {
            job: None,
            queue: VecDeque::new(),
            scheduled: false,
            delayed: DelayedWrites::default(),
            throttle: Throttle::default(),
            step_size: StepSize::default(),
            last_file: shoal_aof::Fingerprint::default(),
            transfer: Transfer::default(),
            status: SaveStatus {
                last_save: seconds(now),
                saved_at: now.instant,
                ..SaveStatus::default()
            },
        }
    }

    /// Returns whether a snapshot is running or queued.
    pub(crate) fn is_busy(&self) -> bool {
        self.job.is_some() || !self.queue.is_empty()
    }

    /// Returns whether a `BGSAVE` or a snapshot for a full resync is running or queued.
    pub(crate) fn is_saving_in_background(&self) -> bool {
        let running = self.job.as_ref().map(|job| job.purpose);
        let mut all = running.iter().chain(&self.queue);
        all.any(|purpose| purpose.is_background())
    }

    /// Returns whether the save that follows a flush is running or queued.
    pub(crate) fn is_saving_flush(&self) -> bool {
        let is_running = (self.job.as_ref()).is_some_and(|job| job.purpose == Purpose::Flush);
        is_running || self.queue.contains(&Purpose::Flush)
    }

    /// Returns the start time of the running background snapshot, if any.
    pub(crate) fn background_since(&self) -> Option<Now> {
        let job = self.job.as_ref()?;
        job.purpose.is_background().then_some(job.started)
    }

    /// Returns whether the running snapshot is going to replace `dbfilename`.
    pub(crate) fn is_writing_rdb_file(&self) -> bool {
        self.job.as_ref().is_some_and(|job| job.purpose.is_saved())
    }

    /// Returns whether the running snapshot is for an AOF rewrite.
    pub(crate) fn is_rewriting(&self) -> bool {
        let job = self.job.as_ref();
        job.is_some_and(|job| job.purpose == Purpose::Rewrite)
    }

    pub(crate) const fn status(&self) -> &SaveStatus {
        &self.status
    }

    /// Returns the path of the running snapshot's temporary file.
    pub(crate) fn unfinished_file(&self) -> Option<&str> {
        let file = self.job.as_ref()?.file.as_ref()?;
        Some(file.temp_path())
    }

    /// Returns the snapshot's memory overhead in bytes, which corresponds to Redis' copy-on-write
    /// size.
    ///
    /// This is [`Keyspace::snapshot_memory`] plus the bytes queued for the disk or the replicas.
    pub(crate) fn memory(&self, keyspace: &Keyspace) -> u64 {
        let job = self.job.as_ref();
        let queued = job.map_or(0, |job| {
            let file = job.file.as_ref();
            file.map_or(job.queued_memory, SnapshotFile::outstanding)
        });
        (keyspace.snapshot_memory() + queued) as u64
    }

    /// Returns the peak memory overhead of the running snapshot, in bytes.
    pub(crate) fn memory_peak(&self) -> u64 {
        self.job.as_ref().map_or(0, |job| job.memory_peak)
    }

    /// Returns the number of changes to report as unsaved. `changes` is the number of changes since
    /// the last completed save.
    ///
    /// The save that follows `FLUSHALL` is special: its changes are reported as saved while it is
    /// still running.
    pub(crate) fn unsaved(&self, changes: u64) -> u64 {
        let flushed = self.job.as_ref();
        let flushed = flushed.filter(|job| job.purpose == Purpose::Flush);
        changes.saturating_sub(flushed.map_or(0, |job| job.unsaved))
    }

    /// Increments `rdb_saves` in `INFO` for a save that is not a background save.
    pub(crate) const fn count_save(&mut self) {
        self.status.saves += 1;
    }

    /// Records a background save that could not start as a failure.
    pub(crate) const fn note_refused(&mut self, now: Now) {
        (self.status.failed, self.status.tried_at) = (true, now.instant);
    }

    /// Handles `BGSAVE SCHEDULE`.
    pub(crate) const fn schedule(&mut self) {
        self.scheduled = true;
    }

    /// Cancels a scheduled `BGSAVE`. Returns whether there was one.
    pub(crate) const fn unschedule(&mut self) -> bool {
        core::mem::replace(&mut self.scheduled, false)
    }

    /// Returns whether to start a background save now, for a save point or `BGSAVE SCHEDULE`.
    pub(crate) fn is_save_due(
        &mut self,
        changes: u64,
        saving: &PersistenceSettings,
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

    /// Queues a snapshot that cannot start yet.
    pub(crate) fn enqueue(&mut self, purpose: Purpose) {
        self.queue.push_back(purpose);
    }

    /// Queues a [`Purpose::Import`], unless one is already waiting.
    pub(crate) fn enqueue_for_import(&mut self) {
        if !self.queue.contains(&Purpose::Import) {
            self.enqueue(Purpose::Import);
        }
    }

    /// Dequeues the next snapshot, unless one is running.
    pub(crate) fn dequeue(&mut self) -> Option<Purpose> {
        if self.job.is_some() {
            return None;
        }
        self.queue.pop_front()
    }

    /// Cancels the background saves and full resync snapshots that are queued but have not started.
    pub(crate) fn clear_queue(&mut self) {
        self.queue.retain(|waits| !waits.is_background());
    }

    /// Starts a snapshot of the current dataset. The keys are serialized by later calls to
    /// [`Self::advance`].
    pub(crate) fn begin(&mut self, new: NewSnapshot, keyspace: &mut Keyspace, outbox: &mut Outbox) {
        let (purpose, now, pid) = (new.purpose, outbox.now, new.pid);
        let mut without_keys = Vec::new();
        match new.writer {
            SnapshotWriter::Rdb(writer) if purpose.filter() != SnapshotFilter::Everything => {
                without_keys = writer.finish();
            }
            writer => {
                let mut options = SnapshotOptions::new(now.unix());
                options.with_usage = keyspace.options().policy.is_lru_or_lfu();
                let begun = keyspace.begin_snapshot(writer, options);
                debug_assert!(
                    begun.is_ok(),
                    "only one snapshot of the keyspace runs at a time"
                );
            }
        }
        self.delayed = DelayedWrites::default();
        self.status.begun += 1;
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
            total_queued: 0,
            queued_memory: 0,
            cow_buffer: CowBuffer::new(keyspace.memory_used()),
            aborted: false,
        }));
        let what = match purpose {
            Purpose::Background | Purpose::SyncByFile(_) => {
                self.status.saves += 1;
                self.status.tried_at = now.instant;
                "saving"
            }
            Purpose::Sync(_) => "RDB transfer",
            Purpose::Import => return self.count_save(),
            _ => return,
        };
        let text = format!("Background {what} started by pid {pid}");
        outbox.log(LogLevel::Notice, text);
    }

    /// Returns the time at which the snapshot can continue, or `None` while it waits for the disk
    /// or a replica.
    pub(crate) fn due(&self, primary: &Primary, saving: &PersistenceSettings) -> Option<Instant> {
        let job = self.job.as_ref().filter(|job| job.writing)?;
        if self.delayed.are_urgent() && (job.cow_buffer.may_overrun || job.has_room(primary)) {
            return Some(Instant::ORIGIN);
        }
        // Ignore `rdb-key-save-delay` while writes are paused for this snapshot, so that it does
        // not prolong the pause.
        let delay = if self.throttle.is_pausing_writes() {
            0
        } else {
            saving.key_delay
        };
        job.has_room(primary).then(|| job.pace.next(delay))
    }

    /// Serializes the next few keys, if a step is due and the disk or the replicas can accept more.
    /// Returns the result if the snapshot has ended.
    pub(crate) fn advance(
        &mut self,
        keyspace: &mut Keyspace,
        primary: &mut Primary,
        saving: &PersistenceSettings,
        outbox: &mut Outbox,
    ) -> Option<SnapshotResult> {
        let now = outbox.now;
        self.due(primary, saving)
            .filter(|due| *due <= now.instant)?;
        // Record the snapshot's peak memory overhead before serializing more keys. The overhead is
        // highest now, because the keyspace still holds the old values saved by write commands.
        let memory = self.memory(keyspace);
        let job = self.job.as_mut()?;
        job.memory_peak = job.memory_peak.max(memory);
        let step_size = self.step_size.take();
        // `rdb-key-save-delay` applies to each key, so serialize one at a time.
        let is_paced = saving.key_delay > 0 && !self.delayed.are_urgent();
        let budget = if is_paced { 1 } else { step_size };
        let more = keyspace.advance_snapshot(now.unix(), budget);
        let done = keyspace.snapshot_progress().map_or(0, |all| all.done);
        job.pace
            .spend(done.saturating_sub(job.paced), saving.key_delay);
        job.paced = done;
        if keyspace.snapshot_buffered() >= outbox.sizes.snapshot_output || !more {
            let bytes = keyspace.take_snapshot_bytes();
            if job.has_room(primary) {
                job.cow_buffer.scan_advanced();
            } else {
                job.cow_buffer.queued_for_waiting_write(bytes.len());
            }
            job.queue_output(bytes, primary, outbox);
        }
        if more {
            self.poll_held(keyspace, outbox);
            return None;
        }
        if job.without_keys.is_empty() {
            self.throttle.note_sizes(job);
        }
        let rest = keyspace.finish_snapshot();
        let rest = rest.unwrap_or_else(|| core::mem::take(&mut job.without_keys));
        job.queue_output(rest, primary, outbox);
        job.writing = false;
        self.throttle.forget_overflows();
        if let Some(file) = &mut job.file {
            file.finish(outbox);
            self.retry_delayed_writes(outbox);
            return None;
        }
        self.end(true, outbox)
    }

    /// Adjusts how many bytes each snapshot step serializes. `time` is the duration of the last
    /// `DataPlane::handle_timeout` call, as measured by the I/O driver.
    pub(crate) fn call_took(&mut self, time: Duration) {
        self.step_size.took(time);
    }

    /// Handles the result of a disk operation on the snapshot file. Returns the snapshot's result
    /// if it has now completed or failed.
    pub(crate) fn step_done(
        &mut self,
        file: FileKey,
        step: SnapshotStep,
        result: DiskResult,
        config: &Config,
        outbox: &mut Outbox,
    ) -> Option<SnapshotResult> {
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
        if known.step_done(step, outbox) {
            self.last_file = known.fingerprint;
            self.end(true, outbox)
        } else {
            None
        }
    }

    fn end(&mut self, done: bool, outbox: &mut Outbox) -> Option<SnapshotResult> {
        let job = self.job.take()?;
        self.retry_delayed_writes(outbox);
        self.throttle.forget_overflows();
        let (purpose, status) = (job.purpose, &mut self.status);
        let saved = done && purpose.is_saved();
        if saved {
            outbox.log(LogLevel::Notice, "DB saved on disk");
            status.last_save = seconds(outbox.now);
            status.saved_at = outbox.now.instant;
            status.failed = false;
            status.last_saved = status.begun;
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
            let (level, end) = if done {
                (LogLevel::Notice, "terminated with success")
            } else {
                (LogLevel::Warning, "error")
            };
            outbox.log(level, format!("Background {what} {end}"));
        }
        Some(SnapshotResult {
            purpose,
            done,
            saved: if saved { job.unsaved } else { 0 },
        })
    }

    /// Cancels the running snapshot and removes its file, without replying to a waiting client.
    pub(crate) fn stop(&mut self, keyspace: &mut Keyspace, outbox: &mut Outbox) -> Option<Purpose> {
        let job = self.job.take()?;
        keyspace.abort_snapshot();
        self.retry_delayed_writes(outbox);
        if let Some(file) = job.file {
            file.discard(outbox);
        }
        Some(job.purpose)
    }

    /// Returns whether the running snapshot is needed only by replicas, and so can be canceled when
    /// they disconnect.
    ///
    /// This is always true for a diskless full resync. For a disk-based full resync, it is true
    /// only without save points. With save points, the RDB file also serves as a regular save.
    pub(crate) fn is_only_for_replicas(&self, saving: &PersistenceSettings) -> bool {
        let purpose = self.job.as_ref().map(|job| job.purpose);
        match purpose {
            Some(Purpose::Sync(_)) => true,
            Some(Purpose::SyncByFile(_)) => saving.points.is_empty(),
            _ => false,
        }
    }

    /// Returns whether a snapshot is still serializing keys, so that writes must first save the old
    /// values for it.
    pub(crate) fn is_writing(&self) -> bool {
        self.job.as_ref().is_some_and(|job| job.writing)
    }

    /// Records that a command waits for `key`, and makes the snapshot serialize that key next.
    pub(crate) fn hold(&mut self, db: usize, key: &[u8], keyspace: &mut Keyspace, now: Now) {
        keyspace.prioritize_in_snapshot(db, key, now.unix());
        self.delay(keyspace, now);
    }

    /// Returns whether the disk or all receivers have accepted a part of the running snapshot.
    pub(crate) fn has_delivered(&self, primary: &Primary) -> bool {
        self.job.as_ref().is_some_and(|it| it.consumed(primary) > 0)
    }

    pub(crate) const fn delays_writes(&self) -> bool {
        self.delayed.since.is_some()
    }

    /// Records that a command waits, at most until all keys are serialized.
    fn delay(&mut self, keyspace: &Keyspace, now: Now) {
        // Keep the count from the first waiting command. A later count could already include the
        // value for which that command waits.
        if self.delayed.since.is_none() {
            self.delayed.since = Some(now.instant);
            self.delayed.written = keyspace.snapshot_large_values_written();
        }
    }

    /// Retries the write commands that wait for the snapshot to save a large value. Does nothing
    /// until the snapshot has saved one more large value.
    pub(crate) fn poll_held(&mut self, keyspace: &Keyspace, outbox: &mut Outbox) {
        let Some(since) = self.delayed.since else {
            return;
        };
        let late = outbox.now.instant.since(since) > WRITE_DELAY_MAX;
        self.delayed.over |= late;
        if keyspace.snapshot_large_values_written() != self.delayed.written {
            self.retry_delayed_writes(outbox);
        }
    }

    fn retry_delayed_writes(&mut self, outbox: &mut Outbox) {
        self.delayed.wait = None;
        if self.delayed.since.take().is_some() {
            outbox.then(Followup::ReleaseHeld);
        }
    }

    /// Makes a snapshot for `purpose` the next one to start.
    pub(crate) fn retry(&mut self, purpose: Purpose) {
        self.queue.push_front(purpose);
    }
}

/// Returns `now` in Unix seconds.
const fn seconds(now: Now) -> u64 {
    now.unix_micros / 1_000_000
}
