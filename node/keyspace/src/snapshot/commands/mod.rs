//! Serializes a dataset as commands, which is the format of an AOF base file without RDB.
//!
//! The commands are the same as in Redis: a `SELECT` per database, a `SET` per string, up to 64
//! elements per command for a collection, and a `PEXPIREAT` after each key with a TTL.

mod batcher;
mod parts;

use shoal_resp::{ReplyWriter, Version};

use crate::encodings::collection::Collection as _;
use crate::encodings::hash::{Field, Hash};
use crate::encodings::list::{Direction, List};
use crate::encodings::set::Set;
use crate::encodings::stream::{Stream, commands as stream};
use crate::encodings::zset::Zset;
use crate::entry::Entry;
use crate::value::Kind;

use batcher::{BatchState, Batcher};
pub(super) use parts::OpenCollection;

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
        match entry.kind() {
            Kind::String => self.string(entry),
            Kind::Hash => self.hash(entry),
            Kind::List => self.list(entry),
            Kind::Set => self.set(entry),
            Kind::Zset => self.zset(entry),
            Kind::Stream => self.stream(entry),
        }
        self.expiry(entry);
    }

    fn expiry(&mut self, entry: &Entry) {
        if let Some(at) = entry.expiry() {
            let mut digits = itoa::Buffer::new();
            self.command(&[b"PEXPIREAT", entry.key(), digits.format(at).as_bytes()]);
        }
    }

    fn string(&mut self, entry: &Entry) {
        let mut digits = itoa::Buffer::new();
        let text = entry.string(&mut digits).unwrap_or_default();
        self.command(&[b"SET", entry.key(), text]);
    }

    fn hash(&mut self, entry: &Entry) {
        let Some(hash) = Hash::view(entry) else {
            return;
        };
        if hash.has_ttls() {
            hash.for_each_field(|name, field| {
                self.field(entry.key(), name.text(&mut itoa::Buffer::new()), field);
            });
            return;
        }
        let mut batcher = self.batcher(b"HMSET", entry.key(), hash.len(), 2);
        hash.for_each_field(|name, field| {
            batcher.element(name);
            batcher.element(field.value);
        });
    }

    /// Writes one field of a hash that has field TTLs.
    fn field(&mut self, key: &[u8], name: &[u8], field: Field<'_>) {
        let mut digits = itoa::Buffer::new();
        let value = field.value.text(&mut digits);
        // Write `HMSET` and `HPEXPIREAT` instead of one `HSETEX`, which Redis 7.4 could not replay.
        self.command(&[b"HMSET", key, name, value]);
        if let Some(time) = field.expire_at {
            let mut digits = itoa::Buffer::new();
            let time = digits.format(time).as_bytes();
            self.command(&[b"HPEXPIREAT", key, time, b"FIELDS", b"1", name]);
        }
    }

    fn list(&mut self, entry: &Entry) {
        let Some(list) = List::view(entry) else {
            return;
        };
        let mut batcher = self.batcher(b"RPUSH", entry.key(), list.len(), 1);
        list.for_each_in_range(0, list.len(), Direction::Forward, |element| {
            batcher.element(element);
        });
    }

    fn set(&mut self, entry: &Entry) {
        let Some(set) = Set::view(entry) else {
            return;
        };
        let mut batcher = self.batcher(b"SADD", entry.key(), set.len(), 1);
        set.iter().for_each(|member| batcher.element(member));
    }

    fn zset(&mut self, entry: &Entry) {
        let Some(zset) = Zset::view(entry) else {
            return;
        };
        let mut batcher = self.batcher(b"ZADD", entry.key(), zset.len(), 2);
        for (member, score) in zset.iter() {
            batcher.score(score);
            batcher.element(member);
        }
    }

    fn stream(&mut self, entry: &Entry) {
        if let Some(stream) = Stream::view(entry) {
            stream::write(stream, entry.key(), &mut self.out);
        }
    }

    /// Returns a writer for commands that add `items` elements of `args_per_item` arguments each.
    fn batcher<'w>(
        &'w mut self,
        name: &'w [u8],
        key: &'w [u8],
        items: usize,
        args_per_item: usize,
    ) -> Batcher<'w> {
        Batcher::new(
            self.args(),
            name,
            key,
            BatchState::new(items, args_per_item),
        )
    }

    /// Returns a RESP writer for encoding a command one argument at a time.
    fn args(&mut self) -> ReplyWriter<'_> {
        ReplyWriter::new(&mut self.out, Version::Resp2)
    }
}
