//! Key signals for WATCH, blocked clients, client tracking and slot migration. Every change to a
//! registered key must be reported, and no other.

use std::collections::BTreeMap;

use crate::common::Node;
use proptest::prelude::*;
use shoal_keyspace::{Awaited, Interest, KeyName, Keyspace, KeyspaceConfig};

const NOW: i64 = 1_800_000_000_000;
const KEYS: [&str; 5] = ["a", "b", "c", "d", "e"];

/// Templates of random commands. Placeholders: `K` key, `V` value, `N` small number.
const TEMPLATES: &[&str] = &[
    "SET K V",
    "SET K N PX 5000",
    "SETNX K V",
    "SETRANGE K N V",
    "APPEND K V",
    "INCRBY K N",
    "INCRBYFLOAT K 0.5",
    "GETDEL K",
    "GETEX K PX 9000",
    "GETEX K PERSIST",
    "MSET K V K V",
    "MSETNX K V K V",
    "SETBIT K N 1",
    "BITOP OR K K K",
    "BITFIELD K SET u8 #N N",
    "PFADD K V V",
    "PFMERGE K K K",
    "HSET K V V V V",
    "HDEL K V V",
    "HINCRBY K V N",
    "RPUSH K V V V",
    "LPUSH K V",
    "LPUSHX K V",
    "LPOP K N",
    "RPOP K",
    "LSET K N V",
    "LREM K N V",
    "LTRIM K N -2",
    "LINSERT K BEFORE V V",
    "LMOVE K K LEFT RIGHT",
    "LMPOP 3 K K K LEFT COUNT N",
    "BLPOP K K 0",
    "BLMOVE K K RIGHT LEFT 0",
    "SADD K V V V",
    "SREM K V V",
    "SPOP K",
    "SPOP K N",
    "SMOVE K K V",
    "SINTERSTORE K K K",
    "SUNIONSTORE K K K",
    "SDIFFSTORE K K K",
    "ZADD K N V N V",
    "ZADD K GT CH N V",
    "ZREM K V",
    "ZINCRBY K N V",
    "ZPOPMIN K N",
    "ZMPOP 2 K K MAX",
    "ZRANGESTORE K K 0 N",
    "ZUNIONSTORE K 2 K K",
    "ZREMRANGEBYRANK K 0 N",
    "GEOADD K N N V",
    "XADD K * V V",
    "XTRIM K MAXLEN N",
    "XGROUP CREATE K V 0 MKSTREAM",
    "XGROUP DESTROY K V",
    "XREADGROUP GROUP V V COUNT N STREAMS K >",
    "XDEL K N-0",
    "XSETID K 99999999999999-N",
    "SORT K ALPHA STORE K",
    "DEL K K",
    "UNLINK K",
    "EXPIRE K N",
    "PEXPIRE K 100",
    "PEXPIRE K -1",
    "PERSIST K",
    "RENAME K K",
    "RENAMENX K K",
    "COPY K K",
    "COPY K K REPLACE",
    "COPY K K DB 1 REPLACE",
    "MOVE K 1",
    "SELECT",
    "TICK",
    "GET K",
    "TYPE K",
    "LRANGE K 0 -1",
    "TOUCH K",
    "SWAPDB 0 1",
    "FLUSHDB",
    "FLUSHALL",
];

fn command() -> impl Strategy<Value = String> {
    let fill = prop::collection::vec((0..KEYS.len(), 0..4u8), 8);
    (prop::sample::select(TEMPLATES), fill).prop_map(|(template, fill)| {
        let mut fill = fill.into_iter().cycle();
        let tokens = template.split(' ').map(|token| match (token, fill.next()) {
            ("K", Some((key, _))) => KEYS[key].to_owned(),
            ("V", Some((_, value))) => format!("v{value}"),
            ("N" | "#N" | "N-0" | "99999999999999-N", Some((_, value))) => {
                token.replace('N', &value.to_string())
            }
            _ => token.to_owned(),
        });
        tokens.collect::<Vec<_>>().join(" ")
    })
}

/// Returns the DUMP payload and expiry time of every test key, including expired keys.
fn state(node: &mut Node) -> BTreeMap<KeyName, (Vec<u8>, Vec<u8>)> {
    // Execute the reads as if they came from the primary, so that expired keys are neither hidden
    // nor deleted.
    let (db, from_primary) = (node.db, node.from_primary);
    node.from_primary = true;
    let mut all = BTreeMap::new();
    for in_db in 0..2 {
        node.db = in_db;
        for key in KEYS {
            let value = node.run(&[b"DUMP", key.as_bytes()], NOW);
            let expiry = node.run(&[b"PEXPIRETIME", key.as_bytes()], NOW);
            let name = KeyName {
                db: in_db,
                key: key.into(),
            };
            all.insert(name, (value, expiry));
        }
    }
    (node.db, node.from_primary) = (db, from_primary);
    all
}

fn standalone() -> Node {
    Node::new(Keyspace::new(KeyspaceConfig::standalone(2), 7))
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: 96, ..ProptestConfig::default() })]

    #[test]
    fn every_change_to_a_watched_key_marks_it_as_modified(commands in prop::collection::vec(command(), 1..60)) {
        let mut node = standalone();
        for db in 0..2 {
            for key in KEYS {
                node.keyspace.register_interest(db, key.as_bytes(), Interest::Watched);
            }
        }
        node.keyspace.set_migrating(true);
        let mut now = NOW;
        let mut before = state(&mut node);
        for command in commands {
            match command.as_str() {
                "SELECT" => node.db = 1 - node.db,
                "TICK" => now += 60,
                _ => {
                    node.send(&command, now);
                }
            }
            let changed = node.effects.dirty > 0;
            let mut touched = node.keyspace.take_touched(changed);
            // Changes of consumer groups do not trigger WATCH, but they do alter the DUMP payload.
            // They are reported separately, for slot migration.
            touched.extend(node.keyspace.take_metadata_touched(changed));
            let after = state(&mut node);
            for (name, was) in &before {
                if after.get(name) != Some(was) {
                    prop_assert!(touched.contains(name), "{command} changed {name:?} without a signal");
                }
            }
            before = after;
        }
    }
}

#[test]
fn key_is_reported_as_modified_only_if_it_is_watched_and_a_command_changed_it() {
    let mut node = standalone();
    assert!(!node.keyspace.has_interests());
    node.send("SET a 1", NOW);
    assert!(node.keyspace.take_touched(true).is_empty());
    node.keyspace.register_interest(0, b"a", Interest::Watched);
    node.keyspace.register_interest(0, b"a", Interest::Watched);
    node.send("SET b 1", NOW);
    node.send("GET a", NOW);
    assert!(node.keyspace.take_touched(true).is_empty());
    node.send("SET a 1 NX", NOW);
    assert!(node.keyspace.take_touched(false).is_empty());
    node.send("APPEND a x", NOW);
    assert_eq!(node.keyspace.take_touched(true).len(), 1);
    for _ in 0..2 {
        assert!(node.keyspace.has_interests());
        node.keyspace
            .unregister_interest(0, b"a", Interest::Watched);
    }
    assert!(!node.keyspace.has_interests());
    node.send("APPEND a x", NOW);
    assert!(node.keyspace.take_touched(true).is_empty());
}

#[test]
fn keys_with_blocked_clients_become_ready_in_order_of_creation() {
    let mut node = standalone();
    for key in KEYS {
        node.keyspace
            .register_interest(0, key.as_bytes(), Interest::Blocked);
    }
    for command in [
        "RPUSH c 1",
        "SET d 1",
        "RPUSH a 1",
        "RPUSH c 2",
        "XADD b * f v",
        "SADD e 1",
    ] {
        node.send(command, NOW);
    }
    let ready = core::iter::from_fn(|| node.keyspace.next_ready());
    let ready: Vec<Vec<u8>> = ready.map(|name| name.key).collect();
    assert_eq!(ready, [b"c", b"a", b"b"]);
    let holds = |key: &[u8], awaited| node.keyspace.holds(0, key, awaited);
    assert!(holds(b"c", Awaited::List) && holds(b"a", Awaited::List));
    assert!(holds(b"b", Awaited::Stream) && !holds(b"d", Awaited::List));
}

#[test]
fn watched_and_blocked_keys_stay_registered_when_the_whole_dataset_is_replaced() {
    let (mut old, mut new) = (standalone(), standalone());
    for key in KEYS {
        old.keyspace
            .register_interest(0, key.as_bytes(), Interest::Blocked);
        old.keyspace
            .register_interest(0, key.as_bytes(), Interest::Watched);
    }
    new.send("RPUSH a 1", NOW);
    new.send("SET c 1", NOW);
    old.send("SET b 1", NOW);
    old.keyspace.take_touched(true);
    new.keyspace.inherit_signals(&mut old.keyspace);
    let touched = new.keyspace.take_touched(false);
    let touched: Vec<Vec<u8>> = touched.into_iter().map(|name| name.key).collect();
    assert_eq!(touched, [b"b", b"a", b"c"]);
    assert_eq!(
        new.keyspace.next_ready().map(|name| name.key),
        Some(b"a".to_vec())
    );
    new.send("RPUSH d 1", NOW);
    assert_eq!(
        new.keyspace.next_ready().map(|name| name.key),
        Some(b"d".to_vec())
    );
    assert!(!old.keyspace.has_interests());
}

/// The change is still reported to a running slot migration.
#[test]
fn consumer_group_change_does_not_trigger_watch() {
    let mut node = standalone();
    node.keyspace.register_interest(0, b"s", Interest::Watched);
    node.send("XADD s 1-1 f v", NOW);
    node.send("XGROUP CREATE s g 0", NOW);
    node.keyspace.take_touched(true);
    node.send("XREADGROUP GROUP g a STREAMS s >", NOW);
    assert!(node.keyspace.take_touched(true).is_empty());
    assert!(
        node.keyspace.take_metadata_touched(true).is_empty(),
        "no migration is in progress"
    );
    node.keyspace.set_migrating(true);
    node.send("XACK s g 1-1", NOW);
    assert!(node.keyspace.take_touched(true).is_empty());
    assert_eq!(node.keyspace.take_metadata_touched(true).len(), 1);
}

/// A flush invalidates all keys of `CLIENT TRACKING` at once. Reporting them one by one would take
/// time proportional to the number of keys that clients have read.
#[test]
fn flushall_invalidates_tracked_keys_all_at_once_but_watched_keys_individually() {
    let mut node = standalone();
    for n in 0..1000 {
        let key = format!("k{n}");
        node.send(&format!("SET {key} 1"), NOW);
        node.keyspace.track_key(0, key.as_bytes(), 7);
    }
    node.keyspace.register_interest(0, b"k5", Interest::Watched);
    node.keyspace.take_touched(true);
    node.send("FLUSHALL", NOW);
    assert!(node.keyspace.take_flushed());
    let touched = node.keyspace.take_touched(true);
    assert!(touched.iter().all(|name| name.key == b"k5") && !touched.is_empty());
    node.keyspace.clear_tracking();
    assert_eq!(node.keyspace.tracking_stats().keys, 0);
}

#[test]
fn disconnected_tracking_clients_are_removed_incrementally() {
    let mut node = standalone();
    for n in 0..1000 {
        let key = format!("k{n}");
        node.keyspace.track_key(0, key.as_bytes(), 1);
        if n % 2 == 0 {
            node.keyspace.track_key(0, key.as_bytes(), 2);
        }
    }
    let mut steps = 0;
    while node
        .keyspace
        .untrack_disconnected_clients(100, |reader| reader == 2)
    {
        steps += 1;
    }
    assert!(steps >= 10, "{steps}");
    let counts = node.keyspace.tracking_stats();
    assert_eq!((counts.keys, counts.readers), (500, 500));
    assert!(node.keyspace.untrack_key(0, b"k0").iter().eq([2]));
    assert!(node.keyspace.untrack_key(0, b"k1").is_empty());
}
