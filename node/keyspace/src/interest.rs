//! The table of keys that clients are blocked on or watch. It is checked when a key is modified.

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use crate::hashing::KeyHasher;
use crate::signals::{Interest, KeyName};

/// A key that at least one client is blocked on or watches.
#[derive(Debug)]
pub(crate) struct KeyInterest {
    hash: u64,
    db: usize,
    key: Box<[u8]>,
    /// Number of clients that are blocked on the key.
    blocked: u32,
    /// Number of clients that watch the key.
    watched: u32,
    /// Whether the key is already queued as *ready*, which means that the clients blocked on it are
    /// about to be retried.
    pub(crate) is_ready: bool,
}

impl KeyInterest {
    fn new(hash: u64, db: usize, key: &[u8]) -> Self {
        Self {
            hash,
            db,
            key: key.into(),
            blocked: 0,
            watched: 0,
            is_ready: false,
        }
    }

    fn is(&self, db: usize, key: &[u8]) -> bool {
        self.db == db && *self.key == *key
    }

    const fn count(&mut self, interest: Interest) -> &mut u32 {
        match interest {
            Interest::Blocked => &mut self.blocked,
            Interest::Watched => &mut self.watched,
        }
    }

    /// Returns `true` if no client is blocked on the key or watches it.
    const fn is_idle(&self) -> bool {
        self.blocked == 0 && self.watched == 0
    }

    pub(crate) const fn has_blocked_clients(&self) -> bool {
        self.blocked > 0
    }

    pub(crate) const fn is_watched(&self) -> bool {
        self.watched > 0
    }

    pub(crate) fn name(&self) -> KeyName {
        KeyName {
            db: self.db,
            key: self.key.to_vec(),
        }
    }
}

/// The keys that clients are blocked on or `WATCH`. Each key has a count of its blocked clients and
/// of its watching clients.
#[derive(Debug, Default)]
pub(crate) struct InterestTable {
    record: HashTable<KeyInterest>,
}

impl InterestTable {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.record.is_empty()
    }

    pub(crate) fn find(&self, hash: u64, db: usize, key: &[u8]) -> Option<&KeyInterest> {
        self.record.find(hash, |record| record.is(db, key))
    }

    pub(crate) fn find_mut(
        &mut self,
        hash: u64,
        db: usize,
        key: &[u8],
    ) -> Option<&mut KeyInterest> {
        self.record.find_mut(hash, |record| record.is(db, key))
    }

    fn find_or_add(&mut self, hash: u64, db: usize, key: &[u8]) -> &mut KeyInterest {
        let found = self
            .record
            .entry(hash, |record| record.is(db, key), |record| record.hash);
        match found {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(KeyInterest::new(hash, db, key)).into_mut(),
        }
    }

    pub(crate) fn register(&mut self, hash: u64, db: usize, key: &[u8], interest: Interest) {
        *self.find_or_add(hash, db, key).count(interest) += 1;
    }

    pub(crate) fn unregister(&mut self, hash: u64, db: usize, key: &[u8], interest: Interest) {
        self.change(hash, db, key, |record| {
            let count = record.count(interest);
            *count = count.saturating_sub(1);
        });
    }

    /// Applies `change` to the key's counts of blocked and watching clients. Removes the key from
    /// the table if both counts are then zero.
    fn change<R: Default>(
        &mut self,
        hash: u64,
        db: usize,
        key: &[u8],
        change: impl FnOnce(&mut KeyInterest) -> R,
    ) -> R {
        let found = self.record.find_entry(hash, |record| record.is(db, key));
        let Ok(mut entry) = found else {
            return R::default();
        };
        let result = change(entry.get_mut());
        if entry.get().is_idle() {
            entry.remove();
        }
        result
    }

    /// Returns the blocked-on or watched keys for which `filter(db, key)` returns `true`, in sorted
    /// order.
    pub(crate) fn names(&self, filter: impl Fn(usize, &[u8]) -> bool) -> Vec<KeyName> {
        let all = self.record.iter();
        let chosen = all.filter(|record| filter(record.db, &record.key));
        let mut names: Vec<_> = chosen.map(KeyInterest::name).collect();
        names.sort_unstable();
        names
    }

    /// Rehashes all keys with `hasher`. This is needed to move the table to another keyspace,
    /// because each keyspace has its own hash seed.
    pub(crate) fn rehashed(self, hasher: &KeyHasher) -> Self {
        let mut record = HashTable::with_capacity(self.record.len());
        for one in self.record {
            let hash = hasher.hash(&one.key);
            record.insert_unique(hash, KeyInterest { hash, ..one }, |record| record.hash);
        }
        Self { record }
    }
}
