//! HGETEX, HGETDEL and HSETEX, which combine reading or writing fields with expiry or deletion.

use shoal_resp::Args;

use super::expiry::{persist_fields, record_deleted_by_expiry, record_expired, record_ttl_set};
use super::fields::{fields_and_options, parse_fields};
use super::propagate::propagate_fields;
use crate::access::Location;
use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::encodings::hash::{Field, Hash, PreviousState, TtlUpdate};
use crate::events::EventClass;
use crate::reply_room::{EXPANSION_MAX, bulk_len};
use crate::times::{SetOptions, Target, is_past};

/// Implements `HGETEX key [EX seconds | PX milliseconds | EXAT time | PXAT time | PERSIST] FIELDS
/// numfields field [field ...]`.
pub(crate) fn hgetex(ctx: &mut Ctx<'_>) -> Outcome {
    let mut buffer = Vec::new();
    let (fields, options) = fields_and_options(ctx.args.slice(2..), 1, &mut buffer, |words| {
        SetOptions::parse(words, Target::Get)
    })?;
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<Hash>(key)?;
    let when = options.when_for_fields(ctx.now, "hgetex")?;
    let in_past = when.is_some_and(|when| is_past(when, ctx));
    admit_values(ctx, location, fields)?;
    let mut found: Vec<&[u8]> = Vec::new();
    ctx.reply.array(fields.len());
    for name in fields.iter() {
        let repeated = found.contains(&name);
        // An expiry time in the past deletes the field. If the command names that field again, the
        // later occurrence must return null.
        let field = field_at(ctx, location, name).filter(|_| !(in_past && repeated));
        let wanted = match (field, when, options.persist) {
            (Some(_), Some(_), _) => true,
            (Some(field), None, true) => field.expire_at.is_some(),
            _ => false,
        };
        let value = field.map(|field| field.value.to_vec());
        match value {
            Some(value) => ctx.reply.bulk(&value),
            None => ctx.reply.null(),
        }
        if wanted && !repeated {
            found.push(name);
        }
    }
    match when {
        _ if found.is_empty() => {}
        None => persist_fields(ctx, key, location, &found),
        Some(_) if in_past => {
            let updated = ctx.update(key, location, |hash: &mut Hash, context| {
                hash.remove_all(found.iter().copied(), context)
            });
            record_deleted_by_expiry(ctx, key, &found, updated.emptied);
        }
        Some(when) => {
            ctx.update(key, location, |hash: &mut Hash, context| {
                found
                    .iter()
                    .for_each(|name| hash.set_expiry(name, Some(when), context));
            });
            record_ttl_set(ctx, key, &found, when);
        }
    }
    Ok(())
}

/// Checks that a reply with the values of `fields` has room. A field can be named many times.
fn admit_values(ctx: &mut Ctx<'_>, location: Location, fields: Args<'_>) -> Outcome {
    if fields.len() > EXPANSION_MAX / 2 || ctx.may_lack_room_for(location) {
        let lens = fields
            .iter()
            .filter_map(|name| Some(bulk_len(field_at(ctx, location, name)?.value)));
        let (sum, longest) = lens.fold((0, 0), |(sum, max), len| (sum + len, len.max(max)));
        ctx.admit_reply(sum, longest)?;
    }
    Ok(())
}

/// Returns a field, or `None` if it is missing or expired.
fn field_at<'c>(ctx: &'c Ctx<'_>, location: Location, name: &[u8]) -> Option<Field<'c>> {
    let now = ctx.access().now_for_fields();
    let hash = ctx.view_at::<Hash>(location)?;
    let field = hash.find(name, ctx.keyspace.hasher())?;
    field.is_alive(now).then_some(field)
}

/// Implements `HGETDEL key FIELDS numfields field [field ...]`.
pub(crate) fn hgetdel(ctx: &mut Ctx<'_>) -> Outcome {
    let fields = parse_fields(ctx.args.slice(2..))?;
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<Hash>(key)?;
    admit_values(ctx, location, fields)?;
    let mut removed: Vec<&[u8]> = Vec::new();
    ctx.reply.array(fields.len());
    for name in fields.iter() {
        // If the command names a field twice, the first occurrence deletes it, so the second must
        // return null.
        let field = field_at(ctx, location, name).filter(|_| !removed.contains(&name));
        let value = field.map(|field| field.value.to_vec());
        match value {
            Some(value) => {
                ctx.reply.bulk(&value);
                removed.push(name);
            }
            None => ctx.reply.null(),
        }
    }
    if removed.is_empty() {
        return Ok(());
    }
    let updated = ctx.update(key, location, |hash: &mut Hash, context| {
        hash.remove_all(removed.iter().copied(), context)
    });
    ctx.effects.changed(removed.len() as u64);
    ctx.effects
        .instead(&[&[b"HDEL", key], &removed[..]].concat());
    ctx.notify(EventClass::HASH, "hdel", key);
    if updated.emptied {
        ctx.notify(EventClass::GENERIC, "del", key);
    }
    Ok(())
}

/// Implements `HSETEX key [NX | XX] [FNX | FXX] [EX seconds | PX milliseconds | EXAT time | PXAT
/// time | KEEPTTL] FIELDS numfields field value [field value ...]`.
pub(crate) fn hsetex(ctx: &mut Ctx<'_>) -> Outcome {
    let mut buffer = Vec::new();
    let (fields, options) = fields_and_options(ctx.args.slice(2..), 2, &mut buffer, |words| {
        SetOptions::parse(words, Target::Fields)
    })?;
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<Hash>(key)?;
    if options.only_new && location.exists() || options.only_existing && !location.exists() {
        ctx.reply.integer(0);
        return Ok(());
    }
    let when = options.when_for_fields(ctx.now, "hsetex")?;
    let mut exists = fields
        .iter()
        .step_by(2)
        .map(|name| field_at(ctx, location, name).is_some());
    let refused = options.only_new_fields && exists.any(|exists| exists)
        || options.only_existing_fields && !exists.all(|exists| exists);
    if refused {
        ctx.reply.integer(0);
        return Ok(());
    }
    match when {
        Some(when) if is_past(when, ctx) => set_and_remove(ctx, location, fields),
        _ => set(ctx, location, fields, &options, when),
    }
    ctx.reply.integer(1);
    Ok(())
}

/// Handles HSETEX with an expiry time in the past, which deletes the named fields that exist.
fn set_and_remove(ctx: &mut Ctx<'_>, location: Location, fields: Args<'_>) {
    let key = ctx.arg(1);
    if !location.exists() {
        ctx.notify(EventClass::NEW, "new", key);
    }
    ctx.notify(EventClass::HASH, "hset", key);
    ctx.notify(EventClass::HASH, "hexpire", key);
    let mut removed: Vec<&[u8]> = Vec::new();
    for name in fields.iter().step_by(2) {
        if field_at(ctx, location, name).is_some() && !removed.contains(&name) {
            removed.push(name);
        }
    }
    if removed.is_empty() {
        record_expired(ctx, key, fields.len() as u64 / 2);
        if !location.exists() {
            ctx.notify(EventClass::GENERIC, "del", key);
        }
        return;
    }
    let updated = ctx.update(key, location, |hash: &mut Hash, context| {
        hash.remove_all(removed.iter().copied(), context)
    });
    record_deleted_by_expiry(ctx, key, &removed, updated.emptied);
    // Also count the fields that did not exist as expired. HSETEX behaves as if it had set every
    // field and all of them had then expired immediately.
    ctx.keyspace.stats.expired_fields += (fields.len() / 2 - removed.len()) as u64;
}

fn set(
    ctx: &mut Ctx<'_>,
    location: Location,
    fields: Args<'_>,
    options: &SetOptions<'_>,
    when: Option<i64>,
) {
    let key = ctx.arg(1);
    let ttl = match when {
        Some(when) => TtlUpdate::ExpireAt(when),
        None if options.keep_ttl => TtlUpdate::Keep,
        None => TtlUpdate::Remove,
    };
    let propagates = ctx.effects.enabled;
    let updated = ctx.update(key, location, |hash: &mut Hash, context| {
        hash.prepare_for_insert(fields.len() / 2, context);
        let mut words = fields.iter();
        let (mut expired, mut written) = (0, Vec::new());
        while let (Some(name), Some(value)) = (words.next(), words.next()) {
            expired += u64::from(hash.put(name, value, ttl, context) == PreviousState::Expired);
            if propagates {
                let expire_at = if ttl == TtlUpdate::Keep {
                    let field = hash.as_ref().find(name, context.hasher);
                    field.and_then(|field| field.expire_at)
                } else {
                    when
                };
                written.push((name, value, expire_at));
            }
        }
        (expired, written)
    });
    ctx.effects.changed(fields.len() as u64 / 2);
    let (expired, written) = updated.result;
    record_expired(ctx, key, expired);
    propagate_fields(ctx.effects, key, written);
    ctx.notify(EventClass::HASH, "hset", key);
    if when.is_some() {
        ctx.notify(EventClass::HASH, "hexpire", key);
    }
}
