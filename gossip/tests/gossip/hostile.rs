//! Well-formed packets with harmful contents, as a hostile or broken peer could send. Malformed
//! bytes are covered by `bad_packets.rs` and `bad_extensions.rs`.

use shoal_gossip::wire::{
    Body, Extension, Framer, GossipEntry, Header, Heartbeat, IpText, NodeFlags, Packet, Update,
};
use shoal_gossip::{ClusterAuth, Event, LinkId, Notice, Output, Prefetch};
use shoal_simnet::Faults;
use shoal_slots::{ClusterState, Epoch, NodeId, ReplOffset, Role, Slot, SlotSet};

use crate::common::{Cluster, T, accept, events, first_packet, take_outputs};
use crate::crafted::{self, encode, ping_with};

const LINK: LinkId = LinkId::inbound(1 << 50);

fn unknown_id() -> NodeId {
    NodeId::parse(&[b'5'; 40]).unwrap()
}

/// Returns a valid header of node `n`, for tests to modify.
fn header(cluster: &Cluster, n: usize) -> Header {
    let gossip = cluster.gossip(n);
    Header {
        current_epoch: gossip.current_epoch(),
        config_epoch: gossip.config_epoch(),
        offset: ReplOffset(0),
        sender: gossip.my_id(),
        slots: gossip.slots_of(&gossip.my_id()).into(),
        primary: gossip.myself().primary,
        flags: gossip.myself().flags() | NodeFlags::MYSELF,
        ..crafted::header()
    }
}

fn ping() -> Body {
    Body::Ping(Heartbeat::new())
}

/// Delivers a packet to node 0 from node 1's address, and returns node 0's outputs.
fn deliver(cluster: &mut Cluster, header: Header, body: Body) -> Vec<Output> {
    let now = cluster.clock();
    let gossip = &mut cluster.nodes[0].gossip;
    accept(gossip, now, LINK, "10.0.0.2");
    gossip
        .handle_packet(now, LINK, &encode(header, body))
        .unwrap();
    take_outputs(gossip)
}

/// Like [`deliver`], with the valid header of node 1.
fn deliver_from_member(cluster: &mut Cluster, body: Body) -> Vec<Output> {
    deliver(cluster, header(cluster, 1), body)
}

#[test]
fn promoted_replica_wins_the_slots_even_if_the_old_primary_sends_the_same_epoch() {
    let mut cluster = three_primaries(1);
    let (mut replaced, mut successor) = (header(&cluster, 1), header(&cluster, 2));
    let (id, slot) = (successor.sender, replaced.slots.first().unwrap());
    replaced.primary = Some(id);
    successor.slots.union_with(&replaced.slots);
    for header in [&mut replaced, &mut successor] {
        (header.current_epoch, header.config_epoch) = (Epoch(50), Epoch(50));
    }
    // The replaced primary sends its successor's epoch in a FAIL message. That is not a heartbeat,
    // so the receiver does not learn from it that the sender is now a replica.
    deliver(&mut cluster, replaced, Body::Fail(unknown_id()));
    deliver(&mut cluster, successor, ping());
    assert_eq!(cluster.gossip(0).slot_owner(slot), Some(id));
}

#[test]
fn prefetching_for_a_valid_or_malformed_packet_does_not_change_node_state() {
    let mut cluster = three_primaries(1);
    let honest = Packet {
        header: header(&cluster, 1),
        body: ping(),
    };
    let mut strange = honest.clone();
    strange.header.sender = unknown_id();
    strange.header.primary = Some(NodeId::parse(&[b'z'; 40]).unwrap());
    let (honest, strange) = (honest.encode(), strange.encode());
    let gossip = cluster.gossip(0);
    let before = format!("{gossip:?}");
    let known = gossip.links().next().unwrap().link;
    let mut fetches = vec![Prefetch::own(gossip)];
    for packet in [&honest[..], &strange, &honest[..100], &[0xff; 3000], &[]] {
        fetches.extend([known, LINK].map(|link| Prefetch::link(gossip, link, packet)));
    }
    // Calling `step` more often than `Prefetch::STEPS` must be harmless.
    for _ in 0..300 {
        fetches.iter_mut().for_each(Prefetch::step);
    }
    assert_eq!(format!("{gossip:?}"), before);
    cluster.run_for(T);
    assert_eq!(cluster.gossip(0).state(), ClusterState::Ok);
}

fn three_primaries(seed: u64) -> Cluster {
    Cluster::of_primaries(seed, 3, Faults::default())
}

fn forget(node: NodeId) -> Extension {
    Extension::ForgottenNode {
        node,
        ttl_secs: u64::MAX,
    }
}

/// A forgotten-node extension that names an unknown node also removes nothing.
#[test]
fn gossip_cannot_make_a_node_forget_itself_or_the_sender() {
    let mut cluster = three_primaries(1);
    let (me, sender) = (cluster.id(0), cluster.id(1));
    let extensions = [me, sender, unknown_id(), unknown_id()]
        .map(forget)
        .to_vec();
    let before = cluster.gossip(0).nodes_conf();
    let outputs = deliver_from_member(&mut cluster, ping_with(Vec::new(), extensions));
    assert!(!events(&outputs).any(|event| matches!(event, Event::NodeRemoved(_))));
    assert_eq!(
        cluster.gossip(0).nodes_conf().nodes.len(),
        before.nodes.len()
    );
}

#[test]
fn repeated_forgotten_node_extension_removes_node_once() {
    let mut cluster = three_primaries(1);
    let extensions = vec![forget(cluster.id(2)); 3];
    let outputs = deliver_from_member(&mut cluster, ping_with(Vec::new(), extensions));
    let removed = events(&outputs).filter(|event| matches!(event, Event::NodeRemoved(_)));
    assert_eq!(removed.count(), 1);
    // The node's slots are now unassigned, and gossip does not add the node back.
    assert_eq!(cluster.gossip(0).slot_counts().assigned, 16384 - 5462);
    cluster.run_for(3 * T);
    let gone = cluster.id(2);
    assert!(cluster.gossip(0).node(&gone).is_none());
}

#[test]
fn unknown_sender_gets_pong_but_changes_no_state() {
    let mut cluster = three_primaries(1);
    let before = (cluster.gossip(0).nodes_conf(), cluster.gossip(0).view());
    for body in [
        ping(),
        Body::Pong(Heartbeat::new()),
        Body::Fail(cluster.id(1)),
        Body::AuthRequest,
        Body::AuthAck,
        Body::MfStart,
        Body::Update(Box::new(Update {
            config_epoch: Epoch(1000),
            node: cluster.id(1),
            slots: SlotSet::full(),
        })),
    ] {
        let mut forged = header(&cluster, 1);
        forged.sender = unknown_id();
        forged.slots = SlotSet::full().into();
        forged.config_epoch = Epoch(1000);
        forged.current_epoch = Epoch(1000);
        let answered = matches!(body, Body::Ping(_));
        let outputs = deliver(&mut cluster, forged, body);
        assert_eq!(outputs.len(), usize::from(answered), "{outputs:?}");
        assert!(
            outputs
                .iter()
                .all(|output| matches!(output, Output::Transmit(_)))
        );
    }
    let after = (cluster.gossip(0).nodes_conf(), cluster.gossip(0).view());
    assert_eq!(before.0.nodes.len(), after.0.nodes.len());
    assert_eq!(before.0.current_epoch, after.0.current_epoch);
    assert_eq!(before.1.table(), after.1.table());
}

#[test]
fn replaying_old_heartbeat_does_not_undo_failover() {
    let mut cluster = Cluster::with_replicas(1, 3, Faults::default());
    let (old, new) = (cluster.id(1), cluster.id(4));
    let replayed = header(&cluster, 1);
    cluster.promote(4);
    cluster.run_until("followed", |c| {
        c.all(|c, n| c.gossip(n).node(&old).unwrap().primary == Some(new))
    });
    for _ in 0..3 {
        deliver(&mut cluster, replayed.clone(), ping());
        assert!(cluster.gossip(0).slots_of(&old).is_empty());
        assert_eq!(cluster.gossip(0).slots_of(&new), *replayed.slots);
        assert_eq!(cluster.gossip(0).node(&old).unwrap().primary, Some(new));
    }
}

#[test]
fn cluster_stays_healthy_after_packets_arrive_on_the_wrong_connection() {
    let mut cluster = three_primaries(1);
    let id = cluster.id(1);
    let outbound = cluster.gossip(0).node(&id).unwrap().outbound.unwrap();
    let now = cluster.clock();
    for body in [
        Body::Meet(Heartbeat::new()),
        ping(),
        Body::MfStart,
        Body::Fail(cluster.id(2)),
        Body::AuthAck,
    ] {
        let packet = encode(header(&cluster, 1), body);
        let gossip = &mut cluster.nodes[0].gossip;
        gossip.handle_packet(now, outbound, &packet).unwrap();
        // A packet on an unknown link is ignored, as if it had arrived after a close.
        let unknown = LinkId(u64::MAX >> 1);
        gossip.handle_packet(now, unknown, &packet).unwrap();
    }
    cluster.run_for(5 * T);
    assert!(cluster.is_formed());
}

/// The duplicate ID is reported once per link.
#[test]
fn packet_from_a_sender_with_the_receivers_node_id_is_ignored() {
    let mut cluster = three_primaries(1);
    let before = cluster.gossip(0).nodes_conf();
    let mut forged = header(&cluster, 1);
    forged.sender = cluster.id(0);
    let seen = deliver(&mut cluster, forged.clone(), ping());
    assert_eq!(
        seen,
        [Output::Event(Event::OwnIdSeen {
            ip: "10.0.0.2".into()
        })]
    );
    let now = cluster.clock();
    let packet = encode(forged, ping());
    cluster.nodes[0]
        .gossip
        .handle_packet(now, LINK, &packet)
        .unwrap();
    assert_eq!(cluster.nodes[0].gossip.poll_output(), None);
    assert_eq!(cluster.gossip(0).nodes_conf(), before);
}

#[test]
fn packet_with_epoch_near_u64_max_is_ignored() {
    for epochs in [(Epoch(u64::MAX), Epoch(1)), (Epoch(9), Epoch(u64::MAX - 1))] {
        let mut cluster = three_primaries(1);
        let mut forged = header(&cluster, 1);
        (forged.current_epoch, forged.config_epoch) = epochs;
        forged.slots = SlotSet::full().into();
        let outputs = deliver(&mut cluster, forged, ping());
        let noticed =
            |event: &Event| matches!(event, Event::Notice(Notice::EpochImplausible { .. }));
        assert!(events(&outputs).any(noticed));
        assert_eq!(cluster.gossip(0).current_epoch(), Epoch(3));
        assert_eq!(cluster.gossip(0).slot_count_of(&cluster.id(0)), 5461);
        // An UPDATE message with a valid header must also be ignored if the epoch in its body is
        // implausibly high.
        let update = Update {
            config_epoch: epochs.0.max(epochs.1),
            node: cluster.id(2),
            slots: SlotSet::full(),
        };
        deliver_from_member(&mut cluster, Body::Update(Box::new(update)));
        assert_eq!(cluster.gossip(0).slot_count_of(&cluster.id(0)), 5461);
    }
}

/// The heartbeats describe a replica of itself, a replica with slots, and a replication cycle.
#[test]
fn cluster_recovers_from_forged_heartbeats_with_impossible_replica_roles() {
    let mut cluster = three_primaries(1);
    let (me, a, b) = (cluster.id(0), cluster.id(1), cluster.id(2));
    let mut forged = header(&cluster, 1);
    forged.primary = Some(a);
    deliver(&mut cluster, forged.clone(), ping());
    assert_eq!(
        cluster.gossip(0).node(&a).unwrap().role,
        Role::Primary,
        "a node that names itself as its primary must stay a primary"
    );

    forged.primary = Some(b);
    forged.slots = SlotSet::full().into();
    forged.config_epoch = Epoch(99);
    deliver(&mut cluster, forged.clone(), ping());
    assert_eq!(cluster.gossip(0).node(&a).unwrap().primary, Some(b));
    assert_eq!(cluster.gossip(0).slot_count_of(&me), 5461);
    assert_eq!(cluster.gossip(0).slot_count_of(&a), 0);

    let mut cyclic = header(&cluster, 2);
    cyclic.primary = Some(a);
    deliver(&mut cluster, cyclic, ping());
    assert_eq!(cluster.gossip(0).node(&b).unwrap().primary, Some(a));
    // The next real heartbeats restore the correct state.
    cluster.run_until("healed", Cluster::is_ok);
}

#[test]
fn address_with_bus_port_zero_is_ignored() {
    let mut cluster = three_primaries(1);
    let id = cluster.id(1);
    let mut forged = header(&cluster, 1);
    forged.cport = 0;
    deliver(&mut cluster, forged, ping());
    assert_eq!(cluster.gossip(0).node(&id).unwrap().address.bus_port, 16379);
    let mut meet = header(&cluster, 1);
    meet.sender = unknown_id();
    meet.cport = 0;
    deliver(&mut cluster, meet, Body::Meet(Heartbeat::new()));
    assert_eq!(cluster.gossip(0).nodes().len(), 3);
}

#[test]
fn unknown_node_gossiped_with_contradictory_flags_is_added_as_a_failed_replica() {
    let mut cluster = three_primaries(1);
    let entry = GossipEntry {
        node: unknown_id(),
        ping_sent: 0,
        pong_received: u32::MAX,
        ip: IpText::new("10.0.0.9").unwrap(),
        port: 1,
        cport: 2,
        flags: NodeFlags::all() - NodeFlags::NOADDR - NodeFlags::HANDSHAKE,
        pport: 0,
    };
    deliver_from_member(&mut cluster, ping_with(vec![entry], Vec::new()));
    let peer = cluster.gossip(0).node(&unknown_id()).unwrap();
    assert!(peer.is_replica() && peer.is_failed() && !peer.is_suspected() && !peer.handshake);
    assert_eq!(cluster.gossip(0).myself().id, cluster.id(0));
}

#[test]
fn fail_message_about_receiver_is_ignored() {
    let mut cluster = three_primaries(1);
    let me = cluster.id(0);
    deliver_from_member(&mut cluster, Body::Fail(me));
    assert!(cluster.gossip(0).myself().is_alive());
}

#[test]
fn meet_flood_starts_no_more_handshakes_than_the_limit() {
    let mut cluster = three_primaries(1);
    cluster.nodes[0].gossip.config_mut().limits.handshakes_max = 10;
    let now = cluster.clock();
    for n in 0..500u64 {
        let mut meet = header(&cluster, 1);
        meet.sender = NodeId::parse(format!("{n:040}").as_bytes()).unwrap();
        meet.cport = 1000 + u16::try_from(n).unwrap();
        let link = LinkId::inbound(1000 + n);
        let gossip = &mut cluster.nodes[0].gossip;
        accept(gossip, now, link, "10.9.9.9");
        let packet = encode(meet, Body::Meet(Heartbeat::new()));
        gossip.handle_packet(now, link, &packet).unwrap();
    }
    assert_eq!(cluster.gossip(0).nodes().len(), 13);
    cluster.run_for(2 * T);
    assert_eq!(cluster.gossip(0).nodes().len(), 3);
}

/// A packet is buffered completely before it can be validated, so the size limit must depend on
/// which node the link is already known to belong to.
#[test]
fn large_packets_are_accepted_only_on_connections_opened_by_cluster_members() {
    let mut cluster = three_primaries(1);
    let (other, mut unknown) = (cluster.id(1), header(&cluster, 1));
    unknown.sender = unknown_id();
    deliver(&mut cluster, unknown, ping());
    assert_eq!(cluster.gossip(0).packet_max(LINK), Framer::HEARTBEAT_MAX);
    let member = header(&cluster, 1);
    deliver(&mut cluster, member.clone(), ping());
    assert_eq!(cluster.gossip(0).packet_max(LINK), Framer::DEFAULT_MAX);
    // An outbound link keeps the low size limit, because a different host may have taken over the
    // member's address.
    let outbound = cluster.gossip(0).node(&other).unwrap().outbound.unwrap();
    assert_eq!(
        cluster.gossip(0).packet_max(outbound),
        Framer::HEARTBEAT_MAX
    );
    // With `cluster-auth require`, a known sender ID alone is not enough.
    cluster.nodes[0].gossip.config_mut().auth.mode = ClusterAuth::Require;
    deliver(&mut cluster, member, ping());
    assert_eq!(cluster.gossip(0).packet_max(LINK), Framer::HEARTBEAT_MAX);
}

#[test]
fn last_slot_moves_to_a_node_that_claims_it_with_a_greater_epoch() {
    let mut cluster = three_primaries(1);
    let last = Slot::new(16383).unwrap();
    let mut claim = header(&cluster, 1);
    claim.slots.insert(last);
    claim.config_epoch = Epoch(40);
    let sender = cluster.id(1);
    deliver(&mut cluster, claim, ping());
    assert_eq!(cluster.gossip(0).slot_owner(last), Some(sender));
}

#[test]
fn vote_request_with_stale_config_epoch_is_answered_with_update_message() {
    // The candidate's primary took a new config epoch just before it died. The other primaries
    // learned of that epoch, but the candidate did not.
    let mut cluster = Cluster::with_replicas(1, 3, Faults::default());
    let primary = cluster.id(1);
    let mut request = header(&cluster, 4);
    request.slots = cluster.gossip(0).slots_of(&primary).into();
    request.config_epoch = Epoch(1);
    let outputs = deliver(&mut cluster, request, Body::AuthRequest);
    assert!(events(&outputs).any(|event| matches!(event, Event::VoteRequested(_))));
    let Some(Body::Update(update)) = first_packet(&outputs, Default::default()).map(|it| it.body)
    else {
        panic!("{outputs:?}")
    };
    assert_eq!((update.node, update.config_epoch), (primary, Epoch(2)));
}

#[test]
fn node_learns_the_new_primary_of_a_replica_from_that_replicas_failover_request() {
    // The replica has just switched to another primary, and node 0 does not know that yet.
    for request in [Body::AuthRequest, Body::MfStart] {
        let mut cluster = Cluster::with_replicas(1, 3, Faults::default());
        let (replica, primary) = (cluster.id(4), cluster.id(0));
        let mut head = header(&cluster, 4);
        head.primary = Some(primary);
        let outputs = deliver(&mut cluster, head, request.clone());
        let replica = cluster.gossip(0).node(&replica).unwrap();
        assert_eq!(replica.primary, Some(primary));
        let reported = events(&outputs).any(|event| match event {
            Event::VoteRequested(_) => request == Body::AuthRequest,
            Event::ManualFailoverRequested { from } => *from == replica.id,
            _ => false,
        });
        assert!(reported, "{outputs:?}");
    }
}
