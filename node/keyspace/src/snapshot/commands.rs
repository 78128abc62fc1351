//! Serializes a dataset as commands, which is the format of an AOF base file without RDB.
//!
//! The commands are the same as in Redis: a `SELECT` per database, a `SET` per string, up to 64
//! elements per command for a collection, and a `PEXPIREAT` after each key with a TTL.

use shoal_rdb::StringParts;

use crate::encodings::commands::{Batch, Commands, write_head};
use crate::entry::Entry;

/// Serializes commands into a buffer, which can be drained at any time.
#[derive(Clone, Debug, Default)]
pub struct CommandWriter {
    out: Vec<u8>,
}

impl CommandWriter {
    /// Creates an empty writer.
    #[must_use]
    pub const fn new() -> Self {
        Self { out: Vec::new() }
    }

    /// Writes a timestamp annotation (`aof-timestamp-enabled`), in seconds since the Unix epoch.
    pub fn timestamp(&mut self, seconds: i64) {
        self.out
            .extend_from_slice(format!("#TS:{seconds}\r\n").as_bytes());
    }

    /// Writes complete annotation lines.
    pub fn annotations(&mut self, lines: &[u8]) {
        self.out.extend_from_slice(lines);
    }

    /// Writes an arbitrary command, such as `FUNCTION LOAD`.
    pub fn command(&mut self, args: &[&[u8]]) {
        shoal_resp::write_command(&mut self.out, args);
    }

    /// Returns the number of buffered bytes.
    #[must_use]
    pub const fn buffered(&self) -> usize {
        self.out.len()
    }

    /// Returns the buffered bytes and clears the buffer.
    #[must_use]
    pub fn take(&mut self) -> Vec<u8> {
        core::mem::take(&mut self.out)
    }

    pub(super) fn append(&mut self, mut aside: Self) {
        self.out.append(&mut aside.out);
    }

    pub(super) fn select_db(&mut self, db: usize) {
        self.command(&[b"SELECT", itoa::Buffer::new().format(db).as_bytes()]);
    }

    /// Writes the commands that recreate a key and its expiry time.
    pub(super) fn entry(&mut self, entry: &Entry) {
        let mut batch = Batch::default();
        let mut out = self.commands(entry, &mut batch);
        entry.write_commands(&mut out);
        out.expiry(entry);
    }

    /// Returns a writer for the key of `entry`, which continues the command in `batch`.
    pub(super) fn commands<'w>(
        &'w mut self,
        entry: &'w Entry,
        batch: &'w mut Batch,
    ) -> Commands<'w> {
        Commands {
            bytes: &mut self.out,
            key: entry.key(),
            batch,
        }
    }

    /// Writes a `SET` command up to the start of its value, which is `len` bytes long.
    pub(super) fn begin_string(&mut self, key: &[u8], len: usize) {
        write_head(&mut self.out, &[b"SET", key], 1);
        self.out.extend_from_slice(format!("${len}\r\n").as_bytes());
    }

    /// Writes the part of `text` that starts at offset `done`, and advances `done`. After the last
    /// part, writes the key's expiry time and returns `false`.
    pub(super) fn string_part(&mut self, entry: &Entry, text: &[u8], done: &mut usize) -> bool {
        let rest = text.get(*done..).unwrap_or_default();
        let part = rest.get(..StringParts::LEN).unwrap_or(rest);
        self.out.extend_from_slice(part);
        *done += part.len();
        if *done == text.len() {
            self.out.extend_from_slice(b"\r\n");
            self.commands(entry, &mut Batch::default()).expiry(entry);
        }
        *done < text.len()
    }
}
