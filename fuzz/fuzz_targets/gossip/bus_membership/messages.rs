//! Which messages a node accepts, and which ones it repeats.

use std::time::Duration;

use shoal_gossip::nodes_conf::parse_record_state;
use shoal_gossip::wire::{
    Body, Capabilities, Dialect, Extension, Heartbeat, LightMessage, MessageFlags, Publication,
    Update, kind,
};
use shoal_gossip::{Authority, Bytes, Epoch, Event, Gossip, LinkChange};

use super::harness::draw::Draw;
use super::harness::packets::with_extensions;
use super::harness::state::{ME, State, slot_set};
use super::harness::{Node, config};

/// Epochs up to 2^48 are accepted, and greater ones only within 2^32 of the current epoch.
pub fn epoch_limit(draw: Draw) {
    let mut node = Node::among_primaries(draw, 3, |_| {});
    for _ in 0..6 {
        let (link, mut header) = (node.inbound(1), node.header(1));
        let limit = (node.state.current_epoch + (1 << 32)).max(1 << 48);
        let (epoch, before) = (Epoch(limit + node.draw.below(2) as u64), node.state.clone());
        let mut body = Body::Pong(Heartbeat::new());
        match node.draw.below(3) {
            0 => header.current_epoch = epoch,
            1 => (header.current_epoch, header.config_epoch) = (Epoch(limit), epoch),
            _ if epoch.0 <= before.get(2).epoch => continue,
            _ => {
                body = Body::Update(Box::new(Update {
                    config_epoch: epoch,
                    node: node.ids[2],
                    slots: slot_set(0b100),
                }))
            }
        }
        node.receive(link, header, body);
        assert_eq!(node.state == before, epoch.0 > limit);
    }
}

/// A message counts only if it comes from another member, on a connection that this member may use,
/// and if `DEBUG DROP-CLUSTER-PACKET-FILTER` does not match it.
pub fn origin(draw: Draw) {
    let mut node = Node::among_primaries(draw, 3, |config| config.dialect = Dialect::Valkey8);
    let publication = Publication {
        channel: "channel".into(),
        message: "message".into(),
    };
    let published = |shard| Event::Published {
        channel: "channel".into(),
        message: "message".into(),
        shard,
    };
    let link = node.accept("10.6.6.6", "10.0.0.0");
    let (mut is_attached, mut is_reported) = (false, false);
    for _ in 0..6 {
        let filter = node.draw.pick(&[
            None,
            None,
            Some(kind::PING),
            Some(kind::PUBLISH),
            Some(Gossip::ALL_PACKETS),
        ]);
        let (who, is_inbound) = (node.draw.below(4), node.draw.flag());
        node.gossip.drop_packets(filter);
        let used = if is_inbound || who == ME {
            link
        } else {
            node.outbound(1)
        };
        node.receive(used, node.header(who), Body::Publish(publication.clone()));
        let passes = filter.is_none_or(|it| it == kind::PING);
        let counts = passes && (who == 1 || who == 2 && is_inbound);
        assert_eq!(node.events.contains(&published(false)), counts);
        let report = Event::OwnIdSeen {
            ip: "10.6.6.6".into(),
        };
        assert_eq!(
            node.events.contains(&report),
            passes && who == ME && !is_reported
        );
        is_reported |= passes && who == ME;
        is_attached |= counts && is_inbound;
    }

    // A light message has no sender, so its connection must already belong to a member.
    let shard = node.draw.flag();
    let message = if shard {
        LightMessage::PublishShard(publication)
    } else {
        LightMessage::Publish(publication)
    };
    node.gossip.drop_packets(None);
    node.stats.received[if shard { 10 } else { 4 }] += 1;
    node.call(|it, now| it.handle_packet(now, link, &message.encode()))
        .unwrap();
    assert_eq!(
        node.events,
        [if is_attached {
            published(shard)
        } else {
            Event::Close { link }
        }]
    );
}

/// The record's status and messages go only to members that support them, and its state is synced.
pub fn record(draw: Draw) {
    let mut node = Node::among_primaries(draw, 2, |_| {});
    let supports = [(); 5].map(|()| node.draw.flag());
    let [voters, sync, registers, leases, is_peer_capable] = supports;
    let [ours, theirs] = ["the ours", "theirs 1"].map(|it| node.draw.maybe(|_| Bytes::from(it)));
    let (gossip, from) = (&mut node.gossip, node.ids[1]);
    voters.then(|| gossip.support_record(None));
    sync.then(|| gossip.support_sync_replication(false));
    registers.then(|| gossip.support_registers(false));
    leases.then(|| gossip.support_read_leases(false));
    gossip.set_record_status(ours.clone());

    let (link, mut header) = (node.inbound(1), node.header(1));
    header.abilities.set(Capabilities::VOTERS, is_peer_capable);
    node.receive(
        link,
        header.clone(),
        Body::Ping(with_extensions(theirs.clone().map(Extension::RecordStatus))),
    );
    let is_reported = voters && (ours.is_some() || theirs.is_some());
    assert_eq!(
        node.events.contains(&Event::RecordStatus {
            from,
            status: theirs
        }),
        is_reported
    );
    let reply = &node.sent[0].packet;
    let bits = [
        Capabilities::VOTERS,
        Capabilities::SYNC_REPLICATION,
        Capabilities::REGISTERS,
    ];
    assert_eq!(
        bits.map(|it| reply.header.abilities.contains(it)),
        [voters, sync, registers]
    );
    assert_eq!(
        reply.header.mflags.bits() >> 5,
        if leases { 0b111 } else { 0 }
    );
    let mut extensions = reply.body.heartbeat().unwrap().extensions.iter();
    let status = extensions
        .find(|it| matches!(it, Extension::RecordStatus(_)))
        .cloned();
    assert_eq!(
        status,
        ours.filter(|_| is_peer_capable)
            .map(Extension::RecordStatus)
    );

    let message = Bytes::from([&[1][..], &node.draw.bytes(300)].concat());
    node.receive(link, header, Body::Record(message.clone()));
    assert_eq!(
        node.events,
        [Event::RecordMessage {
            from,
            message: message.clone()
        }]
    );
    node.call(|it, _| it.send_record_message(&from, message.clone()));
    let sent = node.sent.iter().map(|it| it.packet.body.clone());
    assert!(sent.eq(is_peer_capable.then(|| Body::Record(message.clone()))));

    for state in [Some(message), None] {
        node.call(|it, _| it.set_record_state(state.clone()));
        assert!(node.has_synced());
        assert_eq!(
            parse_record_state(&node.file),
            Ok(state.as_deref().map(Vec::from))
        );
        let damage = node
            .draw
            .pick(&["clusterRecord 0", "clusterRecord 0g", "clusterRecord g0"]);
        let damaged = node.file.replace("clusterRecord ", damage);
        assert_eq!(parse_record_state(&damaged).is_err(), state.is_some());
    }

    // An unknown voter becomes a member without an address, which no other member can remove.
    let authority = Authority::Record(node.ids[..3].to_vec());
    node.call(|it, now| it.set_authority(now, authority));
    let forgotten = Extension::ForgottenNode {
        node: node.ids[2],
        ttl_secs: 1,
    };
    node.receive_from(1, Body::Pong(with_extensions([forgotten])));
    assert_eq!(node.state.get(2).address, None);
}

/// A candidate repeats its request on a new connection while its election lasts. A paused primary
/// pings the replica that asked for the pause on every tick.
pub fn repetition(mut draw: Draw) {
    let (mut state, mut config, is_candidate) =
        (State::of_primaries(3), config(&mut draw), draw.flag());
    config.timing.random_ping_draws = 0;
    if is_candidate {
        state.set_replica(ME, 1);
    } else {
        state.set_replica(1, ME);
    }
    let mut node = Node::connected(draw, state, config);
    if !is_candidate {
        node.receive_from(1, Body::MfStart);
        node.call(|it, _| it.set_paused(true));
        for _ in 0..8 {
            node.tick();
            let pings = node
                .sent
                .iter()
                .filter(|it| it.to == Some(1) && it.packet.body.kind() == kind::PING);
            assert!(
                pings
                    .map(|it| it.packet.header.mflags.contains(MessageFlags::PAUSED))
                    .eq([true])
            );
            node.pong(1);
        }
        return;
    }

    node.change_link(node.outbound(2), LinkChange::Closed);
    node.tick();
    let (force, epoch) = (
        node.draw.flag(),
        node.call(|it, _| it.raise_current_epoch()),
    );
    node.call(|it, now| it.broadcast_vote_request(now, epoch, force));
    let end = node.draw.below(5);
    match end {
        0 => node.wait(Duration::from_micros(1)),
        1 => _ = node.call(|it, _| it.raise_current_epoch()),
        2 => _ = node.call(|it, now| it.promote_self(now, epoch)),
        _ => {}
    }
    node.wait(node.timeout());

    // Until the outbound connection is established, a vote takes the inbound one.
    node.receive_from(2, Body::Pong(Heartbeat::new()));
    let id = node.ids[2];
    node.call(|it, now| it.send_vote(now, id));
    assert!(node.sent.iter().map(|it| it.link).eq(node.peer(2).inbound));
    node.establish(node.outbound(2));
    let requests = node
        .sent
        .iter()
        .filter(|it| it.packet.body == Body::AuthRequest);
    let flags = requests.map(|it| it.packet.header.mflags.contains(MessageFlags::FORCE_ACK));
    assert!(flags.eq((end > 2).then_some(force)));
}
