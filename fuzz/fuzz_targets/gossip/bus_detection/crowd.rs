//! The limits on connection attempts in a large cluster.

use std::time::Duration;

use shoal_gossip::{Event, Gossip, LinkChange, LinkId, Output};

use super::harness::draw::Draw;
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
