//! HyperLogLog commands. A HyperLogLog is stored as a string in Redis' `HYLL` format.

mod add;
mod count;
mod debug;
mod merge;
mod selftest;

pub(crate) use add::pfadd;
pub(crate) use count::pfcount;
pub(crate) use debug::pfdebug;
pub(crate) use merge::pfmerge;
pub(crate) use selftest::pfselftest;

use crate::access::Location;
use crate::ctx::Ctx;
use crate::entry::{Entry, Payload, View};
use crate::error_reply::ErrorReply;
use crate::hyperloglog::{Corrupt, Hll, HllMut};
use crate::value::Value;

impl From<Corrupt> for ErrorReply {
    fn from(Corrupt: Corrupt) -> Self {
        Self::Text("INVALIDOBJ Corrupted HLL object detected")
    }
}

fn hll_of(entry: &Entry) -> Result<Hll<'_>, ErrorReply> {
    let hll = match entry.view() {
        View::Bytes(text) => Hll::new(text),
        View::Boxed(Value::String(text)) => Hll::new(text),
        View::Int(_) => None,
        _ => return Err(ErrorReply::WrongType),
    };
    hll.ok_or(ErrorReply::Text(
        "WRONGTYPE Key is not a valid HyperLogLog string value.",
    ))
}

/// Modifies the HyperLogLog at `location` with the `change` closure, and updates the key's LRU or
/// LFU data. Creates an empty HyperLogLog first if `key` does not exist.
///
/// The caller must have checked that an existing value is a HyperLogLog.
fn change<R>(
    ctx: &mut Ctx<'_>,
    key: &[u8],
    location: Location,
    change: impl FnOnce(&mut HllMut<'_>) -> Result<R, Corrupt>,
) -> Result<R, Corrupt> {
    let (access, sparse_max) = (ctx.access(), ctx.keyspace.options.hll_sparse_max_bytes);
    let change = |text: &mut Vec<u8>| {
        let mut hll = HllMut::new(text, sparse_max).ok_or(Corrupt)?;
        change(&mut hll)
    };
    if location.exists() {
        ctx.keyspace.record_access(location, access.now);
        let changed = ctx
            .keyspace
            .edit(location, |entry| edit_text(entry, change));
        return changed.unwrap_or(Err(Corrupt));
    }
    let mut text = HllMut::empty_text();
    let result = change(&mut text);
    ctx.insert(location, key, Entry::new(key, Payload::Raw(&text), None));
    result
}

/// Converts the string at `location` to the `raw` encoding without changing its bytes. Redis does
/// this before it reads a HyperLogLog's registers, and `OBJECT ENCODING` must give the same reply.
fn make_raw(ctx: &mut Ctx<'_>, location: Location) {
    ctx.keyspace
        .edit(location, |entry| entry.edit_string(0, 0, b""));
}

/// Applies `change` to the bytes of a string entry.
fn edit_text<R>(entry: &mut Entry, change: impl FnOnce(&mut Vec<u8>) -> R) -> R {
    if let Some(Value::String(text)) = entry.boxed_mut() {
        return text.edit(change);
    }
    let mut text = Vec::new();
    entry.view().append_text(&mut text);
    let result = change(&mut text);
    let expiry = entry.expiry();
    drop(entry.replace(Payload::Raw(&text), expiry));
    result
}
