//! The loading of keys from RDB.

use shoal_rdb::{Attributes, Item, Value as RdbValue};
use shoal_slots::UnixMillis;

use super::Keyspace;
use super::prefetch::HashedKey;
use crate::access::Access;
use crate::encodings::context::BEFORE_ANY_EXPIRY;
use crate::encodings::string::Text;
use crate::entry::Entry;
use crate::extension::{Error, PartialValue};
use crate::signals::Signals;
use crate::value::{Kind, Value};
use crate::{rdb, usage};

const ADOPTED_LEN_MIN: usize = 1 << 20;

/// The result of loading a key.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Loaded {
    /// The key was inserted.
    Inserted,
    /// The key was skipped, because it had expired and this node is a primary.
    Expired,
    /// The key already existed and was replaced.
    Duplicate,
    /// The database does not exist, or the value is corrupt or has an unsupported type.
    Refused,
}

impl Keyspace {
    /// Reserves capacity for the number of keys that an RDB file announces. The number is
    /// untrusted, so the reservation is capped.
    pub fn reserve_keys(&mut self, db: usize, keys: u64) {
        let keys = usize::try_from(keys).unwrap_or(usize::MAX);
        let slot = self.unsharded_databases().slot_of(db);
        if slot.is_some() || !self.is_cluster() {
            let table = slot.map_or(0, shoal_slots::Slot::index);
            self.tables.for_maintenance().0.reserve(db, table, keys);
        }
    }

    /// Inserts a key from an RDB file or a full resync. A replica keeps expired keys, because it
    /// will receive their deletion from its primary. Expired keys of hidden slots are kept too.
    pub fn insert_loaded(
        &mut self,
        db: usize,
        key: &[u8],
        value: RdbValue,
        attributes: &Attributes,
        now: UnixMillis,
    ) -> Loaded {
        let hashed = self.hash_key(key);
        self.insert_hashed(db, key, hashed, value, attributes, now)
    }

    /// Like [`Self::insert_loaded`], but takes the key's slot and hash, which the caller has
    /// already computed with [`Self::hash_key`].
    pub fn insert_hashed(
        &mut self,
        db: usize,
        key: &[u8],
        hashed: HashedKey,
        value: RdbValue,
        attributes: &Attributes,
        now: UnixMillis,
    ) -> Loaded {
        let build = |this: &Self| this.entry_of(key, value, attributes.expire_at);
        self.insert_built(db, key, hashed, build, attributes, now)
    }

    /// Like [`Self::insert_loaded`], for a module value of which `begun` may hold the first parts.
    ///
    /// # Errors
    /// Returns the reason for which the value's extension refuses it.
    #[doc(hidden)]
    pub fn insert_module(
        &mut self,
        db: usize,
        key: &[u8],
        (begun, value): (Option<PartialValue>, shoal_rdb::ModuleValue),
        attributes: &Attributes,
        now: UnixMillis,
    ) -> Result<Loaded, Error> {
        let mut refusal = None;
        let build = |this: &Self| {
            let value = match begun {
                Some(begun) => begun.finish(value),
                None => this.extensions().load(value),
            };
            let value = value.map_err(|error| refusal = Some(error)).ok()?;
            Some(Entry::of_value(
                key,
                Value::Module(value),
                attributes.expire_at,
            ))
        };
        let loaded = self.insert_built(db, key, self.hash_key(key), build, attributes, now);
        refusal.map_or(Ok(loaded), Err)
    }

    #[inline]
    fn insert_built(
        &mut self,
        db: usize,
        key: &[u8],
        hashed: HashedKey,
        build: impl FnOnce(&Self) -> Option<Entry>,
        attributes: &Attributes,
        now: UnixMillis,
    ) -> Loaded {
        let expired = attributes.expire_at.is_some_and(|when| now.0 > when);
        if expired && !self.is_replica() && !self.is_hidden_in(db, key) {
            return Loaded::Expired;
        }
        let Some(entry) = build(self).filter(|_| db < self.tables.databases().len()) else {
            return Loaded::Refused;
        };
        usage::restore_clock(
            &entry,
            &self.options,
            now,
            attributes.idle_secs,
            attributes.freq,
        );
        let access = Access {
            slot: hashed.slot(),
            hash: Some(hashed.hash()),
            ..Access::plain(db, now)
        };
        let mut location = self.locate(access, key);
        let existed = self.delete(location);
        if existed {
            location = self.locate(access, key);
        }
        self.insert_with_clock(location, entry);
        if existed {
            Loaded::Duplicate
        } else {
            Loaded::Inserted
        }
    }

    /// Appends elements to a value whose first part was passed to [`Keyspace::insert_loaded`].
    pub fn extend_loaded(
        &mut self,
        db: usize,
        key: &[u8],
        part: RdbValue,
        now: UnixMillis,
    ) -> Loaded {
        let location = self.locate(Access::plain(db, now), key);
        let Some(entry) = self.entry(location) else {
            // The key is missing only if it had expired, so that `insert_loaded` skipped the first
            // part of its value. Skip this part too.
            return Loaded::Expired;
        };
        if entry.kind() == Kind::String {
            return Loaded::Refused;
        }
        let changed = self.tables.edit_value(
            &mut self.signals,
            location,
            Signals::maybe_touched,
            (&self.options, BEFORE_ANY_EXPIRY),
            |value, context| value.load(part, context),
        );
        if changed.is_some_and(|(fine, _)| fine) {
            Loaded::Inserted
        } else {
            Loaded::Refused
        }
    }

    /// Loads one item of an RDB file. `db` is the database that the file last selected.
    ///
    /// The error is the item's key, if that key is repeated or its value is corrupt.
    pub(crate) fn load_item(
        &mut self,
        db: &mut usize,
        item: Item,
        now: UnixMillis,
    ) -> Result<(), Vec<u8>> {
        let (loaded, key) = match item {
            Item::SelectDb(number) => {
                *db = number as usize;
                return Ok(());
            }
            Item::Entry {
                key,
                value,
                attributes,
            } => (self.insert_loaded(*db, &key, value, &attributes, now), key),
            Item::More { key, value } => (self.extend_loaded(*db, &key, value, now), key),
            _ => return Ok(()),
        };
        match loaded {
            Loaded::Inserted | Loaded::Expired => Ok(()),
            Loaded::Duplicate | Loaded::Refused => Err(key.to_vec()),
        }
    }

    /// Creates an entry from a value, or its first part, that `shoal_rdb` has parsed and validated.
    fn entry_of(&self, key: &[u8], value: RdbValue, expiry: Option<i64>) -> Option<Entry> {
        if let RdbValue::String(text) = value {
            // The reader gives a long string its own allocation, which need not be copied.
            if text.len() > ADOPTED_LEN_MIN && text.is_unique() {
                let text = Text::Shared(Box::new(text));
                return Some(Entry::of_value(key, Value::String(text), expiry));
            }
            return Some(rdb::entry_of_text(key, &text, expiry));
        }
        let value = Value::from_rdb(value, self.edit_context(), self.extensions())?;
        Some(Entry::of_value(key, value, expiry))
    }
}
