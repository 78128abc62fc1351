//! Limits what lagging replicas cost their primary, in memory and in writes.
//!
//! The stream that replicas have yet to receive is the backlog's *surplus*. It takes its memory from
//! the pool, and moves to the [`Spool`] when that runs short. A replica's limit therefore depends on
//! memory only while the disk fails. `services/lag.rs` makes the writers wait.

mod attempts;
mod forecast;
mod penalties;
mod spool;

use core::time::Duration;

use shoal_keyspace::Keyspace;
use shoal_replication::{Backlog, Primary, PrimaryConfig};
use shoal_slots::{Instant, Now};

use crate::data_plane::base::{Consumer, Env, Outbox, Pacer};
use crate::data_plane::clients::Clients;
use crate::data_plane::clients::pause::{Pause, Slowdown};
use crate::data_plane::dataset::budget::Budget;
use attempts::Attempts;
use spool::Spool;

/// The memory that a stream may use even in a tiny budget. The backlog's own slack is below half.
const MEMORY_MIN: u64 = 128 * 1024;
/// The memory that other consumers cannot take, because smaller batches would slow the spool.
const WORKING_MEMORY: u64 = 1024 * 1024;
/// A longer time between two updates is a stop of this node, and no fault of the disk or a replica.
const INTERVAL_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct FlowControl {
    pub(crate) spool: Spool,
    /// Lets some writes through while a replica or a migration lags.
    pub(crate) pacer: Pacer,
    /// The bytes of the Pub/Sub messages that have overtaken waiting writes, and their pace.
    messages: (u64, Pacer),
    attempts: Attempts,
    /// The hard limit of `client-output-buffer-limit`, or zero for none.
    configured: u64,
    replica_ceiling: Ceiling,
    migration_ceiling: Ceiling,
    /// The length of the backlog above which writers wait for memory. `None` without a budget.
    backlog_max: Option<u64>,
    /// The bytes per second that the running full resyncs allow.
    resync_rate: Option<u64>,
    /// Whether the last [`Self::demand`] was due to `backlog_max`.
    lacks_memory: bool,
    updated: Instant,
}

/// The components that [`FlowControl::advance`] needs.
pub(crate) struct FlowContext<'a> {
    pub(crate) primary: &'a mut Primary,
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) budget: &'a Budget,
    pub(crate) clients: &'a Clients,
    pub(crate) env: &'a Env,
    pub(crate) keyspace: &'a Keyspace,
    pub(crate) pause: &'a Pause,
}

/// What a receiver needs from the writers. A stricter demand compares as less.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Demand {
    /// No writes until the spool has made room.
    Wait,
    /// At most this many bytes per second.
    Rate(u64),
}

impl FlowControl {
    /// Passes the options to the primary, with the hard limit that the budget allows.
    pub(crate) fn configure(&mut self, config: PrimaryConfig, cx: &mut FlowContext<'_>) {
        self.configured = config.lag_limit.hard_len;
        self.apply_limit(config, cx);
        self.advance(cx);
    }

    /// Returns the bytes of changes that a migration may queue.
    pub(crate) fn migration_limit(&mut self, held: u64, cx: &FlowContext<'_>) -> Option<u64> {
        let ceiling = cx.budget.pool.ceiling(Consumer::Migration);
        let ceiling = self.migration_ceiling.follow(ceiling, held);
        // As for replicas, a limit below the size of the replication backlog has no effect.
        Some(self.capped(ceiling)?.max(cx.primary.config().backlog_size))
    }

    fn capped(&self, max: Option<u64>) -> Option<u64> {
        let configured = Some(self.configured).filter(|it| *it > 0);
        configured.into_iter().chain(max).min()
    }

    fn apply_limit(&mut self, mut config: PrimaryConfig, cx: &mut FlowContext<'_>) {
        let (now, kept) = (cx.outbox.now, config.backlog_size);
        let surplus = backlog_len(cx.primary).saturating_sub(kept);
        let ceiling = cx.budget.pool.ceiling(Consumer::Replicas);
        let in_memory = (self.replica_ceiling.follow(ceiling, surplus)).map(|it| it + kept);
        let max = in_memory.map(|in_memory| match self.spool.is_usable(now.instant) {
            // Beyond that, a new snapshot is shorter than the stream.
            true => cx.budget.size(),
            false => in_memory,
        });
        config.lag_limit.hard_len = self.capped(max).unwrap_or(0);
        if *cx.primary.config() != config {
            cx.primary.set_config(config);
        }
        if let Some(max) = in_memory {
            cx.primary.close_unawaited(now, max);
        }
    }

    /// Returns whether [`Self::advance`] is needed after every call, and not only periodically.
    #[inline]
    pub(crate) fn is_active(&self, primary: &Primary) -> bool {
        self.spool.is_open()
            || self.resync_rate.is_some()
            || (primary.backlog()).is_some_and(|it| it.len() >= it.size() + MEMORY_MIN / 2)
    }

    /// Moves the stream to and from the spool, and updates the limits and the rate.
    pub(crate) fn advance(&mut self, cx: &mut FlowContext<'_>) {
        let (now, pool) = (cx.outbox.now.instant, &cx.budget.pool);
        let waits_for_disk = self.lacks_memory && self.spool.is_usable(now);
        let passed = INTERVAL_MAX.min(now.since(core::mem::replace(&mut self.updated, now)));
        if waits_for_disk && self.spool.note_wait(passed) {
            (self.spool).fail("the disk is stalled", cx.primary, cx.outbox);
        }
        self.apply_limit(cx.primary.config().clone(), cx);
        let limits = (pool.limit(Consumer::Replicas)).zip(pool.ceiling(Consumer::Replicas));
        let memory = limits.map(|(it, ceiling)| it.max(ceiling.clamp(MEMORY_MIN, WORKING_MEMORY)));
        self.spool.release(cx.primary, cx.outbox);
        (self.spool).read(memory.unwrap_or(u64::MAX), cx.primary, cx.outbox);
        let (kept, mut target) = (
            cx.primary.config().backlog_size,
            hard_limit(cx.primary) / 4 * 3,
        );
        self.backlog_max = memory.map(|memory| {
            if self.spool.is_usable(now) {
                self.spool.write(memory, cx.primary, cx.env, cx.outbox);
                // The rest is for the bytes on their way to and from the disk.
                return kept + memory / 4 * 3;
            }
            target = target.min(kept + memory);
            kept + memory
        });
        let have_waited = cx.pause.slowdown() == Some(Slowdown::Replica) && !waits_for_disk;
        self.resync_rate = self.attempts.update(target, passed, have_waited, cx);
    }

    /// Returns `false` if [`Self::demand`] would be `None`, and is cheap enough for every write.
    #[inline]
    pub(crate) fn may_have_demand(&self, primary: &Primary) -> bool {
        primary.is_near_lag_limit() || self.resync_rate.is_some() || self.is_overfull(primary)
    }

    #[inline]
    fn is_overfull(&self, primary: &Primary) -> bool {
        self.backlog_max
            .is_some_and(|max| backlog_len(primary) > max)
    }

    #[inline]
    pub(crate) fn demand(&mut self, primary: &mut Primary, now: Now) -> Option<Demand> {
        let is_near_limit = primary.should_pause_writers(now);
        self.lacks_memory = self.is_overfull(primary)
            && (primary.lags(now))
                .any(|it| it.is_awaited && it.len > primary.config().backlog_size);
        if self.lacks_memory && self.spool.is_usable(now.instant) {
            return Some(Demand::Wait);
        }
        let rate = (is_near_limit || self.lacks_memory)
            .then_some(0)
            .or(self.resync_rate)?;
        Some(Demand::Rate(
            rate.max(Pacer::minimum_rate(hard_limit(primary))),
        ))
    }

    /// Returns whether a message of `len` bytes may enter the stream while writes wait. Such
    /// messages get the minimum rate, because more could cost a replica its connection.
    pub(crate) fn admit_message(&mut self, len: usize, primary: &Primary, now: Instant) -> bool {
        let ((count, pacer), patience) = (&mut self.messages, primary.config().writer_patience);
        let waits = pacer.pace(*count, hard_limit(primary), patience, now);
        *count += if waits { 0 } else { len as u64 };
        !waits
    }

    /// Returns the time at which waiting writers can continue, or the spool must be read.
    #[inline]
    pub(crate) fn due(&self, primary: &Primary, now: Now) -> Option<Instant> {
        let paced = self.pacer.due();
        let is_due = self.spool.wants_read(primary)
            || self.lacks_memory && !self.is_overfull(primary)
            || paced.is_some() && primary.can_resume_writers(now);
        is_due.then_some(now.instant).or(paced)
    }
}

/// The size at which a buffer's receiver is given up. It follows the pool, but does not fall below
/// what is already buffered, so that growing keys or another consumer's claim end no transfer.
#[derive(Debug, Default)]
struct Ceiling(Option<u64>);

impl Ceiling {
    fn follow(&mut self, pool: Option<u64>, held: u64) -> Option<u64> {
        let pool = pool.map(|it| it.max(MEMORY_MIN));
        self.0 = pool.map(|it| it.max((held + it / 4).min(self.0.unwrap_or(u64::MAX))));
        self.0
    }
}

#[inline]
fn backlog_len(primary: &Primary) -> u64 {
    primary.backlog().map_or(0, Backlog::len)
}

/// Returns the lag at which a replica is disconnected, or zero for none.
fn hard_limit(primary: &Primary) -> u64 {
    match primary.config().lag_limit.hard_len {
        0 => 0,
        limit => limit.max(primary.config().backlog_size),
    }
}
