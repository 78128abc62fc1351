//! The BITPOS command.

use super::range::{Unit, resolve};
use super::words::find;
use crate::commands::{Outcome, int_of, text_of};
use crate::ctx::Ctx;
use crate::error_reply::ErrorReply;
use shoal_resp::Args;

/// Implements `BITPOS key bit [start [end [BYTE | BIT]]]`.
pub(crate) fn bitpos(ctx: &mut Ctx<'_>) -> Outcome {
    let (access, args) = (ctx.access(), ctx.args);
    let set = match ctx.int_arg(2)? {
        0 => false,
        1 => true,
        _ => return Err(ErrorReply::Text("ERR The bit argument must be 1 or 0.")),
    };
    let Some(entry) = ctx.keyspace.read(access, ctx.arg(1), ctx.effects) else {
        // A missing key behaves like an infinite run of zero bits.
        ctx.reply.integer(if set { -1 } else { 0 });
        return Ok(());
    };
    let mut digits = itoa::Buffer::new();
    let text = text_of(entry, &mut digits)?;
    let at = range(args, text.len())?.and_then(|(first, last)| {
        let found = find(text, set, first, last);
        // If no `end` argument was given, Redis treats the string as followed by zeros. A search
        // for a 0 that finds none therefore returns the first bit past the end.
        let past_end = (!set && args.len() < 5).then_some(last + 1);
        found.or(past_end)
    });
    ctx.reply.integer(at.map_or(-1, |at| at as i64));
    Ok(())
}

fn range(args: Args<'_>, len: usize) -> Result<Option<(u64, u64)>, ErrorReply> {
    if args.len() > 6 {
        return Err(ErrorReply::Syntax);
    }
    let start = args.get(3).map_or(Ok(0), int_of)?;
    let unit = args.get(5).map_or(Ok(Unit::Byte), Unit::parse)?;
    let end = args.get(4).map_or(Ok(-1), int_of)?;
    Ok(resolve(start, end, unit, len))
}
