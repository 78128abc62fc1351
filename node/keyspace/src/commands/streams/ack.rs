//! The XACK and XNACK commands.

use super::args::{ids_from, strict_id};
use super::{group_location, note_pending, stream_location};
use crate::commands::{Outcome, is_word};
use crate::ctx::Ctx;
use crate::encodings::stream::id::until_nul;
use crate::encodings::stream::{Entries, Group, Pending, Stream, StreamId};
use crate::error_reply::ErrorReply;
use crate::numbers::parse_int;

/// Implements `XACK key group id [id ...]`.
pub(crate) fn xack(ctx: &mut Ctx<'_>) -> Outcome {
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

/// Implements `XNACK key group SILENT | FAIL | FATAL IDS numids id [id ...] [RETRYCOUNT count]
/// [FORCE]`, which takes pending entries from their consumers so that any consumer can claim them
/// immediately.
pub(crate) fn xnack(ctx: &mut Ctx<'_>) -> Outcome {
    let (key, name) = (ctx.arg(1), ctx.arg(2));
    let location = group_location(ctx, key, name)?;
    let nack = Nack::parse(ctx)?;
    let released = ctx
        .keyspace
        .update_metadata(location, |stream: &mut Stream| {
            stream.edit_group(name, |group, entries, _| {
                let ids = nack.ids.iter();
                ids.filter(|id| nack.apply(**id, group, entries)).count()
            })
        });
    let released = released.unwrap_or(0) as u64;
    if released > 0 {
        note_pending(ctx, key, Pending::unowned(0).time);
    }
    ctx.effects.changed(released);
    ctx.reply.integer(released.cast_signed());
    Ok(())
}

/// The parsed arguments of XNACK.
#[derive(Debug)]
struct Nack {
    ids: Vec<StreamId>,
    count: NewCount,
    force: bool,
}

/// The effect of XNACK on the delivery count of an entry.
#[derive(Clone, Copy, Debug)]
enum NewCount {
    Decrement,
    Keep,
    Set(u64),
}

impl Nack {
    fn parse(ctx: &Ctx<'_>) -> Result<Self, ErrorReply> {
        let mut count = match ctx.arg(3) {
            mode if is_word(mode, "SILENT") => NewCount::Decrement,
            mode if is_word(mode, "FAIL") => NewCount::Keep,
            mode if is_word(mode, "FATAL") => NewCount::Set(Pending::FATAL),
            _ => return Err(ErrorReply::Text("ERR mode must be SILENT, FAIL, or FATAL")),
        };
        let (mut ids, mut force, mut at) = (None, false, 4);
        while at < ctx.args.len() {
            let (option, more) = (ctx.arg(at), ctx.args.len() - at - 1);
            if more > 0 && is_word(option, "IDS") {
                let given = parse_int(ctx.arg(at + 1))
                    .and_then(|given| usize::try_from(given).ok())
                    .filter(|given| *given > 0)
                    .ok_or(ErrorReply::Text("ERR numids must be a positive integer"))?;
                if given >= more {
                    return Err(ErrorReply::Text("ERR number of IDs doesn't match numids"));
                }
                ids = Some(ctx.args.slice(at + 2..at + 2 + given));
                at += 2 + given;
            } else if more > 0 && is_word(option, "RETRYCOUNT") {
                let given = u64::try_from(ctx.int_arg(at + 1)?)
                    .map_err(|_| ErrorReply::Text("ERR Invalid RETRYCOUNT value, must be >= 0"))?;
                count = NewCount::Set(given);
                at += 2;
            } else if is_word(option, "FORCE") {
                force = true;
                at += 1;
            } else {
                let text = [b"ERR Unrecognized XNACK option '", until_nul(option), b"'"];
                return Err(ErrorReply::Quoting(text.concat()));
            }
        }
        let ids = ids.ok_or(ErrorReply::Text("ERR syntax error, expected IDS keyword"))?;
        let ids = ids.iter().map(strict_id).collect::<Result<_, _>>()?;
        Ok(Self { ids, count, force })
    }

    /// Makes the entry `id` pending without an owner. Returns `false` if the entry is not pending,
    /// unless FORCE was given and the stream contains the entry.
    fn apply(&self, id: StreamId, group: &mut Group, entries: Entries<'_>) -> bool {
        let before = match group.pending(id) {
            Some(pending) => pending.count.min(Pending::FATAL),
            None if self.force && entries.get(id).is_some() => 0,
            None => return false,
        };
        let count = match self.count {
            NewCount::Decrement => before.saturating_sub(1),
            NewCount::Keep => before,
            NewCount::Set(count) => count,
        };
        group.assign(id, Pending::unowned(count));
        true
    }
}
