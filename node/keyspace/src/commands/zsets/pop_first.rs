//! ZMPOP, BZMPOP, BZPOPMIN and BZPOPMAX, which pop from the first of several keys that exists.

use super::Layout;
use super::pop::{End, admit_pop, pop};
use crate::access::Location;
use crate::blocking::{Awaited, BlockOn};
use crate::commands::{Outcome, is_word};
use crate::ctx::Ctx;
use crate::encodings::zset::Zset;
use crate::error_reply::ErrorReply;
use crate::numbers::parse_int;
use shoal_resp::Args;

/// Implements `BZPOPMIN key [key ...] timeout`.
pub(crate) fn bzpopmin(ctx: &mut Ctx<'_>) -> Outcome {
    pop_or_wait(ctx, End::Min)
}

/// Implements `BZPOPMAX key [key ...] timeout`.
pub(crate) fn bzpopmax(ctx: &mut Ctx<'_>) -> Outcome {
    pop_or_wait(ctx, End::Max)
}

fn pop_or_wait(ctx: &mut Ctx<'_>, end: End) -> Outcome {
    let last = ctx.args.len() - 1;
    let timeout = ctx.timeout_arg(last)?;
    let keys = ctx.args.slice(1..last);
    let Some((key, location)) = first_of(ctx, keys)? else {
        ctx.block(BlockOn::new(Awaited::Zset, keys, timeout));
        return Ok(());
    };
    admit_pop(ctx, location, end, 1)?;
    ctx.reply.array(3);
    ctx.reply.bulk(key);
    pop(ctx, key, location, end, 1, Layout::Flat);
    ctx.effects.instead(&[end.command(), key]);
    Ok(())
}

/// Implements `ZMPOP numkeys key [key ...] MIN|MAX [COUNT count]`.
pub(crate) fn zmpop(ctx: &mut Ctx<'_>) -> Outcome {
    let request = Request::parse(ctx, 1)?;
    match first_of(ctx, request.keys)? {
        Some((key, location)) => pop_some(ctx, key, location, &request)?,
        None => ctx.reply.null_array(),
    }
    Ok(())
}

/// Implements `BZMPOP timeout numkeys key [key ...] MIN|MAX [COUNT count]`.
pub(crate) fn bzmpop(ctx: &mut Ctx<'_>) -> Outcome {
    let request = Request::parse(ctx, 2)?;
    let timeout = ctx.timeout_arg(1)?;
    match first_of(ctx, request.keys)? {
        Some((key, location)) => pop_some(ctx, key, location, &request)?,
        None => ctx.block(BlockOn::new(Awaited::Zset, request.keys, timeout)),
    }
    Ok(())
}

/// The parsed arguments of ZMPOP or BZMPOP.
struct Request<'a> {
    keys: Args<'a>,
    end: End,
    count: usize,
}

impl<'a> Request<'a> {
    fn parse(ctx: &Ctx<'a>, number_at: usize) -> Result<Self, ErrorReply> {
        let positive = |at: usize, text| {
            let number = parse_int(ctx.arg(at)).filter(|&number| number > 0);
            let number = number.and_then(|number| usize::try_from(number).ok());
            number.ok_or(ErrorReply::Text(text))
        };
        let keys = positive(number_at, "ERR numkeys should be greater than 0")?;
        let end_at = (number_at + 1).saturating_add(keys);
        let end = match ctx.args.get(end_at) {
            Some(word) if is_word(word, "MIN") => End::Min,
            Some(word) if is_word(word, "MAX") => End::Max,
            _ => return Err(ErrorReply::Syntax),
        };
        let mut count = None;
        let mut at = end_at + 1;
        while at < ctx.args.len() {
            if count.is_some() || !is_word(ctx.arg(at), "COUNT") || at + 1 == ctx.args.len() {
                return Err(ErrorReply::Syntax);
            }
            count = Some(positive(at + 1, "ERR count should be greater than 0")?);
            at += 2;
        }
        Ok(Self {
            keys: ctx.args.slice(number_at + 1..end_at),
            end,
            count: count.unwrap_or(1),
        })
    }
}

/// Returns the first of `keys` that exists, and its location.
fn first_of<'a>(
    ctx: &mut Ctx<'_>,
    keys: Args<'a>,
) -> Result<Option<(&'a [u8], Location)>, ErrorReply> {
    for key in keys {
        let location = ctx.locate_for_write::<Zset>(key)?;
        if location.exists() {
            return Ok(Some((key, location)));
        }
    }
    Ok(None)
}

fn pop_some(ctx: &mut Ctx<'_>, key: &[u8], location: Location, request: &Request<'_>) -> Outcome {
    let count = admit_pop(ctx, location, request.end, request.count)?;
    ctx.reply.array(2);
    ctx.reply.bulk(key);
    ctx.reply.array(count);
    pop(ctx, key, location, request.end, count, Layout::Pairs);
    let mut digits = itoa::Buffer::new();
    let count = digits.format(count).as_bytes();
    ctx.effects.instead(&[request.end.command(), key, count]);
    Ok(())
}
