//! Migration of a large value in chunks: a `RESTORE` payload, followed by commands that append to
//! it.
//!
//! Serializing or deserializing hundreds of megabytes at once would stall all clients. The value
//! must not be modified until the last chunk has been produced.

use shoal_rdb::dump as payload;
use shoal_resp::write_command;
use shoal_slots::UnixMillis;

use crate::encodings::commands::{Batch, Commands};
use crate::encodings::parts::{LargeValue, PartCursor, large_value};
use crate::entry::Entry;
use crate::keyspace::Keyspace;
use crate::keyspace::migrate::DumpedValue;
use crate::rdb::PORTABLE_VERSION;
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

#[doc(hidden)]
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
        let (payload, next) = if entry.kind() == Kind::String {
            first_text(entry)
        } else {
            let (payload, next) = large_value(entry)?.first_chunk()?;
            (payload, next.map(Next::Part))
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
            .is_some_and(can_dump_in_chunks)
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
            Next::Part(at) => {
                let whole = large_value(entry);
                let Some((whole, name)) = whole.zip(whole.and_then(LargeValue::chunk_command))
                else {
                    return NextChunk::Gone;
                };
                let (bytes, batch) = (&mut out, &mut Batch::default());
                let (mut out, mut next) = (Commands { bytes, key, batch }, Some(at));
                while let Some(at) = next.filter(|_| out.size() < CHUNK_SIZE) {
                    next = whole.write_step(at, &mut out);
                }
                out.variadic(name);
                next.map(Next::Part)
            }
        };
        if out.is_empty() {
            return NextChunk::End;
        }
        NextChunk::Command(out)
    }
}

/// Returns `true` if the value should be migrated in chunks, which requires it to be large. A hash
/// with field TTLs is never split: each chunk is one command, and no command can add fields with
/// different TTLs.
fn can_dump_in_chunks(entry: &Entry) -> bool {
    entry.memory() >= SPLIT_MIN && entry.kind().is_chunked() && !entry.has_field_ttls()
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
