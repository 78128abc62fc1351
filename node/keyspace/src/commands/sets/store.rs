//! The SINTERSTORE, SUNIONSTORE and SDIFFSTORE commands.

use super::combine::{Combine, find_sets, sets_at};
use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::encodings::set::{Set, difference, intersection, smallest_first, union};
use crate::events::EventClass;

/// Implements `SINTERSTORE destination key [key ...]`.
pub(crate) fn sinterstore(ctx: &mut Ctx<'_>) -> Outcome {
    let locations = find_sets(ctx, ctx.args.slice(2..))?;
    let set = match smallest_first(sets_at(ctx.keyspace, &locations)) {
        Some(sets) => intersection(&sets, ctx.keyspace.edit_context()),
        None => Set::default(),
    };
    store(ctx, set, "sinterstore");
    Ok(())
}

/// Implements `SUNIONSTORE destination key [key ...]`.
pub(crate) fn sunionstore(ctx: &mut Ctx<'_>) -> Outcome {
    store_combined(ctx, union, "sunionstore")
}

/// Implements `SDIFFSTORE destination key [key ...]`.
pub(crate) fn sdiffstore(ctx: &mut Ctx<'_>) -> Outcome {
    store_combined(ctx, difference, "sdiffstore")
}

fn store_combined(ctx: &mut Ctx<'_>, combine: Combine, event: &'static str) -> Outcome {
    let locations = find_sets(ctx, ctx.args.slice(2..))?;
    let sets: Vec<_> = sets_at(ctx.keyspace, &locations).collect();
    let set = combine(&sets, ctx.keyspace.edit_context()).into_set(ctx.keyspace.hasher());
    store(ctx, set, event);
    Ok(())
}

/// Stores `set` at the destination key, or deletes that key if `set` is empty.
fn store(ctx: &mut Ctx<'_>, set: Set, event: &'static str) {
    let (destination, len) = (ctx.arg(1), set.len());
    let existed = ctx.store(destination, set);
    if len > 0 {
        ctx.notify(EventClass::SET, event, destination);
    } else if existed {
        ctx.notify(EventClass::GENERIC, "del", destination);
    }
    ctx.effects.changed((len > 0 || existed).into());
    ctx.reply.integer(len as i64);
}
