//! The GET, GETDEL, GETEX and STRLEN commands.

use crate::commands::{Outcome, len_of};
use crate::ctx::Ctx;
use crate::entry::{Entry, View};
use crate::error_reply::ErrorReply;
use crate::events::EventClass;
use crate::times::{SetOptions, Target, is_past};
use crate::value::Value;
use shoal_resp::ReplyWriter;

/// Writes a string value as a bulk string, or returns WRONGTYPE for any other type.
#[inline]
pub(super) fn reply_with(reply: &mut ReplyWriter<'_>, entry: &Entry) -> Outcome {
    match entry.view() {
        View::Bytes(bytes) => reply.bulk(bytes),
        View::Int(value) => reply.bulk_integer(value),
        View::Boxed(Value::String(text)) => reply.bulk(text),
        View::Packed(..) | View::Boxed(_) => return Err(ErrorReply::WrongType),
    }
    Ok(())
}

/// Replies with the string at a key that a write is about to change, if the reply has room.
#[inline]
pub(super) fn reply_value(ctx: &mut Ctx<'_>, key: &[u8]) -> Outcome {
    let (access, room, copies) = (ctx.access(), ctx.room(), ctx.reply_copies());
    match ctx.keyspace.read(access, key, ctx.effects) {
        Some(entry) => {
            let len = entry.long_string().map_or(0, <[u8]>::len);
            room.admit_reply(&mut ctx.reply, len, len * copies)?;
            reply_with(&mut ctx.reply, entry)
        }
        None => {
            room.end_probe()?;
            ctx.reply.null();
            Ok(())
        }
    }
}

/// Implements `GET key`.
#[inline]
pub(crate) fn get(ctx: &mut Ctx<'_>) {
    let (access, key) = (ctx.access(), ctx.arg(1));
    let Some(entry) = ctx.keyspace.read(access, key, ctx.effects) else {
        return ctx.reply.null();
    };
    if let Some(string) = entry.shared_string() {
        return ctx.reply_shared(string);
    }
    let outcome = reply_with(&mut ctx.reply, entry);
    ctx.reply_if_error(outcome);
}

/// Implements `STRLEN key`.
pub(crate) fn strlen(ctx: &mut Ctx<'_>) {
    let access = ctx.access();
    match ctx
        .keyspace
        .read(access, ctx.args.get(1).unwrap_or_default(), ctx.effects)
        .map_or(Ok(0), len_of)
    {
        Ok(len) => ctx.reply.integer(len as i64),
        Err(error) => ctx.write_error(&error),
    }
}

/// Implements `GETDEL key`.
pub(crate) fn getdel(ctx: &mut Ctx<'_>) -> Outcome {
    let key = ctx.arg(1);
    reply_value(ctx, key)?;
    let location = ctx.keyspace.find(ctx.access(), key, ctx.effects);
    if ctx.keyspace.delete(location) {
        ctx.notify(EventClass::GENERIC, "del", key);
        ctx.effects.changed(1);
        ctx.effects.instead(&[b"DEL", key]);
    }
    Ok(())
}

/// Implements `GETEX key [EX seconds | PX milliseconds | EXAT time | PXAT time | PERSIST]`.
pub(crate) fn getex(ctx: &mut Ctx<'_>) -> Outcome {
    let key = ctx.arg(1);
    let options = SetOptions::parse(ctx.args.slice(2..), Target::Get)?;
    let access = ctx.access();
    let location = ctx.keyspace.find(access, key, ctx.effects);
    let Some(entry) = ctx.keyspace.entry(location) else {
        return reply_value(ctx, key);
    };
    if entry.string(&mut itoa::Buffer::new()).is_none() {
        return Err(ErrorReply::WrongType);
    }
    let had_expiry = entry.has_expiry();
    let when = options.when(ctx.now, "getex")?;
    reply_value(ctx, key)?;
    match when {
        Some(when) if is_past(when, ctx) => {
            ctx.keyspace.delete(location);
            ctx.notify(EventClass::GENERIC, "del", key);
            ctx.effects.changed(1);
            let lazily = ctx.keyspace.options.lazy_expire;
            ctx.effects.propagate_deletion(lazily, key);
        }
        Some(when) => {
            ctx.keyspace
                .edit(location, |entry| entry.set_expiry(Some(when)));
            ctx.notify(EventClass::GENERIC, "expire", key);
            ctx.effects.changed(1);
            ctx.effects.instead(&[
                b"PEXPIREAT",
                key,
                itoa::Buffer::new().format(when).as_bytes(),
            ]);
        }
        None if options.persist && had_expiry => {
            ctx.keyspace.edit(location, |entry| entry.set_expiry(None));
            ctx.notify(EventClass::GENERIC, "persist", key);
            ctx.effects.changed(1);
            ctx.effects.instead(&[b"PERSIST", key]);
        }
        None => {}
    }
    Ok(())
}
