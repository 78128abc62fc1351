//! Every node describes the cluster to clients in the same way.

use core::time::Duration;

use shoal_sim::{HostId, Options, World};

/// Returns a cluster of two shards with three replicas each.
fn cluster(seed: u64) -> World {
    let options = Options {
        nodes: 8,
        ..Options::default()
    };
    let mut world = World::new(seed, options);
    world.form_cluster(2).unwrap();
    // Replicas are listed once the primary's first PING has raised their offset.
    world.run_for(Duration::from_secs(15)).unwrap();
    world
}

fn reply(world: &mut World, host: HostId, words: &[&str]) -> String {
    String::from_utf8(world.command(host, words).unwrap()).unwrap()
}

/// Returns the first word of each line of a reply, if that word is a node ID.
fn listed_ids(reply: &str) -> Vec<String> {
    let words = reply.lines().filter_map(|line| line.split(' ').next());
    words
        .filter(|word| word.len() == 40)
        .map(Into::into)
        .collect()
}

#[test]
fn topology_replies_list_nodes_in_same_order_on_every_node() {
    for seed in 0..3 {
        let mut world = cluster(seed);
        let primary = world.id_of(HostId(0)).unwrap().to_string();
        let requests: [(&[&str], usize); 3] = [
            (&["CLUSTER", "SLOTS"], 8),
            (&["CLUSTER", "SHARDS"], 8),
            (&["CLUSTER", "REPLICAS", &primary], 3),
        ];
        for (words, count) in requests {
            let expected = listed_ids(&reply(&mut world, HostId(0), words));
            assert_eq!(expected.len(), count, "{words:?}");
            for host in world.hosts() {
                let listed = listed_ids(&reply(&mut world, host, words));
                assert_eq!(listed, expected, "{words:?} on {host}, seed {seed}");
            }
        }
    }
}
