//! Closes the links that are dead, or that nobody needs.

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_slots::Instant;

use super::{Proxy, SWEEP_INTERVAL};
use crate::id::LinkId;
use crate::link::{Link, Owner};

/// The time that a new link has for connecting and for its handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The silence after which a link to a node that has failed or left is closed.
const GONE_TIMEOUT: Duration = Duration::from_secs(1);
/// The time that a node has for answering a probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// The silence after which a private link is closed, if that costs its client nothing.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The shortest time between two searches for links to close in favor of new ones.
const RECLAIM_INTERVAL: Duration = Duration::from_millis(20);

/// What a client loses if an idle link is closed.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum Loss {
    Nothing,
    /// A `WAIT` can no longer confirm the writes on the link.
    Confirmation,
    /// A tracking client must drop its cache.
    Cache,
}

impl Proxy {
    fn select_links(&self, select: impl Fn(LinkId, &Link) -> bool) -> Vec<LinkId> {
        let selected = self.cx.links.iter().filter(|(id, link)| select(*id, link));
        selected.map(|it| it.0).collect()
    }

    /// Closes the links to failed or unreachable nodes, which may never report an error themselves.
    pub(super) fn close_links_of_gone_nodes(&mut self) {
        let cx = &self.cx;
        let is_gone = |_, it: &Link| {
            // An owner of slots stays flagged for a while after it has returned.
            let has_failed = (cx.topology.failed_at(it.node)).is_some_and(|at| it.heard_at <= at);
            let is_unreachable = it.handshake.verified > 0 && cx.unreachable_at(it.node).is_some();
            cx.now >= it.heard_at + GONE_TIMEOUT
                && (has_failed || is_unreachable || cx.topology.is_gone(it.node))
        };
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
        let is_dead = |_, it: &Link| it.probed_at.is_some_and(|at| now >= at + PROBE_TIMEOUT);
        for id in self.select_links(is_dead) {
            self.lose_link(id);
        }
        let is_unused = |_, it: &Link| match it.owner {
            Owner::Retired => !self.is_awaited(it) && !it.is_pending_probe(),
            Owner::Session(_) => now >= it.heard_at + IDLE_TIMEOUT,
            Owner::Pool(_) => false,
        };
        for (loss, _, id) in self.rank_links(self.select_links(is_unused)) {
            if loss == Loss::Nothing {
                self.close_link(id);
            }
        }
        let used = self.cx.links.iter().map(|it| it.1.node).collect();
        self.cx.topology.remove_unused(&used);
    }

    /// Closes a shared link on which only the writes of departed clients wait, so that the node drops
    /// them.
    pub(super) fn close_abandoned_link(&mut self, id: LinkId) {
        let is_abandoned = |it: &Link| !it.is_idle() && !self.is_awaited(it);
        if self.cx.links.get(id).is_some_and(is_abandoned) {
            self.close_link(id);
        }
    }

    /// Closes an eighth of the idle links, because a new one could not be opened.
    #[cold]
    pub(super) fn reclaim_links(&mut self) {
        if self.cx.now >= self.reclaim_at {
            self.reclaim_at = self.cx.now + RECLAIM_INTERVAL;
            let mut links = self.rank_links(self.select_links(|_, it| !self.is_awaited(it)));
            links.sort_unstable();
            links.truncate(links.len().div_ceil(8));
            links.into_iter().for_each(|it| self.close_link(it.2));
        }
    }

    pub(super) fn is_awaited(&self, link: &Link) -> bool {
        let is_present =
            |id| (self.clients.table.get(id)).is_some_and(|it| !it.session.has_ended());
        link.clients().any(is_present)
    }

    /// Returns those of `ids` that can be closed, each with the loss and the time of its last use.
    fn rank_links(&self, ids: Vec<LinkId>) -> Vec<(Loss, Instant, LinkId)> {
        if ids.is_empty() {
            return Vec::new();
        }
        let sessions = self.clients.table.iter().map(|it| &it.1.session);
        let written = BTreeSet::from_iter(sessions.flat_map(|it| it.exchange.written.links()));
        let rank = |id| {
            let link = self.cx.links.get(id)?;
            let is_settled = link.is_idle() && link.handshake.verified > 0;
            let is_recent = self.cx.now < link.heard_at + SWEEP_INTERVAL;
            let is_tracking = match link.owner {
                Owner::Retired => false,
                Owner::Pool(_) if is_settled && !is_recent => false,
                Owner::Pool(_) => return None,
                Owner::Session(client) => {
                    let session = &self.clients.table.get(client)?.session;
                    let is_in_use = session.needs_link(id) || (is_recent && !session.is_idle());
                    (is_settled && !is_in_use).then(|| session.exchange.router.is_tracking())?
                }
            };
            let loss = match written.contains(&id) {
                _ if is_tracking => Loss::Cache,
                true => Loss::Confirmation,
                false => Loss::Nothing,
            };
            Some((loss, link.heard_at, id))
        };
        ids.into_iter().filter_map(rank).collect()
    }
}
