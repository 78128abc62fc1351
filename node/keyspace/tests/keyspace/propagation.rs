//! Command propagation, key expiry on primaries and replicas, and SCAN cursors.

use crate::common::Node;
use shoal_keyspace::{Effects, Keyspace, KeyspaceConfig, Propagation};
use shoal_slots::UnixMillis;

const NOW: i64 = 1_000_000;

/// Executes a command and returns the commands that it propagates, as text.
fn propagated(node: &mut Node, command: &str) -> Vec<String> {
    node.send(command, NOW);
    let mut sent: Vec<String> = node
        .effects
        .expired
        .iter()
        .map(|expired| format!("DEL {}", String::from_utf8_lossy(&expired.key)))
        .collect();
    if node.effects.dirty > 0 {
        match &node.effects.propagation {
            Propagation::Verbatim => sent.push(command.to_owned()),
            Propagation::Nothing => {}
            Propagation::Instead(commands) => {
                sent.extend(
                    commands
                        .iter()
                        .map(|tokens| String::from_utf8_lossy(&tokens.join(&b' ')).into_owned()),
                );
            }
        }
    }
    sent
}

#[test]
fn propagated_commands_are_rewritten_as_in_redis() {
    let mut node = Node::new(Keyspace::new(KeyspaceConfig::standalone(16), 1));
    for (command, expected) in [
        ("SET a 1", &["SET a 1"][..]),
        ("SET a 3 EX 100", &["SET a 3 PXAT 1100000"]),
        ("SET a 3 PX 100000", &["SET a 3 PXAT 1100000"]),
        ("SET a 3 EXAT 4102444800", &["SET a 3 PXAT 4102444800000"]),
        (
            "SET a 3 pxat 4102444800000",
            &["SET a 3 pxat 4102444800000"],
        ),
        ("SET a 4 KEEPTTL", &["SET a 4 KEEPTTL"]),
        ("SET a 5 GET", &["SET a 5"]),
        ("SET a 5 NX", &[]),
        ("SET nx 5 NX", &["SET nx 5 NX"]),
        ("SET a 6 XX EX 50 GET", &["SET a 6 PXAT 1050000"]),
        ("SET gone 1 PXAT 1", &["SET gone 1 PXAT 1"]),
        ("SETEX a 100 7", &["SET a 7 PXAT 1100000"]),
        ("GET gone", &["DEL gone"]),
        ("GETSET a 8", &["SET a 8"]),
        ("GETDEL a", &["DEL a"]),
        ("GETDEL a", &[]),
        ("SET a 1", &["SET a 1"]),
        ("GETEX a", &[]),
        ("GETEX a EX 100", &["PEXPIREAT a 1100000"]),
        ("GETEX a PERSIST", &["PERSIST a"]),
        ("GETEX a PERSIST", &[]),
        ("GETEX a EXAT 1", &["DEL a"]),
        ("SET a 1", &["SET a 1"]),
        ("EXPIRE a 100", &["PEXPIREAT a 1100000"]),
        ("EXPIRE a 100 NX", &[]),
        ("EXPIRE a 50 LT", &["PEXPIREAT a 1050000 LT"]),
        ("PERSIST a", &["PERSIST a"]),
        ("EXPIRE a -1", &["DEL a"]),
        ("EXPIRE nosuch 10", &[]),
        ("INCR n", &["INCR n"]),
        ("INCRBYFLOAT n 1.5", &["SET n 2.5 KEEPTTL"]),
        ("HINCRBYFLOAT h f 1.5", &["HSET h f 1.5"]),
        ("SADD s 1 2 3", &["SADD s 1 2 3"]),
        ("SADD s 1", &[]),
        ("SREM s 9", &[]),
        ("SREM s 3", &["SREM s 3"]),
        ("SMOVE s t 9", &[]),
        ("SMOVE s t 2", &["SMOVE s t 2"]),
        ("SPOP s", &["SREM s 1"]),
        ("SPOP s", &[]),
        ("SPOP t 5", &["DEL t"]),
        ("SPOP t 5", &[]),
        ("SUNIONSTORE t s", &[]),
        ("SADD s 1 2", &["SADD s 1 2"]),
        ("SUNIONSTORE t s", &["SUNIONSTORE t s"]),
        ("SINTERSTORE t s nosuch", &["SINTERSTORE t s nosuch"]),
        ("SDIFFSTORE t nosuch", &[]),
        ("RPUSH l 1 2 3 4 5 6 7 8", &["RPUSH l 1 2 3 4 5 6 7 8"]),
        ("LPUSHX nosuch 1", &[]),
        ("BLPOP nosuch l 0", &["LPOP l"]),
        ("BRPOP l 0", &["RPOP l"]),
        ("LMPOP 2 nosuch l RIGHT COUNT 2", &["RPOP l 2"]),
        ("LMPOP 1 nosuch LEFT", &[]),
        ("BLMOVE l m LEFT right 0", &["LMOVE l m LEFT right"]),
        ("BRPOPLPUSH l m 0", &["RPOPLPUSH l m"]),
        ("LMOVE nosuch l LEFT LEFT", &[]),
        ("LTRIM l 0 -1", &[]),
        ("LREM l 0 nosuch", &[]),
        ("LINSERT l BEFORE nosuch 1", &[]),
        ("BLMPOP 0 1 l LEFT COUNT 100", &["LPOP l 2"]),
        ("BLPOP l 0", &[]),
        ("SORT m STORE l", &["SORT m STORE l"]),
        ("SORT m", &[]),
        ("SORT nosuch STORE l", &["SORT nosuch STORE l"]),
        ("SORT nosuch STORE l", &[]),
        ("HINCRBY h i 2", &["HINCRBY h i 2"]),
        ("MSET x 1 y 2", &["MSET x 1 y 2"]),
        ("MSETNX x 1 z 2", &[]),
        ("DEL x nosuch y", &["DEL x nosuch y"]),
        ("UNLINK z", &[]),
        ("HDEL h nosuch", &[]),
        (
            "ZADD z 1 a 2 b 3 c 4 d 5 e",
            &["ZADD z 1 a 2 b 3 c 4 d 5 e"],
        ),
        ("ZADD z 1 a", &[]),
        ("ZADD z XX 1 nosuch", &[]),
        ("ZINCRBY z 0.5 a", &["ZINCRBY z 0.5 a"]),
        ("ZMPOP 2 nosuch z MIN COUNT 2", &["ZPOPMIN z 2"]),
        ("BZPOPMAX nosuch z 0", &["ZPOPMAX z"]),
        ("BZMPOP 0 1 z MAX COUNT 9", &["ZPOPMAX z 2"]),
        ("BZPOPMIN z 0", &[]),
        ("ZUNIONSTORE z 1 nosuch", &[]),
        (
            "GEOADD g NX CH 13.361389 38.115556 a",
            &["zadd g NX CH 3479099956230698 a"],
        ),
        ("GEOADD g 13.361389 38.115556 a", &[]),
        (
            "GEOSEARCHSTORE to g FROMMEMBER a BYRADIUS 1 m",
            &["GEOSEARCHSTORE to g FROMMEMBER a BYRADIUS 1 m"],
        ),
        ("FLUSHDB", &["FLUSHDB"]),
        ("FLUSHALL ASYNC", &["FLUSHALL ASYNC"]),
        ("SWAPDB 0 1", &["SWAPDB 0 1"]),
    ] {
        assert_eq!(propagated(&mut node, command), expected, "{command}");
    }
}

#[test]
fn command_whose_result_could_differ_on_a_replica_propagates_that_result() {
    let mut node = Node::new(Keyspace::new(KeyspaceConfig::standalone(16), 1));
    for command in [
        "ZADD equal 0 a 0 b",
        "ZADD mixed 1 a 2 b",
        "GEOADD g 13 38 a",
    ] {
        node.send(command, NOW);
    }
    for (command, expected) in [
        (
            "ZRANGESTORE to equal [b + BYLEX",
            &["ZRANGESTORE to equal [b + BYLEX"][..],
        ),
        ("ZREMRANGEBYLEX equal [b +", &["ZREMRANGEBYLEX equal [b +"]),
        (
            "ZRANGESTORE to mixed [b + BYLEX",
            &["DEL to", "ZADD to 2.0 b"],
        ),
        ("ZREMRANGEBYLEX mixed [b +", &["ZREMRANGEBYRANK mixed 1 1"]),
        (
            "GEOSEARCHSTORE to g FROMMEMBER a BYRADIUS 1 m STOREDIST",
            &["DEL to", "ZADD to 0.0 a"],
        ),
    ] {
        assert_eq!(propagated(&mut node, command), expected, "{command}");
    }
}

/// Returns the DUMP payload of a one-character string.
fn payload(node: &mut Node) -> Vec<u8> {
    node.send("SET dumped x", NOW);
    node.dump(b"dumped", NOW)
}

#[test]
fn lazyfree_options_propagate_unlink_instead_of_del() {
    for (lazily, token) in [(false, "DEL"), (true, "UNLINK")] {
        let mut config = KeyspaceConfig::standalone(16);
        config.options.lazy_expire = lazily;
        config.options.lazy_server_del = lazily;
        let mut node = Node::new(Keyspace::new(config, 1));
        for (setup, command) in [
            ("SET a 1", "EXPIRE a -1"),
            ("SET a 1", "GETEX a EXAT 1"),
            ("SADD a 1 x", "SPOP a 2"),
        ] {
            node.send(setup, NOW);
            assert_eq!(
                propagated(&mut node, command),
                [format!("{token} a")],
                "{command}"
            );
        }
        let payload = payload(&mut node);
        node.send("SET a 1", NOW);
        node.run(
            &[b"RESTORE", b"a", b"1", &payload, b"REPLACE", b"ABSTTL"],
            NOW,
        );
        let expected = Propagation::Instead(vec![vec![token.into(), b"a".to_vec()]]);
        assert_eq!(node.effects.propagation, expected);
    }
}

/// Replicas normally learn of a consumer from the `XCLAIM` that is propagated for each delivered
/// entry. A command that creates a consumer but delivers nothing must propagate
/// `XGROUP CREATECONSUMER`.
#[test]
fn stream_consumer_created_without_reading_entries_is_propagated() {
    let mut node = Node::new(Keyspace::new(KeyspaceConfig::standalone(16), 1));
    let create = "XGROUP CREATE s g $ MKSTREAM";
    for (command, expected) in [
        (create, &[create][..]),
        (
            "XREADGROUP GROUP g a STREAMS s 0",
            &["XGROUP CREATECONSUMER s g a"],
        ),
        ("XREADGROUP GROUP g a STREAMS s 0", &[]),
        (
            "XREADGROUP GROUP g b STREAMS s >",
            &["XGROUP CREATECONSUMER s g b"],
        ),
        ("XCLAIM s g c 0 1-1", &["XGROUP CREATECONSUMER s g c"]),
        ("XAUTOCLAIM s g d 0 0", &["XGROUP CREATECONSUMER s g d"]),
    ] {
        assert_eq!(propagated(&mut node, command), expected, "{command}");
    }
}

/// A `BITFIELD` write that fails with `OVERFLOW FAIL` can still extend the string. It must then be
/// propagated, so that replicas extend the string too.
#[test]
fn bit_and_hll_commands_propagate_only_if_bytes_change() {
    let mut node = Node::new(Keyspace::new(KeyspaceConfig::standalone(16), 1));
    let grow = "BITFIELD b OVERFLOW FAIL SET u8 100 256";
    for (command, expected) in [
        (grow, &[grow][..]),
        (grow, &[]),
        ("SETBIT b 3 0", &[]),
        ("SETBIT b 3 1", &["SETBIT b 3 1"]),
        ("BITFIELD b GET u8 0", &[]),
        ("PFADD h a", &["PFADD h a"]),
        ("PFADD h a", &[]),
        ("PFCOUNT h", &["PFCOUNT h"]),
        ("PFCOUNT h", &[]),
        ("PFCOUNT h h", &[]),
        ("PFMERGE i h", &["PFMERGE i h"]),
        ("PFDEBUG TODENSE h", &["PFDEBUG TODENSE h"]),
        ("PFDEBUG TODENSE h", &[]),
    ] {
        assert_eq!(propagated(&mut node, command), expected, "{command}");
    }
}

/// Nothing is recorded for replicas or the AOF.
#[test]
fn write_increments_the_dirty_counter_even_if_it_is_not_sent_to_replicas_or_the_aof() {
    let mut node = Node::new(Keyspace::new(KeyspaceConfig::cluster(), 1));
    node.effects.enabled = false;
    node.send("SET a 1 PXAT 1", NOW);
    assert_eq!(
        (node.effects.dirty, &node.effects.propagation),
        (1, &Propagation::Verbatim)
    );
    node.send("GET a", NOW);
    assert!(node.effects.expired.is_empty());
    assert_eq!(node.keyspace.stats().expired, 1);
}

#[test]
fn pfcount_on_a_replica_caches_the_count_only_for_the_primary() {
    let mut node = Node::new(Keyspace::new(KeyspaceConfig::cluster(), 1));
    node.send("PFADD visitors a b", NOW);
    node.keyspace.set_replica(true);
    let digest = node.keyspace.digest();
    assert_eq!(node.send("PFCOUNT visitors", NOW), ":2\r\n");
    assert_eq!(node.keyspace.digest(), digest);
    node.from_primary = true;
    node.send("PFCOUNT visitors", NOW);
    assert_ne!(node.keyspace.digest(), digest);
}

#[test]
fn replica_hides_expired_keys_until_primary_deletes_them() {
    let mut node = Node::new(Keyspace::new(KeyspaceConfig::cluster(), 1));
    node.keyspace.set_replica(true);
    node.from_primary = true;
    node.send("SET a 1 PXAT 1000", 500);
    node.from_primary = false;
    assert_eq!(
        node.send("GET a", 1000),
        "$1\r\n1\r\n",
        "a key still exists in the millisecond of its expiry time"
    );
    for command in ["GET a", "TTL a", "EXISTS a", "RANDOMKEY", "KEYS *"] {
        node.send(command, 2000);
        assert!(node.effects.expired.is_empty(), "{command}");
    }
    assert_eq!(node.send("GET a", 2000), "$-1\r\n");
    assert_eq!(node.send("SCAN 0", 2000), "*2\r\n$1\r\n0\r\n*0\r\n");
    let mut effects = Effects::new(true);
    assert_eq!(
        node.keyspace
            .expire_cycle(UnixMillis(2000), 1000, &mut effects)
            .expired,
        0
    );
    assert_eq!(node.keyspace.db_size(0), 1, "DBSIZE counts the expired key");
    node.from_primary = true;
    assert_eq!(
        node.send("GET a", 2000),
        "$1\r\n1\r\n",
        "commands from the primary see the expired key"
    );
    assert_eq!(node.send("DEL a", 2000), ":1\r\n");
}

#[test]
fn expire_cycle_respects_budget_and_deletes_all_expired_keys() {
    let mut node = Node::new(Keyspace::new(KeyspaceConfig::cluster(), 1));
    for i in 0..5000 {
        node.send(
            &format!(
                "SET k{i} v PXAT {}",
                if i % 2 == 0 { 100 } else { 9_999_999 }
            ),
            50,
        );
    }
    let (mut rounds, mut effects) = (0, Effects::new(true));
    while node.keyspace.db_size(0) > 2500 {
        let before = effects.expired.len();
        node.keyspace
            .expire_cycle(UnixMillis(1000), 100, &mut effects);
        assert!(effects.expired.len() - before <= 110);
        rounds += 1;
        assert!(rounds < 1000);
    }
    assert_eq!(effects.expired.len(), 2500);
}

/// Cursors must fit in an `i32`, because `redis-cli --cluster import` stores the source server's
/// `SCAN` cursor in one.
#[test]
fn standalone_scan_cursors_fit_in_i32() {
    let mut node = Node::new(Keyspace::new(KeyspaceConfig::standalone(1), 1));
    for i in 0..100_000 {
        node.send(&format!("SET k{i} v"), NOW);
    }
    let (mut cursor, mut seen) = ("0".to_owned(), 0);
    loop {
        let reply = node.send(&format!("SCAN {cursor} COUNT 1000"), NOW);
        let lines: Vec<&str> = reply.split("\r\n").collect();
        cursor = lines[2].to_owned();
        assert!(cursor.parse::<i32>().is_ok(), "{cursor}");
        seen += lines[3][1..].parse::<usize>().expect("a length");
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(seen, 100_000);
}

#[test]
fn cluster_scan_returns_every_key() {
    let mut node = Node::new(Keyspace::new(KeyspaceConfig::cluster(), 1));
    for i in 0..3000 {
        node.send(
            &format!("SET {}k{i} v", if i % 3 == 0 { "{hot}" } else { "" }),
            NOW,
        );
    }
    let (mut cursor, mut seen, mut calls) = ("0".to_owned(), 0, 0);
    loop {
        let reply = node.send(&format!("SCAN {cursor} COUNT 50"), NOW);
        let lines: Vec<&str> = reply.split("\r\n").collect();
        cursor = lines[2].to_owned();
        let count: usize = lines[3][1..].parse().expect("a length");
        assert!(count <= 80, "{count} at once");
        seen += count;
        calls += 1;
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(seen, 3000);
    assert!(calls > 30);
}
