//! Removal of members by name, rank, score or lexicographic range.

use super::{lex_range, score_range};
use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::encodings::collection::Updated;
use crate::encodings::zset::{Range, Zset};
use crate::events::EventClass;

/// Implements `ZREM key member [member ...]`.
pub(crate) fn zrem(ctx: &mut Ctx<'_>) -> Outcome {
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<Zset>(key)?;
    let members = ctx.args.slice(2..);
    let updated = ctx.update(key, location, |zset: &mut Zset, context| {
        let removed = members
            .iter()
            .filter(|member| zset.remove(member, context.hasher).is_some());
        removed.count()
    });
    reply_if_error(ctx, updated, "zrem");
    Ok(())
}

/// Implements `ZREMRANGEBYRANK key start stop`.
pub(crate) fn zremrangebyrank(ctx: &mut Ctx<'_>) -> Outcome {
    let first = ctx.int_arg(2);
    let range = first.and_then(|first| Ok(Range::Ranks(first, ctx.int_arg(3)?)));
    range.and_then(|range| remove_range(ctx, &range, "zremrangebyrank"))
}

/// Implements `ZREMRANGEBYSCORE key min max`.
pub(crate) fn zremrangebyscore(ctx: &mut Ctx<'_>) -> Outcome {
    let range = score_range(ctx.arg(2), ctx.arg(3)).map(Range::Scores);
    range.and_then(|range| remove_range(ctx, &range, "zremrangebyscore"))
}

/// Implements `ZREMRANGEBYLEX key min max`.
pub(crate) fn zremrangebylex(ctx: &mut Ctx<'_>) -> Outcome {
    let range = lex_range(ctx.arg(2), ctx.arg(3)).map(Range::Lex);
    range.and_then(|range| remove_range(ctx, &range, "zremrangebylex"))
}

fn remove_range(ctx: &mut Ctx<'_>, range: &Range<'_>, event: &'static str) -> Outcome {
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<Zset>(key)?;
    let mut exact_ranks = None;
    let updated = ctx.update(key, location, |zset: &mut Zset, context| {
        let ranks = zset.as_ref().ranks(range);
        if !ranks.is_empty() && zset.as_ref().depends_on_encoding(range) {
            exact_ranks = Some([ranks.start, ranks.end - 1].map(|rank| rank.to_string()));
        }
        zset.remove_ranks(ranks, context.hasher)
    });
    if let Some([first, last]) = exact_ranks {
        ctx.effects
            .instead(&[b"ZREMRANGEBYRANK", key, first.as_bytes(), last.as_bytes()]);
    }
    reply_if_error(ctx, updated, event);
    Ok(())
}

fn reply_if_error(ctx: &mut Ctx<'_>, updated: Updated<usize>, event: &'static str) {
    let key = ctx.arg(1);
    if updated.result > 0 {
        ctx.notify(EventClass::ZSET, event, key);
    }
    if updated.emptied {
        ctx.notify(EventClass::GENERIC, "del", key);
    }
    ctx.effects.changed(updated.result as u64);
    ctx.reply.integer(updated.result as i64);
}
