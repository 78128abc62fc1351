//! The hash table encoding of large sets. Each member is stored as a key with an empty value.

use rand_core::Rng;
use shoal_rdb::listpack::Element;

use crate::entry::{Entry, Payload};
use crate::hashing::KeyHasher;
use crate::table::Table;

#[derive(Clone, Debug, Default)]
pub(crate) struct SetTable(pub(super) Table);

impl SetTable {
    pub(crate) fn with_capacity(members: usize) -> Self {
        Self(Table::with_capacity(members))
    }

    /// Creates a table from members that contain no duplicate.
    pub(super) fn from_distinct(members: &[Element<'_>], hasher: &KeyHasher) -> Self {
        let (mut table, mut digits) = (Self::with_capacity(members.len()), itoa::Buffer::new());
        for member in members {
            let member = member.text(&mut digits);
            table.insert_new(hasher.hash(member), member, hasher);
        }
        table
    }

    pub(crate) const fn table(&self) -> &Table {
        &self.0
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    #[inline]
    pub(crate) fn contains(&self, member: &[u8], hasher: &KeyHasher) -> bool {
        self.0.find(hasher.hash(member), member).is_some()
    }

    /// Adds a member. Returns `true` if it is new.
    #[inline]
    pub(crate) fn insert(&mut self, member: &[u8], hasher: &KeyHasher) -> bool {
        let hash = hasher.hash(member);
        let new = self.0.find(hash, member).is_none();
        if new {
            self.insert_new(hash, member, hasher);
        }
        new
    }

    fn insert_new(&mut self, hash: u64, member: &[u8], hasher: &KeyHasher) {
        let entry = Entry::new(member, Payload::Bytes(b""), None);
        self.0.insert(hash, entry, hasher);
    }

    /// Removes a member. Returns `true` if it was present.
    #[inline]
    pub(crate) fn remove(&mut self, member: &[u8], hasher: &KeyHasher) -> bool {
        self.0.remove(hasher.hash(member), member).is_some()
    }

    /// Removes a random member and returns its hash table entry. The entry's key is the member.
    pub(crate) fn take_random<R: Rng>(&mut self, rng: &mut R) -> Option<Entry> {
        let position = self.0.random_position(rng)?;
        self.0.remove_at(position)
    }
}
