//! The ZRANGESTORE, ZUNIONSTORE, ZINTERSTORE and ZDIFFSTORE commands.

use super::algebra::Aggregate;
use super::combine::{Form as CombineForm, Operation, Request};
use super::query::{Form, Query};
use super::{Destination, zset_at};
use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::encodings::zset::{Zset, sort};
use crate::entry::Entry;
use crate::events::EventClass;
use crate::room::{ELEMENT_BYTES, Extent};

/// Maximum number of members in each `ZADD` of [`propagate_result`].
const MEMBERS_PER_COMMAND: usize = 1024;

/// Implements `ZRANGESTORE dst src min max [BYSCORE|BYLEX] [REV] [LIMIT offset count]`.
pub(crate) fn zrangestore(ctx: &mut Ctx<'_>) -> Outcome {
    let form = Form {
        key_at: 2,
        by: None,
        reverse: None,
        may_have_scores: false,
    };
    let query = Query::parse(ctx, form)?;
    let location = ctx.locate_for_read::<Zset>(ctx.arg(2))?;
    let mut result = Zset::default();
    let mut destination = Destination::Key;
    if let Some(zset) = zset_at(ctx.keyspace, location) {
        if zset.depends_on_encoding(&query.range) {
            destination = Destination::PropagatedKey;
        }
        let context = ctx.keyspace.edit_context();
        let selected = query.select(zset);
        let (count, text) = (
            selected.len(),
            ctx.keyspace.entry(location).map_or(0, Entry::memory),
        );
        let admit = |extent| destination.admit(ctx, extent, ELEMENT_BYTES);
        admit(Extent { count, text })
            .or_else(|_| admit(Extent::of(query.select(zset).map(|it| it.0))))?;
        let mut members = Vec::from_iter(selected);
        let is_large = members.len() > context.options.zset_max_listpack_entries;
        result = if is_large && query.is_by_rank() {
            sort(&mut members);
            Zset::from_sorted(&members, context)?
        } else {
            Zset::from_members(members, context)?
        };
    }
    ctx.room().end_probe()?;
    if matches!(destination, Destination::PropagatedKey) {
        propagate_result(ctx, ctx.arg(1), &result);
    }
    store_result(ctx, ctx.arg(1), result, "zrangestore");
    Ok(())
}

/// Implements `ZUNIONSTORE destination numkeys key [key ...] [WEIGHTS weight [weight ...]]
/// [AGGREGATE function]`.
pub(crate) fn zunionstore(ctx: &mut Ctx<'_>) -> Outcome {
    store_combined(ctx, "zunionstore", Operation::Union)
}

/// Implements `ZINTERSTORE destination numkeys key [key ...] [WEIGHTS weight [weight ...]]
/// [AGGREGATE function]`.
pub(crate) fn zinterstore(ctx: &mut Ctx<'_>) -> Outcome {
    store_combined(ctx, "zinterstore", Operation::Intersection)
}

/// Implements `ZDIFFSTORE destination numkeys key [key ...]`.
pub(crate) fn zdiffstore(ctx: &mut Ctx<'_>) -> Outcome {
    store_combined(ctx, "zdiffstore", Operation::Difference)
}

fn store_combined(ctx: &mut Ctx<'_>, name: &'static str, operation: Operation) -> Outcome {
    let form = CombineForm {
        name,
        operation,
        numkeys_at: 2,
        replies: false,
        counts: false,
    };
    let request = Request::parse(ctx, form)?;
    let to = match request.aggregate {
        Aggregate::Count => Destination::PropagatedKey,
        _ => Destination::Key,
    };
    operation.admit(ctx, &request.locations, to)?;
    let result = Zset::from_sorted(&request.combine(ctx.keyspace), ctx.keyspace.edit_context())?;
    if matches!(request.aggregate, Aggregate::Count) {
        propagate_result(ctx, ctx.arg(1), &result);
    }
    store_result(ctx, ctx.arg(1), result, name);
    Ok(())
}

/// Propagates `DEL` and `ZADD` commands that replace `key` with `result`. Call this for a command
/// with an option that some supported replicas lack, or whose result could differ on a replica.
pub(crate) fn propagate_result(ctx: &mut Ctx<'_>, key: &[u8], result: &Zset) {
    if !ctx.effects.enabled {
        return;
    }
    ctx.effects.instead(&[b"DEL", key]);
    let mut members = result.as_ref().iter().peekable();
    while members.peek().is_some() {
        let batch = members.by_ref().take(MEMBERS_PER_COMMAND);
        // `Debug` prints the shortest text that parses back to the same score.
        let pairs =
            batch.flat_map(|(member, score)| [format!("{score:?}").into(), member.to_vec()]);
        let args: Vec<Vec<u8>> = pairs.collect();
        let command = [b"ZADD", key]
            .into_iter()
            .chain(args.iter().map(Vec::as_slice));
        ctx.effects.instead(&command.collect::<Vec<_>>());
    }
}

/// Replaces `key` with `result`, or deletes `key` if `result` is empty, and replies with the size.
pub(crate) fn store_result(ctx: &mut Ctx<'_>, key: &[u8], result: Zset, event: &'static str) {
    let count = result.as_ref().len();
    let existed = ctx.store(key, result);
    ctx.reply.integer(count as i64);
    if count > 0 {
        ctx.effects.changed(1);
        ctx.notify(EventClass::ZSET, event, key);
    } else if existed {
        ctx.effects.changed(1);
        ctx.notify(EventClass::GENERIC, "del", key);
    }
}
