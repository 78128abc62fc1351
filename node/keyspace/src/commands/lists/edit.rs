//! The LSET, LINSERT and LREM commands.

use core::ops::ControlFlow;

use super::{absolute, record_removed};
use crate::commands::{Outcome, is_word};
use crate::ctx::Ctx;
use crate::encodings::list::{Direction, End, Limits, List, ListRef};
use crate::encodings::pack::Needle;
use crate::error_reply::ErrorReply;
use crate::events::EventClass;

/// Implements `LSET key index element`.
pub(crate) fn lset(ctx: &mut Ctx<'_>) -> Outcome {
    let (key, text) = (ctx.arg(1), ctx.arg(3));
    let location = ctx.locate_for_write::<List>(key)?;
    if !location.exists() {
        return Err(ErrorReply::NoSuchKey);
    }
    let index = ctx.int_arg(2)?;
    let set = ctx.update::<List, _>(key, location, |list, context| {
        let (len, limits) = (list.as_ref().len(), Limits::of(context.options));
        // Redis converts a listpack to a quicklist before it checks the index. Do so too, so that
        // `OBJECT ENCODING` matches even if the index is out of range.
        list.make_room(text.len(), 1, &limits);
        let index = absolute(index, len).filter(|&index| index < len);
        if let Some(index) = index {
            list.set(index, text, &limits);
        }
        index.is_some()
    });
    if !set.result {
        return Err(ErrorReply::Text("ERR index out of range"));
    }
    ctx.notify(EventClass::LIST, "lset", key);
    ctx.effects.changed(1);
    ctx.reply.ok();
    Ok(())
}

/// Implements `LINSERT key BEFORE|AFTER pivot element`.
pub(crate) fn linsert(ctx: &mut Ctx<'_>) -> Outcome {
    let side = match ctx.arg(2) {
        word if is_word(word, "AFTER") => End::Right,
        word if is_word(word, "BEFORE") => End::Left,
        _ => return Err(ErrorReply::Syntax),
    };
    let (key, pivot, text) = (ctx.arg(1), ctx.arg(3), ctx.arg(4));
    let location = ctx.locate_for_write::<List>(key)?;
    if !location.exists() {
        ctx.reply.integer(0);
        return Ok(());
    }
    let inserted = ctx.update::<List, _>(key, location, |list, context| {
        let limits = Limits::of(context.options);
        list.make_room(text.len(), 1, &limits);
        let pivot = index_of(list.as_ref(), pivot)?;
        list.insert(pivot, side, text, &limits);
        Some(list.as_ref().len())
    });
    match inserted.result {
        Some(len) => {
            ctx.notify(EventClass::LIST, "linsert", key);
            ctx.effects.changed(1);
            ctx.reply.integer(len as i64);
        }
        None => ctx.reply.integer(-1),
    }
    Ok(())
}

/// Returns the index of the first element equal to `text`.
fn index_of(list: ListRef<'_>, text: &[u8]) -> Option<usize> {
    let (wanted, mut index, mut found) = (Needle::new(text), 0, None);
    list.try_for_each(0, Direction::Forward, |element| {
        if wanted.is(element) {
            found = Some(index);
            return ControlFlow::Break(());
        }
        index += 1;
        ControlFlow::Continue(())
    });
    found
}

/// Implements `LREM key count element`.
pub(crate) fn lrem(ctx: &mut Ctx<'_>) -> Outcome {
    let count = ctx.int_arg(2)?;
    let direction = if count < 0 {
        Direction::Backward
    } else {
        Direction::Forward
    };
    let max = match count.unsigned_abs() {
        0 => usize::MAX,
        max => usize::try_from(max).unwrap_or(usize::MAX),
    };
    let (key, text) = (ctx.arg(1), ctx.arg(3));
    let location = ctx.locate_for_write::<List>(key)?;
    if !location.exists() {
        ctx.reply.integer(0);
        return Ok(());
    }
    let removed = ctx.update::<List, _>(key, location, |list, context| {
        list.remove_equal(text, max, direction, &Limits::of(context.options))
    });
    if removed.result > 0 {
        record_removed(ctx, key, "lrem", removed.result, removed.emptied);
    }
    ctx.reply.integer(removed.result as i64);
    Ok(())
}
