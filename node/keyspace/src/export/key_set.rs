//! A set of keys from several databases.

use std::collections::{BTreeMap, BTreeSet};

/// An ordered set of (database, key) pairs whose lookups do not allocate.
#[derive(Debug, Default)]
pub(super) struct KeySet {
    /// The keys of each database. No inner set is empty.
    databases: BTreeMap<usize, BTreeSet<Box<[u8]>>>,
}

impl KeySet {
    pub(super) fn is_empty(&self) -> bool {
        self.databases.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.databases.values().map(BTreeSet::len).sum()
    }

    pub(super) fn contains(&self, db: usize, key: &[u8]) -> bool {
        self.databases
            .get(&db)
            .is_some_and(|keys| keys.contains(key))
    }

    pub(super) fn insert(&mut self, db: usize, key: Box<[u8]>) {
        self.databases.entry(db).or_default().insert(key);
    }

    pub(super) fn remove(&mut self, db: usize, key: &[u8]) {
        if let Some(keys) = self.databases.get_mut(&db)
            && keys.remove(key)
            && keys.is_empty()
        {
            self.databases.remove(&db);
        }
    }

    pub(super) fn pop(&mut self) -> Option<(usize, Box<[u8]>)> {
        let mut first = self.databases.first_entry()?;
        let popped = (*first.key(), first.get_mut().pop_first()?);
        if first.get().is_empty() {
            first.remove();
        }
        Some(popped)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (usize, &[u8])> {
        let databases = self.databases.iter();
        databases.flat_map(|(db, keys)| keys.iter().map(|key| (*db, &**key)))
    }
}
