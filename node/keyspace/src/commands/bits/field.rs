//! BITFIELD and BITFIELD_RO: integers of 1 to 64 bits at any bit offset of a string.

use super::bit_offset;
use super::field_ops::{Change, Field, Overflow};
use crate::access::Location;
use crate::commands::strings::zero_filled;
use crate::commands::{Outcome, is_word, text_of};
use crate::ctx::Ctx;
use crate::entry::Entry;
use crate::error_reply::ErrorReply;
use crate::events::EventClass;
use shoal_resp::ReplyWriter;

/// One GET, SET or INCRBY subcommand of a BITFIELD command.
struct Subcommand {
    field: Field,
    /// The write that a SET or INCRBY subcommand performs, or `None` for GET.
    change: Option<Change>,
    overflow: Overflow,
}

/// Implements `BITFIELD key [GET type offset | [OVERFLOW WRAP | SAT | FAIL] SET type offset value |
/// INCRBY type offset by ...]`.
pub(crate) fn bitfield(ctx: &mut Ctx<'_>) -> Outcome {
    parse(ctx).and_then(|subcommands| match end_of_writes(&subcommands) {
        Some(end) => write(ctx, &subcommands, end),
        None => read(ctx, &subcommands),
    })
}

/// Implements `BITFIELD_RO key [GET type offset ...]`.
pub(crate) fn bitfield_ro(ctx: &mut Ctx<'_>) -> Outcome {
    parse(ctx).and_then(|subcommands| {
        if end_of_writes(&subcommands).is_some() {
            let text = "ERR BITFIELD_RO only supports the GET subcommand";
            return Err(ErrorReply::Text(text));
        }
        read(ctx, &subcommands)
    })
}

fn parse(ctx: &Ctx<'_>) -> Result<Vec<Subcommand>, ErrorReply> {
    let mut subcommands = Vec::new();
    let mut overflow = Overflow::Wrap;
    let mut at = 2;
    while at < ctx.args.len() {
        let (word, left) = (ctx.arg(at), ctx.args.len() - at - 1);
        if is_word(word, "OVERFLOW") && left >= 1 {
            overflow = Overflow::parse(ctx.arg(at + 1))?;
            at += 2;
            continue;
        }
        let change: Option<fn(i64) -> Change> = if is_word(word, "GET") && left >= 2 {
            None
        } else if is_word(word, "SET") && left >= 3 {
            Some(Change::Set)
        } else if is_word(word, "INCRBY") && left >= 3 {
            Some(Change::Add)
        } else {
            return Err(ErrorReply::Syntax);
        };
        let mut field = Field::of_type(ctx.arg(at + 1))?;
        field.at = bit_offset(ctx, ctx.arg(at + 2), Some(field.width))?;
        let change = match change {
            Some(change) => Some(change(ctx.int_arg(at + 3)?)),
            None => None,
        };
        at += if change.is_some() { 4 } else { 3 };
        subcommands.push(Subcommand {
            field,
            change,
            overflow,
        });
    }
    Ok(subcommands)
}

/// Returns the length in bytes that the string must have for all SET and INCRBY subcommands, or
/// `None` if there are only GET subcommands.
fn end_of_writes(subcommands: &[Subcommand]) -> Option<usize> {
    let writes = subcommands
        .iter()
        .filter(|subcommand| subcommand.change.is_some());
    writes.map(|subcommand| subcommand.field.end_byte()).max()
}

fn read(ctx: &mut Ctx<'_>, subcommands: &[Subcommand]) -> Outcome {
    let (access, key) = (ctx.access(), ctx.arg(1));
    let mut digits = itoa::Buffer::new();
    let text = match ctx.keyspace.read(access, key, ctx.effects) {
        Some(entry) => text_of(entry, &mut digits)?,
        None => b"",
    };
    ctx.reply.array(subcommands.len());
    for subcommand in subcommands {
        ctx.reply.integer(subcommand.field.read(text));
    }
    Ok(())
}

fn write(ctx: &mut Ctx<'_>, subcommands: &[Subcommand], end: usize) -> Outcome {
    let (access, key) = (ctx.access(), ctx.arg(1));
    let location = ctx.keyspace.find_for_write(access, key, ctx.effects);
    let (location, grown) = ensure_len(ctx, key, location, end)?;
    ctx.reply.array(subcommands.len());
    let reply = &mut ctx.reply;
    let changed = ctx.keyspace.edit(location, |entry| {
        let results = subcommands
            .iter()
            .map(|subcommand| run(entry, subcommand, reply));
        results
            .filter(|result| *result == Effect::Changed || (grown && *result == Effect::Unchanged))
            .count()
    });
    ctx.keyspace.record_access(location, access.now);
    let changed = changed.unwrap_or(0);
    if changed > 0 {
        ctx.notify(EventClass::STRING, "setbit", key);
    }
    // Extending the string counts as a change even if no field changed. The command is then still
    // propagated, so the string has the same length on replicas.
    ctx.effects.changed(changed.max(grown.into()) as u64);
    Ok(())
}

/// Creates the key or zero-pads its string so that it has at least `end` bytes. Returns the key's
/// location, and whether the string was created or extended.
fn ensure_len(
    ctx: &mut Ctx<'_>,
    key: &[u8],
    location: Location,
    end: usize,
) -> Result<(Location, bool), ErrorReply> {
    let access = ctx.access();
    let Some(entry) = ctx.keyspace.entry(location) else {
        ctx.room().pad(0, end)?;
        ctx.insert(location, key, zero_filled(key, end));
        return Ok((ctx.keyspace.locate(access, key), true));
    };
    let len = text_of(entry, &mut itoa::Buffer::new())?.len();
    ctx.room().pad(len, end)?;
    ctx.keyspace
        .edit(location, |entry| entry.edit_string(len.max(end), 0, b""));
    Ok((location, end > len))
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Effect {
    Read,
    /// The subcommand wrote the value that the field already had.
    Unchanged,
    /// The subcommand wrote a different value.
    Changed,
}

/// Executes one BITFIELD subcommand and writes its reply. The string must already be long enough to
/// contain the field.
fn run(entry: &mut Entry, subcommand: &Subcommand, reply: &mut ReplyWriter<'_>) -> Effect {
    let field = subcommand.field;
    let mut digits = itoa::Buffer::new();
    let text = entry.string(&mut digits).unwrap_or_default();
    let old = field.read(text);
    let Some(change) = subcommand.change else {
        reply.integer(old);
        return Effect::Read;
    };
    let Some(new) = field.changed(old, change, subcommand.overflow) else {
        reply.null();
        return Effect::Read;
    };
    reply.integer(if matches!(change, Change::Set(_)) {
        old
    } else {
        new
    });
    let (at, bytes) = field.written(text, new);
    let len = text.len();
    entry.edit_string(len, at, bytes.as_slice());
    if old == new {
        Effect::Unchanged
    } else {
        Effect::Changed
    }
}
