//! The XACK command.

use super::args::ids_from;
use super::stream_location;
use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::encodings::stream::Stream;

/// Implements `XACK key group id [id ...]`.
pub(crate) fn xack(ctx: &mut Ctx<'_>) {
    let outcome = try_xack(ctx);
    ctx.reply_if_error(outcome);
}

fn try_xack(ctx: &mut Ctx<'_>) -> Outcome {
    let (key, name) = (ctx.arg(1), ctx.arg(2));
    let location = stream_location(ctx, key)?;
    let stream = ctx.view_at::<Stream>(location);
    if stream.and_then(|stream| stream.group(name)).is_none() {
        ctx.reply.integer(0);
        return Ok(());
    }
    let ids = ids_from(ctx, 3)?;
    let released = ctx
        .keyspace
        .update_metadata(location, |stream: &mut Stream| {
            stream.edit_group(name, |group, _, _| {
                ids.into_iter().filter(|id| group.release(*id)).count()
            })
        });
    let acknowledged = released.unwrap_or(0) as u64;
    ctx.effects.changed(acknowledged);
    ctx.reply.integer(acknowledged.cast_signed());
    Ok(())
}
