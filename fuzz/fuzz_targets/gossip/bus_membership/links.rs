//! The limits and the accounting of connections, and the silence of a hung node.

use std::collections::BTreeMap;

use shoal_gossip::wire::{Body, Framer, Heartbeat, kind};
use shoal_gossip::{Event, LinkChange, LinkDirection, LinkId, LinkInfo};

use super::harness::draw::Draw;
use super::harness::{Node, TICK};

/// A member has one connection each way. A connection is closed when it is replaced, cut, or over a
/// limit.
pub fn accounting(mut draw: Draw) {
    let (limit, most) = (draw.pick(&[0, 100, 100]), 1 + draw.below(3));
    let mut node = Node::among_primaries(draw, 3, |config| {
        (config.link_sendbuf_limit, config.limits.inbound_links_max) = (limit, most);
        config.node_timeout = TICK * 1000;
    });
    let info = |node: &Node, link: LinkId, who: usize| {
        let (outbound, created) = (!link.is_inbound(), node.now.unix_micros / 1000);
        (
            link,
            LinkInfo {
                link,
                node: node.ids[who],
                outbound,
                created,
                send_buffer: 0,
            },
        )
    };
    let mut links = BTreeMap::from([1, 2].map(|who| info(&node, node.outbound(who), who)));
    for _ in 0..12 {
        let (who, mut closed) = (1 + node.draw.below(2), Vec::new());
        let id = node.ids[who];
        let of_member = |inbound: &[bool]| {
            let found = links
                .values()
                .filter(|it| it.node == id && inbound.contains(&!it.outbound));
            Vec::from_iter(found.map(|it| it.link))
        };
        match node.draw.below(6) {
            0 | 1 => {
                let link = node.accept(&format!("10.0.0.{who}"), "10.0.0.0");
                assert_eq!(node.gossip.packet_max(link), Framer::HEARTBEAT_MAX);
                closed = vec![link];
                if links.keys().filter(|it| it.is_inbound()).count() < most {
                    node.receive(link, node.header(who), Body::Pong(Heartbeat::new()));
                    closed = of_member(&[true]);
                    links.extend([info(&node, link, who)]);
                }
            }
            2 => {
                let (direction, inbound) = node.draw.pick(&[
                    (LinkDirection::From, &[true][..]),
                    (LinkDirection::To, &[false]),
                    (LinkDirection::All, &[true, false]),
                ]);
                node.call(|it, now| it.cut_links(now, id.as_str(), direction))
                    .unwrap();
                closed = of_member(inbound);
            }
            _ => {
                if let Some(&link) = of_member(&[node.draw.flag()]).first() {
                    let bytes = node.draw.pick(&[0, 7, 100, 101]);
                    node.change_link(link, LinkChange::SendBuffer { bytes });
                    links.get_mut(&link).unwrap().send_buffer = bytes;
                    closed.extend((limit > 0 && bytes > limit).then_some(link));
                }
                node.stats.links_over_limit += closed.len() as u64;
                node.tick();
                let dials = [1, 2]
                    .into_iter()
                    .filter_map(|who| Some(info(&node, node.dialed(who)?, who)));
                links.extend(dials);
            }
        }
        let is_close = |it: &&Event| matches!(it, Event::Close { .. });
        assert_eq!(node.events.iter().filter(is_close).count(), closed.len());
        assert!(
            closed
                .iter()
                .all(|&link| node.events.contains(&Event::Close { link }))
        );
        links.retain(|link, _| !closed.contains(link));
        assert_eq!(
            BTreeMap::from_iter(node.gossip.links().map(|it| (it.link, it))),
            links
        );
        assert_eq!(
            node.gossip.send_buffers(),
            links.values().map(|it| it.send_buffer).sum::<u64>()
        );
        assert_eq!(
            node.gossip.links_memory() > node.gossip.send_buffers(),
            !links.is_empty()
        );
        assert!(
            links
                .keys()
                .all(|it| (node.gossip.packet_max(*it) == Framer::DEFAULT_MAX) == it.is_inbound())
        );
    }
    node.stats = Default::default();
    node.call(|it, _| it.reset_stats());
}

/// A silent node sends nothing and suspects nobody. Afterwards, it answers the pings that may be
/// waiting and repeats its own, whose timeouts keep running.
pub fn silence(draw: Draw) {
    let mut node = Node::among_primaries(draw, 3, |_| {});
    let (has_pinged, id, start) = (node.draw.flag(), node.ids[1], node.now.instant);
    if has_pinged {
        node.call(|it, now| it.ping(now, id));
    }
    node.call(|it, _| it.set_silent(false));
    assert!(node.sent.is_empty());
    node.call(|it, _| it.set_silent(true));
    for _ in 0..10 {
        match node.draw.below(5) {
            0 => node.call(|it, now| it.publish(now, "a".into(), "b".into(), false)),
            1 => node.call(|it, now| it.send_vote(now, id)),
            _ => _ = node.tick(),
        }
        assert!(node.sent.is_empty() && node.state.is_alive(1));
    }
    node.receive_from(2, Body::Ping(Heartbeat::new()));
    assert!(node.sent.is_empty());
    node.call(|it, _| it.set_silent(false));
    let sent = node.sent.iter().map(|it| (it.link, it.packet.body.kind()));
    let pong = (node.peer(2).inbound.unwrap(), kind::PONG);
    assert!(
        sent.eq([pong]
            .into_iter()
            .chain(has_pinged.then(|| (node.outbound(1), kind::PING))))
    );
    assert_eq!(node.peer(1).ping_sent, has_pinged.then_some(start));
}
