//! Eviction under every policy: memory must end below the limit, volatile policies must spare keys
//! without a TTL, and most evicted keys must be the ones that the policy targets.

use std::collections::BTreeSet;

use crate::common::Node;
use proptest::prelude::*;
use shoal_keyspace::{Eviction, EvictionPolicy, Keyspace, KeyspaceConfig};
use shoal_slots::UnixMillis;

const NOW: i64 = 1_700_000_000_000;

pub(crate) const POLICIES: [EvictionPolicy; 7] = [
    EvictionPolicy::VolatileLru,
    EvictionPolicy::VolatileLfu,
    EvictionPolicy::VolatileRandom,
    EvictionPolicy::VolatileTtl,
    EvictionPolicy::AllKeysLru,
    EvictionPolicy::AllKeysLfu,
    EvictionPolicy::AllKeysRandom,
];

fn is_volatile(policy: EvictionPolicy) -> bool {
    format!("{policy:?}").starts_with("Volatile")
}

fn node(policy: EvictionPolicy, cluster: bool, seed: u64) -> Node {
    let config = if cluster {
        KeyspaceConfig::cluster()
    } else {
        KeyspaceConfig::standalone(16)
    };
    let mut keyspace = Keyspace::new(config, seed);
    keyspace.options_mut().policy = policy;
    Node::new(keyspace)
}

/// Evicts until memory use is at most `limit` or no candidate remains. Returns the evicted keys.
fn evict_down_to(node: &mut Node, limit: usize, now: i64) -> Vec<Vec<u8>> {
    let mut evicted = Vec::new();
    while node.keyspace.memory_used() > limit {
        match node.keyspace.evict(UnixMillis(now), &mut node.effects) {
            Eviction::Evicted { key, .. } => evicted.push(key),
            Eviction::Searching => {}
            Eviction::Nothing => break,
        }
    }
    evicted
}

fn policy() -> impl Strategy<Value = EvictionPolicy> {
    (0..POLICIES.len()).prop_map(|at| POLICIES[at])
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// The `volatile-*` policies stop above the limit once no key with a TTL remains.
    #[test]
    fn eviction_frees_memory_down_to_the_limit_using_only_keys_that_the_policy_allows(
        policy in policy(),
        cluster in any::<bool>(),
        seed in any::<u64>(),
        keys in proptest::collection::vec((any::<u16>(), any::<bool>(), 0usize..2000, 0usize..3), 1..200),
        share in 0usize..100,
    ) {
        let mut node = node(policy, cluster, seed);
        let empty = node.keyspace.memory_used();
        let (mut persistent, mut volatile) = (BTreeSet::new(), BTreeSet::new());
        for (n, (number, expires, len, db)) in keys.iter().enumerate() {
            node.db = if cluster { 0 } else { *db };
            let key = (node.db, format!("key:{number}").into_bytes());
            let now = NOW + n as i64 * 1500;
            persistent.remove(&key);
            volatile.remove(&key);
            node.run(&[b"SET", &key.1, &vec![b'v'; *len]], now);
            if *expires {
                node.run(&[b"PEXPIREAT", &key.1, format!("{}", NOW * 2 + i64::from(*number)).as_bytes()], now);
                volatile.insert(key);
            } else {
                persistent.insert(key);
            }
        }
        let full = node.keyspace.memory_used();
        let limit = empty + (full - empty) * share / 100;
        let evicted = evict_down_to(&mut node, limit, NOW + 1_000_000);
        prop_assert_eq!(node.keyspace.stats().evicted, evicted.len() as u64);
        prop_assert_eq!(node.keyspace.total_keys() + evicted.len(), persistent.len() + volatile.len());
        if is_volatile(policy) {
            for (db, key) in &persistent {
                prop_assert!(node.keyspace.contains(*db, key, UnixMillis(NOW)));
            }
            prop_assert!(node.keyspace.memory_used() <= limit || evicted.len() == volatile.len());
        } else {
            prop_assert!(node.keyspace.memory_used() <= limit);
        }
        // Without keys, only the empty tables use memory.
        if node.keyspace.total_keys() == 0 {
            prop_assert_eq!(node.keyspace.memory_used(), empty);
        }
    }
}

#[test]
fn nothing_is_evicted_if_the_policy_is_noeviction_or_no_key_is_eligible() {
    let mut node = node(EvictionPolicy::NoEviction, true, 1);
    node.send("SET a 1", NOW);
    assert_eq!(
        node.keyspace.evict(UnixMillis(NOW), &mut node.effects),
        Eviction::Nothing
    );
    node.keyspace.options_mut().policy = EvictionPolicy::VolatileTtl;
    assert_eq!(
        node.keyspace.evict(UnixMillis(NOW), &mut node.effects),
        Eviction::Nothing
    );
    node.keyspace.options_mut().policy = EvictionPolicy::AllKeysRandom;
    assert!(matches!(
        node.keyspace.evict(UnixMillis(NOW), &mut node.effects),
        Eviction::Evicted { db: 0, .. }
    ));
    assert_eq!(
        node.keyspace.evict(UnixMillis(NOW), &mut node.effects),
        Eviction::Nothing
    );
}

/// Each call of `evict` does bounded work, so finding the only key with a TTL may take several
/// calls.
#[test]
fn volatile_lru_finds_single_key_with_ttl_among_many_persistent_keys() {
    for cluster in [true, false] {
        let mut node = node(EvictionPolicy::VolatileLru, cluster, 7);
        for n in 0..200_000 {
            node.run(&[b"SET", format!("{{tag}}{n}").as_bytes(), b"v"], NOW);
        }
        node.send("SET {tag}needle v EX 1000", NOW);
        let calls = (0..1000)
            .map(|_| node.keyspace.evict(UnixMillis(NOW), &mut node.effects))
            .position(|found| found != Eviction::Searching);
        assert!(calls.is_some());
        assert!(node.send("EXISTS {tag}needle", NOW).starts_with(":0"));
    }
}

/// Creates keys with `prepare`, which must make the first half the better eviction candidates. Then
/// evicts a quarter of the keys, and returns the fraction of evicted keys that came from the first
/// half.
fn precision(policy: EvictionPolicy, cluster: bool, prepare: impl Fn(&mut Node, usize)) -> f64 {
    const KEYS: usize = 10_000;
    let mut node = node(policy, cluster, 42);
    for n in 0..KEYS {
        prepare(&mut node, n);
    }
    let evicted: Vec<bool> = (0..KEYS / 4)
        .map(|_| {
            match node
                .keyspace
                .evict(UnixMillis(NOW + 40_000_000), &mut node.effects)
            {
                Eviction::Evicted { key, .. } => {
                    let digits = String::from_utf8_lossy(&key[4..]).into_owned();
                    digits.parse::<usize>().is_ok_and(|n| n < KEYS / 2)
                }
                other => panic!("{other:?}"),
            }
        })
        .collect();
    evicted.iter().filter(|good| **good).count() as f64 / evicted.len() as f64
}

#[test]
fn lru_lfu_and_ttl_policies_evict_best_candidates_first() {
    for cluster in [true, false] {
        let old = precision(EvictionPolicy::AllKeysLru, cluster, |node, n| {
            node.send(&format!("SET key:{n} v"), NOW + n as i64 * 2000);
        });
        let rare = precision(EvictionPolicy::AllKeysLfu, cluster, |node, n| {
            node.send(&format!("SET key:{n} v"), NOW + 39_990_000);
            for _ in 0..(if n < 5000 { 1 } else { 60 }) {
                node.send(&format!("GET key:{n}"), NOW + 39_990_000);
            }
        });
        let short = precision(EvictionPolicy::VolatileTtl, cluster, |node, n| {
            node.send(&format!("SET key:{n} v PX {}", 90_000_000 + n), NOW);
        });
        for share in [old, rare, short] {
            assert!(share > 0.95, "old {old} rare {rare} short {short}");
        }
    }
}

/// A key must be equally likely to be evicted from a large slot as from a nearly empty one.
#[test]
fn random_eviction_picks_keys_of_large_and_small_slots_equally_often() {
    let mut node = node(EvictionPolicy::AllKeysRandom, true, 3);
    for n in 0..5000 {
        node.run(&[b"SET", format!("{{one}}:{n}").as_bytes(), b"v"], NOW);
        node.run(&[b"SET", format!("lonely:{n}").as_bytes(), b"v"], NOW);
    }
    let scattered = (0..4000)
        .filter(
            |_| match node.keyspace.evict(UnixMillis(NOW), &mut node.effects) {
                Eviction::Evicted { key, .. } => key.starts_with(b"lonely"),
                other => panic!("{other:?}"),
            },
        )
        .count();
    // Half of the 4000 evicted keys should come from the nearly empty slots. Allow five standard
    // deviations.
    assert!((1842..2158).contains(&scattered), "{scattered} of 4000");
}
