//! An RDB file, or the RDB files of a backup, as the source of an import.

use std::fmt;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use shoal_archive::import::{
    Batch, Files, KeyError, PAYLOAD_MAX, Position, TOO_LONG, VERSION, write_payload,
};
use shoal_archive::piece::{FileKey, Piece};
use shoal_archive::writer::{Demand, Entry};
use shoal_rdb::Value;
use shoal_slots::SlotSet;

use super::rdb_items::{AUXILIARY_MAX, Content, Items};
use super::source::now_ms;
use crate::backup::checked::CheckedFile;

/// The maximum number of keys in a batch.
const KEYS: usize = 1000;
/// The total size of values, in bytes, at which a batch is complete.
const BYTES: usize = 2 << 20;

pub(super) struct Snapshot {
    /// Each file, and the slots whose keys are read from it. A shard's file can also hold the copies
    /// of an unfinished slot import.
    files: Vec<(Input, SlotSet)>,
    /// The index of the file that `items` reads.
    current: usize,
    /// The keys of unsupported types that have not been reported yet.
    unsupported: Vec<KeyError>,
    /// Pairs of a database number and its key count.
    databases: Vec<(u32, u64)>,
    /// The memory of the unexpired keys, by their databases in the files.
    demand: Demand,
    functions: Vec<Bytes>,
    /// A message for each module type whose auxiliary data is not copied.
    pub(super) warnings: Vec<String>,
    /// The stamps of the files, which detect a replaced file when an import resumes.
    stamp: String,
    items: Items,
    /// The number of keys read from the file so far, including those that a resumed import skips
    /// because an earlier run copied them.
    read: u64,
    skip: u64,
    only_db0: bool,
}

/// Reads the files of a backup as a restore does, and returns the number of keys.
pub(crate) fn count_keys(files: Vec<(CheckedFile, SlotSet)>) -> Result<u64, String> {
    Ok(Snapshot::of_shards(files)?.key_count())
}

impl Snapshot {
    pub(super) fn key_count(&self) -> u64 {
        self.databases.iter().map(|(_, keys)| keys).sum()
    }

    pub(super) fn of_file(path: &Path) -> Result<Self, String> {
        Self::open(vec![(Input::Path(path.to_owned()), SlotSet::full())])
    }

    pub(super) fn of_shards(files: Vec<(CheckedFile, SlotSet)>) -> Result<Self, String> {
        let input = |(file, slots)| (Input::Shard(file), slots);
        Self::open(files.into_iter().map(input).collect())
    }

    /// Opens the files and validates all of them, so that nothing is copied from a corrupt file.
    fn open(files: Vec<(Input, SlotSet)>) -> Result<Self, String> {
        let (first, _) = files.first().ok_or("There is no file to read")?;
        let items = first.items()?;
        let stamps = files.iter().map(|(file, _)| file.stamp());
        let mut snapshot = Self {
            stamp: stamps.collect::<Result<Vec<_>, _>>()?.join(" "),
            files,
            current: 0,
            unsupported: Vec::new(),
            databases: Vec::new(),
            demand: Demand::default(),
            functions: Vec::new(),
            warnings: Vec::new(),
            items,
            read: 0,
            skip: 0,
            only_db0: false,
        };
        let now = now_ms();
        while let Some((key, content)) = snapshot.next_key()? {
            let (database, demand) = (key.db, &mut snapshot.demand);
            match &content {
                _ if key.expire_at.is_some_and(|it| it <= now) => {}
                Content::Whole(Value::String(text)) => demand.add(database, &key.name, text.len()),
                Content::Whole(_) => demand.add(database, &key.name, 0),
                Content::Piece(piece) => demand.add_payload(database, &key.name, piece),
            }
            if !ends_key(&content) {
                continue;
            }
            match snapshot.databases.last_mut() {
                Some((last, keys)) if *last == database => *keys += 1,
                _ => snapshot.databases.push((database, 1)),
            }
        }
        snapshot.rewind().map(|()| snapshot)
    }

    /// Returns the next key or piece in any of the files.
    fn next_key(&mut self) -> Result<Option<(FileKey, Content)>, String> {
        loop {
            let next = self.items.next();
            if self.items.has_other_items() {
                self.take_other_items();
            }
            let (file, slots) = &self.files[self.current];
            let next = next.map_err(|why| format!("{file}: {why}"))?;
            // A replica can have a key of a closed database before it knows the key's slot.
            let layout = &self.items.layout;
            let is_own = |db, key: &[u8]| {
                layout.closed.contains(db) || slots.contains(layout.unsharded.slot_of_key(db, key))
            };
            match (next, self.files.get(self.current + 1)) {
                (Some(next), _) if is_own(next.0.db as usize, &next.0.name) => {
                    return Ok(Some(next));
                }
                (Some(_), _) => {}
                (None, Some((file, _))) => {
                    (self.items, self.current) = (file.items()?, self.current + 1)
                }
                (None, None) => return Ok(None),
            }
        }
    }

    /// Takes the items that the reader has collected on its way to the last key.
    fn take_other_items(&mut self) {
        self.unsupported.append(&mut self.items.unsupported);
        for name in self.items.auxiliary.drain(..) {
            let warning = format!(
                "Data of the module type {name} that belongs to no key, such as the definition \
                     of an index, is not copied"
            );
            if self.warnings.len() < AUXILIARY_MAX && !self.warnings.contains(&warning) {
                self.warnings.push(warning);
            }
        }
        for code in self.items.functions.drain(..) {
            if !self.functions.contains(&code) {
                self.functions.push(code);
            }
        }
    }
}

impl Files for Snapshot {
    fn databases(&self) -> Vec<(u32, u64)> {
        self.databases.clone()
    }

    fn demand(&self) -> &Demand {
        &self.demand
    }

    fn functions(&self) -> Vec<Bytes> {
        self.functions.clone()
    }

    fn rewind(&mut self) -> Result<(), String> {
        self.items = self.files[0].0.items()?;
        (self.current, self.read, self.skip) = (0, 0, 0);
        self.unsupported.clear();
        Ok(())
    }

    fn keep_only_db0(&mut self) {
        self.only_db0 = true;
    }

    fn seek(&mut self, position: &Position) -> bool {
        match position {
            Position::File { stamp, keys } if *stamp == self.stamp => {
                self.skip = *keys;
                true
            }
            _ => false,
        }
    }

    fn next(&mut self) -> Result<Option<Batch>, String> {
        let (mut entries, mut refused, mut bytes) = (Vec::new(), Vec::new(), 0);
        let now = now_ms();
        let before = self.read.max(self.skip);
        while entries.len() < KEYS && bytes < BYTES {
            let Some((
                FileKey {
                    db: database,
                    name: key,
                    expire_at,
                    ..
                },
                content,
            )) = self.next_key()?
            else {
                break;
            };
            let is_skipped = self.read < self.skip || (self.only_db0 && database != 0);
            self.read += u64::from(ends_key(&content));
            let payload = match content {
                _ if is_skipped => continue,
                Content::Whole(value) => write_payload(&value, VERSION, now),
                Content::Piece(piece) => piece,
            };
            bytes += payload.len();
            if payload.len() > PAYLOAD_MAX && Piece::parse(&payload).is_none() {
                refused.push(KeyError::new(database, &key, TOO_LONG));
                continue;
            }
            entries.push(Entry {
                database,
                key,
                payload: payload.into(),
                expires: expire_at,
            });
        }
        refused.append(&mut self.unsupported);
        let read = self.read.saturating_sub(before);
        let position = Position::File {
            stamp: self.stamp.clone(),
            keys: self.read,
        };
        let is_empty = read == 0 && bytes == 0 && refused.is_empty();
        Ok((!is_empty).then(|| Batch::new(entries, refused, read, position)))
    }
}

fn ends_key(content: &Content) -> bool {
    !matches!(content, Content::Piece(piece) if !Piece::ends_key(piece))
}

enum Input {
    Path(PathBuf),
    Shard(CheckedFile),
}

impl Input {
    fn items(&self) -> Result<Items, String> {
        let items = match self {
            Self::Path(path) => File::open(path).map(|file| Items::new(Box::new(file))),
            Self::Shard(file) => file.open().map(Items::new),
        };
        items.map_err(|error| format!("{self}: {error}"))
    }

    /// Returns the file's checksum, or else its size and modification time.
    fn stamp(&self) -> Result<String, String> {
        let path = match self {
            Self::Path(path) => path,
            Self::Shard(file) => return Ok(file.sha256.clone()),
        };
        let metadata = std::fs::metadata(path).map_err(|it| format!("{}: {it}", path.display()))?;
        let changed = metadata.modified().ok();
        let changed = changed.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        Ok(format!(
            "{} {}",
            metadata.len(),
            changed.unwrap_or_default().as_nanos()
        ))
    }
}

impl fmt::Display for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Path(path) => path.display().fmt(f),
            Self::Shard(file) => file.store.join(&file.name).fmt(f),
        }
    }
}
