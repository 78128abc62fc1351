//! The ZSCAN command.

use shoal_rdb::listpack::Element;

use super::zset_at;
use crate::commands::scanning::{Cursor, MemberScan, ScanOptions, Scanned};
use crate::commands::{Outcome, bulk_item};
use crate::ctx::Ctx;
use crate::encodings::zset::{END, Zset, ZsetRef, ZsetTree};
use crate::room::ELEMENT_BYTES;
use shoal_resp::ReplyWriter;

/// Implements `ZSCAN key cursor [MATCH pattern] [COUNT count] [NOSCORES]`.
pub(crate) fn zscan(ctx: &mut Ctx<'_>) -> Outcome {
    let scan = MemberScan::resume(ctx.keyspace, ctx.arg(2))?;
    let location = ctx.locate_for_read::<Zset>(ctx.arg(1))?;
    let Some(zset) = zset_at(ctx.keyspace, location) else {
        ctx.reply.array(2);
        ctx.reply.bulk(b"0");
        ctx.reply.array(0);
        return Ok(());
    };
    let options = ScanOptions::parse(ctx.args.slice(3..), Scanned::SortedSet, ctx.room())?;
    match zset {
        ZsetRef::Pack(pack) => {
            // A listpack-encoded set is returned whole in a single step. Its scores are sent as
            // they are stored, without reformatting.
            let wanted = |(member, _): &(Element<'_>, Element<'_>)| {
                options.matches_pattern(member.text(&mut itoa::Buffer::new()))
            };
            let found: Vec<_> = pack.pairs().filter(wanted).collect();
            ctx.reply.array(2);
            ctx.reply.bulk(b"0");
            ctx.reply.array(found.len() * options.elements_per_item());
            for (member, score) in found {
                bulk_item(&mut ctx.reply, member);
                if !options.names_only {
                    bulk_item(&mut ctx.reply, score);
                }
            }
        }
        ZsetRef::Tree(tree) => {
            let (next, found) = scan_tree(tree, scan.start.0, &options);
            let next = scan.cursor(Cursor(next))?.0;
            reply_page(&mut ctx.reply, next, &found, &options);
        }
    }
    Ok(())
}

/// Performs one `ZSCAN` call on a large sorted set. Returns the next cursor, which is 0 at the end,
/// and the matching members with their scores.
fn scan_tree<'t>(
    tree: &'t ZsetTree,
    cursor: u64,
    options: &ScanOptions<'_>,
) -> (u64, Vec<(&'t [u8], f64)>) {
    let (mut next, mut examined, mut bytes, mut found) = (cursor, 0, 0, Vec::new());
    while options.wants_more(examined, bytes) && next < END {
        examined += 1;
        next = tree.scan(next, |member, score| {
            examined += 1;
            if options.matches_pattern(member) {
                bytes += member.len() + ELEMENT_BYTES;
                found.push((member, score));
            }
        });
    }
    (if next < END { next } else { 0 }, found)
}

fn reply_page(
    reply: &mut ReplyWriter<'_>,
    next: u64,
    found: &[(&[u8], f64)],
    options: &ScanOptions<'_>,
) {
    reply.array(2);
    reply.bulk(itoa::Buffer::new().format(next).as_bytes());
    reply.array(found.len() * options.elements_per_item());
    for &(member, score) in found {
        reply.bulk(member);
        if !options.names_only {
            reply.bulk(&shoal_resp::seventeen_digits(score));
        }
    }
}
