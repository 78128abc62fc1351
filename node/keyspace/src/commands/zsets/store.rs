//! The ZRANGESTORE, ZUNIONSTORE, ZINTERSTORE and ZDIFFSTORE commands.

use super::combine::{Form as CombineForm, Operation, Request};
use super::query::{Form, Query};
use super::{read_location, zset_at};
use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::encodings::zset::Zset;
use crate::events::EventClass;

/// Implements `ZRANGESTORE dst src min max [BYSCORE|BYLEX] [REV] [LIMIT offset count]`.
pub(crate) fn zrangestore(ctx: &mut Ctx<'_>) {
    let outcome = try_zrangestore(ctx);
    ctx.reply_if_error(outcome);
}

fn try_zrangestore(ctx: &mut Ctx<'_>) -> Outcome {
    let form = Form {
        key_at: 2,
        by: None,
        reverse: None,
        may_have_scores: false,
    };
    let query = Query::parse(ctx, form)?;
    let location = read_location(ctx, ctx.arg(2))?;
    let mut result = Zset::default();
    if let Some(zset) = zset_at(ctx.keyspace, location) {
        let (context, mut digits) = (ctx.keyspace.edit_context(), itoa::Buffer::new());
        let members = query.select(zset);
        if query.is_by_rank() {
            result = Zset::for_members(members.len(), context);
        }
        for (member, score) in members {
            result.set(member.text(&mut digits), score, context)?;
        }
    }
    store_result(ctx, ctx.arg(1), result, "zrangestore");
    Ok(())
}

/// Implements `ZUNIONSTORE destination numkeys key [key ...] [WEIGHTS weight [weight ...]]
/// [AGGREGATE SUM|MIN|MAX]`.
pub(crate) fn zunionstore(ctx: &mut Ctx<'_>) {
    let outcome = store_combined(ctx, "zunionstore", Operation::Union);
    ctx.reply_if_error(outcome);
}

/// Implements `ZINTERSTORE destination numkeys key [key ...] [WEIGHTS weight [weight ...]]
/// [AGGREGATE SUM|MIN|MAX]`.
pub(crate) fn zinterstore(ctx: &mut Ctx<'_>) {
    let outcome = store_combined(ctx, "zinterstore", Operation::Intersection);
    ctx.reply_if_error(outcome);
}

/// Implements `ZDIFFSTORE destination numkeys key [key ...]`.
pub(crate) fn zdiffstore(ctx: &mut Ctx<'_>) {
    let outcome = store_combined(ctx, "zdiffstore", Operation::Difference);
    ctx.reply_if_error(outcome);
}

fn store_combined(ctx: &mut Ctx<'_>, name: &'static str, operation: Operation) -> Outcome {
    let form = CombineForm {
        name,
        operation,
        numkeys_at: 2,
        replies: false,
        counts: false,
    };
    let result = Request::parse(ctx, form)?.combine(ctx)?;
    let result = Zset::from_tree(result, ctx.keyspace.edit_context());
    store_result(ctx, ctx.arg(1), result, name);
    Ok(())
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
