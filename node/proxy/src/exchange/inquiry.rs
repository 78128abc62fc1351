//! Asks a node why the job of a client that has left gets no reply. A pause cancels the client's
//! commands, but a wait that Redis does not have must not.

use core::time::Duration;

use shoal_slots::Instant;

use super::Exchange;
use super::job::{State, Traits};
use super::router::Obstacle;
use crate::context::Context;
use crate::link::{Expect, Lane};
use crate::wire;

const TIMEOUT: Duration = Duration::from_secs(1);

/// The progress of `CLIENT PROXY PAUSED` for a job, with the time at which it is given up.
#[derive(Clone, Copy, Default, Eq, PartialEq)]
pub(crate) enum Inquiry {
    #[default]
    Idle,
    Unsent(Instant),
    Sent(Instant),
    /// The node is paused, or does not know the command.
    Ended,
}

impl Exchange {
    /// Begins an inquiry, unless the last one is unanswered or was final.
    pub(crate) fn begin_inquiry(&mut self, now: Instant) {
        if self.job.in_flight > 0 && self.job.hold.inquiry == Inquiry::Idle {
            self.job.hold.inquiry = Inquiry::Unsent(now + TIMEOUT);
        }
    }

    /// Sends an inquiry that has begun. Returns whether its answer may still arrive in time.
    pub(crate) fn advance_inquiry(&mut self, cx: &mut Context) -> bool {
        let (Inquiry::Unsent(until) | Inquiry::Sent(until)) = self.job.hold.inquiry else {
            return false;
        };
        let part = self.job.parts.iter().find(|it| it.state == State::Sent);
        let link = part.and_then(|it| cx.links.get(it.link));
        let Some(link) = link.filter(|it| it.handshake.is_ordered && cx.now < until) else {
            return false;
        };
        if self.job.hold.inquiry == Inquiry::Sent(until) {
            return true;
        }
        let (node, client) = (link.node, self.router.client);
        self.router.lane = Lane::General;
        let route = self.router.route_to(cx, node, Traits::SHARED);
        let (Ok(id) | Err(Obstacle::Handshake(id))) = route else {
            return false;
        };
        match cx.links.get_mut(id) {
            Some(link) if route.is_ok() => {
                link.send(
                    &wire::command(&[b"CLIENT", b"PROXY", b"PAUSED"]),
                    Expect::Inquiry(client),
                );
                cx.links.flush(id, &mut cx.outbox);
                self.job.hold.inquiry = Inquiry::Sent(until);
            }
            Some(link) if !link.handshake.waiters.contains(&client) => {
                link.handshake.waiters.push(client)
            }
            _ => {}
        }
        true
    }

    pub(super) fn end_inquiry(&mut self, reply: &[u8]) {
        let hold = &mut self.job.hold;
        // The answer says nothing about a job that has since been rejected, or has ended.
        if !matches!(hold.inquiry, Inquiry::Sent(_)) || self.job.in_flight == 0 {
            hold.inquiry = Inquiry::Idle;
            return;
        }
        (hold.inquiry, hold.is_slowed) = match wire::integer(reply) {
            Some(0) => (Inquiry::Idle, true),
            Some(_) => (Inquiry::Ended, false),
            None => (Inquiry::Ended, hold.is_slowed),
        };
    }
}
