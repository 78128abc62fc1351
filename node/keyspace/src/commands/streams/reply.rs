//! Serialization of stream entries and IDs in replies.

use shoal_resp::ReplyWriter;

use crate::commands::bulk_item;
use crate::encodings::stream::id::IdText;
use crate::encodings::stream::{Entry, StreamId};

pub(super) fn write_id(reply: &mut ReplyWriter<'_>, id: StreamId) {
    reply.bulk(IdText::new(id).as_bytes());
}

/// Writes an entry as its ID and a flat array of fields and values.
pub(super) fn write_entry(reply: &mut ReplyWriter<'_>, entry: &Entry<'_>) {
    reply.array(2);
    write_id_and_fields(reply, entry);
}

/// Writes an entry as `XREADGROUP CLAIM` does, with its idle time in milliseconds and the number of
/// its earlier deliveries.
pub(super) fn write_entry_with_history(
    reply: &mut ReplyWriter<'_>,
    entry: &Entry<'_>,
    idle: i64,
    deliveries: u64,
) {
    reply.array(4);
    write_id_and_fields(reply, entry);
    reply.integer(idle);
    reply.integer(deliveries.cast_signed());
}

fn write_id_and_fields(reply: &mut ReplyWriter<'_>, entry: &Entry<'_>) {
    write_id(reply, entry.id);
    let fields = entry.fields.clone();
    reply.array(2 * fields.len());
    for (field, value) in fields {
        bulk_item(reply, field);
        bulk_item(reply, value);
    }
}

pub(super) fn write_entries<'e>(
    reply: &mut ReplyWriter<'_>,
    entries: impl Iterator<Item = Entry<'e>>,
) {
    let mark = reply.mark();
    let count = entries.map(|entry| write_entry(reply, &entry)).count();
    reply.array_since(mark, count);
}

pub(super) fn integer_or_null(reply: &mut ReplyWriter<'_>, number: Option<i64>) {
    match number {
        Some(number) => reply.integer(number),
        None => reply.null(),
    }
}

pub(super) fn write_help(reply: &mut ReplyWriter<'_>, lines: &[&str]) {
    reply.array(lines.len());
    lines.iter().for_each(|line| reply.simple(line));
}
