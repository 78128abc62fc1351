//! Commands on streams.

mod ack;
mod add;
mod args;
mod autoclaim;
mod batch;
mod claim;
mod delete;
mod groups;
mod idempotency;
mod info;
mod info_full;
mod pending;
mod propagate;
mod range;
mod read;
mod read_group;
mod references;
mod reply;
mod set_id;
mod trim;

pub(crate) use ack::{xack, xnack};
pub(crate) use add::xadd;
pub(crate) use autoclaim::xautoclaim;
pub(crate) use claim::xclaim;
pub(crate) use delete::xdel;
pub(crate) use groups::{
    xgroup_create, xgroup_createconsumer, xgroup_delconsumer, xgroup_destroy, xgroup_help,
    xgroup_setid,
};
pub use idempotency::idmpauto_id;
pub(crate) use idempotency::{xcfgset, xidmprecord};
pub(crate) use info::{xinfo_consumers, xinfo_groups, xinfo_help, xinfo_stream};
pub(crate) use pending::xpending;
pub(crate) use range::{xlen, xrange, xrevrange};
pub(crate) use read::{xread, xreadgroup};
pub(crate) use references::{xackdel, xdelex};
pub(crate) use set_id::xsetid;
pub(crate) use trim::xtrim;

use crate::access::Location;
use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::encodings::collection::Collection;
use crate::encodings::stream::id::until_nul;
use crate::encodings::stream::{ConsumerKey, Group, Stream};
use crate::entry::Entry;
use crate::error_reply::ErrorReply;
use crate::events::EventClass;

/// Looks up a stream and checks its type. As in Redis, the lookup counts as a keyspace hit or miss
/// even if the command goes on to modify the stream.
fn stream_location(ctx: &mut Ctx<'_>, key: &[u8]) -> Result<Location, ErrorReply> {
    ctx.locate_for_read::<Stream>(key)
}

/// Looks up a stream and checks its type. Fails with NOGROUP unless both the stream and its
/// consumer group `group` exist.
fn group_location(ctx: &mut Ctx<'_>, key: &[u8], group: &[u8]) -> Result<Location, ErrorReply> {
    let location = stream_location(ctx, key)?;
    check_group(ctx, location, key, group)?;
    Ok(location)
}

/// Fails unless `location` holds a stream that has `group`.
fn check_group(ctx: &Ctx<'_>, location: Location, key: &[u8], group: &[u8]) -> Outcome {
    let entry = ctx.keyspace.entry(location);
    let stream = entry.map(|entry| stream_in(entry).ok_or(ErrorReply::WrongType));
    let found = stream.transpose()?.and_then(|stream| stream.group(group));
    match found {
        Some(_) => Ok(()),
        None => Err(no_group(key, group, "")),
    }
}

/// Returns the error for a known subcommand with invalid arguments.
fn usage_error(ctx: &Ctx<'_>) -> ErrorReply {
    let shown = until_nul(ctx.arg(1));
    let container = ctx.arg(0).to_ascii_uppercase();
    let text = [
        b"ERR unknown subcommand or wrong number of arguments for '",
        shown.get(..128).unwrap_or(shown),
        b"'. Try ",
        &container,
        b" HELP.",
    ];
    ErrorReply::Quoting(text.concat())
}

/// Finds or creates a consumer and updates its seen time. Returns `None` if the group is missing.
fn touch_consumer(
    ctx: &mut Ctx<'_>,
    key: &[u8],
    location: Location,
    group: &[u8],
    name: &[u8],
) -> Option<ConsumerRef> {
    let now = ctx.now.0;
    let consumer = ctx
        .keyspace
        .update_metadata(location, |stream: &mut Stream| {
            stream.edit_group(group, |group, _, _| find_or_add_consumer(group, name, now))
        });
    let consumer = consumer.flatten()?;
    if consumer.new {
        ctx.effects.changed(1);
        ctx.notify(EventClass::STREAM, "xgroup-createconsumer", key);
    }
    Some(consumer)
}

/// Wakes the clients that are blocked in `XREADGROUP CLAIM` on `key` once an entry with the
/// delivery time `time` is idle enough for them.
fn note_pending(ctx: &mut Ctx<'_>, key: &[u8], time: i64) {
    let timers = &mut ctx.keyspace.signals.idle_timers;
    timers.note_pending(ctx.db, key, time);
}

fn stream_in(entry: &Entry) -> Option<&Stream> {
    Stream::view(entry)
}

/// A consumer that was found or created for the current command.
#[derive(Clone, Copy, Debug)]
struct ConsumerRef {
    key: ConsumerKey,
    /// Whether the consumer was created.
    new: bool,
}

fn find_or_add_consumer(group: &mut Group, name: &[u8], now: i64) -> Option<ConsumerRef> {
    let known = group.find_consumer(name);
    let key = known.or_else(|| group.add_consumer(name, now))?;
    group.consumer_mut(key)?.seen = now;
    Some(ConsumerRef {
        key,
        new: known.is_none(),
    })
}

/// Returns the NOGROUP error for a missing key or group, with `context` appended.
fn no_group(key: &[u8], group: &[u8], context: &str) -> ErrorReply {
    let text = [
        b"NOGROUP No such key '",
        until_nul(key),
        b"' or consumer group '",
        until_nul(group),
        b"'",
        context.as_bytes(),
    ];
    ErrorReply::Quoting(text.concat())
}

/// Returns the NOGROUP error for an existing stream that lacks `group`.
fn no_group_of_key(key: &[u8], group: &[u8]) -> ErrorReply {
    let text = [
        b"NOGROUP No such consumer group '",
        until_nul(group),
        b"' for key name '",
        until_nul(key),
        b"'",
    ];
    ErrorReply::Quoting(text.concat())
}
