//! Active expiry of keys. Lazy expiry happens on lookup, in `Keyspace::find`.

use shoal_slots::UnixMillis;

use crate::access::{Access, Location, is_expired};
use crate::database::Database;
use crate::effects::Effects;
use crate::entry::Entry;
use crate::key_counts::KeyFilter;
use crate::keyspace::Keyspace;
use crate::table::END;

/// Cost of deleting a key, in units of the expiry cycle's budget. Checking a key costs one unit.
const DELETION_COST: usize = 4;

/// How commands treat keys that have expired but are not deleted yet.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub enum ExpiredKeys {
    /// The keys count as missing. Reading one deletes it, except on a replica.
    #[default]
    ByRole,
    /// The keys count as missing, and reading one deletes it even after [`Keyspace::set_replica`]
    /// has disabled such deletions. Used for writes in import mode.
    Deleted,
    /// The keys, and expired hash fields, count as present (`CLIENT IMPORT-SOURCE`).
    Visible,
}

/// The position at which the expiry cycle resumes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CyclePosition {
    db: usize,
    table: usize,
    position: u64,
}

/// The result of one call of [`Keyspace::expire_cycle`].
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct CycleReport {
    /// Number of keys with a TTL that were checked.
    pub checked: usize,
    /// Number of checked keys that had expired and were deleted.
    pub expired: usize,
}

impl CycleReport {
    /// Returns `true` if more than `percent` percent of the checked keys had expired, in which case
    /// the cycle should run again soon.
    #[must_use]
    pub const fn is_behind(&self, percent: usize) -> bool {
        self.expired * 100 > self.checked * percent
    }
}

/// The remaining TTLs that the cycle has sampled, in milliseconds, for computing their average.
#[derive(Clone, Copy, Debug, Default)]
struct TtlSamples {
    sum: i64,
    keys: i64,
}

impl TtlSamples {
    const fn add(&mut self, millis: i64) {
        if millis > 0 {
            self.sum = self.sum.saturating_add(millis);
            self.keys += 1;
        }
    }
}

impl Keyspace {
    /// Sets how the following commands treat expired keys.
    pub const fn set_expired_keys(&mut self, expired_keys: ExpiredKeys) {
        self.expired_keys = expired_keys;
    }

    /// Deletes expired keys, resuming a scan over all databases. Does nothing on a replica, and
    /// skips hidden slots.
    ///
    /// One unit of `budget` pays for checking one key with a TTL or for one step of the scan. Keys
    /// without a TTL are skipped, so the cost of a full pass does not depend on their number.
    ///
    /// If `effects` is enabled, the deleted keys are added to `effects.expired`.
    pub fn expire_cycle(
        &mut self,
        now: UnixMillis,
        budget: usize,
        effects: &mut Effects,
    ) -> CycleReport {
        let mut report = CycleReport::default();
        if self.replica || (0..self.databases.len()).all(|db| self.visible_expiring(db) == 0) {
            return report;
        }
        let mut left = budget;
        let mut ttls = TtlSamples::default();
        // Stop after one pass over all databases, even if budget remains.
        let mut rounds = 0;
        let snapshot_limit = self.snapshot_batch_limit();
        while left > 0 && rounds <= self.databases.len() && self.snapshot_memory() <= snapshot_limit
        {
            let Some(table) = self.next_expiring_table() else {
                rounds += 1;
                self.end_of_database(&mut ttls);
                continue;
            };
            let step = self.expire_step(table, now, &mut ttls, effects);
            left = left.saturating_sub(1 + step.checked + DELETION_COST * step.expired);
            report.checked += step.checked;
            report.expired += step.expired;
        }
        self.record_ttls(ttls);
        report
    }

    /// Returns `true` if `key` has an expiry time, even one in the past.
    #[must_use]
    pub fn has_expiry(&self, db: usize, key: &[u8]) -> bool {
        let location = self.locate(Access::plain(db, UnixMillis(0)), key);
        self.entry(location).is_some_and(Entry::has_expiry)
    }

    /// Deletes `key` if it has expired, even on a replica.
    ///
    /// Returns `Some(true)` if the key was deleted, and `Some(false)` if it has not expired yet or
    /// is hidden. Returns `None` if the key does not exist or has no TTL.
    pub fn expire_key(
        &mut self,
        db: usize,
        key: &[u8],
        now: UnixMillis,
        effects: &mut Effects,
    ) -> Option<bool> {
        let location = self.locate(Access::plain(db, now), key);
        let entry = self.entry(location).filter(|entry| entry.has_expiry())?;
        let expired = is_expired(entry, now) && !self.is_hidden(key);
        if expired {
            self.delete_expired(location, key, effects);
        }
        Some(expired)
    }

    /// Returns the average TTL in a database, in milliseconds, as estimated by the expiry cycle.
    #[must_use]
    pub fn average_ttl(&self, db: usize) -> i64 {
        self.databases
            .get(db)
            .filter(|_| self.visible_expiring(db) > 0)
            .map_or(0, Database::average_ttl)
    }

    /// Scans the next few keys with a TTL in a table, deletes those that have expired, and advances
    /// the expiry cycle's position.
    fn expire_step(
        &mut self,
        table: usize,
        now: UnixMillis,
        ttls: &mut TtlSamples,
        effects: &mut Effects,
    ) -> CycleReport {
        let cycle = self.cycle;
        let mut checked = 0;
        let mut expired = Vec::new();
        let entries = self.databases.get(cycle.db).and_then(|db| db.table(table));
        let next = entries.map_or(END, |table| {
            table.scan_filtered(cycle.position, KeyFilter::Expiring, &mut |entry| {
                let Some(when) = entry.expiry() else {
                    return;
                };
                checked += 1;
                ttls.add(when.saturating_sub(now.0));
                if is_expired(entry, now) {
                    expired.push(entry.key().to_vec());
                }
            })
        });
        self.cycle = match next {
            END => CyclePosition {
                table: table + 1,
                position: 0,
                ..cycle
            },
            position => CyclePosition { position, ..cycle },
        };
        for key in &expired {
            self.delete_in(cycle.db, table, key, effects);
        }
        CycleReport {
            checked,
            expired: expired.len(),
        }
    }

    /// Advances the active expiry cycle past any hash tables that have no key with a TTL. Returns
    /// the index of the table to scan, or `None` at the end of the current database.
    fn next_expiring_table(&mut self) -> Option<usize> {
        let db = self.visible(self.cycle.db)?;
        let table = db.next_with(self.cycle.table, KeyFilter::Expiring)?;
        if table != self.cycle.table {
            self.cycle.table = table;
            self.cycle.position = 0;
        }
        Some(table)
    }

    /// Advances the active expiry cycle to the next database. First updates the finished database's
    /// average TTL from the samples in `ttls`.
    fn end_of_database(&mut self, ttls: &mut TtlSamples) {
        self.record_ttls(core::mem::take(ttls));
        self.cycle = CyclePosition {
            db: (self.cycle.db + 1) % self.databases.len(),
            table: 0,
            position: 0,
        };
    }

    fn record_ttls(&mut self, seen: TtlSamples) {
        if seen.keys > 0 {
            let average = seen.sum / seen.keys;
            self.databases.note_average_ttl(self.cycle.db, average);
        }
    }

    fn delete_in(&mut self, db: usize, table: usize, key: &[u8], effects: &mut Effects) {
        let hash = self.hasher.hash(key);
        let position = self
            .databases
            .get(db)
            .and_then(|db| db.table(table))
            .and_then(|table| table.find(hash, key));
        let location = Location {
            db,
            table,
            hash,
            position,
        };
        self.delete_expired(location, key, effects);
    }
}
