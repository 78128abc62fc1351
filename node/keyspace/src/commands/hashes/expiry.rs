//! Commands that set, remove and read the TTLs of hash fields.

use shoal_slots::UnixMillis;

use super::fields::{fields_and_options, parse_fields};
use super::propagate::propagate_expiry;
use crate::access::Location;
use crate::commands::Outcome;
use crate::commands::generic::Conditions;
use crate::ctx::Ctx;
use crate::encodings::hash::{Hash, HashRef};
use crate::error_reply::ErrorReply;
use crate::events::EventClass;
use crate::hashing::KeyHasher;
use crate::times::{TimeForm, is_past};

/// Reply code for a field that does not exist.
const MISSING: i64 = -2;
/// Reply code for a field without a TTL.
const NO_TTL: i64 = -1;

/// Implements `HEXPIRE key seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]`.
pub(crate) fn hexpire(ctx: &mut Ctx<'_>) -> Outcome {
    set_expiry(ctx, TimeForm::SECONDS, "hexpire")
}

/// Implements `HPEXPIRE key milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]`.
pub(crate) fn hpexpire(ctx: &mut Ctx<'_>) -> Outcome {
    set_expiry(ctx, TimeForm::MILLIS, "hpexpire")
}

/// Implements `HEXPIREAT key unix-time-seconds [NX | XX | GT | LT] FIELDS numfields field
/// [field ...]`.
pub(crate) fn hexpireat(ctx: &mut Ctx<'_>) -> Outcome {
    set_expiry(ctx, TimeForm::UNIX_SECONDS, "hexpireat")
}

/// Implements `HPEXPIREAT key unix-time-milliseconds [NX | XX | GT | LT] FIELDS numfields field
/// [field ...]`.
pub(crate) fn hpexpireat(ctx: &mut Ctx<'_>) -> Outcome {
    set_expiry(ctx, TimeForm::UNIX_MILLIS, "hpexpireat")
}

fn set_expiry(ctx: &mut Ctx<'_>, form: TimeForm, command: &'static str) -> Outcome {
    let mut buffer = Vec::new();
    let (fields, conditions) = fields_and_options(ctx.args.slice(3..), 1, &mut buffer, |words| {
        Conditions::parse(words.iter())
    })?;
    let amount = ctx.int_arg(2)?;
    let when = (amount >= 0)
        .then(|| form.resolve(amount, ctx.now))
        .flatten();
    let when = when.ok_or(ErrorReply::ExpireTime(command))?;
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<Hash>(key)?;
    let (now, in_past) = (ctx.access().now_for_fields(), is_past(when, ctx));
    let code = |hash: HashRef<'_>, name: &[u8], hasher: &KeyHasher| {
        let field = hash.find(name, hasher).filter(|field| field.is_alive(now));
        match field {
            None => MISSING,
            Some(field) if !conditions.allow(field.expire_at, when) => 0,
            Some(_) if in_past => 2,
            Some(_) => 1,
        }
    };
    let hash = ctx.view_at::<Hash>(location);
    let code_of = |name| hash.map_or(MISSING, |hash| code(hash, name, ctx.keyspace.hasher()));
    let mut codes: Vec<i64> = fields.iter().map(code_of).collect();
    if codes.iter().any(|code| *code > 0) {
        let updated = ctx.update(key, location, |hash: &mut Hash, context| {
            for (code_of, name) in codes.iter_mut().zip(fields.iter()) {
                // Recompute the reply code, because the command may name a field twice. The first
                // occurrence may then have changed the field's TTL or deleted the field.
                *code_of = code(hash.as_ref(), name, context.hasher);
                match *code_of {
                    1 => hash.set_expiry(name, Some(when), context),
                    2 => _ = hash.remove(name, context),
                    _ => {}
                }
            }
        });
        let changed = fields.iter().zip(&codes).filter(|(_, code)| **code > 0);
        let changed: Vec<&[u8]> = changed.map(|(name, _)| name).collect();
        if in_past {
            record_deleted_by_expiry(ctx, key, &changed, updated.emptied);
        } else {
            record_ttl_set(ctx, key, &changed, when);
        }
    }
    reply_codes(ctx, &codes);
    Ok(())
}

/// Implements `HPERSIST key FIELDS numfields field [field ...]`.
pub(crate) fn hpersist(ctx: &mut Ctx<'_>) -> Outcome {
    let fields = parse_fields(ctx.args.slice(2..))?;
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<Hash>(key)?;
    let now = ctx.access().now_for_fields();
    let hash = ctx.view_at::<Hash>(location);
    let expiry_of = |name| expiry(hash, name, ctx.keyspace.hasher(), now);
    let mut codes: Vec<i64> = fields.iter().map(expiry_of).collect();
    let mut persisted: Vec<&[u8]> = Vec::new();
    for (code, name) in codes
        .iter_mut()
        .zip(fields.iter())
        .filter(|(code, _)| **code >= 0)
    {
        // If the command names a field twice, the first occurrence removes the TTL, so the second
        // reports that there is none.
        *code = if persisted.contains(&name) { NO_TTL } else { 1 };
        if *code == 1 {
            persisted.push(name);
        }
    }
    persist_fields(ctx, key, location, &persisted);
    reply_codes(ctx, &codes);
    Ok(())
}

/// Implements `HTTL key FIELDS numfields field [field ...]`.
pub(crate) fn httl(ctx: &mut Ctx<'_>) -> Outcome {
    reply_times(ctx, |when, now| {
        (when.saturating_sub(now).max(0) + 500) / 1000
    })
}

/// Implements `HPTTL key FIELDS numfields field [field ...]`.
pub(crate) fn hpttl(ctx: &mut Ctx<'_>) -> Outcome {
    reply_times(ctx, |when, now| when.saturating_sub(now).max(0))
}

/// Implements `HEXPIRETIME key FIELDS numfields field [field ...]`.
pub(crate) fn hexpiretime(ctx: &mut Ctx<'_>) -> Outcome {
    reply_times(ctx, |when, _| when / 1000)
}

/// Implements `HPEXPIRETIME key FIELDS numfields field [field ...]`.
pub(crate) fn hpexpiretime(ctx: &mut Ctx<'_>) -> Outcome {
    reply_times(ctx, |when, _| when)
}

fn reply_times(ctx: &mut Ctx<'_>, form: fn(i64, i64) -> i64) -> Outcome {
    // HTTL and the other TTL read commands report a wrong `numfields` as a plain syntax error,
    // whereas the write commands have a specific message.
    let fields = parse_fields(ctx.args.slice(2..)).map_err(|error| match error {
        ErrorReply::NotInteger => error,
        _ => ErrorReply::Syntax,
    })?;
    let (access, key) = (ctx.access(), ctx.arg(1));
    let location = ctx.keyspace.read_location(access, key, ctx.effects);
    let hash = ctx
        .keyspace
        .entry(location)
        .map(super::hash_of)
        .transpose()?;
    ctx.reply.array(fields.len());
    for name in fields.iter() {
        let code = expiry(hash, name, ctx.keyspace.hasher(), access.now_for_fields());
        let code = if code < 0 {
            code
        } else {
            form(code, ctx.now.0)
        };
        ctx.reply.integer(code);
    }
    Ok(())
}

/// Returns a field's expiry time in Unix milliseconds, or `MISSING` or `NO_TTL`.
fn expiry(hash: Option<HashRef<'_>>, name: &[u8], hasher: &KeyHasher, now: UnixMillis) -> i64 {
    let field = hash.and_then(|hash| hash.find(name, hasher));
    let field = field.filter(|field| field.is_alive(now));
    field.map_or(MISSING, |field| field.expire_at.unwrap_or(NO_TTL))
}

fn reply_codes(ctx: &mut Ctx<'_>, codes: &[i64]) {
    ctx.reply.array(codes.len());
    codes.iter().for_each(|code| ctx.reply.integer(*code));
}

/// Records that `count` hash fields expired: updates the statistics and emits the `hexpired`
/// keyspace notification.
pub(super) fn record_expired(ctx: &mut Ctx<'_>, key: &[u8], count: u64) {
    if count > 0 {
        ctx.keyspace.stats.expired_fields += count;
        ctx.notify(EventClass::HASH, "hexpired", key);
    }
}

/// Records that a command deleted fields by giving them an expiry time in the past. Propagates an
/// HDEL, and emits the `hexpired` notification, followed by `del` if the hash became empty.
pub(super) fn record_deleted_by_expiry(
    ctx: &mut Ctx<'_>,
    key: &[u8],
    names: &[&[u8]],
    emptied: bool,
) {
    ctx.effects.changed(names.len() as u64);
    ctx.effects.instead(&[&[b"HDEL", key], names].concat());
    record_expired(ctx, key, names.len() as u64);
    if emptied {
        ctx.notify(EventClass::GENERIC, "del", key);
    }
}

/// Records that the expiry time of fields was set to `when`: propagates an HPEXPIREAT and emits the
/// `hexpire` keyspace notification.
pub(super) fn record_ttl_set(ctx: &mut Ctx<'_>, key: &[u8], names: &[&[u8]], when: i64) {
    ctx.effects.changed(names.len() as u64);
    propagate_expiry(ctx.effects, key, names, when);
    ctx.notify(EventClass::HASH, "hexpire", key);
}

/// Removes the TTLs of the named fields, each of which must have one.
pub(super) fn persist_fields(ctx: &mut Ctx<'_>, key: &[u8], location: Location, names: &[&[u8]]) {
    if names.is_empty() {
        return;
    }
    ctx.update(key, location, |hash: &mut Hash, context| {
        names
            .iter()
            .for_each(|name| hash.set_expiry(name, None, context));
    });
    ctx.effects.changed(names.len() as u64);
    let mut count = itoa::Buffer::new();
    let count = count.format(names.len()).as_bytes();
    ctx.effects
        .instead(&[&[b"HPERSIST", key, b"FIELDS", count], names].concat());
    ctx.notify(EventClass::HASH, "hpersist", key);
}
