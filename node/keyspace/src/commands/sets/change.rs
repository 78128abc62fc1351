//! The SADD, SREM and SMOVE commands.

use crate::access::Location;
use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::encodings::set::{Set, SetRef, fits_pack};
use crate::entry::Entry;
use crate::error_reply::ErrorReply;
use crate::events::EventClass;
use shoal_rdb::listpack::Element;

/// Implements `SADD key member [member ...]`.
pub(crate) fn sadd(ctx: &mut Ctx<'_>) -> Outcome {
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<Set>(key)?;
    let added = match add_in_place(ctx, location) {
        Some(new) => usize::from(new),
        None => add_all(ctx, key, location),
    };
    if added > 0 {
        ctx.notify(EventClass::SET, "sadd", key);
    }
    ctx.effects.changed(added as u64);
    ctx.reply.integer(added as i64);
    Ok(())
}

/// Fast path for adding one member to a listpack-encoded set, which edits the listpack in place.
///
/// Returns whether the member is new. Returns `None` if the fast path does not apply, in which case
/// the caller must add the member.
fn add_in_place(ctx: &mut Ctx<'_>, location: Location) -> Option<bool> {
    let member = ctx.arg(2);
    let SetRef::Pack(pack) = ctx.view_at::<Set>(location)? else {
        return None;
    };
    let options = ctx.keyspace.options();
    if ctx.args.len() != 3 || options.set_max_listpack_entries == 0 {
        return None;
    }
    if pack.find(member).is_some() {
        return Some(false);
    }
    let fits = fits_pack(pack.len(), member.len(), options);
    let append = |entry: &mut Entry| entry.append_elements([member]);
    (fits && ctx.keyspace.edit_inline(location, append)).then_some(true)
}

/// Adds all members from the arguments. Returns the number that were new.
fn add_all(ctx: &mut Ctx<'_>, key: &[u8], location: Location) -> usize {
    let members = ctx.args.slice(2..);
    let first = Element::Str(ctx.arg(2));
    let added = ctx.update(key, location, |set: &mut Set, context| {
        if location.exists() {
            set.prepare_for_insert(members.len(), context);
        } else {
            *set = Set::for_members(first, members.len(), context.options);
        }
        let new = members
            .iter()
            .filter(|member| set.add(Element::Str(member), context));
        new.count()
    });
    added.result
}

/// Implements `SREM key member [member ...]`.
pub(crate) fn srem(ctx: &mut Ctx<'_>) -> Outcome {
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<Set>(key)?;
    let members = ctx.args.slice(2..);
    let updated = ctx.update(key, location, |set: &mut Set, context| {
        let removed = members
            .iter()
            .filter(|member| set.remove(Element::Str(member), context.hasher));
        removed.count()
    });
    let removed = updated.result;
    if removed > 0 {
        ctx.notify(EventClass::SET, "srem", key);
    }
    if updated.emptied {
        ctx.notify(EventClass::GENERIC, "del", key);
    }
    ctx.effects.changed(removed as u64);
    ctx.reply.integer(removed as i64);
    Ok(())
}

/// Implements `SMOVE source destination member`.
pub(crate) fn smove(ctx: &mut Ctx<'_>) -> Outcome {
    try_smove(ctx).map(|moved| ctx.reply.integer(moved.into()))
}

fn try_smove(ctx: &mut Ctx<'_>) -> Result<bool, ErrorReply> {
    let (from, to, member) = (ctx.arg(1), ctx.arg(2), Element::Str(ctx.arg(3)));
    let access = ctx.access();
    // If the source does not exist, SMOVE replies 0 even if the destination has the wrong type.
    if !ctx
        .keyspace
        .find_for_write(access, from, ctx.effects)
        .exists()
    {
        ctx.keyspace.find_for_write(access, to, ctx.effects);
        return Ok(false);
    }
    let target = ctx.locate_for_write::<Set>(to);
    let source = ctx.locate_for_write::<Set>(from)?;
    target?;
    if from == to {
        let set = ctx.view_at::<Set>(source);
        return Ok(set.is_some_and(|set| set.contains(member, ctx.keyspace.hasher())));
    }
    let removed = ctx.update(from, source, |set: &mut Set, context| {
        set.remove(member, context.hasher)
    });
    if !removed.result {
        return Ok(false);
    }
    ctx.notify(EventClass::SET, "srem", from);
    if removed.emptied {
        ctx.notify(EventClass::GENERIC, "del", from);
    }
    ctx.effects.changed(1);
    add_moved(ctx, to, member);
    Ok(true)
}

/// Adds `member` to the destination of SMOVE, unless it is already present.
fn add_moved(ctx: &mut Ctx<'_>, to: &[u8], member: Element<'_>) {
    let location = ctx.keyspace.locate(ctx.access(), to);
    let target = ctx.view_at::<Set>(location);
    if target.is_some_and(|set| set.contains(member, ctx.keyspace.hasher())) {
        // The destination already has the member. Return without opening it for writing, which
        // would abort transactions that WATCH it.
        return;
    }
    ctx.update(to, location, |set: &mut Set, context| {
        if !location.exists() {
            *set = Set::for_members(member, 1, context.options);
        }
        set.add(member, context)
    });
    ctx.effects.changed(1);
    ctx.notify(EventClass::SET, "sadd", to);
}
