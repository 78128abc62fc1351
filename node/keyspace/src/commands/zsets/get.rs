//! Commands that read scores, ranks and member counts.

use super::{lex_range, score_range, zset_at};
use crate::commands::{Outcome, is_word};
use crate::ctx::Ctx;
use crate::encodings::zset::{Range, Zset};
use crate::error_reply::ErrorReply;

/// Implements `ZCARD key`.
pub(crate) fn zcard(ctx: &mut Ctx<'_>) -> Outcome {
    ctx.locate_for_read::<Zset>(ctx.arg(1)).map(|location| {
        let len = zset_at(ctx.keyspace, location).map_or(0, |zset| zset.len());
        ctx.reply.integer(len as i64);
    })
}

/// Implements `ZSCORE key member`.
pub(crate) fn zscore(ctx: &mut Ctx<'_>) -> Outcome {
    ctx.locate_for_read::<Zset>(ctx.arg(1)).map(|location| {
        let zset = zset_at(ctx.keyspace, location);
        match zset.and_then(|zset| zset.score(ctx.arg(2), ctx.keyspace.hasher())) {
            Some(score) => ctx.reply.double(score),
            None => ctx.reply.null(),
        }
    })
}

/// Implements `ZMSCORE key member [member ...]`.
pub(crate) fn zmscore(ctx: &mut Ctx<'_>) -> Outcome {
    ctx.locate_for_read::<Zset>(ctx.arg(1)).map(|location| {
        let (zset, members) = (zset_at(ctx.keyspace, location), ctx.args.slice(2..));
        ctx.reply.array(members.len());
        for member in members {
            match zset.and_then(|zset| zset.score(member, ctx.keyspace.hasher())) {
                Some(score) => ctx.reply.double(score),
                None => ctx.reply.null(),
            }
        }
    })
}

/// Implements `ZRANK key member [WITHSCORE]`.
pub(crate) fn zrank(ctx: &mut Ctx<'_>) -> Outcome {
    reply_rank(ctx, "zrank", |rank, _| rank)
}

/// Implements `ZREVRANK key member [WITHSCORE]`.
pub(crate) fn zrevrank(ctx: &mut Ctx<'_>) -> Outcome {
    reply_rank(ctx, "zrevrank", |rank, len| len - 1 - rank)
}

fn reply_rank(
    ctx: &mut Ctx<'_>,
    command: &'static str,
    from: fn(rank: usize, len: usize) -> usize,
) -> Outcome {
    let with_score = match ctx.args.len() {
        0..=3 => false,
        4 if is_word(ctx.arg(3), "WITHSCORE") => true,
        4 => return Err(ErrorReply::Syntax),
        _ => return Err(ErrorReply::Arity(command)),
    };
    let location = ctx.locate_for_read::<Zset>(ctx.arg(1))?;
    let zset = zset_at(ctx.keyspace, location);
    let found = zset.and_then(|zset| {
        let (rank, score) = zset.rank(ctx.arg(2), ctx.keyspace.hasher())?;
        Some((from(rank, zset.len()), score))
    });
    match found {
        None if with_score => ctx.reply.null_array(),
        None => ctx.reply.null(),
        Some((rank, score)) => {
            if with_score {
                ctx.reply.array(2);
            }
            ctx.reply.integer(rank as i64);
            if with_score {
                ctx.reply.double(score);
            }
        }
    }
    Ok(())
}

/// Implements `ZCOUNT key min max`.
pub(crate) fn zcount(ctx: &mut Ctx<'_>) -> Outcome {
    let range = score_range(ctx.arg(2), ctx.arg(3)).map(Range::Scores);
    range.and_then(|range| reply_count(ctx, &range))
}

/// Implements `ZLEXCOUNT key min max`.
pub(crate) fn zlexcount(ctx: &mut Ctx<'_>) -> Outcome {
    let range = lex_range(ctx.arg(2), ctx.arg(3)).map(Range::Lex);
    range.and_then(|range| reply_count(ctx, &range))
}

fn reply_count(ctx: &mut Ctx<'_>, range: &Range<'_>) -> Outcome {
    let location = ctx.locate_for_read::<Zset>(ctx.arg(1))?;
    let ranks = zset_at(ctx.keyspace, location).map(|zset| zset.ranks(range));
    ctx.reply
        .integer(ranks.map_or(0, |ranks| ranks.len() as i64));
    Ok(())
}
