//! Conversion of an incoming RDB snapshot to keys.

use alloc::collections::VecDeque;
use alloc::string::ToString;

use bytes::Bytes;
use shoal_rdb::{Item, Limits, RdbErrorKind, Reader};
use shoal_slots::UnixMillis;

use crate::change::Change;
use crate::error::CaptureError;
use crate::migration::MigrationEvent;
use crate::record::{aux_events, valkey_import};
use crate::value::{Assembled, TooLarge, ValueBuilder};

/// A snapshot that is being received.
#[derive(Debug)]
pub(crate) struct Snapshot {
    reader: Reader,
    len_max: usize,
    keep_encoding: bool,
    keep_parts: bool,
    /// The file offset after the last item.
    item_end: u64,
    db: u32,
    stream_db: Option<u32>,
    /// The last key. Its value is complete only once the reader returns another kind of item.
    open: Option<OpenKey>,
    /// With `keep_parts`, the newest part instead, with its key and the key's expiry time.
    part: Option<(Bytes, shoal_rdb::Value)>,
    expire_at: Option<UnixMillis>,
    /// An item that is handled after the key or the import before it is returned.
    deferred: Option<Item>,
    /// The unfinished migrations of the last AUX field that have not been returned.
    migrations: VecDeque<MigrationEvent>,
    /// The number of the reader's slot imports that have been returned.
    imports_returned: usize,
}

#[derive(Debug)]
struct OpenKey {
    key: Bytes,
    value: ValueBuilder,
    expire_at: Option<UnixMillis>,
}

impl Snapshot {
    pub(crate) fn new(len_max: usize, keep_encoding: bool) -> Self {
        let mut reader = Reader::new(Limits {
            string_len_max: len_max as u64,
            ..Limits::default()
        });
        // A server with modules writes their auxiliary data even if no key uses a module.
        reader.skip_unsupported();
        Self {
            reader,
            len_max,
            keep_encoding,
            item_end: 0,
            db: 0,
            stream_db: None,
            keep_parts: false,
            open: None,
            part: None,
            expire_at: None,
            deferred: None,
            migrations: VecDeque::new(),
            imports_returned: 0,
        }
    }

    pub(crate) const fn keep_extended_streams(&mut self) {
        self.reader.keep_extended_streams();
    }

    pub(crate) fn keep_module_values(&mut self) {
        self.reader.keep_module_values();
    }

    pub(crate) const fn keep_parts(&mut self) {
        self.keep_parts = true;
        self.reader.split_long_strings();
    }

    pub(crate) fn feed(&mut self, bytes: &[u8]) {
        self.reader.feed(bytes);
    }

    /// Returns the next change, or `None` if more input is needed or the snapshot has ended.
    pub(crate) fn poll(&mut self) -> Result<Option<Change>, CaptureError> {
        let migration = |event| Change::Migration {
            event,
            position: None,
        };
        loop {
            if let Some(event) = self.migrations.pop_front() {
                return Ok(Some(migration(event)));
            }
            let Some(item) = self.next_item()? else {
                return Ok(None);
            };
            let is_last = !matches!(item, Item::More { .. });
            if let Some((key, value)) = self.part.take() {
                self.deferred = Some(item);
                return Ok(Some(Change::KeyPart {
                    db: self.db,
                    key,
                    value,
                    expire_at: self.expire_at,
                    is_last,
                }));
            }
            if is_last && let Some(open) = self.open.take() {
                self.deferred = Some(item);
                return Ok(Some(open.into_change(self.db)));
            }
            // The reader collects Valkey's imports instead of returning them as items.
            if let Some(import) = self.reader.slot_imports().get(self.imports_returned) {
                self.imports_returned += 1;
                self.deferred = Some(item);
                return Ok(Some(migration(valkey_import(import))));
            }
            if let Some(change) = self.handle_item(item)? {
                return Ok(Some(change));
            }
        }
    }

    /// Checks that the snapshot is complete. Returns the database that the command stream starts
    /// in, if the snapshot names one.
    pub(crate) fn finish(self) -> Result<Option<u32>, CaptureError> {
        self.reader.finish()?;
        Ok(self.stream_db)
    }

    fn next_item(&mut self) -> Result<Option<Item>, CaptureError> {
        if let Some(item) = self.deferred.take() {
            return Ok(Some(item));
        }
        let item = self.reader.next().map_err(|error| match error.kind {
            RdbErrorKind::StringTooLong { .. } => self.too_large(self.reader.refused_key()),
            _ => CaptureError::Snapshot(error),
        })?;
        let offset = self.reader.offset();
        if item.is_some() {
            self.item_end = offset;
        } else if offset - self.item_end + self.reader.buffered() as u64 > self.len_max as u64 {
            // The reader collects some data without returning parts, such as consumer groups.
            return Err(self.too_large(None));
        }
        Ok(item)
    }

    fn handle_item(&mut self, item: Item) -> Result<Option<Change>, CaptureError> {
        match item {
            Item::Entry {
                key,
                value,
                attributes,
            } if self.keep_parts => {
                self.expire_at = attributes.expire_at.map(UnixMillis);
                self.part = Some((key, value));
            }
            Item::More { key, value } if self.keep_parts => self.part = Some((key, value)),
            Item::Entry {
                key,
                value,
                attributes,
            } => {
                self.open = Some(OpenKey {
                    key: key.clone(),
                    value: ValueBuilder::new(self.len_max, self.keep_encoding),
                    expire_at: attributes.expire_at.map(UnixMillis),
                });
                self.add_part(&key, value)?;
            }
            Item::More { key, value } => self.add_part(&key, value)?,
            Item::SelectDb(db) => self.db = db,
            Item::Aux { name, value } if name == "repl-stream-db" => {
                self.stream_db = str::from_utf8(&value).ok().and_then(|db| db.parse().ok());
            }
            Item::Aux { name, value } => self.migrations = aux_events(&name, &value)?.into(),
            Item::Function(source) => return Ok(Some(Change::FunctionLibrary(source))),
            Item::LeftOut {
                key: Some(key),
                why,
            } => {
                let (db, reason) = (self.db, why.to_string());
                return Ok(Some(Change::Unsupported { db, key, reason }));
            }
            _ => {}
        }
        Ok(None)
    }

    fn add_part(&mut self, key: &Bytes, part: shoal_rdb::Value) -> Result<(), CaptureError> {
        let Some(open) = &mut self.open else {
            return Ok(());
        };
        let added = open.value.add(part);
        added.map_err(|TooLarge| self.too_large(Some(key)))
    }

    fn too_large(&self, key: Option<&Bytes>) -> CaptureError {
        CaptureError::TooLarge {
            key: key.cloned(),
            max: self.len_max,
        }
    }
}

impl OpenKey {
    fn into_change(self, db: u32) -> Change {
        match self.value.finish() {
            Some(Assembled::Encoded(value)) => Change::EncodedKey {
                db,
                key: self.key,
                value,
                expire_at: self.expire_at,
            },
            Some(Assembled::Decoded(value)) => Change::Key {
                db,
                key: self.key,
                value,
                expire_at: self.expire_at,
            },
            None => Change::Unsupported {
                db,
                key: self.key,
                reason: "the value has an unknown encoding".to_string(),
            },
        }
    }
}
