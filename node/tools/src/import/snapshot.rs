//! An RDB file as the source of an import.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use shoal_rdb::{Attributes, Item, Limits, Reader, Value, dump};

use super::entry::Entry;
use super::source::{Batch, PAYLOAD_MAX, Position, TOO_LONG, VERSION, key_error};

/// The maximum number of keys in a batch.
const KEYS: usize = 1000;
/// The total size of values, in bytes, at which a batch is complete.
const BYTES: usize = 2 << 20;

pub(super) struct Snapshot {
    path: PathBuf,
    /// Pairs of a database number and its key count.
    pub(super) databases: Vec<(u32, u64)>,
    pub(super) functions: Vec<Bytes>,
    /// The size and modification time, which detect a replaced file when an import resumes.
    stamp: String,
    items: Items,
    /// The number of keys read from the file so far, including those that a resumed import skips
    /// because an earlier run copied them.
    read: u64,
    skip: u64,
    only_db0: bool,
}

/// A reader that reassembles the chunks of large values into complete entries.
struct Items {
    file: File,
    reader: Reader,
    database: u32,
    /// The key that is being read, with the part of its value that has been decoded so far.
    open: Option<(Bytes, Value, Attributes)>,
    functions: Vec<Bytes>,
    /// One error message for each key that was skipped because Shoal does not support its value
    /// type.
    unsupported: Vec<String>,
    ended: bool,
}

impl Snapshot {
    /// Opens the file and validates all of it, so that nothing is copied from a corrupt file.
    pub(super) fn open(path: &Path) -> Result<Self, String> {
        let with_context = |why: String| format!("{}: {why}", path.display());
        let (mut items, mut databases) = (Items::open(path)?, Vec::<(u32, u64)>::new());
        while let Some(entry) = items.next().map_err(with_context)? {
            match databases.last_mut() {
                Some((database, keys)) if *database == entry.0 => *keys += 1,
                _ => databases.push((entry.0, 1)),
            }
        }
        let metadata = std::fs::metadata(path).map_err(|error| with_context(error.to_string()))?;
        let changed = metadata.modified().ok();
        let changed = changed.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        Ok(Self {
            path: path.to_owned(),
            databases,
            functions: items.functions,
            stamp: format!(
                "{} {}",
                metadata.len(),
                changed.unwrap_or_default().as_nanos()
            ),
            items: Items::open(path)?,
            read: 0,
            skip: 0,
            only_db0: false,
        })
    }

    pub(super) fn rewind(&mut self) -> Result<(), String> {
        self.items = Items::open(&self.path)?;
        (self.read, self.skip) = (0, 0);
        Ok(())
    }

    pub(super) fn keep_only_db0(&mut self) {
        self.only_db0 = true;
    }

    pub(super) fn seek(&mut self, position: &Position) -> bool {
        match position {
            Position::File { stamp, keys } if *stamp == self.stamp => {
                self.skip = *keys;
                true
            }
            _ => false,
        }
    }

    pub(super) fn next(&mut self) -> Result<Option<Batch>, String> {
        let (mut entries, mut refused, mut bytes) = (Vec::new(), Vec::new(), 0);
        let before = self.read.max(self.skip);
        while entries.len() < KEYS && bytes < BYTES {
            let next = self.items.next();
            let next = next.map_err(|why| format!("{}: {why}", self.path.display()))?;
            let Some((database, key, value, attributes)) = next else {
                break;
            };
            self.read += 1;
            if self.read <= self.skip || (self.only_db0 && database != 0) {
                continue;
            }
            let payload = dump::write(VERSION, false, |writer| writer.value(&value));
            bytes += payload.len();
            if payload.len() > PAYLOAD_MAX {
                refused.push(key_error(database, &key, TOO_LONG));
                continue;
            }
            entries.push(Entry {
                database,
                key,
                payload: payload.into(),
                expires: attributes.expire_at,
            });
        }
        refused.append(&mut self.items.unsupported);
        let read = self.read.saturating_sub(before);
        let position = Position::File {
            stamp: self.stamp.clone(),
            keys: self.read,
        };
        Ok((read > 0 || !refused.is_empty()).then_some(Batch {
            entries,
            refused,
            read,
            position,
        }))
    }
}

impl Items {
    fn open(path: &Path) -> Result<Self, String> {
        let file = File::open(path).map_err(|error| format!("{}: {error}", path.display()))?;
        let mut reader = Reader::new(Limits::default());
        reader.skip_unsupported();
        Ok(Self {
            file,
            reader,
            unsupported: Vec::new(),
            database: 0,
            open: None,
            functions: Vec::new(),
            ended: false,
        })
    }

    /// Returns the database, key, value and attributes of the next entry.
    fn next(&mut self) -> Result<Option<(u32, Bytes, Value, Attributes)>, String> {
        loop {
            let item = if self.ended { None } else { self.item()? };
            let database = self.database;
            let whole = |open: Option<(Bytes, Value, Attributes)>| {
                open.map(|(key, value, attributes)| (database, key, value, attributes))
            };
            match item {
                Some(Item::More { value, .. }) => {
                    self.open = self
                        .open
                        .take()
                        .map(|(key, before, attributes)| (key, before.joined(value), attributes));
                }
                Some(Item::Entry {
                    key,
                    value,
                    attributes,
                }) => {
                    let before = self.open.replace((key, value, attributes));
                    if before.is_some() {
                        return Ok(whole(before));
                    }
                }
                Some(Item::SelectDb(number)) => {
                    self.database = number;
                    let before = self.open.take();
                    if before.is_some() {
                        return Ok(whole(before));
                    }
                }
                Some(Item::LeftOut { key, why }) => {
                    let key = key.unwrap_or_default();
                    self.unsupported
                        .push(key_error(database, &key, &why.to_string()));
                }
                Some(Item::Function(code)) => self.functions.push(code),
                Some(Item::Eof(_)) => self.ended = true,
                Some(_) => {}
                None => return Ok(whole(self.open.take())),
            }
        }
    }

    fn item(&mut self) -> Result<Option<Item>, String> {
        loop {
            if let Some(item) = self.reader.next().map_err(|error| error.to_string())? {
                return Ok(Some(item));
            }
            let mut chunk = vec![0; 1 << 18];
            let read = self.file.read(&mut chunk);
            match read.map_err(|error| error.to_string())? {
                0 => {
                    self.reader.finish().map_err(|error| error.to_string())?;
                    return Ok(None);
                }
                read => self.reader.feed(chunk.get(..read).unwrap_or_default()),
            }
        }
    }
}
