//! The keyspace's part of `DEBUG`: inspection of keys and tables, and test data.

use shoal_slots::UnixMillis;

use crate::access::Access;
use crate::encodings::collection::Collection;
use crate::encodings::hash::Hash;
use crate::encodings::list::{List, Quicklist};
use crate::encodings::set::Set;
use crate::encodings::zset::Zset;
use crate::entry::{Entry, Payload, View};
use crate::keyspace::Keyspace;
use crate::value::Value;
use crate::{digest, usage};

/// Bytes that `DUMP` adds to a value for its type, the RDB version and the checksum.
const DUMP_FRAME: usize = 11;
/// Size of the header and the terminator of a listpack, in bytes.
const LISTPACK_FRAME: usize = 7;

/// Information about a key, for `DEBUG OBJECT`.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct KeyInfo {
    /// The memory address of the entry.
    pub address: usize,
    /// The name of the encoding.
    pub encoding: &'static str,
    /// The size of the value in RDB encoding, in bytes.
    pub serialized_len: usize,
    /// The raw LRU or LFU clock of the key.
    pub clock: u32,
    /// Seconds since the last access.
    pub idle_secs: u64,
    /// Statistics about the nodes, if the value is a quicklist.
    pub nodes: Option<QuicklistStats>,
}

/// Statistics about the nodes of a quicklist.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct QuicklistStats {
    /// Number of nodes.
    pub count: usize,
    /// Total number of elements.
    pub elements: usize,
    /// Total size of the nodes in bytes.
    pub bytes: usize,
}

/// The sizes of a string key in bytes, for `DEBUG SDSLEN`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct StringInfo {
    /// The length of the key.
    pub key_len: usize,
    /// The length of the value.
    pub value_len: usize,
    /// The memory usage of the key and the value together.
    pub memory: usize,
}

impl Keyspace {
    /// Returns the digest of all databases (`DEBUG DIGEST`), which is all zeros if they are empty.
    #[must_use]
    pub fn digest(&self) -> [u8; 20] {
        digest::of_databases(self.tables.databases(), &self.options)
    }

    /// Returns the digest of a key's value (`DEBUG DIGEST-VALUE`), even if the key has expired. The
    /// digest of a missing key is all zeros.
    #[must_use]
    pub fn digest_value(&self, db: usize, key: &[u8]) -> [u8; 20] {
        let entry = self.tables.get(db, key);
        entry.map_or([0; 20], |entry| digest::of_value(entry, &self.options))
    }
}

#[doc(hidden)]
impl Keyspace {
    /// Returns the sizes of a string key and its value, for `DEBUG SDSLEN`.
    ///
    /// Returns `None` if the key does not exist. Returns `Some(None)` if the value is a collection,
    /// an integer-encoded string, or a string so long that it has its own allocation.
    #[must_use]
    pub fn string_info(&self, db: usize, key: &[u8]) -> Option<Option<StringInfo>> {
        let entry = self.tables.get(db, key)?;
        let View::Bytes(value) = entry.view() else {
            return Some(None);
        };
        Some(Some(StringInfo {
            key_len: key.len(),
            value_len: value.len(),
            memory: entry.memory(),
        }))
    }

    /// Returns the bytes that a key uses, even if it has expired.
    #[must_use]
    #[doc(hidden)]
    pub fn key_memory(&self, db: usize, key: &[u8]) -> Option<usize> {
        Some(self.tables.get(db, key)?.memory())
    }

    /// Returns information about a key, even if it has expired.
    #[must_use]
    pub fn key_info(&self, db: usize, key: &[u8], now: UnixMillis) -> Option<KeyInfo> {
        let entry = self.tables.get(db, key)?;
        let version = shoal_rdb::VERSION_MAX;
        Some(KeyInfo {
            address: core::ptr::from_ref(entry) as usize,
            encoding: entry.encoding(&self.options),
            serialized_len: crate::rdb::dump(entry, version, self.options.family)
                .len()
                .saturating_sub(DUMP_FRAME),
            clock: entry.clock(),
            idle_secs: usage::idle_millis(entry, now) / 1000,
            nodes: nodes_of(entry),
        })
    }

    /// Returns the hash table statistics of the collection at `key`, as text.
    ///
    /// Returns `None` if the key does not exist. Returns `Some(None)` if the value's encoding is
    /// neither `hashtable` nor `skiplist`.
    #[must_use]
    pub fn inspect_table(&self, db: usize, key: &[u8]) -> Option<Option<String>> {
        let entry = self.tables.get(db, key)?;
        if !matches!(entry.encoding(&self.options), "hashtable" | "skiplist") {
            return Some(None);
        }
        let elements = Hash::view(entry).map(|hash| hash.len());
        let elements = elements.or_else(|| Set::view(entry).map(|set| set.len()));
        let elements = elements.or_else(|| Zset::view(entry).map(|zset| zset.len()));
        let elements = elements.unwrap_or_default();
        Some(Some(table_report(elements, entry.memory())))
    }

    /// Returns the hash table statistics of a database, or `None` if `db` is out of range.
    #[must_use]
    pub fn inspect_database(&self, db: usize) -> Option<String> {
        let database = self.tables.databases().get(db)?;
        let mut text = "[Dictionary HT]\n".to_owned();
        text.push_str(&table_report(database.len(), database.overhead()));
        // Redis reports a second hash table for expiry times. Shoal stores them in the entries, so
        // report that table as empty.
        text.push_str("[Expires HT]\n");
        text.push_str(&table_report(0, 0));
        Some(text)
    }

    /// Adds `count` keys `<prefix>:<n>` with values `value:<n>` (`DEBUG POPULATE`). If `len` is not
    /// zero, values are zero-padded or truncated to that length. Existing keys are left unchanged.
    /// The new keys are not propagated and emit no events.
    pub fn populate(&mut self, db: usize, count: u64, prefix: &[u8], len: usize, now: UnixMillis) {
        for n in 0..count {
            let mut key = prefix.to_vec();
            key.extend_from_slice(format!(":{n}").as_bytes());
            let mut value = format!("value:{n}").into_bytes();
            if len > 0 {
                value.resize(len, 0);
            }
            let access = Access::plain(db, now);
            let location = self.locate(access, &key);
            if !location.exists() {
                self.insert(
                    location,
                    access,
                    Entry::new(&key, Payload::Bytes(&value), None),
                );
            }
        }
    }
}

fn nodes_of(entry: &Entry) -> Option<QuicklistStats> {
    let View::Boxed(Value::List(List::Quicklist(list))) = entry.view() else {
        return None;
    };
    Some(node_stats(list))
}

fn node_stats(list: &Quicklist) -> QuicklistStats {
    QuicklistStats {
        count: list.nodes().len(),
        elements: list.len(),
        bytes: list
            .nodes()
            .map(|node| node.as_bytes().len() + LISTPACK_FRAME)
            .sum(),
    }
}

fn table_report(elements: usize, bytes: usize) -> String {
    if elements == 0 {
        return "No stats available for empty dictionaries\n".to_owned();
    }
    format!(
        "Hash table 0 stats (main hash table):\n table size: {}\n number of elements: {elements}\n bytes: {bytes}\n",
        elements.next_power_of_two()
    )
}
