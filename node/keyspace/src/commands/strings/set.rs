//! The SET, SETNX, SETEX, PSETEX and GETSET commands.

use super::get::reply_value;
use super::store::store;
use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::error_reply::ErrorReply;
use crate::times::{SetOptions, Target, TimeForm};

/// Implements `SET key value [NX | XX] [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]
/// [GET] [EX seconds | PX milliseconds | EXAT time | PXAT time | KEEPTTL]`.
#[inline]
pub(crate) fn set(ctx: &mut Ctx<'_>) {
    if ctx.args.len() > 3 {
        let outcome = set_with_options(ctx);
        return ctx.reply_if_error(outcome);
    }
    let (key, value) = (ctx.arg(1), ctx.arg(2));
    let location = ctx.keyspace.find_for_write(ctx.access(), key, ctx.effects);
    store(ctx, location, key, value, None, false);
    ctx.reply.ok();
}

fn set_with_options(ctx: &mut Ctx<'_>) -> Outcome {
    let (key, value) = (ctx.arg(1), ctx.arg(2));
    let options = SetOptions::parse(ctx.args.slice(3..), Target::Set)?;
    let when = options.when(ctx.now, "set")?;
    let location = ctx.keyspace.find_for_write(ctx.access(), key, ctx.effects);
    let meets = match options.condition {
        _ if options.only_new && location.exists() => false,
        _ if options.only_existing && !location.exists() => false,
        Some(condition) => condition.holds_at(ctx, location)?,
        None => true,
    };
    if options.get {
        reply_value(ctx, key)?;
    }
    if !meets {
        if !options.get {
            ctx.reply.null();
        }
        return Ok(());
    }
    store(ctx, location, key, value, when, options.keep_ttl);
    propagate_set(ctx, &options, when);
    if !options.get {
        ctx.reply.ok();
    }
    Ok(())
}

/// Rewrites SET for replicas and the AOF.
///
/// Any expiry becomes an absolute PXAT. The GET option is dropped because replicas discard the
/// reply. Conditions such as IFEQ are dropped because a replica may be an older server that lacks
/// them.
fn propagate_set(ctx: &mut Ctx<'_>, options: &SetOptions<'_>, when: Option<i64>) {
    let (key, value) = (ctx.arg(1), ctx.arg(2));
    if let Some(when) = when {
        // A command of the form `SET key value PXAT time` can be propagated unchanged, except when
        // emulating Redis 7.0, which always rewrites it.
        let verbatim = ctx.args.len() == 5
            && crate::commands::is_word(ctx.arg(3), "PXAT")
            && !ctx.keyspace.options.encodings_of_7_0;
        if !verbatim {
            propagate_set_at(ctx, key, value, when);
        }
        return;
    }
    if options.condition.is_some() {
        let keep_ttl: &[&[u8]] = if options.keep_ttl { &[b"KEEPTTL"] } else { &[] };
        ctx.effects
            .instead(&[&[b"SET", key, value], keep_ttl].concat());
    } else if options.get && ctx.effects.enabled {
        let kept = ctx.args.iter().enumerate();
        let kept = kept
            .filter(|&(i, arg)| i < 3 || !crate::commands::is_word(arg, "GET"))
            .map(|(_, arg)| arg);
        let command: Vec<&[u8]> = kept.collect();
        ctx.effects.instead(&command);
    }
}

fn propagate_set_at(ctx: &mut Ctx<'_>, key: &[u8], value: &[u8], when: i64) {
    ctx.effects.instead(&[
        b"SET",
        key,
        value,
        b"PXAT",
        itoa::Buffer::new().format(when).as_bytes(),
    ]);
}

/// Implements `SETNX key value`.
pub(crate) fn setnx(ctx: &mut Ctx<'_>) {
    let (key, value) = (ctx.arg(1), ctx.arg(2));
    let location = ctx.keyspace.find_for_write(ctx.access(), key, ctx.effects);
    if location.exists() {
        return ctx.reply.integer(0);
    }
    store(ctx, location, key, value, None, false);
    ctx.reply.integer(1);
}

/// Implements `SETEX key seconds value`.
pub(crate) fn setex(ctx: &mut Ctx<'_>) -> Outcome {
    set_expiring(ctx, TimeForm::SECONDS, "setex")
}

/// Implements `PSETEX key milliseconds value`.
pub(crate) fn psetex(ctx: &mut Ctx<'_>) -> Outcome {
    set_expiring(ctx, TimeForm::MILLIS, "psetex")
}

fn set_expiring(ctx: &mut Ctx<'_>, form: TimeForm, command: &'static str) -> Outcome {
    let (key, value) = (ctx.arg(1), ctx.arg(3));
    let when = form.resolve_positive(ctx.arg(2), ctx.now, command)?;
    let location = ctx.keyspace.find_for_write(ctx.access(), key, ctx.effects);
    store(ctx, location, key, value, Some(when), false);
    propagate_set_at(ctx, key, value, when);
    ctx.reply.ok();
    Ok(())
}

/// Implements `GETSET key value`.
pub(crate) fn getset(ctx: &mut Ctx<'_>) {
    let (key, value) = (ctx.arg(1), ctx.arg(2));
    let outcome: Result<(), ErrorReply> = reply_value(ctx, key);
    if outcome.is_ok() {
        let location = ctx.keyspace.find_for_write(ctx.access(), key, ctx.effects);
        store(ctx, location, key, value, None, false);
        ctx.effects.instead(&[b"SET", key, value]);
    }
    ctx.reply_if_error(outcome);
}
