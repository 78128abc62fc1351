//! ZRANGE and its older forms.

use super::query::{By, Form, Query};
use super::{Layout, zset_at};
use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::encodings::zset::Zset;

/// Implements `ZRANGE key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]`.
pub(crate) fn zrange(ctx: &mut Ctx<'_>) -> Outcome {
    reply_range(ctx, None, None)
}

/// Implements `ZREVRANGE key start stop [WITHSCORES]`.
pub(crate) fn zrevrange(ctx: &mut Ctx<'_>) -> Outcome {
    reply_range(ctx, Some(By::Rank), Some(true))
}

/// Implements `ZRANGEBYSCORE key min max [WITHSCORES] [LIMIT offset count]`.
pub(crate) fn zrangebyscore(ctx: &mut Ctx<'_>) -> Outcome {
    reply_range(ctx, Some(By::Score), Some(false))
}

/// Implements `ZREVRANGEBYSCORE key max min [WITHSCORES] [LIMIT offset count]`.
pub(crate) fn zrevrangebyscore(ctx: &mut Ctx<'_>) -> Outcome {
    reply_range(ctx, Some(By::Score), Some(true))
}

/// Implements `ZRANGEBYLEX key min max [LIMIT offset count]`.
pub(crate) fn zrangebylex(ctx: &mut Ctx<'_>) -> Outcome {
    reply_range(ctx, Some(By::Lex), Some(false))
}

/// Implements `ZREVRANGEBYLEX key max min [LIMIT offset count]`.
pub(crate) fn zrevrangebylex(ctx: &mut Ctx<'_>) -> Outcome {
    reply_range(ctx, Some(By::Lex), Some(true))
}

fn reply_range(ctx: &mut Ctx<'_>, by: Option<By>, reverse: Option<bool>) -> Outcome {
    let form = Form {
        key_at: 1,
        by,
        reverse,
        may_have_scores: true,
    };
    let query = Query::parse(ctx, form)?;
    let location = ctx.locate_for_read::<Zset>(ctx.arg(1))?;
    let Some(zset) = zset_at(ctx.keyspace, location) else {
        ctx.reply.array(0);
        return Ok(());
    };
    let layout = Layout::new(query.with_scores, &ctx.reply);
    layout.write(&mut ctx.reply, query.select(zset));
    Ok(())
}
