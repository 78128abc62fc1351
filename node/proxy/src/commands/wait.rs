//! `WAIT` and `WAITAOF`. A node relates them to the writes of the same connection, so they go to
//! the links that have carried the session's writes.

use core::time::Duration;

use shoal_resp::{Frame, canonical_integer};
use shoal_slots::Instant;

use super::{Finish, Next, replan};
use crate::context::Context;
use crate::exchange::{Exchange, Target, Traits, Wanted};
use crate::link::Owner;
use crate::request::Request;
use crate::wire;

/// The longest wait on a link on which other sessions may have to wait too.
const TURN: Duration = Duration::from_millis(100);

/// A `WAIT` or `WAITAOF` in progress.
pub(crate) struct Wait {
    wanted: Wanted,
    until: Option<Instant>,
    /// Whether the nodes were asked to wait for only one [`TURN`].
    is_shortened: bool,
}

pub(crate) fn plan(cx: &mut Context, exchange: &mut Exchange, request: Request<'_>) -> Next {
    let numbers: Option<Vec<i64>> = request.args.iter().skip(1).map(canonical_integer).collect();
    let Some([wanted @ .., millis @ (0..)]) = numbers.as_deref() else {
        // A node words the error.
        exchange
            .job
            .push(request.bytes, Target::Any, Traits::PRIVATE | Traits::WIDE);
        return Next::Done;
    };
    exchange.router.prefers_private = true;
    let timeout = Duration::from_millis(millis.unsigned_abs());
    let wait = Wait {
        wanted: Wanted::new(wanted),
        until: (!timeout.is_zero()).then(|| cx.now + timeout),
        is_shortened: false,
    };
    exchange.job.original = request.bytes.to_vec();
    send(cx, exchange, request, wait)
}

fn send(cx: &mut Context, exchange: &mut Exchange, request: Request<'_>, mut wait: Wait) -> Next {
    let written = &mut exchange.written;
    written.give_up(|id| cx.links.get(id).is_none());
    let mut links = written.links_to_ask(&wait.wanted);
    if written.report_loss(&wait.wanted) {
        links.clear();
    }
    let owner = Owner::Session(exchange.router.client);
    wait.is_shortened = links
        .iter()
        .filter_map(|id| cx.links.get(*id))
        .any(|it| it.owner != owner);
    let left = wait.until.map(|it| it.since(cx.now));
    let timeout = match wait.is_shortened {
        true => Some(left.map_or(TURN, |it| it.min(TURN))),
        false => left,
    };
    let millis = timeout.map_or(0, |it| it.as_millis().max(1)).to_string();
    let bytes = wire::with_argument(request.args, request.args.len() - 1, millis.as_bytes());
    let traits = Traits::REPEATABLE | Traits::OPTIONAL | Traits::BLOCKING;
    if written.counts(&wait.wanted).is_none() {
        exchange.job.push(&bytes, Target::Any, traits);
    } else if written.has_former_user || links.is_empty() {
        // Checks the current user's permission, with a call that waits for nothing.
        let mut args = vec![&b"0"[..]; request.args.len()];
        args[0] = request.command.name.as_bytes();
        exchange
            .job
            .push(&wire::command(&args), Target::Any, Traits::REPEATABLE);
    }
    for id in links {
        // Other sessions must not queue behind this command.
        cx.links.retire(id);
        cx.links.set_paused(id, false, &mut cx.outbox);
        exchange.job.push(&bytes, Target::Link(id), traits);
    }
    Next::finish(Finish::Wait(wait))
}

pub(crate) fn finish(cx: &mut Context, exchange: &mut Exchange, wait: Wait) -> Next {
    let is_last_job = exchange.is_last_job(cx);
    let (parts, written, wanted) = (&exchange.job.parts, &mut exchange.written, &wait.wanted);
    // The writes of a demoted primary may be lost.
    let is_demoted = |it: &[u8]| String::from_utf8_lossy(it).contains("with replica instances");
    if let Some(index) =
        (parts.iter()).position(|it| wire::is_error(&it.reply) && !is_demoted(&it.reply))
    {
        return Next::forward(exchange, index);
    }
    let mut counts = wanted.none();
    for part in parts {
        let frame = wire::decode(&part.reply).unwrap_or(Frame::Null);
        let numbers = frame.as_items().unwrap_or(core::slice::from_ref(&frame));
        let numbers: Option<Vec<i64>> = numbers.iter().map(Frame::as_integer).collect();
        match (part.target, numbers.filter(|it| it.len() == counts.len())) {
            (Target::Link(id), Some(numbers)) => written.confirm(id, wanted, &numbers),
            (Target::Link(id), None) if is_demoted(&part.reply) => written.give_up(|it| it == id),
            (_, Some(numbers)) => counts = numbers,
            (_, None) => {}
        }
    }
    written.give_up(|id| cx.links.get(id).is_none());
    let counts = written.counts(wanted).unwrap_or(counts);
    let is_final = written.report_loss(wanted)
        || !wait.is_shortened
        || is_last_job
        || wait.until.is_some_and(|it| cx.now >= it);
    if !is_final && !wanted.is_met_by(&counts) {
        // A node may answer before its turn is over.
        exchange.sleep(cx, Duration::from_millis(1));
        return replan(cx, exchange, |cx, exchange, request| {
            send(cx, exchange, request, wait)
        });
    }
    let reply = exchange.encode(|out| {
        if counts.len() > 1 {
            out.array(counts.len());
        }
        counts.iter().for_each(|count| out.integer(*count));
    });
    Next::conclude(exchange, &reply)
}
