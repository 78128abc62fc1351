//! The MGET, MSET, MSETNX and MSETEX commands.

use super::get::reply_with;
use super::store::store;
use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::entry::Entry;
use crate::error_reply::ErrorReply;
use crate::times::{SetOptions, Target};

/// Implements `MGET key [key ...]`.
pub(crate) fn mget(ctx: &mut Ctx<'_>) {
    ctx.reply.array(ctx.args.len().saturating_sub(1));
    ctx.for_keys(1, 1, |ctx, access, at| {
        let found = ctx.keyspace.read(access, ctx.arg(at), ctx.effects);
        if let Some(string) = found.and_then(Entry::shared_string) {
            return ctx.keyspace.payloads.elements.write(&mut ctx.reply, string);
        }
        // For a key that is not a string, MGET replies null instead of a WRONGTYPE error.
        if found.is_none_or(|entry| reply_with(&mut ctx.reply, entry).is_err()) {
            ctx.reply.null();
        }
    });
}

/// Implements `MSET key value [key value ...]`.
pub(crate) fn mset(ctx: &mut Ctx<'_>) {
    if ctx.args.len().is_multiple_of(2) {
        return ctx.write_error(&ErrorReply::Arity("mset"));
    }
    store_all(ctx);
    ctx.reply.ok();
}

/// Implements `MSETNX key value [key value ...]`.
pub(crate) fn msetnx(ctx: &mut Ctx<'_>) {
    if ctx.args.len().is_multiple_of(2) {
        return ctx.write_error(&ErrorReply::Arity("msetnx"));
    }
    let access = ctx.access();
    for key in ctx.args.iter().skip(1).step_by(2) {
        if ctx
            .keyspace
            .find_for_write(access, key, ctx.effects)
            .exists()
        {
            return ctx.reply.integer(0);
        }
    }
    store_all(ctx);
    ctx.reply.integer(1);
}

/// Implements `MSETEX count key value [key value ...] [NX | XX] [EX seconds | PX milliseconds |
/// EXAT time | PXAT time | KEEPTTL]`.
pub(crate) fn msetex(ctx: &mut Ctx<'_>) -> Outcome {
    let count = ctx
        .int_arg(1)
        .ok()
        .and_then(|count| i32::try_from(count).ok())
        .and_then(|count| usize::try_from(count).ok());
    let count = count
        .filter(|count| *count > 0)
        .ok_or(ErrorReply::Text("ERR invalid numkeys value"))?;
    let end = count.saturating_mul(2).saturating_add(2);
    if end > ctx.args.len() {
        return Err(ErrorReply::Text("ERR wrong number of key-value pairs"));
    }
    let options = SetOptions::parse(ctx.args.slice(end..), Target::Set)?;
    if options.get || options.condition.is_some() {
        return Err(ErrorReply::Syntax);
    }
    let when = options.when(ctx.now, "msetex")?;
    let (access, pairs) = (ctx.access(), ctx.args.slice(2..end));
    if options.only_new || options.only_existing {
        for key in pairs.iter().step_by(2) {
            let location = ctx.keyspace.find_for_write(access, key, ctx.effects);
            if location.exists() != options.only_existing {
                ctx.reply.integer(0);
                return Ok(());
            }
        }
    }
    let mut digits = itoa::Buffer::new();
    let expiry: &[&[u8]] = match when {
        Some(when) => &[b"PXAT", digits.format(when).as_bytes()],
        None if options.keep_ttl => &[b"KEEPTTL"],
        None => &[],
    };
    for at in (0..pairs.len()).step_by(2) {
        let key = pairs.get(at).unwrap_or_default();
        let value = pairs.get(at + 1).unwrap_or_default();
        let location = ctx.keyspace.find_for_write(access, key, ctx.effects);
        store(ctx, location, key, value, when, options.keep_ttl);
        // Propagate one SET per key, because a replica may be an older server without MSETEX.
        ctx.effects
            .instead(&[&[b"SET", key, value], expiry].concat());
    }
    ctx.reply.integer(1);
    Ok(())
}

fn store_all(ctx: &mut Ctx<'_>) {
    ctx.for_keys(1, 2, |ctx, access, at| {
        let (key, value) = (ctx.arg(at), ctx.arg(at + 1));
        let location = ctx.keyspace.find_for_write(access, key, ctx.effects);
        store(ctx, location, key, value, None, false);
    });
}
