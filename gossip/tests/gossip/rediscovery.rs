//! Rediscovery of members whose addresses have changed, through DNS and gossip.

use std::time::Duration;

use shoal_gossip::wire::NodeFlags;
use shoal_gossip::{ClusterAuth, Event, UnresolvedAddress};
use shoal_simnet::{Faults, HostId};
use shoal_slots::ClusterState;

use crate::common::{Cluster, T};

const COUNT: usize = 5;

fn name_of(n: usize) -> String {
    format!("node-{n}.example")
}

/// Returns a cluster in which all nodes know each other's announced hostnames.
fn with_names(seed: u64) -> Cluster {
    let mut cluster = Cluster::of_primaries(seed, COUNT as u32, Faults::default());
    for n in 0..COUNT {
        cluster.call(n, |gossip, _| {
            gossip.config_mut().announce.hostname = name_of(n);
        });
        cluster.names.insert(name_of(n), vec![HostId(n as u32)]);
    }
    cluster.run_until("names known", |c| {
        c.all(|c, n| (0..COUNT).all(|other| c.peer(n, other).hostname == name_of(other)))
    });
    cluster
}

/// Kills all nodes and restarts node `n` at `host_of(n)`.
fn move_all(cluster: &mut Cluster, host_of: impl Fn(usize) -> u32) {
    for n in 0..COUNT {
        cluster.kill(n);
    }
    cluster.run_for(T);
    for n in 0..COUNT {
        cluster.restart_at(n, HostId(host_of(n)));
    }
}

/// Moves all nodes to new addresses, and updates their DNS records.
fn move_all_with_names(cluster: &mut Cluster) {
    move_all(cluster, |n| 100 + n as u32);
    for (n, node) in cluster.nodes.iter().enumerate() {
        cluster.names.insert(name_of(n), vec![node.host]);
    }
}

fn run_until_serving(cluster: &mut Cluster) -> Duration {
    cluster.run_until("serving again", |c| {
        c.all(|c, n| {
            let in_touch = |other| {
                let peer = c.peer(n, other);
                n == other || peer.address.ip == c.nodes[other].host.to_string()
            };
            c.state(n) == ClusterState::Ok && (0..COUNT).all(in_touch)
        })
    })
}

#[test]
fn nodes_restarted_at_new_ips_find_each_other_by_announced_hostname() {
    for seed in 0..20 {
        let mut cluster = with_names(seed);
        move_all_with_names(&mut cluster);
        let took = run_until_serving(&mut cluster);
        assert!(took < 3 * T, "{took:?}, seed {seed}");
    }
}

#[test]
fn nodes_restarted_at_new_ips_find_each_other_with_cluster_auth_required() {
    let mut cluster = with_names(3);
    for n in 0..COUNT {
        cluster.call(n, |gossip, _| {
            let auth = &mut gossip.config_mut().auth;
            auth.mode = ClusterAuth::Require;
            auth.secrets = vec!["a secret of members".into()];
        });
    }
    cluster.run_for(4 * T);
    move_all_with_names(&mut cluster);
    run_until_serving(&mut cluster);
}

#[test]
fn nodes_restarted_at_new_ips_find_each_other_through_one_seed_dns_name() {
    for seed in 0..20 {
        let mut cluster = Cluster::of_primaries(seed, COUNT as u32, Faults::default());
        for n in 0..COUNT {
            let host = "cluster.example".into();
            let seeds = vec![UnresolvedAddress {
                host,
                ..UnresolvedAddress::default()
            }];
            cluster.call(n, |gossip, _| gossip.config_mut().seeds = seeds);
        }
        let hosts = (0..COUNT).map(|n| HostId(100 + n as u32)).collect();
        cluster.names.insert("cluster.example".into(), hosts);
        move_all(&mut cluster, |n| 100 + n as u32);
        let took = run_until_serving(&mut cluster);
        assert!(took < 3 * T, "{took:?}, seed {seed}");
    }
}

#[test]
#[ignore = "slow"]
fn nodes_that_swap_addresses_reconnect_without_dns() {
    for seed in 0..200 {
        let mut cluster = Cluster::of_primaries(seed, COUNT as u32, Faults::default());
        move_all(&mut cluster, |n| (n as u32 + 1) % COUNT as u32);
        run_until_serving(&mut cluster);
    }
}

#[test]
fn members_that_lost_each_others_address_learn_it_from_peers() {
    for seed in 0..20 {
        let mut cluster = Cluster::of_primaries(seed, COUNT as u32, Faults::default());
        for (n, other) in [(0, 1), (1, 0)] {
            cluster.kill(n);
            cluster.erase_saved_address(n, other, NodeFlags::NOADDR);
        }
        (0..2).for_each(|n| cluster.restart(n));
        let took = run_until_serving(&mut cluster);
        assert!(took < 2 * T, "{took:?}, seed {seed}");
    }
}

#[test]
fn dns_discovery_does_not_add_unknown_node() {
    let mut cluster = with_names(1);
    let outsider = cluster.add_node(crate::common::config());
    let host = cluster.nodes[outsider].host;
    cluster.kill(0);
    cluster.names.insert(name_of(0), vec![host]);
    cluster.run_for(20 * T);
    assert_eq!(cluster.gossip(outsider).nodes().len(), 1);
    let id = cluster.id(outsider);
    assert!((1..COUNT).all(|n| cluster.gossip(n).node(&id).is_none()));
    let asked = |event: &Event| matches!(event, Event::LookUp(place) if place.host == name_of(0));
    assert!(cluster.nodes[1].happened(asked));
}

#[test]
fn dns_lookups_for_dead_node_back_off() {
    let mut cluster = with_names(2);
    cluster.kill(0);
    cluster.run_for(10 * T);
    let asked = |c: &Cluster| {
        let events = c.nodes[1].events.iter();
        events
            .filter(|(_, event)| matches!(event, Event::LookUp(_)))
            .count()
    };
    let (early, at) = (asked(&cluster), cluster.now);
    cluster.run_for(100 * T);
    let late = asked(&cluster) - early;
    assert!(
        early >= 2 && late <= 101,
        "{early}, then {late} since {at:?}"
    );
}
