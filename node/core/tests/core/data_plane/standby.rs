//! The option `standby`, and the connection that may write in spite of it.

use shoal_core::ClientId;

use crate::support::net::Net;
use crate::support::{Rig, assert_contains, half_a_cluster, node_id};

const OK: &str = "+OK\r\n";
const FOLLOW: &str = "CLIENT IMPORT-SOURCE ON";
const LIBRARY: &[u8] =
    b"#!lua name=l\nredis.register_function('f', function() return redis.call('INCR', 'k') end)";

/// Returns a standby with the key `k` and the function `f`, its follower and another client.
fn standby() -> (Rig, ClientId, ClientId) {
    let (mut rig, [follower, other]) = Rig::standalone("standby yes").with_clients();
    rig.expect(follower, FOLLOW, OK);
    rig.call(follower, &[b"FUNCTION", b"LOAD", LIBRARY]);
    rig.expect(follower, "FCALL f 0", ":1\r\n");
    (rig, follower, other)
}

fn assert_only_reads(rig: &mut Rig, client: ClientId) {
    for write in [
        "INCR k",
        "FLUSHALL",
        "SWAPDB 0 1",
        "BLPOP list 0",
        "FUNCTION FLUSH",
        "FCALL f 0",
        "EVAL redis.call('INCR','k') 0",
    ] {
        rig.expect_prefix(client, write, "-STANDBY");
        rig.expect(client, "MULTI", OK);
        let replies = rig.ask(client, write) + &rig.ask(client, "EXEC");
        assert_contains(&replies, "-STANDBY");
    }
    rig.expect(client, "GET k", "$1\r\n1\r\n");
    rig.expect(
        client,
        "EVAL return(redis.call('GET','k')) 0",
        "$1\r\n1\r\n",
    );
    rig.expect(client, "PUBLISH channel text", ":0\r\n");
}

#[test]
fn standby_refuses_writes_until_it_is_promoted() {
    let (mut rig, _, other) = standby();
    assert_eq!(rig.stat(other, "standby"), 1);
    assert_only_reads(&mut rig, other);
    rig.expect(other, "CONFIG SET standby no", OK);
    rig.expect(other, "INCR k", ":2\r\n");
}

#[test]
fn promotion_fences_the_follower_and_its_open_transaction() {
    let (mut rig, follower, other) = standby();
    rig.multi(follower, &["INCR k"]);
    rig.expect(other, "CONFIG SET standby no", OK);
    rig.expect_contains(follower, "EXEC", "has been promoted");
    rig.expect_prefix(follower, FOLLOW, "-ERR");
    assert_only_reads(&mut rig, follower);
    rig.expect(follower, "CLIENT IMPORT-SOURCE OFF", OK);
    rig.expect(follower, "INCR k", ":2\r\n");
}

#[test]
fn writes_that_began_before_the_switch_are_refused() {
    let (mut rig, [follower, blocked, queued]) = Rig::standalone("").with_clients();
    rig.block(blocked, "BLPOP list 0");
    rig.multi(queued, &["DEL list"]);
    rig.ask_all(
        follower,
        &["CONFIG SET standby yes", FOLLOW, "RPUSH list a"],
    );
    assert_contains(&rig.read(blocked), "-STANDBY");
    rig.expect_contains(queued, "EXEC", "STANDBY");
    rig.expect(follower, "LLEN list", ":1\r\n");
}

#[test]
fn follower_needs_the_right_to_turn_standby_off() {
    let (mut rig, _, other) = standby();
    rig.ask_all(
        other,
        &["ACL SETUSER app on >pw ~* &* +@all -@admin", "AUTH app pw"],
    );
    rig.expect_prefix(other, FOLLOW, "-NOPERM");
    assert_only_reads(&mut rig, other);
}

#[test]
fn follower_cannot_write_once_its_user_lacks_the_right() {
    for change in ["AUTH app pw", "ACL SETUSER default -config|set"] {
        let (mut rig, follower, _) = standby();
        rig.expect(follower, "ACL SETUSER app on >pw ~* &* +@all -@admin", OK);
        rig.expect(follower, "ACL SETUSER default -debug", OK);
        rig.expect(follower, "SET k 1", OK);
        rig.expect(follower, change, OK);
        assert_only_reads(&mut rig, follower);
    }
}

#[test]
fn restarted_standby_keeps_expired_keys_for_its_follower() {
    let (mut rig, follower, _) = standby();
    rig.expect(follower, "PEXPIREAT k 1", ":1\r\n");
    rig.ask_and_run(follower, "SAVE");
    let (mut rig, [client]) = Rig::boot("standby yes", rig.disk).with_clients();
    rig.advance_ms(1000);
    rig.expect(client, "EXISTS k", ":0\r\n");
    rig.expect(client, FOLLOW, OK);
    rig.expect(client, "PERSIST k", ":1\r\n");
}

#[test]
fn replica_of_a_standby_is_a_standby_after_a_failover() {
    let mut net = Net::replicated("standby yes\n");
    net.expect(0, FOLLOW, OK);
    net.expect(0, "SET k 1 PX 10", OK);
    net.advance_ms(100);
    net.expect(1, "REPLICAOF NO ONE", OK);
    net.advance_ms(1000);
    net.expect_prefix(1, "INCR k", "-STANDBY");
    net.expect(1, FOLLOW, OK);
    net.expect(1, "INCR k", ":2\r\n");
}

#[test]
fn standby_opens_no_slot_for_a_key_by_key_migration() {
    let (mut rig, [client]) = Rig::cluster(half_a_cluster(), "standby yes").with_clients();
    for state in ["0 MIGRATING", "16383 IMPORTING"] {
        let command = format!("CLUSTER SETSLOT {state} {}", node_id(b'b'));
        rig.expect_prefix(client, &command, "-STANDBY");
    }
}

#[test]
fn full_standby_has_a_margin_and_then_refuses_only_growth() {
    for (limit, full) in [("maxmemory 20mb", 20), ("maxmemory-rss 40mb", 24)] {
        let conf = format!("standby yes\n{limit}");
        let (mut rig, [follower]) = Rig::standalone(&conf).with_clients();
        rig.expect(follower, FOLLOW, OK);
        let mut is_refused = |key: &u32| {
            let reply = rig.ask(follower, &format!("SETRANGE {key} 1048000 x"));
            reply.starts_with("-OOM")
        };
        let held = (0..40).find(&mut is_refused).unwrap();
        assert!((full + 3..full + 7).contains(&held), "{limit}: {held}");
        rig.multi(
            follower,
            &["SELECT 0", "RPUSH shoal:standby:{a} x", "DEL 0"],
        );
        rig.expect(follower, "EXEC", "*3\r\n+OK\r\n:1\r\n:1\r\n");
    }
}

#[test]
fn standby_of_a_cache_takes_writes_that_are_ahead_of_their_evictions() {
    let conf = "standby yes\nmaxmemory 20mb\nmaxmemory-policy allkeys-lru";
    let (mut rig, [follower]) = Rig::standalone(conf).with_clients();
    rig.expect(follower, FOLLOW, OK);
    for key in 0..35 {
        rig.multi(follower, &[&format!("SETRANGE {key} 1048000 x")]);
        rig.expect(follower, "EXEC", "*1\r\n:1048001\r\n");
    }
    // A rebuild may still replace a value by a smaller one. This payload is rejected only later.
    rig.expect_contains(follower, "RESTORE 0 0 payload REPLACE", "-ERR");
    rig.expect_contains(follower, "RESTORE new 0 payload", "-OOM");
}

#[test]
fn managed_node_sizes_its_backlog_from_its_limit_unless_a_size_is_stated() {
    let mut rig = super::node_login::managed("");
    let client = rig.client();
    assert_eq!(rig.stat(client, "repl_backlog_size"), 64 << 20);
    rig.plane.set_container_memory(Some(256 << 20));
    assert_eq!(rig.stat(client, "repl_backlog_size"), 4 << 20);
    rig.expect_contains(client, "CONFIG GET repl-backlog-size", "1048576");
    for (conf, mebibytes) in [
        ("maxmemory-rss 1gb", 16),
        ("maxmemory-rss 1gb\nmaxmemory 128mb", 2),
        ("maxmemory-rss 1gb\nrepl-backlog-size 1mb", 1),
    ] {
        let (mut rig, [client]) = super::node_login::managed(conf).with_clients();
        assert_eq!(rig.stat(client, "repl_backlog_size"), mebibytes << 20);
    }
}
