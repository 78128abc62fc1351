//! Serializes a stream as commands: its entries, metadata, consumer groups and pending entries.

use std::collections::BTreeSet;

use shoal_resp::write_command;

use super::id::{self, IdText};
use super::{Consumer, Entry, Group, Idempotency, Metadata, Pending, Retention, Stream, StreamId};
use crate::encodings::commands::{write_element, write_head};

/// Writes the commands that precede the entries, and creates the key if no entry does.
///
/// An ID can stay pending after its entry is deleted, but only an existing entry can be claimed.
/// Such IDs are therefore claimed first, on placeholder entries that are then removed.
pub(super) fn write_start(stream: &Stream, key: &[u8], out: &mut Vec<u8>) {
    let pending = stream
        .groups()
        .flat_map(|(_, group)| group.pending_from(id::MIN));
    let deleted: BTreeSet<_> = pending
        .map(|(id, _)| id)
        .filter(|id| is_deleted(stream, *id))
        .collect();
    if deleted.is_empty() {
        if stream.entries().range(id::MIN, id::MAX).next().is_none() {
            empty(key, out);
        }
        return;
    }
    for id in &deleted {
        add_placeholder(key, *id, out);
    }
    for (name, group) in stream.groups() {
        if group
            .pending_from(id::MIN)
            .any(|(id, _)| deleted.contains(&id))
        {
            create_group(key, name, out);
            write_pending(key, name, group, |id| deleted.contains(&id), out);
        }
    }
    remove_placeholders(key, out);
}

pub(super) fn add_placeholder(key: &[u8], id: StreamId, out: &mut Vec<u8>) {
    write_command(out, &[b"XADD", key, IdText::new(id).as_bytes(), b"x", b"y"]);
}

pub(super) fn create_group(key: &[u8], name: &[u8], out: &mut Vec<u8>) {
    write_command(out, &[b"XGROUP", b"CREATE", key, name, b"0"]);
}

pub(super) fn remove_placeholders(key: &[u8], out: &mut Vec<u8>) {
    write_command(out, &[b"XTRIM", key, b"MAXLEN", b"0"]);
    write_command(out, &[b"XSETID", key, b"0-0"]);
}

fn is_deleted(stream: &Stream, id: StreamId) -> bool {
    stream.entries().get(id).is_none()
}

pub(super) fn write_node(stream: &Stream, node: StreamId, key: &[u8], out: &mut Vec<u8>) {
    let next = id::next(node).and_then(|id| stream.nodes_from(id).next());
    let end = next
        .and_then(|(next, _)| id::previous(next))
        .unwrap_or(id::MAX);
    let entries = stream.entries().range(node, end);
    entries.for_each(|entry| add(key, entry, out));
}

/// Writes the metadata, the consumer groups and the state of `XADD IDMP`, which follow the entries.
pub(super) fn write_rest(stream: &Stream, key: &[u8], out: &mut Vec<u8>) {
    set_numbers(stream.metadata(), key, out);
    for (name, group) in stream.groups() {
        let exists = group
            .pending_from(id::MIN)
            .any(|(id, _)| is_deleted(stream, id));
        let subcommand: &[u8] = if exists { b"SETID" } else { b"CREATE" };
        group_position(subcommand, key, name, group, out);
        write_pending(
            key,
            name,
            group,
            |id| !exists || !is_deleted(stream, id),
            out,
        );
    }
    idempotency(stream.idempotency(), key, out);
}

/// Writes the state of `XADD IDMP`.
pub(super) fn idempotency(state: Option<&Idempotency>, key: &[u8], out: &mut Vec<u8>) {
    retention(state, key, out);
    let state = state.into_iter();
    for (id, pid, iid) in state.flat_map(|state| state.records_from(id::MIN)) {
        record(key, pid, iid, id, out);
    }
}

/// Writes the `XCFGSET` that restores the stream's `XADD IDMP` settings, unless they are the
/// defaults. The command removes all idempotent IDs, so it must precede them.
pub(super) fn retention(state: Option<&Idempotency>, key: &[u8], out: &mut Vec<u8>) {
    let retention = state.map(Idempotency::retention);
    let Some(retention) = retention.filter(|it| *it != Retention::default()) else {
        return;
    };
    write_command(
        out,
        &[
            b"XCFGSET",
            key,
            b"IDMP-DURATION",
            itoa::Buffer::new()
                .format(retention.duration_secs)
                .as_bytes(),
            b"IDMP-MAXSIZE",
            itoa::Buffer::new().format(retention.max_size).as_bytes(),
        ],
    );
}

/// Writes the `XIDMPRECORD` that maps a producer's idempotent ID to the entry `id`.
pub(super) fn record(key: &[u8], pid: &[u8], iid: &[u8], id: StreamId, out: &mut Vec<u8>) {
    let id = IdText::new(id);
    write_command(out, &[b"XIDMPRECORD", key, pid, iid, id.as_bytes()]);
}

/// Writes a command that creates an empty stream. `XADD` adds a dummy entry, which `MAXLEN 0`
/// immediately trims.
pub(super) fn empty(key: &[u8], out: &mut Vec<u8>) {
    let first = IdText::new(StreamId { ms: 0, seq: 1 });
    write_command(
        out,
        &[b"XADD", key, b"MAXLEN", b"0", first.as_bytes(), b"x", b"y"],
    );
}

/// Writes the `XADD` that appends `entry`.
pub(super) fn add(key: &[u8], entry: Entry<'_>, out: &mut Vec<u8>) {
    let id = IdText::new(entry.id);
    write_head(out, &[b"XADD", key, id.as_bytes()], 2 * entry.fields.len());
    for (field, value) in entry.fields {
        write_element(out, field);
        write_element(out, value);
    }
}

/// Writes the `XSETID` that sets the last ID, `entries-added` and `max-deleted-entry-id`.
pub(super) fn set_numbers(numbers: &Metadata, key: &[u8], out: &mut Vec<u8>) {
    let added = counter(numbers.entries_added);
    write_command(
        out,
        &[
            b"XSETID",
            key,
            IdText::new(numbers.last_id).as_bytes(),
            b"ENTRIESADDED",
            itoa::Buffer::new().format(added).as_bytes(),
            b"MAXDELETEDID",
            IdText::new(numbers.max_deleted_id).as_bytes(),
        ],
    );
}

/// Limits a counter to the largest value that a command accepts.
fn counter(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

/// Writes the consumers of a group, and those of its pending IDs that `includes` accepts.
fn write_pending(
    key: &[u8],
    name: &[u8],
    group: &Group,
    includes: impl Fn(StreamId) -> bool,
    out: &mut Vec<u8>,
) {
    for consumer in group.consumers() {
        if consumer.pending_len() == 0 {
            create_consumer(key, name, consumer, out);
        }
        for id in consumer.pending_from(id::MIN).filter(|id| includes(*id)) {
            if let Some(pending) = group.pending(id) {
                claim(key, name, consumer, id, pending, out);
            }
        }
    }
    let pending = group.pending_from(id::MIN);
    let unowned = pending.filter(|(_, pending)| pending.owner.is_none());
    for (id, pending) in unowned
        .take(group.unowned_len())
        .filter(|(id, _)| includes(*id))
    {
        nack(key, name, id, pending, out);
    }
}

/// Writes an `XGROUP` command with the group's last delivered ID and `entries-read` counter.
/// `subcommand` is `CREATE` or `SETID`.
pub(super) fn group_position(
    subcommand: &[u8],
    key: &[u8],
    name: &[u8],
    group: &Group,
    out: &mut Vec<u8>,
) {
    let read = group.entries_read.map_or(-1, counter);
    write_command(
        out,
        &[
            b"XGROUP",
            subcommand,
            key,
            name,
            IdText::new(group.last_id).as_bytes(),
            b"ENTRIESREAD",
            itoa::Buffer::new().format(read).as_bytes(),
        ],
    );
}

pub(super) fn create_consumer(key: &[u8], group: &[u8], consumer: &Consumer, out: &mut Vec<u8>) {
    write_command(
        out,
        &[b"XGROUP", b"CREATECONSUMER", key, group, &consumer.name],
    );
}

/// Writes the `XCLAIM` that makes entry `id` pending. The command has no effect unless the stream
/// contains that entry.
pub(super) fn claim(
    key: &[u8],
    group: &[u8],
    consumer: &Consumer,
    id: StreamId,
    pending: Pending,
    out: &mut Vec<u8>,
) {
    write_command(
        out,
        &[
            b"XCLAIM",
            key,
            group,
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
        ],
    );
}

/// Writes the `XNACK` that makes entry `id` pending without an owner. The command has no effect
/// unless the stream contains that entry.
pub(super) fn nack(key: &[u8], group: &[u8], id: StreamId, pending: Pending, out: &mut Vec<u8>) {
    write_command(
        out,
        &[
            b"XNACK",
            key,
            group,
            b"FAIL",
            b"IDS",
            b"1",
            IdText::new(id).as_bytes(),
            b"RETRYCOUNT",
            itoa::Buffer::new().format(pending.count).as_bytes(),
            b"FORCE",
        ],
    );
}
