//! The XINFO command.

use shoal_resp::ReplyWriter;

use super::reply::{integer_or_null, write_entry, write_help, write_id};
use super::{no_group_of_key, stream_in, stream_location};
use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::encodings::stream::id;
use crate::encodings::stream::{Consumer, Entry, Group, Metadata, Stream};
use crate::error_reply::ErrorReply;

const HELP: [&str; 9] = [
    "XINFO <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "CONSUMERS <key> <groupname>",
    "    List the consumers of a group.",
    "GROUPS <key>",
    "    List the consumer groups of a stream.",
    "STREAM <key> [FULL [COUNT <count>]]",
    "    Summarize a stream. FULL also lists its entries, groups and consumers.",
    "HELP",
    "    Print this help.",
];

/// Implements `XINFO HELP`.
pub(crate) fn xinfo_help(ctx: &mut Ctx<'_>) {
    write_help(&mut ctx.reply, &HELP);
}

/// Implements `XINFO STREAM key [FULL [COUNT count]]`.
pub(crate) fn xinfo_stream(ctx: &mut Ctx<'_>) -> Outcome {
    with_stream(ctx, stream)
}

/// Implements `XINFO GROUPS key`.
pub(crate) fn xinfo_groups(ctx: &mut Ctx<'_>) -> Outcome {
    with_stream(ctx, groups)
}

/// Implements `XINFO CONSUMERS key group`.
pub(crate) fn xinfo_consumers(ctx: &mut Ctx<'_>) -> Outcome {
    with_stream(ctx, consumers)
}

/// A function that writes the reply of one XINFO subcommand.
type Subcommand<'a> = fn(&Request<'a>, &Stream, &mut ReplyWriter<'_>) -> Outcome;

/// The arguments of an XINFO subcommand, and the current time.
struct Request<'a> {
    key: &'a [u8],
    group: &'a [u8],
    now: i64,
    /// The result of parsing the `[FULL [COUNT count]]` options of XINFO STREAM. Holds the count if
    /// FULL was given, and `None` without FULL.
    full: Result<Option<usize>, ErrorReply>,
}

fn with_stream<'a>(ctx: &mut Ctx<'a>, subcommand: Subcommand<'a>) -> Outcome {
    let request = Request {
        key: ctx.arg(2),
        group: ctx.arg(3),
        now: ctx.now.0,
        full: super::info_full::parse(ctx),
    };
    let location = stream_location(ctx, request.key)?;
    let stream = ctx.keyspace.entry(location).and_then(stream_in);
    subcommand(
        &request,
        stream.ok_or(ErrorReply::NoSuchKey)?,
        &mut ctx.reply,
    )
}

fn stream(request: &Request<'_>, stream: &Stream, reply: &mut ReplyWriter<'_>) -> Outcome {
    if let Some(count) = request.full.clone()? {
        super::info_full::write(reply, stream, count, request.now);
        return Ok(());
    }
    begin_stream(reply, stream, 3, request.now);
    reply.bulk(b"groups");
    reply.integer(stream.groups().len() as i64);
    let entries = stream.entries();
    reply.bulk(b"first-entry");
    entry_or_null(reply, entries.range(id::MIN, id::MAX).next());
    reply.bulk(b"last-entry");
    entry_or_null(reply, entries.range_back(id::MIN, id::MAX).next());
    Ok(())
}

fn entry_or_null(reply: &mut ReplyWriter<'_>, entry: Option<Entry<'_>>) {
    match entry {
        Some(entry) => write_entry(reply, &entry),
        None => reply.null(),
    }
}

/// Begins the reply of XINFO STREAM, with or without FULL. The caller must write `more` fields.
///
/// The fields of `XADD IDMP` appear only for a stream that has used it, because clients for Redis 7
/// may reject fields that they do not know.
pub(super) fn begin_stream(reply: &mut ReplyWriter<'_>, stream: &Stream, more: usize, now: i64) {
    let idempotency = stream.idempotency().map(|state| {
        let (producers, records) = state.count_live(now.cast_unsigned());
        [
            ("idmp-duration", state.retention().duration_secs),
            ("idmp-maxsize", state.retention().max_size),
            ("pids-tracked", producers as u64),
            ("iids-tracked", records as u64),
            ("iids-added", state.added),
            ("iids-duplicates", state.duplicates),
        ]
    });
    reply.map(7 + idempotency.map_or(0, |fields| fields.len()) + more);
    write_metadata(reply, stream);
    for (name, value) in idempotency.into_iter().flatten() {
        reply.bulk(name.as_bytes());
        reply.integer(value.cast_signed());
    }
}

/// Writes the seven fields that start the reply of XINFO STREAM.
fn write_metadata(reply: &mut ReplyWriter<'_>, stream: &Stream) {
    let nodes = stream.node_count() as i64;
    let metadata = stream.metadata();
    reply.bulk(b"length");
    reply.integer(metadata.length.cast_signed());
    reply.bulk(b"radix-tree-keys");
    reply.integer(nodes);
    // Shoal does not store streams in a radix tree, but clients expect this field. Report the
    // smallest plausible value: a root, plus one tree node per listpack.
    reply.bulk(b"radix-tree-nodes");
    reply.integer(nodes + 1);
    reply.bulk(b"last-generated-id");
    write_id(reply, metadata.last_id);
    reply.bulk(b"max-deleted-entry-id");
    write_id(reply, metadata.max_deleted_id);
    reply.bulk(b"entries-added");
    reply.integer(metadata.entries_added.cast_signed());
    reply.bulk(b"recorded-first-entry-id");
    write_id(reply, metadata.first_id);
}

fn groups(_: &Request<'_>, stream: &Stream, reply: &mut ReplyWriter<'_>) -> Outcome {
    let groups = stream.groups();
    reply.array(groups.len());
    for (name, group) in groups {
        reply.map(6);
        reply.bulk(b"name");
        reply.bulk(name);
        reply.bulk(b"consumers");
        reply.integer(group.consumer_len() as i64);
        reply.bulk(b"pending");
        reply.integer(group.pending_len() as i64);
        write_position(reply, group, stream.metadata());
    }
    Ok(())
}

/// Writes a group's `last-delivered-id`, `entries-read` and `lag` fields.
pub(super) fn write_position(reply: &mut ReplyWriter<'_>, group: &Group, metadata: &Metadata) {
    reply.bulk(b"last-delivered-id");
    write_id(reply, group.last_id);
    reply.bulk(b"entries-read");
    integer_or_null(reply, group.entries_read.map(u64::cast_signed));
    reply.bulk(b"lag");
    integer_or_null(reply, metadata.lag(group));
}

fn consumers(request: &Request<'_>, stream: &Stream, reply: &mut ReplyWriter<'_>) -> Outcome {
    let group = stream
        .group(request.group)
        .ok_or_else(|| no_group_of_key(request.key, request.group))?;
    reply.array(group.consumer_len());
    for consumer in group.consumers() {
        write_consumer(reply, consumer, request.now);
    }
    Ok(())
}

fn write_consumer(reply: &mut ReplyWriter<'_>, consumer: &Consumer, now: i64) {
    reply.map(4);
    reply.bulk(b"name");
    reply.bulk(&consumer.name);
    reply.bulk(b"pending");
    reply.integer(consumer.pending_len() as i64);
    reply.bulk(b"idle");
    reply.integer(now.wrapping_sub(consumer.seen).max(0));
    reply.bulk(b"inactive");
    let active = consumer.active;
    reply.integer(active.map_or(-1, |active| now.wrapping_sub(active)));
}
