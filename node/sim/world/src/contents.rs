//! The description of stored data that every comparison uses.
//!
//! It does not depend on encodings or on the order of hash tables. It omits only what Redis lets
//! copies differ in: access statistics, and the delivery counts and times of stream entries, which
//! change without propagation when a consumer reads its pending entries again.

use core::fmt::{self, Write};
use std::collections::{BTreeMap, BTreeSet};

use shoal_core::shoal_keyspace::Keyspace;
use shoal_core::shoal_keyspace::shoal_rdb::dump::Parts;
use shoal_core::shoal_keyspace::shoal_rdb::{Limits, Stream, Value};
use shoal_simnet::HostId;
use shoal_slots::{Slot, UnixMillis};

use crate::world::World;

/// A time at which no key has expired.
const EPOCH: UnixMillis = UnixMillis(0);

/// Keys by database and name.
#[doc(hidden)]
pub type Keys = BTreeMap<(usize, Vec<u8>), Stored>;

/// The keys and the function libraries of a node.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct Contents {
    pub keys: Keys,
    /// The code of each library, or `None` if the node is too busy to list them.
    pub libraries: Option<BTreeSet<String>>,
}

impl Contents {
    /// Describes a node. One that is down has no keys.
    pub fn read(world: &mut World, host: HostId) -> Self {
        let slots = world.data(host).map(|it| keys_by_slot(it.keyspace()));
        Self {
            keys: slots.into_iter().flatten().flat_map(|it| it.1).collect(),
            libraries: libraries(world, host),
        }
    }

    /// Describes the first difference.
    pub(crate) fn difference(&self, other: &Self) -> Option<String> {
        self.difference_at(other, EPOCH)
    }

    /// Like [`Self::difference`], but allows for the keys and fields that have expired by `now`.
    pub fn difference_at(&self, later: &Self, now: UnixMillis) -> Option<String> {
        let libraries = self.libraries.as_ref().zip(later.libraries.as_ref());
        let library = libraries.and_then(|(one, other)| one.symmetric_difference(other).next());
        let library = library.map(|code| format!("only one has {:?}", code.lines().next()));
        library.or_else(|| first_difference(&self.keys, &later.keys, now))
    }
}

/// Everything that is stored under one key.
#[derive(Clone, Default, Eq, Ord, PartialEq, PartialOrd)]
#[doc(hidden)]
pub struct Stored {
    /// The hash of the type and the elements.
    digest: [u8; 20],
    expires: Option<i64>,
    /// The expiry times of a hash's fields, in ascending order.
    field_expiries: Vec<(i64, String)>,
    /// The counters and consumer groups of a stream, or the reason why the value cannot be read.
    metadata: String,
}

impl Stored {
    pub fn read(keyspace: &Keyspace, db: usize, key: &[u8]) -> Self {
        let is_string = keyspace.string_info(db, key).flatten().is_some();
        let needs_dump = !is_string || keyspace.has_expiry(db, key);
        let dump = needs_dump
            .then(|| keyspace.dump_key(db, key, EPOCH))
            .flatten();
        let expires = dump.as_ref().and_then(|it| it.expire_at);
        let payload = dump.filter(|_| !is_string).map(|it| it.payload);
        Self {
            expires,
            ..Self::new(keyspace.digest_value(db, key), payload.as_deref())
        }
    }

    fn new(digest: [u8; 20], payload: Option<&[u8]>) -> Self {
        let mut stored = Self {
            digest,
            ..Self::default()
        };
        if payload.is_some_and(|it| stored.add_payload(it).is_none()) {
            stored.metadata += "an invalid payload";
        }
        stored
    }

    fn add_payload(&mut self, payload: &[u8]) -> Option<()> {
        let mut parts = Parts::new(payload, &Limits::default()).ok()?;
        parts.keep_module_values();
        while let Some(part) = parts.next().ok()? {
            match part {
                Value::TimedHash(fields) => {
                    let timed = fields.iter().filter_map(|it| {
                        Some((it.expire_at?, it.field.escape_ascii().to_string()))
                    });
                    self.field_expiries.extend(timed);
                }
                Value::Stream(stream) => self.add_stream(&stream).ok()?,
                _ => {}
            }
        }
        self.field_expiries.sort();
        Some(())
    }

    fn add_stream(&mut self, stream: &Stream) -> fmt::Result {
        let (text, last, deleted) = (&mut self.metadata, stream.last_id, stream.max_deleted_id);
        write!(
            text,
            "last {last}, deleted {deleted}, added {}",
            stream.entries_added
        )?;
        for group in &stream.groups {
            write!(
                text,
                "; group {:?} at {}, read {:?}",
                group.name, group.last_id, group.entries_read
            )?;
            for consumer in &group.consumers {
                write!(text, ", {:?} has {:?}", consumer.name, consumer.pending)?;
            }
        }
        Ok(())
    }

    fn has_expired_field(&self, now: UnixMillis) -> bool {
        self.field_expiries.first().is_some_and(|it| it.0 <= now.0)
    }
}

impl fmt::Debug for Stored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            digest,
            expires,
            field_expiries,
            metadata,
        } = self;
        write!(
            f,
            "{:02x?}, expiry {expires:?} {field_expiries:?} {metadata}",
            &digest[..4]
        )
    }
}

/// Describes the keys of each slot that has any.
#[doc(hidden)]
pub fn keys_by_slot(keyspace: &Keyspace) -> BTreeMap<Slot, Keys> {
    KeyReader::default().keys_by_slot(keyspace, [])
}

/// Describes keys, and hashes equal long strings only once.
///
/// Each side of a comparison needs its own reader. A shared one would hide a bug in the RDB encoder,
/// because the original and its damaged copy could have the same payload.
#[derive(Default)]
#[doc(hidden)]
pub struct KeyReader {
    /// Descriptions by `DUMP` payload and by whether the key has a TTL, which affects the digest.
    long_strings: BTreeMap<(Vec<u8>, bool), Stored>,
}

impl KeyReader {
    /// Describes the keys of each slot that has any. It is faster if those are among `likely`.
    pub fn keys_by_slot(
        &mut self,
        keyspace: &Keyspace,
        likely: impl IntoIterator<Item = Slot> + Clone,
    ) -> BTreeMap<Slot, Keys> {
        let mut all = BTreeMap::<Slot, Keys>::new();
        for db in 0..keyspace.database_count() {
            let (mut missing, mut seen) = (keyspace.db_size(db), BTreeSet::new());
            for slot in likely.clone().into_iter().chain(Slot::all()) {
                if missing == 0 {
                    break;
                } else if keyspace.count_keys_of(db, slot) > 0 && seen.insert(slot) {
                    for key in keyspace.keys_of(db, slot, missing) {
                        let stored = self.read(keyspace, db, &key);
                        // After a conversion, a key is listed in its former slot until it is placed.
                        let slot = keyspace.unsharded_databases().slot_of_key(db, &key);
                        all.entry(slot).or_default().insert((db, key), stored);
                        missing -= 1;
                    }
                }
            }
        }
        all
    }

    fn read(&mut self, keyspace: &Keyspace, db: usize, key: &[u8]) -> Stored {
        let len = keyspace.long_string_len(db, key, EPOCH);
        let Some(dump) = len.and_then(|_| keyspace.dump_key(db, key, EPOCH)) else {
            return Stored::read(keyspace, db, key);
        };
        let expires = dump.expire_at;
        let entry = self.long_strings.entry((dump.payload, expires.is_some()));
        let stored = entry.or_insert_with_key(|(payload, _)| {
            Stored::new(keyspace.digest_value(db, key), Some(payload))
        });
        Stored {
            expires,
            ..stored.clone()
        }
    }
}

/// Describes the first key that differs.
#[doc(hidden)]
pub fn difference(one: &Keys, other: &Keys) -> Option<String> {
    first_difference(one, other, EPOCH)
}

/// Like [`difference`], but `other` may lack what has expired by `now`.
#[doc(hidden)]
pub fn first_difference(one: &Keys, other: &Keys, now: UnixMillis) -> Option<String> {
    one.keys().chain(other.keys()).find_map(|name| {
        let (one, other, (db, key)) = (one.get(name), other.get(name), name);
        // Expiry may only delete the key, or change a hash whose field was due.
        let is_expiry = one.is_some_and(|it| match other {
            None => it.expires.is_some_and(|at| at <= now.0) || it.has_expired_field(now),
            Some(other) => it.expires == other.expires && it.has_expired_field(now),
        });
        (one != other && !is_expiry).then(|| {
            format!(
                "{} in database {db} is {one:?} and {other:?}",
                key.escape_ascii()
            )
        })
    })
}

/// Returns the code of a node's libraries, if the node replies at once.
#[doc(hidden)]
pub fn libraries(world: &mut World, host: HostId) -> Option<BTreeSet<String>> {
    let reply = world.inspect(host, &["FUNCTION", "LIST", "WITHCODE"])?;
    let codes = reply
        .as_items()?
        .iter()
        .map(|it| it.as_items()?.last()?.as_bytes());
    codes
        .map(|it| Some(String::from_utf8_lossy(it?).into_owned()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Options;

    #[test]
    fn reader_distinguishes_long_strings_by_their_bytes_and_expiry() {
        let options = Options {
            nodes: 1,
            conf: "cluster-enabled no\n".into(),
            ..Options::default()
        };
        let (mut world, host) = (World::new(0, options), HostId(0));
        let mut reader = KeyReader::default();
        for command in [
            &["SETRANGE", "key", "40000", "x"][..],
            &["EXPIRE", "key", "100"],
            &["EXPIRE", "key", "200"],
            &["SETRANGE", "key", "20000", "x"],
        ] {
            world.exchange(host, command).unwrap();
            let keyspace = world.data(host).unwrap().keyspace();
            assert_eq!(
                reader.read(keyspace, 0, b"key"),
                Stored::read(keyspace, 0, b"key")
            );
        }
        assert_eq!(reader.long_strings.len(), 3);
    }
}
