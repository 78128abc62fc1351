//! Prefetching for pipelined commands, which must not modify the keyspace.

use crate::common::Node;
use shoal_keyspace::command::lookup;
use shoal_keyspace::{Keyspace, KeyspaceConfig};
use shoal_resp::Args;

const NOW: i64 = 1_000_000;

#[test]
fn prefetch_of_any_value_type_leaves_memory_usage_unchanged() {
    let mut node = Node::new(Keyspace::new(KeyspaceConfig::standalone(1), 3));
    let additions = [
        "SADD set {n}",
        "SADD members m{n}",
        "HSET hash f{n} v",
        "ZADD zset {n} m{n}",
        "RPUSH list e{n}",
        "XADD stream * f {n}",
        "SET string {n}",
    ];
    for size in [0, 1, 60, 1000] {
        for n in 0..size {
            for command in additions {
                node.send(&command.replace("{n}", &n.to_string()), NOW);
            }
        }
        let before = node.keyspace.memory_used();
        let commands = additions.map(|command| command.replace("{n}", "5"));
        let hints = commands.iter().cycle().take(150).map(|command| {
            let tokens: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
            let spec = lookup(tokens[0]).unwrap();
            let key = node.keyspace.hash_key(tokens[1]);
            node.keyspace
                .prefetch_hint(0, key, spec, Args::from_slices(&tokens))
        });
        node.keyspace.prefetch(&hints.collect::<Vec<_>>());
        assert_eq!(node.keyspace.memory_used(), before);
    }
}
