//! `CLUSTER MEET` on both of its sides.

use std::time::Duration;

use shoal_gossip::wire::{
    Body, Capabilities, ClusterTag, Heartbeat, IpText, MessageFlags, NodeFlags, kind,
};
use shoal_gossip::{Authority, Event, LinkChange, LinkId, MeetError, Role};

use super::harness::draw::Draw;
use super::harness::state::{ME, address};
use super::harness::{Node, TICK};

const NON_MEMBER: usize = 2;

fn handshakes(node: &Node) -> usize {
    node.gossip.nodes().filter(|it| it.handshake).count()
}

/// Sends `CLUSTER MEET` for the non-member's address, and returns the connection to it.
fn dial(node: &mut Node) -> LinkId {
    node.call(|it, now| it.meet(now, &address(NON_MEMBER).ip, 7002, None))
        .unwrap();
    node.tick();
    node.dialed(NON_MEMBER).unwrap()
}

/// A handshake lasts for the node timeout but at least a second, and adds the node that answers.
/// MEET replaces PING until that node has connected back, and again if its own handshake expires.
pub fn meet(mut draw: Draw) {
    let timeout = TICK * draw.pick(&[4, 12]);
    let mut node = Node::among_primaries(draw, 2, |config| config.node_timeout = timeout);
    let (start, lifetime) = (node.now.instant, timeout.max(Duration::from_secs(1)));
    let link = dial(&mut node);
    node.establish(link);
    let first = node.sent[0].packet.clone();
    assert_eq!(first.body.kind(), kind::MEET);
    for _ in 0..node.draw.pick(&[0, 0, 0, 9, 13]) {
        node.tick();
        let has_expired = node.since(start) > lifetime;
        assert_eq!(handshakes(&node), usize::from(!has_expired));
        if has_expired {
            return assert!(node.events.contains(&Event::Close { link }));
        }
    }

    let who = node
        .draw
        .pick(&[ME, 1, NON_MEMBER, NON_MEMBER, NON_MEMBER, NON_MEMBER]);
    let mut header = node.header(NON_MEMBER);
    let role = node.draw.pick(&[Role::Primary, Role::Replica]);
    header.flags.set(NodeFlags::REPLICA, role == Role::Replica);
    header.sender = node.ids[who];
    if who == ME {
        let inbound = node.accept("10.0.0.0", "10.0.0.0");
        node.receive(inbound, first.header, first.body);
    } else {
        node.receive(link, header, Body::Pong(Heartbeat::new()));
    }
    assert_eq!(
        (handshakes(&node), node.state.knows(NON_MEMBER)),
        (0, who == NON_MEMBER)
    );
    assert_eq!(
        node.events.contains(&Event::Close { link }),
        who != NON_MEMBER
    );
    assert_eq!(
        node.peer(1).address,
        address(if who == 1 { NON_MEMBER } else { 1 })
    );
    node.check_restart();
    if who == NON_MEMBER {
        let (peer, now) = (node.peer(NON_MEMBER), Some(node.now.instant));
        assert_eq!(
            (peer.role, peer.ping_sent, peer.pong_received),
            (role, None, now)
        );
        connect_back(&mut node, lifetime);
    }
}

fn connect_back(node: &mut Node, lifetime: Duration) {
    let id = node.ids[NON_MEMBER];
    let heartbeats = node.draw.pick(&[0, 1, 1, 1, 2]);
    let link = node.inbound(NON_MEMBER);
    (0..heartbeats)
        .for_each(|_| node.receive(link, node.header(NON_MEMBER), Body::Ping(Heartbeat::new())));
    node.call(|it, now| it.ping(now, id));
    assert_eq!(
        node.receivers(if heartbeats == 0 {
            kind::MEET
        } else {
            kind::PING
        }),
        [NON_MEMBER]
    );
    let (shortest, longest, instant) = (lifetime * 3 / 4, lifetime * 2, Duration::from_micros(1));
    let age = node
        .draw
        .pick(&[shortest - instant, shortest, longest, longest + instant]);
    node.wait(age);
    node.change_link(link, LinkChange::Closed);
    let resumes = heartbeats == 1 && (shortest..=longest).contains(&age);
    assert_eq!(!node.receivers(kind::MEET).is_empty(), resumes);
}

/// A valid address starts one handshake, within the limits of the table.
pub fn limits(mut draw: Draw) {
    let (most, room) = (1 + draw.below(4), 1 + draw.below(4));
    let mut node = Node::among_primaries(draw, 2, |config| {
        (config.limits.handshakes_max, config.limits.nodes_max) = (most, 2 + room);
    });
    let mut started = Vec::new();
    for _ in 0..12 {
        let (host, ip) = node
            .draw
            .pick(&[("10.1.1.1", "10.1.1.1"), ("0::1", "::1"), ("name", "")]);
        let port = node
            .draw
            .pick(&[-1, 0, 1, 1, 1, 55535, 55536, 65535, 65536]);
        let bus_port = node.draw.maybe(|it| it.pick(&[0, 1, 65535, 65536]));
        let result = node.call(|it, now| it.meet(now, host, port, bus_port));
        let ports = [port, bus_port.unwrap_or(port + 10000)];
        let is_valid = !ip.is_empty() && ports.iter().all(|it| (1..=65535).contains(it));
        assert_eq!(
            result.err(),
            (!is_valid).then(|| MeetError::InvalidAddress {
                host: host.into(),
                port
            })
        );
        if is_valid && !started.contains(&(ip, ports)) && started.len() < most.min(room) {
            started.push((ip, ports));
        }
        let addresses = node
            .gossip
            .nodes()
            .filter(|it| it.handshake)
            .map(|it| &it.address);
        let mut actual =
            Vec::from_iter(addresses.map(|it| (&*it.ip, [it.port, it.bus_port].map(i64::from))));
        actual.sort_unstable();
        started.sort_unstable();
        assert_eq!(actual, started);
    }
    assert_eq!(node.gossip.nodes_conf().nodes.len(), 2);
}

/// Makes the cluster use some features. Returns the bits that a new member must then announce.
fn require_features(node: &mut Node) -> (Capabilities, MessageFlags) {
    let [has_voters, uses_sync, uses_registers, uses_leases] = [(); 4].map(|()| node.draw.flag());
    node.gossip.support_sync_replication(uses_sync);
    node.gossip.support_registers(uses_registers);
    node.gossip.support_read_leases(uses_leases);
    let (layout, mut mflags) = node.draw.pick(&[
        ("0/-/", MessageFlags::empty()),
        ("0/1/", MessageFlags::empty()),
        ("1//", MessageFlags::empty()),
        ("1/1/", MessageFlags::UNSHARDED_DATABASES),
        ("1/-/2", MessageFlags::UNSHARDED_DATABASES),
        ("1/0-1/", MessageFlags::UNSHARDED_DATABASE_ZERO),
        ("1/1/0", MessageFlags::UNSHARDED_DATABASE_ZERO),
    ]);
    node.call(|it, _| it.set_database_layout(layout.parse().unwrap()));
    let mut abilities = Capabilities::empty();
    if has_voters {
        let authority = node
            .draw
            .pick(&[Authority::Frozen, Authority::Record(node.ids[..1].to_vec())]);
        node.call(|it, now| it.set_authority(now, authority));
        abilities = Capabilities::VOTERS;
        abilities.set(Capabilities::SYNC_REPLICATION, uses_sync);
        abilities.set(Capabilities::REGISTERS, uses_registers);
        mflags.set(MessageFlags::READ_LEASES, uses_leases);
    }
    (abilities, mflags)
}

/// Returns the tag that a node with this `cluster-name` and cluster ID sends.
fn tag(node: &mut Node, (name, id): (&str, &str)) -> ClusterTag {
    node.configure(|it| {
        (it.cluster, it.cluster_id) = (ClusterTag::of_name(name), ClusterTag::of_name(id))
    });
    node.call(|it, now| it.broadcast_pong(now, false));
    node.sent[0].packet.header.cluster
}

/// A non-member joins only with the cluster's name and ID, or none, and with the features in use.
pub fn admission(draw: Draw) {
    let mut node = Node::among_primaries(draw, 2, |_| {});
    let names = [
        ("", ""),
        ("", "1"),
        ("a", ""),
        ("a", "1"),
        ("a", "1"),
        ("a", "2"),
        ("b", "1"),
    ];
    let (theirs, ours) = (node.draw.pick(&names), node.draw.pick(&names));
    let who = node
        .draw
        .pick(&[1, NON_MEMBER, NON_MEMBER, NON_MEMBER, NON_MEMBER]);
    let mut header = node.header(who);
    header.cluster = tag(&mut node, theirs);
    tag(&mut node, ours);
    let is_ours =
        ours.0.is_empty() || theirs.0.is_empty() || theirs == ours || theirs == (ours.0, "");
    let (abilities, mflags) = require_features(&mut node);
    let missing = 1_u16 << node.draw.pick(&[3, 5, 7, 13, 14, 15, 0, 0, 0]);
    header.abilities = Capabilities::from_bits_retain(0b1010_1000 & !missing as u8);
    header.mflags = MessageFlags::from_bits_retain(0b1110_0000 & !(missing >> 8) as u8);
    let is_capable = header.abilities.contains(abilities) && header.mflags.contains(mflags);
    let is_admitted = is_ours && is_capable || who == 1;
    if node.draw.one_in(3) {
        let link = dial(&mut node);
        node.establish(link);
        node.receive(link, header, Body::Pong(Heartbeat::new()));
        assert_eq!(handshakes(&node), 0);
        return assert_eq!(
            node.state.knows(NON_MEMBER),
            is_admitted && who == NON_MEMBER
        );
    }

    let (is_meet, announced) = (!node.draw.one_in(4), node.draw.flag());
    header.ip = IpText::new(if announced { "10.0.0.2" } else { "" }).unwrap();
    let link = node.accept(if announced { "10.9.9.9" } else { "10.0.0.2" }, "10.0.0.0");
    node.receive(
        link,
        header,
        if is_meet {
            Body::Meet(Heartbeat::new())
        } else {
            Body::Ping(Heartbeat::new())
        },
    );
    // A node of another cluster gets an answer, so that it can log the mismatch too.
    assert_eq!(node.sent.len(), usize::from(is_admitted || !is_ours));
    let meets_back = is_meet && is_admitted && who == NON_MEMBER;
    assert_eq!(handshakes(&node), usize::from(meets_back));
    if meets_back {
        node.tick();
        node.establish(node.dialed(NON_MEMBER).unwrap());
        assert_eq!(node.sent[0].packet.body.kind(), kind::PING);
        assert!(!node.state.knows(NON_MEMBER));
    }
}
