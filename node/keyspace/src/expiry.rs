//! Active expiry of keys. Lazy expiry happens on lookup, in `Keyspace::find`.

use shoal_slots::UnixMillis;

use crate::access::{Location, is_expired};
use crate::effects::Effects;
use crate::events::EventClass;
use crate::field_expiry::{FieldCycle, FieldCycleReport};
use crate::key_counts::KeyFilter;
use crate::options::Options;
use crate::signals::Signals;
use crate::table::END;
use crate::tables::Tables;

/// Cost of deleting a key, in units of the expiry cycle's budget. Checking a key costs one unit.
const DELETION_COST: usize = 4;

/// How commands treat keys that have expired but are not deleted yet.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub enum ExpiredKeys {
    /// The keys count as missing. Reading one deletes it, except on a replica.
    #[default]
    ByRole,
    /// The keys count as missing, and reading one deletes it even after
    /// [`set_replica`](crate::Keyspace::set_replica) has disabled such deletions. Used for writes
    /// in import mode.
    Deleted,
    /// The keys, and expired hash fields, count as present (`CLIENT IMPORT-SOURCE`).
    Visible,
}

/// The rules by which keys and hash fields expire, and the progress of active expiry.
#[derive(Debug, Default)]
pub(crate) struct Expirer {
    /// Whether deletions come from a primary instead of from this keyspace.
    replica: bool,
    expired_keys: ExpiredKeys,
    cycle: CyclePosition,
    field_cycle: FieldCycle,
}

/// The position at which the expiry cycle resumes.
#[derive(Clone, Copy, Debug, Default)]
struct CyclePosition {
    db: usize,
    table: usize,
    position: u64,
}

/// The result of one call of [`Keyspace::expire_cycle`](crate::Keyspace::expire_cycle).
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

impl Expirer {
    pub(crate) const fn set_replica(&mut self, replica: bool) {
        self.replica = replica;
    }

    #[inline]
    pub(crate) const fn is_replica(&self) -> bool {
        self.replica
    }

    #[inline]
    pub(crate) const fn set_expired_keys(&mut self, expired_keys: ExpiredKeys) {
        self.expired_keys = expired_keys;
    }

    #[inline]
    pub(crate) const fn expired_keys(&self) -> ExpiredKeys {
        self.expired_keys
    }

    /// Returns `true` if reading an expired key deletes it.
    pub(crate) fn deletes_on_read(&self) -> bool {
        !self.replica || self.expired_keys == ExpiredKeys::Deleted
    }

    pub(crate) fn expire_fields(
        &mut self,
        tables: &mut Tables,
        signals: &mut Signals,
        options: &Options,
        now: UnixMillis,
        budget: usize,
        effects: &mut Effects,
    ) -> FieldCycleReport {
        if self.replica {
            return FieldCycleReport::default();
        }
        self.field_cycle
            .run(tables, signals, options, now, budget, effects)
    }

    pub(crate) fn expire_keys(
        &mut self,
        tables: &mut Tables,
        signals: &mut Signals,
        now: UnixMillis,
        budget: usize,
        effects: &mut Effects,
    ) -> CycleReport {
        let mut report = CycleReport::default();
        let databases = tables.databases().len();
        if self.replica
            || (0..databases).all(|db| tables.count_visible(db, KeyFilter::Expiring) == 0)
        {
            return report;
        }
        let mut left = budget;
        let mut ttls = TtlSamples::default();
        // Stop after one pass over all databases, even if budget remains.
        let mut rounds = 0;
        let snapshot_limit = tables.databases().snapshot_batch_limit();
        while left > 0
            && rounds <= databases
            && tables.databases().snapshot_memory() <= snapshot_limit
        {
            let Some(table) = self.next_expiring_table(tables) else {
                rounds += 1;
                self.end_of_database(tables, &mut ttls);
                continue;
            };
            let step = self.expire_step(tables, signals, table, now, &mut ttls, effects);
            left = left.saturating_sub(1 + step.checked + DELETION_COST * step.expired);
            report.checked += step.checked;
            report.expired += step.expired;
        }
        self.record_ttls(tables, ttls);
        report
    }

    /// Scans the next few keys with a TTL in a table, deletes those that have expired, and advances
    /// the expiry cycle's position.
    fn expire_step(
        &mut self,
        tables: &mut Tables,
        signals: &mut Signals,
        table: usize,
        now: UnixMillis,
        ttls: &mut TtlSamples,
        effects: &mut Effects,
    ) -> CycleReport {
        let cycle = self.cycle;
        let mut checked = 0;
        let mut expired = Vec::new();
        let entries = tables
            .databases()
            .get(cycle.db)
            .and_then(|db| db.table(table));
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
            let location = tables.locate_in(cycle.db, table, tables.hasher().hash(key), key);
            delete_expired(tables, signals, location, key, effects);
        }
        CycleReport {
            checked,
            expired: expired.len(),
        }
    }

    /// Advances the active expiry cycle past any hash tables that have no key with a TTL. Returns
    /// the index of the table to scan, or `None` at the end of the current database.
    fn next_expiring_table(&mut self, tables: &Tables) -> Option<usize> {
        let db = tables.visible(self.cycle.db)?;
        let table = db.next_with(self.cycle.table, KeyFilter::Expiring)?;
        if table != self.cycle.table {
            self.cycle.table = table;
            self.cycle.position = 0;
        }
        Some(table)
    }

    /// Advances the active expiry cycle to the next database. First updates the finished database's
    /// average TTL from the samples in `ttls`.
    fn end_of_database(&mut self, tables: &mut Tables, ttls: &mut TtlSamples) {
        self.record_ttls(tables, core::mem::take(ttls));
        self.cycle = CyclePosition {
            db: (self.cycle.db + 1) % tables.databases().len(),
            table: 0,
            position: 0,
        };
    }

    fn record_ttls(&self, tables: &mut Tables, seen: TtlSamples) {
        if seen.keys > 0 {
            let average = seen.sum / seen.keys;
            let (databases, _) = tables.for_maintenance();
            databases.note_average_ttl(self.cycle.db, average);
        }
    }
}

/// Deletes an expired key, and records the deletion for notifications and for replicas.
pub(crate) fn delete_expired(
    tables: &mut Tables,
    signals: &mut Signals,
    location: Location,
    key: &[u8],
    effects: &mut Effects,
) {
    tables.expel(signals, location, key);
    effects.event(EventClass::EXPIRED, "expired", location.db, key);
    effects.expired(location.db, key);
}
