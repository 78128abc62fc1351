//! Active expiry of hash fields.
//!
//! An expired field is invisible to commands, and an incremental cycle removes it. As in Valkey,
//! reads do not remove expired fields, so a read-only command changes nothing.

use shoal_slots::UnixMillis;

use crate::access::Access;
use crate::effects::Effects;
use crate::encodings::collection::Collection as _;
use crate::encodings::hash::{Hash, HashRef, field_of};
use crate::events::EventClass;
use crate::key_counts::KeyFilter;
use crate::keyspace::Keyspace;
use crate::table::END;

/// Approximate number of fields of a large hash that are checked in one step.
const FIELDS_PER_STEP: usize = 64;
/// Number of hash fields without a TTL that active expiry may skip for one unit of its work budget.
/// Skipping takes time in a small hash, where every field must be read to find those with a TTL.
const SKIPPED_PER_UNIT: usize = 32;

/// The position at which the field expiry cycle resumes.
#[derive(Debug, Default)]
pub(crate) struct FieldCycle {
    db: usize,
    table: usize,
    position: u64,
    /// Keys of the hashes with field TTLs that the scan has found but not yet processed. They are
    /// processed from last to first.
    hashes: Vec<Vec<u8>>,
    /// The scan position within the last hash of `hashes`, if that hash is partly processed.
    position_in_hash: u64,
}

/// The result of one call of [`Keyspace::expire_fields`]. Each call works on a single database,
/// `db`, so that all its deletions can be propagated under one `SELECT`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct FieldCycleReport {
    /// The database index.
    pub db: usize,
    /// The work done, in units of the expiry budget. Checking a field costs one unit, and removing
    /// it costs another. Searching for hashes with field TTLs also counts.
    pub checked: usize,
    /// Number of fields that were removed.
    pub expired: usize,
}

impl FieldCycleReport {
    /// Returns `true` if active expiry of hash fields is falling behind and should run again soon.
    /// That is the case if `expired` is more than `percent` percent of `checked`.
    #[must_use]
    pub const fn is_behind(&self, percent: usize) -> bool {
        self.expired * 100 > self.checked * percent
    }
}

impl Keyspace {
    /// Returns the number of hashes with field TTLs in a database.
    #[must_use]
    pub fn hashes_with_field_ttls(&self, db: usize) -> usize {
        self.databases
            .get(db)
            .map_or(0, |db| db.count(KeyFilter::FieldTtls))
    }

    /// Returns `true` if any hash in any database has a field with a TTL.
    #[must_use]
    pub fn has_field_ttls(&self) -> bool {
        (0..self.databases.len()).any(|db| self.hashes_with_field_ttls(db) > 0)
    }

    /// Removes expired hash fields. Each call continues an incremental scan over all hashes with
    /// field TTLs, and does about `budget` units of work.
    ///
    /// The caller must propagate the deletions in `effects` to replicas and the AOF, in the
    /// database given by [`FieldCycleReport::db`].
    ///
    /// Does nothing on a replica, which receives the deletions from its primary. Skips hidden
    /// slots.
    pub fn expire_fields(
        &mut self,
        now: UnixMillis,
        budget: usize,
        effects: &mut Effects,
    ) -> FieldCycleReport {
        let databases = self.databases.len();
        if self.replica || (0..databases).all(|db| self.visible_hashes_with_field_ttls(db) == 0) {
            return FieldCycleReport::default();
        }
        while self.visible_hashes_with_field_ttls(self.field_cycle.db) == 0 {
            self.field_cycle = FieldCycle {
                db: (self.field_cycle.db + 1) % databases,
                ..FieldCycle::default()
            };
        }
        let mut report = FieldCycleReport {
            db: self.field_cycle.db,
            ..FieldCycleReport::default()
        };
        let snapshot_limit = self.snapshot_batch_limit();
        while report.checked < budget && self.snapshot_memory() <= snapshot_limit {
            let (checked, expired) = match self.field_cycle.hashes.pop() {
                Some(key) => self.expire_fields_of(key, now, effects),
                None if self.find_hashes_with_field_ttls() => (1, 0),
                None => break,
            };
            report.checked += checked + expired;
            report.expired += expired;
        }
        report
    }

    /// Scans for the next few hashes with field TTLs, and queues their keys for expiry. If the
    /// current database has no more, advances the scan to the next database and returns `false`.
    fn find_hashes_with_field_ttls(&mut self) -> bool {
        let cycle = &mut self.field_cycle;
        let db = self.databases.get(cycle.db).map(|db| self.hidden.view(db));
        let next = db.and_then(|db| Some((db, db.next_with(cycle.table, KeyFilter::FieldTtls)?)));
        let Some((db, table)) = next else {
            *cycle = FieldCycle {
                db: (cycle.db + 1) % self.databases.len(),
                ..FieldCycle::default()
            };
            return false;
        };
        if table != cycle.table {
            (cycle.table, cycle.position) = (table, 0);
        }
        let hashes = &mut cycle.hashes;
        let next = db.table(table).map_or(END, |table| {
            table.scan_filtered(cycle.position, KeyFilter::FieldTtls, &mut |entry| {
                hashes.push(entry.key().to_vec());
            })
        });
        (cycle.table, cycle.position) = match next {
            END => (table + 1, 0),
            position => (table, position),
        };
        true
    }

    /// Removes the expired fields of the hash at `key`. Returns `(fields checked, fields removed)`.
    ///
    /// A large hash is processed in parts: its key is queued again until all fields have been
    /// checked.
    fn expire_fields_of(
        &mut self,
        key: Vec<u8>,
        now: UnixMillis,
        effects: &mut Effects,
    ) -> (usize, usize) {
        let access = Access {
            // Expired fields must be visible here, so that they can be removed. A normal lookup
            // hides them, but a lookup for a command from the primary does not.
            from_primary: true,
            ..Access::plain(self.field_cycle.db, now)
        };
        let location = self.locate(access, &key);
        let mut at = core::mem::take(&mut self.field_cycle.position_in_hash);
        let (mut checked, mut expired) = (0, Vec::new());
        // The slot may have been hidden after the key was queued.
        let entry = self.entry(location).filter(|_| !self.is_hidden(&key));
        match entry.and_then(Hash::view) {
            None => return (1, 0),
            Some(HashRef::Table(table)) => {
                while checked < FIELDS_PER_STEP && at != END {
                    let before = checked;
                    at = table
                        .table()
                        .scan_filtered(at, KeyFilter::Expiring, &mut |entry| {
                            checked += 1;
                            if field_of(entry).is_some_and(|it| !it.is_alive(now)) {
                                expired.push(entry.key().to_vec());
                            }
                        });
                    // Charge at least one unit of the expiry budget per scan step. Without this
                    // minimum, steps that find no field with a TTL would be free.
                    checked = checked.max(before + 1);
                }
            }
            Some(small) => {
                let mut skipped = 0;
                small.for_each_field(|name, field| {
                    if field.expire_at.is_some() {
                        checked += 1;
                    } else {
                        skipped += 1;
                    }
                    if !field.is_alive(now) {
                        expired.push(name.to_vec());
                    }
                });
                checked += skipped / SKIPPED_PER_UNIT;
                at = END;
            }
        }
        if !expired.is_empty() && self.databases.must_write_first(location) {
            // Commands already ignore these fields. A later scan removes them, once the snapshot
            // has written the hash in steps.
            self.databases.prioritize(location);
            return (checked, 0);
        }
        if !expired.is_empty() {
            let updated = self.update(access, &key, location, |hash: &mut Hash, context| {
                hash.remove_all(expired.iter().map(Vec::as_slice), context)
            });
            self.note_expired_fields(access.db, &key, &expired, updated.emptied, effects);
        }
        if at != END {
            self.field_cycle.hashes.push(key);
            self.field_cycle.position_in_hash = at;
        }
        (checked, expired.len())
    }

    fn note_expired_fields(
        &mut self,
        db: usize,
        key: &[u8],
        names: &[Vec<u8>],
        emptied: bool,
        effects: &mut Effects,
    ) {
        self.stats.expired_fields += names.len() as u64;
        effects.changed(names.len() as u64);
        effects.event(EventClass::HASH, "hexpired", db, key);
        let mut command: Vec<&[u8]> = vec![b"HDEL", key];
        command.extend(names.iter().map(Vec::as_slice));
        effects.instead(&command);
        if emptied {
            effects.event(EventClass::GENERIC, "del", db, key);
        }
    }
}
