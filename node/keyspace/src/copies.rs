//! Who has a copy of which key outside: what the keyspace remembers for client-side caching.
//!
//! A client that reads a key is remembered with it until it changes. The keyspace knows readers only by numbers that its user gives them.

use std::collections::BTreeSet;

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use crate::graveyard::Remains;
use crate::hashing::KeyHasher;
use crate::keyspace::Keyspace;
use crate::signals::KeyName;

/// Who has copies of one key, in ascending order. One reader, as most keys have, needs no memory of its own.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Readers {
    /// The smallest number.
    first: Option<u64>,
    others: Others,
}

/// All readers of a key but the first. There may be a million keys, and most have none.
type Others = Option<Box<BTreeSet<u64>>>;

impl Readers {
    /// Adds a reader; `false` if it was there.
    pub(crate) fn insert(&mut self, reader: u64) -> bool {
        match self.first {
            None => self.first = Some(reader),
            Some(first) if first == reader => return false,
            Some(first) if first < reader => {
                return self.others.get_or_insert_default().insert(reader);
            }
            Some(first) => {
                self.others.get_or_insert_default().insert(first);
                self.first = Some(reader);
            }
        }
        true
    }

    /// Removes those who are not there any more. Returns how many are left.
    fn retain(&mut self, is_there: impl Fn(u64) -> bool) -> usize {
        if let Some(others) = &mut self.others {
            others.retain(|reader| is_there(*reader));
        }
        if !self.first.is_some_and(&is_there) {
            self.first = self.others.as_mut().and_then(|others| others.pop_first());
        }
        if self.others.as_ref().is_some_and(|others| others.is_empty()) {
            self.others = None;
        }
        self.len()
    }

    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        usize::from(self.first.is_some()) + self.others.as_ref().map_or(0, |others| others.len())
    }

    /// Whether there is none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    /// The numbers, smallest first.
    pub fn iter(&self) -> impl Iterator<Item = u64> {
        let others = self.others.iter().flat_map(|others| others.iter().copied());
        self.first.into_iter().chain(others)
    }
}

/// A key that clients have copies of.
#[derive(Debug)]
struct Copied {
    /// The number of its database in four bytes, and its name.
    name: Box<[u8]>,
    readers: Readers,
}

/// How long the number of a database is in a name.
const DB: usize = 4;

impl Copied {
    fn new(db: usize, key: &[u8]) -> Self {
        Self {
            name: [&Self::number(db)[..], key].concat().into(),
            readers: Readers::default(),
        }
    }

    fn number(db: usize) -> [u8; DB] {
        u32::try_from(db).unwrap_or(u32::MAX).to_le_bytes()
    }

    fn key(&self) -> &[u8] {
        self.name.get(DB..).unwrap_or_default()
    }

    fn db(&self) -> usize {
        let number = self.name.first_chunk().copied();
        u32::from_le_bytes(number.unwrap_or_default()) as usize
    }

    fn is(&self, db: usize, key: &[u8]) -> bool {
        self.key() == key && self.name.starts_with(&Self::number(db))
    }

    fn to_name(&self) -> KeyName {
        KeyName {
            db: self.db(),
            key: self.key().to_vec(),
        }
    }
}

/// All keys that clients have copies of.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    table: HashTable<Copied>,
    counts: CopyCounts,
    /// Where in the table the next key is looked for.
    cursor: usize,
    sweep: Sweep,
}

/// A walk through the table in search of readers who are gone.
#[derive(Clone, Copy, Debug, Default)]
struct Sweep {
    next: usize,
    /// How many places the table had when it began.
    places: usize,
}

impl Copies {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.table.is_empty()
    }

    pub(crate) fn contains(&self, hash: u64, db: usize, key: &[u8]) -> bool {
        let found = self.table.find(hash, |copied| copied.is(db, key));
        found.is_some()
    }

    fn remember(&mut self, db: usize, key: &[u8], reader: u64, hasher: &KeyHasher) {
        let found = self.table.entry(
            hasher.hash(key),
            |copied| copied.is(db, key),
            |copied| hasher.hash(copied.key()),
        );
        let copied = match found {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(Copied::new(db, key)).into_mut(),
        };
        let is_first = copied.readers.is_empty();
        let is_new = copied.readers.insert(reader);
        self.counts.keys += usize::from(is_first);
        self.counts.readers += usize::from(is_new);
    }

    fn forget(&mut self, hash: u64, db: usize, key: &[u8]) -> Readers {
        let found = self.table.find_entry(hash, |copied| copied.is(db, key));
        let readers = found.map_or_else(|_| Readers::default(), |entry| entry.remove().0.readers);
        self.counts.keys -= usize::from(!readers.is_empty());
        self.counts.readers -= readers.len();
        readers
    }

    /// The next key from where the last one was found, so that those who ask again and again do not go through the same empty
    /// places each time.
    fn next(&mut self) -> Option<KeyName> {
        let places = self.table.num_buckets();
        let after = self.cursor..places;
        let mut ways = after.chain(0..self.cursor.min(places));
        let index = ways.find(|&index| self.table.get_bucket(index).is_some())?;
        self.cursor = index + 1;
        self.table.get_bucket(index).map(Copied::to_name)
    }

    /// Looks at about `budget` places, and forgets readers who are gone. Returns whether there are more to look at.
    fn forget_gone(&mut self, budget: usize, is_there: impl Fn(u64) -> bool) -> bool {
        let places = self.table.num_buckets();
        if self.sweep.places != places {
            // It has grown meanwhile, and everything stands elsewhere.
            self.sweep = Sweep { next: 0, places };
        }
        let end = places.min(self.sweep.next.saturating_add(budget));
        for index in self.sweep.next..end {
            let Ok(mut entry) = self.table.get_bucket_entry(index) else {
                continue;
            };
            let before = entry.get().readers.len();
            let left = entry.get_mut().readers.retain(&is_there);
            self.counts.readers -= before - left;
            if left == 0 {
                self.counts.keys -= 1;
                entry.remove();
            }
        }
        self.sweep.next = end;
        if end == places {
            self.sweep = Sweep::default();
        }
        end < places
    }

    /// Some of the keys, in order.
    pub(crate) fn names(&self, among: impl Fn(usize, &[u8]) -> bool) -> Vec<KeyName> {
        let all = self.table.iter();
        let chosen = all.filter(|copied| among(copied.db(), copied.key()));
        let mut names: Vec<_> = chosen.map(Copied::to_name).collect();
        names.sort_unstable();
        names
    }
}

/// A table that is dropped as a whole.
impl Remains for Copies {
    fn free_some(&mut self, budget: usize) -> usize {
        let mut left = budget;
        while left > 0 && self.cursor < self.table.num_buckets() {
            if let Ok(entry) = self.table.get_bucket_entry(self.cursor) {
                entry.remove();
                left -= 1;
            }
            self.cursor += 1;
        }
        if self.table.is_empty() { left } else { 0 }
    }

    fn count(&self) -> usize {
        self.table.len()
    }
}

/// How much is remembered.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct CopyCounts {
    /// Keys that a client has copies of.
    pub keys: usize,
    /// The readers of all these keys, each one counted with every key.
    pub readers: usize,
}

impl Keyspace {
    /// A client read a key and keeps what it was. From now on, tells when it changes.
    ///
    /// ```
    /// use shoal_keyspace::{Keyspace, KeyspaceConfig};
    ///
    /// let mut keyspace = Keyspace::new(KeyspaceConfig::standalone(1), 0);
    /// keyspace.remember_copy(0, b"session:1", 42);
    /// assert_eq!(keyspace.copy_counts().keys, 1);
    /// // It changed: a client that has a copy is told, once.
    /// let readers = keyspace.forget_copies(0, b"session:1");
    /// assert!(readers.iter().eq([42]));
    /// assert!(keyspace.forget_copies(0, b"session:1").is_empty());
    /// ```
    pub fn remember_copy(&mut self, db: usize, key: &[u8], reader: u64) {
        let copies = &mut self.signals.copies;
        copies.remember(db, key, reader, &self.hasher);
    }

    /// No reader is remembered with this key any more; returns those that were.
    pub fn forget_copies(&mut self, db: usize, key: &[u8]) -> Readers {
        let hash = self.hasher.hash(key);
        self.signals.copies.forget(hash, db, key)
    }

    /// No client is remembered with any key any more. The memory waits in the [graveyard](Self::graveyard).
    pub fn forget_all_copies(&mut self) {
        let copies = core::mem::take(&mut self.signals.copies);
        self.graveyard.bury_copies(Copies {
            cursor: 0,
            ..copies
        });
    }

    /// Looks at some keys, and forgets readers who are gone. Returns whether there are more keys to look at.
    pub fn forget_gone_readers(&mut self, budget: usize, is_there: impl Fn(u64) -> bool) -> bool {
        self.signals.copies.forget_gone(budget, is_there)
    }

    /// One of the keys that a client has copies of: another one each time, as long as there are others.
    pub fn next_copied(&mut self) -> Option<KeyName> {
        self.signals.copies.next()
    }

    /// How much is remembered.
    #[must_use]
    pub const fn copy_counts(&self) -> CopyCounts {
        self.signals.copies.counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readers_are_in_order_and_count_once() {
        let mut readers = Readers::default();
        assert!(readers.is_empty());
        for (reader, new) in [
            (5, true),
            (9, true),
            (5, false),
            (2, true),
            (9, false),
            (5, false),
        ] {
            assert_eq!(readers.insert(reader), new, "{reader}");
        }
        assert_eq!(readers.len(), 3);
        assert!(readers.iter().eq([2, 5, 9]));
    }
}
