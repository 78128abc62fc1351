//! Limits the memory that writes consume while a snapshot is running.
//!
//! A write to a key that the snapshot has not reached yet first serializes the key's old value.
//! These old values wait in the *copy-on-write (COW) buffer* until the *consumer*, a file or the
//! slowest replica, accepts them. Its limits come from the pool, if there is a budget:
//!
//! 1. Above the limit, writes are paused between commands until the consumer catches up.
//! 2. If the consumer stalls while writes wait for it, the replica is disconnected or the snapshot
//!    is aborted.
//! 3. A transaction or script cannot be paused halfway. If it takes the buffer above the *hard
//!    limit*, the snapshot is aborted.
//! 4. A passive replica is disconnected at the limit instead of pausing writes, unless large values
//!    take half of the limit. They would otherwise end each of its attempts, however fast it reads.
//!    The same holds for a replica for which flow control has stopped delaying writes.
//! 5. Rule 3 must not prevent snapshots forever. Without a budget, each abort doubles the hard
//!    limit. With one, scripts wait for the keys that have caused aborts, and as the last resort
//!    writes pause for a whole snapshot. If only passive replicas receive it, only the scripts and
//!    transactions that have caused aborts wait, and all of them if the aborts continue.
//! 6. Removed data, such as the tail of a list, may stay until the snapshot ends, so a pause at the
//!    limit could last as long. The second half of its room therefore opens in step with the
//!    consumer, which turns that pause into many short ones. The previous snapshot shows how well the
//!    data compresses, and so how many bytes the consumer has to accept.

use core::time::Duration;
use std::collections::VecDeque;

use shoal_keyspace::Keyspace;
use shoal_keyspace::command::CommandSpec;
use shoal_replication::{Primary, ReplicaInfo, ReplicaKey, ReplicaStage};
use shoal_resp::Args;
use shoal_slots::{Instant, Now};

use super::culprits::{Culprits, fingerprint, runs_writing_script};
use super::{Job, Snapshots};
use crate::data_plane::base::{
    ClientId, Consumer, LogLevel, MAY_WRITE, Outbox, Settings, SlowPath,
};
use crate::data_plane::clients::{Clients, Flags, client_of, replica_name};
use crate::data_plane::dataset::budget::Budget;

/// The bytes that a snapshot may hold even in a full pool, so that it always makes progress.
const SHARE_MIN: usize = 4 * PROGRESS_MIN;
/// The number of consecutive aborts after which writes pause for a whole snapshot.
const OVERFLOWS_MAX: u32 = 3;
/// The number of keys in [`Throttle::obstacles`].
const OBSTACLES_MAX: usize = 16;
/// Without a budget, writes may always buffer this many bytes of old values before they are paused.
const LIMIT_MIN: usize = 16 * 1024 * 1024;
/// Without a budget, writes are paused once the old values buffered for a snapshot exceed
/// `dataset size / DATASET_DIVISOR` bytes, or [`LIMIT_MIN`] if that is larger.
const DATASET_DIVISOR: usize = 16;
/// The minimum number of snapshot bytes that a disk or replica must accept per [`STALL_TIMEOUT`]
/// while writes are paused. A slower disk or replica counts as stalled.
///
/// Writes resume only when the buffered data is this many bytes below its limit. This makes the
/// pause long enough to detect a very slow disk or replica.
const PROGRESS_MIN: usize = 1024 * 1024;
const STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// Tracks the old values that wait to be written to the running snapshot. A write command saves a
/// key's old value if the snapshot has not reached that key yet. All sizes are in bytes.
#[derive(Debug)]
pub(super) struct CowBuffer {
    /// The size of the dataset when the snapshot began.
    dataset: usize,
    /// The scan waits while a file's output queue has this size.
    pub(super) window: usize,
    /// Whether the pool has room to serialize for a waiting write despite a full output queue.
    pub(super) may_overrun: bool,
    /// Whether the consumer is fast enough to set the pace of writes under rule 6.
    sets_pace: bool,
    /// The bytes that write commands have added to the snapshot's output queue, by saving the old
    /// values of keys. Reset to 0 whenever the snapshot's own scan of the keyspace adds data to the
    /// queue.
    from_writes: usize,
    /// The size of the buffered old values at the previous check.
    previous: usize,
    /// The largest increase in buffered bytes between two consecutive checks. Without a budget,
    /// these bytes do not count toward the hard limit, so that a write to one huge value cannot
    /// cause an abort.
    largest_step: usize,
}

impl CowBuffer {
    pub(super) const fn new(dataset: usize) -> Self {
        Self {
            dataset,
            window: usize::MAX,
            may_overrun: true,
            sets_pace: false,
            from_writes: 0,
            previous: 0,
            largest_step: 0,
        }
    }

    /// Resets `from_writes`, the count of queued bytes that came from write commands. Called when
    /// the snapshot's scan of the keyspace has queued more data.
    ///
    /// The scan runs only while the output queue is short, so most of the counted bytes have
    /// already left the queue.
    pub(super) const fn scan_advanced(&mut self) {
        self.from_writes = 0;
    }

    /// Counts `len` bytes of a large value that were queued for a waiting write, although the
    /// output queue was full. Like a huge value that is saved at once, they can pause writes but
    /// cannot abort the snapshot.
    pub(super) const fn queued_for_waiting_write(&mut self, len: usize) {
        self.from_writes += len;
        self.largest_step += len;
    }

    /// Returns whether the snapshot must be aborted because too many old values are buffered for
    /// it.
    ///
    /// Without a budget, the threshold starts at twice the size at which writes are paused. It
    /// doubles for each of the `overflows` consecutive snapshots that were aborted before this one.
    fn overflows(&mut self, level: Level, can_pause: bool, overflows: u32) -> bool {
        let len = level.len;
        let step = len.saturating_sub(core::mem::replace(&mut self.previous, len));
        self.largest_step = self.largest_step.max(step);
        if let Some(max) = level.hard_limit {
            return !can_pause && step > 0 && len > max;
        }
        let factor = 2_usize.saturating_pow(overflows.saturating_add(1));
        len.saturating_sub(self.largest_step) > level.limit.saturating_mul(factor)
    }
}

/// A measurement of the buffer, in bytes.
#[derive(Clone, Copy, Debug)]
struct Level {
    len: usize,
    /// The length above which writes pause.
    limit: usize,
    /// The snapshot's share of the pool, if there is a budget.
    hard_limit: Option<usize>,
    /// Data that has moved from the keys to the snapshot, and that new data has not replaced. It
    /// takes no additional memory, so `len` excludes it.
    moved: usize,
    /// The removed data that `len` includes.
    replaced: usize,
}

/// Tracks the write pause that applies while a disk or replica cannot keep up with a snapshot. This
/// state outlives a single snapshot.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// The state for detecting a stalled disk or replica. Present only while writes are paused for
    /// a snapshot.
    wait: Option<Wait>,
    /// The number of consecutive snapshots that were aborted because a transaction or script
    /// buffered too many old values.
    overflows: u32,
    /// The latest keys, with their databases, whose change aborted a snapshot. Every script waits
    /// for them as if it had declared them.
    obstacles: VecDeque<(usize, Box<[u8]>)>,
    culprits: Culprits,
    /// The memory of the keys in the last complete snapshot, and the length of their encoding.
    last_sizes: (usize, u64),
}

impl Throttle {
    pub(super) const fn is_pausing_writes(&self) -> bool {
        self.wait.is_some()
    }

    pub(super) const fn forget_overflows(&mut self) {
        self.overflows = 0;
    }

    /// Records the sizes of a snapshot that has serialized all keys.
    pub(super) const fn note_sizes(&mut self, job: &Job) {
        self.last_sizes = (job.cow_buffer.dataset, job.total_queued);
    }

    /// Estimates the length of a snapshot of `dataset` bytes. Growth counts as incompressible.
    fn expected_len(&self, dataset: usize) -> u128 {
        let (memory, len) = (self.last_sizes.0 as u128, u128::from(self.last_sizes.1));
        let known = memory.min(dataset as u128);
        dataset as u128 - known * memory.saturating_sub(len) / memory.max(1)
    }

    fn note_overflow(&mut self) {
        self.overflows += 1;
        self.culprits.note_abort();
    }

    fn note_obstacle(&mut self, db: usize, key: &[u8]) {
        self.note_overflow();
        self.obstacles.retain(|it| (it.0, &*it.1) != (db, key));
        self.obstacles.push_front((db, key.into()));
        self.obstacles.truncate(OBSTACLES_MAX);
    }

    /// Returns an obstacle that is not saved yet, if `spec` runs a script that may write.
    fn unsaved_obstacle(
        &self,
        keyspace: &Keyspace,
        now: Now,
        spec: &CommandSpec,
    ) -> Option<(usize, &[u8])> {
        if !runs_writing_script(spec) {
            return None;
        }
        let mut keys = self.obstacles.iter().map(|(db, key)| (*db, &**key));
        keys.find(|(db, key)| keyspace.must_wait_for_snapshot(*db, key, now.unix()))
    }
}

/// Detects a stalled disk or replica while writes are paused for a snapshot.
///
/// `consumed` is the number of snapshot bytes that the disk or replica had accepted when the timer
/// started. Without enough further progress by `deadline`, the disk or replica counts as stalled.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wait {
    consumed: u64,
    deadline: Instant,
}

/// Measures how many bytes of old values are buffered
/// for the running snapshot.
#[derive(Clone, Copy)]
pub(crate) struct CowGauge<'a> {
    pub(crate) snapshots: &'a Snapshots,
    pub(crate) keyspace: &'a Keyspace,
    pub(crate) budget: &'a Budget,
    pub(crate) primary: &'a Primary,
    pub(crate) settings: &'a Settings,
}

impl<'a> CowGauge<'a> {
    /// Returns the time at which `check_cow_buffer` must run next, or `None` if
    /// no write depends on the consumer of a snapshot.
    #[inline]
    pub(crate) fn due(&self, now: Instant) -> Option<Instant> {
        if self.keyspace.snapshot_obstacle().is_some() {
            return Some(now);
        }
        match self.snapshots.throttle.wait {
            Some(_) if self.has_drained() => Some(now),
            Some(wait) => Some(wait.deadline),
            None if self.delays_depend_on_consumer() => {
                Some(self.snapshots.delayed.wait.map_or(now, |it| it.deadline))
            }
            None => None,
        }
    }

    /// Returns whether commands wait for a large value that has no room in the pool.
    #[inline]
    fn delays_depend_on_consumer(&self) -> bool {
        self.snapshots.delayed.are_urgent()
            && self
                .writing_job()
                .is_some_and(|job| !job.cow_buffer.may_overrun)
    }

    /// Returns whether the snapshot was aborted and all its disk writes have completed. The next
    /// snapshot waits for this, so that it does not queue more bytes for a stalled disk.
    #[inline]
    pub(crate) fn is_aborted_and_idle(&self) -> bool {
        self.snapshots.job.as_ref().is_some_and(|job| {
            job.aborted && job.file.as_ref().is_none_or(|file| file.outstanding() == 0)
        })
    }

    fn writing_job(&self) -> Option<&'a Job> {
        self.snapshots.job.as_deref().filter(|job| job.writing)
    }

    /// Returns the size of the buffer and its limits.
    fn level(&self, job: &Job) -> Level {
        let (pool, flushed) = (&self.budget.pool, self.keyspace.snapshot_flushed_memory());
        let (queued, serialized) = (
            job.queued(self.primary),
            self.keyspace.snapshot_memory() - flushed,
        );
        // After `FLUSHALL`, the snapshot still holds the flushed keys. The node already used that
        // memory before the flush, so count only the part that takes the total usage above
        // `maxmemory`.
        let displaced = match usize::try_from(self.settings.maxmemory) {
            Ok(max @ 1..) if flushed > 0 => {
                let used = self.keyspace.memory_used() + flushed;
                used.saturating_sub(max).min(flushed)
            }
            _ => 0,
        };
        let Some(share) = pool.limit(Consumer::Snapshot) else {
            return Level {
                len: queued.min(job.cow_buffer.from_writes) + serialized + displaced,
                limit: LIMIT_MIN.max(job.cow_buffer.dataset / DATASET_DIVISOR),
                hard_limit: None,
                moved: 0,
                replaced: displaced,
            };
        };
        let moved = match flushed - displaced {
            0 => 0,
            rest => rest.min(
                job.cow_buffer
                    .dataset
                    .saturating_sub(self.keyspace.memory_used()),
            ),
        };
        // The pool has grown by the moved bytes that it knows of, but they are not free.
        let gained = pool.held(Consumer::Snapshot).min(moved as u64) / 4 * 3;
        let share = usize::try_from(share.saturating_sub(gained)).unwrap_or(usize::MAX);
        let share = share.max(SHARE_MIN);
        Level {
            len: queued + serialized + flushed - moved,
            limit: share - PROGRESS_MIN.max(share / 8),
            hard_limit: Some(share),
            moved,
            replaced: flushed - moved,
        }
    }

    /// Returns whether rule 6 pauses writes.
    fn is_ahead_of_consumer(&self) -> bool {
        let Some(job) = self.writing_job().filter(|job| job.cow_buffer.sets_pace) else {
            return false;
        };
        let (level, buffer) = (self.level(job), &job.cow_buffer);
        let output = 2 * PROGRESS_MIN + job.file.as_ref().map_or(0, |_| buffer.window);
        let room = (level.limit / 2).saturating_sub(output) as u128;
        let used = level.replaced.saturating_sub(level.limit / 2) as u128;
        let len = self.snapshots.throttle.expected_len(buffer.dataset);
        room > 0
            && used * len > room * u128::from(job.consumed(self.primary))
            && self.passive_consumer().is_none()
    }

    /// Returns whether rule 5 pauses writes for the whole snapshot.
    fn is_last_resort(&self) -> bool {
        let receives = |it: ReplicaInfo<'_>| it.stage == ReplicaStage::Receiving;
        let is_awaited = |job: &Job| job.file.is_some() || self.primary.replicas().any(receives);
        self.snapshots.throttle.overflows >= OVERFLOWS_MAX
            && self.budget.pool.capacity().is_some()
            && self.writing_job().is_some_and(is_awaited)
    }

    fn start_wait(&self, now: Instant) -> Option<Wait> {
        self.writing_job().map(|job| Wait {
            consumed: job.consumed(self.primary),
            deadline: now + STALL_TIMEOUT,
        })
    }

    /// Returns the slowest receiver of a diskless snapshot, if rule 4 applies to it.
    fn passive_consumer(&self) -> Option<ReplicaKey> {
        let job = self.writing_job().filter(|job| job.file.is_none())?;
        let (slowest, _) = self.primary.slowest_receiver()?;
        let is_passive = !self.primary.may_delay_writes(slowest);
        (is_passive && job.cow_buffer.largest_step < self.level(job).limit / 2).then_some(slowest)
    }

    fn has_drained(&self) -> bool {
        let level = self.writing_job().map(|job| self.level(job));
        level.is_none_or(|it| it.len + PROGRESS_MIN <= it.limit)
            && !self.is_last_resort()
            && !self.is_ahead_of_consumer()
    }

    fn has_consumer_advanced(&self, wait: Wait) -> bool {
        self.writing_job().is_some_and(|job| {
            job.has_room(self.primary)
                || job.consumed(self.primary) >= wait.consumed + PROGRESS_MIN as u64
        })
    }
}

/// Limits the memory used by old values that writes have saved for the running snapshot.
pub(crate) struct CowLimiter<'a> {
    pub(crate) snapshots: &'a mut Snapshots,
    pub(crate) keyspace: &'a mut Keyspace,
    pub(crate) budget: &'a Budget,
    pub(crate) primary: &'a mut Primary,
    pub(crate) clients: &'a mut Clients,
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) slow_path: &'a SlowPath,
    pub(crate) settings: &'a Settings,
}

impl CowLimiter<'_> {
    /// Returns `true` if the caller must now pause writes, because too many old values are buffered.
    #[inline]
    pub(crate) fn begin_pause(&mut self) -> bool {
        let begins = self.slow_path.contains(SlowPath::SNAPSHOT)
            && self.needs_pause()
            && !self.snapshots.throttle.is_pausing_writes();
        if begins {
            self.restart_stall_timer();
        }
        begins
    }

    /// Returns `true` if the caller must now resume writes. Gives up on a stalled disk or replica.
    pub(crate) fn poll_pause(&mut self) -> bool {
        self.update_limits();
        let Some(wait) = self.snapshots.throttle.wait else {
            self.poll_delays();
            return false;
        };
        if self.gauge().has_drained() {
            self.snapshots.throttle.wait = None;
            return true;
        }
        if self.gauge().has_consumer_advanced(wait) {
            self.restart_stall_timer();
        } else if wait.deadline <= self.outbox.now.instant {
            self.drop_stalled_consumer();
        }
        false
    }

    /// Aborts the running snapshot if the old values buffered for it exceed the hard limit.
    ///
    /// This function never pauses writes, so it is safe to call within a transaction.
    #[inline]
    pub(crate) fn enforce_hard_limit(&mut self) {
        if self.slow_path.contains(SlowPath::SNAPSHOT) {
            self.exceeds_limit(false);
        }
    }

    /// Disconnects the passive replicas that keep the buffer above its limit, and returns whether
    /// writes must still pause.
    fn needs_pause(&mut self) -> bool {
        while self.exceeds_limit(true) {
            let Some(replica) = self.gauge().passive_consumer() else {
                return true;
            };
            self.disconnect(
                replica,
                "it is passive or cannot catch up, and reads its snapshot too slowly",
            );
        }
        self.gauge().is_last_resort() || self.gauge().is_ahead_of_consumer()
    }

    /// Returns whether too many old values are buffered for the snapshot.
    ///
    /// This check has two side effects:
    ///
    /// - It moves the serialized old values to the output queue of the disk or the replicas.
    /// - Above the hard limit, it aborts the snapshot. No pause is needed then, so it returns
    ///   `false`.
    fn exceeds_limit(&mut self, can_pause: bool) -> bool {
        let Some(job) = self.snapshots.job.as_mut().filter(|job| job.writing) else {
            return false;
        };
        // Pass the bytes on in small buffers, so that each can be freed as soon as it has been
        // written.
        if self.keyspace.snapshot_buffered() >= self.outbox.sizes.snapshot_output {
            let mut bytes = self.keyspace.take_snapshot_bytes();
            bytes.shrink_to_fit();
            job.cow_buffer.from_writes += bytes.len();
            job.queue_output(bytes, self.primary, self.outbox);
        }
        job.queued_memory = job.queued(self.primary);
        let (level, memory) = (self.update_level(), self.snapshots.memory(self.keyspace));
        let (Some(job), Some(level)) = (&mut self.snapshots.job, level) else {
            return false;
        };
        job.memory_peak = job.memory_peak.max(memory);
        let throttle = &mut self.snapshots.throttle;
        if !job
            .cow_buffer
            .overflows(level, can_pause, throttle.overflows)
        {
            return level.len > level.limit;
        }
        self.give_way();
        false
    }

    /// Aborts the snapshot, because the running transaction or script needs its memory.
    pub(crate) fn give_way(&mut self) {
        self.snapshots.throttle.note_overflow();
        self.abort_snapshot("a transaction or script changed too much data to buffer");
    }

    /// Adapts the running snapshot to the room in the pool.
    pub(crate) fn update_limits(&mut self) {
        self.update_level();
    }

    /// Like [`Self::update_limits`]. Returns the measurement, unless no snapshot is running.
    fn update_level(&mut self) -> Option<Level> {
        if let Some((db, key)) = self.keyspace.snapshot_obstacle() {
            self.snapshots.throttle.note_obstacle(db, key);
            self.abort_snapshot("a write changed a value that is too large to buffer");
        }
        let level = self.gauge().level(self.gauge().writing_job()?);
        let max = level.hard_limit.unwrap_or(usize::MAX);
        let job = self.snapshots.job.as_mut()?;
        let seconds = self.outbox.now.instant.since(job.started.instant).as_secs();
        let is_fast = job.consumed(self.primary) / PROGRESS_MIN as u64 >= seconds;
        let buffer = &mut job.cow_buffer;
        buffer.sets_pace = is_fast && level.hard_limit.is_some();
        // Both stay below the limit, so that the snapshot's own progress pauses no writes.
        (buffer.window, buffer.may_overrun) = (max / 4, level.len < max / 2);
        let queues_max = level.moved + level.limit / 2;
        self.keyspace
            .limit_snapshot(max.saturating_sub(level.len), queues_max);
        Some(level)
    }

    /// Gives up on a disk or replica that stalls while commands wait for a large value.
    fn poll_delays(&mut self) {
        let (gauge, now) = (self.gauge(), self.outbox.now.instant);
        match self.snapshots.delayed.wait {
            _ if !gauge.delays_depend_on_consumer() => {}
            Some(wait) if !gauge.has_consumer_advanced(wait) => {
                if wait.deadline <= now {
                    self.snapshots.delayed.wait = None;
                    self.drop_stalled_consumer();
                }
            }
            _ => self.snapshots.delayed.wait = gauge.start_wait(now),
        }
    }

    fn restart_stall_timer(&mut self) {
        self.snapshots.throttle.wait = self.gauge().start_wait(self.outbox.now.instant);
    }

    /// Handles a disk or replica that has stopped accepting snapshot data:
    ///
    /// - In a diskless full resync, disconnects the slowest replica so that the others can finish.
    /// - If the snapshot is written to a file, aborts the snapshot.
    fn drop_stalled_consumer(&mut self) {
        self.snapshots.throttle.overflows = 0;
        let diskless = self
            .gauge()
            .writing_job()
            .is_some_and(|job| job.file.is_none());
        let Some((replica, _)) = self.primary.slowest_receiver().filter(|_| diskless) else {
            return self.abort_snapshot("the disk is stalled and writes were waiting for it");
        };
        let reason = "its full resync is stalled and writes were waiting for it";
        self.disconnect(replica, reason);
    }

    fn disconnect(&mut self, replica: ReplicaKey, reason: &str) {
        let name = replica_name(self.primary, self.clients, client_of(replica));
        let text = format!("Disconnecting replica {name}: {reason}");
        self.outbox.log(LogLevel::Warning, text);
        self.clients.close_now(client_of(replica), self.outbox);
        self.primary.detach(self.outbox.now, replica);
    }

    /// Marks the snapshot as aborted, so that writes stop saving old values for it.
    /// `scheduler::end_aborted_snapshot` later removes its file and starts the next snapshot.
    fn abort_snapshot(&mut self, reason: &str) {
        let Some(job) = &mut self.snapshots.job else {
            return;
        };
        (job.writing, job.aborted) = (false, true);
        self.keyspace.abort_snapshot();
        self.snapshots.retry_delayed_writes(self.outbox);
        let text = format!("Aborting the snapshot: {reason}");
        self.outbox.log(LogLevel::Warning, text);
    }

    /// Returns whether a command must be delayed because it would modify a large value that the
    /// running snapshot has not saved yet.
    #[inline(always)]
    pub(crate) fn waits_for_snapshot(
        &mut self,
        client: ClientId,
        spec: &CommandSpec,
        args: Args<'_>,
    ) -> bool {
        if !self.snapshots.is_writing() {
            return false;
        }
        let (keyspace, now) = (&*self.keyspace, self.outbox.now);
        let throttle = &self.snapshots.throttle;
        let unsaved = |db, spec, args| {
            let declared = unsaved_large_key(keyspace, now, db, spec, args).map(|key| (db, key));
            let key = declared.or_else(|| throttle.unsaved_obstacle(keyspace, now, spec));
            key.map(|(db, key)| (db, key.to_vec()))
        };
        let (key, unit) = match self.clients.transaction_to_execute(client, spec) {
            Some(transaction) => (
                (transaction.commands_with_db())
                    .find_map(|(db, it)| unsaved(db, it.spec, it.args())),
                (transaction.commands())
                    .find(|it| it.spec.flags.intersects(MAY_WRITE))
                    .map(|it| fingerprint(keyspace, it.spec, it.args())),
            ),
            // Inside `MULTI` the command is only queued, so it modifies nothing yet.
            None if self.clients.flags_of(client).contains(Flags::MULTI) => return false,
            None => (
                unsaved(self.clients.db_of(client), spec, args),
                runs_writing_script(spec).then(|| fingerprint(keyspace, spec, args)),
            ),
        };
        if let Some((db, key)) = &key {
            self.snapshots.hold(*db, key, self.keyspace, now);
        }
        self.snapshots.throttle.culprits.running = unit;
        key.is_some() || (unit.is_some() && self.holds_unit(unit))
    }

    /// Returns whether rule 5 delays the script or transaction with this fingerprint until the running
    /// snapshot ends. A transaction from the primary has none.
    pub(crate) fn holds_unit(&mut self, fingerprint: Option<u64>) -> bool {
        let throttle = &self.snapshots.throttle;
        let aborts_max = match fingerprint.is_some_and(|it| throttle.culprits.contains(it)) {
            true => OVERFLOWS_MAX,
            false => 2 * OVERFLOWS_MAX,
        };
        let holds = throttle.overflows >= aborts_max && self.budget.size() > 0;
        if holds {
            self.snapshots.delay(self.keyspace, self.outbox.now);
        }
        holds
    }

    /// Like [`Self::waits_for_snapshot`], for a command on `db` that comes from a script or from
    /// the primary.
    pub(crate) fn holds_command(&mut self, db: usize, spec: &CommandSpec, args: Args<'_>) -> bool {
        let key = unsaved_large_key(self.keyspace, self.outbox.now, db, spec, args);
        if let Some(key) = key {
            self.snapshots.hold(db, key, self.keyspace, self.outbox.now);
        }
        key.is_some()
    }

    const fn gauge(&self) -> CowGauge<'_> {
        CowGauge {
            snapshots: self.snapshots,
            keyspace: self.keyspace,
            budget: self.budget,
            primary: self.primary,
            settings: self.settings,
        }
    }
}

/// Returns a key that the command may modify, and whose value is large and not saved yet.
fn unsaved_large_key<'a>(
    keyspace: &Keyspace,
    now: Now,
    db: usize,
    spec: &CommandSpec,
    args: Args<'a>,
) -> Option<&'a [u8]> {
    if !spec.flags.intersects(MAY_WRITE) {
        return None;
    }
    let mut keys = spec.keys(args).map(|position| position.key);
    keys.find(|key| keyspace.must_wait_for_snapshot(db, key, now.unix()))
}
