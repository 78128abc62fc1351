//! Active expiry: how much is looked at, and how often, by `active-expire-effort`.
//!
//! Each cron turn looks at a few keys. If many of them are past their time there must be more, so short pieces follow
//! in quick succession until few are: together they take a quarter of the processor (more with more effort), as
//! in the reference server, but no command waits longer than for one piece.

use core::time::Duration;

use shoal_keyspace::{Effects, Keyspace};
use shoal_slots::{Instant, Now};

/// How many keys a cron turn looks at, with the least effort; each step of effort adds a quarter.
const KEYS_PER_TURN: usize = 400;
/// How soon the next piece follows while many keys are past their time.
const PIECE_PAUSE: Duration = Duration::from_millis(1);
/// How many keys fit a quarter of that pause.
const KEYS_PER_PIECE: usize = 2500;
/// What each step of effort adds to that: two percent of the processor.
const KEYS_PER_STEP: usize = 200;
/// A field of a large hash takes as long to remove as so many keys take to look at.
const KEYS_PER_FIELD: usize = 3;
/// How soon the next piece follows while many fields are past their time: a million go in a second and a half.
const FIELDS_PAUSE: Duration = Duration::from_micros(600);
/// How many percent may be past their time with the least effort; each step of effort takes off one.
const STALE_PERCENT: usize = 10;

/// How much is looked at.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Portion {
    /// In a turn of the cron.
    Turn,
    /// In a piece between two of them.
    Piece,
}

/// Where active expiry stands.
#[derive(Debug, Default)]
pub(crate) struct Expiry {
    /// `DEBUG SET-ACTIVE-EXPIRE 0`.
    disabled: bool,
    /// When the next piece is due.
    piece_at: Option<Instant>,
    /// Since the last cron turn.
    checked: usize,
    expired: usize,
    stale: f64,
    capped: u64,
    spent: Duration,
    /// This turn expired keys.
    busy: bool,
}

/// The work on hash fields that is left in a cron tick or piece.
#[derive(Debug)]
pub(crate) struct FieldWork {
    budget: usize,
    /// Number of databases that have field TTLs and were not visited yet.
    databases: usize,
    /// Another piece follows if more than this percentage of the checked fields had expired.
    stale_percent: usize,
}

impl Expiry {
    /// `DEBUG SET-ACTIVE-EXPIRE`.
    pub(crate) const fn enable(&mut self, on: bool) {
        self.disabled = !on;
    }

    pub(crate) const fn is_enabled(&self) -> bool {
        !self.disabled
    }

    /// When the next piece is due.
    pub(crate) const fn due(&self) -> Option<Instant> {
        self.piece_at
    }

    /// No piece follows.
    pub(crate) const fn rest(&mut self) {
        self.piece_at = None;
    }

    /// Deletes some expired keys. Returns the work to pass to [`Self::expire_fields`].
    pub(crate) fn expire_keys(
        &mut self,
        portion: Portion,
        effort: u32,
        now: Now,
        keyspace: &mut Keyspace,
        effects: &mut Effects,
    ) -> FieldWork {
        // From 0 to 9.
        let effort = effort.clamp(1, 10) as usize - 1;
        let budget = match portion {
            Portion::Turn => KEYS_PER_TURN + KEYS_PER_TURN / 4 * effort,
            Portion::Piece => KEYS_PER_PIECE + KEYS_PER_STEP * effort,
        };
        let report = keyspace.expire_cycle(now.unix(), budget, effects);
        self.checked += report.checked;
        self.expired += report.expired;
        self.busy |= report.expired > 0;
        let stale_percent = STALE_PERCENT - effort;
        let behind = report.is_behind(stale_percent);
        self.piece_at = behind.then(|| now.instant + PIECE_PAUSE);
        let databases = (0..keyspace.database_count()).filter(|db| keyspace.timed_hashes(*db) > 0);
        FieldWork {
            budget: budget / KEYS_PER_FIELD,
            databases: databases.count(),
            stale_percent,
        }
    }

    /// Deletes some expired hash fields of one database and returns its number, or `None` if no
    /// work is left. The caller must propagate `effects` in that database before the next call.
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
            self.piece_at = Some(now.instant + FIELDS_PAUSE);
        }
        Some(report.db)
    }

    /// Ends a cron period: what was found in it counts for a twentieth.
    pub(crate) fn end_period(&mut self) {
        let current = if self.checked == 0 {
            0.0
        } else {
            self.expired as f64 / self.checked as f64
        };
        self.stale = current * 0.05 + self.stale * 0.95;
        self.capped += u64::from(self.piece_at.is_some());
        (self.checked, self.expired) = (0, 0);
    }

    /// The turn took so long. Returns whether it expired keys.
    pub(crate) fn took(&mut self, time: Duration) -> bool {
        let busy = core::mem::take(&mut self.busy);
        if busy {
            self.spent += time;
        }
        busy
    }

    /// The estimated share of keys that are past their time.
    pub(crate) const fn stale(&self) -> f64 {
        self.stale
    }

    /// In how many cron periods the processor's share was used up.
    pub(crate) const fn capped(&self) -> u64 {
        self.capped
    }

    /// How long the turns took that expired keys.
    pub(crate) const fn spent(&self) -> Duration {
        self.spent
    }

    /// `CONFIG RESETSTAT`.
    pub(crate) const fn reset(&mut self) {
        self.stale = 0.0;
        self.capped = 0;
        self.spent = Duration::ZERO;
    }
}
