//! The LPOP, RPOP and LMPOP commands.

use super::record_popped;
use crate::access::Location;
use crate::commands::{Outcome, bulk_item, is_word};
use crate::ctx::Ctx;
use crate::encodings::list::{Direction, End, Limits, List};
use crate::error_reply::ErrorReply;
use crate::numbers::parse_int;
use crate::reply_room::bulk_len;

const COUNT_NOT_POSITIVE: ErrorReply = ErrorReply::Text("ERR count should be greater than 0");

/// Implements `LPOP key [count]`.
pub(crate) fn lpop(ctx: &mut Ctx<'_>) -> Outcome {
    pop(ctx, End::Left)
}

/// Implements `RPOP key [count]`.
pub(crate) fn rpop(ctx: &mut Ctx<'_>) -> Outcome {
    pop(ctx, End::Right)
}

fn pop(ctx: &mut Ctx<'_>, end: End) -> Outcome {
    match ctx.args.len() {
        2 => pop_one(ctx, end),
        3 => pop_several(ctx, end),
        _ => Err(ErrorReply::Arity(end.pop_event())),
    }
}

fn pop_one(ctx: &mut Ctx<'_>, end: End) -> Outcome {
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<List>(key)?;
    if location.exists() {
        admit_pop(ctx, location, end, 1)?;
        pop_reply(ctx, key, location, end);
    } else {
        ctx.reply.null();
    }
    Ok(())
}

fn pop_several(ctx: &mut Ctx<'_>, end: End) -> Outcome {
    let count = parse_int(ctx.arg(2)).and_then(|count| usize::try_from(count).ok());
    let count = count.ok_or(ErrorReply::NotPositive)?;
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<List>(key)?;
    if !location.exists() {
        ctx.reply.null_array();
    } else if count == 0 {
        ctx.reply.array(0);
    } else {
        admit_pop(ctx, location, end, count)?;
        pop_range_reply(ctx, key, location, end, count);
    }
    Ok(())
}

/// Implements `LMPOP numkeys key [key ...] LEFT|RIGHT [COUNT count]`.
pub(crate) fn lmpop(ctx: &mut Ctx<'_>) -> Outcome {
    let request = PopRequest::parse(ctx, 1)?;
    if !request.pop_first(ctx)? {
        ctx.reply.null_array();
    }
    Ok(())
}

/// The parsed arguments of LMPOP or BLMPOP.
#[derive(Clone, Copy, Debug)]
pub(super) struct PopRequest {
    first_key: usize,
    keys_end: usize,
    end: End,
    count: usize,
}

impl PopRequest {
    /// Parses the arguments, starting with `numkeys` at index `number_at`.
    pub(super) fn parse(ctx: &Ctx<'_>, number_at: usize) -> Result<Self, ErrorReply> {
        let positive = |at| {
            let number = parse_int(ctx.arg(at)).and_then(|number| usize::try_from(number).ok());
            number.filter(|&number| number > 0)
        };
        let keys =
            positive(number_at).ok_or(ErrorReply::Text("ERR numkeys should be greater than 0"))?;
        let first_key = number_at + 1;
        let keys_end = first_key.checked_add(keys).ok_or(ErrorReply::Syntax)?;
        let mut request = Self {
            first_key,
            keys_end,
            end: super::end_arg(ctx, keys_end)?,
            count: 1,
        };
        match ctx.args.len() - keys_end {
            1 => {}
            3 if is_word(ctx.arg(keys_end + 1), "COUNT") => {
                request.count = positive(keys_end + 2).ok_or(COUNT_NOT_POSITIVE)?;
            }
            _ => return Err(request.options_error(ctx)),
        }
        Ok(request)
    }

    /// Returns the error for arguments after LEFT or RIGHT that are not exactly `COUNT count`.
    fn options_error(&self, ctx: &Ctx<'_>) -> ErrorReply {
        let (word, number) = (self.keys_end + 1, self.keys_end + 2);
        let counted = is_word(ctx.arg(word), "COUNT") && ctx.args.len() > number;
        if counted && parse_int(ctx.arg(number)).is_none_or(|count| count < 1) {
            COUNT_NOT_POSITIVE
        } else {
            ErrorReply::Syntax
        }
    }

    pub(super) fn keys<'a>(
        &self,
        ctx: &Ctx<'a>,
    ) -> impl Iterator<Item = &'a [u8]> + Clone + use<'a> {
        ctx.args.slice(self.first_key..self.keys_end).iter()
    }

    /// Pops from the first list that exists, and replies with its key and the elements. Returns
    /// `false` without replying if none exists.
    pub(super) fn pop_first(&self, ctx: &mut Ctx<'_>) -> Result<bool, ErrorReply> {
        for key in self.keys(ctx) {
            let location = ctx.locate_for_write::<List>(key)?;
            if !location.exists() {
                continue;
            }
            admit_pop(ctx, location, self.end, self.count)?;
            ctx.reply.array(2);
            ctx.reply.bulk(key);
            let popped = pop_range_reply(ctx, key, location, self.end, self.count);
            let (command, mut digits) = (self.end.pop_command(), itoa::Buffer::new());
            ctx.effects
                .instead(&[command, key, digits.format(popped).as_bytes()]);
            return Ok(true);
        }
        Ok(false)
    }
}

/// Checks that a reply with up to `count` elements of the list at `location` has room.
#[inline]
pub(super) fn admit_pop(ctx: &mut Ctx<'_>, location: Location, end: End, count: usize) -> Outcome {
    if ctx.may_lack_room_for(location)
        && let Some(list) = ctx.view_at::<List>(location)
    {
        let (first, direction) = match end {
            End::Left => (0, Direction::Forward),
            End::Right => (list.len().saturating_sub(1), Direction::Backward),
        };
        let mut len = 0;
        match count {
            1 => len = list.peek(end).map_or(0, bulk_len),
            _ => list.for_each_in_range(first, count, direction, |it| len += bulk_len(it)),
        }
        ctx.admit_reply(len, 0)?;
    }
    Ok(())
}

/// Pops one element from the list at `location` and replies with it.
#[inline]
pub(super) fn pop_reply(ctx: &mut Ctx<'_>, key: &[u8], location: Location, end: End) {
    let (access, reply) = (ctx.access(), &mut ctx.reply);
    let popped = ctx
        .keyspace
        .update::<List, _>(access, key, location, |list, context| {
            if let Some(element) = list.as_ref().peek(end) {
                bulk_item(reply, element);
            }
            list.remove_end(end, &Limits::of(context.options));
        });
    record_popped(ctx, key, end, 1, popped.emptied);
}

/// Pops up to `count` elements from the list at `location` into the reply. Returns their number.
fn pop_range_reply(
    ctx: &mut Ctx<'_>,
    key: &[u8],
    location: Location,
    end: End,
    count: usize,
) -> usize {
    let (access, reply) = (ctx.access(), &mut ctx.reply);
    let popped = ctx
        .keyspace
        .update::<List, _>(access, key, location, |list, context| {
            let len = list.as_ref().len();
            let count = count.min(len);
            reply.array(count);
            let (from, first, direction) = match end {
                End::Left => (0, 0, Direction::Forward),
                End::Right => (len - count, len - 1, Direction::Backward),
            };
            list.as_ref()
                .for_each_in_range(first, count, direction, |element| bulk_item(reply, element));
            list.remove(from, count, &Limits::of(context.options));
            count
        });
    record_popped(ctx, key, end, popped.result, popped.emptied);
    popped.result
}
