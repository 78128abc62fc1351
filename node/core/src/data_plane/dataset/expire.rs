//! Active expiry, tuned by `active-expire-effort`.
//!
//! Each cron tick runs a *slow cycle* that checks a few keys. While many of the checked keys have
//! expired, short *fast cycles* follow in quick succession. As in Redis, they use about 25% of a
//! CPU core (more at higher effort), but a command never waits for more than one cycle.

use core::time::Duration;

use shoal_keyspace::{Effects, Keyspace};
use shoal_slots::{Instant, Now};

/// The number of keys that the expiry cycle of a cron tick checks at `active-expire-effort 1`. Each
/// further effort level adds 25%.
const KEYS_PER_SLOW_CYCLE: usize = 400;
/// The interval between fast expiry cycles, which run while many of the checked keys have expired.
const FAST_CYCLE_INTERVAL: Duration = Duration::from_millis(1);
/// The number of keys that a fast expiry cycle checks at `active-expire-effort 1`. Checking this
/// many keys every [`FAST_CYCLE_INTERVAL`] uses about 25% of a CPU core.
const KEYS_PER_FAST_CYCLE: usize = 2500;
/// The number of additional keys that a fast expiry cycle checks per level of
/// `active-expire-effort`. Each level costs about 2% of a CPU core.
const KEYS_PER_EFFORT_LEVEL: usize = 200;
/// Removing an expired field from a large hash costs about as much as checking this many keys for
/// expiry.
const KEYS_PER_FIELD: usize = 3;
/// The interval between fast expiry cycles while many hash fields have expired. At this rate, a
/// million fields are removed in 1.5 s.
const FIELD_CYCLE_INTERVAL: Duration = Duration::from_micros(600);
/// Fast expiry cycles run while more than this percentage of the checked keys has expired. Each
/// level of `active-expire-effort` above 1 subtracts one.
const STALE_PERCENT: usize = 10;

/// The kind of an active expiry cycle.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum ExpireCycle {
    /// The cycle of a cron tick.
    Slow,
    /// An additional cycle between cron ticks.
    Fast,
}

/// The state and statistics of active expiry.
#[derive(Debug, Default)]
pub(crate) struct Expiry {
    /// Set by `DEBUG SET-ACTIVE-EXPIRE 0`.
    disabled: bool,
    /// The time of the next fast cycle.
    fast_cycle_at: Option<Instant>,
    /// Whether the slow cycle of a cron tick has yet to run.
    wants_slow_cycle: bool,
    /// The number of keys checked since the last cron tick.
    checked: usize,
    expired: usize,
    stale_fraction: f64,
    time_cap_count: u64,
    spent: Duration,
    /// Whether any key or field has expired since the last call to [`Self::record_duration`].
    busy: bool,
}

/// The number of hash fields and databases that the current expiry cycle may still check for
/// expired fields.
#[derive(Debug)]
pub(crate) struct FieldWork {
    budget: usize,
    /// The number of databases with hash field TTLs that this expiry cycle has yet to check.
    databases: usize,
    /// A fast cycle follows if more than this percentage of the checked fields had expired.
    stale_percent: usize,
}

impl Expiry {
    /// Applies `DEBUG SET-ACTIVE-EXPIRE`.
    pub(crate) const fn enable(&mut self, on: bool) {
        self.disabled = !on;
    }

    pub(crate) const fn is_enabled(&self) -> bool {
        !self.disabled
    }

    /// Returns the time of the next fast cycle.
    pub(crate) const fn due(&self) -> Option<Instant> {
        self.fast_cycle_at
    }

    pub(crate) const fn request_slow_cycle(&mut self) {
        self.wants_slow_cycle = true;
    }

    /// Returns whether a slow cycle was requested since the previous call.
    pub(crate) const fn take_slow_cycle(&mut self) -> bool {
        core::mem::replace(&mut self.wants_slow_cycle, false)
    }

    pub(crate) const fn cancel_fast_cycle(&mut self) {
        self.fast_cycle_at = None;
    }

    /// Checks a bounded number of keys and deletes those that have expired.
    ///
    /// Expired hash fields are deleted in a second step. Returns the work limit for that step,
    /// which the caller passes to [`Self::expire_fields`].
    pub(crate) fn expire_keys(
        &mut self,
        cycle: ExpireCycle,
        effort: u32,
        now: Now,
        keyspace: &mut Keyspace,
        effects: &mut Effects,
    ) -> FieldWork {
        // Map the option's range of 1 to 10 onto 0 to 9.
        let effort = effort.clamp(1, 10) as usize - 1;
        let budget = match cycle {
            ExpireCycle::Slow => KEYS_PER_SLOW_CYCLE + KEYS_PER_SLOW_CYCLE / 4 * effort,
            ExpireCycle::Fast => KEYS_PER_FAST_CYCLE + KEYS_PER_EFFORT_LEVEL * effort,
        };
        let report = keyspace.expire_cycle(now.unix(), budget, effects);
        self.checked += report.checked;
        self.expired += report.expired;
        self.busy |= report.expired > 0;
        let stale_percent = STALE_PERCENT - effort;
        let behind = report.is_behind(stale_percent);
        self.fast_cycle_at = behind.then(|| now.instant + FAST_CYCLE_INTERVAL);
        let databases =
            (0..keyspace.database_count()).filter(|db| keyspace.hashes_with_field_ttls(*db) > 0);
        FieldWork {
            budget: budget / KEYS_PER_FIELD,
            databases: databases.count(),
            stale_percent,
        }
    }

    /// Deletes some expired hash fields of one database, and returns that database's index. The
    /// caller must propagate `effects` in that database before the next call.
    ///
    /// Returns `None` when `work` allows no more fields or databases to be checked.
    pub(crate) fn expire_fields(
        &mut self,
        work: &mut FieldWork,
        now: Now,
        keyspace: &mut Keyspace,
        effects: &mut Effects,
    ) -> Option<usize> {
        if work.budget == 0 || work.databases == 0 {
            return None;
        }
        let report = keyspace.expire_fields(now.unix(), work.budget, effects);
        work.budget = work.budget.saturating_sub(report.checked);
        work.databases -= 1;
        self.busy |= report.expired > 0;
        if report.is_behind(work.stale_percent) {
            self.fast_cycle_at = Some(now.instant + FIELD_CYCLE_INTERVAL);
        }
        Some(report.db)
    }

    /// Updates the expiry statistics at the end of a cron period.
    ///
    /// `stale_fraction` is a moving average of the fraction of checked keys that had expired. The
    /// latest period has a weight of 5%.
    pub(crate) fn end_period(&mut self) {
        let current = if self.checked == 0 {
            0.0
        } else {
            self.expired as f64 / self.checked as f64
        };
        self.stale_fraction = current * 0.05 + self.stale_fraction * 0.95;
        self.time_cap_count += u64::from(self.fast_cycle_at.is_some());
        (self.checked, self.expired) = (0, 0);
    }

    /// Records that the last `handle_timeout` call took `time`. If that call expired anything,
    /// counts the time as spent on active expiry and returns `true`.
    pub(crate) fn record_duration(&mut self, time: Duration) -> bool {
        let busy = core::mem::take(&mut self.busy);
        if busy {
            self.spent += time;
        }
        busy
    }

    /// Returns the estimated fraction of keys that have expired but are not deleted yet.
    pub(crate) const fn stale_fraction(&self) -> f64 {
        self.stale_fraction
    }

    /// Returns the number of cron periods in which expiry used its whole CPU budget.
    pub(crate) const fn time_cap_count(&self) -> u64 {
        self.time_cap_count
    }

    /// Returns the time spent on active expiry, measured as the total duration of the
    /// `handle_timeout` calls that expired anything.
    pub(crate) const fn spent(&self) -> Duration {
        self.spent
    }

    pub(crate) const fn reset(&mut self) {
        self.stale_fraction = 0.0;
        self.time_cap_count = 0;
        self.spent = Duration::ZERO;
    }
}
