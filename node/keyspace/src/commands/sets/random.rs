//! The SPOP and SRANDMEMBER commands.

use core::ops::ControlFlow;

use crate::access::Location;
use crate::commands::{Outcome, bulk_item};
use crate::ctx::Ctx;
use crate::encodings::collection::Collection as _;
use crate::encodings::set::Set;
use crate::entry::Entry;
use crate::error_reply::ErrorReply;
use crate::events::EventClass;
use crate::reply_room::bulk_len;
use crate::room::{ELEMENT_BYTES, PROPAGATED_COPIES};
use crate::value::Value;

/// SPOP is replicated as SREM commands. This is the maximum number of members in each of them.
const MEMBERS_PER_SREM: usize = 1024;

/// Implements `SPOP key [count]`.
pub(crate) fn spop(ctx: &mut Ctx<'_>) -> Outcome {
    match ctx.args.len() {
        2 => pop_one(ctx),
        3 => pop_many(ctx),
        _ => Err(ErrorReply::Syntax),
    }
}

fn pop_one(ctx: &mut Ctx<'_>) -> Outcome {
    let (access, key) = (ctx.access(), ctx.arg(1));
    let location = ctx.locate_for_write::<Set>(key)?;
    if !location.exists() {
        ctx.reply.null();
        return Ok(());
    }
    admit_pop(ctx, location, 1)?;
    let mut rng = ctx.keyspace.rng.clone();
    let popped = ctx
        .keyspace
        .update(access, key, location, |set: &mut Set, _| {
            set.pop(&mut rng, |member| {
                bulk_item(&mut ctx.reply, member);
                let mut digits = itoa::Buffer::new();
                ctx.effects
                    .instead(&[b"SREM", key, member.text(&mut digits)]);
            })
        });
    ctx.keyspace.rng = rng;
    ctx.effects.changed(1);
    ctx.notify(EventClass::SET, "spop", key);
    if popped.emptied {
        ctx.notify(EventClass::GENERIC, "del", key);
    }
    Ok(())
}

fn pop_many(ctx: &mut Ctx<'_>) -> Outcome {
    let count = ctx.positive_arg(2)?;
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<Set>(key)?;
    let len = ctx.view_at::<Set>(location).map_or(0, |set| set.len());
    if len == 0 || count == 0 {
        ctx.reply.set(0);
        return Ok(());
    }
    admit_pop(ctx, location, count.min(len))?;
    ctx.notify(EventClass::SET, "spop", key);
    ctx.effects.changed(count.min(len) as u64);
    ctx.reply.set(count.min(len));
    if count >= len {
        let set = ctx.keyspace.entry(location).and_then(Set::view);
        for member in set.into_iter().flat_map(|set| set.iter()) {
            bulk_item(&mut ctx.reply, member);
        }
        ctx.keyspace.delete(location);
        ctx.notify(EventClass::GENERIC, "del", key);
        let lazily = ctx.keyspace.options.lazy_server_del;
        ctx.effects.propagate_deletion(lazily, key);
    } else {
        pop_some(ctx, count);
    }
    Ok(())
}

/// Checks that popping `count` members of average length has room.
#[inline]
fn admit_pop(ctx: &mut Ctx<'_>, location: Location, count: usize) -> Outcome {
    if ctx.may_lack_room_for(location)
        && let Some(set) = ctx.view_at::<Set>(location)
    {
        // Measuring all members is affordable only if a good part of them is popped.
        let all = match count > set.len() / 8 {
            true => set.iter().map(bulk_len).sum(),
            false => ctx.keyspace.entry(location).map_or(0, Entry::memory),
        };
        let len = all.div_ceil(set.len().max(1)) * count;
        let copies = match ctx.effects.enabled && (count < set.len() || ctx.args.len() == 2) {
            true => len * PROPAGATED_COPIES + count * 2 * ELEMENT_BYTES,
            false => 0,
        };
        ctx.admit_reply(len, copies)?;
    }
    Ok(())
}

/// Pops `count` random members and writes them to the reply. `count` must be less than the size of
/// the set.
fn pop_some(ctx: &mut Ctx<'_>, count: usize) {
    let (access, key) = (ctx.access(), ctx.arg(1));
    let location = ctx.keyspace.locate(access, key);
    let mut rng = ctx.keyspace.rng.clone();
    let mut removed = Vec::new();
    let popped = ctx
        .keyspace
        .update(access, key, location, |set: &mut Set, context| {
            set.pop_some(count, &mut rng, context, |member| {
                bulk_item(&mut ctx.reply, member);
                if ctx.effects.enabled {
                    removed.push(member.to_vec());
                }
            })
        });
    ctx.keyspace.rng = rng;
    if let Some(table) = popped.result {
        ctx.keyspace
            .lazy_free_queue_mut()
            .lazy_free_value(Value::Set(Set::Table(table)));
    }
    for members in removed.chunks(MEMBERS_PER_SREM) {
        let members = members.iter().map(Vec::as_slice);
        let command: Vec<&[u8]> = [&b"SREM"[..], key].into_iter().chain(members).collect();
        ctx.effects.instead(&command);
    }
}

/// Implements `SRANDMEMBER key [count]`.
pub(crate) fn srandmember(ctx: &mut Ctx<'_>) -> Outcome {
    match ctx.args.len() {
        2 => random_member(ctx),
        3 => random_members(ctx),
        _ => Err(ErrorReply::Syntax),
    }
}

fn random_member(ctx: &mut Ctx<'_>) -> Outcome {
    let location = ctx.locate_for_read::<Set>(ctx.arg(1))?;
    let mut rng = ctx.keyspace.rng.clone();
    let set = ctx.keyspace.entry(location).and_then(Set::view);
    match set.and_then(|set| set.random(&mut rng)) {
        Some(member) => bulk_item(&mut ctx.reply, member),
        None => ctx.reply.null(),
    }
    ctx.keyspace.rng = rng;
    Ok(())
}

fn random_members(ctx: &mut Ctx<'_>) -> Outcome {
    let count = ctx.random_count_arg(2)?;
    let location = ctx.locate_for_read::<Set>(ctx.arg(1))?;
    let mut rng = ctx.keyspace.rng.clone();
    let Some(set) = ctx.keyspace.entry(location).and_then(Set::view) else {
        ctx.reply.array(0);
        return Ok(());
    };
    let (room, reply) = (ctx.room(), &mut ctx.reply);
    let times = count.unsigned_abs();
    if count < 0 {
        reply.array(usize::try_from(times).unwrap_or(usize::MAX));
        set.random_repeating(times, &mut rng, |member| {
            bulk_item(reply, member);
            if reply.is_full() {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        });
    } else {
        let times = usize::try_from(times).unwrap_or(usize::MAX);
        // Only a small sample needs a record of the members drawn.
        if times <= set.len() / 3 {
            room.admit(0, times * ELEMENT_BYTES)?;
        }
        reply.array(times.min(set.len()));
        set.random_distinct(times, &mut rng, |member| bulk_item(reply, member));
    }
    ctx.keyspace.rng = rng;
    Ok(())
}
