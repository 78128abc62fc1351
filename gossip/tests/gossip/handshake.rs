//! MEET, node discovery and link management.

use std::time::Duration;

use shoal_gossip::nodes_conf::NodesConf;
use shoal_gossip::wire::{Capabilities, Dialect, Extension, MessageFlags, Name, Packet};
use shoal_gossip::{ClusterAuth, Config, Event, Gossip, LinkChange, LinkId, Notice, Output};
use shoal_simnet::{Faults, HostId, Transport};
use shoal_slots::{Now, ShardId};

use crate::common::{self, Cluster, T, accept, config, first_packet, lossy, take_outputs};
use crate::crafted::ping_with;

#[test]
fn node_added_is_emitted_once_per_member_and_not_after_restart() {
    for seed in 0..10 {
        let mut cluster = Cluster::of_primaries(seed, 5, Faults::default());
        cluster.kill(1);
        cluster.restart(1);
        cluster.run_for(T);
        for n in 0..5 {
            let events = cluster.nodes[n].events.iter();
            let added = events.filter_map(|(_, event)| match event {
                Event::NodeAdded(id) => Some(*id),
                _ => None,
            });
            let mut added: Vec<_> = added.collect();
            let others = (0..5).filter(|other| *other != n);
            let mut others: Vec<_> = others.map(|other| cluster.id(other)).collect();
            added.sort();
            others.sort();
            assert_eq!(added, others, "seed {seed}, node {n}");
        }
    }
}

#[test]
fn six_nodes_form_a_cluster_from_five_meets() {
    for seed in 0..50 {
        let mut cluster = Cluster::unconnected(seed, 6, Faults::default());
        cluster.share_slots(3);
        cluster.meet_all();
        let took = cluster.run_until("formed", Cluster::is_formed);
        assert!(took < Duration::from_secs(6), "{took:?}, seed {seed}");
        assert!(
            cluster.all(|c, n| c.gossip(n).nodes().len() == 6),
            "no handshake is left over"
        );
    }
}

/// Third-party test suites set the node timeout as low as 1 ms. Nodes must still discover each
/// other with such a timeout.
#[test]
fn nodes_meet_with_one_millisecond_node_timeout() {
    for seed in 0..50 {
        let mut short_timeout = config();
        short_timeout.node_timeout = Duration::from_millis(1);
        let mut cluster = Cluster::unconnected(seed, 0, Faults::default());
        for _ in 0..5 {
            cluster.add_node(short_timeout.clone());
            // Stagger the ticks of the nodes.
            cluster.run_for(Duration::from_millis(17));
        }
        cluster.share_slots(3);
        cluster.meet_all();
        let knows = |c: &Cluster, n: usize| {
            let owned = |other| c.gossip(n).slots_of(&c.id(other)).len();
            c.knows_all(n) && (0..3).all(|other| owned(other) > 5000)
        };
        let took = cluster.run_until("met", |c| c.all(knows));
        assert!(took < Duration::from_secs(6), "{took:?}, seed {seed}");
    }
}

#[test]
fn cluster_forms_despite_packet_loss() {
    for seed in 0..30 {
        let mut cluster = Cluster::unconnected(seed, 6, lossy(10));
        cluster.transport = Transport::Stream;
        cluster.share_slots(3);
        cluster.meet_all();
        cluster.run_until("formed", Cluster::is_formed);
    }
}

#[test]
fn unanswered_meet_times_out_and_removes_handshake_node() {
    let mut cluster = Cluster::unconnected(1, 1, Faults::default());
    cluster.command(0, |g, now| g.meet(now, "10.0.9.9", 6379, None));
    cluster.run_for(Duration::from_secs(1));
    assert_eq!(cluster.gossip(0).nodes().len(), 2);
    cluster.run_for(Duration::from_millis(1300));
    assert_eq!(cluster.gossip(0).nodes().len(), 1);
    assert!(
        cluster.nodes[0].happened(|e| matches!(e, Event::Notice(Notice::HandshakeTimedOut { .. })))
    );
    assert!(
        !cluster.nodes[0].saved.contains("10.0.9.9"),
        "a handshake is not saved"
    );
}

#[test]
fn repeated_meet_adds_no_duplicate_node() {
    let mut cluster = Cluster::of_primaries(1, 3, Faults::default());
    for _ in 0..5 {
        cluster.meet(0, 1);
        cluster.meet(1, 0);
        cluster.meet(2, 2);
    }
    cluster.run_for(Duration::from_secs(10));
    assert!(cluster.all(|c, n| c.gossip(n).nodes().len() == 3));
    assert!(cluster.is_meshed());
}

#[test]
fn node_learns_own_ip_from_incoming_meet_or_first_ping() {
    let mut cluster = Cluster::unconnected(1, 2, Faults::default());
    assert_eq!(cluster.gossip(1).myself().address.ip, "");
    cluster.meet(0, 1);
    cluster.run_until("known", |c| c.knows_all(0) && c.knows_all(1));
    cluster.run_for(Duration::from_secs(1));
    assert_eq!(cluster.gossip(1).myself().address.ip, HostId(1).to_string());
    assert_eq!(
        cluster.gossip(0).myself().address.ip,
        HostId(0).to_string(),
        "from the first PING"
    );
    assert!(cluster.nodes[0].saved.contains("10.0.0.1:6379@16379"));
}

#[test]
fn restarted_node_is_found_at_new_address() {
    for seed in 0..20 {
        let mut cluster = Cluster::of_primaries(seed, 3, Faults::default());
        cluster.kill(2);
        cluster.run_for(Duration::from_millis(300));
        cluster.restart_at(2, HostId(77));
        cluster.run_until("at its new address", |c| {
            c.all(|c, n| {
                let peer = c.peer(n, 2);
                // The moved node also learns its own address, from the first PING.
                peer.address.ip == HostId(77).to_string() && peer.is_alive() && c.knows_all(n)
            })
        });
        cluster.run_until("ok", Cluster::is_ok);
    }
}

#[test]
fn nodes_discover_each_other_over_tcp_with_packet_loss() {
    let mut cluster = Cluster::unconnected(3, 5, lossy(5));
    cluster.transport = Transport::Stream;
    cluster.meet_all();
    cluster.run_until("known", Cluster::is_meshed);
}

#[test]
fn same_random_seed_produces_same_cluster_events() {
    let run = |seed| {
        let mut cluster = Cluster::with_replicas(seed, 3, lossy(5));
        cluster.elections = true;
        cluster.isolate(0);
        cluster.run_for(Duration::from_secs(20));
        cluster.heal();
        cluster.run_for(Duration::from_secs(20));
        cluster.log()
    };
    assert_eq!(run(11), run(11));
    assert_ne!(run(11), run(12));
}

#[test]
fn second_inbound_link_from_same_node_closes_the_first_link() {
    let mut cluster = Cluster::of_primaries(1, 2, Faults::default());
    // Deliver a packet from node 1 on a new inbound connection.
    let before = cluster.peer(0, 1).inbound.unwrap();
    let link = LinkId::inbound(1 << 40);
    let now = cluster.clock();
    let packet = packet_of(&mut cluster.nodes[1].gossip, now);
    let gossip = &mut cluster.nodes[0].gossip;
    accept(gossip, now, link, "10.0.0.2");
    gossip.handle_packet(now, link, &packet).unwrap();
    let closes =
        |output: &Output| matches!(output, Output::Event(Event::Close { link }) if *link == before);
    assert!(core::iter::from_fn(|| gossip.poll_output()).any(|output| closes(&output)));
    assert_eq!(cluster.peer(0, 1).inbound, Some(link));
}

/// Returns the bytes of a PONG from `gossip`.
fn packet_of(gossip: &mut Gossip, now: Now) -> Vec<u8> {
    gossip.broadcast_pong(now, false);
    core::iter::from_fn(|| gossip.poll_output())
        .find_map(|output| match output {
            Output::Transmit(transmit) => Some(transmit.packet.to_vec()),
            Output::Event(_) => None,
        })
        .unwrap()
}

#[test]
fn inbound_connection_over_the_limit_is_closed() {
    let mut config = config();
    config.limits.inbound_links_max = 2;
    let now = Now::default();
    let mut gossip = Gossip::new(config, 1, now);
    for n in 0..3 {
        accept(&mut gossip, now, LinkId::inbound(n), "10.0.0.9");
    }
    let closed: Vec<_> = core::iter::from_fn(|| gossip.poll_output())
        .filter(|output| matches!(output, Output::Event(Event::Close { .. })))
        .collect();
    assert_eq!(
        closed,
        [Output::Event(Event::Close {
            link: LinkId::inbound(2)
        })]
    );
}

/// Runs a node whose outbound link leads back to itself or, if `copy` is set, to a second node with
/// the same ID. Returns the `ReachedMyself` and `OwnIdSeen` events of the node that receives the
/// packets.
fn dial_self(config: Config, copy: bool, known: bool) -> Vec<Event> {
    let (mut now, ip) = (Now::default(), "10.0.0.1".to_owned());
    let other = "5".repeat(40);
    let line = format!("{other} 10.0.0.1:7@17 master - 0 0 0 connected\n");
    let mut texts = Gossip::new(config.clone(), 1, now)
        .nodes_conf()
        .to_text(Dialect::Redis72);
    if known {
        texts = line + &texts;
    }
    let conf = NodesConf::parse(&texts).unwrap();
    let restore = |seed| Gossip::restore(config.clone(), conf.clone(), seed, now).unwrap();
    let (mut gossip, mut twin) = (restore(2), restore(3));
    if !known {
        gossip.meet(now, &ip, 7, Some(17)).unwrap();
    }
    let (mut events, mut outbound) = (Vec::new(), None);
    let inbound = LinkId::inbound(1);
    let local_ip = ip.clone();
    let accepted = LinkChange::Accepted {
        peer_ip: ip.clone(),
        local_ip: ip,
    };
    gossip.handle_link(now, inbound, accepted.clone());
    twin.handle_link(now, inbound, accepted);
    for _ in 0..5 {
        now.instant = gossip.poll_timeout().unwrap().max(now.instant);
        gossip.handle_timeout(now);
        while let Some(output) = gossip.poll_output() {
            match output {
                Output::Event(Event::Connect { link, .. }) => {
                    outbound = Some(link);
                    let local_ip = local_ip.clone();
                    gossip.handle_link(now, link, LinkChange::Connected { local_ip });
                }
                Output::Transmit(transmit) if Some(transmit.link) == outbound && copy => {
                    twin.handle_packet(now, inbound, &transmit.packet).unwrap();
                }
                Output::Transmit(transmit) => {
                    let (there, back) = (Some(transmit.link) == outbound, outbound.unwrap());
                    let link = if there { inbound } else { back };
                    gossip.handle_packet(now, link, &transmit.packet).unwrap();
                }
                Output::Event(event) => events.push(event),
            }
        }
    }
    let handshakes = gossip.nodes().filter(|node| node.handshake).count();
    assert_eq!(handshakes, usize::from(copy && !known));
    if copy {
        events = common::events(&take_outputs(&mut twin)).cloned().collect();
    }
    events.retain(|event| {
        matches!(
            event,
            Event::OwnIdSeen { .. } | Event::Notice(Notice::ReachedMyself { .. })
        )
    });
    events
}

#[test]
fn node_can_tell_a_connection_to_itself_from_another_node_that_uses_the_same_id() {
    let mut with_auth = config();
    with_auth.auth.mode = ClusterAuth::Require;
    with_auth.auth.secrets = vec![b"sixteen letters.".to_vec()];
    for config in [config(), with_auth.clone()] {
        for known in [false, true] {
            let node = known.then(|| "5".repeat(40).parse().unwrap());
            let address = "10.0.0.1:17".into();
            assert_eq!(
                dial_self(config.clone(), false, known),
                [Event::Notice(Notice::ReachedMyself { address, node })]
            );
        }
    }
    let ip = "10.0.0.1".into();
    assert_eq!(dial_self(config(), true, false), [Event::OwnIdSeen { ip }]);
}

/// After `CONFIG SET cluster-announce-ip ""`, clients must not be redirected to the old address.
#[test]
fn own_address_is_relearned_after_announce_ip_is_unset() {
    let mut cluster = Cluster::of_primaries(1, 3, Faults::default());
    let id = cluster.id(0);
    let announced = HostId(0).to_string();
    let seen =
        |c: &Cluster, ip: &str| c.all(|c, n| c.gossip(n).node(&id).unwrap().address.ip == ip);
    let announce = |cluster: &mut Cluster, ip: Option<&str>, name: &str| {
        cluster.call(0, |gossip, now| {
            let announce = &mut gossip.config_mut().announce;
            announce.ip = ip.map(Into::into);
            announce.hostname = name.into();
            announce.human_name = name.into();
            gossip.options_changed(now);
        });
    };
    announce(&mut cluster, Some("192.0.2.1"), "zero");
    cluster.run_until("announced", |c| seen(c, "192.0.2.1"));
    announce(&mut cluster, None, "");
    assert_eq!(
        cluster.gossip(0).myself().address.ip,
        announced,
        "the own address must change immediately"
    );
    cluster.run_until("address relearned", |c| {
        let nameless = |n| {
            let node = c.gossip(n).node(&id).unwrap();
            node.hostname.is_empty() && node.human_name.is_empty()
        };
        seen(c, &announced) && (0..3).all(nameless)
    });
}

/// Redis 7.0 supports only the hostname extension, and logs every other one that it receives.
#[test]
fn peer_that_supports_only_hostname_extension_is_sent_no_other_extension() {
    let mut cluster = Cluster::of_primaries(1, 2, Faults::default());
    cluster.nodes[0].gossip.config_mut().announce.hostname = "zero".into();
    let now = cluster.clock();
    let bytes = packet_of(&mut cluster.nodes[1].gossip, now);
    let mut packet = Packet::parse(&bytes, Dialect::Redis72).unwrap();
    let host = || vec![Extension::Hostname(Name::host("one").unwrap())];
    let shard = Extension::ShardId(ShardId::parse(&[b'5'; 40]).unwrap());
    let cases = [
        (MessageFlags::empty(), vec![], 1),
        (MessageFlags::EXT_DATA, host(), 1),
        (MessageFlags::EXT_DATA, vec![], 2),
        (MessageFlags::EXT_DATA, [host(), vec![shard]].concat(), 2),
    ];
    for (mflags, extensions, expected) in cases {
        packet.header.mflags = mflags;
        packet.header.abilities = Capabilities::empty();
        packet.body = ping_with(Vec::new(), extensions);
        let gossip = &mut cluster.nodes[0].gossip;
        let link = gossip.node(&packet.header.sender).unwrap().inbound.unwrap();
        gossip.handle_packet(now, link, &packet.encode()).unwrap();
        let answer = first_packet(&take_outputs(gossip), Dialect::Redis72).unwrap();
        let received = &answer.body.heartbeat().unwrap().extensions;
        assert_eq!(received.len(), expected, "{mflags:?}: {received:?}");
        assert!(matches!(received[0], Extension::Hostname(_)));
    }
}

/// A node that restarts during a handshake has forgotten the sender. A PING would not make it add
/// the sender again, so the sender must repeat the MEET.
#[test]
fn meet_is_repeated_after_peer_restarts_during_handshake() {
    for seed in 0..20 {
        let mut cluster = Cluster::unconnected(seed, 2, Faults::default());
        cluster.meet(0, 1);
        cluster.run_until("one knows the other", |cluster| cluster.knows_all(0));
        cluster.restart(1);
        assert!(!cluster.knows_all(1), "seed {seed}");
        cluster.run_until("both know each other", Cluster::is_meshed);
    }
}

#[test]
fn meet_that_replaces_a_ping_is_counted_as_meet() {
    const MEET: usize = 2;
    let mut cluster = Cluster::unconnected(1, 2, Faults::default());
    cluster.meet(0, 1);
    cluster.run_until("one knows the other", |cluster| cluster.knows_all(0));
    let (id, mut expected) = (cluster.id(1), cluster.gossip(0).stats().sent);
    expected[MEET] += 1;
    cluster.call(0, |gossip, now| gossip.ping(now, id));
    assert_eq!(cluster.gossip(0).stats().sent, expected);
}

/// The receiver of MEET connects back, but its handshake times out twice because it loses every
/// PONG. Until the sender repeats the MEET, only the sender knows the other node.
#[test]
fn meet_is_repeated_after_handshake_of_peer_times_out() {
    const PONG: u16 = 1;
    for seed in 0..20 {
        let mut cluster = Cluster::unconnected(seed, 2, Faults::default());
        cluster.call(1, |gossip, _| gossip.drop_packets(Some(PONG)));
        cluster.meet(0, 1);
        cluster.run_for(T * 5 / 2);
        assert!(cluster.knows_all(0) && !cluster.knows_all(1), "seed {seed}");
        cluster.call(1, |gossip, _| gossip.drop_packets(None));
        cluster.run_until("both know each other", Cluster::is_meshed);
    }
}

#[test]
fn meet_is_not_repeated_after_peer_forgets_the_sender() {
    for (rosters, quarters) in (0..10).flat_map(|n| [(false, n), (true, n)]) {
        let mut cluster = Cluster::unconnected(1, 2, Faults::default());
        cluster.call(1, |gossip, _| gossip.config_mut().rosters = rosters);
        cluster.meet(0, 1);
        let id = cluster.id(0);
        cluster.run_until("the peer has connected back", |c| {
            let peer = c.gossip(0).node(&c.id(1));
            c.knows_all(1) && peer.is_some_and(|peer| peer.inbound.is_some())
        });
        cluster.run_for(T * quarters / 4);
        let forgotten = cluster.call(1, |gossip, now| gossip.forget(now, id.as_str()));
        assert_eq!(forgotten, Ok(()));
        cluster.run_for(T * 40);
        assert!(!cluster.knows_all(1), "{rosters} {quarters}");
    }
}

/// Without `cluster-link-sendbuf-limit`, output for a peer that does not read would grow forever.
#[test]
fn link_over_send_buffer_limit_is_closed_and_reopened() {
    let mut cluster = Cluster::of_primaries(1, 2, Faults::default());
    let link = |cluster: &Cluster| cluster.peer(0, 1).outbound;
    let first = link(&cluster).expect("the nodes must be connected");
    for (bytes, stays) in [(1000, true), (1001, false)] {
        cluster.call(0, |gossip, now| {
            gossip.config_mut().link_sendbuf_limit = 1000;
            gossip.handle_link(now, first, LinkChange::SendBuffer { bytes });
        });
        cluster.run_for(Duration::from_secs(1));
        assert_eq!(link(&cluster) == Some(first), stays, "{bytes}");
    }
    assert!(link(&cluster).is_some());
    assert_eq!(cluster.gossip(0).stats().links_over_limit, 1);
}
