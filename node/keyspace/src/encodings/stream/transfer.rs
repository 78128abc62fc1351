//! The transfer of a stream: first its groups and consumers, then its entries in ID order, and last
//! its metadata.
//!
//! Each entry is accompanied by its idempotent IDs and its records in the pending entries lists
//! (PELs). The target ignores `XCLAIM`, `XNACK`, `XACK` and `XDEL` for IDs that it does not have
//! yet, so these commands can be forwarded unchanged.

use core::cmp::Reverse;
use std::collections::BinaryHeap;

use shoal_resp::{Args, write_args};

use super::commands;
use super::id::{self, IdText};
use super::{Group, Stream, StreamId};
use crate::commands::is_word;
use crate::encodings::commands::Commands;
use crate::encodings::transfer::{Source, TransferCursor};

/// The lowest valid entry ID.
const FIRST_ID: StreamId = StreamId { ms: 0, seq: 1 };

#[derive(Debug, Default)]
pub(crate) enum Cursor {
    /// The target has nothing.
    #[default]
    Start,
    /// The target has the groups before `group`, with their consumers. It also has `group` itself,
    /// with the consumers before `consumer`.
    Groups { group: Vec<u8>, consumer: Vec<u8> },
    /// The target has all groups and consumers, and the entries, idempotent IDs and PEL records
    /// before this ID.
    Entries(StreamId),
}

impl TransferCursor for Cursor {
    fn send_piece(&mut self, source: Source<'_>, end: usize, out: &mut Commands<'_>) -> bool {
        let Some(stream) = source.view::<Stream>() else {
            return false;
        };
        let key = out.key;
        match self {
            Self::Start => {
                create(stream, key, out);
                *self = send_groups(stream, key, None, end, out);
            }
            Self::Groups { group, consumer } => {
                *self = send_groups(stream, key, Some((group, consumer)), end, out);
            }
            Self::Entries(_) => {}
        }
        let Self::Entries(from) = self else {
            return true;
        };
        if let Some(next) = send_entries(stream, key, *from, end, out) {
            *from = next;
            return true;
        }
        commands::set_numbers(stream.metadata(), key, out.bytes);
        // `XSETID` can leave idempotent IDs above the last ID, which `send_entries` omits.
        if let Some((state, above)) = stream
            .idempotency()
            .zip(id::next(stream.metadata().last_id))
        {
            for (id, pid, iid) in state.records_from(above) {
                commands::record(key, pid, iid, id, out.bytes);
            }
        }
        false
    }

    fn patch(
        &mut self,
        name: &str,
        args: Args<'_>,
        source: Source<'_>,
        out: &mut Commands<'_>,
    ) -> Option<()> {
        let (stream, key) = (source.view::<Stream>()?, out.key);
        match name {
            "xadd" if !may_trim(args) => {}
            "xadd" | "xtrim" => trim(stream, key, out),
            "xdel" | "xack" | "xcfgset" => write_args(out.bytes, args),
            "xidmprecord" => {
                let id = id::parse(args.get(4)?)?.or_seq(0)?;
                if matches!(self, Self::Entries(from) if id < *from) {
                    write_args(out.bytes, args);
                }
            }
            "xclaim" | "xnack" => {
                if self.has_group(args.get(2)?) {
                    write_args(out.bytes, args);
                }
            }
            "xgroup|create" | "xgroup|setid" => {
                // The command may contain `$`, which means a different ID on the target.
                let group = args.get(3)?;
                if self.has_group(group) {
                    let subcommand = args.get(1)?;
                    commands::group_position(
                        subcommand,
                        key,
                        group,
                        stream.group(group)?,
                        out.bytes,
                    );
                }
            }
            "xgroup|destroy" | "xgroup|createconsumer" | "xgroup|delconsumer" => {
                if self.has_group(args.get(3)?) {
                    write_args(out.bytes, args);
                }
            }
            _ => return None,
        }
        Some(())
    }
}

impl Cursor {
    fn has_group(&self, name: &[u8]) -> bool {
        match self {
            Self::Start => false,
            Self::Groups { group, .. } => name <= &group[..],
            Self::Entries(_) => true,
        }
    }
}

/// Creates an empty stream that accepts any entry ID.
///
/// Redis 8 and Shoal limit the `entries-read` counter of a group to `entries-added`, and the groups
/// can advance during the transfer. `entries-added` is therefore far too high until the last piece
/// corrects it.
fn create(stream: &Stream, key: &[u8], out: &mut Commands<'_>) {
    let mut digits = itoa::Buffer::new();
    let added = stream.metadata().entries_added.max(1 << 62);
    let added = digits.format(added).as_bytes();
    commands::empty(key, out.bytes);
    out.command(&[b"XSETID", key, b"0-0", b"ENTRIESADDED", added]);
    commands::retention(stream.idempotency(), key, out.bytes);
}

/// Sends groups and consumers until the output has `end` bytes, and returns the next cursor.
/// `resume` holds the group and the consumer at which the last piece stopped.
fn send_groups(
    stream: &Stream,
    key: &[u8],
    resume: Option<(&[u8], &[u8])>,
    end: usize,
    out: &mut Commands<'_>,
) -> Cursor {
    let stop_at = |group: &[u8], consumer: &[u8]| Cursor::Groups {
        group: group.to_vec(),
        consumer: consumer.to_vec(),
    };
    for (name, group) in stream.groups_from(resume.unwrap_or_default().0) {
        let first_consumer = match resume {
            Some((started, consumer)) if started == name => consumer,
            _ => {
                commands::group_position(b"CREATE", key, name, group, out.bytes);
                &[]
            }
        };
        if out.size() >= end {
            return stop_at(name, first_consumer);
        }
        for consumer in group.consumers_from(first_consumer) {
            if out.size() >= end {
                return stop_at(name, &consumer.name);
            }
            commands::create_consumer(key, name, consumer, out.bytes);
        }
    }
    Cursor::Entries(FIRST_ID)
}

/// Sends entries with their idempotent IDs and PEL records, starting at ID `from`, until the output
/// has `end` bytes. Returns the next ID, or `None` after the last one.
fn send_entries(
    stream: &Stream,
    key: &[u8],
    from: StreamId,
    end: usize,
    out: &mut Commands<'_>,
) -> Option<StreamId> {
    let mut entries = stream.entries().range(from, id::MAX).peekable();
    let mut pending = PendingIds::new(stream, from);
    // As in `PendingIds::push`, the cursor must not pass IDs that the source may still assign.
    let mut records = (stream.idempotency().into_iter())
        .flat_map(|state| state.records_from(from))
        .take_while(|(id, ..)| *id <= stream.metadata().last_id)
        .peekable();
    loop {
        let next_entry = entries.peek().map(|entry| entry.id);
        let next_record = records.peek().map(|(id, ..)| *id);
        let id = [next_entry, next_record, pending.peek()]
            .into_iter()
            .flatten()
            .min()?;
        if out.size() >= end {
            return Some(id);
        }
        while let Some((_, pid, iid)) = records.next_if(|record| record.0 == id) {
            commands::record(key, pid, iid, id, out.bytes);
        }
        if let Some(entry) = entries.next_if(|entry| entry.id == id) {
            commands::add(key, entry, out.bytes);
            pending.send(id, key, out);
            continue;
        }
        if pending.peek() != Some(id) {
            continue;
        }
        // The entry was deleted, but is still pending. `XCLAIM` needs the entry, so a placeholder
        // exists briefly. A trimmed entry must not count for `max-deleted-entry-id`.
        let (text, metadata) = (IdText::new(id), stream.metadata());
        out.command(&[b"XADD", key, text.as_bytes(), b"x", b"y"]);
        pending.send(id, key, out);
        if metadata.length == 0 || id < metadata.first_id {
            out.command(&[b"XTRIM", key, b"MAXLEN", b"0"]);
        } else {
            out.command(&[b"XDEL", key, text.as_bytes()]);
        }
    }
}

/// Returns `true` if an `XADD` has options. Without options, the ID is the first argument after the
/// key.
fn may_trim(args: Args<'_>) -> bool {
    let mut words = args
        .iter()
        .skip(2)
        .skip_while(|word| is_word(word, "NOMKSTREAM"));
    words.next().and_then(id::parse).is_none()
}

/// Removes the entries from the target that precede the source's first entry.
fn trim(stream: &Stream, key: &[u8], out: &mut Commands<'_>) {
    let metadata = stream.metadata();
    if metadata.length == 0 {
        out.command(&[b"XTRIM", key, b"MAXLEN", b"0"]);
    } else {
        out.command(&[
            b"XTRIM",
            key,
            b"MINID",
            IdText::new(metadata.first_id).as_bytes(),
        ]);
    }
}

/// The pending IDs of all groups of a stream, merged in ascending order.
struct PendingIds<'a> {
    stream: &'a Stream,
    /// The next pending ID of each group, with the group's name.
    next: BinaryHeap<Reverse<(StreamId, &'a [u8])>>,
}

impl<'a> PendingIds<'a> {
    fn new(stream: &'a Stream, from: StreamId) -> Self {
        let mut ids = Self {
            stream,
            next: BinaryHeap::new(),
        };
        for (name, group) in stream.groups() {
            ids.push(name, group, from);
        }
        ids
    }

    fn peek(&self) -> Option<StreamId> {
        self.next.peek().map(|Reverse((id, _))| *id)
    }

    /// Sends the PEL records of `id`, which must not be greater than the next pending ID.
    fn send(&mut self, id: StreamId, key: &[u8], out: &mut Commands<'_>) {
        while self.peek() == Some(id)
            && let Some(Reverse((_, name))) = self.next.pop()
            && let Some(group) = self.stream.group(name)
        {
            if let Some(pending) = group.pending(id) {
                match group.owner(pending) {
                    Some(owner) => commands::claim(key, name, owner, id, pending, out.bytes),
                    None => commands::nack(key, name, id, pending, out.bytes),
                }
            }
            if let Some(next) = id::next(id) {
                self.push(name, group, next);
            }
        }
    }

    /// Adds the group's first pending ID from `from` on.
    ///
    /// An ID above the stream's last ID, which only `XSETID` can leave behind, is omitted. Its
    /// placeholder would block the IDs that the source may still assign.
    fn push(&mut self, name: &'a [u8], group: &Group, from: StreamId) {
        let first = group.pending_from(from).next().map(|(id, _)| id);
        if let Some(id) = first.filter(|id| *id <= self.stream.metadata().last_id) {
            self.next.push(Reverse((id, name)));
        }
    }
}
