//! Passes what happens on the links to the sessions.

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_slots::Instant;

use super::{Proxy, SWEEP_INTERVAL};
use crate::id::LinkId;
use crate::link::{Event, Expect, Link, Owner, Step, Verdict};
use crate::rejection::Rejection;
use crate::scanner::BadReply;
use crate::session::OUTPUT_MAX;

/// The time that a new link has for connecting and for its handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The silence after which a link to a node that has failed or left is closed.
const GONE_TIMEOUT: Duration = Duration::from_secs(1);
/// The unsent output from which a client has to stop using shared links.
const SHARED_OUTPUT_MAX: usize = 1 << 20;

impl Proxy {
    pub(super) fn read_link(&mut self, id: LinkId, mut bytes: &[u8]) {
        while let Some(link) = self.cx.links.get_mut(id) {
            link.heard_at = self.cx.now;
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
                    if let Owner::Session(client) = owner
                        && let Some(session) = self.clients.session(client)
                    {
                        session.handle_push(&mut self.cx, id, &push);
                    }
                }
                Ok(None) => {
                    self.cx.links.flush(id, &mut self.cx.outbox);
                    return self.apply_backpressure(id);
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
            let is_unused = |link: &Link| link.outstanding().next().is_none();
            if Rejection::is_demotion(reply) && self.cx.links.get(id).is_some_and(is_unused) {
                self.close_link(id);
            }
            return;
        }
        let Some(link) = self.cx.links.get_mut(id) else {
            return;
        };
        match expect {
            Expect::Load if Rejection::parse(reply).is_some() => link.forget_scripts(),
            Expect::Handshake(step) => {
                let is_new = link.handshake.verified == 0;
                if let Some(verdict) = link.handle_step(step, reply) {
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
            (Owner::Pool(_), Some(client)) => (client, SHARED_OUTPUT_MAX),
            (_, None) => return,
        };
        let Some(session) = self.clients.table.get_mut(client).map(|it| &mut it.session) else {
            return;
        };
        if session.has_ended() || !session.exchange.is_congested(id, limit) {
            return;
        }
        // The replies of other sessions are behind this one, so it has to be buffered until then.
        let is_alone = link.clients().all(|it| it == client);
        session.exchange.router.prefers_private |= link.owner != Owner::Session(client);
        cx.links.retire(id);
        if is_alone && cx.links.set_paused(id, true, &mut cx.outbox) {
            session.exchange.paused_links.push(id);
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

    fn close_link(&mut self, id: LinkId) {
        let cx = &mut self.cx;
        let Some(link) = cx.links.close(id, &mut cx.outbox) else {
            return;
        };
        for (expect, was_written) in link.outstanding() {
            if let Some(session) = expect.client().and_then(|it| self.clients.session(it)) {
                session.handle_loss(cx, id, expect, was_written);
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

    fn select_links(&self, select: impl Fn(LinkId, &Link) -> bool) -> Vec<LinkId> {
        let selected = self.cx.links.iter().filter(|(id, link)| select(*id, link));
        selected.map(|it| it.0).collect()
    }

    /// Closes the links to failed nodes, which may never report an error themselves.
    pub(super) fn close_links_of_gone_nodes(&mut self) {
        let cx = &self.cx;
        let is_gone =
            |_, it: &Link| cx.now >= it.heard_at + GONE_TIMEOUT && cx.topology.is_gone(it.node);
        for id in self.select_links(is_gone) {
            self.close_link(id);
        }
    }

    pub(super) fn sweep_links(&mut self) {
        let now = self.cx.now;
        let idle_since = now
            .as_micros()
            .saturating_sub(SWEEP_INTERVAL.as_micros() as u64);
        self.cx.links.sweep(now, Instant::from_micros(idle_since));
        self.close_links_of_gone_nodes();
        let is_late = |it: &Link| {
            let since = it.handshake.verifying_since().unwrap_or(it.heard_at);
            it.handshake.verified == 0 && now >= since.max(it.heard_at) + CONNECT_TIMEOUT
        };
        // A link whose client has not passed the screening has asked its node nothing.
        let has_asked = |it: &Link| it.handshake.verifying_since().is_some();
        for id in self.select_links(|_, it| is_late(it)) {
            match self.cx.links.get(id).is_some_and(has_asked) {
                true => self.lose_link(id),
                false => self.close_link(id),
            }
        }
        let is_awaited = |link: &Link| {
            link.clients()
                .any(|it| self.clients.table.get(it).is_some())
        };
        let mut unused = self.select_links(|_, it| it.owner == Owner::Retired && !is_awaited(it));
        if !unused.is_empty() {
            let sessions = self.clients.table.iter().map(|it| &it.1.session);
            let needed = BTreeSet::from_iter(sessions.flat_map(|it| it.exchange.written.links()));
            unused.retain(|id| !needed.contains(id));
            unused.into_iter().for_each(|id| self.close_link(id));
        }
        let used = self.cx.links.iter().map(|it| it.1.node).collect();
        self.cx.topology.remove_unused(&used);
    }
}
