//! `DEBUG RELOAD`: serializes the dataset as RDB, loads it back in chunks, and replaces the
//! original. A test that calls it thereby checks that all its data survives saving and loading.

use shoal_rdb::{Item, Limits, RdbError, Reader, VERSION_MAX, Writer, WriterConfig};
use shoal_slots::UnixMillis;

use crate::keyspace::{Keyspace, KeyspaceConfig};
use crate::rdb::Loaded;
use crate::snapshot::{Output, SnapshotOptions, SnapshotWriter};

/// Number of bytes that are buffered before they are passed to the reader.
const CHUNK_SIZE: usize = 64 * 1024;

/// An error from [`Keyspace::reload`]. The dataset is unchanged.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum ReloadError {
    /// The RDB data is corrupt.
    #[error("{0}")]
    Damaged(#[from] RdbError),
    /// A key occurs twice, or its value was rejected.
    #[error("key '{}' of database {db} cannot be loaded", .key.escape_ascii())]
    Key {
        /// The database index.
        db: usize,
        /// The key.
        key: Vec<u8>,
    },
}

impl Keyspace {
    /// Serializes all data as RDB and replaces it with the result of loading it back. Expired keys
    /// are dropped unless this node is a replica or their slot is hidden.
    ///
    /// # Errors
    /// Returns [`ReloadError`] if the data cannot be loaded, which indicates a bug in Shoal.
    pub fn reload(&mut self, now: UnixMillis) -> Result<(), ReloadError> {
        let mut fresh = self.empty_clone();
        let mut reader = Reader::new(Limits {
            string_len_max: u64::MAX,
            ..Limits::default()
        });
        reader.keep_extended_streams();
        let writer = Writer::new(WriterConfig {
            version: VERSION_MAX,
            ..WriterConfig::default()
        });
        let options = SnapshotOptions {
            with_usage: true,
            ..SnapshotOptions::new(now)
        };
        let writer = SnapshotWriter::Rdb(writer);
        let mut output = Output::new(writer, options, &self.options, &self.databases);
        let mut db = 0;
        for (number, database) in self.databases.iter().enumerate() {
            for entry in database.entries() {
                output.write(number, entry);
                if output.buffered() >= CHUNK_SIZE {
                    reader.feed(&output.take());
                    fresh.load_parsed_items(&mut reader, &mut db, now)?;
                }
            }
        }
        reader.feed(&output.finish());
        fresh.load_parsed_items(&mut reader, &mut db, now)?;
        reader.finish()?;
        self.flush(None);
        fresh.databases.take_over_from(&mut self.databases);
        self.databases = fresh.databases;
        Ok(())
    }

    /// Returns an empty keyspace with the same configuration, hasher, role and hidden slots.
    fn empty_clone(&self) -> Self {
        let config = KeyspaceConfig {
            cluster: self.cluster,
            databases: u16::try_from(self.databases.len()).unwrap_or(u16::MAX),
            options: self.options.clone(),
            hash_seed: None,
        };
        let mut empty = Self::new(config, 0);
        empty.hasher = self.hasher.clone();
        empty.replica = self.replica;
        empty.set_hidden_slots(self.hidden_slots().clone());
        empty
    }

    /// Loads all items that `reader` has parsed so far.
    fn load_parsed_items(
        &mut self,
        reader: &mut Reader,
        db: &mut usize,
        now: UnixMillis,
    ) -> Result<(), ReloadError> {
        while let Some(item) = reader.next()? {
            let loaded = self.load_item(db, item, now);
            loaded.map_err(|key| ReloadError::Key { db: *db, key })?;
        }
        Ok(())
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
}
