//! The output formats of a snapshot: RDB or commands. Large values are written in parts.

use shoal_rdb::{Attributes, Writer};

use super::CommandWriter;
use super::commands::OpenCollection;
use crate::entry::Entry;
use crate::rdb::{self, LargeValue, PartCursor, PartWriter};

/// The writer of a snapshot, which determines its format.
#[derive(Debug)]
pub enum SnapshotWriter {
    /// The RDB format. The caller writes the AUX fields and function libraries before the snapshot
    /// begins.
    ///
    /// Do not take output from the writer until the snapshot has begun, because the RDB version in
    /// the file header may still change. If any hash has field TTLs, beginning the snapshot raises
    /// version 10 or 11 to 12.
    Rdb(Writer),
    /// RESP commands, as in an AOF. The caller writes the `#TS` timestamp annotation and the
    /// function libraries before the snapshot begins.
    Commands(CommandWriter),
}

impl SnapshotWriter {
    /// Selects an RDB version that can encode hash field TTLs.
    pub(super) fn allow_field_ttls(&mut self) {
        if let Self::Rdb(writer) = self {
            // Ignore the error, which means that the caller has already taken the file header with
            // the old RDB version. The file is still usable: Shoal and Redis 8 read field TTLs
            // regardless of the version in the header. See `Writer::check_version`.
            let _ = writer.allow_field_ttls();
        }
    }

    pub(super) fn select_db(&mut self, db: usize) {
        match self {
            Self::Rdb(writer) => writer.select_db(db as u32),
            Self::Commands(writer) => writer.select_db(db),
        }
    }

    /// Writes the key counts of the selected database. Applies to RDB only.
    pub(super) fn resize_db(&mut self, keys: u64, expiring: u64) {
        if let Self::Rdb(writer) = self {
            writer.resize_db(keys, expiring);
        }
    }

    /// Writes a key and its value. The command format omits the LRU or LFU data.
    pub(super) fn entry(&mut self, entry: &Entry, attributes: &Attributes) {
        match self {
            Self::Rdb(writer) => rdb::write_entry(entry, attributes, writer),
            Self::Commands(writer) => writer.entry(entry),
        }
    }

    pub(crate) fn buffered(&self) -> usize {
        match self {
            Self::Rdb(writer) => writer.buffered(),
            Self::Commands(writer) => writer.buffered(),
        }
    }

    pub(crate) fn take(&mut self) -> Vec<u8> {
        match self {
            Self::Rdb(writer) => writer.take(),
            Self::Commands(writer) => writer.take(),
        }
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        match self {
            Self::Rdb(writer) => writer.finish(),
            Self::Commands(mut writer) => writer.take(),
        }
    }

    /// Creates an empty side buffer: a temporary writer of the same format.
    ///
    /// While a large value is partly written, other keys must not be written into the middle of it.
    /// They go to the side buffer, which is [appended](Self::append) when the value is complete.
    pub(super) fn aside(&self) -> Self {
        match self {
            Self::Rdb(writer) => Self::Rdb(writer.side_buffer()),
            Self::Commands(_) => Self::Commands(CommandWriter::new()),
        }
    }

    /// Appends the keys that were held back in the side buffer `aside` while a large value was
    /// being written. See [`Self::aside`].
    pub(super) fn append(&mut self, aside: Self) {
        match (self, aside) {
            (Self::Rdb(writer), Self::Rdb(aside)) => writer.append(aside),
            (Self::Commands(writer), Self::Commands(aside)) => writer.append(aside),
            _ => debug_assert!(false, "cannot append output of a different snapshot format"),
        }
    }
}

/// The state of a partly written large value.
#[derive(Debug)]
pub(super) struct OpenValue {
    next: PartCursor,
    collection: OpenCollection,
}

impl OpenValue {
    /// Writes the header of a large value.
    pub(super) fn begin(
        entry: &Entry,
        whole: LargeValue<'_>,
        attributes: &Attributes,
        writer: &mut SnapshotWriter,
    ) -> Self {
        if let SnapshotWriter::Rdb(writer) = writer {
            PartWriter::begin(whole, writer.entry(attributes, entry.key()));
        }
        Self {
            next: whole.first(),
            collection: OpenCollection::new(whole),
        }
    }

    /// Writes the next few parts. Returns `false` once the value is complete.
    pub(super) fn write_next(
        &mut self,
        entry: &Entry,
        whole: LargeValue<'_>,
        writer: &mut SnapshotWriter,
    ) -> bool {
        let next = match writer {
            SnapshotWriter::Rdb(writer) => {
                let mut out = PartWriter::resume(whole, writer);
                let next = whole.next_parts(self.next, &mut |part| out.part(part));
                if next.is_none() {
                    out.end(whole);
                }
                next
            }
            SnapshotWriter::Commands(writer) => {
                let collection = &mut self.collection;
                let next = whole.next_parts(self.next, &mut |part| {
                    writer.part(entry, whole, collection, part)
                });
                if next.is_none() {
                    writer.end(entry, whole);
                }
                next
            }
        };
        self.next = next.unwrap_or(self.next);
        next.is_some()
    }
}
