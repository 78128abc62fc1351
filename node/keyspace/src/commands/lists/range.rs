//! The LLEN, LINDEX, LRANGE and LTRIM commands.

use super::{absolute, list_of, record_removed, span};
use crate::commands::{Outcome, bulk_item};
use crate::ctx::Ctx;
use crate::encodings::list::{Direction, Limits, List, ListRef};

/// Implements `LLEN key`.
pub(crate) fn llen(ctx: &mut Ctx<'_>) -> Outcome {
    let key = ctx.arg(1);
    let len = ctx.read_as::<List>(key)?.map_or(0, ListRef::len);
    ctx.reply.integer(len as i64);
    Ok(())
}

/// Implements `LINDEX key index`.
pub(crate) fn lindex(ctx: &mut Ctx<'_>) -> Outcome {
    let (access, key, index) = (ctx.access(), ctx.arg(1), ctx.int_arg(2));
    let entry = ctx.keyspace.read(access, key, ctx.effects);
    let Some(list) = entry.map(list_of).transpose()? else {
        ctx.reply.null();
        return Ok(());
    };
    match absolute(index?, list.len()).and_then(|index| list.get(index)) {
        Some(element) => bulk_item(&mut ctx.reply, element),
        None => ctx.reply.null(),
    }
    Ok(())
}

/// Implements `LRANGE key start stop`.
pub(crate) fn lrange(ctx: &mut Ctx<'_>) -> Outcome {
    let (start, end) = (ctx.int_arg(2)?, ctx.int_arg(3)?);
    let (access, key) = (ctx.access(), ctx.arg(1));
    let entry = ctx.keyspace.read(access, key, ctx.effects);
    let Some(list) = entry.map(list_of).transpose()? else {
        ctx.reply.array(0);
        return Ok(());
    };
    let range = span(start, end, list.len());
    ctx.reply.array(range.len());
    list.for_each_in_range(range.start, range.len(), Direction::Forward, |element| {
        bulk_item(&mut ctx.reply, element);
    });
    Ok(())
}

/// Implements `LTRIM key start stop`.
pub(crate) fn ltrim(ctx: &mut Ctx<'_>) -> Outcome {
    let (start, end) = (ctx.int_arg(2)?, ctx.int_arg(3)?);
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<List>(key)?;
    if location.exists() {
        let cut = ctx.update::<List, _>(key, location, |list, context| {
            let (len, limits) = (list.as_ref().len(), Limits::of(context.options));
            let kept = span(start, end, len);
            list.remove(kept.end, len - kept.end, &limits);
            list.remove(0, kept.start, &limits);
            len - kept.len()
        });
        record_removed(ctx, key, "ltrim", cut.result, cut.emptied);
        if !ctx.keyspace.signals.is_idle() {
            // As in Redis, signal the key as modified (for WATCH) even if no element was removed.
            ctx.keyspace
                .signals
                .touched(location.hash, location.db, key);
        }
    }
    ctx.reply.ok();
    Ok(())
}
