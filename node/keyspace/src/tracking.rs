//! The tracking table for client-side caching (`CLIENT TRACKING`).
//!
//! The table records which clients have read a key, until the key changes. Such a client is called
//! a *reader*, and is identified by an ID that the caller assigns.

use std::collections::BTreeSet;

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use crate::hashing::KeyHasher;
use crate::lazy_free::{LazyFree, LazyFreeQueue};
use crate::signals::KeyName;

/// The IDs of the clients that have cached a key, in ascending order. The common case of a single
/// client needs no allocation.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct TrackingClients {
    /// The smallest client ID. It is stored inline, so that a single client needs no allocation.
    first: Option<u64>,
    others: Others,
}

/// All client IDs except the smallest. The set is optional and boxed to keep [`TrackingClients`]
/// small, because a million keys may be tracked and most have only one client.
type Others = Option<Box<BTreeSet<u64>>>;

impl TrackingClients {
    /// Adds a client ID. Returns `false` if it was already present.
    pub(crate) fn insert(&mut self, client: u64) -> bool {
        match self.first {
            None => self.first = Some(client),
            Some(first) if first == client => return false,
            Some(first) if first < client => {
                return self.others.get_or_insert_default().insert(client);
            }
            Some(first) => {
                self.others.get_or_insert_default().insert(first);
                self.first = Some(client);
            }
        }
        true
    }

    /// Removes the client IDs for which `is_connected` returns `false`. Returns the number that
    /// remain.
    fn retain(&mut self, is_connected: impl Fn(u64) -> bool) -> usize {
        if let Some(others) = &mut self.others {
            others.retain(|client| is_connected(*client));
        }
        if !self.first.is_some_and(&is_connected) {
            self.first = self.others.as_mut().and_then(|others| others.pop_first());
        }
        if self.others.as_ref().is_some_and(|others| others.is_empty()) {
            self.others = None;
        }
        self.len()
    }

    /// Returns the number of clients.
    #[must_use]
    pub fn len(&self) -> usize {
        usize::from(self.first.is_some()) + self.others.as_ref().map_or(0, |others| others.len())
    }

    /// Returns `true` if there are no clients.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    /// Returns the IDs in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = u64> {
        let others = self.others.iter().flat_map(|others| others.iter().copied());
        self.first.into_iter().chain(others)
    }
}

/// A key that clients have cached.
#[derive(Debug)]
struct TrackedKey {
    /// The database index (four bytes, little-endian), followed by the key.
    name: Box<[u8]>,
    readers: TrackingClients,
}

/// Length of the database index in `name`, in bytes.
const DB: usize = 4;
/// The most that the hash table needs for each key, in bytes. After many removals it doubles when
/// 7/16 of its buckets are in use, and then briefly holds both arrays.
const BUCKET_BYTES_MAX: usize = 7 * (size_of::<TrackedKey>() + 1);

/// Returns the memory of the name of a tracked `key`, with the allocator's rounding.
const fn name_bytes(key: &[u8]) -> usize {
    (DB + key.len() + key.len() / 8).next_multiple_of(16)
}

impl TrackedKey {
    fn new(db: usize, key: &[u8]) -> Self {
        Self {
            name: [&Self::number(db)[..], key].concat().into(),
            readers: TrackingClients::default(),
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

/// The table of all keys that clients have cached.
#[derive(Debug, Default)]
pub(crate) struct TrackingTable {
    table: HashTable<TrackedKey>,
    counts: TrackingStats,
    /// The memory of all names, in bytes.
    names: usize,
    /// The hash table bucket at which `TrackingTable::next` resumes its search for a tracked key.
    cursor: usize,
    sweep: Sweep,
}

/// The state of an incremental scan that removes disconnected clients from the tracking table.
#[derive(Clone, Copy, Debug, Default)]
struct Sweep {
    next: usize,
    /// The number of buckets that the tracking table had when the scan began. If the number
    /// changes, the table was resized and the scan must restart.
    buckets: usize,
}

impl TrackingTable {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.table.is_empty()
    }

    pub(crate) fn contains(&self, hash: u64, db: usize, key: &[u8]) -> bool {
        let found = self.table.find(hash, |tracked| tracked.is(db, key));
        found.is_some()
    }

    pub(crate) fn track(&mut self, db: usize, key: &[u8], client: u64, hasher: &KeyHasher) {
        let found = self.table.entry(
            hasher.hash(key),
            |tracked| tracked.is(db, key),
            |tracked| hasher.hash(tracked.key()),
        );
        let tracked = match found {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(TrackedKey::new(db, key)).into_mut(),
        };
        let is_first = tracked.readers.is_empty();
        let is_new = tracked.readers.insert(client);
        self.counts.keys += usize::from(is_first);
        self.names += usize::from(is_first) * name_bytes(key);
        self.counts.readers += usize::from(is_new);
    }

    pub(crate) fn untrack(&mut self, hash: u64, db: usize, key: &[u8]) -> TrackingClients {
        let found = self.table.find_entry(hash, |tracked| tracked.is(db, key));
        let readers = found.map_or_else(
            |_| TrackingClients::default(),
            |entry| entry.remove().0.readers,
        );
        self.counts.keys -= usize::from(!readers.is_empty());
        self.names -= usize::from(!readers.is_empty()) * name_bytes(key);
        self.counts.readers -= readers.len();
        readers
    }

    /// Returns the next tracked key. Resumes after the previous result, so that repeated calls do
    /// not rescan the same empty buckets.
    pub(crate) fn next(&mut self) -> Option<KeyName> {
        let buckets = self.table.num_buckets();
        let after = self.cursor..buckets;
        let mut indexes = after.chain(0..self.cursor.min(buckets));
        let index = indexes.find(|&index| self.table.get_bucket(index).is_some())?;
        self.cursor = index + 1;
        self.table.get_bucket(index).map(TrackedKey::to_name)
    }

    /// Removes disconnected clients from about `budget` buckets of the table. Returns `true` if
    /// buckets remain to be scanned.
    pub(crate) fn remove_disconnected(
        &mut self,
        budget: usize,
        is_connected: impl Fn(u64) -> bool,
    ) -> bool {
        let buckets = self.table.num_buckets();
        if self.sweep.buckets != buckets {
            // The table was resized and its entries have moved, so restart the scan.
            self.sweep = Sweep { next: 0, buckets };
        }
        let end = buckets.min(self.sweep.next.saturating_add(budget));
        for index in self.sweep.next..end {
            let Ok(mut entry) = self.table.get_bucket_entry(index) else {
                continue;
            };
            let before = entry.get().readers.len();
            let left = entry.get_mut().readers.retain(&is_connected);
            self.counts.readers -= before - left;
            if left == 0 {
                self.counts.keys -= 1;
                self.names -= name_bytes(entry.get().key());
                entry.remove();
            }
        }
        self.sweep.next = end;
        if end == buckets {
            self.sweep = Sweep::default();
        }
        end < buckets
    }

    pub(crate) const fn stats(&self) -> TrackingStats {
        self.counts
    }

    #[inline]
    pub(crate) fn memory(&self) -> usize {
        self.table.allocation_size() + self.entry_memory()
    }

    #[inline]
    pub(crate) fn memory_bound(&self) -> usize {
        self.counts.keys * BUCKET_BYTES_MAX + self.entry_memory()
    }

    /// Returns an estimate of the memory of the names and the sets of readers.
    #[inline]
    fn entry_memory(&self) -> usize {
        const SET_BYTES: usize = 128;
        const READER_BYTES: usize = 20;
        let others = self.counts.readers - self.counts.keys;
        self.names + others.min(self.counts.keys) * SET_BYTES + others * READER_BYTES
    }

    pub(crate) fn shrink(&mut self, hasher: &KeyHasher) {
        if self.memory() > self.memory_bound() {
            self.table.shrink_to_fit(|it| hasher.hash(it.key()));
        }
    }

    /// Empties the table, and passes its memory to `queue`.
    pub(crate) fn clear(&mut self, queue: &mut LazyFreeQueue) {
        self.cursor = 0;
        queue.lazy_free_tracking(core::mem::take(self));
    }

    /// Returns the keys that match the predicate, sorted.
    pub(crate) fn names(&self, filter: impl Fn(usize, &[u8]) -> bool) -> Vec<KeyName> {
        let all = self.table.iter();
        let chosen = all.filter(|tracked| filter(tracked.db(), tracked.key()));
        let mut names: Vec<_> = chosen.map(TrackedKey::to_name).collect();
        names.sort_unstable();
        names
    }
}

/// Frees a discarded tracking table incrementally.
impl LazyFree for TrackingTable {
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

    fn free_cost(&self) -> usize {
        self.table.len()
    }
}

/// The size of the tracking table for client-side caching.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct TrackingStats {
    /// Number of tracked keys.
    pub keys: usize,
    /// Number of (key, client) pairs. A key that two clients have cached counts twice.
    pub readers: usize,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tracking_client_ids_are_sorted_and_deduplicated() {
        let mut readers = TrackingClients::default();
        assert!(readers.is_empty());
        for (client, new) in [
            (5, true),
            (9, true),
            (5, false),
            (2, true),
            (9, false),
            (5, false),
        ] {
            assert_eq!(readers.insert(client), new, "{client}");
        }
        assert_eq!(readers.len(), 3);
        assert!(readers.iter().eq([2, 5, 9]));
    }
}
