//! The client addresses and the availability zone in a heartbeat captured from Valkey 9.1.

use shoal_gossip::nodes_conf::NodesConf;
use shoal_gossip::wire::{Body, Dialect, Extension, Name, NodeFlags, Packet};
use shoal_gossip::{Gossip, LinkId, Peer};
use shoal_slots::Now;

use crate::common::{accept, config};

const PONG: &[u8] = include_bytes!("../data/bus/valkey-9.1.0/01-pong-client-info.bin");

fn captured() -> Packet {
    Packet::parse(PONG, Dialect::Valkey9).unwrap()
}

fn name(text: &str) -> Name {
    Name::human(text).unwrap()
}

/// Delivers `packet` to a node that knows its sender. Returns the sender's entry and nodes.conf.
fn receive(packet: &Packet) -> (Peer, String) {
    let (sender, now, link) = (packet.header.sender, Now::default(), LinkId::inbound(1));
    let text = format!(
        "{:040} 10.0.0.1:1@2 myself,master - 0 0 1 connected\n\
         {sender} 10.0.0.2:1@2 master - 0 0 0 connected\n\
         vars currentEpoch 1 lastVoteEpoch 0\n",
        1
    );
    let mut gossip = Gossip::restore(config(), NodesConf::parse(&text).unwrap(), 1, now).unwrap();
    accept(&mut gossip, now, link, "10.0.0.2");
    gossip.handle_packet(now, link, &packet.encode()).unwrap();
    let peer = gossip.node(&sender).unwrap().clone();
    (peer, gossip.text_to_save(Dialect::Redis72))
}

#[test]
fn valkey_9_extensions_round_trip_and_are_saved() {
    let packet = captured();
    assert_eq!(packet.encode(), PONG);
    let expected = [
        Extension::ClientIpv4(name("192.0.2.1")),
        Extension::ClientIpv6(name("2001:db8::1")),
        Extension::ClientPort(7001),
        Extension::ClientTlsPort(7002),
        Extension::AvailabilityZone(name("eu-1")),
    ];
    assert_eq!(packet.body.heartbeat().unwrap().extensions[..5], expected);
    let fields = ",,availability-zone=eu-1,client-tls-port=7002,client-tcp-port=7001,\
                  client-ipv6=2001:db8::1,client-ipv4=192.0.2.1,tls-port=0,";
    let (_, file) = receive(&packet);
    assert!(file.contains(fields), "{file}");
}

#[test]
fn client_info_extensions_are_ignored_if_the_sender_is_redis() {
    let mut packet = captured();
    packet.header.flags.remove(NodeFlags::LIGHT_HEADER);
    let (_, file) = receive(&packet);
    assert!(
        !file.contains("client-") && !file.contains("zone"),
        "{file}"
    );
}

#[test]
fn invalid_ip_is_ignored_and_zone_with_separator_is_not_saved() {
    let mut packet = captured();
    let Body::Pong(heartbeat) = &mut packet.body else {
        panic!("the capture is a PONG");
    };
    heartbeat.extensions[0] = Extension::ClientIpv4(name("db.example"));
    heartbeat.extensions[4] = Extension::AvailabilityZone(name("eu west,1"));
    let (peer, file) = receive(&packet);
    assert_eq!(peer.ip_for_client(false), "10.0.0.2");
    assert_eq!(peer.availability_zone, "eu west,1");
    assert!(
        NodesConf::parse(&file).is_ok() && !file.contains("zone"),
        "{file}"
    );
}
