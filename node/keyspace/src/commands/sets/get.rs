//! Commands that read a single set.

use crate::commands::{Outcome, bulk_item};
use crate::ctx::Ctx;
use crate::encodings::collection::Collection as _;
use crate::encodings::set::{Set, SetRef};
use crate::error_reply::ErrorReply;
use shoal_rdb::listpack::Element;

/// Returns the set at the command's key, or `None` if the key does not exist.
fn read<'c>(ctx: &'c mut Ctx<'_>) -> Result<Option<SetRef<'c>>, ErrorReply> {
    let key = ctx.arg(1);
    ctx.read_as::<Set>(key)
}

/// Implements `SCARD key`.
pub(crate) fn scard(ctx: &mut Ctx<'_>) {
    match read(ctx).map(|set| set.map_or(0, SetRef::len)) {
        Ok(len) => ctx.reply.integer(len as i64),
        Err(error) => ctx.write_error(&error),
    }
}

/// Implements `SMEMBERS key`.
pub(crate) fn smembers(ctx: &mut Ctx<'_>) -> Outcome {
    let (access, key) = (ctx.access(), ctx.arg(1));
    let entry = ctx.keyspace.read(access, key, ctx.effects);
    let set = entry.map(|entry| Set::view(entry).ok_or(ErrorReply::WrongType));
    let set = set.transpose()?;
    ctx.reply.set(set.map_or(0, SetRef::len));
    for member in set.into_iter().flat_map(SetRef::iter) {
        bulk_item(&mut ctx.reply, member);
    }
    Ok(())
}

/// Implements `SISMEMBER key member`.
pub(crate) fn sismember(ctx: &mut Ctx<'_>) -> Outcome {
    reply_membership(ctx, |_| {})
}

/// Implements `SMISMEMBER key member [member ...]`.
pub(crate) fn smismember(ctx: &mut Ctx<'_>) -> Outcome {
    reply_membership(ctx, |ctx| ctx.reply.array(ctx.args.len().saturating_sub(2)))
}

/// Replies 1 or 0 for each member argument, depending on whether the set contains it.
///
/// `begin` is called once the key's type has been checked. SMISMEMBER uses it to write the array
/// header.
#[inline]
fn reply_membership(ctx: &mut Ctx<'_>, begin: impl FnOnce(&mut Ctx<'_>)) -> Outcome {
    let (access, key) = (ctx.access(), ctx.arg(1));
    let location = ctx.keyspace.read_location(access, key, ctx.effects);
    if let Some(entry) = ctx.keyspace.entry(location) {
        Set::view(entry).ok_or(ErrorReply::WrongType)?;
    }
    begin(ctx);
    let set = ctx.keyspace.entry(location).and_then(Set::view);
    for member in ctx.args.iter().skip(2) {
        let found =
            set.is_some_and(|set| set.contains(Element::Str(member), ctx.keyspace.hasher()));
        ctx.reply.integer(found.into());
    }
    Ok(())
}
