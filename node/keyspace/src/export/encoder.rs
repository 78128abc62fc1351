//! The encoding of keys as commands, and the state of the output stream.

use shoal_resp::{Args, write_args, write_command};

use crate::encodings::commands::Arguments;
use crate::encodings::transfer::Transfer;
use crate::entry::Entry;
use crate::hashing::KeyHasher;
use crate::rdb;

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
    buffers: Buffers,
}

/// Reusable buffers, which are empty between calls.
#[derive(Debug, Default)]
struct Buffers {
    arguments: Arguments,
    trailer: Vec<u8>,
    strings: Arguments,
}

/// A writer of commands for one database.
pub(crate) struct Output<'a> {
    pub(crate) bytes: &'a mut Vec<u8>,
    /// The arguments of the next [variadic command](Self::variadic).
    pub(crate) arguments: &'a mut Arguments,
    /// Complete commands that must follow the next variadic command.
    pub(crate) trailer: &'a mut Vec<u8>,
    /// The keys and values of the next `MSET`.
    strings: &'a mut Arguments,
    encoding: ExportEncoding,
}

impl Encoder {
    /// Selects database `db` on the target if necessary, and returns a writer for it.
    pub(crate) fn output<'a>(&'a mut self, db: usize, bytes: &'a mut Vec<u8>) -> Output<'a> {
        if self.db != db {
            self.db = db;
            write_command(
                bytes,
                &[b"SELECT", itoa::Buffer::new().format(db).as_bytes()],
            );
        }
        Output {
            bytes,
            arguments: &mut self.buffers.arguments,
            trailer: &mut self.buffers.trailer,
            strings: &mut self.buffers.strings,
            encoding: self.encoding,
        }
    }

    /// Returns the size of a piece in bytes, for a call that may write `budget` bytes.
    pub(crate) fn piece_size(&self, budget: usize) -> usize {
        let max = match self.encoding {
            ExportEncoding::Commands => 16 * 1024,
            ExportEncoding::Compact => 64 * 1024,
        };
        budget.clamp(PIECE_MIN, max)
    }
}

impl Output<'_> {
    /// Returns the number of bytes in the output, including those that are still buffered.
    pub(crate) fn size(&self) -> usize {
        self.bytes.len() + self.arguments.size() + self.trailer.len() + self.strings.size()
    }

    pub(crate) fn command(&mut self, args: &[&[u8]]) {
        write_command(self.bytes, args);
    }

    pub(crate) fn forward(&mut self, args: Args<'_>) {
        write_args(self.bytes, args);
    }

    /// Writes `name key` with the buffered arguments, if there are any, and then the trailer.
    pub(crate) fn variadic(&mut self, name: &[u8], key: &[u8]) {
        self.arguments.drain_into(self.bytes, &[name, key]);
        self.bytes.append(self.trailer);
    }

    /// Writes the expiry time of a key, if it has one.
    pub(crate) fn expiry(&mut self, entry: &Entry) {
        if let Some(at) = entry.expiry() {
            let mut digits = itoa::Buffer::new();
            self.command(&[b"PEXPIREAT", entry.key(), digits.format(at).as_bytes()]);
        }
    }

    /// Writes a small key, which must not exist on the target.
    ///
    /// A string may stay buffered. Call [`Self::end_batch`] after the last key of a slot, because
    /// the keys of one `MSET` must share their slot.
    #[inline]
    pub(crate) fn small_key(&mut self, entry: &Entry, hasher: &KeyHasher) {
        // `PXAT` and `RESTORE` accept only positive times.
        let is_compact = self.encoding == ExportEncoding::Compact
            && !entry.has_field_ttls()
            && entry.expiry().is_none_or(|at| at > 0);
        if is_compact {
            self.compact_key(entry);
        } else {
            Transfer::send_whole(entry, hasher, self);
        }
    }

    /// Writes the buffered strings.
    pub(crate) fn end_batch(&mut self) {
        self.strings.drain_into(self.bytes, &[b"MSET"]);
    }

    #[inline]
    fn compact_key(&mut self, entry: &Entry) {
        let (mut digits, mut time) = (itoa::Buffer::new(), itoa::Buffer::new());
        let key = entry.key();
        match (entry.string(&mut digits), entry.expiry()) {
            (Some(text), None) => {
                self.strings.bulk(key);
                self.strings.bulk(text);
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
