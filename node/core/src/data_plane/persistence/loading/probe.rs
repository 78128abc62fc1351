//! A payload that is read without being kept: whether it can be loaded is known before the old data goes.

use bytes::Bytes;
use shoal_rdb::{Item, Reader};

use super::rdb::{Accepted, LoadError, writer_of};

/// See the module.
#[derive(Debug)]
pub(super) struct Probe {
    reader: Reader,
    databases: usize,
    /// Which server wrote it.
    writer: String,
    /// The sources of function libraries.
    pub(super) functions: Vec<Bytes>,
}

impl Probe {
    pub(super) fn new(accepted: Accepted, databases: usize) -> Self {
        Self {
            reader: accepted.reader(),
            databases,
            writer: String::new(),
            functions: Vec::new(),
        }
    }

    /// The next bytes.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> Result<(), LoadError> {
        self.reader.feed(bytes);
        loop {
            let next = self.reader.next();
            let next = next.map_err(|error| LoadError::of(error, &self.reader, &self.writer));
            let Some(item) = next? else {
                return Ok(());
            };
            match item {
                Item::Aux { name, value } if name.ends_with(b"-ver") => {
                    self.writer = writer_of(&name, &value);
                }
                Item::SelectDb(db) if db as usize >= self.databases => {
                    return Err(LoadError::NoSuchDatabase {
                        offset: self.reader.offset(),
                        db: db as usize,
                        databases: self.databases,
                    });
                }
                Item::Function(source) => self.functions.push(source),
                _ => {}
            }
        }
    }

    /// How many bytes were read.
    pub(super) const fn offset(&self) -> u64 {
        self.reader.offset()
    }

    /// No more bytes come.
    pub(super) fn finish(&self) -> Result<(), LoadError> {
        Ok(self.reader.finish()?)
    }
}
