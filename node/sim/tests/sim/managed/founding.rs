//! Founding, joining and the first layout.

use std::collections::BTreeSet;

use shoal_sim::{HostId, World};

use super::{cluster, field, founded, text, wait_for};

/// Returns the cluster ID, which all `hosts` must have.
fn common_id(world: &mut World, hosts: &[HostId]) -> String {
    let ids = BTreeSet::from_iter(hosts.iter().map(|it| field(world, *it, "cluster_id")));
    assert_eq!(ids.len(), 1, "{ids:?}");
    ids.into_iter().flatten().next().expect("a cluster ID")
}

/// Returns the number of nodes in each shard, in ascending order.
fn shard_sizes(world: &World, host: HostId) -> Vec<usize> {
    let gossip = world.gossip(host).expect("a running node");
    let owners = gossip.nodes().filter(|it| gossip.slot_count_of(&it.id) > 0);
    let replicas = |id| gossip.nodes().filter(|it| it.primary == Some(id)).count();
    let mut sizes = Vec::from_iter(owners.map(|it| replicas(it.id) + 1));
    sizes.sort_unstable();
    sizes
}

#[test]
fn six_fresh_nodes_form_three_shards_with_the_founders_as_voters() {
    let mut world = founded(1, 6, 6, "");
    assert!(world.elapsed().as_secs() < 3, "{:?}", world.elapsed());
    let hosts = world.hosts();
    common_id(&mut world, &hosts);
    assert_eq!(shard_sizes(&world, hosts[5]), [2, 2, 2]);
    let voters = text(&mut world, hosts[5], &["CLUSTER", "VOTERS"]);
    for (index, host) in hosts.iter().enumerate() {
        let id = world.id_of(*host).unwrap();
        let gossip = world.gossip(hosts[5]).unwrap();
        assert_eq!(
            gossip.authority().voters().unwrap().contains(&id),
            index < 3,
            "{voters}"
        );
    }
    let owner = world.owner_of(b"key").unwrap();
    assert_eq!(text(&mut world, owner, &["SET", "key", "1"]), "OK");
}

#[test]
fn cluster_that_an_operator_has_created_gets_an_id_from_its_voters() {
    let mut world = cluster(2, 4, 2, "");
    let hosts = world.hosts();
    wait_for(&mut world, "the cluster ID", |world| {
        (hosts.iter()).all(|it| field(world, *it, "cluster_id").is_some())
    });
    common_id(&mut world, &hosts);
    assert_eq!(
        field(&mut world, hosts[3], "cluster_membership_detail"),
        None
    );
}
