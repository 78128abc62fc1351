//! The SINTERSTORE, SUNIONSTORE and SDIFFSTORE commands.

use super::combine::{admit, combine, find_sets, sets_at};
use crate::commands::Outcome;
use crate::commands::zsets::{Destination, Operation};
use crate::ctx::Ctx;
use crate::encodings::set::{Set, intersection, smallest_first};
use crate::events::EventClass;

/// Implements `SINTERSTORE destination key [key ...]`.
pub(crate) fn sinterstore(ctx: &mut Ctx<'_>) -> Outcome {
    let locations = find_sets(ctx, ctx.args.slice(2..))?;
    Operation::Intersection.admit(ctx, &locations, Destination::Key)?;
    let set = match smallest_first(sets_at(ctx.keyspace, &locations)) {
        Some(sets) => intersection(&sets, ctx.keyspace.edit_context()),
        None => Set::default(),
    };
    store(ctx, set, "sinterstore");
    Ok(())
}

/// Implements `SUNIONSTORE destination key [key ...]`.
pub(crate) fn sunionstore(ctx: &mut Ctx<'_>) -> Outcome {
    store_combined(ctx, Operation::Union, "sunionstore")
}

/// Implements `SDIFFSTORE destination key [key ...]`.
pub(crate) fn sdiffstore(ctx: &mut Ctx<'_>) -> Outcome {
    store_combined(ctx, Operation::Difference, "sdiffstore")
}

fn store_combined(ctx: &mut Ctx<'_>, operation: Operation, event: &'static str) -> Outcome {
    let locations = find_sets(ctx, ctx.args.slice(2..))?;
    admit(ctx, operation, &locations, Destination::Key)?;
    let set = combine(ctx.keyspace, operation, &locations).into_set(ctx.keyspace.hasher());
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
