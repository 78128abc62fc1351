//! The PFADD command.

use super::{change, hll_of};
use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::error_reply::ErrorReply;
use crate::events::EventClass;

/// Implements `PFADD key [element ...]`.
pub(crate) fn pfadd(ctx: &mut Ctx<'_>) -> Outcome {
    let (access, key, elements) = (ctx.access(), ctx.arg(1), ctx.args.slice(2..));
    let location = ctx.keyspace.find_for_write(access, key, ctx.effects);
    if let Some(entry) = ctx.keyspace.entry(location) {
        hll_of(entry)?;
    }
    let created = !location.exists();
    let mut raised = u64::from(created);
    let added = change(ctx, key, location, |hll| {
        for element in elements.iter() {
            raised += u64::from(hll.add(element)?);
        }
        if raised > 0 {
            hll.mark_stale();
        }
        Ok(())
    });
    // A corrupt HyperLogLog can fail partway through. Record the changes before returning the
    // error, so that the elements that were already added are still replicated.
    ctx.effects.changed(raised);
    added.map_err(ErrorReply::from)?;
    if raised > 0 {
        ctx.notify(EventClass::STRING, "pfadd", key);
    }
    ctx.reply.integer(i64::from(raised > 0));
    Ok(())
}
