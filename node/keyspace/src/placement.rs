//! Moves the keys of a database to their new slots, after it has become sharded or unsharded.
//!
//! A key is *placed* once it is in the table of its slot. Until then, it is in the table that it had
//! under the other layout, where a lookup finds it at the second attempt.

use core::ops::Range;

use shoal_slots::{DatabaseSet, SLOT_COUNT, Slot};

use crate::access::Location;
use crate::databases::Databases;
use crate::hashing::KeyHasher;
use crate::table::{END, Table, reverse_cursor_bits};

/// The number of entries whose memory is prefetched together.
const BATCH: usize = 32;
/// The approximate number of keys in a [stripe](Stripes).
const STRIPE_KEYS: usize = 4096;

/// A scan that divides a table into *stripes*, equal ranges of hashes, and visits them in
/// bit-reversed order. In plain hash order, all keys that a new table has received so far would
/// collide in its first cells.
#[derive(Debug)]
struct Stripes {
    /// The length of a stripe in scan positions, which is a power of two.
    width: u64,
    index: u64,
    /// The rest of the current stripe.
    rest: Range<u64>,
}

impl Stripes {
    const fn new(keys: usize) -> Self {
        let width = END / (keys / STRIPE_KEYS).next_power_of_two() as u64;
        Self {
            width,
            index: 0,
            rest: 0..width,
        }
    }

    /// Continues at `position`, or in the next stripe. Returns `None` after the last one.
    fn advance(mut self, position: u64) -> Option<Self> {
        self.rest.start = position;
        if self.rest.is_empty() {
            self.index += 1;
            let start = reverse_cursor_bits(self.index);
            self.rest = start..start + self.width;
        }
        (self.index < END / self.width).then_some(self)
    }
}

/// The databases that may have unplaced keys, and the progress in the first of them.
#[derive(Debug, Default)]
pub(crate) struct Placement {
    pending: DatabaseSet,
    table: usize,
    /// `None` before the first step in the table.
    stripes: Option<Stripes>,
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
            let begun = self.stripes.take().filter(|_| table == self.table);
            self.stripes = mover.move_batch(db, table, begun);
            self.table = table + usize::from(self.stripes.is_none());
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
            let mut stripes = self.move_batch(db, table, None);
            while stripes.is_some() {
                stripes = self.move_batch(db, table, stripes);
            }
            next = table + 1;
        }
    }

    fn table(&self, db: usize, table: usize) -> Option<&Table> {
        self.databases.get(db)?.table(table)
    }

    /// Places the next keys of a table. Returns the rest of the scan, or `None` at its end.
    fn move_batch(&mut self, db: usize, table: usize, begun: Option<Stripes>) -> Option<Stripes> {
        let source = self.table(db, table)?;
        let stripes = begun.unwrap_or_else(|| Stripes::new(source.len()));
        let (mut entries, mut rest) = (Vec::with_capacity(2 * BATCH), stripes.rest.clone());
        while entries.len() < BATCH && !rest.is_empty() {
            rest.start = source.scan(rest.start, &mut |entry| {
                entry.prefetch();
                entries.push(entry);
            });
        }
        let moves = Vec::from_iter(entries.iter().map(|entry| {
            let to = Location {
                db,
                table: self.unsharded.slot_of_key(db, entry.key()).index(),
                hash: self.hasher.hash(entry.key()),
                position: None,
            };
            (entry.key().to_vec(), to)
        }));
        for (_, to) in &moves {
            (self.table(db, to.table)).inspect(|target| target.prefetch_cells(to.hash));
        }
        let keys_per_slot = source.len() / usize::from(SLOT_COUNT);
        for (key, to) in moves.into_iter().filter(|(_, to)| to.table != table) {
            let from = self.databases.locate(db, table, to.hash, &key);
            if let Some(entry) = self.databases.remove(from) {
                self.databases.reserve(db, to.table, keys_per_slot);
                self.databases.insert(to, entry, self.hasher);
            }
        }
        stripes.advance(rest.start)
    }
}
