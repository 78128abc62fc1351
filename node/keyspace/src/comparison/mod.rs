//! Digests of small ranges of keys, with which the nodes of a shard compare their copies.
//!
//! Each node orders its keys by its own hash seed, so a *range* lists its keys by name. One node
//! produces the ranges, and any node can then compute the digest of one. A digest also covers the
//! number of all keys, which reveals a key that only the other node has.
//!
//! Nodes of different releases compare their digests. Any change to the encoding of a range, or to
//! its digest, therefore needs a new capability in the replication handshake.

mod hasher;
mod part;
mod value;

use std::collections::VecDeque;

use crate::encodings::transfer::scan_table;
use crate::entry::Entry;
use crate::keyspace::Keyspace;
use crate::table::END;
use hasher::{Hasher, KEY_COST};
use part::{NAME_LEN_MAX, Part, Record};
use value::Progress;

/// The cost after which a range ends. See [`Hasher::cost`].
const RANGE_COST: usize = 300_000;
/// The cost of passing over a database or a table.
const TABLE_COST: usize = 50;
/// The number of keys that one scan of a table finds, at least, and that are prefetched together.
const SCAN_LEN: usize = 32;

/// The progress of [`Keyspace::next_range`] through all keys.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct RangeCursor {
    db: usize,
    table: usize,
    position: u64,
    /// The keys of `db` that the scan has found, and no range has completed.
    keys: VecDeque<Box<[u8]>>,
    /// The progress in the first of `keys`, once a range has a part of it.
    progress: Option<Progress>,
    is_finished: bool,
}

impl RangeCursor {
    /// Returns whether the ranges have covered every key that has existed since the first one.
    #[must_use]
    pub const fn is_finished(&self) -> bool {
        self.is_finished
    }

    /// Finds the next keys, or moves on to the next table or database.
    fn scan(&mut self, keyspace: &Keyspace) {
        let Some(database) = keyspace.tables.databases().get(self.db) else {
            self.is_finished = true;
            return;
        };
        let index = database.next_occupied(self.table);
        let Some((index, table)) = index.and_then(|index| Some((index, database.table(index)?)))
        else {
            (self.db, self.table, self.position) = (self.db + 1, 0, 0);
            return;
        };
        let start = if index == self.table {
            self.position
        } else {
            0
        };
        let mut found = 0;
        let position = scan_table(table, start, keyspace.tables.hasher(), |entry| {
            if entry.key().len() <= NAME_LEN_MAX {
                self.keys.push_back(entry.key().into());
            }
            found += 1;
            found < SCAN_LEN
        });
        (self.table, self.position) = match position {
            END.. => (index + 1, 0),
            _ => (index, position),
        };
    }
}

#[doc(hidden)]
impl Keyspace {
    /// Returns the next range of keys, and its digest. The call takes about half a millisecond,
    /// unless a single element or the value of an extension is large.
    #[must_use]
    pub fn next_range(&self, cursor: &mut RangeCursor) -> (Vec<u8>, u64) {
        let (mut range, mut hasher) = (Vec::new(), self.begin_digest());
        while hasher.cost() < RANGE_COST && !cursor.is_finished {
            let Some(key) = cursor.keys.front() else {
                hasher.charge(TABLE_COST);
                cursor.scan(self);
                continue;
            };
            let progress = cursor.progress.take();
            if let Some(entry) = self.tables.get(cursor.db, key) {
                let mut progress = progress.unwrap_or_else(|| Progress::begin(entry));
                let part = progress.take_part(entry, self.tables.hasher());
                let db = cursor.db;
                Record::write(db, key, &part, &mut range);
                let next = self.hash_record(Some(entry), &part, key, &mut hasher);
                cursor.progress = progress.advance(next);
            }
            if cursor.progress.is_none() {
                cursor.keys.pop_front();
            }
        }
        (range, hasher.finish())
    }

    /// Returns this keyspace's digest of a range from [`Self::next_range`], or `None` if the range is
    /// invalid.
    #[must_use]
    pub fn digest_range(&self, mut range: &[u8]) -> Option<u64> {
        let mut hasher = self.begin_digest();
        let mut records = Vec::with_capacity(SCAN_LEN);
        let mut hints = Vec::with_capacity(SCAN_LEN);
        while !range.is_empty() {
            // The keys are in another node's order, so each lookup would miss the CPU cache.
            while !range.is_empty() && records.len() < SCAN_LEN {
                let record = Record::read(&mut range)?;
                hints.push(self.lookup_hint(record.db, record.key));
                records.push(record);
            }
            self.prefetch(&hints);
            hints.clear();
            for Record { db, key, part } in records.drain(..) {
                let has_db = db < self.tables.databases().len();
                let entry = has_db.then(|| self.tables.get(db, key)).flatten();
                self.hash_record(entry, &part, key, &mut hasher);
            }
        }
        Some(hasher.finish())
    }

    fn begin_digest(&self) -> Hasher {
        let mut hasher = Hasher::default();
        hasher.number(self.total_keys() as u64);
        hasher
    }

    /// Adds a part of a key, even if the key has expired. Returns the next part, as
    /// [`value::hash`] does.
    fn hash_record(
        &self,
        entry: Option<&Entry>,
        part: &Part,
        key: &[u8],
        hasher: &mut Hasher,
    ) -> Option<Part> {
        hasher.charge(KEY_COST);
        hasher.charge_name(key);
        hasher.optional(entry.map(|entry| entry.kind().number().into()));
        hasher.optional(entry?.expiry());
        value::hash(entry?, part, self.tables.hasher(), hasher)
    }
}
