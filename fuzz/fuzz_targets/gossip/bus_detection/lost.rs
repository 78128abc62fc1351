//! The timers for a member whose address is lost or outdated, and for a slot that nobody claims.

use std::time::Duration;

use shoal_gossip::wire::{Body, Heartbeat, NodeFlags, kind};
use shoal_gossip::{Event, Gossip, SetSlot, UnresolvedAddress};

use super::harness::draw::Draw;
use super::harness::packets::with_entry;
use super::harness::state::{self, ME, State, slot, slot_set};
use super::harness::{Node, TICK, config};

/// A member at whose address a non-member answers is not dialed again. It is flagged FAIL after a
/// node timeout, unless this node lacks a majority, and is dialed once gossip has its address.
pub fn address(mut draw: Draw) {
    let (has_majority, non_member) = (!draw.one_in(3), 4);
    let mut node = Node::among_primaries(draw, 4, |_| {});
    let (link, start) = (node.outbound(1), node.now.instant);
    node.receive(link, node.header(non_member), Body::Pong(Heartbeat::new()));
    assert!(node.state.get(1).address.is_none() && !node.state.knows(non_member));
    assert!(node.events.contains(&Event::Close { link }));
    for _ in 0..3 * node.timeout().as_millis() / 100 {
        node.tick();
        assert_eq!(node.peer(1).outbound, None);
        assert!(node.state.is_alive(1) || node.since(start) > node.timeout());
        if node.events.contains(&Event::NodeFailed(node.ids[1])) {
            assert_eq!(node.receivers(kind::FAIL), [2, 3]);
        }
        (2..if has_majority { 4 } else { 3 }).for_each(|who| node.pong(who));
        assert!(has_majority || !node.state.get(1).is_failed);
    }
    assert!(!node.state.is_alive(1) && node.state.get(1).is_failed == has_majority);
    node.check_restart();

    let flags = node.draw.pick(&[
        NodeFlags::empty(),
        NodeFlags::empty(),
        NodeFlags::NOADDR,
        NodeFlags::FAIL,
    ]);
    node.receive_from(2, Body::Pong(with_entry(node.entry(1, flags))));
    assert_eq!(
        node.state.get(1).address,
        flags.is_empty().then(|| state::address(1))
    );
    node.tick();
    assert_eq!(node.dialed(1).is_some(), flags.is_empty());
}

/// The names of an unreachable member and of the seeds are resolved at growing intervals. A
/// handshake with a new address moves a member there, but never adds a non-member.
pub fn hostname(mut draw: Draw) {
    let (mut state, mut config) = (State::of_primaries(2), config(&mut draw));
    let name = |host: &str, port, bus_port| UnresolvedAddress {
        host: host.into(),
        port,
        bus_port,
    };
    let mut names = Vec::from_iter(draw.maybe(|_| name("member", 7001, 17001)));
    state.get_mut(1).hostname = names.iter().map(|it| it.host.as_str()).collect();
    config.seeds.extend(draw.maybe(|_| name("seed", 0, 0)));
    names.extend(config.seeds.clone());
    let mut delay = TICK * draw.pick(&[1, 2, 3]);
    config.timing.search_delay = delay;
    let mut node = Node::restore(draw, state, config);
    node.call(Gossip::handle_timeout);
    let mut next = node.now.instant + delay;
    for _ in 0..20 {
        node.tick();
        let lookups = Vec::from_iter(
            node.events
                .iter()
                .filter(|it| matches!(it, Event::LookUp(_)))
                .cloned(),
        );
        if lookups.is_empty() {
            assert!(names.is_empty() || node.now.instant <= next, "late lookup");
        } else {
            assert!(node.now.instant >= next, "early lookup");
            assert!(
                lookups
                    .into_iter()
                    .eq(names.iter().cloned().map(Event::LookUp))
            );
            (next, delay) = (node.now.instant + delay, (delay * 2).min(node.timeout()));
        }
    }

    let (who, bus_port) = (node.draw.pick(&[1, 2]), node.draw.pick(&[0, 17001]));
    let ips = ["10.0.0.1", "10.1.1.1"].map(|it| it.parse().unwrap());
    let ips = &ips[usize::from(bus_port == 0)..];
    node.call(|it, now| it.handle_dns_result(now, &name("seed", 0, bus_port), ips));
    node.tick();
    let probes = Vec::from_iter(node.gossip.nodes().filter(|it| it.handshake));
    let [probe] = probes[..] else {
        panic!("{probes:?}")
    };
    assert_eq!(
        (probe.address.port, probe.address.bus_port),
        (7000, bus_port.max(17000))
    );
    let link = probe.outbound.unwrap();
    node.establish(link);
    assert_eq!(node.sent[0].packet.body.kind(), kind::PING);
    node.receive(link, node.header(who), Body::Pong(Heartbeat::new()));
    assert_eq!(node.gossip.nodes().len(), 2);
    assert_eq!(node.peer(1).address.ip == "10.1.1.1", who == 1);
}

/// An importer takes a slot that nobody has claimed for a node timeout, once it has heard from
/// every other primary.
pub fn import(mut draw: Draw) {
    let (is_importing, returns) = (!draw.one_in(5), draw.one_in(4));
    let silent_ticks = draw.pick(&[0, 0, 10, 11]);
    let mut node = Node::among_primaries(draw, 4, |config| config.timing.random_ping_ticks = 1);
    let source = node.ids[1];
    if is_importing {
        node.call(|it, now| it.set_slot(now, slot(1), SetSlot::Importing(source.as_str())))
            .unwrap();
    }
    let (start, mut is_heard) = (node.now.instant + TICK, false);
    for tick in 0..14 {
        let mut header = node.header(1);
        *header.slots = slot_set(if returns && tick > 2 { 0b10 } else { 0 });
        node.receive(node.outbound(1), header, Body::Pong(Heartbeat::new()));
        node.pong(2);
        if tick >= silent_ticks {
            node.receive_from(3, Body::AuthAck);
            is_heard = node.since(start) > Duration::ZERO;
        }
        node.tick();
        let is_due = is_importing && !returns && is_heard && node.since(start) > node.timeout();
        assert_eq!(node.state.owners[1], Some(if is_due { ME } else { 1 }));
        if is_due {
            assert_eq!(
                (node.state.importing[1], node.state.get(ME).epoch),
                (None, 5)
            );
            return assert!(node.has_synced() && node.receivers(kind::PONG).contains(&2));
        }
    }
}
