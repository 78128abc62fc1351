//! Blocking list commands. Each is propagated as its non-blocking equivalent.

use super::pop::{PopRequest, admit_pop, pop_reply};
use super::transfer::{Ends, Moved};
use crate::blocking::{Awaited, BlockOn, NullReply};
use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::encodings::list::{End, List};
use crate::error_reply::ErrorReply;

/// Implements `BLPOP key [key ...] timeout`.
pub(crate) fn blpop(ctx: &mut Ctx<'_>) -> Outcome {
    pop_first(ctx, End::Left)
}

/// Implements `BRPOP key [key ...] timeout`.
pub(crate) fn brpop(ctx: &mut Ctx<'_>) -> Outcome {
    pop_first(ctx, End::Right)
}

fn pop_first(ctx: &mut Ctx<'_>, end: End) -> Outcome {
    let last = ctx.args.len() - 1;
    let timeout = ctx.timeout_arg(last)?;
    let keys = ctx.args.slice(1..last).iter();
    for key in keys.clone() {
        let location = ctx.locate_for_write::<List>(key)?;
        if location.exists() {
            admit_pop(ctx, location, end, 1)?;
            ctx.reply.array(2);
            ctx.reply.bulk(key);
            pop_reply(ctx, key, location, end);
            ctx.effects.instead(&[end.pop_command(), key]);
            return Ok(());
        }
    }
    ctx.block(BlockOn::new(Awaited::List, keys, timeout));
    Ok(())
}

/// Implements `BLMPOP timeout numkeys key [key ...] LEFT|RIGHT [COUNT count]`.
pub(crate) fn blmpop(ctx: &mut Ctx<'_>) -> Outcome {
    let request = PopRequest::parse(ctx, 2)?;
    let timeout = ctx.timeout_arg(1)?;
    if !request.pop_first(ctx)? {
        ctx.block(BlockOn::new(Awaited::List, request.keys(ctx), timeout));
    }
    Ok(())
}

/// Implements `BLMOVE source destination LEFT|RIGHT LEFT|RIGHT timeout`.
pub(crate) fn blmove(ctx: &mut Ctx<'_>) -> Outcome {
    let ends = Ends::parse(ctx)?;
    if transfer_or_block(ctx, ends, 5)? == Moved::Element {
        let (source, destination) = (ctx.arg(1), ctx.arg(2));
        let (from, to) = (ctx.arg(3), ctx.arg(4));
        ctx.effects
            .instead(&[b"LMOVE", source, destination, from, to]);
    }
    Ok(())
}

/// Implements `BRPOPLPUSH source destination timeout`.
pub(crate) fn brpoplpush(ctx: &mut Ctx<'_>) -> Outcome {
    if transfer_or_block(ctx, Ends::RIGHT_TO_LEFT, 3)? == Moved::Element {
        let (source, destination) = (ctx.arg(1), ctx.arg(2));
        ctx.effects.instead(&[b"RPOPLPUSH", source, destination]);
    }
    Ok(())
}

fn transfer_or_block(
    ctx: &mut Ctx<'_>,
    ends: Ends,
    timeout_at: usize,
) -> Result<Moved, ErrorReply> {
    let timeout = ctx.timeout_arg(timeout_at)?;
    let moved = ends.transfer(ctx)?;
    if moved == Moved::Nothing {
        let source = ctx.arg(1);
        let mut on = BlockOn::new(Awaited::List, [source], timeout);
        on.when_forbidden = NullReply::Bulk;
        ctx.block(on);
    }
    Ok(moved)
}
