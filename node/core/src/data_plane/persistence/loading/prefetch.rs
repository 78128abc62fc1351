//! Items that were read and are not loaded yet: the memory that their keys go to is prefetched meanwhile.
//!
//! Keys come in any order, so that each goes to a table that no cache holds. Waiting for one after the other was half the
//! time of a load.

use shoal_keyspace::{Keyspace, KnownKey};
use shoal_rdb::{Item, RdbError, Reader};

/// How many items are looked at together: enough to hide the wait, and few enough to stay in the cache.
const TOGETHER: usize = 16;

/// An item with what is known of its key, and where it ended.
#[derive(Debug)]
pub(super) struct ReadItem {
    pub(super) item: Item,
    pub(super) known: KnownKey,
    pub(super) offset: u64,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Prefetched(Vec<ReadItem>);

impl Prefetched {
    /// Reads some items, at most `max`, and prefetches their memory. Returns whether there may be more to be read.
    /// What stands before an error is there in spite of it.
    pub(super) fn read(
        &mut self,
        reader: &mut Reader,
        keyspace: &Keyspace,
        db: usize,
        max: usize,
    ) -> Result<bool, RdbError> {
        let mut more = Ok(true);
        while self.0.len() < max.min(TOGETHER) {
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
            Item::Entry { key, .. } => keyspace.know(key),
            _ => KnownKey::default(),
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

    /// Takes what was read.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = ReadItem> {
        self.0.drain(..)
    }
}
