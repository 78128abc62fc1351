//! Key eviction for `maxmemory`, and for the data limit of `maxmemory-rss`.
//!
//! Memory usage is compared with the limit after every write and every allocator sample, and the
//! result is cached. While usage is over the limit, each command first evicts a bounded number of
//! keys, and a timer continues the eviction between commands.

use core::time::Duration;

use shoal_keyspace::{Effects, Eviction, Keyspace};
use shoal_slots::{Instant, Now};

/// The error for a command that may allocate memory, if usage is over `maxmemory` and no key can be
/// evicted.
pub(crate) const OUT_OF_MEMORY: &str = "OOM command not allowed when used memory > 'maxmemory'.";

/// The delay between two batches of key evictions while memory usage stays over `maxmemory`.
const STEP_INTERVAL: Duration = Duration::from_micros(500);
/// The delay before the next eviction batch if the last one freed all the memory that it aimed for,
/// but usage is still over `maxmemory`. Clients can read their eviction notifications meanwhile,
/// which frees more memory.
const NOTIFICATION_GRACE: Duration = Duration::from_millis(100);
/// The number of keys evicted in one batch, per unit of `maxmemory-eviction-tenacity`. Redis limits
/// a batch to 50 µs per unit, and evicting this many keys takes about that long.
const KEYS_PER_TENACITY_UNIT: f64 = 25.0;
/// An eviction batch may always evict this many keys, even with `maxmemory-eviction-tenacity 0`.
const KEYS_MIN: usize = 16;

/// The result of one eviction step, which evicts a bounded number of keys.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum EvictResult {
    /// Enough memory was freed, or eviction is currently not needed or not allowed.
    Done,
    /// Memory usage is still over `maxmemory`, and more keys can be evicted.
    InProgress,
    /// Memory usage is over `maxmemory`, and no key can be evicted.
    Failed,
}

/// The state of `maxmemory` eviction.
#[derive(Debug, Default)]
pub(crate) struct Evictor {
    /// Whether memory usage was over `maxmemory` at the last check.
    is_over: bool,
    /// Whether the eviction before the last command has failed, and usage is still over the limit.
    pub(crate) has_failed: bool,
    /// Whether the last step has found no key to evict, and usage is still over the limit.
    has_nothing_to_evict: bool,
    /// The time of the next eviction step.
    at: Option<Instant>,
    /// The time at which eviction first failed to bring memory usage below `maxmemory`. Cleared
    /// when usage is within the limit again.
    over_since: Option<Instant>,
    /// The total duration of the completed periods in which memory usage was over `maxmemory`.
    over_for: Duration,
    /// The time at which a key was last evicted.
    pub(crate) evicted_at: Option<Instant>,
    /// `maxmemory` at the last `EXEC`, for a transaction that waits for an edit.
    pub(crate) limit_before_edits: u64,
}

impl Evictor {
    /// Returns whether a key was evicted within the last minute.
    pub(crate) fn has_evicted_recently(&self, now: Instant) -> bool {
        (self.evicted_at).is_some_and(|at| now.since(at) < Duration::from_secs(60))
    }

    /// Returns whether usage was over `maxmemory` at the last check.
    pub(crate) const fn is_over(&self) -> bool {
        self.is_over
    }

    pub(crate) const fn has_nothing_to_evict(&self) -> bool {
        self.has_nothing_to_evict
    }

    /// Returns the time of the next eviction step.
    pub(crate) const fn due(&self) -> Option<Instant> {
        self.at
    }

    pub(crate) const fn cancel_step(&mut self) {
        self.at = None;
    }

    /// Records whether memory usage is over `maxmemory`, and returns whether that has changed since
    /// the last call. If usage is over the limit and `may_evict` is set, also schedules eviction.
    pub(crate) fn note(&mut self, over: bool, may_evict: bool, now: Instant) -> bool {
        if !over {
            self.at = None;
            self.over_for += self.time_over_limit(now);
            (self.over_since, self.has_failed) = (None, false);
            self.has_nothing_to_evict = false;
        } else if self.at.is_none() && may_evict {
            self.at = Some(now + STEP_INTERVAL);
        }
        core::mem::replace(&mut self.is_over, over) != over
    }

    /// Evicts a bounded number of keys to free `excess` bytes. Appends each key and its database to
    /// `evicted`.
    pub(crate) fn evict(
        &mut self,
        tenacity: u32,
        excess: u64,
        now: Now,
        keyspace: &mut Keyspace,
        effects: &mut Effects,
        evicted: &mut Vec<(usize, Vec<u8>)>,
    ) -> EvictResult {
        let goal = (keyspace.memory_used() as u64).saturating_sub(excess);
        let snapshot_limit = keyspace.snapshot_batch_limit();
        for _ in 0..keys_per_step(tenacity) {
            if keyspace.memory_used() as u64 <= goal {
                return EvictResult::Done;
            }
            if keyspace.snapshot_memory() > snapshot_limit {
                break;
            }
            match keyspace.evict(now.unix(), effects) {
                Eviction::Evicted { db, key } => evicted.push((db, key)),
                Eviction::Searching => return EvictResult::InProgress,
                Eviction::Nothing => return EvictResult::Failed,
            }
        }
        EvictResult::InProgress
    }

    /// Schedules the next batch of evictions, given the `result` of the last one.
    ///
    /// If `result` is `Done`, the caller must first check the memory usage against `maxmemory`
    /// again. That check cancels the eviction timer if usage is within the limit.
    pub(crate) fn finish_step(&mut self, result: EvictResult, now: Instant) {
        self.at = match result {
            EvictResult::Done => self.at.map(|_| now + NOTIFICATION_GRACE),
            EvictResult::InProgress => Some(now + STEP_INTERVAL),
            EvictResult::Failed => None,
        };
        self.has_nothing_to_evict = result == EvictResult::Failed;
        if result != EvictResult::Done {
            self.over_since.get_or_insert(now);
        }
    }

    /// Returns for how long memory usage has been over `maxmemory`, or zero if it is not.
    pub(crate) fn time_over_limit(&self, now: Instant) -> Duration {
        self.over_since
            .map_or(Duration::ZERO, |since| now.since(since))
    }

    /// Returns the total time for which memory usage has been over `maxmemory`.
    pub(crate) fn total_time_over_limit(&self, now: Instant) -> Duration {
        self.over_for + self.time_over_limit(now)
    }
}

/// Converts `maxmemory-eviction-tenacity` to the maximum number of keys per eviction step.
///
/// The number approximates Redis' time limit per step. That limit is 50 µs per unit of tenacity up
/// to 10, grows by 15% with each further unit, and is lifted at 100.
fn keys_per_step(tenacity: u32) -> usize {
    let steps = match tenacity {
        0..=10 => f64::from(tenacity),
        11..=99 => 10.0 * 1.15_f64.powf(f64::from(tenacity) - 10.0),
        _ => return usize::MAX,
    };
    ((KEYS_PER_TENACITY_UNIT * steps) as usize).max(KEYS_MIN)
}

#[cfg(test)]
mod tests {
    use super::keys_per_step;

    #[test]
    fn higher_maxmemory_eviction_tenacity_evicts_more_keys_at_a_time() {
        assert_eq!(keys_per_step(0), 16);
        assert_eq!(keys_per_step(10), 250);
        assert!(keys_per_step(99) > 50_000_000);
        assert_eq!(keys_per_step(100), usize::MAX);
    }
}
