//! Every node describes the cluster to clients in the same way.

use crate::support::{A, WorldExt, formed};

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
        let mut world = formed(seed, 8, 2, "");
        // `CLUSTER SLOTS` omits replicas whose offset is 0. Wait until the primary's first
        // replication PING has raised the offsets.
        world.advance_ms(15_000);
        let replicas = format!("CLUSTER REPLICAS {}", world.view(A).my_id());
        for (words, count) in [("CLUSTER SLOTS", 8), ("CLUSTER SHARDS", 8), (&replicas, 3)] {
            let expected = listed_ids(&world.cmd(A, words));
            assert_eq!(expected.len(), count, "{words:?}");
            for host in world.hosts() {
                let listed = listed_ids(&world.cmd(host, words));
                assert_eq!(listed, expected, "{words:?} on {host}, seed {seed}");
            }
        }
    }
}
