//! Numeric IDs for distinct values.

use alloc::rc::Rc;
use alloc::vec::Vec;
use core::hash::{BuildHasher, Hash};

use foldhash::fast::FixedState;
use hashbrown::HashTable;

/// Stores each distinct value once, and numbers the values from 0 in the order of their arrival.
#[derive(Debug)]
pub struct Interner<T> {
    values: Vec<T>,
    ids: HashTable<u32>,
}

impl<T: Eq + Hash> Interner<T> {
    /// Returns the ID of `value`, and stores the value if it is new.
    ///
    /// # Panics
    /// Panics if all 32-bit IDs are in use.
    pub fn intern(&mut self, value: T) -> u32 {
        let hash = |value: &T| FixedState::default().hash_one(value);
        let (key, stored) = (hash(&value), |id: &u32| &self.values[*id as usize]);
        if let Some(id) = self.ids.find(key, |id| *stored(id) == value) {
            return *id;
        }
        let id = u32::try_from(self.values.len()).expect("too many values for 32-bit IDs");
        self.ids.insert_unique(key, id, |id| hash(stored(id)));
        self.values.push(value);
        id
    }

    /// Returns the value with this ID.
    ///
    /// # Panics
    /// Panics if no value has the ID.
    #[must_use]
    pub fn get(&self, id: u32) -> &T {
        &self.values[id as usize]
    }

    /// Returns all values, in the order of their IDs.
    #[must_use]
    pub fn values(&self) -> &[T] {
        &self.values
    }
}

impl Interner<Rc<[u32]>> {
    /// Returns the ID of the sorted set that holds the elements of the set `id` and of `more`.
    ///
    /// # Panics
    /// Panics if no value has the ID. That value must be sorted.
    pub fn union(&mut self, id: u32, more: &[u32]) -> u32 {
        let known = self.get(id);
        if more.iter().all(|it| known.binary_search(it).is_ok()) {
            return id;
        }
        let mut all = [known, more].concat();
        all.sort_unstable();
        all.dedup();
        self.intern(all.into())
    }
}

impl<T> Default for Interner<T> {
    fn default() -> Self {
        let (values, ids) = Default::default();
        Self { values, ids }
    }
}
