//! Moves the keys of a database to their new slots, after it has become sharded or unsharded.
//!
//! A key is *placed* once it is in the table of its slot. Until then, it is in the table that it had
//! under the other layout, where a lookup finds it at the second attempt.

use shoal_slots::{DatabaseSet, Slot};

use crate::access::Location;
use crate::databases::Databases;
use crate::hashing::KeyHasher;
use crate::table::END;

/// The number of entries whose memory is prefetched together.
const BATCH: usize = 32;

/// The databases that may have unplaced keys, and the progress in the first of them.
#[derive(Debug, Default)]
pub(crate) struct Placement {
    pending: DatabaseSet,
    table: usize,
    position: u64,
}

impl Placement {
    /// Adds databases whose layout has changed.
    pub(crate) fn add(&mut self, changed: impl Iterator<Item = usize>) {
        *self = Self::of(self.pending.iter().chain(changed));
    }

    fn of(pending: impl Iterator<Item = usize>) -> Self {
        Self {
            pending: pending.collect(),
            ..Self::default()
        }
    }

    #[inline]
    pub(crate) const fn pending(&self) -> &DatabaseSet {
        &self.pending
    }

    /// Visits about `budget` keys. Stops early once a running snapshot has buffered a batch of old
    /// values.
    pub(crate) fn advance(&mut self, mut mover: KeyMover<'_>, mut budget: usize) {
        let limit = mover.databases.snapshot_batch_limit();
        while budget > 0
            && mover.databases.snapshot_memory() <= limit
            && let Some(db) = self.pending.iter().next()
        {
            let Some(table) = self.next_table(&mover, db) else {
                *self = Self::of(self.pending.iter().skip(1));
                continue;
            };
            let position = if table == self.table {
                self.position
            } else {
                0
            };
            (self.table, self.position) = match mover.move_batch(db, table, position) {
                END => (table + 1, 0),
                position => (table, position),
            };
            budget = budget.saturating_sub(BATCH);
        }
    }

    /// Returns the next table of `db` that may have unplaced keys.
    fn next_table(&self, mover: &KeyMover<'_>, db: usize) -> Option<usize> {
        let (database, home) = (mover.databases.get(db)?, home_table(db));
        if !mover.unsharded.contains(db) {
            return (self.table <= home).then_some(home);
        }
        match database.next_occupied(self.table)? {
            table if table == home => database.next_occupied(home + 1),
            table => Some(table),
        }
    }
}

/// Returns the table in which `key` is until it is placed.
pub(crate) fn former_table(unsharded: &DatabaseSet, db: usize, key: &[u8]) -> usize {
    match unsharded.contains(db) {
        true => Slot::of_key(key).index(),
        false => home_table(db),
    }
}

/// Returns the only table that `db` uses while it is unsharded.
fn home_table(db: usize) -> usize {
    let slot = DatabaseSet::from_iter([db]).slot_of(db);
    slot.map_or(0, Slot::index)
}

/// Moves entries between the tables of a database, without copying them or notifying clients.
pub(crate) struct KeyMover<'a> {
    pub(crate) databases: &'a mut Databases,
    pub(crate) hasher: &'a KeyHasher,
    pub(crate) unsharded: &'a DatabaseSet,
}

impl KeyMover<'_> {
    /// Places all keys of `db`, whichever tables they are in.
    pub(crate) fn move_all(&mut self, db: usize) {
        let mut next = 0;
        while let Some(table) = self.databases.get(db).and_then(|it| it.next_occupied(next)) {
            let mut position = 0;
            while position < END {
                position = self.move_batch(db, table, position);
            }
            next = table + 1;
        }
    }

    /// Places the next keys of a table, and returns the scan position after them.
    fn move_batch(&mut self, db: usize, table: usize, mut position: u64) -> u64 {
        let Some(source) = self.databases.get(db).and_then(|it| it.table(table)) else {
            return END;
        };
        let mut entries = Vec::with_capacity(2 * BATCH);
        while entries.len() < BATCH && position < END {
            position = source.scan(position, &mut |entry| {
                entry.prefetch();
                entries.push(entry);
            });
        }
        for key in Vec::from_iter(entries.iter().map(|entry| entry.key().to_vec())) {
            let target = self.unsharded.slot_of_key(db, &key).index();
            let from = (self.databases).locate(db, table, self.hasher.hash(&key), &key);
            if target != table
                && let Some(entry) = self.databases.remove(from)
            {
                let to = Location {
                    table: target,
                    position: None,
                    ..from
                };
                self.databases.insert(to, entry, self.hasher);
            }
        }
        position
    }
}
