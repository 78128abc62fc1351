//! The SSCAN command.

use crate::commands::Outcome;
use crate::commands::scanning::{Cursor, MemberScan, ScanOptions, Scanned, reply_page, scan_table};
use crate::ctx::Ctx;
use crate::encodings::collection::Collection as _;
use crate::encodings::set::{Set, SetRef};
use crate::error_reply::ErrorReply;
use shoal_rdb::listpack::Element;

/// Implements `SSCAN key cursor [MATCH pattern] [COUNT count]`.
pub(crate) fn sscan(ctx: &mut Ctx<'_>) -> Outcome {
    let scan = MemberScan::resume(ctx.keyspace, ctx.arg(2))?;
    let (access, key, room) = (ctx.access(), ctx.arg(1), ctx.room());
    let Some(entry) = ctx.keyspace.read(access, key, ctx.effects) else {
        reply_page(&mut ctx.reply, Cursor::END, &[]);
        return Ok(());
    };
    let set = Set::view(entry).ok_or(ErrorReply::WrongType)?;
    let options = ScanOptions::parse(ctx.args.slice(3..), Scanned::Set, room)?;
    let (next, found) = page(set, scan.start, &options);
    reply_page(&mut ctx.reply, scan.cursor(next)?, &found);
    Ok(())
}

/// Performs one SSCAN step. Returns the next cursor and the matching members. An intset or
/// listpack-encoded set is returned whole in a single step.
fn page<'s>(
    set: SetRef<'s>,
    cursor: Cursor,
    options: &ScanOptions<'_>,
) -> (Cursor, Vec<Element<'s>>) {
    let mut found = Vec::new();
    let mut keep = |member: Element<'s>| {
        let matches = options.matches_pattern(member.text(&mut itoa::Buffer::new()));
        if matches {
            found.push(member);
        }
        matches
    };
    let next = match set {
        SetRef::Table(table) => scan_table(table.table(), cursor, options, &mut |entry| {
            keep(Element::Str(entry.key()))
        }),
        SetRef::Ints(_) | SetRef::Pack(_) => {
            set.iter().for_each(|member| _ = keep(member));
            Cursor::END
        }
    };
    (next, found)
}
