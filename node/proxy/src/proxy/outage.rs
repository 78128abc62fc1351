//! Closes the clients that this proxy cannot serve, so that they can reconnect to another one.
//!
//! Client libraries do not reconnect after an error reply, and a load balancer moves no open
//! connection. An *outage* is a fault that no failover is going to repair for this proxy: it reaches
//! only nodes that are cut off from the cluster, or cannot reach a primary that the cluster considers
//! healthy.

use core::time::Duration;

use shoal_slots::Instant;

use super::Proxy;
use crate::client::Client;
use crate::cluster::NodeIndex;
use crate::context::Context;
use crate::id::LinkId;
use crate::link::{Lane, Link, Owner};

/// The silence after which a primary is probed.
const PROBE_AFTER: Duration = Duration::from_secs(2);

impl Proxy {
    /// Probes the silent primaries that clients use, to distinguish them from unreachable ones.
    pub(super) fn probe_primaries(&mut self) {
        let cx = &mut self.cx;
        let has_clients = self.clients.table.len() > 0;
        let mut unanswered = Vec::new();
        for node in cx.topology.silent_primaries(cx.now, PROBE_AFTER) {
            let is_used = cx.topology.awaits_reply(node)
                || cx.links.iter().any(|(_, link)| link.node == node);
            if has_clients && is_used && probe(cx, node) {
                unanswered.push(node);
            }
        }
        cx.topology.set_unanswered(&unanswered, cx.now);
    }

    /// Lets the clients go that an outage affects.
    pub(super) fn dismiss_unserved_clients(&mut self) {
        let cx = &mut self.cx;
        let mut shards = cx.topology.shards().iter();
        if cut_off_at(cx).is_none() && shards.all(|it| cx.unreachable_at(it.primary).is_none()) {
            return;
        }
        for id in self.clients.ids() {
            let client = self.clients.table.get(id);
            if let Some(reason) = client.and_then(|client| reason_to_dismiss(cx, client))
                && let Some(session) = self.clients.session(id)
            {
                session.dismiss(cx, reason);
            }
        }
    }
}

/// Counts the first write on a new link, which shows that it has connected, as the answer to its
/// probe. This applies only to Redis and Valkey, which postpone every command during a pause.
pub(super) fn note_write(cx: &mut Context, id: LinkId) {
    if let Some(link) = cx.links.get_mut(id)
        && link.is_pending_probe()
        && link.handshake.verified == 0
        && !cx.topology.runs_shoal(link.node)
    {
        link.probed_at = None;
        cx.topology.note_reply(link.node, cx.now);
    }
}

/// Sends a probe to `node`. Returns `false` if the proxy has no link to spare.
fn probe(cx: &mut Context, node: NodeIndex) -> bool {
    let is_shoal = cx.topology.runs_shoal(node);
    let needs_new_link = !is_shoal && cx.topology.unanswered_since(node).is_some();
    let links = || cx.links.iter().filter(|(_, link)| link.node == node);
    let is_free = |link: &Link| {
        matches!(link.owner, Owner::Pool(_)) && link.is_idle() && link.handshake.verified > 0
    };
    // A link that only screens remote clients has no login, and is itself never screened.
    let free = links().filter(|(_, link)| is_free(link) && !needs_new_link);
    let free = free.max_by_key(|(_, link)| link.handshake.screened);
    let id = match free {
        Some((id, _)) => id,
        None if links().any(|(_, link)| link.is_pending_probe()) => return true,
        None => match cx.open_link(node, Lane::General, Owner::Retired) {
            Some(id) => id,
            None => return cx.topology.is_down(node, cx.now),
        },
    };
    if let Some(link) = cx.links.get_mut(id) {
        link.send_probe(is_shoal);
        link.probed_at = (link.owner == Owner::Retired).then_some(cx.now);
    }
    cx.links.flush(id, &mut cx.outbox);
    true
}

/// Returns the time from which the proxy counts as cut off from the cluster, if it has passed.
fn cut_off_at(cx: &Context) -> Option<Instant> {
    let at = cx.discovery.cut_off_since()? + cx.config.node_timeout;
    (at <= cx.now).then_some(at)
}

fn reason_to_dismiss(cx: &Context, client: &Client) -> Option<&'static str> {
    // A client without another proxy must not reconnect in a tight loop, and tools must be able to
    // ask the proxy of a failed cluster for its nodes.
    if cx.now < client.accepted_at + cx.config.node_timeout {
        return None;
    }
    let session = &client.session;
    // A client that has come back during an outage may use what still works, such as replicas.
    let is_affected =
        |start| client.accepted_at < start || session.is_waiting() || session.receives_pushes();
    if cut_off_at(cx).is_some_and(is_affected) {
        return Some("this proxy is cut off from the cluster");
    }
    let shards = session.exchange.router.shards(cx);
    let mut starts = shards.iter().map(|shard| cx.unreachable_at(shard.primary));
    let is_unserved = match session.is_waiting() {
        true => starts.any(|start| start.is_some()),
        false => !shards.is_empty() && starts.all(|start| start.is_some_and(is_affected)),
    };
    is_unserved.then_some("this proxy cannot reach its primary")
}
