//! `cluster-auth`: with `require`, a peer without the secret cannot change any state.

use proptest::prelude::*;
use shoal_gossip::wire::{Dialect, Message};
use shoal_gossip::{Auth, ClusterAuth, Config, Event, Gossip, LinkChange, LinkId, Output};
use shoal_simnet::{Faults, HostId, Transport};
use shoal_slots::{Epoch, NodeId, SlotSet};

use crate::common::{Cluster, T, config};

fn with(mode: ClusterAuth, secrets: &[&str]) -> Config {
    let mut config = config();
    config.auth = auth(mode, secrets);
    config
}

fn auth(mode: ClusterAuth, secrets: &[&str]) -> Auth {
    let secrets = secrets.iter().map(|text| text.as_bytes().to_vec());
    Auth {
        mode,
        secrets: secrets.collect(),
    }
}

fn cluster_of(configs: Vec<Config>) -> Cluster {
    let mut cluster = Cluster::unconnected(7, 0, Faults::default());
    cluster.transport = Transport::Stream;
    for config in configs {
        cluster.add_node(config);
    }
    cluster.share_slots(3);
    cluster.meet_all();
    cluster
}

#[test]
fn nodes_with_same_secret_form_cluster_and_detect_failure() {
    let mut cluster = cluster_of(vec![with(ClusterAuth::Require, &["s"]); 4]);
    cluster.run_until("formed", Cluster::is_formed);
    cluster.kill(1);
    cluster.run_until("failed", |c| c.all(|c, n| c.sees_fail(n, 1)));
}

#[test]
fn meet_of_a_known_node_adds_the_sender_to_that_node() {
    for mode in [ClusterAuth::Off, ClusterAuth::Require] {
        let mut cluster = Cluster::unconnected(7, 0, Faults::default());
        cluster.transport = Transport::Stream;
        for _ in 0..2 {
            cluster.add_node(with(mode, &["s"]));
        }
        cluster.meet(0, 1);
        cluster.run_until("both know each other", Cluster::is_meshed);
        cluster.run_for(T * 3);
        let id = cluster.id(0);
        cluster.command(1, |gossip, now| gossip.forget(now, id.as_str()));
        cluster.run_for(T * 3);
        assert!(cluster.knows_all(0) && !cluster.knows_all(1));
        cluster.meet(0, 1);
        cluster.run_until("the peer knows the sender", |it| it.knows_all(1));
    }
}

#[test]
fn node_with_wrong_or_no_secret_cannot_join() {
    for outsider in [
        config(),
        with(ClusterAuth::Prefer, &["other"]),
        with(ClusterAuth::Require, &["other"]),
    ] {
        let mut configs = vec![with(ClusterAuth::Require, &["s"]); 3];
        configs.push(outsider);
        let mut cluster = cluster_of(configs);
        cluster.run_for(T * 10);
        let handshakes = cluster.gossip(0).nodes().filter(|node| node.handshake);
        assert_eq!(cluster.gossip(0).nodes().len() - handshakes.count(), 3);
        cluster.meet(0, 3);
        cluster.run_for(T * 10);
        assert_eq!(cluster.gossip(0).nodes().len(), 3);
        assert_eq!(cluster.gossip(3).nodes().len(), 1);
    }
}

#[test]
fn cluster_auth_prefer_admits_nodes_with_any_or_no_secret() {
    let mut cluster = cluster_of(vec![
        config(),
        with(ClusterAuth::Prefer, &["s"]),
        with(ClusterAuth::Prefer, &["other"]),
        with(ClusterAuth::Prefer, &["s"]),
    ]);
    cluster.run_until("formed", Cluster::is_formed);
}

/// No node may be flagged PFAIL while authentication is enabled or the secret is rotated.
#[test]
fn enabling_auth_and_rotating_secret_node_by_node_cause_no_pfail() {
    let mut cluster = cluster_of(vec![config(); 4]);
    cluster.run_until("formed", Cluster::is_formed);
    let steps = [
        auth(ClusterAuth::Prefer, &["a"]),
        auth(ClusterAuth::Require, &["a"]),
        auth(ClusterAuth::Require, &["a", "b"]),
        auth(ClusterAuth::Require, &["b", "a"]),
        auth(ClusterAuth::Require, &["b"]),
    ];
    for step in steps {
        for n in 0..4 {
            cluster.nodes[n].gossip.config_mut().auth = step.clone();
            cluster.run_for(T * 3);
            assert!(cluster.is_formed(), "{step:?}, node {n}");
            let suspected = |c: &Cluster, n| c.gossip(n).nodes().any(|node| !node.is_alive());
            assert!(cluster.all(|c, n| !suspected(c, n)), "{step:?}, node {n}");
        }
    }
}

/// A TCP relay listens at a dead member's address and forwards connections, unmodified, to another
/// node. The relay's address must not be recorded as that node's address, or clients would be
/// redirected to the relay.
#[test]
fn tcp_proxy_in_front_of_a_node_is_never_recorded_as_that_nodes_address() {
    for seed in 0..10 {
        // The relay forwards to another member, or to the dead member restarted at a new address.
        for moved in [false, true] {
            let mut cluster = cluster_of(vec![with(ClusterAuth::Require, &["s"]); 4]);
            cluster.run_until("formed", Cluster::is_formed);
            cluster.run_for(T + T / 10 * seed);
            let old = cluster.nodes[3].host;
            cluster.kill(3);
            let behind = if moved {
                HostId(77)
            } else {
                cluster.nodes[1].host
            };
            cluster.relay = Some((old, behind));
            if moved {
                cluster.restart_at(3, behind);
            }
            let end = cluster.now + T * 10;
            while cluster.step(end) {
                for n in (0..4).filter(|n| cluster.nodes[*n].alive) {
                    for other in 0..3 {
                        let ip = &cluster.peer(n, other).address.ip;
                        assert_ne!(
                            *ip,
                            old.to_string(),
                            "node {other} in the table of {n}, {seed}"
                        );
                    }
                }
            }
            let id = cluster.id(3);
            if moved {
                assert!(cluster.is_formed());
                let ip = behind.to_string();
                assert!(cluster.all(|c, n| c.gossip(n).node(&id).unwrap().address.ip == ip));
            }
        }
    }
}

fn state(gossip: &Gossip) -> String {
    let nodes: Vec<_> = gossip.nodes().collect();
    let file = gossip.nodes_conf().to_text(Dialect::Redis72);
    format!(
        "{file}{nodes:?}{:?}{}",
        gossip.state(),
        gossip.last_vote_epoch()
    )
}

/// One packet from an attacker who has recorded all packets to a node and can connect to it.
#[derive(Clone, Debug)]
struct Attempt {
    /// Selects the recorded packet to modify. If `repeated` is set, the packet is replayed
    /// unmodified.
    packet: prop::sample::Index,
    repeated: bool,
    /// The forged epoch. The next three fields are the forged packet type, and the position and
    /// value of one overwritten byte.
    epoch: u64,
    kind: u16,
    at: prop::sample::Index,
    byte: u8,
    /// Whether the attacker listens at a member's address instead of connecting to the node.
    listens: bool,
}

fn attempt() -> impl Strategy<Value = Attempt> {
    let index = any::<prop::sample::Index>;
    (
        index(),
        any::<bool>(),
        any::<u64>(),
        0..12u16,
        index(),
        any::<u8>(),
        any::<bool>(),
    )
        .prop_map(
            |(packet, repeated, epoch, kind, at, byte, listens)| Attempt {
                packet,
                repeated,
                epoch,
                kind,
                at,
                byte,
                listens,
            },
        )
}

impl Attempt {
    fn forge(&self, recorded: &[Vec<u8>]) -> Vec<u8> {
        let mut packet = self.packet.get(recorded).clone();
        if self.repeated {
            return packet;
        }
        // Forge well-formed header fields, as an attacker who knows the format would.
        if let Ok(Message::Full(mut forged)) = Message::parse(&packet, Dialect::Redis72) {
            forged.header.current_epoch = Epoch(self.epoch >> 16);
            forged.header.config_epoch = Epoch(self.epoch >> 17);
            forged.header.slots = SlotSet::from_bytes([self.byte; 2048]).into();
            packet = forged.encode().to_vec();
            packet[12..14].copy_from_slice(&self.kind.to_be_bytes());
        }
        let at = self.at.index(packet.len());
        packet[at] = self.byte;
        packet
    }
}

/// Returns a link to the attacker: outbound if the attacker `listens`, otherwise inbound.
fn connection(gossip: &mut Gossip, now: shoal_slots::Now, listens: bool) -> LinkId {
    let (peer_ip, local_ip): (String, String) = ("10.9.9.9".into(), "10.0.0.1".into());
    if listens {
        let link = gossip
            .nodes()
            .find_map(|node: &shoal_gossip::Peer| node.outbound)
            .unwrap();
        gossip.handle_link(now, link, LinkChange::Closed);
        let mut later = now;
        later.instant += T / 10;
        gossip.handle_timeout(later);
        while let Some(output) = gossip.poll_output() {
            if let Output::Event(Event::Connect { link, .. }) = output {
                gossip.handle_link(later, link, LinkChange::Connected { local_ip });
                return link;
            }
        }
        panic!("the node did not reconnect");
    }
    let link = LinkId::inbound(1 << 50);
    gossip.handle_link(now, link, LinkChange::Accepted { peer_ip, local_ip });
    link
}

#[test]
fn replayed_or_forged_packets_change_no_state() {
    let mut cluster = cluster_of(vec![with(ClusterAuth::Require, &["s"]); 4]);
    cluster.record(0);
    cluster.run_until("formed", Cluster::is_formed);
    cluster.kill(3);
    cluster.run_for(T * 3);
    let recorded: Vec<Vec<u8>> = cluster
        .recorded()
        .iter()
        .map(|(_, packet)| packet.to_vec())
        .collect();
    assert!(recorded.len() > 20, "{}", recorded.len());
    let now = cluster.clock();
    let known: Vec<NodeId> = cluster.gossip(0).nodes().map(|node| node.id).collect();
    let attempts = proptest::collection::vec(attempt(), 1..20);
    proptest!(ProptestConfig::with_cases(300), |(attempts in attempts)| {
        let mut gossip = cluster.gossip(0).clone();
        let link = connection(&mut gossip, now, attempts[0].listens);
        while gossip.poll_output().is_some() {}
        let before = state(&gossip);
        for attempt in &attempts {
            // Forged packets are dropped before parsing, so they cause no parse error.
            prop_assert_eq!(gossip.handle_packet(now, link, &attempt.forge(&recorded)), Ok(()));
            while let Some(output) = gossip.poll_output() {
                let harmless = match &output {
                    Output::Event(event) => matches!(event, Event::Notice(_)),
                    // The only allowed packet is a PONG on the attacker's link. A node answers the
                    // first PING of a connection with its nonce, because it cannot detect a replay
                    // yet.
                    Output::Transmit(transmit) => transmit.link == link && transmit.packet[12..14] == [0, 1],
                };
                prop_assert!(harmless, "{:?}", output);
            }
        }
        prop_assert_eq!(state(&gossip), before);
        prop_assert_eq!(gossip.nodes().map(|node| node.id).collect::<Vec<_>>(), known.clone());
    });
}

#[test]
fn node_that_resumes_sending_supplies_the_nonce_that_a_new_link_awaits() {
    let mut cluster = Cluster::unconnected(7, 0, Faults::default());
    cluster.transport = Transport::Stream;
    for _ in 0..2 {
        cluster.add_node(with(ClusterAuth::Require, &["s"]));
    }
    cluster.call(1, |gossip, _| gossip.set_silent(true));
    cluster.meet(0, 1);
    cluster.run_for(T / 5);
    assert!(!cluster.knows_all(0));
    cluster.call(1, |gossip, _| gossip.set_silent(false));
    cluster.run_for(T / 10);
    assert!(cluster.knows_all(0));
}
