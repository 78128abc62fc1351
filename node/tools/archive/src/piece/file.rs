//! Reads an RDB file in bounded memory.

use bytes::Bytes;
use shoal_rdb::{Item, Limits, RdbError, Reader, Value};

use super::splitter::Splitter;

/// A reader that returns small values whole, and large ones in pieces.
#[derive(Debug)]
pub struct FileReader {
    reader: Reader,
    splitter: Splitter,
    key: FileKey,
    /// The newest part of `key`. Only the next item shows whether it is the last.
    part: Option<Value>,
    deferred: Option<Item>,
}

/// The output of a [`FileReader`].
#[derive(Debug)]
pub enum FileItem {
    /// A key with its whole value.
    Whole(FileKey, Value),
    /// A key with the next piece of its value.
    Piece(FileKey, Vec<u8>),
    /// An item that is no key.
    Other(Item),
}

/// A key of an RDB file.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct FileKey {
    /// The database number.
    pub db: u32,
    /// The name.
    pub name: Bytes,
    /// The expiry time in Unix milliseconds.
    pub expire_at: Option<i64>,
}

impl FileReader {
    /// Returns a reader for pieces of about `piece_len` bytes.
    #[must_use]
    pub fn new(piece_len: usize) -> Self {
        let mut reader = Reader::new(Limits::default());
        reader.skip_unsupported();
        reader.keep_extended_streams();
        reader.keep_module_values();
        reader.split_long_strings();
        Self {
            reader,
            splitter: Splitter::new(piece_len),
            key: FileKey::default(),
            part: None,
            deferred: None,
        }
    }

    /// Adds the next bytes of the file.
    pub fn feed(&mut self, bytes: &[u8]) {
        self.reader.feed(bytes);
    }

    /// Returns the next item, or `None` if more input is needed or the file has ended.
    pub fn poll(&mut self) -> Result<Option<FileItem>, RdbError> {
        loop {
            if let Some(piece) = self.splitter.pop() {
                return Ok(Some(FileItem::Piece(self.key.clone(), piece)));
            }
            if self.deferred.is_none() {
                self.deferred = self.reader.next()?;
            }
            if let Some(next) = &self.deferred
                && let Some(part) = self.part.take()
            {
                match self.splitter.push(part, !matches!(next, Item::More { .. })) {
                    Some(value) => return Ok(Some(FileItem::Whole(self.key.clone(), value))),
                    None => continue,
                }
            }
            match self.deferred.take() {
                Some(Item::Entry {
                    key,
                    value,
                    attributes,
                }) => {
                    (self.key.name, self.key.expire_at) = (key, attributes.expire_at);
                    self.part = Some(value);
                }
                Some(Item::More { value, .. }) => self.part = Some(value),
                Some(Item::SelectDb(db)) => self.key.db = db,
                other => return Ok(other.map(FileItem::Other)),
            }
        }
    }

    /// Returns the database of the last item.
    #[must_use]
    pub const fn db(&self) -> u32 {
        self.key.db
    }

    /// Fails unless the file has been read to its end.
    pub fn finish(&self) -> Result<(), RdbError> {
        self.reader.finish()
    }
}
