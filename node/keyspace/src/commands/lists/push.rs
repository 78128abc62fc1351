//! The LPUSH, RPUSH, LPUSHX and RPUSHX commands.

use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::encodings::list::{End, Limits, List};
use crate::events::EventClass;

/// Implements `LPUSH key element [element ...]`.
pub(crate) fn lpush(ctx: &mut Ctx<'_>) -> Outcome {
    push(ctx, End::Left, Missing::Create)
}

/// Implements `RPUSH key element [element ...]`.
pub(crate) fn rpush(ctx: &mut Ctx<'_>) -> Outcome {
    push(ctx, End::Right, Missing::Create)
}

/// Implements `LPUSHX key element [element ...]`.
pub(crate) fn lpushx(ctx: &mut Ctx<'_>) -> Outcome {
    push(ctx, End::Left, Missing::Leave)
}

/// Implements `RPUSHX key element [element ...]`.
pub(crate) fn rpushx(ctx: &mut Ctx<'_>) -> Outcome {
    push(ctx, End::Right, Missing::Leave)
}

/// The action to take if the key does not exist.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Missing {
    Create,
    Leave,
}

fn push(ctx: &mut Ctx<'_>, end: End, missing: Missing) -> Outcome {
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<List>(key)?;
    if missing == Missing::Leave && !location.exists() {
        ctx.reply.integer(0);
        return Ok(());
    }
    let texts = ctx.args.slice(2..);
    let pushed = ctx.update::<List, _>(key, location, |list, context| {
        list.push_all(end, texts.iter(), &Limits::of(context.options));
        list.as_ref().len()
    });
    ctx.reply.integer(pushed.result as i64);
    ctx.notify(EventClass::LIST, end.push_event(), key);
    ctx.effects.changed(texts.len() as u64);
    Ok(())
}
