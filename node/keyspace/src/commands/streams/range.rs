//! The XRANGE, XREVRANGE and XLEN commands.

use super::args::{end_of_range, start_of_range};
use super::reply::write_entries;
use super::stream_location;
use crate::commands::{Outcome, is_word};
use crate::ctx::Ctx;
use crate::encodings::stream::Stream;
use crate::error_reply::ErrorReply;

/// Implements `XLEN key`.
pub(crate) fn xlen(ctx: &mut Ctx<'_>) -> Outcome {
    let location = stream_location(ctx, ctx.arg(1))?;
    let length = ctx
        .view_at::<Stream>(location)
        .map_or(0, |stream| stream.metadata().length);
    ctx.reply.integer(length.cast_signed());
    Ok(())
}

/// Implements `XRANGE key start end [COUNT count]`.
pub(crate) fn xrange(ctx: &mut Ctx<'_>) -> Outcome {
    list(ctx, false)
}

/// Implements `XREVRANGE key end start [COUNT count]`.
pub(crate) fn xrevrange(ctx: &mut Ctx<'_>) -> Outcome {
    list(ctx, true)
}

fn list(ctx: &mut Ctx<'_>, backwards: bool) -> Outcome {
    let (start_at, end_at) = if backwards { (3, 2) } else { (2, 3) };
    let start = start_of_range(ctx.arg(start_at))?;
    let end = end_of_range(ctx.arg(end_at))?;
    let count = count_option(ctx)?;
    let location = stream_location(ctx, ctx.arg(1))?;
    let Some(stream) = ctx.keyspace.entry(location).and_then(super::stream_in) else {
        ctx.reply.array(0);
        return Ok(());
    };
    let count = match count {
        Some(0) => {
            ctx.reply.null_array();
            return Ok(());
        }
        count => count.unwrap_or(usize::MAX),
    };
    let (entries, reply) = (stream.entries(), &mut ctx.reply);
    if backwards {
        write_entries(reply, entries.range_back(start, end).take(count));
    } else {
        write_entries(reply, entries.range(start, end).take(count));
    }
    Ok(())
}

/// Parses the COUNT option; `None` if it is absent. If it is repeated, the last one applies.
fn count_option(ctx: &Ctx<'_>) -> Result<Option<usize>, ErrorReply> {
    let (mut count, mut at) = (None, 4);
    while at < ctx.args.len() {
        if !is_word(ctx.arg(at), "COUNT") || at + 1 == ctx.args.len() {
            return Err(ErrorReply::Syntax);
        }
        let wanted = ctx.int_arg(at + 1)?.max(0);
        count = Some(usize::try_from(wanted).unwrap_or(usize::MAX));
        at += 2;
    }
    Ok(count)
}
