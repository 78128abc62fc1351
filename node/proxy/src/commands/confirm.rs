//! Checks a command for several nodes against the slot map, and starts it again if necessary.

use core::time::Duration;

use super::{Finish, Next};
use crate::context::Context;
use crate::exchange::{Exchange, LONGEST_PAUSE, UNREACHABLE};
use crate::wire;

/// The minimum time for which a command waits for a topology query, whatever the hold timeout.
const QUERY_TIME: Duration = Duration::from_secs(3);

const MOVED_MEANWHILE: &str =
    "PARTIAL Slots may have moved while the command ran, so it may have missed some of them";

/// A reply that is valid only if the slot map has not changed.
pub(crate) struct Confirm {
    query: u64,
    reply: Vec<u8>,
    pub(super) is_write: bool,
    map: u64,
}

impl Confirm {
    /// Ends the job with `reply` if a new topology query shows that [`map_hash`] is still `map`.
    pub(super) fn start(
        cx: &mut Context,
        exchange: &mut Exchange,
        reply: Vec<u8>,
        is_write: bool,
        map: u64,
    ) -> Next {
        exchange.job.clear_parts();
        exchange.job.buffered += reply.len();
        Next::finish(Finish::Confirm(Self {
            query: cx.discovery.confirm(),
            reply,
            is_write,
            map,
        }))
    }

    pub(crate) fn finish(self, cx: &mut Context, exchange: &mut Exchange) -> Next {
        if !cx.discovery.has_confirmed(self.query) {
            let error = if self.is_write {
                MOVED_MEANWHILE
            } else {
                UNREACHABLE
            };
            await_query(cx, exchange, Finish::Confirm(self), error)
        } else if map_hash(cx, self.is_write) == self.map {
            Next::conclude(exchange, &self.reply)
        } else if self.is_write {
            Next::conclude(exchange, &wire::error(MOVED_MEANWHILE))
        } else {
            start_over(cx, exchange)
        }
    }
}

/// Returns the hash of the slot map that must not change during a command. A write remains valid
/// after a failover, whereas a read may have reached a node that was no longer the primary.
pub(super) const fn map_hash(cx: &Context, is_write: bool) -> u64 {
    match is_write {
        true => cx.topology.partition(),
        false => cx.topology.identity(),
    }
}

/// Starts the command again after a pause, or fails it if the hold timeout has passed.
pub(super) fn start_over(cx: &mut Context, exchange: &mut Exchange) -> Next {
    pause_or_fail(cx, exchange).unwrap_or_else(|| {
        exchange.job.clear_parts();
        Next::finish(Finish::Again { query: 0 })
    })
}

/// Makes the job pause before its next attempt. If the hold timeout has passed, ends it with an
/// error instead, and returns that step.
pub(super) fn pause_or_fail(cx: &mut Context, exchange: &mut Exchange) -> Option<Next> {
    cx.discovery.request_elsewhere();
    if (exchange.job.hold).has_expired(cx.now, cx.config.hold_timeout) {
        cx.counters().hold_timeouts += 1;
        let error = exchange.timeout_error();
        return Some(Next::conclude(exchange, &error));
    }
    exchange.job.hold.needs_pause = true;
    None
}

/// Runs `finish` again later, or fails with `error` if no query has succeeded in time.
pub(crate) fn await_query(
    cx: &mut Context,
    exchange: &mut Exchange,
    finish: Finish,
    error: &str,
) -> Next {
    if (exchange.job.hold).has_expired(cx.now, cx.config.hold_timeout.max(QUERY_TIME)) {
        cx.counters().hold_timeouts += 1;
        return Next::conclude(exchange, &wire::error(error));
    }
    exchange.sleep(cx, LONGEST_PAUSE);
    Next::finish(finish)
}
