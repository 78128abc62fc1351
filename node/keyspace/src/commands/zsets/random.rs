//! The ZRANDMEMBER command.

use rand_core::Rng;

use super::{Layout, zset_at};
use crate::commands::{Outcome, bulk_item, is_word};
use crate::ctx::Ctx;
use crate::encodings::random::{below, distinct_below};
use crate::encodings::zset::{Zset, ZsetRef};
use crate::error_reply::ErrorReply;
use crate::room::ELEMENT_BYTES;
use shoal_resp::ReplyWriter;

/// Implements `ZRANDMEMBER key [count [WITHSCORES]]`.
pub(crate) fn zrandmember(ctx: &mut Ctx<'_>) -> Outcome {
    if ctx.args.len() > 2 {
        random_members(ctx)
    } else {
        random_member(ctx)
    }
}

fn random_member(ctx: &mut Ctx<'_>) -> Outcome {
    let location = ctx.locate_for_read::<Zset>(ctx.arg(1))?;
    let mut rng = ctx.keyspace.rng.clone();
    match zset_at(ctx.keyspace, location).and_then(|zset| zset.random(&mut rng)) {
        Some((member, _)) => bulk_item(&mut ctx.reply, member),
        None => ctx.reply.null(),
    }
    ctx.keyspace.rng = rng;
    Ok(())
}

fn random_members(ctx: &mut Ctx<'_>) -> Outcome {
    let count = ctx.random_count_arg(2)?;
    let with_scores = match ctx.args.len() {
        3 => false,
        4 if is_word(ctx.arg(3), "WITHSCORES") => true,
        _ => return Err(ErrorReply::Syntax),
    };
    if with_scores && count.unsigned_abs() > (i64::MAX / 2) as u64 {
        return Err(ErrorReply::OutOfRange);
    }
    let location = ctx.locate_for_read::<Zset>(ctx.arg(1))?;
    let mut rng = ctx.keyspace.rng.clone();
    let Some(zset) = zset_at(ctx.keyspace, location) else {
        ctx.reply.array(0);
        return Ok(());
    };
    let layout = Layout::new(with_scores, &ctx.reply);
    let times = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    if count < 0 {
        layout.begin(&mut ctx.reply, times);
        repeating(zset, times, &mut rng, &mut ctx.reply, layout);
    } else {
        if times < zset.len() {
            ctx.room().admit(0, times * ELEMENT_BYTES)?;
        }
        distinct(zset, times, &mut rng, &mut ctx.reply, layout);
    }
    ctx.keyspace.rng = rng;
    Ok(())
}

/// Writes `times` members sampled with replacement, without an array header.
fn repeating<R: Rng>(
    zset: ZsetRef<'_>,
    times: usize,
    rng: &mut R,
    reply: &mut ReplyWriter<'_>,
    layout: Layout,
) {
    // Accessing a listpack-encoded set by index takes linear time, so collect the members into a
    // vector once instead of scanning for every draw.
    let listed: Vec<_> = match zset {
        ZsetRef::Pack(_) if times > 1 => zset.iter().collect(),
        _ => Vec::new(),
    };
    for _ in 0..times {
        let drawn = if listed.is_empty() {
            zset.random(rng)
        } else {
            listed.get(below(rng, listed.len())).copied()
        };
        if let Some((member, score)) = drawn {
            layout.member(reply, member, score);
        }
        if reply.is_full() {
            return;
        }
    }
}

/// Writes an array of up to `times` members sampled without replacement.
fn distinct<R: Rng>(
    zset: ZsetRef<'_>,
    times: usize,
    rng: &mut R,
    reply: &mut ReplyWriter<'_>,
    layout: Layout,
) {
    let len = zset.len();
    if times >= len {
        return layout.write(reply, zset.iter());
    }
    let ranks = distinct_below(rng, len, times);
    layout.begin(reply, times);
    if let ZsetRef::Tree(_) = zset {
        for &rank in &ranks {
            for (member, score) in zset.walk(rank..rank + 1, false) {
                layout.member(reply, member, score);
            }
        }
    } else {
        for (rank, (member, score)) in zset.iter().enumerate() {
            if ranks.contains(&rank) {
                layout.member(reply, member, score);
            }
        }
    }
}
