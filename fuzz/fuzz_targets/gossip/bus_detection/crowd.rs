//! The limits on connection attempts and on heartbeats in a large cluster.

use std::time::Duration;

use shoal_gossip::wire::{Body, Capabilities, Extension, HEADER_LEN, Heartbeat, Packet};
use shoal_gossip::{Event, Gossip, LinkChange, LinkId, Output};

use super::harness::draw::Draw;
use super::harness::packets::with_extensions;
use super::harness::state::State;
use super::harness::{Node, TICK, config};

/// A tick dials 100 members at most. Unreachable ones take turns at four for each tick, and four
/// more for each one that has answered.
pub fn reconnect(mut draw: Draw) {
    let (others, mut config) = (draw.pick(&[12, 33, 40, 101]), config(&mut draw));
    config.node_timeout = Duration::from_secs(60);
    config.timing.redial_parts = 600;
    // Comparing the whole state after each call would take too long.
    let Node {
        mut gossip,
        mut now,
        ..
    } = Node::restore(draw, State::of_primaries(others + 1), config);
    let mut tick = |gossip: &mut Gossip, fails: &mut dyn FnMut(usize) -> bool| {
        assert!(gossip.poll_timeout().unwrap() <= now.instant);
        gossip.handle_timeout(now);
        let dial = |output| match output {
            Output::Event(Event::Connect { link, port, .. }) => Some((link, port)),
            _ => None,
        };
        let dials: Vec<(LinkId, u16)> = std::iter::from_fn(|| gossip.poll_output())
            .filter_map(dial)
            .collect();
        for (index, (link, _)) in dials.iter().enumerate() {
            let connected = LinkChange::Connected {
                local_ip: "10.0.0.0".into(),
            };
            gossip.handle_link(
                now,
                *link,
                if fails(index) {
                    LinkChange::ConnectFailed
                } else {
                    connected
                },
            );
        }
        now.instant += TICK;
        Vec::from_iter(dials.into_iter().map(|it| it.1))
    };
    assert_eq!(
        tick(&mut gossip, &mut |_| others < 100).len(),
        others.min(100)
    );
    if others > 100 {
        return assert_eq!(tick(&mut gossip, &mut |_| false).len(), others - 100);
    }
    assert_eq!(tick(&mut gossip, &mut |_| true).len(), others);
    let mut turns = Vec::from_iter((0..others / 4).flat_map(|_| tick(&mut gossip, &mut |_| true)));
    turns.sort_unstable();
    turns.dedup();
    assert_eq!(turns.len(), others / 4 * 4);
    assert_eq!(tick(&mut gossip, &mut |index| index > 0).len(), 4);
    assert_eq!(tick(&mut gossip, &mut |_| true).len(), 8);
    assert_eq!(tick(&mut gossip, &mut |_| true).len(), 4);
}

/// From 100 nodes on, the first PING to a member names no other node, and only 16 rosters in each
/// tick have a column for every node.
pub fn heartbeats(mut draw: Draw) {
    let (size, config) = (draw.pick(&[99, 100]), config(&mut draw));
    let mut node = Node::restore(draw, State::of_primaries(size), config);
    node.tick();
    node.establish(node.dialed(1).unwrap());
    let ping = node.sent[0].packet.body.heartbeat().unwrap();
    assert_eq!(ping.gossip.is_empty(), size == 100);

    node.wait(TICK);
    let (link, mut header) = (node.inbound(2), node.header(2));
    header.abilities = Capabilities::ROSTER;
    for serial in 0..18 {
        node.receive(link, header.clone(), Body::Ping(Heartbeat::new()));
        let answer = node.sent[0].packet.body.heartbeat().unwrap();
        let is_roster = |extension: &&Extension| matches!(extension, Extension::Roster(_));
        let roster = answer.extensions.iter().find(is_roster).unwrap();
        let body = Body::Pong(with_extensions([roster.clone()]));
        let packet = Packet {
            header: header.clone(),
            body,
        };
        let has_columns = packet.encode().len() > HEADER_LEN + 3 * size;
        assert_eq!(has_columns, size < 100 || serial < 16, "{serial}");
    }
}
