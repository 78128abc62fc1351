//! Limits the memory that writes consume while a snapshot is running.
//!
//! A write to a key that the snapshot has not reached yet first serializes the key's old value. The
//! *snapshot backlog* (unrelated to the replication backlog) is the part of those bytes that the
//! *consumer*, a file or the slowest replica, has not accepted yet. Three rules bound it:
//!
//! 1. Above the limit, writes are paused between commands until the consumer catches up.
//! 2. If the consumer stalls during that pause, the replica is disconnected or the snapshot is
//!    aborted.
//! 3. A transaction or script cannot be paused halfway. If it takes the backlog above the *hard
//!    limit*, which is at least twice the limit, the snapshot is aborted.

use core::time::Duration;

use shoal_keyspace::Keyspace;
use shoal_keyspace::command::CommandSpec;
use shoal_replication::Primary;
use shoal_resp::Args;
use shoal_slots::Instant;

use super::{Job, OUTPUT_LEN_MIN, Purpose, Scheduler, SnapshotResult, Snapshots};
use crate::data_plane::execution::MAY_WRITE;
use crate::data_plane::persistence::loading::LoadState;
use crate::data_plane::replication::{client_of, replica_name};
use crate::data_plane::{
    ClientId, Clients, DataPlane, Flags, LogLevel, Outbox, Settings, SlowPath,
};

/// The lower bound, in bytes, of the limit on old values buffered for a snapshot. Writes are paused
/// while that limit is exceeded.
const LIMIT_MIN: usize = 16 * 1024 * 1024;
/// The limit on old values buffered for a snapshot is the dataset size divided by this number, but
/// at least [`LIMIT_MIN`].
const DATASET_DIVISOR: usize = 16;
/// The number of bytes that a disk or replica must accept within [`STALL_TIMEOUT`] while writes are
/// paused for its snapshot. Otherwise it counts as stalled.
///
/// Writes resume only once the buffered data is this many bytes below the limit. That keeps the
/// pause long enough to detect a very slow receiver too.
const PROGRESS_MIN: usize = 1024 * 1024;
const STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// Tracks the old values that wait to be written to the running snapshot. A write command saves a
/// key's old value if the snapshot has not reached that key yet. All sizes are in bytes.
#[derive(Debug)]
pub(super) struct Backlog {
    limit: usize,
    /// The bytes of old values that write commands have queued for the disk or the replicas. Reset
    /// whenever the snapshot's own scan of the keyspace queues data.
    from_writes: usize,
    /// The size of the buffered old values at the previous check.
    previous: usize,
    /// The largest growth of the buffered old values between two checks. It is subtracted before
    /// deciding whether to abort the snapshot, so that one huge value cannot cause an abort.
    largest_step: usize,
}

impl Backlog {
    pub(super) fn new(dataset: usize) -> Self {
        Self {
            limit: LIMIT_MIN.max(dataset / DATASET_DIVISOR),
            from_writes: 0,
            previous: 0,
            largest_step: 0,
        }
    }

    /// Resets the count of old values queued by write commands, because the snapshot's scan of the
    /// keyspace has just queued data. The scan runs only while the output queue is short, so few of
    /// those values can still be waiting.
    pub(super) const fn scan_advanced(&mut self) {
        self.from_writes = 0;
    }

    /// Records that `len` bytes of old values are buffered, and returns whether the snapshot must
    /// be aborted. The threshold is twice the limit at which writes are paused. `overflows` is the
    /// number of consecutive earlier aborts, each of which doubles the threshold again.
    fn overflows(&mut self, len: usize, overflows: u32) -> bool {
        let step = len.saturating_sub(core::mem::replace(&mut self.previous, len));
        self.largest_step = self.largest_step.max(step);
        let factor = 2_usize.saturating_pow(overflows.saturating_add(1));
        len.saturating_sub(self.largest_step) > self.limit.saturating_mul(factor)
    }
}

/// The state of pausing writes for a snapshot whose disk or replica cannot keep up. It is kept from
/// one snapshot to the next.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// The progress of the disk or replica while writes are paused for it. `None` if they are not
    /// paused.
    wait: Option<Wait>,
    /// The number of consecutive snapshots that were aborted because a transaction or script
    /// buffered too many old values. Each abort doubles the allowed amount, so that a recurring
    /// large transaction cannot prevent snapshots forever.
    overflows: u32,
}

impl Throttle {
    pub(super) const fn is_pausing_writes(&self) -> bool {
        self.wait.is_some()
    }

    pub(super) const fn snapshot_completed(&mut self) {
        self.overflows = 0;
    }
}

/// The last progress of the disk or replica for which writes are paused, used to detect a stall.
/// `consumed` is the number of bytes it had accepted by then, and `deadline` is when it must have
/// accepted more.
#[derive(Clone, Copy, Debug)]
struct Wait {
    consumed: u64,
    deadline: Instant,
}

impl DataPlane {
    /// Pauses writes if they have buffered too many old values for the running snapshot.
    ///
    /// Must not be called within a transaction, because a pause changes how keys expire.
    #[inline]
    pub(crate) fn throttle_for_snapshot(&mut self) {
        if self.slow_path.contains(SlowPath::SNAPSHOT)
            && BacklogLimiter::of(self).exceeds_backlog_limit()
            && !self.snapshots.throttle.is_pausing_writes()
            && !self.scripts.is_suspended()
        {
            BacklogLimiter::of(self).restart_stall_timer();
            self.pause.by_snapshot(true);
            self.update_slow_path();
        }
    }

    /// Pauses or resumes writes depending on how much snapshot data is buffered, and gives up on a
    /// disk or replica that has stopped accepting that data.
    pub(crate) fn check_snapshot_backlog(&mut self) {
        self.throttle_for_snapshot();
        if let Some(wait) = self.snapshots.throttle.wait {
            if BacklogGauge::of(self).has_drained() {
                self.snapshots.throttle.wait = None;
                self.pause.by_snapshot(false);
                self.update_slow_path();
                self.pause_changed();
            } else if BacklogGauge::of(self).has_consumer_advanced(wait) {
                BacklogLimiter::of(self).restart_stall_timer();
            } else if wait.deadline <= self.outbox.now.instant {
                BacklogLimiter::of(self).drop_stalled_consumer();
            }
        }
    }
}

context! {
    /// A borrowed view of the data plane that measures how many bytes of old values are buffered
    /// for the running snapshot.
    pub(crate) struct BacklogGauge from DataPlane, BacklogLimiter<'_>, Scheduler<'_> {
        ref { snapshots: Snapshots, keyspace: Keyspace, primary: Primary, settings: Settings }
    }
}

impl<'a> BacklogGauge<'a> {
    /// Returns the time at which [`DataPlane::check_snapshot_backlog`] must run next, or `None` if
    /// writes are not paused for a snapshot.
    #[inline]
    pub(crate) fn due(&self, now: Instant) -> Option<Instant> {
        let wait = self.snapshots.throttle.wait?;
        Some(if self.has_drained() {
            now
        } else {
            wait.deadline
        })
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

    fn len(&self) -> usize {
        let Some(job) = self.writing_job() else {
            return 0;
        };
        let queued = job.queued(self.primary).min(job.backlog.from_writes);
        let flushed = self.keyspace.snapshot_flushed_memory();
        let serialized = self.keyspace.snapshot_memory() - flushed;
        // Count hash tables that were flushed during the snapshot only as far as they push memory
        // usage over `maxmemory`. The snapshot keeps them alive after `FLUSHALL`, but that takes no
        // more memory than before the flush.
        let displaced = match usize::try_from(self.settings.maxmemory) {
            Ok(max @ 1..) if flushed > 0 => {
                let used = self.keyspace.memory_used() + flushed;
                used.saturating_sub(max).min(flushed)
            }
            _ => 0,
        };
        queued + serialized + displaced
    }

    fn has_drained(&self) -> bool {
        let job = self.writing_job();
        job.is_none_or(|job| self.len() + PROGRESS_MIN <= job.backlog.limit)
    }

    fn has_consumer_advanced(&self, wait: Wait) -> bool {
        self.writing_job().is_some_and(|job| {
            job.has_room(self.primary)
                || job.consumed(self.primary) >= wait.consumed + PROGRESS_MIN as u64
        })
    }
}

context! {
    /// A borrowed view of the data plane that limits how many bytes of old values are buffered for
    /// the running snapshot.
    pub(crate) struct BacklogLimiter from DataPlane {
        mut {
            snapshots: Snapshots, keyspace: Keyspace, primary: Primary, clients: Clients,
            outbox: Outbox,
        }
        ref { slow_path: SlowPath, settings: Settings }
    }
}

impl BacklogLimiter<'_> {
    /// Aborts the snapshot if writes have buffered far too many old values for it. Never pauses
    /// writes, so it is safe to call within a transaction.
    #[inline]
    pub(crate) fn enforce_hard_limit(&mut self) {
        if self.slow_path.contains(SlowPath::SNAPSHOT) {
            self.exceeds_backlog_limit();
        }
    }

    /// Passes the old values that writes have serialized on to the disk or the replicas. Returns
    /// whether so much is still buffered that writes must be paused. Aborts the snapshot instead if
    /// the amount is far above that limit.
    fn exceeds_backlog_limit(&mut self) -> bool {
        let Some(job) = self.snapshots.job.as_mut().filter(|job| job.writing) else {
            return false;
        };
        // Pass the bytes on in small buffers, so that each can be freed as soon as it has been
        // written.
        if self.keyspace.snapshot_buffered() >= OUTPUT_LEN_MIN {
            let mut bytes = self.keyspace.take_snapshot_bytes();
            bytes.shrink_to_fit();
            job.backlog.from_writes += bytes.len();
            job.queue_output(bytes, self.primary, self.outbox);
        }
        job.queued_memory = job.queued(self.primary);
        let (len, memory) = (
            BacklogGauge::of(self).len(),
            self.snapshots.memory(self.keyspace),
        );
        let Some(job) = &mut self.snapshots.job else {
            return false;
        };
        job.memory_peak = job.memory_peak.max(memory);
        let throttle = &mut self.snapshots.throttle;
        if !job.backlog.overflows(len, throttle.overflows) {
            return len > job.backlog.limit;
        }
        throttle.overflows += 1;
        self.abort_snapshot("a transaction or script changed too much data to buffer");
        false
    }

    fn restart_stall_timer(&mut self) {
        self.snapshots.throttle.wait = BacklogGauge::of(self).writing_job().map(|job| Wait {
            consumed: job.consumed(self.primary),
            deadline: self.outbox.now.instant + STALL_TIMEOUT,
        });
    }

    /// Gives up on a receiver that has stopped accepting snapshot data. In a diskless full resync,
    /// disconnects the slowest replica so that the others can finish. Otherwise aborts the
    /// snapshot.
    fn drop_stalled_consumer(&mut self) {
        self.snapshots.throttle.overflows = 0;
        let diskless = BacklogGauge::of(self)
            .writing_job()
            .is_some_and(|job| job.file.is_none());
        let Some((replica, _)) = self.primary.slowest_receiver().filter(|_| diskless) else {
            return self.abort_snapshot("the disk is stalled and writes were waiting for it");
        };
        let name = replica_name(self.primary, self.clients, client_of(replica));
        let text = format!(
            "Disconnecting replica {name}: its full resync is stalled and writes were waiting for it"
        );
        self.outbox.log(LogLevel::Warning, text);
        self.clients.close_now(client_of(replica), self.outbox);
        self.primary.detach(self.outbox.now, replica);
    }

    /// Marks the snapshot as aborted, so that writes stop saving old values for it.
    /// [`Scheduler::end_aborted_snapshot`] later removes its file and starts the next snapshot.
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
        if !self.snapshots.may_delay_writes() {
            return false;
        }
        let (keyspace, now) = (&*self.keyspace, self.outbox.now);
        let unsaved_large_key = |db: usize, spec: &CommandSpec, args: Args<'_>| {
            let mut keys = spec.keys(args).map(|position| position.key);
            let unsaved_large_key = spec.flags.intersects(MAY_WRITE).then(|| {
                keys.find(|key| keyspace.must_wait_for_snapshot(db, key, now.unix()))
                    .map(|key| (db, key.to_vec()))
            });
            unsaved_large_key.flatten()
        };
        let key = match self.clients.transaction_to_execute(client, spec) {
            Some(transaction) => transaction
                .commands_with_db()
                .find_map(|(db, kept)| unsaved_large_key(db, kept.spec, kept.args())),
            // Inside `MULTI` the command is only queued, so it modifies nothing yet.
            None if self.clients.flags_of(client).contains(Flags::MULTI) => None,
            None => unsaved_large_key(self.clients.db_of(client), spec, args),
        };
        if let Some((db, key)) = &key {
            self.snapshots.hold(*db, key, self.keyspace, now);
        }
        key.is_some()
    }
}

impl Scheduler<'_> {
    /// Cleans up an aborted snapshot, and then reports its failure or retries it. Does nothing
    /// while a script is suspended or a dataset is loading, because this may start the next
    /// snapshot, which would capture a partial state.
    pub(crate) fn end_aborted_snapshot(&mut self) {
        if !BacklogGauge::of(self).is_aborted_and_idle()
            || self.scripts.is_suspended()
            || LoadState::of(self).is_loading()
        {
            return;
        }
        match self.cancel_job() {
            None => {}
            // Report the failure. A full resync and an AOF rewrite are retried by their own logic.
            Some(purpose @ (Purpose::Sync(_) | Purpose::SyncByFile(_) | Purpose::Rewrite)) => {
                self.snapshot_ended(SnapshotResult {
                    purpose,
                    done: false,
                    saved: 0,
                });
            }
            // Restart the save instead of reporting a failure. After a failed save, writes would be
            // refused (`stop-writes-on-bgsave-error`) until the next save point.
            Some(purpose) => {
                self.snapshots.queue.push_front(purpose);
                self.begin_next_job();
            }
        }
    }
}
