//! Serialization of keys for `MIGRATE`.

use shoal_rdb::Family;
use shoal_slots::UnixMillis;

use crate::access::Access;
use crate::effects::Effects;
use crate::keyspace::Keyspace;
use crate::rdb::{self, PORTABLE_VERSION};

/// A serialized value and its expiry time, as arguments for `RESTORE`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct DumpedValue {
    /// The value in `DUMP` format.
    pub payload: Vec<u8>,
    /// The expiry time in milliseconds since the Unix epoch.
    pub expire_at: Option<i64>,
}

impl Keyspace {
    /// Returns `true` if `key` exists. Like a read command, counts a hit or a miss and expires the
    /// key lazily.
    pub fn look_up(
        &mut self,
        db: usize,
        key: &[u8],
        now: UnixMillis,
        effects: &mut Effects,
    ) -> bool {
        self.read(Access::plain(db, now), key, effects).is_some()
    }

    /// Serializes a key for `RESTORE`. Returns `None` if the key is missing or has expired.
    #[must_use]
    pub fn dump_key(&self, db: usize, key: &[u8], now: UnixMillis) -> Option<DumpedValue> {
        self.dump_key_for(self.options().family, db, key, now)
    }

    /// Like [`Self::dump_key`], but serializes hashes with field TTLs in the format of `family`
    /// (Redis or Valkey) instead of the configured one.
    #[must_use]
    pub fn dump_key_for(
        &self,
        family: Family,
        db: usize,
        key: &[u8],
        now: UnixMillis,
    ) -> Option<DumpedValue> {
        let entry = self.unexpired_entry(db, key, now)?;
        Some(DumpedValue {
            payload: rdb::dump(entry, PORTABLE_VERSION, family),
            expire_at: entry.expiry(),
        })
    }
}
