//! How gossip adds, moves and removes members.

use std::time::Duration;

use shoal_gossip::wire::{Body, Extension, Heartbeat, IpText, MessageFlags, NodeFlags};
use shoal_gossip::{Event, Instant, Role};

use super::harness::Node;
use super::harness::draw::Draw;
use super::harness::packets::{with_entry, with_extensions};
use super::harness::state::{self, ME};

/// Gossip adds a usable non-member with its flags, unless it is blacklisted. `CLUSTER FORGET` and its
/// extension blacklist a member, and heartbeats pass on the time that remains.
pub fn blacklist(mut draw: Draw) {
    let (ttl, ttl_max, room) = (Duration::from_secs(2), 3, draw.pick(&[4, 5, 9]));
    let mut node = Node::generate(draw, 4, |config| {
        (config.timing.blacklist_ttl, config.timing.blacklist_ttl_max) =
            (ttl, Duration::from_secs(ttl_max));
        config.limits.nodes_max = room;
    });
    let mut until = vec![Instant::ORIGIN; node.ids.len()];
    for _ in 0..24 {
        let time = node.draw.pick(&[0, 0, 0, 1, 999, 1000]);
        node.wait(Duration::from_millis(time));
        let (who, now) = (node.draw.pick(&[ME, 1, 2, 2, 2, 3, 4]), node.now.instant);
        let (id, was_known) = (node.ids[who], node.state.knows(who));
        let is_removable = was_known && ![ME, 1, node.state.head(ME)].contains(&who);
        match node.draw.below(4) {
            0 if is_removable || !was_known => {
                let result = node.call(|it, now| it.forget(now, id.as_str()));
                assert_eq!(result.is_ok(), was_known || now < until[who]);
                if was_known {
                    until[who] = now + ttl;
                }
            }
            1 => {
                let ttl_secs = node.draw.pick(&[0, 1, 2, 4, u64::MAX]);
                node.receive_from(
                    1,
                    Body::Pong(with_extensions([Extension::ForgottenNode {
                        node: id,
                        ttl_secs,
                    }])),
                );
                assert_eq!(
                    node.state.knows(who),
                    was_known && !(is_removable && ttl_secs > 0)
                );
                if was_known && !node.state.knows(who) {
                    until[who] = now + Duration::from_secs(ttl_secs.min(ttl_max));
                }
            }
            _ if was_known => {}
            _ => {
                let is_allowed = now >= until[who] && node.state.iter().count() < room;
                introduce(&mut node, who, is_allowed);
            }
        }

        let (link, mut header) = (node.inbound(1), node.header(1));
        header.mflags = MessageFlags::EXT_DATA;
        node.receive(link, header, Body::Ping(Heartbeat::new()));
        let extensions = &node.sent[0].packet.body.heartbeat().unwrap().extensions;
        let mut notes = Vec::from_iter(
            node.ids
                .iter()
                .zip(&until)
                .map(|(id, it)| (*id, it.since(now).as_secs())),
        );
        notes.retain(|it| it.1 > 0);
        notes.sort_unstable();
        let mut expected = Vec::from_iter(
            notes
                .into_iter()
                .map(|(node, ttl_secs)| Extension::ForgottenNode { node, ttl_secs }),
        );
        expected.push(Extension::ShardId(node.gossip.my_shard()));
        assert_eq!(*extensions, expected);
    }
    node.check_restart();
}

fn introduce(node: &mut Node, who: usize, is_allowed: bool) {
    let unusable = NodeFlags::NOADDR | NodeFlags::HANDSHAKE;
    let all =
        unusable | NodeFlags::PFAIL | NodeFlags::FAIL | NodeFlags::NOFAILOVER | NodeFlags::REPLICA;
    let flags: NodeFlags = all.iter().filter(|_| node.draw.one_in(5)).collect();
    let (mut entry, defect) = (node.entry(who, flags), node.draw.below(10));
    match defect {
        0 => entry.ip = IpText::EMPTY,
        1 => entry.cport = 0,
        _ => {}
    }
    node.receive_from(
        if defect == 2 { 5 } else { 1 },
        Body::Ping(with_entry(entry)),
    );
    assert_eq!(
        node.state.knows(who),
        is_allowed && defect > 2 && !flags.intersects(unusable)
    );
    if let Some(member) = &node.state.members[who] {
        assert_eq!(member.address, Some(state::address(who)));
        assert_eq!(
            member.role == Role::Replica,
            flags.contains(NodeFlags::REPLICA)
        );
        assert_eq!(member.nofailover, flags.contains(NodeFlags::NOFAILOVER));
        assert_eq!(member.is_failed, flags.contains(NodeFlags::FAIL));
        assert_eq!(
            member.is_suspected,
            flags.contains(NodeFlags::PFAIL) && !member.is_failed
        );
    }
}

/// A member's own PING moves it. Gossip does so only if this node cannot reach the member and the
/// sender can. The node learns its own
/// address from the first PING and from every MEET.
pub fn address(draw: Draw) {
    let mut node = Node::generate(draw, 3, |_| {});
    let (mut moved, link) = (state::address(1), node.outbound(1));
    let change = node.draw.below(5);
    match change {
        0 => moved.ip = "10.3.3.3".into(),
        1 => moved.port = 1,
        2 => moved.bus_port = 1,
        3 => moved.other_port = 1,
        _ => {}
    }
    let (is_failed, is_ping) = (node.draw.flag(), node.draw.flag());
    if is_failed {
        node.receive_from(2, Body::Fail(node.ids[1]));
    }
    let is_moved = if node.draw.flag() {
        let (inbound, mut header) = (node.accept(&moved.ip, "10.0.0.0"), node.header(1));
        (header.port, header.pport, header.cport) = (moved.port, moved.other_port, moved.bus_port);
        node.receive(
            inbound,
            header,
            if is_ping {
                Body::Ping(Heartbeat::new())
            } else {
                Body::Pong(Heartbeat::new())
            },
        );
        is_ping && change < 4
    } else {
        let flags = node.draw.pick(&[
            NodeFlags::empty(),
            NodeFlags::empty(),
            NodeFlags::PFAIL,
            NodeFlags::NOADDR,
        ]);
        let mut entry = node.entry(1, flags);
        (entry.ip, entry.port) = (IpText::new(&moved.ip).unwrap(), moved.port);
        (entry.pport, entry.cport) = (moved.other_port, moved.bus_port);
        node.receive_from(2, Body::Pong(with_entry(entry)));
        is_failed && flags.is_empty() && change < 3
    };
    assert_eq!(
        node.peer(1).address,
        if is_moved { moved } else { state::address(1) }
    );
    assert_eq!(node.events.contains(&Event::Close { link }), is_moved);
    node.check_restart();

    let mut node = Node::generate(node.draw, 2, |_| {});
    let (is_announced, mut own) = (node.draw.one_in(4), None);
    node.configure(|it| it.announce.ip = is_announced.then(|| "10.0.0.0".into()));
    for ip in ["10.4.4.1", "10.4.4.2", "10.4.4.3"] {
        let (link, kind) = (node.accept("10.0.0.1", ip), node.draw.below(3));
        let body = [Body::Meet, Body::Ping, Body::Pong][kind](Heartbeat::new());
        node.receive(link, node.header(1), body);
        if !is_announced && (kind == 0 || kind == 1 && own.is_none()) {
            own = Some(ip);
        }
        assert_eq!(node.peer(ME).address.ip, own.unwrap_or("10.0.0.0"));
    }
}

/// A heartbeat samples three members, or a tenth of a large cluster. It also answers a request for
/// an address, and corrects an outdated one.
pub fn sample(mut draw: Draw) {
    let size = if draw.one_in(24) { 40 } else { 8 };
    let mut node = Node::among_primaries(draw, size, |_| {});
    let (wanted, mut most) = ((size / 10).max(3), 0);
    for _ in 0..24 {
        node.receive_from(1, Body::Ping(Heartbeat::new()));
        most = most.max(node.sent[0].packet.body.heartbeat().unwrap().gossip.len());
    }
    assert_eq!(most, wanted);
    let flags = node
        .draw
        .pick(&[NodeFlags::NOADDR, NodeFlags::PFAIL, NodeFlags::FAIL]);
    let mut entry = node.entry(2, flags);
    entry.ip = IpText::new("10.5.5.5").unwrap();
    node.receive_from(1, Body::Pong(with_entry(entry)));
    node.receive_from(1, Body::Ping(Heartbeat::new()));
    let gossip = &node.sent[0].packet.body.heartbeat().unwrap().gossip;
    let hints = gossip.iter().filter(|it| it.node == node.ids[2]);
    assert!(hints.map(|it| it.ip.as_str()).eq(["10.0.0.2"]));
}
