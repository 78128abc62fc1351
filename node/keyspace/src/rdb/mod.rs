//! Conversion between entries and RDB: loading keys, writing keys, and `DUMP` payloads.

mod incremental_dump;
mod incremental_restore;

pub use incremental_dump::IncrementalDump;
pub use incremental_restore::IncrementalRestore;

use shoal_rdb::{Attributes, Family, Value as RdbValue, dump as payload};
use shoal_slots::UnixMillis;

use crate::access::Access;
use crate::encodings::context::EditContext;
use crate::entry::Entry;
use crate::keyspace::Keyspace;
use crate::keyspace::prefetch::HashedKey;
use crate::value::{Kind, Value};

/// The RDB version that Shoal uses for `DUMP` payloads, so that Redis 7.0 can read them. This
/// version has no listpack encoding for sets, and does not store the `active-time` of stream
/// consumers.
pub(crate) const PORTABLE_VERSION: u16 = 10;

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
        self.databases.reserve(db, keys);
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
        let expired = attributes.expire_at.is_some_and(|when| now.0 > when);
        if expired && !self.replica && !self.is_hidden(key) {
            return Loaded::Expired;
        }
        let entry = self.entry_of(key, value, attributes.expire_at);
        let Some(entry) = entry.filter(|_| db < self.databases.len()) else {
            return Loaded::Refused;
        };
        self.restore_clock(&entry, now, attributes.idle_secs, attributes.freq);
        let access = Access {
            slot: hashed.slot(),
            hash: Some(hashed.hash()),
            ..loading(db, now)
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
        let access = loading(db, now);
        let location = self.locate(access, key);
        let Some(entry) = self.entry(location) else {
            // The key is missing only if it had expired, so that `insert_loaded` skipped the first
            // part of its value. Skip this part too.
            return Loaded::Expired;
        };
        if entry.kind() == Kind::String {
            return Loaded::Refused;
        }
        let context = EditContext {
            hasher: &self.hasher,
            options: &self.options,
            now: access.now_for_fields(),
        };
        let changed = self.databases.edit(location, |entry| {
            if !self.signals.is_idle() {
                self.signals.maybe_touched(location.hash, db, key);
            }
            entry.update_value(&mut self.scratch, |value| {
                (value.load(part, context), value.is_empty())
            })
        });
        let (fine, emptied) = changed.flatten().unwrap_or_default();
        if emptied {
            self.delete(location);
        }
        if fine {
            Loaded::Inserted
        } else {
            Loaded::Refused
        }
    }

    /// Creates an entry from a value, or its first part, that `shoal_rdb` has parsed and validated.
    pub(crate) fn entry_of(
        &self,
        key: &[u8],
        value: RdbValue,
        expiry: Option<i64>,
    ) -> Option<Entry> {
        if let RdbValue::String(text) = value {
            return Some(incremental_restore::entry_of_text(key, &text, expiry));
        }
        let value = Value::from_rdb(value, self.edit_context())?;
        Some(Entry::of_value(key, value, expiry))
    }
}

/// Returns the `DUMP` payload of an entry in RDB version `version`.
///
/// For a hash with field TTLs, `version` is ignored. The payload then uses the version in which
/// `family` (Redis or Valkey) encodes such hashes. A stream with `XADD IDMP` or `XNACK` state
/// always uses the version of Redis 8.8.
pub(crate) fn dump(entry: &Entry, version: u16, family: Family) -> Vec<u8> {
    let version = if entry.has_field_ttls() {
        family.version_with_field_ttls()
    } else {
        version
    };
    payload::write(version, true, |out| entry.save(out))
}

/// Returns the uncompressed `DUMP` payload of an entry in [`PORTABLE_VERSION`]. The entry must not
/// have field TTLs.
pub(crate) fn dump_uncompressed(entry: &Entry) -> Vec<u8> {
    payload::write(PORTABLE_VERSION, false, |out| entry.save(out))
}

/// Converts a validated `DUMP` payload to [`PORTABLE_VERSION`], which Redis 7.0 can read. Returns
/// `None` if the payload already has that version or an older one. A stream with `XADD IDMP` or
/// `XNACK` state keeps the version of Redis 8.8.
///
/// `entry` is the value that was loaded from the payload. It must not have field TTLs.
pub(crate) fn portable_payload(original: &[u8], entry: &Entry) -> Option<Vec<u8>> {
    /// The highest RDB value type of version 10.
    const LAST_PORTABLE_TYPE: u8 = 19;
    // The footer is a 16-bit version and a 64-bit checksum.
    let (body, &[low, high, ..]) = original.split_last_chunk::<10>()?;
    if u16::from_le_bytes([low, high]) <= PORTABLE_VERSION {
        return None;
    }
    // If the value's type already exists in RDB version 10, replace only the footer. Later versions
    // encode such types identically, so the value need not be serialized and compressed again.
    Some(if *body.first()? <= LAST_PORTABLE_TYPE {
        payload::append_footer(body.to_vec(), PORTABLE_VERSION)
    } else {
        payload::write(PORTABLE_VERSION, true, |out| entry.save(out))
    })
}

/// Returns the lookup context for loading a file, in which expired keys remain visible.
const fn loading(db: usize, now: UnixMillis) -> Access {
    Access {
        db,
        slot: None,
        hash: None,
        now,
        from_primary: true,
    }
}
