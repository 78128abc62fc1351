//! `SORT ... STORE` stores the same list on a replica, which has another hash seed.

use shoal_keyspace::{Keyspace, KeyspaceConfig};

use crate::common::Node;
use crate::hash_fields::replicate;

const NOW: i64 = 1_000_000;

/// Executes `commands` at `NOW` and `sort` a second later, and compares the list `out` of both nodes.
fn assert_replicated(commands: &[&str], sort: &str) {
    let [mut primary, mut replica] =
        [1, 2].map(|seed| Node::new(Keyspace::new(KeyspaceConfig::standalone(1), seed)));
    replica.keyspace.set_replica(true);
    let timed = commands.iter().map(|it| (*it, NOW));
    for (command, now) in timed.chain([(sort, NOW + 1000)]) {
        primary.send(command, now);
        let args = Vec::from_iter(command.split(' ').map(str::as_bytes));
        replicate(&mut replica, &primary.effects, &args, now);
    }
    assert!(primary.effects.dirty > 0, "{sort}");
    let [stored, copied] = [primary, replica].map(|mut it| it.send("LRANGE out 0 -1", NOW));
    assert_eq!(stored, copied, "{sort}");
}

#[test]
fn sort_store_with_equal_weights_is_replicated_exactly() {
    let members: String = (0..2500).map(|n| format!(" member{n}")).collect();
    let commands = [&format!("SADD set{members}"), "RPUSH out old"];
    for options in ["", " LIMIT 0 10", " DESC GET # GET *", " LIMIT 0 0"] {
        let sort = format!("SORT set BY weight:* ALPHA{options} STORE out");
        assert_replicated(&commands, &sort);
    }
}

#[test]
fn sort_store_that_reads_an_expired_field_is_replicated_exactly() {
    let commands = [
        "RPUSH list a b",
        "HSETEX hash:a PX 100 FIELDS 1 f 2",
        "HSET hash:b f 1",
    ];
    assert_replicated(&commands, "SORT list ALPHA GET hash:*->f STORE out");
    assert_replicated(&commands, "SORT list BY hash:*->f STORE out");
}
