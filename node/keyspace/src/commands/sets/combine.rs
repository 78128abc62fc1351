//! Intersections, unions and differences.

use core::ops::ControlFlow;

use crate::access::Location;
use crate::commands::zsets::{Destination, Operation, SEARCHED_MAX};
use crate::commands::{Outcome, bulk_item, is_word};
use crate::ctx::Ctx;
use crate::encodings::collection::Collection as _;
use crate::encodings::set::{
    Combined, Set, SetRef, difference, difference_copies_first, intersect, smallest_first, union,
};
use crate::error_reply::ErrorReply;
use crate::keyspace::Keyspace;
use crate::numbers::parse_int;
use crate::room::Shortage;
use crate::value::Value;
use shoal_resp::Args;

/// Implements `SINTER key [key ...]`.
pub(crate) fn sinter(ctx: &mut Ctx<'_>) -> Outcome {
    let locations = find_sets(ctx, ctx.args.slice(1..))?;
    let (mark, mut count) = (ctx.reply.mark(), 0);
    if let Some(sets) = smallest_first(sets_at(ctx.keyspace, &locations)) {
        intersect(&sets, ctx.keyspace.hasher(), |member| {
            bulk_item(&mut ctx.reply, member);
            count += 1;
            ControlFlow::Continue(())
        });
    }
    ctx.reply.set_since(mark, count);
    Ok(())
}

/// Implements `SINTERCARD numkeys key [key ...] [LIMIT limit]`.
pub(crate) fn sintercard(ctx: &mut Ctx<'_>) -> Outcome {
    try_sintercard(ctx).map(|count| ctx.reply.integer(count))
}

fn try_sintercard(ctx: &mut Ctx<'_>) -> Result<i64, ErrorReply> {
    let (keys, limit) = card_args(ctx)?;
    let locations = find_sets(ctx, keys)?;
    let mut count = 0;
    if let Some(sets) = smallest_first(sets_at(ctx.keyspace, &locations)) {
        intersect(&sets, ctx.keyspace.hasher(), |_| {
            count += 1;
            if count == limit {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        });
    }
    Ok(count)
}

/// Parses the arguments of SINTERCARD into the keys and the LIMIT, which is 0 for no limit.
fn card_args<'a>(ctx: &Ctx<'a>) -> Result<(Args<'a>, i64), ErrorReply> {
    let positive = parse_int(ctx.arg(1)).filter(|&count| count > 0);
    let count = positive.ok_or(ErrorReply::Text("ERR numkeys should be greater than 0"))?;
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    if count > ctx.args.len().saturating_sub(2) {
        let text = "ERR Number of keys can't be greater than number of args";
        return Err(ErrorReply::Text(text));
    }
    let (keys, mut limit) = (ctx.args.slice(2..2 + count), 0);
    let mut options = ctx.args.slice(2 + count..).iter();
    while let Some(word) = options.next() {
        let Some(value) = options.next().filter(|_| is_word(word, "LIMIT")) else {
            return Err(ErrorReply::Syntax);
        };
        limit = parse_int(value)
            .filter(|&limit| limit >= 0)
            .ok_or(ErrorReply::Text("ERR LIMIT can't be negative"))?;
    }
    Ok((keys, limit))
}

/// Implements `SUNION key [key ...]`.
pub(crate) fn sunion(ctx: &mut Ctx<'_>) -> Outcome {
    reply_combined(ctx, Operation::Union)
}

/// Implements `SDIFF key [key ...]`.
pub(crate) fn sdiff(ctx: &mut Ctx<'_>) -> Outcome {
    reply_combined(ctx, Operation::Difference)
}

/// Checks that a union or a difference has room.
pub(super) fn admit(
    ctx: &Ctx<'_>,
    operation: Operation,
    locations: &[Location],
    to: Destination,
) -> Result<(), Shortage> {
    let sets = || Vec::from_iter(sets_at(ctx.keyspace, locations));
    match operation == Operation::Difference && difference_copies_first(&sets()) {
        true => operation.admit(ctx, &locations[..1], Destination::Key),
        false => operation.admit(ctx, locations, to),
    }
}

/// Computes a union or a difference.
pub(super) fn combine<'k>(
    keyspace: &'k Keyspace,
    operation: Operation,
    locations: &[Location],
) -> Combined<'k> {
    let sets: Vec<_> = sets_at(keyspace, locations).collect();
    match operation == Operation::Union {
        true => union(&sets, keyspace.edit_context()),
        false => difference(&sets, keyspace.edit_context()),
    }
}

fn reply_combined(ctx: &mut Ctx<'_>, operation: Operation) -> Outcome {
    let locations = find_sets(ctx, ctx.args.slice(1..))?;
    let admitted = admit(ctx, operation, &locations, Destination::Reply);
    if admitted.is_err() && locations.len() <= SEARCHED_MAX {
        // This is slower, but needs only the memory of the reply.
        let (mark, mut count) = (ctx.reply.mark(), 0);
        operation.visit(ctx.keyspace, &locations, &mut |member| {
            bulk_item(&mut ctx.reply, member);
            count += 1;
        });
        ctx.reply.set_since(mark, count);
        return Ok(());
    }
    admitted?;
    match combine(ctx.keyspace, operation, &locations) {
        Combined::Large(members) => {
            ctx.reply.set(members.len());
            for member in members {
                bulk_item(&mut ctx.reply, member);
            }
        }
        Combined::Set(set) => {
            ctx.reply.set(set.len());
            for member in set.as_ref().iter() {
                bulk_item(&mut ctx.reply, member);
            }
            let queue = ctx.keyspace.lazy_free_queue_mut();
            queue.lazy_free_value(Value::Set(set));
        }
    }
    Ok(())
}

/// Looks up `keys` for reading, and checks that each existing key holds a set.
pub(super) fn find_sets(ctx: &mut Ctx<'_>, keys: Args<'_>) -> Result<Vec<Location>, ErrorReply> {
    ctx.locate_all(keys, |entry| Set::view(entry).is_some())
}

/// Returns the set at each location, or `None` for a missing key.
pub(super) fn sets_at<'k>(
    keyspace: &'k Keyspace,
    locations: &[Location],
) -> impl Iterator<Item = Option<SetRef<'k>>> {
    locations
        .iter()
        .map(|&location| keyspace.entry(location).and_then(Set::view))
}
