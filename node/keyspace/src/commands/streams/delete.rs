//! The XDEL command.

use super::args::ids_from;
use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::encodings::stream::Stream;
use crate::events::EventClass;

/// Implements `XDEL key id [id ...]`.
pub(crate) fn xdel(ctx: &mut Ctx<'_>) -> Outcome {
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<Stream>(key)?;
    if !location.exists() {
        ctx.reply.integer(0);
        return Ok(());
    }
    // Parse all IDs first, so that an invalid ID deletes nothing.
    let ids = ids_from(ctx, 2)?;
    let updated = ctx.update::<Stream, _>(key, location, |stream, _| {
        ids.into_iter().filter(|id| stream.delete(*id)).count()
    });
    let deleted = updated.result as u64;
    if deleted > 0 {
        ctx.notify(EventClass::STREAM, "xdel", key);
        ctx.effects.changed(deleted);
    }
    ctx.reply.integer(deleted.cast_signed());
    Ok(())
}
