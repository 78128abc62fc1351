//! The part of the pool that the running command may use, and the wait for a larger part.
//!
//! [`Consumer::Command`] holds the buffered writes of a transaction or script with their future
//! copies, the growth of Lua's heap, and the *overshoot*: the bytes by which writes have taken the
//! keys beyond the data limit. The last bounds the dataset, so that a node can load it again.

use core::time::Duration;

use shoal_keyspace::Shortage;
use shoal_slots::Instant;

use super::budget::Budget;
use super::used_keys::UsedKeys;
use crate::data_plane::base::{Consumer, Pool};

/// The error for a command that has no room. The handlers of the keyspace use the same text.
pub(crate) const NO_ROOM: &str = "OOM The command needs more memory than 'maxmemory-rss' leaves";
/// The bytes that a command, transaction or script may add even if the pool is empty, so that a
/// small one never fails halfway.
pub(crate) const GROWTH_MIN: u64 = 128 * 1024;
/// The time without progress after which a wait fails.
const PATIENCE: Duration = Duration::from_secs(3);
/// The further time for a write that awaits defragmentation, which frees few pages before the end
/// of its pass. Failing earlier would waste the evictions.
pub(crate) const DEFRAG_PATIENCE: Duration = Duration::from_secs(27);
/// The time that the waiting commands get to run again, before the result of their wait is dropped.
const RETRY_TIME: Duration = Duration::from_millis(250);

/// The memory of the running command, in bytes.
#[derive(Debug, Default)]
pub(crate) struct CommandRoom {
    /// The size of the keyspace at the last budget check.
    pub(crate) keyspace: u64,
    pub(crate) overshoot: u64,
    /// The memory for the growth of Lua's heap during the running script.
    pub(crate) lua: u64,
    /// The size of the keyspace before the running transaction or script.
    before_unit: u64,
    /// Whether the last update has counted a transaction or script.
    is_in_unit: bool,
    data: u64,
    total: u64,
    wait: Option<Wait>,
    outcome: Option<WaitOutcome>,
    /// Whether the command that has just failed is to run again after the wait.
    pub(crate) is_retrying: bool,
    /// The room beyond the pool for the running command, and the part of it that data may take.
    stretch: Option<(Grant, u64)>,
    /// The memory for buffered writes and for Lua at the last update.
    temporary: u64,
    /// The need of the `EXEC` that has just been admitted, unless it is certain to be small.
    pub(crate) forecast: Option<Shortage>,
    /// The length of the buffer that was allocated for the second attempt of a read.
    pub(crate) reserved_reply: Option<u64>,
    /// The bytes that the second attempt of a read may send without a copy: as its whole reply, and
    /// as elements.
    pub(crate) shared_reply: Option<(usize, usize)>,
    pub(crate) used_keys: UsedKeys,
    /// The nanoseconds that the running transaction or script has spent on freeing memory.
    pub(crate) freeing_nanos: u64,
    /// Whether a command has failed for lack of room since the last `EXEC` began.
    pub(crate) has_refused: bool,
}

/// The common wait of all commands that lack room.
#[derive(Debug)]
struct Wait {
    /// The largest need.
    bytes: u64,
    /// The largest need for which keys may be evicted.
    claimed: u64,
    /// The room before the claim. Commands get no more until the wait ends, because the memory of
    /// evicted keys is not free at once.
    room: u64,
    least_missing: u64,
    deadline: Instant,
}

#[derive(Clone, Copy, Debug)]
struct WaitOutcome {
    grant: Grant,
    is_granted: bool,
    until: Instant,
}

/// Room that commands may use whatever the pool has left.
#[derive(Clone, Copy, Debug)]
struct Grant {
    bytes: u64,
    /// The sizes of the keyspace and of the clients' output when it was granted.
    keyspace: u64,
    output: u64,
}

impl Grant {
    const fn new(bytes: u64, keyspace: u64, pool: &Pool) -> Self {
        Self {
            bytes,
            keyspace,
            output: pool.held(Consumer::Output),
        }
    }

    const fn left(self, keyspace: u64, temporary: u64, pool: &Pool) -> u64 {
        let replies = pool.held(Consumer::Output).saturating_sub(self.output);
        (self.bytes).saturating_sub(keyspace.saturating_sub(self.keyspace) + replies + temporary)
    }
}

impl CommandRoom {
    /// Returns the bytes by which the running command may grow the dataset.
    pub(crate) const fn data(&self) -> u64 {
        self.data
    }

    /// Returns the bytes for that growth and for temporary memory together.
    pub(crate) const fn total(&self) -> u64 {
        self.total
    }

    /// Returns the bytes by which the running transaction or script has grown the dataset.
    pub(crate) const fn growth(&self) -> u64 {
        self.keyspace.saturating_sub(self.before_unit)
    }

    /// Keeps the eviction of `bytes` during a transaction or script from hiding its growth.
    pub(crate) const fn note_eviction(&mut self, bytes: u64) {
        self.before_unit = self.before_unit.saturating_sub(bytes);
    }

    pub(crate) const fn temporary(&self) -> u64 {
        self.temporary
    }

    #[inline]
    pub(crate) const fn fits(&self, need: Shortage) -> bool {
        need.stored as u64 <= self.data && need.total() as u64 <= self.total
    }

    /// Grants `total` further bytes from the next update on, of which data may take `data`.
    pub(crate) const fn stretch(&mut self, total: u64, data: u64, pool: &Pool) {
        self.stretch = Some((
            Grant::new(self.temporary + total, self.keyspace, pool),
            data,
        ));
    }

    /// Ends the effect of [`Self::stretch`] at the next update.
    #[inline]
    pub(crate) const fn end_stretch(&mut self) {
        (self.stretch, self.freeing_nanos) = (None, 0);
        self.used_keys.end();
    }

    /// Returns whether no command holds, awaits or has been granted any room.
    #[inline]
    pub(crate) const fn is_unused(&self) -> bool {
        self.wait.is_none() && self.outcome.is_none() && self.stretch.is_none() && !self.is_in_unit
    }

    pub(crate) const fn is_in_unit(&self) -> bool {
        self.is_in_unit
    }

    /// Recomputes the room. `unit` is the memory for the buffered writes of the running transaction
    /// or script.
    pub(crate) fn update(&mut self, budget: &mut Budget, unit: Option<u64>) {
        let (spare, temporary_min, pool) =
            (budget.spare(), budget.temporary_min(), &mut budget.pool);
        self.is_in_unit = unit.is_some();
        if !self.is_in_unit {
            self.before_unit = self.keyspace;
        }
        let temporary = unit.unwrap_or(0) + self.lua;
        // A loaded dataset or a lowered budget must not leave the other consumers without room.
        let overshoot = self
            .overshoot
            .min(pool.ceiling(Consumer::Command).unwrap_or(0));
        pool.set(Consumer::Command, overshoot + temporary);
        let granted = self.outcome.filter(|it| it.is_granted);
        let granted = granted.map_or(0, |it| it.grant.left(self.keyspace, temporary, pool));
        let left_of = |bytes: u64| (bytes + self.before_unit).saturating_sub(self.keyspace);
        let unclaimed = self.wait.as_ref().map_or(u64::MAX, |it| it.room);
        let usable = spare.min(unclaimed).saturating_sub(temporary);
        let room = pool.room(Consumer::Command).min(usable).max(granted);
        self.data = room.max(left_of(GROWTH_MIN));
        self.total = room.max(left_of(temporary_min).saturating_sub(temporary));
        self.temporary = temporary;
        if let Some((grant, data)) = self.stretch {
            let total = grant.left(self.keyspace, temporary, pool);
            let data = (data + grant.keyspace).saturating_sub(self.keyspace);
            (self.data, self.total) = (self.data.max(data.min(total)), self.total.max(total));
        }
    }

    /// Starts or joins the wait, and returns `true`, if `bytes` can become available. Keys are evicted
    /// for them only with `may_claim`.
    pub(crate) fn wait_for(
        &mut self,
        pool: &mut Pool,
        bytes: u64,
        may_claim: bool,
        now: Instant,
    ) -> bool {
        // The margin is for the writes that run between the end of the wait and the retry.
        let bytes = bytes + bytes / 16;
        if self
            .outcome
            .is_some_and(|it| !it.is_granted && bytes >= it.grant.bytes)
        {
            return false;
        }
        let mut claimed = self.wait.as_ref().map_or(0, |it| it.claimed);
        if may_claim && pool.claim(Consumer::Command, bytes.max(claimed)) {
            claimed = bytes.max(claimed);
        } else if pool.ceiling(Consumer::Command) < Some(bytes + self.overshoot) {
            return false;
        }
        match &mut self.wait {
            Some(wait) if wait.bytes >= bytes => wait.claimed = claimed,
            wait => {
                *wait = Some(Wait {
                    bytes,
                    claimed,
                    room: self.data,
                    least_missing: u64::MAX,
                    deadline: now + PATIENCE,
                })
            }
        }
        true
    }

    /// Returns `true` if the wait has ended, and the waiting commands must run again.
    ///
    /// `fragmentation` is given under pressure, when the memory of evicted keys is not usable yet.
    pub(crate) fn advance(
        &mut self,
        pool: &mut Pool,
        fragmentation: Option<u64>,
        now: Instant,
    ) -> bool {
        self.outcome.take_if(|it| it.until <= now);
        let Some(wait) = &mut self.wait else {
            return false;
        };
        pool.claim(Consumer::Command, wait.claimed);
        // Other writers keep a cache slightly above its limit, so part of the margin may be missing.
        let missing = (wait.bytes - wait.bytes / 32).saturating_sub(pool.room(Consumer::Command));
        let is_granted = missing == 0 && fragmentation.is_none();
        let missing = 2 * missing + fragmentation.unwrap_or(0);
        if missing < wait.least_missing {
            (wait.least_missing, wait.deadline) = (missing, now + PATIENCE);
        }
        let deadline = match wait.claimed > 0 && fragmentation > Some(0) {
            true => wait.deadline + DEFRAG_PATIENCE,
            false => wait.deadline,
        };
        if !is_granted && now < deadline {
            return false;
        }
        self.outcome = Some(WaitOutcome {
            grant: Grant::new(wait.bytes, self.keyspace, pool),
            is_granted,
            until: now + RETRY_TIME,
        });
        // With the claim still in force, the new data would evict as many keys again.
        self.end_wait(pool)
    }

    /// Makes a wait that depends on eviction fail at its next step. Its claim would otherwise keep
    /// the node over its limit, where all writes are refused.
    pub(crate) fn abandon_claim(&mut self, now: Instant) {
        if let Some(wait) = self.wait.as_mut().filter(|it| it.claimed > 0) {
            (wait.claimed, wait.least_missing, wait.deadline) = (0, 0, now);
        }
    }

    /// Ends the wait, and returns `true` if there was one.
    pub(crate) fn end_wait(&mut self, pool: &mut Pool) -> bool {
        pool.claim(Consumer::Command, 0);
        self.wait.take().is_some()
    }
}
