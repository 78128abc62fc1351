//! `cluster-auth`: with `require` nobody without the secret can change anything.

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
    let mut cluster = Cluster::strangers(7, 0, Faults::default());
    cluster.transport = Transport::Stream;
    for config in configs {
        cluster.add_node(config);
    }
    cluster.share_slots(3);
    for n in 1..cluster.nodes.len() {
        cluster.meet(n, 0);
    }
    cluster
}

#[test]
fn nodes_with_the_secret_live_as_always() {
    let mut cluster = cluster_of(vec![with(ClusterAuth::Require, &["s"]); 4]);
    cluster.run_until("formed", Cluster::is_formed);
    cluster.kill(1);
    let dead = cluster.id(1);
    cluster.run_until("failed", |c| {
        c.all(|c, n| c.gossip(n).node(&dead).is_some_and(|node| node.is_failed()))
    });
}

#[test]
fn who_has_another_secret_or_none_stays_outside() {
    for outsider in [
        config(),
        with(ClusterAuth::Prefer, &["other"]),
        with(ClusterAuth::Require, &["other"]),
    ] {
        let mut configs = vec![with(ClusterAuth::Require, &["s"]); 3];
        configs.push(outsider);
        let mut cluster = cluster_of(configs);
        cluster.run_for(T * 10);
        let strangers = cluster.gossip(0).nodes().filter(|node| node.handshake);
        assert_eq!(cluster.gossip(0).nodes().len() - strangers.count(), 3);
        cluster.meet(0, 3);
        cluster.run_for(T * 10);
        assert_eq!(cluster.gossip(0).nodes().len(), 3);
        assert_eq!(cluster.gossip(3).nodes().len(), 1);
    }
}

#[test]
fn with_prefer_everybody_is_a_member() {
    let mut cluster = cluster_of(vec![
        config(),
        with(ClusterAuth::Prefer, &["s"]),
        with(ClusterAuth::Prefer, &["other"]),
        with(ClusterAuth::Prefer, &["s"]),
    ]);
    cluster.run_until("formed", Cluster::is_formed);
}

/// Nobody may be doubted while it is switched on, and while the secret changes.
#[test]
fn it_can_be_switched_on_and_changed_node_by_node() {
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
            let doubted = |c: &Cluster, n| c.gossip(n).nodes().any(|node| !node.is_alive());
            assert!(cluster.all(|c, n| !doubted(c, n)), "{step:?}, node {n}");
        }
    }
}

/// A machine at the address of a dead member can connect the nodes that dial it with any other one. It reads nothing, changes
/// nothing, and must not become a node's address: clients would be sent there.
#[test]
fn a_machine_in_between_becomes_no_address() {
    for seed in 0..10 {
        // Behind it is another member, or the dead one, which has moved.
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
                        let id = cluster.id(other);
                        let ip = &cluster.gossip(n).node(&id).unwrap().address.ip;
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

/// Everything that a node knows, in words.
fn state(gossip: &Gossip) -> String {
    let nodes: Vec<_> = gossip.nodes().collect();
    let file = gossip.nodes_conf().to_text(Dialect::Redis72);
    format!(
        "{file}{nodes:?}{:?}{}",
        gossip.state(),
        gossip.last_vote_epoch()
    )
}

/// What somebody does who heard everything that was said to a node, and can reach it.
#[derive(Clone, Debug)]
struct Attempt {
    /// Which packet is taken, and whether it is repeated as it was.
    packet: prop::sample::Index,
    repeated: bool,
    /// What is written into it.
    epoch: u64,
    kind: u16,
    at: prop::sample::Index,
    byte: u8,
    /// Whether he waits at the address of a member instead of calling.
    waits: bool,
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
        .prop_map(|(packet, repeated, epoch, kind, at, byte, waits)| Attempt {
            packet,
            repeated,
            epoch,
            kind,
            at,
            byte,
            waits,
        })
}

impl Attempt {
    fn forge(&self, heard: &[Vec<u8>]) -> Vec<u8> {
        let mut packet = self.packet.get(heard).clone();
        if self.repeated {
            return packet;
        }
        // As somebody would who knows the format well.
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

/// A connection that the attacker has: one that he opened, or one that the node opened to him.
fn connection(gossip: &mut Gossip, now: shoal_slots::Now, waits: bool) -> LinkId {
    let (peer_ip, local_ip): (String, String) = ("10.9.9.9".into(), "10.0.0.1".into());
    if waits {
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
        panic!("it connects again");
    }
    let link = LinkId::inbound(1 << 50);
    gossip.handle_link(now, link, LinkChange::Accepted { peer_ip, local_ip });
    link
}

#[test]
fn no_byte_of_a_stranger_changes_anything() {
    let mut cluster = cluster_of(vec![with(ClusterAuth::Require, &["s"]); 4]);
    cluster.record(0);
    cluster.run_until("formed", Cluster::is_formed);
    cluster.kill(3);
    cluster.run_for(T * 3);
    let heard: Vec<Vec<u8>> = cluster
        .recorded()
        .iter()
        .map(|(_, packet)| packet.to_vec())
        .collect();
    assert!(heard.len() > 20, "{}", heard.len());
    let now = cluster.clock();
    let known: Vec<NodeId> = cluster.gossip(0).nodes().map(|node| node.id).collect();
    let attempts = proptest::collection::vec(attempt(), 1..20);
    proptest!(ProptestConfig::with_cases(300), |(attempts in attempts)| {
        let mut gossip = cluster.gossip(0).clone();
        let link = connection(&mut gossip, now, attempts[0].waits);
        while gossip.poll_output().is_some() {}
        let before = state(&gossip);
        for attempt in &attempts {
            // Nothing that is wrong with it is even noticed.
            prop_assert_eq!(gossip.handle_packet(now, link, &attempt.forge(&heard)), Ok(()));
            while let Some(output) = gossip.poll_output() {
                let harmless = match &output {
                    Output::Event(event) => matches!(event, Event::Notice(_)),
                    // To somebody who repeats a first word.
                    Output::Transmit(transmit) => transmit.link == link && transmit.packet[12..14] == [0, 1],
                };
                prop_assert!(harmless, "{:?}", output);
            }
        }
        prop_assert_eq!(state(&gossip), before);
        prop_assert_eq!(gossip.nodes().map(|node| node.id).collect::<Vec<_>>(), known.clone());
    });
}
