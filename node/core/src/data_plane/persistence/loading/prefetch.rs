//! Parses RDB items in small batches, and prefetches the hash table memory for their keys.
//!
//! Keys arrive in arbitrary order, so almost every insertion misses the CPU cache. Without
//! prefetching, those misses take half the load time.

use shoal_keyspace::{HashedKey, Keyspace};
use shoal_rdb::{Item, RdbError, Reader};

/// The batch size: large enough to hide memory latency, and small enough to stay in the cache.
const BATCH_LEN: usize = 16;

/// A parsed RDB item, with the precomputed hash of its key and the file offset at which it ends.
#[derive(Debug)]
pub(super) struct ReadItem {
    pub(super) item: Item,
    pub(super) known: HashedKey,
    pub(super) offset: u64,
}

/// A batch of items that are parsed but not yet inserted.
#[derive(Debug, Default)]
pub(super) struct Prefetched(Vec<ReadItem>);

impl Prefetched {
    /// Parses up to `max` RDB items into the batch, and prefetches the hash table memory for their
    /// keys. Returns whether more input may remain.
    ///
    /// # Errors
    /// Returns the first parse error. The items parsed before it stay in the batch.
    pub(super) fn read(
        &mut self,
        reader: &mut Reader,
        keyspace: &Keyspace,
        db: usize,
        max: usize,
    ) -> Result<bool, RdbError> {
        let mut more = Ok(true);
        while self.0.len() < max.min(BATCH_LEN) {
            match reader.next() {
                Ok(Some(item)) => self.push(item, reader.offset(), keyspace, db),
                Ok(None) => {
                    more = Ok(false);
                    break;
                }
                Err(error) => {
                    more = Err(error);
                    break;
                }
            }
        }
        for read in &self.0 {
            keyspace.prefetch_cells(db, read.known);
        }
        more
    }

    fn push(&mut self, item: Item, offset: u64, keyspace: &Keyspace, db: usize) {
        let known = match &item {
            Item::Entry { key, .. } => keyspace.hash_key(key),
            _ => HashedKey::default(),
        };
        keyspace.prefetch_table(db, known);
        self.0.push(ReadItem {
            item,
            known,
            offset,
        });
    }

    pub(super) const fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn drain(&mut self) -> impl Iterator<Item = ReadItem> {
        self.0.drain(..)
    }
}
