//! Storage of string values, shared by the commands that create them.

use crate::access::Location;
use crate::ctx::Ctx;
use crate::entry::{Entry, INLINE_RAW_MAX, Payload};
use crate::events::EventClass;
use crate::keyspace::Keyspace;
use crate::numbers::parse_int;
use crate::value::Value;

/// Chooses the encoding of a string: an integer if it parses as one, otherwise bytes.
#[inline]
pub(super) fn payload_of(text: &[u8]) -> Payload<'_> {
    match text.first() {
        // Check the first byte to avoid parsing strings that cannot be integers.
        Some(b'0'..=b'9' | b'-') => parse_int(text).map_or(Payload::Bytes(text), Payload::Int),
        _ => Payload::Bytes(text),
    }
}

/// Stores a string at `location`, replacing a value of any type, and emits keyspace events. With
/// `keep_ttl`, an existing key keeps its TTL.
#[inline]
pub(super) fn store(
    ctx: &mut Ctx<'_>,
    location: Location,
    key: &[u8],
    text: &[u8],
    when: Option<i64>,
    keep_ttl: bool,
) {
    let payload = match ctx.keyspace.payloads.keep(text) {
        None => payload_of(text),
        Some(kept) => Payload::Boxed(Box::new(Value::String(kept))),
    };
    store_payload(ctx, location, key, payload, when, keep_ttl);
    ctx.notify(EventClass::STRING, "set", key);
    if when.is_some() {
        ctx.notify(EventClass::GENERIC, "expire", key);
    }
    ctx.effects.changed(1);
}

/// Stores a string that a command has computed, such as the result of BITOP. Replaces any existing
/// value and clears its TTL. Unlike [`store`], never uses the integer encoding.
pub(crate) fn store_computed(ctx: &mut Ctx<'_>, location: Location, key: &[u8], text: Vec<u8>) {
    let payload = if text.len() > INLINE_RAW_MAX {
        Payload::Boxed(Box::new(Value::String(text.into())))
    } else {
        Payload::Raw(&text)
    };
    store_payload(ctx, location, key, payload, None, false);
    ctx.notify(EventClass::STRING, "set", key);
    ctx.effects.changed(1);
}

#[inline]
fn store_payload(
    ctx: &mut Ctx<'_>,
    location: Location,
    key: &[u8],
    payload: Payload<'_>,
    when: Option<i64>,
    keep_ttl: bool,
) {
    if location.exists() {
        let location = ctx.keyspace.before_overwrite(location);
        overwrite(ctx.keyspace, location, payload, when, keep_ttl);
        ctx.keyspace.record_access(location, ctx.now);
    } else {
        ctx.insert(location, key, Entry::new(key, payload, when));
    }
}

#[inline]
fn overwrite(
    keyspace: &mut Keyspace,
    location: Location,
    payload: Payload<'_>,
    when: Option<i64>,
    keep_ttl: bool,
) {
    let old = keyspace.edit(location, |entry| {
        let when = if keep_ttl { entry.expiry() } else { when };
        entry.replace(payload, when)
    });
    if let Some(value) = old.flatten() {
        keyspace.lazy_free_queue_mut().lazy_free_value(*value);
    }
}

/// Returns a string entry of `len` zero bytes.
pub(crate) fn zero_filled(key: &[u8], len: usize) -> Entry {
    // `vec![0; len]` requests zeroed memory from the allocator, which for a large string avoids
    // writing to every page.
    let zeros = vec![0; len];
    let payload = if len > INLINE_RAW_MAX {
        Payload::Boxed(Box::new(Value::String(zeros.into())))
    } else {
        Payload::Raw(&zeros)
    };
    Entry::new(key, payload, None)
}
