//! The HSCAN command.

use super::hash_of;
use crate::commands::Outcome;
use crate::commands::scanning::{Cursor, MemberScan, ScanOptions, Scanned, reply_page, scan_table};
use crate::ctx::Ctx;
use crate::encodings::hash::{HashRef, field_of};
use shoal_rdb::listpack::Element;
use shoal_slots::UnixMillis;

/// Implements `HSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES]`.
pub(crate) fn hscan(ctx: &mut Ctx<'_>) -> Outcome {
    let scan = MemberScan::resume(ctx.keyspace, ctx.arg(2))?;
    let (access, key, room) = (ctx.access(), ctx.arg(1), ctx.room());
    let Some(entry) = ctx.keyspace.read(access, key, ctx.effects) else {
        reply_page(&mut ctx.reply, Cursor::END, &[]);
        return Ok(());
    };
    let hash = hash_of(entry)?;
    let options = ScanOptions::parse(ctx.args.slice(3..), Scanned::Hash, room)?;
    let mut skipped = Vec::new();
    let (next, found) = page(
        hash,
        access.now_for_fields(),
        scan.start,
        &options,
        &mut skipped,
    );
    reply_page(&mut ctx.reply, scan.cursor(next)?, &found);
    if !skipped.is_empty() {
        ctx.note_field_read(key, Some(skipped));
    }
    Ok(())
}

/// Performs one HSCAN step. Returns the next cursor and the matching fields and values. A
/// listpack-encoded hash is returned whole in a single step. Adds the expired fields that a step over a
/// hash table skips to `skipped`.
fn page<'h>(
    hash: HashRef<'h>,
    now: UnixMillis,
    cursor: Cursor,
    options: &ScanOptions<'_>,
    skipped: &mut Vec<Vec<u8>>,
) -> (Cursor, Vec<Element<'h>>) {
    let mut found = Vec::new();
    let mut keep = |field: Element<'h>, value: Element<'h>| {
        let matches = options.matches_pattern(field.text(&mut itoa::Buffer::new()));
        if matches {
            found.push(field);
            if !options.names_only {
                found.push(value);
            }
        }
        matches
    };
    let next = match hash {
        HashRef::Table(table) => scan_table(table.table(), cursor, options, &mut |entry| {
            if let Some(field) = field_of(entry).filter(|field| field.is_alive(now)) {
                keep(Element::Str(entry.key()), field.value)
            } else {
                skipped.push(entry.key().to_vec());
                true
            }
        }),
        HashRef::Pack(_) | HashRef::Timed(_) => {
            hash.for_each(now, |field, value| _ = keep(field, value));
            Cursor::END
        }
    };
    (next, found)
}
