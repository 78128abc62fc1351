//! Replies captured from real clusters of three primaries, the first of which has a replica.

use std::collections::BTreeMap;

use shoal_gossip::nodes_conf;
use shoal_slots::topology;

/// The replies captured from one server implementation, such as Redis 7, for use in tests.
pub(crate) struct Replies {
    /// `INFO` of the first primary.
    pub(crate) primary: &'static str,
    /// `INFO` of that primary's replica.
    pub(crate) replica: &'static str,
    /// `CLUSTER NODES` of the first primary.
    pub(crate) nodes: &'static str,
}

macro_rules! replies {
    ($family:literal) => {
        Replies {
            primary: include_str!(concat!(
                "../../tests/replies/",
                $family,
                "/info-primary.txt"
            )),
            replica: include_str!(concat!(
                "../../tests/replies/",
                $family,
                "/info-replica.txt"
            )),
            nodes: include_str!(concat!("../../tests/replies/", $family, "/nodes.txt")),
        }
    };
}

pub(crate) const REDIS_7: Replies = replies!("redis-7");
pub(crate) const REDIS_8: Replies = replies!("redis-8");
pub(crate) const VALKEY_9: Replies = replies!("valkey-9");
pub(crate) const SHOAL: Replies = replies!("shoal");

/// The parsers are those of the gossip and slots crates.
#[test]
fn both_cluster_nodes_parsers_agree_on_addresses_roles_and_slots() {
    for replies in [REDIS_7, REDIS_8, VALKEY_9, SHOAL] {
        let lines = nodes_conf::parse_nodes(replies.nodes).unwrap();
        let mut unmatched: BTreeMap<_, _> = lines.iter().map(|line| (line.id, line)).collect();
        for shard in topology::parse_nodes(replies.nodes).unwrap().shards {
            let primary = shard.primary.unwrap();
            let replicas = shard.replicas.iter().map(|it| (it, primary.id, &[][..]));
            for (node, primary, slots) in replicas.chain([(&primary, None, &shard.slots[..])]) {
                let line = unmatched.remove(&node.id.unwrap()).unwrap();
                assert_eq!(node.ip.as_deref(), Some(line.ip.as_str()));
                assert_eq!((node.port, primary), (Some(line.port), line.primary));
                assert_eq!(slots, Vec::from_iter(line.slots.ranges()));
            }
        }
        assert_eq!((lines.len(), unmatched.len()), (4, 0));
    }
}
