//! Commands that read hashes.

use super::hash_of;
use crate::commands::{Outcome, bulk_item};
use crate::ctx::Ctx;
use crate::encodings::hash::{Hash, HashRef};
use crate::encodings::string::SHARED_LEN_MIN;
use shoal_rdb::listpack::Element;
use shoal_resp::ReplyWriter;

/// Implements `HGET key field`.
pub(crate) fn hget(ctx: &mut Ctx<'_>) -> Outcome {
    let (access, key, field) = (ctx.access(), ctx.arg(1), ctx.arg(2));
    let location = ctx.keyspace.read_location(access, key, ctx.effects);
    let hash = ctx.keyspace.entry(location).map(hash_of).transpose()?;
    let (hasher, now) = (ctx.keyspace.hasher(), access.now_for_fields());
    let value = hash.and_then(|hash| hash.get(field, hasher, now));
    let is_long = matches!(value, Some(Element::Str(text)) if text.len() >= SHARED_LEN_MIN);
    let shared = hash
        .filter(|_| is_long)
        .and_then(|hash| hash.shared_value(field, hasher));
    match (shared, value) {
        (Some(string), _) => ctx.reply_shared(string),
        (None, Some(value)) => bulk_item(&mut ctx.reply, value),
        (None, None) => ctx.reply.null(),
    }
    Ok(())
}

/// Implements `HEXISTS key field`.
pub(crate) fn hexists(ctx: &mut Ctx<'_>) -> Outcome {
    with_field(ctx, |reply, value| reply.integer(value.is_some().into()))
}

/// Implements `HSTRLEN key field`.
pub(crate) fn hstrlen(ctx: &mut Ctx<'_>) -> Outcome {
    with_field(ctx, |reply, value| {
        reply.integer(value.map_or(0, |value| value.text(&mut itoa::Buffer::new()).len() as i64));
    })
}

/// Looks up the field of a `COMMAND key field` request, and calls `reply` with its value, or with
/// `None` if the field does not exist.
#[inline]
fn with_field(
    ctx: &mut Ctx<'_>,
    reply: impl FnOnce(&mut ReplyWriter<'_>, Option<Element<'_>>),
) -> Outcome {
    let (access, key, field) = (ctx.access(), ctx.arg(1), ctx.arg(2));
    let location = ctx.keyspace.read_location(access, key, ctx.effects);
    let hash = ctx.keyspace.entry(location).map(hash_of).transpose()?;
    let now = access.now_for_fields();
    let value = hash.and_then(|hash| hash.get(field, ctx.keyspace.hasher(), now));
    reply(&mut ctx.reply, value);
    Ok(())
}

/// Implements `HMGET key field [field ...]`.
pub(crate) fn hmget(ctx: &mut Ctx<'_>) -> Outcome {
    let (access, key) = (ctx.access(), ctx.arg(1));
    let location = ctx.keyspace.read_location(access, key, ctx.effects);
    let hash = ctx.keyspace.entry(location).map(hash_of).transpose()?;
    let now = access.now_for_fields();
    ctx.reply.array(ctx.args.len().saturating_sub(2));
    for field in ctx.args.iter().skip(2) {
        match hash.and_then(|hash| hash.get(field, ctx.keyspace.hasher(), now)) {
            Some(value) => bulk_item(&mut ctx.reply, value),
            None => ctx.reply.null(),
        }
    }
    Ok(())
}

/// Implements `HLEN key`.
pub(crate) fn hlen(ctx: &mut Ctx<'_>) {
    let key = ctx.arg(1);
    let len = ctx.read_as::<Hash>(key);
    match len.map(|hash| hash.map_or(0, HashRef::len)) {
        Ok(len) => ctx.reply.integer(len as i64),
        Err(error) => ctx.write_error(&error),
    }
}

/// Implements `HGETALL key`.
pub(crate) fn hgetall(ctx: &mut Ctx<'_>) -> Outcome {
    list(ctx, ReplyWriter::map, |reply, field, value| {
        bulk_item(reply, field);
        bulk_item(reply, value);
    })
}

/// Implements `HKEYS key`.
pub(crate) fn hkeys(ctx: &mut Ctx<'_>) -> Outcome {
    list(ctx, ReplyWriter::array, |reply, field, _| {
        bulk_item(reply, field)
    })
}

/// Implements `HVALS key`.
pub(crate) fn hvals(ctx: &mut Ctx<'_>) -> Outcome {
    list(ctx, ReplyWriter::array, |reply, _, value| {
        bulk_item(reply, value)
    })
}

fn list<'a>(
    ctx: &mut Ctx<'a>,
    header: fn(&mut ReplyWriter<'a>, usize),
    each: impl Fn(&mut ReplyWriter<'a>, Element<'_>, Element<'_>),
) -> Outcome {
    let (access, key) = (ctx.access(), ctx.arg(1));
    let hash = ctx
        .keyspace
        .read(access, key, ctx.effects)
        .map(hash_of)
        .transpose()?;
    let now = access.now_for_fields();
    header(
        &mut ctx.reply,
        hash.map_or(0, |hash| hash.count_unexpired(now)),
    );
    if let Some(hash) = hash {
        hash.for_each(now, |field, value| each(&mut ctx.reply, field, value));
        if hash.has_ttls() {
            ctx.note_field_read(key, None);
        }
    }
    Ok(())
}
