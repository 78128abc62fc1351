//! The state of one client.
//!
//! A session holds the components of a client together. `dispatch` passes its requests to the
//! `commands`, which turn them into a job, and the [`Exchange`] carries out that job.

pub(crate) mod adoption;
mod audit;
mod describe;
mod dispatch;
pub(crate) mod upload;

use core::net::SocketAddr;
use core::time::Duration;

use shoal_slots::Instant;

use crate::cluster::NodeIndex;
use crate::commands::scripts::Search;
use crate::commands::{Access, Connection, Finish, Subscriptions, Tracking, Transactions};
use crate::context::Context;
use crate::exchange::{Abort, Exchange, Mode, Router};
use crate::id::{ClientId, LinkId};
use crate::link::{Expect, Lane, Verdict};
use crate::wire;

/// The silence after which a link that delivers pushes is probed.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// The time for which a closed client may take to read its last replies.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Session {
    pub(crate) exchange: Exchange,
    /// The next step of the job's command, unless the job is a pipeline.
    finish: Option<Box<Finish>>,
    connection: Connection,
    transactions: Transactions,
    /// Set while the client has subscriptions, or is changing them.
    subscriptions: Option<Box<Subscriptions>>,
    tracking: Tracking,
    search: Search,
    /// The last output, after which the client is closed. No further command is read.
    farewell: Option<Vec<u8>>,
    /// Set once the session has ended. The connection closes by this time.
    pub(crate) closes_at: Option<Instant>,
}

impl Session {
    pub(crate) fn new(cx: &mut Context, id: ClientId, peer: SocketAddr) -> Self {
        let connection = Connection::new(cx, peer);
        let choice = cx.counters().connections as usize;
        let is_remote = connection.access == Access::Unscreened;
        Self {
            exchange: Exchange::new(
                Router::new(cx, id, choice, is_remote),
                cx.config.audit.is_some(),
            ),
            finish: None,
            connection,
            transactions: Transactions::default(),
            subscriptions: None,
            tracking: Tracking::default(),
            search: Search::default(),
            farewell: None,
            closes_at: None,
        }
    }

    #[inline]
    pub(crate) const fn access(&self) -> Access {
        self.connection.access
    }

    #[inline]
    pub(crate) const fn has_ended(&self) -> bool {
        self.closes_at.is_some()
    }

    #[inline]
    pub(crate) const fn is_idle(&self) -> bool {
        self.exchange.job.is_empty()
    }

    /// Returns whether the session still reads commands.
    #[inline]
    pub(crate) const fn is_open(&self) -> bool {
        self.farewell.is_none() && !self.has_ended()
    }

    /// Returns whether the job that is being planned can take another command.
    #[inline]
    pub(crate) fn has_room(&self, cx: &Context) -> bool {
        self.exchange.job.has_room(cx) && self.is_open() && !self.exchange.is_clogged(cx)
    }

    /// Returns the bytes of the open transaction.
    #[inline]
    pub(crate) fn queued_len(&self) -> usize {
        self.transactions.queued_len()
    }

    /// Returns whether the job can wait for a node without limit.
    pub(crate) fn is_blocking(&self) -> bool {
        self.exchange.job.blocking.is_some()
            || matches!(self.finish.as_deref(), Some(Finish::Wait(_)))
    }

    /// Returns whether the job is waiting for a failover or a migration.
    pub(crate) const fn is_held(&self) -> bool {
        self.exchange.job.hold.is_active()
    }

    /// Returns whether the hold timeout of the job is running.
    pub(crate) const fn is_waiting(&self) -> bool {
        self.exchange.job.hold.since.is_some()
    }

    pub(crate) const fn receives_pushes(&self) -> bool {
        self.is_subscribed() || self.exchange.router.is_tracking()
    }

    /// Works on the job. Returns `true` once it has ended and the next one may be planned.
    pub(crate) fn advance(&mut self, cx: &mut Context) -> bool {
        while !self.has_ended() {
            match self.exchange.advance(cx) {
                Ok(true) => {}
                Ok(false) => break,
                Err(reason) => {
                    self.abort(cx, reason);
                    break;
                }
            }
            // The exchange itself starts a job for a command that must be split after all.
            let divide = || (!self.exchange.job.is_pipeline()).then(|| Box::new(Finish::Divide));
            if let Some(finish) = self.finish.take().or_else(divide) {
                self.exchange.job.mode = Mode::Pipeline;
                let next = self.finish(cx, *finish);
                self.follow(next);
                continue;
            }
            self.record_job(cx, false);
            if !self.is_idle() {
                self.exchange.job.reset();
                self.exchange.is_flush_due = true;
            }
            let Some(farewell) = self.farewell.take() else {
                return true;
            };
            self.exchange.output.extend(&farewell);
            self.end(cx);
        }
        false
    }

    /// Closes the client after the current job, with `reply` in place of the next command's.
    pub(crate) fn close_with(&mut self, reply: Vec<u8>) {
        self.farewell.get_or_insert(reply);
    }

    /// Closes the client once its commands in flight are answered, and logs the reason.
    pub(crate) fn dismiss(&mut self, cx: &mut Context, reason: &str) {
        if !self.has_ended() && !core::mem::replace(&mut self.exchange.is_dismissed, true) {
            self.log_closing(cx, reason);
        }
    }

    /// Ends the hold of a dismissed client. If part of the job has run, the held parts fail at their
    /// next attempt, so that the client gets all replies. Otherwise it is closed without one.
    #[cold]
    pub(crate) fn end_hold(&mut self, cx: &mut Context) {
        let exchange = &mut self.exchange;
        let has_results = exchange.job.has_results()
            || (exchange.suspended.as_ref()).is_some_and(|pipeline| pipeline.has_results())
            || self.finish.as_deref().is_some_and(Finish::has_results);
        if has_results {
            exchange.job.hold.is_cut_short = true;
        } else if exchange.job.in_flight == 0 {
            self.end(cx);
        }
    }

    /// Closes the client without further replies, and logs the reason.
    pub(crate) fn abort(&mut self, cx: &mut Context, Abort(reason): Abort) {
        if !self.has_ended() {
            self.log_closing(cx, reason);
            self.end(cx);
        }
    }

    pub(crate) fn log_closing(&self, cx: &mut Context, reason: &str) {
        let peer = self.connection.peer;
        cx.notice(format!("Proxy: closing the client {peer}: {reason}"));
    }

    /// Ends the session, and frees everything but its output.
    pub(crate) fn end(&mut self, cx: &mut Context) {
        if !self.has_ended() {
            self.record_job(cx, true);
            self.exchange.end(cx);
            (self.finish, self.subscriptions) = (None, None);
            (self.transactions, self.tracking) = Default::default();
            self.closes_at = Some(cx.now + CLOSE_TIMEOUT);
        }
    }

    /// Handles a reply on the link `link` that is not a piece of a part's result.
    pub(crate) fn handle_reply(
        &mut self,
        cx: &mut Context,
        link: LinkId,
        expect: Expect,
        reply: &[u8],
    ) {
        if !self.has_ended() {
            self.exchange.handle_reply(cx, link, expect, reply);
        }
    }

    /// Handles an outstanding reply of a lost link. `was_written` is whether the node may have
    /// received the request.
    pub(crate) fn handle_loss(
        &mut self,
        cx: &mut Context,
        link: (LinkId, NodeIndex),
        expect: Expect,
        was_written: bool,
    ) {
        if !self.has_ended() {
            self.exchange.handle_loss(cx, link, expect, was_written);
        }
    }

    /// Handles the end of a handshake for which the session may be waiting.
    pub(crate) fn handle_verdict(&mut self, cx: &mut Context, link: LinkId, verdict: &Verdict) {
        if let Err(reason) = self.exchange.handle_verdict(cx, link, verdict) {
            self.abort(cx, reason);
        }
    }

    /// Handles a push on one of the session's private links.
    pub(crate) fn handle_push(&mut self, cx: &mut Context, id: LinkId, push: &[u8]) {
        let awaited = match self.finish.as_deref() {
            Some(Finish::Subscribe(topics) | Finish::Unsubscribe(topics)) => Some(topics.command),
            _ => None,
        };
        if wire::bulks(push).next() == Some(b"invalidate") {
            if self.exchange.takes_invalidations() {
                self.exchange.deliver_push(id, [push, &[]]);
            }
        } else if let Some(subscriptions) = &self.subscriptions
            && let Err(reason) =
                subscriptions.handle_push(cx, &mut self.exchange, id, push, awaited)
        {
            self.abort(cx, reason);
        }
    }

    /// Reacts to a private link that has completed its first handshake.
    pub(crate) fn handle_new_link(&mut self, id: LinkId) {
        self.tracking.handle_new_link(&mut self.exchange, id);
    }

    /// Reacts to the loss of a private link. `was_open` is whether its handshake had succeeded.
    pub(crate) fn forget_link(&mut self, cx: &mut Context, id: LinkId, was_open: bool) {
        match self.exchange.router.forget_link(id) {
            Some(link) if link.is_control => {
                if let Some(Err(reason)) =
                    self.subscriptions.as_ref().map(|it| it.check_lost_link(id))
                {
                    self.abort(cx, reason);
                }
            }
            Some(_) if was_open => self.exchange.invalidate_cache(),
            _ => {}
        }
    }

    /// Reacts to a change of the slot map.
    pub(crate) fn handle_new_map(&mut self, cx: &mut Context) {
        self.exchange.invalidate_cache();
        if let Some(Err(reason)) = self.subscriptions.as_ref().map(|it| it.check_sources(cx)) {
            self.abort(cx, reason);
        }
        if !self.exchange.job.hold.is_circling {
            self.exchange.wake(cx);
        }
    }

    /// Ends the job of `CLIENT LIST` or `CLIENT KILL`.
    pub(crate) fn answer_query(&mut self, cx: &mut Context, reply: &[u8]) {
        self.finish = None;
        self.exchange.wake(cx);
        self.exchange.conclude(reply);
    }

    pub(crate) const fn is_subscribed(&self) -> bool {
        self.subscriptions.is_some()
    }

    /// Returns whether one of the session's private links must stay open even while it is idle.
    pub(crate) fn needs_link(&self, id: LinkId) -> bool {
        let router = &self.exchange.router;
        match router.is_control_link(id) {
            true => self.is_subscribed(),
            false => router.watching == Some(id) || self.tracking.is_broadcast,
        }
    }

    /// Checks that the silent links which should deliver pushes still work.
    pub(crate) fn probe_links(&self, cx: &mut Context) {
        // A node may take any time for such a job, and answers the probe afterward.
        let may_wait = self.is_blocking() || self.exchange.job.lane() == Lane::Writes;
        for it in self.exchange.router.push_links(self.is_subscribed()) {
            if let Some(link) = cx.links.get_mut(it.id)
                && (link.is_idle() || !may_wait)
                && link.handshake.verified > 0
                && link.probed_at.is_none()
                && cx.now >= link.heard_at + PROBE_INTERVAL
            {
                link.send_probe(link.handshake.is_ordered);
                link.probed_at = Some(cx.now);
                cx.links.flush(it.id, &mut cx.outbox);
            }
        }
    }

    /// Opens the links that tracking in broadcast mode needs.
    pub(crate) fn reach_all_primaries(&mut self, cx: &mut Context) {
        self.tracking.reach_all_primaries(cx, &mut self.exchange);
    }

    #[inline]
    pub(crate) fn memory(&self) -> usize {
        (self.exchange.memory() + self.connection.memory() + self.transactions.memory())
            + self.subscriptions.as_ref().map_or(0, |it| it.memory())
    }
}
