//! The HRANDFIELD command.

use core::ops::ControlFlow;

use shoal_resp::{ReplyWriter, Version};

use super::hash_of;
use crate::commands::{Outcome, bulk_item, is_word};
use crate::ctx::Ctx;
use crate::encodings::hash::Pair;
use crate::error_reply::ErrorReply;

/// Implements `HRANDFIELD key [count [WITHVALUES]]`.
pub(crate) fn hrandfield(ctx: &mut Ctx<'_>) -> Outcome {
    if ctx.args.len() > 2 {
        random_fields(ctx)
    } else {
        random_field(ctx)
    }
}

fn random_field(ctx: &mut Ctx<'_>) -> Outcome {
    let (access, key) = (ctx.access(), ctx.arg(1));
    let location = ctx.keyspace.read_location(access, key, ctx.effects);
    let mut rng = ctx.keyspace.rng.clone();
    let hash = ctx.keyspace.entry(location).map(hash_of).transpose()?;
    let now = access.now_for_fields();
    match hash.and_then(|hash| hash.random(now, &mut rng)) {
        Some((field, _)) => bulk_item(&mut ctx.reply, field),
        None => {
            ctx.reply.null();
            ctx.note_field_read(key, None);
        }
    }
    ctx.keyspace.rng = rng;
    Ok(())
}

fn random_fields(ctx: &mut Ctx<'_>) -> Outcome {
    let (count, with_values) = count_args(ctx)?;
    let (access, key) = (ctx.access(), ctx.arg(1));
    let location = ctx.keyspace.read_location(access, key, ctx.effects);
    let mut rng = ctx.keyspace.rng.clone();
    let Some(hash) = ctx.keyspace.entry(location).map(hash_of).transpose()? else {
        ctx.reply.array(0);
        return Ok(());
    };
    let times = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    if count > 0 {
        // The list of the chosen pairs exists twice while it grows.
        ctx.room()
            .admit(0, times.min(hash.len()) * 2 * size_of::<Pair<'_>>())?;
    }
    let (reply, now) = (&mut ctx.reply, access.now_for_fields());
    if count < 0 && hash.random(now, &mut rng).is_none() {
        reply.array(0);
        ctx.note_field_read(key, None);
    } else if count < 0 {
        begin(reply, times, with_values);
        hash.random_repeating(count.unsigned_abs(), now, &mut rng, |pair| {
            push(reply, pair, with_values);
            if reply.is_full() {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        });
    } else {
        let chosen = hash.random_distinct(times, now, &mut rng);
        let has_all = chosen.len() < times && hash.has_ttls();
        begin(reply, chosen.len(), with_values);
        chosen
            .into_iter()
            .for_each(|pair| push(reply, pair, with_values));
        if has_all {
            ctx.note_field_read(key, None);
        }
    }
    ctx.keyspace.rng = rng;
    Ok(())
}

/// Parses `count [WITHVALUES]`.
fn count_args(ctx: &Ctx<'_>) -> Result<(i64, bool), ErrorReply> {
    let count = ctx.random_count_arg(2)?;
    let with_values = match ctx.args.len() {
        3 => false,
        4 if is_word(ctx.arg(3), "WITHVALUES") => true,
        _ => return Err(ErrorReply::Syntax),
    };
    if with_values && count.unsigned_abs() > (i64::MAX / 2) as u64 {
        return Err(ErrorReply::OutOfRange);
    }
    Ok((count, with_values))
}

/// Writes the array header. WITHVALUES replies are nested pairs in RESP3 and flat in RESP2.
fn begin(reply: &mut ReplyWriter<'_>, pairs: usize, with_values: bool) {
    let flat = with_values && reply.version() == Version::Resp2;
    reply.array(if flat { pairs.saturating_mul(2) } else { pairs });
}

fn push(reply: &mut ReplyWriter<'_>, (field, value): Pair<'_>, with_values: bool) {
    if with_values && reply.version() == Version::Resp3 {
        reply.array(2);
    }
    bulk_item(reply, field);
    if with_values {
        bulk_item(reply, value);
    }
}
