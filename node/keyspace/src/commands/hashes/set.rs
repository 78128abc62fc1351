//! Commands that set and delete hash fields.

use super::expiry::record_expired;
use crate::access::Location;
use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::encodings::hash::{Hash, HashRef, PreviousState, TtlUpdate};
use crate::error_reply::ErrorReply;
use crate::events::EventClass;

/// While `HSET` stores one field, it prefetches the bucket of the field this many places ahead.
const PREFETCH_DISTANCE: usize = 8;

/// Implements `HSET key field value [field value ...]`.
pub(crate) fn hset(ctx: &mut Ctx<'_>) -> Outcome {
    set_all(ctx, "hset").map(|created| ctx.reply.integer(created))
}

/// Implements `HMSET key field value [field value ...]`.
pub(crate) fn hmset(ctx: &mut Ctx<'_>) -> Outcome {
    set_all(ctx, "hmset").map(|_| ctx.reply.ok())
}

fn set_all(ctx: &mut Ctx<'_>, command: &'static str) -> Result<i64, ErrorReply> {
    if !ctx.args.len().is_multiple_of(2) {
        return Err(ErrorReply::Arity(command));
    }
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<Hash>(key)?;
    let (created, expired, set) = if let Some(new) = set_in_place(ctx, location) {
        (i64::from(new), 0, 1)
    } else {
        let mut args = ctx.args.iter().skip(2);
        let updated = ctx.update(key, location, |hash: &mut Hash, context| {
            hash.prepare_for_insert(args.len() / 2, context);
            let (mut created, mut expired, mut set) = (0, 0, 0);
            let mut upcoming = args.clone().step_by(2).skip(PREFETCH_DISTANCE);
            while let (Some(field), Some(value)) = (args.next(), args.next()) {
                if let Some(field) = upcoming.next() {
                    hash.prefetch_field(field, context);
                }
                let before = hash.put(field, value, TtlUpdate::Remove, context);
                created += i64::from(before.is_new());
                expired += u64::from(before == PreviousState::Expired);
                set += 1;
            }
            (created, expired, set)
        });
        updated.result
    };
    ctx.effects.changed(set);
    record_expired(ctx, key, expired);
    ctx.notify(EventClass::HASH, "hset", key);
    Ok(created)
}

/// Fast path for setting one field of a listpack-encoded hash, which edits the listpack in place.
///
/// Returns whether the field is new. Returns `None` if the fast path does not apply, in which case
/// the caller must set the field.
fn set_in_place(ctx: &mut Ctx<'_>, location: Location) -> Option<bool> {
    let (field, value) = (ctx.arg(2), ctx.arg(3));
    let options = ctx.keyspace.options();
    let longest = options.hash_max_listpack_value;
    let elements_max = options.hash_max_listpack_entries.saturating_mul(2);
    let HashRef::Pack(pack) = ctx.view_at::<Hash>(location)? else {
        return None;
    };
    if ctx.args.len() != 4 || field.len() > longest || value.len() > longest {
        return None;
    }
    let old = pack.find_pair(field).map(|pair| pair.value_at);
    let more = if old.is_some() { 0 } else { 2 };
    if pack.has_more_than(elements_max.saturating_sub(more)) {
        // The hash would exceed `hash-max-listpack-entries`. Fall back to the general update path,
        // which converts it to a hash table.
        return None;
    }
    let done = ctx.keyspace.edit_inline(location, |entry| match old {
        Some(at) => entry.replace_element(at, value),
        None => entry.append_elements([field, value]),
    });
    done.then_some(old.is_none())
}

/// Implements `HSETNX key field value`.
pub(crate) fn hsetnx(ctx: &mut Ctx<'_>) -> Outcome {
    let (key, field, value) = (ctx.arg(1), ctx.arg(2), ctx.arg(3));
    let location = ctx.locate_for_write::<Hash>(key)?;
    let hash = ctx.view_at::<Hash>(location);
    let now = ctx.access().now_for_fields();
    let taken = hash.is_some_and(|hash| hash.get(field, ctx.keyspace.hasher(), now).is_some());
    if !taken {
        let updated = ctx.update(key, location, |hash: &mut Hash, context| {
            let before = hash.put(field, value, TtlUpdate::Remove, context);
            before == PreviousState::Expired
        });
        ctx.effects.changed(1);
        if updated.result {
            // The field existed but had expired. Replicas still hold it, so HSETNX would do nothing
            // there. Propagate an HSET instead.
            ctx.effects.instead(&[b"HSET", key, field, value]);
            record_expired(ctx, key, 1);
        }
        ctx.notify(EventClass::HASH, "hset", key);
    }
    ctx.reply.integer((!taken).into());
    Ok(())
}

/// Implements `HDEL key field [field ...]`.
pub(crate) fn hdel(ctx: &mut Ctx<'_>) -> Outcome {
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<Hash>(key)?;
    if !location.exists() {
        ctx.reply.integer(0);
        return Ok(());
    }
    let fields = ctx.args.iter().skip(2);
    let updated = ctx.update(key, location, |hash: &mut Hash, context| {
        hash.remove_all(fields, context)
    });
    ctx.effects.changed(updated.result as u64);
    if updated.result > 0 {
        if ctx.effects.enabled && updated.result < ctx.args.len() - 2 {
            omit_expired_fields(ctx);
        }
        ctx.notify(EventClass::HASH, "hdel", key);
    }
    if updated.emptied {
        ctx.notify(EventClass::GENERIC, "del", key);
    }
    ctx.reply.integer(updated.result as i64);
    Ok(())
}

/// Propagates an HDEL without the named fields that have expired but still exist.
///
/// HDEL leaves such fields to active expiry, whereas a replica would delete them. The replica's
/// hash could then become empty and lose the key's TTL.
fn omit_expired_fields(ctx: &mut Ctx<'_>) {
    let location = ctx.keyspace.locate(ctx.access(), ctx.arg(1));
    let Some(hash) = ctx.view_at::<Hash>(location).filter(|hash| hash.has_ttls()) else {
        return;
    };
    let is_gone = |name: &&[u8]| hash.find(name, ctx.keyspace.hasher()).is_none();
    let mut command = vec![ctx.arg(0), ctx.arg(1)];
    command.extend(ctx.args.iter().skip(2).filter(is_gone));
    if command.len() < ctx.args.len() {
        ctx.effects.instead(&command);
    }
}
