//! The per-node work of the periodic tick (`clusterCron` in Redis): connecting, pinging and
//! detecting timeouts.
//!
//! A tick checks only the nodes whose timers are due ([`crate::node_timers`]), so an idle tick is
//! cheap for any cluster size.

use alloc::vec::Vec;
use core::time::Duration;

use shoal_slots::{Instant, NodeId};

use crate::cluster::Cluster;
use crate::event::LinkId;
use crate::handshake;
use crate::nodes::NodeTable;
use crate::notice::Notice;
use crate::peer::Peer;
use crate::rosters::unanswered_ping_time;
use crate::slot_table::SlotTable;

/// Added to each timer deadline. A timeout expires only when the elapsed time is strictly greater
/// than its limit, so a check exactly at the deadline would be too early.
const EPSILON: Duration = Duration::from_micros(1);

/// The maximum number of connections opened per tick. This spreads out the load when a large
/// cluster starts, and still connects to a thousand nodes in a second.
const DIALS_MAX: usize = 100;

/// The maximum ping interval for a watched peer. The node timeout starts with the first unanswered
/// ping, so this interval adds to the time of a failover.
const WATCHED_PING_INTERVAL: Duration = Duration::from_millis(300);
/// The time by which the ping of a watched peer may be late.
const PING_GRACE: Duration = Duration::from_millis(50);

/// The action that a tick must take for a node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Action {
    Nothing,
    Ping(LinkId),
    /// A ping is due but cannot be sent, because the node is not connected or has no address. Start
    /// the node timeout as if the ping had been sent.
    StartTimeout,
    Suspect,
    /// Flag the node PFAIL because its port keeps refusing connections.
    SuspectRefused,
    /// The node is flagged PFAIL and has no address. Check whether it can be flagged FAIL without a
    /// quorum of failure reports. Redis nodes never report the failure of a node that has no
    /// address.
    CheckNoAddr,
}

/// Opens missing connections and closes unusable ones. `due` lists the nodes that this tick must
/// check. At most `DIALS_MAX` connections are opened now, and the rest are scheduled for later
/// ticks.
pub(crate) fn keep_connections(cluster: &mut Cluster, due: &[NodeId], next_tick: Instant) {
    let me = cluster.my_id();
    // If not all nodes can be dialed in this tick, start with the node IDs that follow this node's
    // ID. Each node thus starts at a different peer, which spreads the incoming connections.
    let first = if due.len() > DIALS_MAX {
        due.partition_point(|id| *id < me)
    } else {
        0
    };
    let (last, first) = due.split_at(first);
    let mut wanted: Vec<(Option<Instant>, &NodeId)> = Vec::new();
    for id in first.iter().chain(last) {
        cluster.nodes.focus(id);
        if needs_connection(cluster, id)
            && let Some(peer) = cluster.nodes.get_mut_transient(id)
            && cluster.redials.admit(peer)
        {
            wanted.push((peer.redial.not_before(), id));
        }
    }
    if wanted.len() > DIALS_MAX {
        // Connect first to the nodes that have waited longest, so that no node is postponed
        // repeatedly. Postponing would delay failure detection, because a dead peer's node timeout
        // starts only with the first connection attempt.
        wanted.sort_by_key(|(since, _)| *since);
    }
    let Cluster {
        cx, nodes, links, ..
    } = cluster;
    let mut ticks = wanted.chunks(DIALS_MAX);
    for (_, id) in ticks.next().unwrap_or_default() {
        links.connect(nodes, cx, id);
    }
    for (later, ticks) in ticks.zip(0..) {
        for (_, id) in later {
            nodes.schedule(id, next_tick + cx.config.timing.tick.saturating_mul(ticks));
        }
    }
}

/// Does the connection housekeeping for a node, and returns whether a connection to it should be
/// opened now. The housekeeping has three steps:
///
/// 1. Close the node's links that exceed the send buffer limit.
/// 2. Remove the node if its handshake has timed out.
/// 3. Request DNS lookups if the node is unreachable.
fn needs_connection(cluster: &mut Cluster, id: &NodeId) -> bool {
    free_overfull_links(cluster, id);
    let Cluster {
        cx,
        nodes,
        links,
        seeds,
        lost,
        ..
    } = cluster;
    let Some(peer) = nodes.get(id) else {
        return false;
    };
    if peer.handshake && cx.since(peer.created) > cx.config.handshake_lifetime() {
        handshake::expire(cluster, id);
        return false;
    }
    lost.note(peer);
    seeds.request_lookups(nodes, links, cx, id);
    nodes.get(id).is_some_and(|peer| {
        peer.outbound.is_none() && peer.has_address() && peer.redial.is_due(cx.now.instant)
    })
}

fn free_overfull_links(cluster: &mut Cluster, id: &NodeId) {
    let limit = cluster.cx.config.link_sendbuf_limit;
    let Some(peer) = cluster.nodes.get(id).filter(|_| limit > 0) else {
        return;
    };
    for link in peer.links() {
        let entry = cluster.links.get(link);
        if entry.is_some_and(|entry| entry.send_buffer() > limit) {
            let (nodes, cx) = (&mut cluster.nodes, &mut cluster.cx);
            cluster.links.close(nodes, cx, link);
            cluster.stats.links_over_limit += 1;
            cx.out.notice(Notice::SendBufferExceeded { node: *id });
        }
    }
}

/// Closes a node's outbound link if it appears dead, and returns the action to take for the node.
pub(crate) fn check_node(cluster: &mut Cluster, id: &NodeId) -> Action {
    let peer = cluster.nodes.get(id);
    let Some(peer) = peer.filter(|peer| !peer.handshake) else {
        return Action::Nothing;
    };
    if let Some(link) = peer.outbound.filter(|_| has_stalled_link(cluster, peer)) {
        let (nodes, cx) = (&mut cluster.nodes, &mut cluster.cx);
        cluster.links.close(nodes, cx, link);
    }
    let peer = cluster.nodes.get(id);
    let action = peer.map_or(Action::Nothing, |peer| needed_action(cluster, peer));
    if action == Action::StartTimeout
        && let Some(peer) = cluster.nodes.get_mut_transient(id)
    {
        peer.ping_sent = Some(cluster.cx.now.instant);
    }
    action
}

fn needed_action(cluster: &Cluster, peer: &Peer) -> Action {
    let Cluster {
        cx, nodes, links, ..
    } = cluster;
    let config = &cx.config;
    if let Some(link) = peer.outbound
        && peer.ping_sent.is_none()
    {
        // Only a PONG clears a flag, so other packets of a flagged peer must not postpone the ping.
        // Nor may rosters for a watched peer: it gets no random ping, and only a ping shows that the
        // outbound link, which carries the messages of an election, has stopped working.
        let last = match peer.is_alive() && !is_watched(nodes, &cluster.slots, peer) {
            true => nodes.last_pong(peer, config),
            false => peer.pong_received,
        };
        if last.is_none_or(|at| cx.now.instant > ping_due(cluster, peer, at)) {
            return if links.is_connected(link) {
                Action::Ping(link)
            } else {
                Action::StartTimeout
            };
        }
    }
    if !peer.has_address() {
        if peer.ping_sent.is_none() {
            return Action::StartTimeout;
        }
        if peer.is_suspected() {
            return Action::CheckNoAddr;
        }
    }
    if !peer.is_alive() {
        return Action::Nothing;
    }
    let now = cx.now.instant;
    let limit = config.refused_timeout;
    if limit.is_some_and(|limit| peer.has_exited(now, limit)) {
        return Action::SuspectRefused;
    }
    let is_silent = |silence| {
        silence > config.node_timeout || cluster.rosters.is_unseen_by_all(nodes, cx, peer)
    };
    if peer.silence(now).is_some_and(is_silent) {
        Action::Suspect
    } else {
        Action::Nothing
    }
}

/// Returns whether the time of a failover in voter mode depends on how soon this node suspects
/// `peer`. That applies between a voter and a slot owner, and within this node's shard.
pub(crate) fn is_watched(nodes: &NodeTable, slots: &SlotTable, peer: &Peer) -> bool {
    let me = nodes.me();
    let pairs = |voter, owner| slots.is_voter(voter) && slots.has_slots(owner);
    slots.authority.voters().is_some()
        && (nodes.is_in_my_shard(peer) || pairs(&me.id, &peer.id) || pairs(&peer.id, &me.id))
}

/// Returns the time after which to ping `peer`, whose last PONG arrived at `pong`.
///
/// A node pings its watched peers together, so that it wakes only once. One exchange shows both nodes
/// that the other is alive, so a peer that is expected to ping is pinged only if it falls silent, or
/// is flagged.
fn ping_due(cluster: &Cluster, peer: &Peer, pong: Instant) -> Instant {
    let (me, slots) = (cluster.nodes.me(), &cluster.slots);
    let usual = pong + cluster.cx.config.ping_interval();
    if !is_watched(&cluster.nodes, slots, peer) {
        usual
    } else if peer.is_alive()
        && !slots.has_slots(&peer.id)
        && (slots.has_slots(&me.id) || peer.id < me.id)
    {
        let heard = peer.data_received.map_or(pong, |at| at.max(pong));
        usual.min(heard + WATCHED_PING_INTERVAL + PING_GRACE)
    } else {
        // These times are ticks, because those also count from the node's creation.
        let passed = pong.since(me.created).as_micros() % WATCHED_PING_INTERVAL.as_micros();
        usual.min(pong + (WATCHED_PING_INTERVAL - EPSILON - Duration::from_micros(passed as u64)))
    }
}

/// Returns whether the outbound link to `peer` appears broken and should be reopened.
///
/// Only a link that is older than the node timeout can count as broken. It does so in two cases:
///
/// - A ping is pending, and the peer has sent nothing for half the node timeout.
/// - A ping has been unanswered for the full node timeout, even if other packets still arrive.
fn has_stalled_link(cluster: &Cluster, peer: &Peer) -> bool {
    let cx = &cluster.cx;
    let timeout = cx.config.node_timeout;
    let link = peer.outbound.and_then(|link| cluster.links.get(link));
    let is_old = link.is_some_and(|link| cx.since(link.created()) > timeout);
    let silence = peer.silence(cx.now.instant);
    let is_silent = silence.is_some_and(|silence| silence > timeout / 2);
    let is_unanswered = peer.ping_sent.is_some_and(|at| cx.since(at) > timeout);
    is_old && (is_silent || is_unanswered)
}

/// Schedules the next check of the node `id` by the periodic tick. No check is scheduled in two
/// cases:
///
/// - The node is healthy, and reports from other nodes replace this node's pings to it.
/// - The node is unreachable, and is already waiting in the reconnect queue.
pub(crate) fn set_timer(cluster: &mut Cluster, id: &NodeId) {
    let Some(peer) = cluster.nodes.get(id) else {
        return;
    };
    if may_idle(cluster, peer) {
        cluster.nodes.set_idle(id, cluster.cx.now.instant);
    } else if peer.is_alive() || !peer.redial.waits() || peer.lookups.is_some() {
        let next = next_check(cluster, peer);
        cluster.nodes.schedule(id, next);
    }
}

/// Stops the periodic checks of a peer after its PONG has arrived.
///
/// This applies only to a healthy peer that is monitored indirectly: other nodes report when they
/// last saw it, so this node need not ping it. For any other peer, the function does nothing.
pub(crate) fn cancel_ping_timer(cluster: &mut Cluster, id: &NodeId) {
    // A peer with scheduled DNS lookups needs one more check by the periodic tick, because only
    // that check cancels the lookups. Keep the timer of such a peer.
    let peer = cluster.nodes.get(id).filter(|peer| peer.lookups.is_none());
    if peer.is_some_and(|peer| may_idle(cluster, peer)) {
        cluster.nodes.set_idle(id, cluster.cx.now.instant);
    }
}

/// Moves the check of a healthy, watched peer that has sent a PING, which has postponed this node's
/// own ping. The earlier check would only wake the node.
pub(crate) fn postpone_ping_timer(cluster: &mut Cluster, id: &NodeId) {
    let peer = cluster.nodes.get(id).filter(|peer| {
        is_answering(cluster, peer)
            && peer.lookups.is_none()
            && is_watched(&cluster.nodes, &cluster.slots, peer)
    });
    if let Some(next) = peer.map(|peer| next_check(cluster, peer)) {
        cluster.nodes.reschedule(id, next, cluster.cx.now.instant);
    }
}

fn is_answering(cluster: &Cluster, peer: &Peer) -> bool {
    cluster.links.connected_to(peer).is_some() && peer.ping_sent.is_none() && peer.is_alive()
}

fn may_idle(cluster: &Cluster, peer: &Peer) -> bool {
    is_answering(cluster, peer)
        && !is_watched(&cluster.nodes, &cluster.slots, peer)
        && cluster
            .nodes
            .is_covered_by_rosters(peer, &cluster.cx.config)
}

/// Returns the earliest time at which a tick may have to ping, reconnect or time out `peer`.
///
/// The result is at most one ping interval from now. The reason is that the PONG for a pending ping
/// may arrive at any moment, which makes the next ping due one interval later.
fn next_check(cluster: &Cluster, peer: &Peer) -> Instant {
    let Cluster {
        cx, nodes, links, ..
    } = cluster;
    let (now, config) = (cx.now.instant, &cx.config);
    let (timeout, half) = (config.node_timeout, config.node_timeout / 2);
    let link = peer.outbound.and_then(|link| links.get(link));
    // Find the time from which the node timeout counts while a ping is pending. It is the later of
    // two times: when the ping was sent, and when the peer's last packet arrived.
    let waits = peer.ping_sent.map(|sent| match peer.data_received {
        Some(received) => received.max(sent),
        None => sent,
    });
    let last = waits.and_then(|_| nodes.last_pong(peer, config));
    let pong = peer.pong_received.unwrap_or(now);
    let gone = peer.refusals.since().zip(config.refused_timeout);
    let silence_limit = cluster.rosters.silence_limit(config);
    let others_decide = peer.is_alive()
        && last.is_none_or(|at| cx.since(at) >= silence_limit)
        && unanswered_ping_time(nodes, cx, peer).is_some();
    [
        (peer.handshake).then(|| peer.created + config.handshake_lifetime()),
        // Check a peer that has no address again two ticks after its node timeout expires. Marking
        // such a peer as failed takes two ticks: the first flags it PFAIL, and the second flags it
        // FAIL.
        (!peer.has_address()).then(|| peer.address_lost_at + timeout + config.timing.tick * 2),
        peer.redial.not_before(),
        peer.lookups.map(|search| search.next()),
        link.map(|link| link.created() + timeout),
        waits.map(|since| since + half),
        waits.map(|since| since + timeout),
        last.map(|at| at + silence_limit),
        // Check a silent peer on every tick while this node waits for other nodes to confirm that
        // they have not seen it either. The confirmation can arrive at any time, and the peer is
        // then flagged PFAIL.
        others_decide.then(|| now + config.timing.tick / 2),
        waits.is_none().then(|| ping_due(cluster, peer, pong)),
        gone.map(|(since, limit)| since.max(peer.data_received.unwrap_or(since)) + limit),
    ]
    .into_iter()
    .flatten()
    .map(|at| at + EPSILON)
    .filter(|at| *at > now)
    .fold(ping_due(cluster, peer, now).min(now + half), Instant::min)
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use shoal_slots::Now;

    use super::*;
    use crate::config::Config;
    use crate::event::{Event, LinkChange, Output};
    use crate::failure_detector::handle_pong;
    use crate::gossip::Gossip;
    use crate::peer::Address;
    use crate::redial::REDIALS_PER_TICK;

    /// Completes every connection attempt and answers every packet immediately.
    fn answer(gossip: &mut Gossip, now: Now) {
        while let Some(output) = gossip.poll_output() {
            match output {
                Output::Event(Event::Connect { link, .. }) => {
                    let local_ip = "10.0.0.1".into();
                    gossip.handle_link(now, link, LinkChange::Connected { local_ip });
                }
                Output::Transmit(transmit) => {
                    let Cluster {
                        cx,
                        nodes,
                        links,
                        slots,
                        ..
                    } = &mut gossip.cluster;
                    if let Some(peer) = links.peer_of(transmit.link) {
                        handle_pong(nodes, slots, cx, &peer);
                    }
                }
                Output::Event(_) => {}
            }
        }
    }

    fn with_peers(count: u16, config: Config) -> Gossip {
        let mut gossip = Gossip::new(config, 1, Now::default());
        for n in 0..count {
            let id = NodeId::parse(format!("{n:040x}").as_bytes()).unwrap();
            let mut peer = gossip.cluster.cx.blank_peer(id);
            peer.address = Address {
                ip: "10.0.0.2".into(),
                port: n + 1,
                other_port: 0,
                bus_port: n + 1,
            };
            gossip.cluster.nodes.insert(peer);
        }
        gossip
    }

    /// Runs `gossip` for `millis` milliseconds, and returns the port of each connection attempt. An
    /// attempt succeeds only if `is_open` returns `true` for its port.
    fn dial_for(
        gossip: &mut Gossip,
        now: &mut Now,
        millis: u64,
        is_open: fn(u16) -> bool,
    ) -> Vec<u16> {
        let end = now.instant + Duration::from_millis(millis);
        let mut dialed = Vec::new();
        while now.instant < end {
            gossip.handle_timeout(*now);
            while let Some(output) = gossip.poll_output() {
                if let Output::Event(Event::Connect { link, port, .. }) = output {
                    let local_ip = "10.0.0.1".into();
                    let change = if is_open(port) {
                        LinkChange::Connected { local_ip }
                    } else {
                        LinkChange::ConnectFailed
                    };
                    gossip.handle_link(*now, link, change);
                    dialed.push(port);
                }
            }
            now.instant = gossip.poll_timeout().unwrap();
        }
        dialed
    }

    /// Returns a `Gossip` instance with `count` unreachable peers, all of them already flagged
    /// PFAIL.
    fn with_dead_peers(count: u16) -> (Gossip, Now) {
        let mut config = Config::new(1, 2);
        config.node_timeout = Duration::from_secs(2);
        let (mut gossip, mut now) = (with_peers(count, config), Now::default());
        dial_for(&mut gossip, &mut now, 3000, |_| false);
        assert_eq!(gossip.suspected_ids().count(), usize::from(count));
        (gossip, now)
    }

    #[test]
    fn many_dead_nodes_are_all_flagged_pfail_and_redialed_at_limited_rate() {
        let (mut gossip, mut now) = with_dead_peers(200);
        let mut dialed = dial_for(&mut gossip, &mut now, 6000, |_| false);
        assert_eq!(dialed.len(), 60 * REDIALS_PER_TICK);
        dialed.sort_unstable();
        dialed.dedup();
        assert_eq!(dialed.len(), 200);
    }

    #[test]
    fn recovered_nodes_are_all_redialed_within_a_few_ticks() {
        let (mut gossip, mut now) = with_dead_peers(200);
        assert_eq!(dial_for(&mut gossip, &mut now, 500, |_| true).len(), 200);
    }

    #[test]
    fn unreachable_node_is_reconnected_immediately_once_it_sends_a_packet() {
        let (mut gossip, mut now) = with_dead_peers(200);
        let waiting = gossip.nodes().filter(|peer| peer.redial.waits());
        let waiting: Vec<_> = waiting
            .map(|it| (it.id, it.address.bus_port))
            .take(50)
            .collect();
        for (id, _) in &waiting {
            gossip.cluster.nodes.record_packet(id, now.instant);
        }
        let dialed = dial_for(&mut gossip, &mut now, 1, |_| false);
        assert_eq!(waiting.len(), 50);
        assert!(waiting.iter().all(|(_, port)| dialed.contains(port)));
    }

    #[test]
    fn dead_nodes_are_redialed_on_every_tick_when_backoff_is_disabled() {
        let (mut gossip, mut now) = with_dead_peers(50);
        gossip.config_mut().timing.redial_parts = 0;
        dial_for(&mut gossip, &mut now, 1000, |_| false);
        assert_eq!(dial_for(&mut gossip, &mut now, 1000, |_| false).len(), 500);
    }

    #[test]
    fn periodic_tick_checks_only_a_fraction_of_the_nodes_in_a_large_cluster() {
        let mut now = Now::default();
        let count = 500;
        let mut gossip = with_peers(count, Config::new(1, 2));
        let timeout = gossip.config().node_timeout;
        let (mut checks, mut ticks) = (0, 0);
        while now.instant < Instant::ORIGIN + timeout * 4 {
            now.instant = gossip.poll_timeout().unwrap();
            let mut nodes = gossip.cluster.nodes.clone();
            checks += nodes.take_due(now.instant, timeout).len();
            ticks += 1;
            gossip.handle_timeout(now);
            answer(&mut gossip, now);
        }
        // Ticks should examine each peer about twice per node timeout. Examining every peer on
        // every tick would far exceed the limit below.
        assert!(
            ticks >= 60 && checks < usize::from(count) * 20,
            "{checks} in {ticks}"
        );
        assert!(gossip.nodes().all(Peer::is_alive));
    }
}
