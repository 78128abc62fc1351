//! ZPOPMIN and ZPOPMAX, and the pop logic shared with their multi-key and blocking variants.

use shoal_resp::Version;

use super::{Layout, zset_at};
use crate::access::Location;
use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::encodings::zset::Zset;
use crate::error_reply::ErrorReply;
use crate::events::EventClass;
use crate::numbers::parse_int;
use crate::reply_room::bulk_len;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum End {
    Min,
    Max,
}

impl End {
    /// Returns the ranks of the `count` members at this end, among `len`.
    fn ranks(self, count: usize, len: usize) -> core::ops::Range<usize> {
        match self {
            Self::Min => 0..count.min(len),
            Self::Max => len.saturating_sub(count)..len,
        }
    }

    const fn event(self) -> &'static str {
        match self {
            Self::Min => "zpopmin",
            Self::Max => "zpopmax",
        }
    }

    /// Returns `ZPOPMIN` or `ZPOPMAX`, the command that is propagated to replicas for a pop from
    /// this end of the sorted set.
    pub(super) const fn command(self) -> &'static [u8] {
        match self {
            Self::Min => b"ZPOPMIN",
            Self::Max => b"ZPOPMAX",
        }
    }
}

/// Implements `ZPOPMIN key [count]`.
pub(crate) fn zpopmin(ctx: &mut Ctx<'_>) -> Outcome {
    pop_end(ctx, End::Min)
}

/// Implements `ZPOPMAX key [count]`.
pub(crate) fn zpopmax(ctx: &mut Ctx<'_>) -> Outcome {
    pop_end(ctx, End::Max)
}

fn pop_end(ctx: &mut Ctx<'_>, end: End) -> Outcome {
    let count = match ctx.args.len() {
        2 => None,
        3 => {
            let count = parse_int(ctx.arg(2)).and_then(|count| usize::try_from(count).ok());
            Some(count.ok_or(ErrorReply::NotPositive)?)
        }
        _ => return Err(ErrorReply::Syntax),
    };
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<Zset>(key)?;
    // Each member and its score form a nested array only in RESP3 with a count argument. Otherwise,
    // the reply is a flat array.
    let layout = match ctx.reply.version() {
        Version::Resp3 if count.is_some() => Layout::Pairs,
        _ => Layout::Flat,
    };
    let count = count.unwrap_or(1);
    if !location.exists() || count == 0 {
        ctx.reply.array(0);
        return Ok(());
    }
    let popped = admit_pop(ctx, location, end, count)?;
    layout.begin(&mut ctx.reply, popped);
    pop(ctx, key, location, end, popped, layout);
    Ok(())
}

/// Returns `count`, capped at the size of the sorted set at `location`, if a reply with that many
/// members has room.
pub(super) fn admit_pop(
    ctx: &mut Ctx<'_>,
    location: Location,
    end: End,
    count: usize,
) -> Result<usize, ErrorReply> {
    /// The most bytes of a score in a reply, with the header of its pair.
    const SCORE_LEN: usize = 36;
    let Some(zset) = zset_at(ctx.keyspace, location) else {
        return Ok(0);
    };
    let count = count.min(zset.len());
    if ctx.may_lack_room_for(location) {
        let members = zset.walk(end.ranks(count, zset.len()), false);
        let len = members
            .map(|(member, _)| bulk_len(member) + SCORE_LEN)
            .sum();
        ctx.admit_reply(len, 0)?;
    }
    Ok(count)
}

/// Pops `count` members and writes them to the reply. The caller must have written the array
/// header, so the sorted set must have at least `count` members.
pub(super) fn pop(
    ctx: &mut Ctx<'_>,
    key: &[u8],
    location: Location,
    end: End,
    count: usize,
    layout: Layout,
) {
    let access = ctx.access();
    let reply = &mut ctx.reply;
    let updated = ctx
        .keyspace
        .update(access, key, location, |zset: &mut Zset, context| {
            let ranks = end.ranks(count, zset.as_ref().len());
            for (member, score) in zset.as_ref().walk(ranks.clone(), end == End::Max) {
                layout.member(reply, member, score);
            }
            zset.remove_ranks(ranks, context.hasher)
        });
    ctx.effects.changed(updated.result as u64);
    ctx.notify(EventClass::ZSET, end.event(), key);
    if updated.emptied {
        ctx.notify(EventClass::GENERIC, "del", key);
    }
}
