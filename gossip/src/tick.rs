//! What a tick does about single nodes: which to connect to, which to ping, which to doubt.
//!
//! Only those are looked at for which something may be due ([`crate::node_timers`]), so a quiet tick costs next to nothing,
//! however many nodes there are.

use alloc::vec::Vec;
use core::time::Duration;

use shoal_slots::{Instant, NodeId};

use crate::cluster::Cluster;
use crate::event::LinkId;
use crate::handshake;
use crate::notice::Notice;
use crate::peer::Peer;
use crate::rosters::proven_silence;

/// Ages have to be greater than their limit, so a timer for the limit itself would come too early.
const BEYOND: Duration = Duration::from_micros(1);

/// So many connections are opened with one tick. A node that starts in a large cluster has all of them after a second, and
/// they are not all made at the same time everywhere.
const DIALS_MAX: usize = 100;

/// What there is to do about a node whose connection is in order.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Care {
    Nothing,
    Ping(LinkId),
    /// A ping is due, but the node is not connected yet or has no address. The timeout starts now.
    Await,
    Doubt,
    /// No process listens there any more.
    DoubtGone,
    /// The node is in PFAIL and has no address, so it may have to be marked FAIL without reports.
    CheckLost,
}

/// Makes the connections that are missing, and ends those that are of no use. What is left for a later tick is
/// looked at then.
pub(crate) fn keep_connections(cluster: &mut Cluster, due: &[NodeId], next_tick: Instant) {
    let me = cluster.my_id();
    // Where there are many, every node begins behind itself: else all would dial the same ones first.
    let first = match due.len() > DIALS_MAX {
        true => due.partition_point(|id| *id < me),
        false => 0,
    };
    let (last, first) = due.split_at(first);
    let mut wanted: Vec<(Option<Instant>, &NodeId)> = Vec::new();
    for id in first.iter().chain(last) {
        cluster.nodes.focus(id);
        if needs_connection(cluster, id)
            && let Some(peer) = cluster.nodes.contact_mut(id)
            && cluster.redials.admit(peer)
        {
            wanted.push((peer.redial.not_before(), id));
        }
    }
    if wanted.len() > DIALS_MAX {
        // The one that has waited longest comes first. A node that is never dialled would never be doubted.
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
            nodes.look_at(id, next_tick + cx.config.timing.tick.saturating_mul(ticks));
        }
    }
}

/// Frees links that cannot drain, ends an old handshake, and looks for a node that is out of touch. Whether it is to be
/// dialled then.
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
    seeds.search_for(nodes, links, cx, id);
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

/// Frees a dead connection, and says what else there is to do.
pub(crate) fn care_for(cluster: &mut Cluster, id: &NodeId) -> Care {
    let peer = cluster.nodes.get(id);
    let Some(peer) = peer.filter(|peer| !peer.handshake) else {
        return Care::Nothing;
    };
    if let Some(link) = peer.outbound.filter(|_| has_dead_link(cluster, peer)) {
        let (nodes, cx) = (&mut cluster.nodes, &mut cluster.cx);
        cluster.links.close(nodes, cx, link);
    }
    let peer = cluster.nodes.get(id);
    let care = peer.map_or(Care::Nothing, |peer| care_needed(cluster, peer));
    if care == Care::Await
        && let Some(peer) = cluster.nodes.contact_mut(id)
    {
        peer.ping_sent = Some(cluster.cx.now.instant);
    }
    care
}

fn care_needed(cluster: &Cluster, peer: &Peer) -> Care {
    let Cluster {
        cx, nodes, links, ..
    } = cluster;
    let config = &cx.config;
    if let Some(link) = peer.outbound
        && peer.ping_sent.is_none()
    {
        let last = nodes.last_pong(peer, config);
        if last.is_none_or(|at| cx.since(at) > config.ping_interval()) {
            return match links.is_connected(link) {
                true => Care::Ping(link),
                false => Care::Await,
            };
        }
    }
    if !peer.has_address() {
        if peer.ping_sent.is_none() {
            return Care::Await;
        }
        if peer.is_suspected() {
            return Care::CheckLost;
        }
    }
    if !peer.is_alive() {
        return Care::Nothing;
    }
    let now = cx.now.instant;
    let patience = config.refused_timeout;
    if patience.is_some_and(|patience| peer.is_gone(now, patience)) {
        return Care::DoubtGone;
    }
    let is_silent = |silence| {
        silence > config.node_timeout || cluster.rosters.is_silent_to_all(nodes, cx, peer)
    };
    match peer.silence(now).is_some_and(is_silent) {
        true => Care::Doubt,
        false => Care::Nothing,
    }
}

/// A connection on which a ping has waited for half the timeout is given up and made anew: perhaps only the connection
/// is dead. If the node speaks on its own connection meanwhile, ours gets a whole timeout.
fn has_dead_link(cluster: &Cluster, peer: &Peer) -> bool {
    let cx = &cluster.cx;
    let timeout = cx.config.node_timeout;
    let link = peer.outbound.and_then(|link| cluster.links.get(link));
    let is_old = link.is_some_and(|link| cx.since(link.created()) > timeout);
    let silence = peer.silence(cx.now.instant);
    let is_silent = silence.is_some_and(|silence| silence > timeout / 2);
    let is_unanswered = peer.ping_sent.is_some_and(|at| cx.since(at) > timeout);
    is_old && (is_silent || is_unanswered)
}

/// Sets the timer of a node that a tick has looked at. One about which nothing is open needs none while others hear of it, and
/// one that cannot be reached needs none while it waits for its turn to be dialled.
pub(crate) fn set_timer(cluster: &mut Cluster, id: &NodeId) {
    let Some(peer) = cluster.nodes.get(id) else {
        return;
    };
    if may_rest(cluster, peer) {
        cluster.nodes.rest(id, cluster.cx.now.instant);
    } else if peer.is_alive() || !peer.redial.waits() || peer.search.is_some() {
        let next = next_look(cluster, peer);
        cluster.nodes.look_at(id, next);
    }
}

/// A node has answered our ping. The timer of that ping would wake us for nothing.
pub(crate) fn end_wait(cluster: &mut Cluster, id: &NodeId) {
    // A search is ended by a tick.
    let peer = cluster.nodes.get(id).filter(|peer| peer.search.is_none());
    if peer.is_some_and(|peer| may_rest(cluster, peer)) {
        cluster.nodes.rest(id, cluster.cx.now.instant);
    }
}

fn may_rest(cluster: &Cluster, peer: &Peer) -> bool {
    cluster.links.connected_to(peer).is_some()
        && peer.ping_sent.is_none()
        && peer.is_alive()
        && cluster.nodes.is_vouched_for(peer, &cluster.cx.config)
}

/// When something may be due for a node, whatever happens until then: an answer may call for the next ping.
fn next_look(cluster: &Cluster, peer: &Peer) -> Instant {
    let Cluster {
        cx, nodes, links, ..
    } = cluster;
    let (now, config) = (cx.now.instant, &cx.config);
    let (timeout, half) = (config.node_timeout, config.node_timeout / 2);
    let interval = config.ping_interval();
    let link = peer.outbound.and_then(|link| links.get(link));
    // A ping waits since it was sent, or since anything came after it.
    let waits = peer.ping_sent.map(|sent| match peer.data_received {
        Some(heard) => heard.max(sent),
        None => sent,
    });
    let last = waits.and_then(|_| nodes.last_pong(peer, config));
    let pong = peer.pong_received.unwrap_or(now);
    let gone = peer.refusals.since().zip(config.refused_timeout);
    let longest_silence = cluster.rosters.longest_silence(config);
    let others_decide = peer.is_alive()
        && last.is_none_or(|at| cx.since(at) >= longest_silence)
        && proven_silence(nodes, cx, peer).is_some();
    [
        (peer.handshake).then(|| peer.created + config.handshake_lifetime()),
        // PFAIL is set up to one tick after the timeout, and `CheckLost` needs a later tick.
        (!peer.has_address()).then(|| peer.address_lost_at + timeout + config.timing.tick * 2),
        peer.redial.not_before(),
        peer.search.map(|search| search.next()),
        link.map(|link| link.created() + timeout),
        waits.map(|since| since + half),
        waits.map(|since| since + timeout),
        last.map(|at| at + longest_silence),
        // What others say next may decide.
        others_decide.then(|| now + config.timing.tick / 2),
        waits.is_none().then(|| pong + interval),
        gone.map(|(since, patience)| since.max(peer.data_received.unwrap_or(since)) + patience),
    ]
    .into_iter()
    .flatten()
    .map(|at| at + BEYOND)
    .filter(|at| *at > now)
    .fold(now + half.min(interval), Instant::min)
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use shoal_slots::Now;

    use super::*;
    use crate::config::Config;
    use crate::event::{Event, LinkChange, Output};
    use crate::failure_detector::take_pong;
    use crate::gossip::Gossip;
    use crate::peer::Address;
    use crate::redial::TURNS_PER_TICK;

    /// All nodes answer at once.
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
                        take_pong(nodes, slots, cx, &peer);
                    }
                }
                Output::Event(_) => {}
            }
        }
    }

    /// A node that knows so many others.
    fn among(count: u16, config: Config) -> Gossip {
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

    /// Runs for so many milliseconds, in which only some ports can be reached. Returns those that were dialled.
    fn dial_for(
        gossip: &mut Gossip,
        now: &mut Now,
        millis: u64,
        is_open: fn(u16) -> bool,
    ) -> Vec<u16> {
        let end = now.instant + Duration::from_millis(millis);
        let mut dialled = Vec::new();
        while now.instant < end {
            gossip.handle_timeout(*now);
            while let Some(output) = gossip.poll_output() {
                if let Output::Event(Event::Connect { link, port, .. }) = output {
                    let local_ip = "10.0.0.1".into();
                    let change = match is_open(port) {
                        true => LinkChange::Connected { local_ip },
                        false => LinkChange::ConnectFailed,
                    };
                    gossip.handle_link(*now, link, change);
                    dialled.push(port);
                }
            }
            now.instant = gossip.poll_timeout().unwrap();
        }
        dialled
    }

    /// A node that has found out that so many others are dead.
    fn among_dead(count: u16) -> (Gossip, Now) {
        let mut config = Config::new(1, 2);
        config.node_timeout = Duration::from_secs(2);
        let (mut gossip, mut now) = (among(count, config), Now::default());
        dial_for(&mut gossip, &mut now, 3000, |_| false);
        assert_eq!(gossip.suspected_ids().count(), usize::from(count));
        (gossip, now)
    }

    #[test]
    fn all_of_many_dead_nodes_are_doubted_and_dialled_in_turn() {
        let (mut gossip, mut now) = among_dead(200);
        let mut dialled = dial_for(&mut gossip, &mut now, 6000, |_| false);
        assert_eq!(dialled.len(), 60 * TURNS_PER_TICK);
        dialled.sort_unstable();
        dialled.dedup();
        assert_eq!(dialled.len(), 200);
    }

    #[test]
    fn all_are_dialled_within_a_few_ticks_when_they_answer_again() {
        let (mut gossip, mut now) = among_dead(200);
        assert_eq!(dial_for(&mut gossip, &mut now, 500, |_| true).len(), 200);
    }

    #[test]
    fn a_node_that_is_heard_does_not_wait_for_its_turn() {
        let (mut gossip, mut now) = among_dead(200);
        let waiting = gossip.nodes().filter(|peer| peer.redial.waits());
        let waiting: Vec<_> = waiting
            .map(|it| (it.id, it.address.bus_port))
            .take(50)
            .collect();
        for (id, _) in &waiting {
            gossip.cluster.nodes.hear(id, now.instant);
        }
        let dialled = dial_for(&mut gossip, &mut now, 1, |_| false);
        assert_eq!(waiting.len(), 50);
        assert!(waiting.iter().all(|(_, port)| dialled.contains(port)));
    }

    #[test]
    fn without_pauses_every_dead_node_is_dialled_with_every_tick() {
        let (mut gossip, mut now) = among_dead(50);
        gossip.config_mut().timing.redial_parts = 0;
        dial_for(&mut gossip, &mut now, 1000, |_| false);
        assert_eq!(dial_for(&mut gossip, &mut now, 1000, |_| false).len(), 500);
    }

    #[test]
    fn a_tick_looks_at_few_nodes_of_a_large_cluster() {
        let mut now = Now::default();
        let count = 500;
        let mut gossip = among(count, Config::new(1, 2));
        let timeout = gossip.config().node_timeout;
        let (mut looks, mut ticks) = (0, 0);
        while now.instant < Instant::ORIGIN + timeout * 4 {
            now.instant = gossip.poll_timeout().unwrap();
            let mut nodes = gossip.cluster.nodes.clone();
            looks += nodes.take_due(now.instant, timeout).len();
            ticks += 1;
            gossip.handle_timeout(now);
            answer(&mut gossip, now);
        }
        // Each twice per node timeout, and a little more; a pass over the table would look at all of them each time.
        assert!(
            ticks >= 60 && looks < usize::from(count) * 20,
            "{looks} in {ticks}"
        );
        assert!(gossip.nodes().all(Peer::is_alive));
    }
}
