//! Passes what happens on the links to the sessions.

use std::collections::BTreeSet;

use super::Proxy;
use crate::client::Client;
use crate::context::{Errand, OUTPUT_MAX, Pressure};
use crate::id::LinkId;
use crate::link::{Event, Expect, Link, Owner, Step, Verdict};
use crate::rejection::Rejection;
use crate::scanner::BadReply;
use crate::wire;

/// The unsent output from which a client has to stop using shared links, if memory is plentiful.
const SHARED_OUTPUT_MAX: usize = 1 << 20;

impl Proxy {
    pub(super) fn read_link(&mut self, id: LinkId, mut bytes: &[u8]) {
        let Some(link) = self.cx.links.get_mut(id) else {
            return;
        };
        self.cx.topology.note_reply(link.node, self.cx.now);
        for client in link.take_senders(&self.cx.config) {
            if let Some(session) = self.clients.session(client) {
                session.exchange.wake(&mut self.cx);
            }
        }
        while let Some(link) = self.cx.links.get_mut(id) {
            (link.heard_at, link.probed_at) = (self.cx.now, None);
            let owner = link.owner;
            match link.read(&mut bytes) {
                Ok(Some(Event::Piece {
                    part,
                    bytes,
                    is_last,
                })) => {
                    if let Some(session) = self.clients.session(part.client) {
                        session
                            .exchange
                            .handle_piece(&self.cx, part.index, bytes, is_last);
                    }
                }
                Ok(Some(Event::Reply(expect, reply))) => self.handle_reply(id, expect, &reply),
                Ok(Some(Event::Push(push))) => {
                    self.cx.turns.end(id);
                    if let Owner::Session(client) = owner
                        && let Some(session) = self.clients.session(client)
                    {
                        session.handle_push(&mut self.cx, id, &push);
                    }
                }
                Ok(None) => {
                    self.cx.links.flush(id, &mut self.cx.outbox);
                    self.cx.update_pressure();
                    self.apply_backpressure(id);
                    if self.cx.pressure == Pressure::Short {
                        self.pace_link(id);
                    }
                    return;
                }
                Err(BadReply) => {
                    self.cx
                        .notice("Proxy: closing a link after an unexpected reply".into());
                    self.lose_link(id);
                }
            }
        }
    }

    fn handle_reply(&mut self, id: LinkId, expect: Expect, reply: &[u8]) {
        if let Some(session) = expect.client().and_then(|it| self.clients.session(it)) {
            session.handle_reply(&mut self.cx, id, expect, reply);
            // The node is closing the link, so the outcome of a further write would be unknown. If
            // a script has made up the error, the reply that shows so is still outstanding.
            if Rejection::is_demotion(reply) && self.cx.links.get(id).is_some_and(Link::is_idle) {
                self.close_link(id);
            }
            return;
        }
        let Some(link) = self.cx.links.get_mut(id) else {
            return;
        };
        if let Owner::Session(client) = link.owner {
            // An upload may be waiting for a script.
            self.clients.touch(client);
        }
        match expect {
            Expect::Load if Rejection::parse(reply).is_some() => link.forget_scripts(),
            Expect::Identity => {
                link.handle_identity(reply);
                if wire::has_code(reply, "NOPERM")
                    && let Owner::Session(client) = link.owner
                    && let Some(session) = self.clients.session(client)
                {
                    let pool = session.exchange.router.pool();
                    self.cx.links.pools.note_id_denial(pool, self.cx.now);
                }
            }
            Expect::Handshake(step) => {
                let is_new = link.handshake.verified == 0;
                if reply.starts_with(b"-ERR max number of clients") {
                    self.cx.errands.push(Errand::Reclaim);
                }
                if let Some(verdict) = link.handle_step(step, reply) {
                    if step == Step::Ordered && matches!(verdict, Verdict::Done) {
                        (self.cx.topology).note_handshake(link.node, link.handshake.is_ordered);
                    }
                    self.handle_verdict(id, &verdict, is_new);
                    // The link has logged in, so each further screening would be a failed login.
                    if step == Step::EmptyPassword && !matches!(verdict, Verdict::Done) {
                        self.close_link(id);
                    }
                }
            }
            _ => {}
        }
    }

    fn handle_verdict(&mut self, id: LinkId, verdict: &Verdict, is_new: bool) {
        let cx = &mut self.cx;
        let Some(link) = cx.links.get_mut(id) else {
            return;
        };
        let (node, owner) = (link.node, link.owner);
        for client in core::mem::take(&mut link.handshake.waiters) {
            if let Some(session) = self.clients.session(client) {
                session.handle_verdict(cx, id, verdict);
            }
        }
        if let Verdict::Unavailable = verdict {
            cx.topology.mark_down(node, cx.now);
        }
        match (verdict, owner) {
            _ if !is_new => {}
            (Verdict::Done, Owner::Session(client)) => {
                self.clients
                    .session(client)
                    .into_iter()
                    .for_each(|it| it.handle_new_link(id));
            }
            (Verdict::Done, _) => {}
            _ => self.close_link(id),
        }
    }

    /// Stops reading from a link whose next reply is for a client that cannot take it.
    fn apply_backpressure(&mut self, id: LinkId) {
        let cx = &mut self.cx;
        // A handshake has a timeout, which must not depend on the client's pace.
        let may_pause = |it: &&Link| it.handshake.pending_since().is_none();
        let Some(link) = cx.links.get(id).filter(may_pause) else {
            return;
        };
        let (client, limit) = match (link.owner, link.clients().next()) {
            (Owner::Session(client), _) => (client, OUTPUT_MAX),
            (Owner::Retired, Some(client)) => (client, OUTPUT_MAX),
            (Owner::Pool(_), Some(client)) => (
                client,
                (cx.config.memory_limit() / 8).clamp(OUTPUT_MAX, SHARED_OUTPUT_MAX),
            ),
            (_, None) => return,
        };
        let is_blocked = |it: &&Client| {
            let exchange = &it.session.exchange;
            !it.session.has_ended()
                && (exchange.is_congested(id, limit) || exchange.is_collecting(id, limit))
        };
        if self.clients.table.get(client).filter(is_blocked).is_none() {
            return;
        }
        let Some(exchange) = self.clients.session(client).map(|it| &mut it.exchange) else {
            return;
        };
        // The replies of other sessions behind this one must not wait for it. If it cannot be dropped,
        // it is buffered until memory is short.
        let is_alone = exchange.vacate(cx, id);
        exchange.stop_collecting(id);
        if is_alone
            && exchange.is_congested(id, limit)
            && cx.links.set_paused(id, true, &mut cx.outbox)
        {
            exchange.paused_links.push(id);
        }
    }

    /// Stops reading from a link until its next client has read some replies. A shared link stops only
    /// for a reply that can neither be requested again nor be buffered.
    #[cold]
    fn pace_link(&mut self, id: LinkId) {
        let cx = &mut self.cx;
        let Some(link) = cx.links.get(id).filter(|it| it.handshake.verified > 0) else {
            return;
        };
        let (client, is_private) = match (link.owner, link.clients().next()) {
            (Owner::Session(client), _) if link.handshake.pending_since().is_none() => {
                (client, true)
            }
            (Owner::Session(_), _) | (_, None) => return,
            (_, Some(client)) => (client, false),
        };
        let Some(exchange) = self.clients.session(client).map(|it| &mut it.exchange) else {
            return;
        };
        let has_long_push = is_private && link.input_memory() >= cx.reply_allowance();
        let limit = cx.reply_allowance();
        let mut is_alone = is_private;
        if exchange.is_collecting(id, limit)
            || (exchange.is_congested(id, limit) && exchange.awaits(id))
        {
            is_alone = exchange.vacate(cx, id);
            exchange.stop_collecting(id);
        }
        if exchange.is_congested(id, limit)
            && (is_private || exchange.awaits(id))
            && (is_alone || !cx.can_clear_links())
            && cx.links.set_paused(id, true, &mut cx.outbox)
            && !exchange.paused_links.contains(&id)
        {
            exchange.paused_links.push(id);
            if !is_alone {
                return self.divert_readers(id);
            }
        }
        if has_long_push {
            cx.turns.wait(id, &mut cx.links, &mut cx.outbox);
        }
    }

    /// Moves the clients that only read from behind the first client of a paused, retired link.
    fn divert_readers(&mut self, id: LinkId) {
        let Some(link) = self.cx.links.get_mut(id) else {
            return;
        };
        let first = link.clients().next();
        let mut readers = BTreeSet::from_iter(link.clients().filter(|it| Some(*it) != first));
        readers.retain(|it| {
            (self.clients.table.get(*it)).is_some_and(|it| it.session.exchange.only_reads(id))
        });
        link.disown(&readers);
        for client in readers {
            if let Some(session) = self.clients.session(client) {
                session.exchange.recall(id);
            }
        }
    }

    /// Handles the failure of a link.
    pub(super) fn lose_link(&mut self, id: LinkId) {
        let cx = &mut self.cx;
        if let Some(link) = cx.links.get(id) {
            cx.discovery.request();
            if link.handshake.verified == 0 {
                cx.topology.mark_down(link.node, cx.now);
            }
            self.close_link(id);
        }
    }

    pub(super) fn close_link(&mut self, id: LinkId) {
        let cx = &mut self.cx;
        let Some(link) = cx.links.close(id, &mut cx.outbox) else {
            return;
        };
        for (expect, was_written) in link.outstanding() {
            if let Some(session) = expect.client().and_then(|it| self.clients.session(it)) {
                session.handle_loss(cx, (id, link.node), expect, was_written);
            }
        }
        for client in &link.handshake.waiters {
            if let Some(session) = self.clients.session(*client) {
                session.handle_verdict(cx, id, &Verdict::Unavailable);
            }
        }
        if let Owner::Session(client) = link.owner
            && let Some(session) = self.clients.session(client)
        {
            session.forget_link(cx, id, link.handshake.verified > 0);
        }
    }
}
