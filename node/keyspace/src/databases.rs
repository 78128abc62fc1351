//! All databases of a keyspace, and the only door through which their entries are changed.
//!
//! A running snapshot has to see an entry before it is changed. So no caller gets at a database to change it: what
//! there is to do with an entry or a table is done here, where no command can forget the snapshot.

use core::ops::Deref;

use crate::database::Database;
use crate::entry::Entry;
use crate::graveyard::Graveyard;
use crate::hashing::KeyHasher;
use crate::keyspace::Place;
use crate::snapshot::{Marks, Snapshot};

/// The databases. To be read, they are a slice.
#[derive(Debug)]
pub(crate) struct Databases {
    all: Vec<Database>,
    /// The snapshot that is being made.
    snapshot: Option<Box<Snapshot>>,
    marks: Marks,
}

impl Deref for Databases {
    type Target = [Database];

    #[inline]
    fn deref(&self) -> &[Database] {
        &self.all
    }
}

impl Databases {
    /// So many databases of so many tables.
    pub(crate) fn new(databases: u16, tables: usize) -> Self {
        Self {
            all: (0..databases).map(|_| Database::new(tables)).collect(),
            snapshot: None,
            marks: Marks::default(),
        }
    }

    /// The entry at a place.
    #[inline]
    pub(crate) fn entry(&self, place: Place) -> Option<&Entry> {
        self.all
            .get(place.db)?
            .table(place.table)?
            .at(place.position?)
    }

    /// Adds an entry whose key is not there, at the place where it was not found.
    #[inline(always)]
    pub(crate) fn insert(&mut self, place: Place, entry: Entry, hasher: &KeyHasher) {
        if self.snapshot.is_some() {
            self.mark_new(&place, &entry);
        }
        if let Some(db) = self.all.get_mut(place.db) {
            db.insert(place.table, place.hash, entry, hasher);
        }
    }

    /// Prepares a database for so many keys to come.
    pub(crate) fn expect(&mut self, db: usize, keys: usize) {
        if let Some(db) = self.all.get_mut(db) {
            db.expect(keys);
        }
    }

    /// Changes the entry at a place.
    #[inline]
    pub(crate) fn edit<R>(
        &mut self,
        place: Place,
        change: impl FnOnce(&mut Entry) -> R,
    ) -> Option<R> {
        if self.snapshot.is_some() {
            self.save_early(&place);
        }
        let db = self.all.get_mut(place.db)?;
        db.edit(place.table, place.position?, change)
    }

    /// Takes the entry at a place out.
    pub(crate) fn remove(&mut self, place: Place) -> Option<Entry> {
        if self.snapshot.is_some() {
            self.save_early(&place);
        }
        let db = self.all.get_mut(place.db)?;
        db.remove(place.table, place.position?)
    }

    /// The snapshot need not write an entry that is new, but may meet it.
    #[cold]
    #[inline(never)]
    fn mark_new(&self, place: &Place, entry: &Entry) {
        if let Some(snapshot) = &self.snapshot {
            snapshot.mark_new(place, entry);
        }
    }

    /// The snapshot gets an entry before it is changed, if it still needs it.
    #[cold]
    #[inline(never)]
    fn save_early(&mut self, place: &Place) {
        let entry = place.position.and_then(|position| {
            let table = self.all.get(place.db)?.table(place.table)?;
            table.at(position)
        });
        if let (Some(entry), Some(snapshot)) = (entry, &mut self.snapshot) {
            snapshot.save_early(place, entry);
        }
    }

    /// The snapshot writes the entry at a place next, if it is a huge one that it still needs.
    pub(crate) fn hurry(&mut self, place: Place) {
        let entry = place.position.and_then(|position| {
            let table = self.all.get(place.db)?.table(place.table)?;
            table.at(position)
        });
        if let (Some(entry), Some(snapshot)) = (entry, &mut self.snapshot) {
            snapshot.hurry(&place, entry);
        }
    }

    /// Removes a whole table in constant time, and returns how many keys it had. What the snapshot still needs
    /// of it is freed later.
    pub(crate) fn detach(&mut self, db: usize, table: usize, graveyard: &mut Graveyard) -> usize {
        let Some(database) = self.all.get_mut(db) else {
            return 0;
        };
        let detached = database.detach(table);
        let keys = detached.len();
        let unneeded = match &mut self.snapshot {
            Some(snapshot) => snapshot.keep(db, table, detached),
            None => Some(detached),
        };
        if let Some(unneeded) = unneeded {
            graveyard.bury_table(unneeded);
        }
        keys
    }

    /// Removes all tables of a database, and returns how many keys they had.
    pub(crate) fn clear(&mut self, db: usize, graveyard: &mut Graveyard) -> usize {
        let (mut keys, mut next) = (0, 0);
        while let Some(table) = self.all.get(db).and_then(|db| db.next_occupied(next)) {
            keys += self.detach(db, table, graveyard);
            next = table + 1;
        }
        keys
    }

    /// Moves about `budget` bytes of each database's cells closer together, where that is due.
    pub(crate) fn compact(&mut self, budget: usize, graveyard: &mut Graveyard) {
        // Entries stay as they are and where positions say, so the snapshot need not know.
        for db in &mut self.all {
            graveyard.bury_cells(db.compact(budget));
        }
    }

    /// Exchanges two databases. False if there is no such database.
    pub(crate) fn swap(&mut self, a: usize, b: usize) -> bool {
        let exist = a < self.all.len() && b < self.all.len();
        if exist {
            self.all.swap(a, b);
            if let Some(snapshot) = &mut self.snapshot {
                snapshot.swap(a, b);
            }
        }
        exist
    }

    /// Takes the place of databases that were cleared. Their snapshot goes on with what it kept of them.
    pub(crate) fn succeed(&mut self, old: &mut Self) {
        self.snapshot = old.snapshot.take();
        if let Some(snapshot) = &mut self.snapshot {
            snapshot.leave_databases();
        }
    }

    /// Notes how long keys with an expiry have left, on average.
    pub(crate) fn note_average_ttl(&mut self, db: usize, average: i64) {
        if let Some(db) = self.all.get_mut(db) {
            db.note_average_ttl(average);
        }
    }

    /// The snapshot that is being made.
    pub(crate) fn snapshot(&self) -> Option<&Snapshot> {
        self.snapshot.as_deref()
    }

    /// The snapshot that is being made, and what it is made of.
    pub(crate) fn snapshot_mut(&mut self) -> Option<(&mut Snapshot, &[Database])> {
        let snapshot = self.snapshot.as_deref_mut()?;
        Some((snapshot, &self.all))
    }

    /// From now on changes are shown to this snapshot. It has to use a mark of its own.
    pub(crate) fn begin(&mut self, snapshot: impl FnOnce(&[Database], u8) -> Snapshot) {
        let mark = self.marks.begin(&self.all);
        self.snapshot = Some(Box::new(snapshot(&self.all, mark)));
    }

    /// The snapshot ends here, whether it is complete or not.
    pub(crate) fn end(&mut self) -> Option<Snapshot> {
        let snapshot = *self.snapshot.take()?;
        self.marks.end(snapshot.is_complete());
        Some(snapshot)
    }

    /// Whether an entry may be marked: a snapshot is being made, or was given up.
    pub(crate) const fn may_have_marks(&self) -> bool {
        self.marks.may_be_left()
    }
}
