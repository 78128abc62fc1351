//! `SCAN` over all shards.

use super::confirm::{Confirm, start_over};
use super::{Finish, Next, refuse, replan};
use crate::context::Context;
use crate::exchange::{Exchange, Target, Traits};
use crate::merge::Cursor;
use crate::request::Request;
use crate::wire;

const BAD_CURSOR: &str = "ERR The node's cursor is invalid or too large for the proxy";

pub(crate) fn plan(cx: &Context, exchange: &mut Exchange, request: Request<'_>) -> Next {
    let text = str::from_utf8(request.args.get(1).unwrap_or_default());
    let slot = exchange.router.database_slot(cx);
    let number = text.ok().and_then(|it| it.parse().ok());
    let cursor = match number.and_then(Cursor::unpack) {
        _ if number == Some(0) && cx.topology.is_shoal => Cursor::first_slot(slot),
        // The database has been converted since the previous step.
        Some(cursor) if !cursor.suits(slot.is_some()) => Cursor::first_slot(slot),
        cursor => cursor.map(|it| slot.map_or(it, |slot| it.with_slot(slot))),
    };
    match cursor {
        Some(cursor) => scan_from(cx, exchange, request, cursor),
        None => refuse(exchange, "ERR invalid cursor"),
    }
}

fn scan_from(cx: &Context, exchange: &mut Exchange, request: Request<'_>, cursor: Cursor) -> Next {
    let (shards, map) = (exchange.router.shards(cx), cx.topology.identity());
    let (name, slot, needs_run_id) = match cursor {
        Cursor::Slot { slot, .. } => ("CLUSTERSCAN", Some(slot), false),
        Cursor::Shard {
            index,
            check,
            position,
        } => {
            let has_run_id = check != Cursor::check(map, &[]);
            if index >= shards.len().max(1) || (position == 0 && has_run_id) {
                return scan_from(cx, exchange, request, Cursor::first_shard(map));
            }
            // A node that has refused INFO is not asked again, which would fill its ACL log.
            (
                "SCAN",
                shards.get(index).map(|it| it.slot),
                position == 0 || has_run_id,
            )
        }
    };
    let argument = cursor.to_argument();
    let mut args = Vec::from_iter(request.args);
    args[..2].copy_from_slice(&[name.as_bytes(), argument.as_bytes()]);
    let target = slot.map_or(Target::Any, Target::Slot);
    exchange
        .job
        .push(&wire::command(&args), target, Traits::REPEATABLE);
    if needs_run_id {
        // A restart changes the order of the node's keys.
        let info = wire::command(&[b"INFO", b"server"]);
        exchange.job.push(&info, target, Traits::REPEATABLE);
    }
    exchange.job.original = request.bytes.to_vec();
    Next::finish(Finish::Scan(cursor))
}

pub(crate) fn finish(cx: &mut Context, exchange: &mut Exchange, cursor: Cursor) -> Next {
    let (scan, info) = (&exchange.job.parts[0], exchange.job.parts.get(1));
    let (reply, map) = (&scan.reply, cx.topology.identity());
    let is_pair = wire::array(reply).is_some_and(|(len, _)| len == 2);
    let text = wire::bulks(reply).next().filter(|_| is_pair);
    let text = text.unwrap_or_default();
    let next = match cursor {
        Cursor::Slot { .. } if text == b"0" => Some(0),
        Cursor::Slot { .. } => {
            // If the node disagrees about the database, the next step could misread the cursor.
            let is_unsharded = exchange.router.database_slot(cx).is_some();
            let next = match Cursor::parse_slot(text).filter(|it| it.suits(is_unsharded)) {
                Some(next) if is_unsharded => next.without_slot(),
                next => next,
            };
            let next = next.and_then(Cursor::pack);
            // Unlike SCAN, CLUSTERSCAN also refuses an unknown type name, and keys that have yet to
            // move after a conversion.
            let needs_scan = wire::has_code(reply, "NOPERM")
                || wire::has_code(reply, "TRYAGAIN")
                || reply.starts_with(b"-ERR unknown ");
            if needs_scan || (next.is_none() && !wire::is_error(reply)) {
                return restart(cx, exchange);
            }
            next
        }
        Cursor::Shard { .. } if wire::is_error(reply) => None,
        // Only one link proves that both replies come from the same process.
        Cursor::Shard { .. } if info.is_some_and(|it| it.link != scan.link) => {
            return start_over(cx, exchange);
        }
        Cursor::Shard {
            index,
            check,
            position,
        } => {
            let run_id = info.map_or(&[][..], |it| run_id(&it.reply));
            let check_at = |position| Cursor::check(map, if position == 0 { &[] } else { run_id });
            if check != check_at(position) {
                return restart(cx, exchange);
            }
            match str::from_utf8(text).ok().and_then(|it| it.parse().ok()) {
                Some(0) if index + 1 >= exchange.router.shards(cx).len() => Some(0),
                Some(position) => Cursor::Shard {
                    index: index + usize::from(position == 0),
                    check: check_at(position),
                    position,
                }
                .pack(),
                None => None,
            }
        }
    };
    let Some(next) = next else {
        return match wire::is_error(reply) {
            true => Next::forward(exchange, 0),
            false => Next::conclude(exchange, &wire::error(BAD_CURSOR)),
        };
    };
    let previous = wire::bulks(&exchange.job.original)
        .nth(1)
        .unwrap_or_default();
    let previous = str::from_utf8(previous).ok().and_then(|it| it.parse().ok());
    let next = Cursor::shorten(next, previous.unwrap_or(0));
    // The keys are the second element, which follows three line ends.
    let keys = reply
        .splitn(4, |byte| *byte == b'\n')
        .nth(3)
        .unwrap_or(b"*0\r\n");
    let reply = exchange.encode(|out| {
        out.array(2);
        out.bulk(next.to_string().as_bytes());
        out.raw(keys);
    });
    match cursor {
        Cursor::Shard { .. } if next == 0 => Confirm::start(cx, exchange, reply, false, map),
        _ => Next::conclude(exchange, &reply),
    }
}

/// Goes on with the start of the first shard. `SCAN` may return a key more than once.
fn restart(cx: &mut Context, exchange: &mut Exchange) -> Next {
    let first = Cursor::first_shard(cx.topology.identity());
    replan(cx, exchange, |cx, exchange, request| {
        scan_from(cx, exchange, request, first)
    })
}

/// Returns the run ID in a reply to `INFO`, or nothing if the node has refused the command.
fn run_id(info: &[u8]) -> &[u8] {
    let mut lines = info.split(|byte| *byte == b'\n');
    let id = lines.find_map(|line| line.strip_prefix(b"run_id:"));
    id.unwrap_or_default().trim_ascii_end()
}
