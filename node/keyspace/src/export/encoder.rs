//! The encoding of keys as commands, and the state of the output stream.

use shoal_rdb::listpack::Element;
use shoal_resp::write_command;

use crate::encodings::commands::{Arguments, Batch, Commands};
use crate::encodings::transfer::Source;
use crate::entry::Entry;
use crate::hashing::KeyHasher;
use crate::rdb;
use crate::value::Transfer;

/// Minimum size of a piece in bytes, which applies if the caller's budget is smaller.
const PIECE_MIN: usize = 1024;

/// The commands with which a [`SlotExporter`](super::SlotExporter) rebuilds keys.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub enum ExportEncoding {
    /// Plain commands, as in an AOF without an RDB preamble. Large values are sent in pieces of
    /// about 16 KiB.
    #[default]
    Commands,
    /// Fewer commands: `MSET` for strings without a TTL, `SET` with `PXAT` for other strings, and
    /// `RESTORE` for small collections without field TTLs. Large values are sent in pieces of about
    /// 64 KiB. Redis 7.0 and Valkey can apply the commands too.
    Compact,
}

/// The state of the output stream that persists between calls.
#[derive(Debug, Default)]
pub(super) struct Encoder {
    pub(super) encoding: ExportEncoding,
    /// The database that is selected on the target.
    db: usize,
    // Reusable buffers, which are empty between calls.
    batch: Batch,
    strings: Arguments,
}

/// A writer of commands for one database.
pub(super) struct Output<'a> {
    pub(super) bytes: &'a mut Vec<u8>,
    batch: &'a mut Batch,
    /// The keys and values of the next `MSET`.
    strings: &'a mut Arguments,
    encoding: ExportEncoding,
}

impl Encoder {
    /// Selects database `db` on the target if necessary, and returns a writer for it.
    pub(super) fn output<'a>(&'a mut self, db: usize, bytes: &'a mut Vec<u8>) -> Output<'a> {
        if self.db != db {
            self.db = db;
            write_command(
                bytes,
                &[b"SELECT", itoa::Buffer::new().format(db).as_bytes()],
            );
        }
        Output {
            bytes,
            batch: &mut self.batch,
            strings: &mut self.strings,
            encoding: self.encoding,
        }
    }

    /// Returns the size of a piece in bytes, for a call that may write `budget` bytes.
    pub(super) fn piece_size(&self, budget: usize) -> usize {
        let max = match self.encoding {
            ExportEncoding::Commands => 16 * 1024,
            ExportEncoding::Compact => 64 * 1024,
        };
        budget.clamp(PIECE_MIN, max)
    }
}

impl Output<'_> {
    /// Returns the number of bytes in the output, including those that are still buffered.
    pub(super) fn size(&self) -> usize {
        self.bytes.len() + self.strings.size()
    }

    pub(super) fn command(&mut self, args: &[&[u8]]) {
        write_command(self.bytes, args);
    }

    /// Returns a writer for the value of `key`.
    pub(super) fn commands<'w>(&'w mut self, key: &'w [u8]) -> Commands<'w> {
        Commands {
            bytes: self.bytes,
            key,
            batch: self.batch,
        }
    }

    /// Writes a small key, which must not exist on the target.
    ///
    /// A string may stay buffered. Call [`Self::end_batch`] after the last key of a slot, because
    /// the keys of one `MSET` must share their slot.
    #[inline]
    pub(super) fn small_key(&mut self, entry: &Entry, hasher: &KeyHasher) {
        // `PXAT` and `RESTORE` accept only positive times.
        let is_compact = self.encoding == ExportEncoding::Compact
            && !entry.has_field_ttls()
            && entry.expiry().is_none_or(|at| at > 0);
        if is_compact {
            self.compact_key(entry);
        } else {
            let source = Source {
                entry: Some(entry),
                hasher,
            };
            Transfer::new(entry).send_piece(source, usize::MAX, &mut self.commands(entry.key()));
        }
    }

    /// Writes the buffered strings.
    pub(super) fn end_batch(&mut self) {
        self.strings.drain_into(self.bytes, &[b"MSET"]);
    }

    #[inline]
    fn compact_key(&mut self, entry: &Entry) {
        let (mut digits, mut time) = (itoa::Buffer::new(), itoa::Buffer::new());
        let key = entry.key();
        match (entry.string(&mut digits), entry.expiry()) {
            (Some(text), None) => {
                self.strings.push(Element::Str(key));
                self.strings.push(Element::Str(text));
            }
            (Some(text), Some(at)) => {
                self.command(&[b"SET", key, text, b"PXAT", time.format(at).as_bytes()]);
            }
            (None, at) => {
                let time = time.format(at.unwrap_or(0)).as_bytes();
                let payload = rdb::dump_uncompressed(entry);
                self.command(&[b"RESTORE", key, time, &payload, b"ABSTTL", b"REPLACE"]);
            }
        }
    }
}
