//! Fields of hashes go when their time is over. No command finds them then; a cycle takes them away, bit by bit.
//!
//! Reads leave them where they are, as in Valkey: a command that only reads changes nothing.

use shoal_slots::UnixMillis;

use crate::census::Among;
use crate::effects::Effects;
use crate::encodings::collection::Collection as _;
use crate::encodings::hash::{Hash, HashRef, field_of};
use crate::events::EventClass;
use crate::keyspace::{Access, Keyspace};
use crate::table::END;

/// How many fields of a large hash are removed in one go.
const AT_ONCE: usize = 64;
/// Number of fields without a TTL that a listpack can be read past for one unit of the budget.
const SKIPPED_PER_UNIT: usize = 32;

/// Where the cycle goes on.
#[derive(Debug, Default)]
pub(crate) struct FieldCycle {
    db: usize,
    table: usize,
    position: u64,
    /// Hashes of the last place of the table that are still to be gone through, and how far the last one of them is.
    hashes: Vec<Vec<u8>>,
    inside: u64,
}

/// What a piece of the cycle found. It stays in one database, so that its effects can be repeated there.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct FieldCycleReport {
    /// The database.
    pub db: usize,
    /// How much work it was, in fields or hashes looked at.
    pub checked: usize,
    /// How many fields were removed.
    pub expired: usize,
}

impl FieldCycleReport {
    /// Whether more than `percent` of what was looked at was over, so that another piece should follow soon.
    #[must_use]
    pub const fn is_behind(&self, percent: usize) -> bool {
        self.expired * 100 > self.checked * percent
    }
}

impl Keyspace {
    /// How many hashes have fields with a time to live.
    #[must_use]
    pub fn timed_hashes(&self, db: usize) -> usize {
        self.databases
            .get(db)
            .map_or(0, |db| db.count(Among::Timed))
    }

    /// Whether any field of a hash has a time to live.
    #[must_use]
    pub fn has_timed_fields(&self) -> bool {
        (0..self.databases.len()).any(|db| self.timed_hashes(db) > 0)
    }

    /// Removes fields whose time is over, going round all hashes that have such fields, piece by piece. A replica does nothing:
    /// its primary tells it. What the effects hold is to be repeated in the database of the report.
    pub fn expire_fields(
        &mut self,
        now: UnixMillis,
        budget: usize,
        effects: &mut Effects,
    ) -> FieldCycleReport {
        let databases = self.databases.len();
        if self.replica || !self.has_timed_fields() {
            return FieldCycleReport::default();
        }
        while self.timed_hashes(self.field_cycle.db) == 0 {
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
                None if self.find_timed_hashes() => (1, 0),
                None => break,
            };
            report.checked += checked + expired;
            report.expired += expired;
        }
        report
    }

    /// Looks at the next place of a table with timed hashes. False behind the last one of the database.
    fn find_timed_hashes(&mut self) -> bool {
        let cycle = &mut self.field_cycle;
        let db = self.databases.get(cycle.db);
        let next = db.and_then(|db| Some((db, db.next_with(cycle.table, Among::Timed)?)));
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
            table.scan_among(cycle.position, Among::Timed, &mut |entry| {
                hashes.push(entry.key().to_vec());
            })
        });
        (cycle.table, cycle.position) = match next {
            END => (table + 1, 0),
            position => (table, position),
        };
        true
    }

    /// Removes what is over from a hash, or from a part of a large one, which then is looked at again. Returns how many fields
    /// were looked at and removed.
    fn expire_fields_of(
        &mut self,
        key: Vec<u8>,
        now: UnixMillis,
        effects: &mut Effects,
    ) -> (usize, usize) {
        let access = Access {
            // Only so the fields are there to be removed.
            from_primary: true,
            ..Access::plain(self.field_cycle.db, now)
        };
        let place = self.locate(access, &key);
        let mut at = core::mem::take(&mut self.field_cycle.inside);
        let (mut checked, mut over) = (0, Vec::new());
        match self.entry(place).and_then(Hash::view) {
            None => return (1, 0),
            Some(HashRef::Table(table)) => {
                while checked < AT_ONCE && at != END {
                    let before = checked;
                    at = table.table().scan_among(at, Among::Expiring, &mut |entry| {
                        checked += 1;
                        if field_of(entry).is_some_and(|it| !it.is_alive(now)) {
                            over.push(entry.key().to_vec());
                        }
                    });
                    // A step that finds nothing is work too.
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
                        over.push(name.to_vec());
                    }
                });
                checked += skipped / SKIPPED_PER_UNIT;
                at = END;
            }
        }
        if !over.is_empty() {
            let updated = self.update(access, &key, place, |hash: &mut Hash, tools| {
                hash.remove_all(over.iter().map(Vec::as_slice), tools)
            });
            self.note_expired_fields(access.db, &key, &over, updated.emptied, effects);
        }
        if at != END {
            self.field_cycle.hashes.push(key);
            self.field_cycle.inside = at;
        }
        (checked, over.len())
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
