//! Rosters: another node's report of having seen a member replaces a ping, and reports that nobody
//! has seen it shorten the wait for PFAIL.

use std::time::Duration;

use bytes::BufMut;
use shoal_gossip::wire::{Body, Capabilities, Extension, HEADER_LEN, Packet, kind};
use shoal_gossip::{Instant, SetSlot};

use super::harness::draw::Draw;
use super::harness::packets::with_extensions;
use super::harness::state::{ME, slot};
use super::harness::{Node, TICK};

const TOO_OLD: u8 = 255;
const SIZE: usize = 4;

/// A roster, with its columns by member number.
#[derive(Clone, Copy, Debug, Default)]
struct Roster {
    members: u64,
    revision: u16,
    unit: u8,
    ages: [u8; SIZE],
    revisions: [u16; SIZE],
}

/// Returns the members in the order of a roster's columns.
fn order(node: &Node) -> [usize; SIZE] {
    let mut order = [0, 1, 2, 3];
    order.sort_by_key(|it| node.ids[*it]);
    order
}

/// Delivers a heartbeat from `who` with `roster`. Returns the roster in the answer to a PING.
fn exchange(node: &mut Node, who: usize, roster: Roster, is_ping: bool) -> Option<Roster> {
    let (mut data, order) = (Vec::new(), order(node));
    data.put_u64(roster.members);
    data.put_u32(SIZE as u32);
    data.put_u16(roster.revision);
    data.extend(
        [roster.unit, 0]
            .into_iter()
            .chain(order.map(|it| roster.ages[it])),
    );
    order
        .iter()
        .for_each(|it| data.put_u16(roster.revisions[*it]));
    let heartbeat = with_extensions([Extension::Unknown {
        kind: 0x5348,
        data: data.into(),
    }]);
    let mut header = node.header(who);
    header.abilities = Capabilities::ROSTER;
    if !is_ping {
        node.receive(node.outbound(who), header, Body::Pong(heartbeat));
        return None;
    }
    let link = node.inbound(who);
    node.receive(link, header.clone(), Body::Ping(heartbeat));
    let extensions = &node.sent[0].packet.body.heartbeat().unwrap().extensions;
    let body = Body::Pong(with_extensions(
        extensions
            .iter()
            .find(|it| matches!(it, Extension::Roster(_)))
            .cloned(),
    ));
    let bytes = Packet { header, body }.encode();
    let data = bytes.get(HEADER_LEN + 8..)?;
    let short = |at: usize| u16::from_be_bytes([data[at], data[at + 1]]);
    let column = |who| order.iter().position(|it| *it == who).unwrap();
    assert_eq!(data[8..12], [0, 0, 0, SIZE as u8]);
    Some(Roster {
        members: u64::from_be_bytes(*data.first_chunk().unwrap()),
        revision: short(12),
        unit: data[14],
        ages: std::array::from_fn(|who| data[16 + column(who)]),
        revisions: std::array::from_fn(|who| short(16 + SIZE + 2 * column(who))),
    })
}

/// Member 1 falls silent, while member 2 reports when it was last seen.
pub fn silence(mut draw: Draw) {
    let (ping_ticks, timeout) = (draw.pick(&[1, 2, 10]), TICK * draw.pick(&[12, 13, 20]));
    let mut node = Node::among_primaries(draw, SIZE, |config| {
        (
            config.timing.random_ping_draws,
            config.timing.random_ping_ticks,
        ) = (0, ping_ticks);
        config.node_timeout = timeout;
    });
    let mut roster = Roster {
        revision: 7,
        ages: [TOO_OLD; SIZE],
        revisions: [7; SIZE],
        ..Roster::default()
    };
    roster.members = exchange(&mut node, 2, roster, true).unwrap().members;
    (1..SIZE).for_each(|who| _ = exchange(&mut node, who, roster, false));
    // News reaches four nodes in three exchanges, which must fit into half a node timeout.
    let ping_ticks = (timeout.as_millis() as u32 / 600).min(ping_ticks as u32);
    let limit = timeout + TICK * (ping_ticks - 1);
    let (mut seen, mut ping, mut merges) = (node.now.instant, None, Vec::new());
    let (last_sighting, rate) = (node.draw.below(12), node.draw.pick(&[1, 1, 2, 4]));
    for tick in 0..60 {
        node.tick();
        let now = node.now.instant;
        let is_due = ping.is_none() && now.since(seen) > timeout / 2;
        assert_eq!(node.receivers(kind::PING).contains(&1), is_due, "ping");
        ping = ping.or(is_due.then_some(now));
        let silence = ping.map_or(Duration::ZERO, |it| now.since(it));
        let news = merges.iter().filter(|it| Some(**it) >= ping).count();
        let is_unseen = silence > timeout / 2 && now.since(seen) > limit && news >= 3;
        assert_eq!(
            !node.state.is_alive(1),
            is_unseen || silence > timeout,
            "PFAIL"
        );
        if !node.state.is_alive(1) {
            return;
        }
        for who in node.receivers(kind::PING).into_iter().filter(|it| *it != 1) {
            exchange(&mut node, who, roster, false);
            merges.push(now);
        }
        if !node.draw.one_in(rate) {
            continue;
        }

        let mut report = roster;
        if tick < last_sighting {
            report.unit = node.draw.pick(&[0, 2, 5]);
            report.ages[1] = node.draw.pick(&[0, 1, 24, 99, 254, TOO_OLD]);
            report.revisions[1] = node.draw.pick(&[7, 7, 7, 8, 0]);
            report.members ^= u64::from(node.draw.one_in(8));
        }
        let answer = exchange(&mut node, 2, report, true).unwrap();
        let age = now.since(seen).as_millis() >> answer.unit;
        assert_eq!((answer.ages[ME], answer.ages[1]), (0, age.min(255) as u8));
        assert_eq!(answer.revisions, [answer.revision, 7, 7, 7]);
        assert!((127..255).contains(&(limit.as_millis() >> answer.unit)));
        if report.members == roster.members {
            merges.push(now);
            if report.ages[1] != TOO_OLD && report.revisions[1] == 7 {
                // The age is rounded down, so the sighting may be up to one unit older.
                let age = (u64::from(report.ages[1]) + 1) << report.unit;
                seen = seen.max(Instant::from_micros(now.as_micros() - 1000 * age));
            }
        }
        let shown = node.gossip.node_line(node.peer(1)).pong_received;
        assert_eq!(
            node.now.unix().0 - shown.0,
            now.since(seen).as_millis() as i64
        );
    }
}

/// The node's revision changes exactly when peers must fetch its state again.
pub fn revision(draw: Draw) {
    let mut node = Node::among_primaries(draw, SIZE, |_| {});
    let answer = |node: &mut Node| exchange(node, 1, Roster::default(), true);
    let (mut before, other) = (answer(&mut node).unwrap(), node.ids[2]);
    let mut changes = Vec::from_iter(0..9);
    node.draw.shuffle(&mut changes);
    for change in changes {
        match change {
            0 => node.call(|it, now| it.add_slots(now, &[slot(7)])).unwrap(),
            1 => _ = node.call(|it, _| it.bump_epoch()),
            2 => node.configure(|it| it.announce.hostname = "name".into()),
            3 => node.configure(|it| it.announce.bus_port = 1),
            4 => node.configure(|it| it.announce.ip = Some("10.2.2.2".into())),
            5 => node.configure(|it| it.replica_no_failover = true),
            6 => node.configure(|it| it.arbiter = true),
            7 => _ = node.call(|it, _| it.raise_current_epoch()),
            _ => node
                .call(|it, now| it.set_slot(now, slot(0), SetSlot::Migrating(other.as_str())))
                .unwrap(),
        }
        let after = answer(&mut node).unwrap();
        assert_eq!(after.revision != before.revision, change < 7, "{change}");
        assert!(after.members == before.members && after.revision != 0);
        before = after;
    }
    node.configure(|it| it.rosters = false);
    assert!(answer(&mut node).is_none());
}
