//! Migration of a large value in chunks: a `RESTORE` payload, followed by commands that append to
//! it.
//!
//! Serializing or deserializing hundreds of megabytes at once would stall all clients. The value
//! must not be modified until the last chunk has been produced.

use shoal_rdb::dump as payload;
use shoal_resp::write_command;
use shoal_slots::UnixMillis;

use crate::encodings::commands::Arguments;
use crate::encodings::list::{Direction, ListRef};
use crate::entry::Entry;
use crate::keyspace::{Access, Keyspace, is_expired};
use crate::migrate::DumpedValue;
use crate::rdb::{LargeValue, PORTABLE_VERSION, Part, PartCursor, PartWriter};
use crate::value::Kind;

/// Minimum memory usage in bytes of a value that is migrated in chunks. Smaller values are sent
/// whole, because serializing them takes at most about 1 ms.
const SPLIT_MIN: usize = 512 * 1024;
/// Approximate size of a chunk in bytes.
const CHUNK_SIZE: usize = 16 * 1024;

/// A cursor over the remaining chunks of a large value.
#[derive(Clone, Copy, Debug)]
pub struct ChunkCursor {
    next: Option<Next>,
}

#[derive(Clone, Copy, Debug)]
enum Next {
    /// A byte offset in a string.
    Text(usize),
    Part(PartCursor),
}

/// The result of [`Keyspace::dump_next_chunk`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum NextChunk {
    /// A RESP-encoded command that appends the next chunk.
    Command(Vec<u8>),
    /// There are no more chunks.
    End,
    /// The key no longer exists.
    Gone,
}

impl Keyspace {
    /// Starts serializing a large value in chunks. Returns the first chunk as a `RESTORE` payload,
    /// and a cursor for [`Self::dump_next_chunk`].
    ///
    /// Returns `None` if the key is missing or should be [serialized](Self::dump_key) as a whole.
    /// Small values, streams and hashes with field TTLs are never split.
    #[must_use]
    pub fn dump_first_chunk(
        &self,
        db: usize,
        key: &[u8],
        now: UnixMillis,
    ) -> Option<(DumpedValue, ChunkCursor)> {
        let entry = self.unexpired_entry(db, key, now)?;
        if !can_dump_in_chunks(entry) {
            return None;
        }
        let (payload, next) = match entry.kind() {
            Kind::String => first_text(entry),
            _ => first_parts(LargeValue::large(entry)?)?,
        };
        let first_chunk = DumpedValue {
            payload,
            expire_at: entry.expiry(),
        };
        Some((first_chunk, ChunkCursor { next }))
    }

    /// Returns `true` if [`Self::dump_first_chunk`] would split the value of `key`.
    #[must_use]
    pub fn can_dump_in_chunks(&self, db: usize, key: &[u8], now: UnixMillis) -> bool {
        self.unexpired_entry(db, key, now)
            .is_some_and(|entry| can_dump_in_chunks(entry) && entry.kind() != Kind::Stream)
    }

    /// Returns the next chunk of a value and advances the cursor.
    pub fn dump_next_chunk(
        &self,
        db: usize,
        key: &[u8],
        cursor: &mut ChunkCursor,
        now: UnixMillis,
    ) -> NextChunk {
        let Some(next) = cursor.next else {
            return NextChunk::End;
        };
        let Some(entry) = self.unexpired_entry(db, key, now) else {
            return NextChunk::Gone;
        };
        let mut out = Vec::with_capacity(CHUNK_SIZE + CHUNK_SIZE / 4);
        cursor.next = match next {
            Next::Text(from) => {
                let mut digits = itoa::Buffer::new();
                let (chunk, next) =
                    string_chunk(entry.string(&mut digits).unwrap_or_default(), from);
                write_command(&mut out, &[b"APPEND", key, chunk]);
                next
            }
            Next::Part(at) => match LargeValue::large(entry) {
                Some(whole) => add_parts(whole, at, key, &mut out),
                None => return NextChunk::Gone,
            },
        };
        if out.is_empty() {
            return NextChunk::End;
        }
        NextChunk::Command(out)
    }

    fn unexpired_entry(&self, db: usize, key: &[u8], now: UnixMillis) -> Option<&Entry> {
        let entry = self.entry(self.locate(Access::plain(db, now), key))?;
        (!is_expired(entry, now)).then_some(entry)
    }
}

/// Returns `true` if the value should be migrated in chunks, which requires it to be large. A hash
/// with field TTLs is never split: each chunk is one command, and no command can add fields with
/// different TTLs.
fn can_dump_in_chunks(entry: &Entry) -> bool {
    entry.memory() >= SPLIT_MIN && !entry.has_field_ttls()
}

/// Returns the chunk of `text` that starts at byte `from`, and a cursor for the next chunk. The
/// cursor is `None` after the last chunk.
fn string_chunk(text: &[u8], from: usize) -> (&[u8], Option<Next>) {
    let end = from.saturating_add(CHUNK_SIZE).min(text.len());
    let chunk = text.get(from..end).unwrap_or_default();
    (chunk, (end < text.len()).then_some(Next::Text(end)))
}

fn first_text(entry: &Entry) -> (Vec<u8>, Option<Next>) {
    let mut digits = itoa::Buffer::new();
    let (chunk, next) = string_chunk(entry.string(&mut digits).unwrap_or_default(), 0);
    (payload::string(chunk, PORTABLE_VERSION, false), next)
}

/// Serializes the first chunk of a large collection as a `DUMP` payload. Also returns a cursor for
/// the next chunk, if elements remain. Returns `None` for a stream, which is never split.
fn first_parts(whole: LargeValue<'_>) -> Option<(Vec<u8>, Option<Next>)> {
    let mut parts = Vec::new();
    let mut next = Some(whole.first());
    while let Some(at) = next.filter(|_| parts.is_empty()) {
        next = whole.next_parts(at, &mut |part| parts.push(part));
    }
    if matches!(whole, LargeValue::Stream(_)) || parts.is_empty() {
        return None;
    }
    let payload = payload::write(PORTABLE_VERSION, false, |out| {
        let mut writer = PartWriter::Elements(match whole {
            LargeValue::Hash(_) => out.hash(parts.len()),
            LargeValue::Zset(_) => out.zset(parts.len()),
            LargeValue::List(_) => out.list(parts.len()),
            LargeValue::Set(_) | LargeValue::Stream(_) => out.set(parts.len()),
        });
        parts.iter().for_each(|part| writer.part(*part));
    });
    Some((payload, next.map(Next::Part)))
}

/// Writes the next chunk of a large collection to `out`, as a command such as `HSET` or `RPUSH`.
/// Returns a cursor for the following chunk, or `None` after the last one.
fn add_parts(
    whole: LargeValue<'_>,
    from: PartCursor,
    key: &[u8],
    out: &mut Vec<u8>,
) -> Option<Next> {
    let mut arguments = Arguments::default();
    let mut next = Some(from);
    while let Some(at) = next.filter(|_| arguments.size() < CHUNK_SIZE) {
        next = whole.next_parts(at, &mut |part| add_part(&mut arguments, part));
    }
    let name: &[u8] = match whole {
        LargeValue::Hash(_) => b"HSET",
        LargeValue::Zset(_) => b"ZADD",
        LargeValue::List(_) => b"RPUSH",
        LargeValue::Set(_) | LargeValue::Stream(_) => b"SADD",
    };
    arguments.drain_into(out, &[name, key]);
    next.map(Next::Part)
}

fn add_part(arguments: &mut Arguments, part: Part<'_>) {
    match part {
        Part::Field(name, field) => {
            arguments.bulk(name);
            arguments.element(field.value);
        }
        Part::Member(member) => arguments.bulk(member),
        Part::Scored(member, score) => {
            arguments.score(score);
            arguments.bulk(member);
        }
        Part::ListNode(node) => {
            let list = ListRef::Listpack(node);
            list.for_each_in_range(0, node.len(), Direction::Forward, |item| {
                arguments.element(item)
            });
        }
        Part::StreamNode(..) => {}
    }
}
