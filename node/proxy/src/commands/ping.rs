//! `PING` from a client that receives pushes.
//!
//! Such a client takes the reply as proof that it has missed nothing. A request therefore also goes
//! to every link that can deliver a push. That alone is no proof if the link's node has been
//! replaced, so a Shoal node must confirm that it serves the slots that the map gives it.

use super::confirm::pause_or_fail;
use super::{Finish, Next, replan};
use crate::context::Context;
use crate::exchange::{Exchange, Target, Traits};
use crate::request::Request;
use crate::wire;

/// A `PING` in progress.
pub(crate) struct Ping {
    has_subscriptions: bool,
    /// The reply for a RESP2 subscriber, which has the form of a message.
    message: Option<Vec<u8>>,
}

pub(crate) fn plan(
    cx: &mut Context,
    exchange: &mut Exchange,
    request: Request<'_>,
    has_subscriptions: bool,
) -> Next {
    let job = &mut exchange.job;
    job.caching = Traits::empty();
    job.original = request.bytes.to_vec();
    job.push(request.bytes, Target::Any, Traits::REPEATABLE);
    for source in exchange.router.push_links(has_subscriptions) {
        let Some(link) = cx.links.get_mut(source.id) else {
            continue;
        };
        link.probed_at.get_or_insert(cx.now);
        // Neither command needs a permission.
        let check = match link.handshake.is_ordered {
            true => wire::command(&[b"CLIENT", b"PROXY", b"SLOTS"]),
            false => wire::command(&[b"HELLO"]),
        };
        let mut traits = Traits::REPEATABLE | Traits::OPTIONAL;
        traits.set(Traits::CONTROL, source.is_control);
        job.push(&check, Target::Link(source.id), traits);
    }
    let is_subscriber =
        has_subscriptions && exchange.router.version() == shoal_resp::Version::Resp2;
    let message = request.args.get(1).unwrap_or_default();
    Next::finish(Finish::Ping(Ping {
        has_subscriptions,
        message: is_subscriber.then(|| wire::command(&[b"pong", message])),
    }))
}

impl Ping {
    /// Replies, or sends the requests again after a pause if the client may have missed a push.
    pub(crate) fn finish(self, cx: &mut Context, exchange: &mut Exchange) -> Next {
        let mut parts = exchange.job.parts.iter();
        let is_current = cx.discovery.cut_off_since().is_none()
            && parts.all(|part| is_confirmed(cx, part.target, &part.reply));
        match self.message {
            Some(message) if is_current => Next::conclude(exchange, &message),
            None if is_current => Next::forward(exchange, 0),
            _ => pause_or_fail(cx, exchange).unwrap_or_else(|| {
                replan(cx, exchange, |cx, exchange, request| {
                    plan(cx, exchange, request, self.has_subscriptions)
                })
            }),
        }
    }
}

/// Returns whether `reply` shows that the link `target` has delivered everything for its slots.
fn is_confirmed(cx: &Context, target: Target, reply: &[u8]) -> bool {
    let Target::Link(id) = target else {
        return true;
    };
    // The client has been told of a lost link, and depends on none that is still connecting.
    let Some(link) = cx.links.get(id).filter(|link| link.handshake.verified > 0) else {
        return true;
    };
    let expected = cx.topology.slot_count(link.node);
    match wire::integer(reply) {
        _ if expected == 0 => true,
        Some(slots) => usize::try_from(slots) == Ok(expected),
        // A rejection leaves no reply. Any other is from a node that cannot confirm its slots.
        None => !reply.is_empty(),
    }
}
