//! Which settings of `cluster-auth` let two nodes meet. `cluster_auth` tampers with their packets.

use std::iter;

use shoal_gossip::wire::{ClusterTag, Framer};
use shoal_gossip::{Auth, ClusterAuth, Config, Event, Gossip, LinkChange, LinkId, Now, Output};

use super::harness::TICK;
use super::harness::draw::Draw;
use super::harness::state::address;

/// A node that requires authentication accepts a peer that signs with any of its secrets. Only such
/// a node joins a cluster with an ID before it has one.
pub fn meet(mut draw: Draw) {
    let modes = [
        ClusterAuth::Off,
        ClusterAuth::Prefer,
        ClusterAuth::Require,
        ClusterAuth::Require,
    ];
    let auths = [(); 2].map(|()| Auth {
        mode: draw.pick(&modes),
        secrets: draw
            .pick(&["a", "a", "ab", "ba", "b", ""])
            .bytes()
            .map(|it| vec![it])
            .collect(),
    });
    let (has_id, mut now) = (draw.one_in(4), Now::default());
    let mut nodes = [0, 1].map(|who| {
        let mut config = Config::new(address(who).port, address(who).bus_port);
        (config.auth, config.cluster) = (auths[who].clone(), ClusterTag::of_name("name"));
        config.cluster_id = ClusterTag::of_name(if has_id && who == 0 { "id" } else { "" });
        Gossip::new(config, draw.word(), now)
    });
    nodes[0]
        .meet(now, &address(1).ip, address(1).port.into(), None)
        .unwrap();
    for _ in 0..4 {
        nodes.iter_mut().for_each(|it| it.handle_timeout(now));
        while nodes.iter().any(Gossip::has_output) {
            (0..2).for_each(|from| relay(&mut nodes, from, now));
        }
        now.instant += TICK;
    }

    let requires = |who: usize| auths[who].mode == ClusterAuth::Require;
    let accepts = |who: usize| {
        let theirs = &auths[1 - who];
        let secret = theirs
            .secrets
            .first()
            .filter(|_| theirs.mode != ClusterAuth::Off);
        !requires(who) || secret.is_some_and(|it| auths[who].secrets.contains(it))
    };
    // A signature covers the receiver's nonce, which the signer learns only from a valid packet.
    let shares_secrets = |who: usize| {
        auths[who]
            .secrets
            .first()
            .is_some_and(|it| auths[1 - who].secrets.contains(it))
    };
    let trusts = |who: usize| !requires(who) || shares_secrets(0) && shares_secrets(1);
    // A node replies with its nonce to a peer that it does not trust yet, and that peer may believe it.
    let joins = accepts(0) && accepts(1) && trusts(1) && (!has_id || requires(1));
    assert!(trusts(0) || nodes[0].node(&nodes[1].my_id()).is_none());
    let member = nodes[1].node(&nodes[0].my_id());
    assert_eq!(
        member.is_some(),
        joins,
        "{:?}",
        auths.each_ref().map(|it| (it.mode, &it.secrets))
    );
    if let Some(member) = member {
        assert_eq!(member.address, address(0));
        assert!(
            member
                .inbound
                .is_none_or(|it| nodes[1].packet_max(it) == Framer::DEFAULT_MAX)
        );
    }
}

/// Performs the outputs of one node. The two ends of a connection have the same number.
fn relay(nodes: &mut [Gossip; 2], from: usize, now: Now) {
    let [sender, receiver] = nodes.get_disjoint_mut([from, 1 - from]).unwrap();
    let other_end = |link: LinkId| LinkId(link.0 ^ LinkId::INBOUND);
    for output in Vec::from_iter(iter::from_fn(|| sender.poll_output())) {
        match output {
            Output::Transmit(it) => receiver
                .handle_packet(now, other_end(it.link), &it.packet)
                .unwrap(),
            Output::Event(Event::Connect { link, .. }) => {
                let (peer_ip, local_ip) = (address(from).ip, address(1 - from).ip);
                sender.handle_link(
                    now,
                    link,
                    LinkChange::Connected {
                        local_ip: peer_ip.clone(),
                    },
                );
                receiver.handle_link(
                    now,
                    other_end(link),
                    LinkChange::Accepted { peer_ip, local_ip },
                );
            }
            Output::Event(Event::Close { link }) => {
                receiver.handle_link(now, other_end(link), LinkChange::Closed)
            }
            Output::Event(_) => {}
        }
    }
}
