//! Bounds the old values that writes add to a running snapshot.
//!
//! A write to a key that the snapshot has not reached first serializes the old value. The
//! *backlog* is the part of those bytes that the *consumer*, a file or the slowest replica, has not
//! accepted yet. Three rules bound it:
//!
//! 1. Above the limit, writes are paused between commands until the consumer catches up.
//! 2. If the consumer stalls during that pause, the replica is disconnected or the snapshot is
//!    aborted.
//! 3. A transaction or script cannot be paused halfway. If it takes the backlog above the hard
//!    limit, the snapshot is aborted.

use core::time::Duration;

use shoal_keyspace::Keyspace;
use shoal_keyspace::command::CommandSpec;
use shoal_replication::Primary;
use shoal_resp::Args;
use shoal_slots::Instant;

use super::{Ended, Job, PIECE, Purpose, Scheduler, Snapshots};
use crate::data_plane::execution::MAY_WRITE;
use crate::data_plane::persistence::loading::LoadState;
use crate::data_plane::replication::{client_of, replica_name};
use crate::data_plane::{
    ClientId, Clients, DataPlane, Flags, LogLevel, Outbox, Settings, SlowPath,
};

/// The smallest backlog limit, in bytes.
const LIMIT_MIN: usize = 16 * 1024 * 1024;
/// The limit is the size of the dataset divided by this number, if that is larger.
const DATASET_DIVISOR: usize = 16;
/// A consumer is stalled if it accepts fewer bytes than this within [`STALL_TIMEOUT`]. Writes
/// resume this far below the limit, so that a consumer that only trickles is stalled as well.
const PROGRESS_MIN: usize = 1024 * 1024;
const STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The backlog accounting of one snapshot. All sizes are in bytes.
#[derive(Debug)]
pub(super) struct Backlog {
    limit: usize,
    /// Bytes that writes have queued for the consumer since the keyspace scan last queued any.
    from_writes: usize,
    /// The backlog at the previous check.
    previous: usize,
    /// The largest growth between two checks. The hard limit excludes it, because a single value
    /// can be larger than any limit.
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

    /// Records that the keyspace scan has queued bytes, which implies that the queue was short.
    pub(super) const fn walk_advanced(&mut self) {
        self.from_writes = 0;
    }

    /// Records the current backlog and returns whether it exceeds the hard limit.
    fn overflows(&mut self, len: usize, overflows: u32) -> bool {
        let step = len.saturating_sub(core::mem::replace(&mut self.previous, len));
        self.largest_step = self.largest_step.max(step);
        let factor = 2_usize.saturating_pow(overflows.saturating_add(1));
        len.saturating_sub(self.largest_step) > self.limit.saturating_mul(factor)
    }
}

/// The backlog state that outlives a snapshot.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// Present while writes are paused.
    wait: Option<Wait>,
    /// The number of consecutive snapshots aborted at the hard limit. Each one doubles that limit,
    /// so that a recurring large transaction cannot prevent snapshots forever.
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

/// The consumer's position when it last made progress, and the time at which it is stalled.
#[derive(Clone, Copy, Debug)]
struct Wait {
    consumed: u64,
    deadline: Instant,
}

impl DataPlane {
    /// Pauses writes if the backlog exceeds the limit.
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

    /// Pauses or resumes writes, and detects a stalled consumer.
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
    /// Measures the backlog of the running snapshot.
    pub(crate) struct BacklogGauge from DataPlane, BacklogLimiter<'_>, Scheduler<'_> {
        ref { snapshots: Snapshots, keyspace: Keyspace, primary: Primary, settings: Settings }
    }
}

impl<'a> BacklogGauge<'a> {
    /// Returns when [`DataPlane::check_snapshot_backlog`] has to check on paused writes.
    #[inline]
    pub(crate) fn due(&self, now: Instant) -> Option<Instant> {
        let wait = self.snapshots.throttle.wait?;
        Some(if self.has_drained() {
            now
        } else {
            wait.deadline
        })
    }

    /// Returns whether an aborted snapshot has no disk operation left. The next snapshot must not
    /// queue more bytes for a disk that is still stalled.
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
        // A flush allocates nothing, so flushed tables count only once new keys need their memory.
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
    /// Enforces the limits on the backlog of the running snapshot.
    pub(crate) struct BacklogLimiter from DataPlane {
        mut {
            snapshots: Snapshots, keyspace: Keyspace, primary: Primary, clients: Clients,
            outbox: Outbox,
        }
        ref { slow_path: SlowPath, settings: Settings }
    }
}

impl BacklogLimiter<'_> {
    /// Aborts the snapshot if its backlog exceeds the hard limit. Safe within a transaction.
    #[inline]
    pub(crate) fn enforce_hard_limit(&mut self) {
        if self.slow_path.contains(SlowPath::SNAPSHOT) {
            self.exceeds_backlog_limit();
        }
    }

    /// Queues old values for the consumer, enforces the hard limit, and returns whether the
    /// remaining backlog exceeds the limit.
    fn exceeds_backlog_limit(&mut self) -> bool {
        let Some(job) = self.snapshots.job.as_mut().filter(|job| job.writing) else {
            return false;
        };
        // Small pieces are freed one by one as the consumer accepts them.
        if self.keyspace.snapshot_buffered() >= PIECE {
            let mut bytes = self.keyspace.take_snapshot_bytes();
            bytes.shrink_to_fit();
            job.backlog.from_writes += bytes.len();
            job.hand_over(bytes, self.primary, self.outbox);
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

    /// Disconnects the slowest replica, so that the others can finish, or aborts a file.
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

    /// Stops saving old values. [`Scheduler::end_aborted_snapshot`] does the rest later.
    fn abort_snapshot(&mut self, reason: &str) {
        let Some(job) = &mut self.snapshots.job else {
            return;
        };
        (job.writing, job.aborted) = (false, true);
        self.keyspace.abort_snapshot();
        self.snapshots.release_held(self.outbox);
        let text = format!("Aborting the snapshot: {reason}");
        self.outbox.log(LogLevel::Warning, text);
    }

    /// Returns whether a command must wait until the snapshot has saved a key that it changes.
    #[inline(always)]
    pub(crate) fn waits_for_snapshot(
        &mut self,
        client: ClientId,
        spec: &CommandSpec,
        args: Args<'_>,
    ) -> bool {
        if !self.snapshots.is_holding() {
            return false;
        }
        let (keyspace, now) = (&*self.keyspace, self.outbox.now);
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
            // The command is only queued.
            None if self.clients.flags_of(client).contains(Flags::MULTI) => None,
            None => owed(self.clients.db_of(client), spec, args),
        };
        if let Some((db, key)) = &key {
            self.snapshots.hold(*db, key, self.keyspace, now);
        }
        key.is_some()
    }
}

impl Scheduler<'_> {
    /// Ends an aborted snapshot once the next one can start, which must not capture half a script
    /// or load.
    pub(crate) fn end_aborted_snapshot(&mut self) {
        if !BacklogGauge::of(self).is_aborted_and_idle()
            || self.scripts.is_suspended()
            || LoadState::of(self).is_loading()
        {
            return;
        }
        match self.kill_job() {
            None => {}
            // Replicas and the AOF have their own retry logic.
            Some(purpose @ (Purpose::Sync(_) | Purpose::SyncByFile(_) | Purpose::Rewrite)) => {
                self.snapshot_ended(Ended {
                    purpose,
                    done: false,
                    saved: 0,
                });
            }
            // A failed save would refuse writes until the next save point, so start again instead.
            Some(purpose) => {
                self.snapshots.queue.push_front(purpose);
                self.begin_next_job();
            }
        }
    }
}
