//! INCR, DECR and their variants.

use crate::commands::{Outcome, text_of};
use crate::ctx::Ctx;
use crate::entry::{Entry, Payload, View};
use crate::error_reply::ErrorReply;
use crate::events::EventClass;
use crate::long_double::LongDouble;
use crate::numbers::parse_int;

/// Implements `INCR key`.
pub(crate) fn incr(ctx: &mut Ctx<'_>) -> Outcome {
    add(ctx, 1)
}

/// Implements `DECR key`.
pub(crate) fn decr(ctx: &mut Ctx<'_>) -> Outcome {
    add(ctx, -1)
}

/// Implements `INCRBY key increment`.
pub(crate) fn incrby(ctx: &mut Ctx<'_>) -> Outcome {
    ctx.int_arg(2).and_then(|by| add(ctx, by))
}

/// Implements `DECRBY key decrement`.
pub(crate) fn decrby(ctx: &mut Ctx<'_>) -> Outcome {
    let by = ctx
        .int_arg(2)
        .and_then(|by| by.checked_neg().ok_or(ErrorReply::DecrementOverflow));
    by.and_then(|by| add(ctx, by))
}

fn add(ctx: &mut Ctx<'_>, by: i64) -> Outcome {
    let (access, key) = (ctx.access(), ctx.arg(1));
    let location = ctx.keyspace.find_for_write(access, key, ctx.effects);
    let old = match ctx.keyspace.entry(location) {
        None => 0,
        Some(entry) => match entry.view() {
            View::Int(value) => value,
            _ => parse_int(text_of(entry, &mut itoa::Buffer::new())?)
                .ok_or(ErrorReply::NotInteger)?,
        },
    };
    let new = old.checked_add(by).ok_or(ErrorReply::Overflow)?;
    if location.exists() {
        ctx.keyspace.edit(location, |entry| {
            if !entry.overwrite_int(new) {
                let expiry = entry.expiry();
                drop(entry.replace(Payload::Int(new), expiry));
            }
        });
        ctx.keyspace.record_access(location, access.now);
    } else {
        ctx.insert(location, key, Entry::new(key, Payload::Int(new), None));
    }
    ctx.notify(EventClass::STRING, "incrby", key);
    ctx.effects.changed(1);
    ctx.reply.integer(new);
    Ok(())
}

/// Implements `INCRBYFLOAT key increment`.
pub(crate) fn incrbyfloat(ctx: &mut Ctx<'_>) -> Outcome {
    let (access, key) = (ctx.access(), ctx.arg(1));
    let location = ctx.keyspace.find_for_write(access, key, ctx.effects);
    let old = match ctx.keyspace.entry(location) {
        None => LongDouble::ZERO,
        Some(entry) => LongDouble::parse(text_of(entry, &mut itoa::Buffer::new())?)
            .ok_or(ErrorReply::NotFloat)?,
    };
    let by = LongDouble::parse(ctx.arg(2)).ok_or(ErrorReply::NotFloat)?;
    let new = old.add(by).ok_or(ErrorReply::FloatOverflow)?.to_text();
    if location.exists() {
        ctx.keyspace.edit(location, |entry| {
            let expiry = entry.expiry();
            drop(entry.replace(Payload::Bytes(&new), expiry));
        });
        ctx.keyspace.record_access(location, access.now);
    } else {
        ctx.insert(location, key, Entry::new(key, Payload::Bytes(&new), None));
    }
    ctx.notify(EventClass::STRING, "incrbyfloat", key);
    ctx.effects.changed(1);
    ctx.effects.instead(&[b"SET", key, &new, b"KEEPTTL"]);
    ctx.reply.bulk(&new);
    Ok(())
}
