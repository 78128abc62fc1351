//! Active expiry and eviction when few entries have a TTL. The work must depend on the number of
//! those entries, not on the size of the tables.

use shoal_keyspace::{Eviction, EvictionPolicy, Keyspace, KeyspaceConfig};
use shoal_slots::UnixMillis;

use crate::common::Node;

const NOW: i64 = 1_000_000;
const LATER: UnixMillis = UnixMillis(NOW + 1000);
/// Number of keys or fields without a TTL. Scanning them would cost more than ten times [`BUDGET`].
const PERSISTENT: usize = 30_000;
/// Number of keys or fields with a TTL.
const VOLATILE: usize = 20;
const BUDGET: usize = 10 * VOLATILE;

/// Returns nodes that are full of keys without a TTL, each with the prefix of its key names. There
/// are four layouts: standalone, standalone with a table presized as for loading an RDB file, a
/// cluster with all keys in one slot, and a cluster with keys in most slots.
fn populated_nodes() -> impl Iterator<Item = (Node, &'static str)> {
    let layouts = [
        (KeyspaceConfig::standalone(16), 0, ""),
        (KeyspaceConfig::standalone(16), 1_000_000, ""),
        (KeyspaceConfig::cluster(), 0, "{tag}"),
        (KeyspaceConfig::cluster(), 0, ""),
    ];
    layouts.into_iter().map(|(config, announced, prefix)| {
        let mut node = Node::new(Keyspace::new(config, 1));
        node.keyspace.reserve_keys(0, announced);
        for n in 0..PERSISTENT {
            node.run(&[b"SET", format!("{prefix}{n}").as_bytes(), b"v"], NOW);
        }
        (node, prefix)
    })
}

fn expire_fields(node: &mut Node) -> usize {
    let report = node
        .keyspace
        .expire_fields(LATER, BUDGET, &mut node.effects);
    report.expired
}

#[test]
fn active_expiry_finds_few_keys_with_ttl_without_scanning_other_keys() {
    for (mut node, prefix) in populated_nodes() {
        for n in 0..VOLATILE / 2 {
            node.send(&format!("SET {prefix}new{n} v PX 500"), NOW);
            node.send(&format!("PEXPIRE {prefix}{n} 500"), NOW);
        }
        for n in 0..VOLATILE {
            node.send(&format!("HSETEX {prefix}h{n} PX 500 FIELDS 1 f v"), NOW);
        }
        let report = node.keyspace.expire_cycle(LATER, BUDGET, &mut node.effects);
        assert_eq!(report.expired, VOLATILE);
        assert_eq!(expire_fields(&mut node), VOLATILE);
        assert_eq!(node.keyspace.total_keys(), PERSISTENT - VOLATILE / 2);
    }
}

#[test]
fn active_expiry_finds_the_few_expired_fields_in_a_large_hash() {
    let mut node = Node::new(Keyspace::new(KeyspaceConfig::standalone(1), 1));
    for n in 0..PERSISTENT {
        node.send(&format!("HSET h {n} v"), NOW);
        if n < VOLATILE {
            node.send(&format!("HPEXPIRE h 500 FIELDS 1 {n}"), NOW);
        }
    }
    assert_eq!(expire_fields(&mut node), VOLATILE);
}

#[test]
fn one_active_expiry_cycle_finds_the_single_expired_field_in_each_of_several_hashes() {
    let mut node = Node::new(Keyspace::new(KeyspaceConfig::standalone(1), 1));
    for hash in 0..VOLATILE {
        for field in 0..100 {
            node.send(&format!("HSET h{hash} {field} v"), NOW);
        }
        node.send(&format!("HPEXPIRE h{hash} 500 FIELDS 1 0"), NOW);
    }
    assert_eq!(expire_fields(&mut node), VOLATILE);
}

#[test]
fn volatile_eviction_always_finds_a_key_even_if_few_keys_have_a_ttl() {
    for (mut node, prefix) in populated_nodes() {
        for policy in [
            EvictionPolicy::VolatileLru,
            EvictionPolicy::VolatileLfu,
            EvictionPolicy::VolatileRandom,
            EvictionPolicy::VolatileTtl,
        ] {
            node.keyspace.options_mut().policy = policy;
            for n in 0..VOLATILE {
                node.send(&format!("SET {prefix}volatile{n} v EX 1000"), NOW);
            }
            for _ in 0..VOLATILE {
                let outcome = node.keyspace.evict(LATER, &mut node.effects);
                assert!(matches!(outcome, Eviction::Evicted { .. }), "{policy:?}");
            }
            assert_eq!(node.keyspace.total_keys(), PERSISTENT);
        }
    }
}
