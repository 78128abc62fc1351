//! `WAIT` and `WAITAOF`. A node relates them to the writes of the same connection, so they go to
//! the links that have carried the session's writes.

use core::time::Duration;

use shoal_resp::{Frame, canonical_integer};
use shoal_slots::Instant;

use super::{Finish, Next, replan};
use crate::context::Context;
use crate::exchange::{Exchange, Target, Traits};
use crate::id::LinkId;
use crate::link::Owner;
use crate::request::Request;
use crate::wire;

/// The longest wait on a link on which other sessions may have to wait too.
const TURN: Duration = Duration::from_millis(100);

/// A `WAIT` or `WAITAOF` in progress.
pub(crate) struct Wait {
    /// The requested counts: one for `WAIT`, and two for `WAITAOF`.
    wanted: Vec<i64>,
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
    (exchange.router.prefers_private, exchange.written.has_waited) = (true, true);
    let timeout = Duration::from_millis(millis.unsigned_abs());
    let wait = Wait {
        wanted: wanted.to_vec(),
        until: (!timeout.is_zero()).then(|| cx.now + timeout),
        is_shortened: false,
    };
    exchange.job.original = request.bytes.to_vec();
    send(cx, exchange, request, wait)
}

fn send(cx: &mut Context, exchange: &mut Exchange, request: Request<'_>, mut wait: Wait) -> Next {
    let is_private = |id| {
        cx.links
            .get(id)
            .is_none_or(|it| it.owner == Owner::Session(exchange.router.client))
    };
    wait.is_shortened = !exchange.written.links().all(is_private);
    let left = wait.until.map(|it| it.since(cx.now));
    let timeout = match wait.is_shortened {
        true => Some(left.map_or(TURN, |it| it.min(TURN))),
        false => left,
    };
    let millis = timeout.map_or(0, |it| it.as_millis().max(1)).to_string();
    let bytes = wire::with_argument(request.args, request.args.len() - 1, millis.as_bytes());
    if exchange.written.has_former_user {
        // Checks the current user's permission, with a call that waits for nothing.
        let mut args = vec![&b"0"[..]; request.args.len()];
        args[0] = request.command.name.as_bytes();
        exchange
            .job
            .push(&wire::command(&args), Target::Any, Traits::REPEATABLE);
    }
    let traits = Traits::REPEATABLE | Traits::OPTIONAL;
    if exchange.written.has_lost_link {
        exchange
            .job
            .push(&bytes, Target::Link(LinkId::NONE), traits);
    } else if exchange.written.links().len() == 0 {
        exchange.job.push(&bytes, Target::Any, traits);
    } else {
        for id in exchange.written.links() {
            // Other sessions must not queue behind this command.
            cx.links.retire(id);
            cx.links.set_paused(id, false, &mut cx.outbox);
            exchange.job.push(&bytes, Target::Link(id), traits);
        }
    }
    Next::finish(Finish::Wait(wait))
}

pub(crate) fn finish(cx: &mut Context, exchange: &mut Exchange, wait: Wait) -> Next {
    let replies = exchange.job.replies();
    // The writes of a demoted primary may be lost.
    let is_demoted = |it: &[u8]| String::from_utf8_lossy(it).contains("with replica instances");
    if let Some(index) = replies
        .iter()
        .position(|it| wire::is_error(it) && !is_demoted(it))
    {
        return Next::forward(exchange, index);
    }
    let mut counts = vec![i64::MAX; wait.wanted.len()];
    let mut is_final = !wait.is_shortened || wait.until.is_some_and(|it| cx.now >= it);
    for reply in &replies[usize::from(exchange.written.has_former_user)..] {
        let frame = wire::decode(reply).unwrap_or(Frame::Null);
        let numbers = frame.as_items().unwrap_or(core::slice::from_ref(&frame));
        for (index, count) in counts.iter_mut().enumerate() {
            let number = numbers.get(index).and_then(Frame::as_integer);
            is_final |= number.is_none();
            *count = number.unwrap_or(0).min(*count);
        }
    }
    if !is_final
        && counts
            .iter()
            .zip(&wait.wanted)
            .any(|(count, wanted)| count < wanted)
    {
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
