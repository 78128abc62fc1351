//! Frees memory that waiting alone would not free.

use core::cmp::Reverse;

use super::Proxy;
use crate::client::Client;
use crate::context::{PATIENCE, Pressure};
use crate::id::ClientId;

impl Proxy {
    /// Does the periodic work of a proxy under pressure.
    #[cold]
    pub(super) fn tick(&mut self) {
        // The link that has the turn may belong to a frozen node.
        (self.cx.turns).advance(&mut self.cx.links, &mut self.cx.outbox);
        self.cx.links.trim();
        let clients = self.clients.table.iter_mut();
        let due = clients.filter_map(|(id, client)| client.tick(&mut self.cx).then_some(id));
        for id in Vec::from_iter(due) {
            self.clients.touch(id);
        }
        self.run_clients();
        self.close_stalled_clients();
        while let Some(client) = self.hopeless_waiter().and_then(|it| self.clients.touch(it)) {
            client.refuse_input(&mut self.cx);
            self.run_clients();
        }
    }

    /// Closes the clients without progress whose memory or link others need, largest first.
    fn close_stalled_clients(&mut self) {
        let cx = &self.cx;
        let stalled = self.clients.table.iter().filter(|it| it.1.is_stuck(cx));
        let blocks = |it: &Client| it.session.exchange.blocks_others(cx);
        let mut stalled =
            Vec::from_iter(stalled.map(|(id, it)| (Reverse(it.accounted), id, blocks(it))));
        stalled.sort_unstable();
        let is_starving =
            (cx.admission.oldest()).is_some_and(|it| cx.now >= it.since + PATIENCE / 2);
        let lacks_memory = is_starving
            || cx.turns.has_waiters()
            || cx.memory() > cx.config.memory_limit()
            || self.clients.table.iter().any(|it| blocks(it.1));
        for (Reverse(memory), id, blocks) in stalled {
            let cx = &mut self.cx;
            let is_large = memory > 2 * cx.reply_allowance();
            if let Some(client) = self.clients.touch(id)
                && (blocks
                    || (is_starving && client.intake.has_claim())
                    || (lacks_memory && is_large && cx.pressure == Pressure::Short))
            {
                client.expel(
                    cx,
                    "it has stopped sending or reading, and others wait for memory",
                );
            }
            self.run_clients();
        }
    }

    /// Returns a waiter for which no memory is going to become free.
    fn hopeless_waiter(&self) -> Option<ClientId> {
        let (cx, admission) = (&self.cx, &self.cx.admission);
        let reads_nothing =
            |id| (self.clients.table.get(id)).is_some_and(|it| it.intake.has_stopped_reading());
        let overflowing = (admission.first_in_line())
            .filter(|it| cx.now >= it.since + PATIENCE && reads_nothing(it.client));
        let timeout = cx.config.hold_timeout.max(PATIENCE * 2);
        let late = (admission.oldest()).filter(|it| cx.now >= admission.stuck_since(it) + timeout);
        overflowing.or(late).map(|it| it.client)
    }

    /// Frees spare capacity, or else the memory of the largest connection. Returns `false` if there is
    /// none.
    #[cold]
    pub(super) fn evict(&mut self) -> bool {
        self.cx.links.trim();
        for (_, client) in self.clients.table.iter_mut() {
            client.trim(&mut self.cx);
        }
        if self.cx.is_within_limit() {
            return true;
        }
        let clients = self.clients.table.iter().map(|(id, it)| (it.accounted, id));
        // The requests of a lost link would only be sent again.
        let links = (self.cx.links.iter()).map(|(id, it)| match self.is_awaited(it) {
            true => (it.input_memory(), id),
            false => (it.memory(), id),
        });
        match clients.chain(links).max() {
            Some((_, id)) if id.is_client() => {
                if let Some(client) = self.clients.touch(id) {
                    client.evict(&mut self.cx);
                }
            }
            Some((_, id)) => {
                let text = "Proxy: closing a link: it is the largest connection at proxy-maxmemory";
                self.cx.notice(text.into());
                self.cx.counters().evictions += 1;
                self.lose_link(id);
            }
            None => return false,
        }
        true
    }
}
