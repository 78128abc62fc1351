//! Serializes a stream as commands: its entries, metadata, consumer groups and pending entries.

use shoal_rdb::listpack::Element;

use super::CommandWriter;
use crate::encodings::stream::id::{self, IdText};
use crate::encodings::stream::{Consumer, Entry, Group, Stream, StreamId};

pub(super) fn write(stream: &Stream, key: &[u8], out: &mut CommandWriter) {
    let mut entries = stream.entries().range(id::MIN, id::MAX).peekable();
    if entries.peek().is_none() {
        empty(key, out);
    }
    entries.for_each(|entry| add(key, entry, out));
    write_rest(stream, key, out);
}

pub(super) fn write_node(stream: &Stream, node: StreamId, key: &[u8], out: &mut CommandWriter) {
    let next = id::next(node).and_then(|id| stream.nodes_from(id).next());
    let end = next
        .and_then(|(next, _)| id::previous(next))
        .unwrap_or(id::MAX);
    let entries = stream.entries().range(node, end);
    entries.for_each(|entry| add(key, entry, out));
}

/// Writes the metadata and the consumer groups, which follow the entries.
pub(super) fn write_rest(stream: &Stream, key: &[u8], out: &mut CommandWriter) {
    set_numbers(stream, key, out);
    for (name, group) in stream.groups() {
        write_group(key, name, group, out);
    }
}

/// Writes a command that creates an empty stream. `XADD` adds a dummy entry, which `MAXLEN 0`
/// immediately trims.
fn empty(key: &[u8], out: &mut CommandWriter) {
    let first = IdText::new(StreamId { ms: 0, seq: 1 });
    out.command(&[b"XADD", key, b"MAXLEN", b"0", first.as_bytes(), b"x", b"y"]);
}

fn add(key: &[u8], entry: Entry<'_>, out: &mut CommandWriter) {
    let mut args = out.args();
    args.array(3 + 2 * entry.fields.len());
    args.bulk(b"XADD");
    args.bulk(key);
    args.bulk(IdText::new(entry.id).as_bytes());
    for part in entry.fields.flat_map(|(field, value)| [field, value]) {
        match part {
            Element::Str(text) => args.bulk(text),
            Element::Int(number) => args.bulk_integer(number),
        }
    }
}

fn set_numbers(stream: &Stream, key: &[u8], out: &mut CommandWriter) {
    let numbers = stream.metadata();
    let added = numbers.entries_added.cast_signed();
    out.command(&[
        b"XSETID",
        key,
        IdText::new(numbers.last_id).as_bytes(),
        b"ENTRIESADDED",
        itoa::Buffer::new().format(added).as_bytes(),
        b"MAXDELETEDID",
        IdText::new(numbers.max_deleted_id).as_bytes(),
    ]);
}

fn write_group(key: &[u8], name: &[u8], group: &Group, out: &mut CommandWriter) {
    let read = group.entries_read.map_or(-1, u64::cast_signed);
    out.command(&[
        b"XGROUP",
        b"CREATE",
        key,
        name,
        IdText::new(group.last_id).as_bytes(),
        b"ENTRIESREAD",
        itoa::Buffer::new().format(read).as_bytes(),
    ]);
    for consumer in group.consumers() {
        if consumer.pending_len() == 0 {
            out.command(&[b"XGROUP", b"CREATECONSUMER", key, name, &consumer.name]);
        }
        write_pending(key, name, group, consumer, out);
    }
}

fn write_pending(
    key: &[u8],
    name: &[u8],
    group: &Group,
    consumer: &Consumer,
    out: &mut CommandWriter,
) {
    for id in consumer.pending_from(id::MIN) {
        let Some(pending) = group.pending(id) else {
            continue;
        };
        out.command(&[
            b"XCLAIM",
            key,
            name,
            &consumer.name,
            b"0",
            IdText::new(id).as_bytes(),
            b"TIME",
            itoa::Buffer::new().format(pending.time).as_bytes(),
            b"RETRYCOUNT",
            itoa::Buffer::new()
                .format(pending.count.cast_signed())
                .as_bytes(),
            b"JUSTID",
            b"FORCE",
        ]);
    }
}
