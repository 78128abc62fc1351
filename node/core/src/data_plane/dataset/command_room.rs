//! The memory that the running command may use, and the wait for more.
//!
//! Only one command runs at a time, so it may use the whole *headroom*: the memory that the budget
//! still has. The data that it adds outlasts it, and has a lower limit. That limit bounds the
//! *overshoot*, the bytes by which the keys exceed the data limit, so that a node can load them again.

use shoal_keyspace::Shortage;
use shoal_slots::Instant;

use super::budget::Budget;
use super::used_keys::UsedKeys;
use crate::data_plane::base::memory_times::{DEFRAG_PATIENCE, PATIENCE, RETRY_TIME};
use crate::data_plane::base::{Consumer, Pool, UnitState};

/// The error for a command that has no room. The handlers of the keyspace use the same text.
pub(crate) const NO_ROOM: &str = "OOM The command needs more memory than 'maxmemory-rss' leaves";
/// The bytes that a command may add to the dataset in any state of the budget.
pub(crate) const GROWTH_MIN: u64 = 128 * 1024;

/// The memory of an open unit, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UnitMemory {
    /// The buffered writes.
    pub(crate) buffered: u64,
    /// The memory that propagating them is going to need.
    pub(crate) copies: u64,
}

/// The memory of the running command, in bytes.
#[derive(Debug, Default)]
pub(crate) struct CommandRoom {
    /// The size of the keyspace at the last budget check.
    pub(crate) keyspace: u64,
    pub(crate) overshoot: u64,
    /// The growth of Lua's heap during the running script, and the reply that it is about to read.
    pub(crate) script: u64,
    pub(crate) unit: UnitState,
    /// The size of the keyspace before the running unit.
    before_unit: u64,
    /// Whether the last update has counted a unit.
    is_in_unit: bool,
    /// The headroom, less the memory that propagating the running unit is going to need.
    headroom: u64,
    data: u64,
    total: u64,
    wait: Option<Wait>,
    /// The need of the last wait if that has failed, and the time until which no command waits for as much.
    failed_wait: Option<(u64, Instant)>,
    /// Whether the command that has just failed is to run again after the wait.
    pub(crate) is_retrying: bool,
    /// The need of the `EXEC` that has just been admitted, unless it is certain to be small.
    pub(crate) forecast: Option<Shortage>,
    /// The length of the buffer that was allocated for the second attempt of a read.
    pub(crate) reserved_reply: Option<u64>,
    /// The bytes that the second attempt of a read may send without a copy: as its whole reply, and
    /// as elements.
    pub(crate) shared_reply: Option<(usize, usize)>,
    pub(crate) used_keys: UsedKeys,
}

/// The common wait of all commands that lack room.
#[derive(Debug)]
struct Wait {
    /// The largest need.
    need: Shortage,
    /// The largest need for which keys may be evicted.
    claimed: u64,
    least_missing: u64,
    deadline: Instant,
}

impl CommandRoom {
    pub(crate) const fn headroom(&self) -> u64 {
        self.headroom
    }

    /// Returns the bytes by which the running command may grow the dataset.
    pub(crate) const fn data(&self) -> u64 {
        self.data
    }

    /// Returns the bytes for that growth and for temporary memory together.
    pub(crate) const fn total(&self) -> u64 {
        self.total
    }

    /// Returns the bytes by which the running unit has grown the dataset.
    pub(crate) const fn growth(&self) -> u64 {
        self.keyspace.saturating_sub(self.before_unit)
    }

    /// Keeps the eviction of `bytes` during a unit from hiding its growth.
    pub(crate) const fn note_eviction(&mut self, bytes: u64) {
        self.before_unit = self.before_unit.saturating_sub(bytes);
    }

    /// Records that the running unit has changed data.
    #[inline]
    pub(crate) fn note_write(&mut self) {
        self.unit = self.unit.max(UnitState::Written);
    }

    #[inline]
    pub(crate) fn has_written(&self) -> bool {
        self.unit >= UnitState::Written
    }

    #[inline]
    pub(crate) const fn fits(&self, need: Shortage) -> bool {
        self.missing(need) == 0
    }

    /// Returns the bytes by which the room must grow for `need`.
    #[inline]
    pub(crate) const fn missing(&self, need: Shortage) -> u64 {
        let data = (need.stored as u64).saturating_sub(self.data);
        let total = (need.total() as u64).saturating_sub(self.total);
        if data > total { data } else { total }
    }

    /// Returns whether no command holds or awaits any room.
    #[inline]
    pub(crate) const fn is_unused(&self) -> bool {
        self.wait.is_none() && self.failed_wait.is_none() && !self.is_in_unit
    }

    pub(crate) const fn is_waiting(&self) -> bool {
        self.wait.is_some()
    }

    pub(crate) const fn is_in_unit(&self) -> bool {
        self.is_in_unit
    }

    /// Returns the growth of the dataset that the node can keep without evictions.
    pub(crate) fn data_max(&self, pool: &Pool) -> u64 {
        pool.data_room().saturating_sub(self.overshoot)
    }

    /// Recomputes the room. `unit` is `None` between units.
    pub(crate) fn update(&mut self, budget: &mut Budget, unit: Option<UnitMemory>) {
        self.is_in_unit = unit.is_some();
        if !self.is_in_unit {
            self.before_unit = self.keyspace;
            self.unit = UnitState::Unwritten;
        }
        let copies = unit.map_or(0, |unit| unit.copies);
        let temporary = unit.map_or(0, |unit| unit.buffered) + copies + self.script;
        // A loaded dataset or a lowered budget must not leave the other consumers without room.
        let ceiling = budget.pool.ceiling(Consumer::Command).unwrap_or(0);
        let held = self.overshoot.min(ceiling) + temporary;
        budget.pool.set(Consumer::Command, held);

        // Untouched pages are not resident, and a driver need not measure at all.
        let unaccounted = budget.size().saturating_sub(self.keyspace + temporary);
        let measured = budget.command_headroom().saturating_sub(copies);
        self.headroom = measured.min(unaccounted);
        // Unread replies count twice, so that more of them wait before they cause pressure.
        let unread = match self.is_in_unit {
            true => 0,
            false => budget.pool.held(Consumer::Output),
        };
        let least = (budget.temporary_min()).saturating_sub(self.growth() + temporary);
        self.total = self.headroom.saturating_sub(unread).max(least);
        match self.unit {
            UnitState::Unwritten | UnitState::Refused => {
                let data = self.data_max(&budget.pool).min(budget.data_headroom());
                self.data = data.min(self.total).max(GROWTH_MIN);
            }
            UnitState::Written => self.data = self.total,
            UnitState::Unlimited => (self.data, self.total) = (u64::MAX, u64::MAX),
        }
    }

    /// Starts or joins the wait, and returns `true`, unless a wait for as much has just failed. With
    /// `may_claim`, keys are evicted for `need`, and the result is `false` if they cannot give enough.
    pub(crate) fn wait_for(
        &mut self,
        pool: &mut Pool,
        need: Shortage,
        may_claim: bool,
        now: Instant,
    ) -> bool {
        let bytes = need.total() as u64;
        if self.failed_wait.is_some_and(|(failed, _)| bytes >= failed) {
            return false;
        }
        let mut claimed = self.wait.as_ref().map_or(0, |wait| wait.claimed);
        if may_claim {
            // The margin is for other writers, which keep a cache slightly above its limit.
            claimed = claimed.max(bytes + bytes / 16);
            if !pool.claim(Consumer::Command, claimed) {
                return false;
            }
        }
        match &mut self.wait {
            Some(wait) if wait.need.total() >= need.total() => wait.claimed = claimed,
            wait => {
                *wait = Some(Wait {
                    need,
                    claimed,
                    least_missing: u64::MAX,
                    deadline: now + PATIENCE,
                });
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
        self.failed_wait.take_if(|(_, until)| *until <= now);
        let missing = self.wait.as_ref().map_or(0, |wait| self.missing(wait.need));
        let Some(wait) = &mut self.wait else {
            return false;
        };
        pool.claim(Consumer::Command, wait.claimed);
        if missing > 0 || fragmentation.is_some() {
            let distance = 2 * missing + fragmentation.unwrap_or(0);
            if distance < wait.least_missing {
                wait.least_missing = distance;
                wait.deadline = now + PATIENCE;
            }
            let deadline = match wait.claimed > 0 && fragmentation > Some(0) {
                true => wait.deadline + (DEFRAG_PATIENCE - PATIENCE),
                false => wait.deadline,
            };
            if now < deadline {
                return false;
            }
            self.failed_wait = Some((wait.need.total() as u64, now + RETRY_TIME));
        }
        // With the claim still in force, the new data would evict as many keys again.
        self.end_wait(pool)
    }

    /// Makes a wait that depends on eviction fail at its next step. Its claim would otherwise keep
    /// the node over its limit, where all writes are refused.
    pub(crate) fn abandon_claim(&mut self, now: Instant) {
        if let Some(wait) = self.wait.as_mut().filter(|wait| wait.claimed > 0) {
            (wait.claimed, wait.least_missing, wait.deadline) = (0, 0, now);
        }
    }

    /// Ends the wait, and returns `true` if there was one.
    pub(crate) fn end_wait(&mut self, pool: &mut Pool) -> bool {
        pool.claim(Consumer::Command, 0);
        self.wait.take().is_some()
    }
}
