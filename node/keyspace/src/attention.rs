//! The keys that clients wait for or watch: one table, looked into when such a key is touched.

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use crate::hashing::KeyHasher;
use crate::signals::{Interest, KeyName};

/// A key that matters to a client.
#[derive(Debug)]
pub(crate) struct Wanted {
    hash: u64,
    db: usize,
    key: Box<[u8]>,
    /// How many clients are blocked on it.
    blocked: u32,
    /// How many watch it.
    watched: u32,
    /// Those who are blocked on it are about to hear that it may have something for them.
    pub(crate) is_ready: bool,
}

impl Wanted {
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

    /// Whether it matters to no client any more.
    const fn is_idle(&self) -> bool {
        self.blocked == 0 && self.watched == 0
    }

    pub(crate) const fn is_awaited(&self) -> bool {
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

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Attention {
    wanted: HashTable<Wanted>,
}

impl Attention {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.wanted.is_empty()
    }

    pub(crate) fn find(&self, hash: u64, db: usize, key: &[u8]) -> Option<&Wanted> {
        self.wanted.find(hash, |wanted| wanted.is(db, key))
    }

    pub(crate) fn find_mut(&mut self, hash: u64, db: usize, key: &[u8]) -> Option<&mut Wanted> {
        self.wanted.find_mut(hash, |wanted| wanted.is(db, key))
    }

    fn find_or_add(&mut self, hash: u64, db: usize, key: &[u8]) -> &mut Wanted {
        let found = self
            .wanted
            .entry(hash, |wanted| wanted.is(db, key), |wanted| wanted.hash);
        match found {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(Wanted::new(hash, db, key)).into_mut(),
        }
    }

    pub(crate) fn attend(&mut self, hash: u64, db: usize, key: &[u8], interest: Interest) {
        *self.find_or_add(hash, db, key).count(interest) += 1;
    }

    pub(crate) fn neglect(&mut self, hash: u64, db: usize, key: &[u8], interest: Interest) {
        self.change(hash, db, key, |wanted| {
            let count = wanted.count(interest);
            *count = count.saturating_sub(1);
        });
    }

    /// Changes what is remembered of a key, and forgets the key if that was all.
    fn change<R: Default>(
        &mut self,
        hash: u64,
        db: usize,
        key: &[u8],
        change: impl FnOnce(&mut Wanted) -> R,
    ) -> R {
        let found = self.wanted.find_entry(hash, |wanted| wanted.is(db, key));
        let Ok(mut entry) = found else {
            return R::default();
        };
        let result = change(entry.get_mut());
        if entry.get().is_idle() {
            entry.remove();
        }
        result
    }

    /// Some of the keys, in order.
    pub(crate) fn names(&self, among: impl Fn(usize, &[u8]) -> bool) -> Vec<KeyName> {
        let all = self.wanted.iter();
        let chosen = all.filter(|wanted| among(wanted.db, &wanted.key));
        let mut names: Vec<_> = chosen.map(Wanted::name).collect();
        names.sort_unstable();
        names
    }

    /// The same for a keyspace that hashes otherwise.
    pub(crate) fn rehashed(self, hasher: &KeyHasher) -> Self {
        let mut wanted = HashTable::with_capacity(self.wanted.len());
        for one in self.wanted {
            let hash = hasher.hash(&one.key);
            wanted.insert_unique(hash, Wanted { hash, ..one }, |wanted| wanted.hash);
        }
        Self { wanted }
    }
}
