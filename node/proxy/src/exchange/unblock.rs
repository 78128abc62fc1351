//! Ends the wait of a blocking command whose client is about to be closed.
//!
//! Closing the link would cancel the wait too, but the node may already have popped an element. The
//! node is therefore asked to end the wait as if it had timed out, and the reply arrives as usual.

use super::Exchange;
use super::job::{State, Traits};
use crate::context::Context;
use crate::link::{Expect, Lane, Link};

impl Exchange {
    /// Asks for the IDs of the links on which blocking parts are about to be sent, unless the user
    /// lacks the permission that Redis and Valkey require. Each refusal would appear in the ACL log.
    pub(super) fn identify_links(&self, cx: &mut Context) {
        let is_denied = cx.links.pools.is_id_denied(self.router.pool(), cx.now);
        for part in &self.job.parts {
            if part.state == State::Sent
                && part.is(Traits::BLOCKING)
                && let Some(link) = cx.links.get_mut(part.link)
                && (link.handshake.is_ordered || !is_denied)
            {
                link.identify();
            }
        }
    }

    /// Asks the nodes to end the waits in flight, unless the job is pausing after the last request.
    ///
    /// The request uses another link, and can overtake the command. It is therefore repeated after
    /// each pause, until the command's reply arrives.
    #[cold]
    pub(crate) fn unblock(&mut self, cx: &mut Context) {
        if self.job.in_flight == 0 || self.job.hold.wake_at.is_some() {
            return;
        }
        self.router.lane = Lane::General;
        for part in self.job.parts.iter().filter(|it| it.state == State::Sent) {
            let waiting = cx.links.get(part.link);
            if let Some(node) = waiting.map(|link| link.node)
                && let Some(request) = waiting.and_then(Link::unblock_request)
                && let Ok(id) = self.router.route_to(cx, node, Traits::SHARED)
                && let Some(link) = cx.links.get_mut(id)
                && link.has_room(request.len(), &cx.config)
            {
                link.send(&request, Expect::Ignored);
                cx.links.flush(id, &mut cx.outbox);
            }
        }
        self.job.hold.pause(cx, self.router.client);
    }
}
