//! Blocking list and sorted set commands: wakeups, serving order and timeouts.

use core::time::Duration;

use shoal_core::DataEvent;
use shoal_slots::{ClusterState, ClusterView, SlotSet};

use crate::support::{
    Rig, assert_contains, bulk, encode, half_a_cluster, node, split_cluster, whole_cluster,
};

fn pair(key: &str, value: &str) -> String {
    format!("*2\r\n{}{}", bulk(key), bulk(value))
}

#[test]
fn push_serves_blocked_clients_in_fifo_order() {
    let (mut rig, [a, b, c, other]) = Rig::standalone("").with_clients();
    for client in [a, b, c] {
        rig.block(client, "BLPOP k 0");
    }
    rig.expect(other, "RPUSH k 1 2", ":2\r\n");
    rig.expect_output(a, &pair("k", "1"));
    rig.expect_output(b, &pair("k", "2"));
    rig.expect_output(c, "");
    rig.expect(other, "EXISTS k", ":0\r\n");
    rig.expect(other, "RPUSH k 3", ":1\r\n");
    rig.expect_output(c, &pair("k", "3"));
}

#[test]
fn commands_pipelined_after_blpop_run_once_the_client_is_unblocked() {
    let (mut rig, [a, other]) = Rig::standalone("").with_clients();
    let pipeline = [encode("BLPOP k 0"), encode("PING"), encode("BLPOP k 0")].concat();
    assert_eq!(rig.send(a, &pipeline), "");
    rig.events.clear();
    rig.ask(other, "RPUSH k 1");
    let announced = |event: &DataEvent| matches!(event, DataEvent::Output(client) if *client == a);
    assert!(rig.has_event(announced));
    assert_eq!(rig.read(a), pair("k", "1") + "+PONG\r\n");
    rig.ask(other, "RPUSH k 2");
    rig.expect_output(a, &pair("k", "2"));
}

#[test]
fn blocking_pop_on_several_keys_pops_first_nonempty_key() {
    let (mut rig, [a, other]) = Rig::standalone("").with_clients();
    for (pushed, answer) in [("RPUSH y 1", pair("y", "1")), ("RPUSH x 1", pair("x", "1"))] {
        rig.block(a, "BRPOP x y x 0");
        rig.ask(other, pushed);
        rig.expect_output(a, &answer);
    }
    // If both keys become ready together, argument order decides, not push order.
    rig.block(a, "BLPOP x y 0");
    rig.ask_all(other, &["MULTI", "RPUSH y 2", "RPUSH x 1", "EXEC"]);
    rig.expect_output(a, &pair("x", "1"));
    rig.expect(other, "LLEN y", ":1\r\n");
}

#[test]
fn blocked_client_is_not_served_until_transaction_ends() {
    let (mut rig, [a, other]) = Rig::standalone("").with_clients();
    rig.block(a, "BLPOP k 0");
    rig.ask_all(other, &["MULTI", "RPUSH k 1", "DEL k", "EXEC"]);
    rig.expect_output(a, "");
    for command in ["MULTI", "RPUSH k 1", "LPUSH k 0", "LLEN k", "EXEC"] {
        rig.ask(other, command);
    }
    rig.expect_output(a, &pair("k", "0"));
}

#[test]
fn blocking_command_in_transaction_returns_null_immediately() {
    let (mut rig, [a]) = Rig::standalone("").with_clients();
    for command in [
        "MULTI",
        "BLPOP k 0",
        "BLMOVE k l LEFT LEFT 0",
        "BLMPOP 0 1 k LEFT",
    ] {
        rig.ask(a, command);
    }
    rig.expect(a, "EXEC", "*3\r\n*-1\r\n$-1\r\n*-1\r\n");
}

#[test]
fn blmove_wakes_client_blocked_on_destination() {
    let (mut rig, [a, b, c, d, other]) = Rig::standalone("").with_clients();
    rig.block(c, "BLPOP z 0");
    rig.block(b, "BLMOVE y z RIGHT LEFT 0");
    rig.block(a, "BRPOPLPUSH x y 0");
    rig.block(d, "BLPOP z 0");
    rig.expect(other, "RPUSH x 1", ":1\r\n");
    rig.expect_output(a, "$1\r\n1\r\n");
    rig.expect_output(b, "$1\r\n1\r\n");
    rig.expect_output(c, &pair("z", "1"));
    rig.expect_output(d, "");
    rig.expect(other, "EXISTS x y z", ":0\r\n");
}

#[test]
fn circular_blmove_chain_terminates() {
    let (mut rig, [a, b, other]) = Rig::standalone("").with_clients();
    rig.block(a, "BLMOVE x y LEFT RIGHT 0");
    rig.block(b, "BLMOVE y x LEFT RIGHT 0");
    rig.ask(other, "RPUSH x 1");
    rig.expect_output(a, "$1\r\n1\r\n");
    rig.expect_output(b, "$1\r\n1\r\n");
    rig.expect(other, "LRANGE x 0 -1", "*1\r\n$1\r\n1\r\n");
}

#[test]
fn commands_that_create_list_wake_blocked_client() {
    for ways in [
        &["RPUSH j 1", "RENAME j k"][..],
        &["RPUSH j 1", "RENAMENX j k"],
        &["RPUSH j 1", "COPY j k"],
        &["RPUSH j 1", "LMOVE j k LEFT LEFT"],
        &["RPUSH j 1", "RPOPLPUSH j k"],
        &["SELECT 1", "RPUSH k 1", "MOVE k 0"],
        &["SELECT 1", "RPUSH k 1", "SWAPDB 0 1"],
        &["SELECT 1", "RPUSH j 1", "COPY j k DB 0"],
        &["SET k text", "DEL k", "RPUSH k 1"],
        &["SET k text", "RPUSH j 1", "RENAME j k"],
        &["SET k text", "RPUSH j 1", "COPY j k REPLACE"],
    ] {
        let (mut rig, [a, other]) = Rig::standalone("").with_clients();
        rig.block(a, "BLPOP k 0");
        for command in ways {
            assert_eq!(rig.read(a), "", "before {command} of {ways:?}");
            let answer = rig.ask(other, command);
            assert!(!answer.starts_with('-'), "{command}: {answer}");
        }
        assert_eq!(rig.read(a), pair("k", "1"), "{ways:?}");
    }
}

#[test]
fn restore_of_list_wakes_blocked_client() {
    let (mut rig, [a, other]) = Rig::standalone("").with_clients();
    rig.ask(other, "RPUSH j 1");
    rig.write(other, &encode("DUMP j"));
    let dump = rig.read_bytes(other);
    let start = dump.iter().position(|byte| *byte == b'\n').expect("a bulk") + 1;
    let payload = &dump[start..dump.len() - 2];
    rig.block(a, "BLPOP k 0");
    assert_eq!(
        rig.call(other, &[b"RESTORE", b"k", b"0", payload]),
        "+OK\r\n"
    );
    rig.expect_output(a, &pair("k", "1"));
}

#[test]
fn push_in_other_database_does_not_wake_blocked_client() {
    let (mut rig, [a, other]) = Rig::standalone("").with_clients();
    rig.ask(a, "SELECT 3");
    rig.block(a, "BLPOP k 0");
    rig.ask(other, "RPUSH k 0");
    rig.expect_output(a, "");
    rig.ask(other, "SELECT 3");
    rig.ask(other, "RPUSH k 3");
    rig.expect_output(a, &pair("k", "3"));
}

#[test]
fn key_of_wrong_type_does_not_wake_blocked_client() {
    let (mut rig, [a, other]) = Rig::standalone("").with_clients();
    rig.block(a, "BLPOP k 0");
    for command in [
        "SET k 1",
        "DEL k",
        "SADD k 1",
        "DEL k",
        "HSET k f v",
        "DEL k",
    ] {
        rig.ask(other, command);
        assert_eq!(rig.read(a), "", "{command}");
    }
    rig.ask(other, "RPUSH k 1");
    rig.expect_output(a, &pair("k", "1"));
}

#[test]
fn key_wakes_only_clients_blocked_on_its_type() {
    let (mut rig, [list, zset, other]) = Rig::standalone("").with_clients();
    rig.block(zset, "BZPOPMIN k 0");
    rig.block(list, "BLPOP k 0");
    rig.ask(other, "RPUSH k 1");
    assert_eq!(
        (rig.read(list), rig.read(zset)),
        (pair("k", "1"), String::new())
    );
    rig.block(list, "BLPOP k 0");
    rig.ask(other, "ZADD k 5 m");
    let popped = "*3\r\n$1\r\nk\r\n$1\r\nm\r\n$1\r\n5\r\n";
    assert_eq!(
        (rig.read(list), rig.read(zset)),
        (String::new(), popped.to_owned())
    );
    // `BZMPOP` pops only `COUNT` members. The sorted set that remains must not wake the client that
    // is waiting for a list under the same key.
    rig.block(zset, "BZMPOP 0 1 k MAX COUNT 2");
    rig.ask_all(other, &["MULTI", "ZADD k 1 a 2 b 3 c", "EXEC"]);
    assert!(rig.read(zset).contains("$1\r\nc\r\n"));
    rig.expect(other, "ZCARD k", ":1\r\n");
    rig.expect_output(list, "");
}

#[test]
fn store_commands_wake_client_blocked_on_destination() {
    let (mut rig, [a, zset, other]) = Rig::standalone("").with_clients();
    rig.block(a, "BLPOP k 0");
    rig.ask(other, "SADD s 3 1 2");
    rig.ask(other, "SORT s STORE k");
    rig.expect_output(a, &pair("k", "1"));
    rig.block(zset, "BZPOPMAX z 0");
    rig.ask(other, "ZUNIONSTORE z 1 s");
    assert!(rig.read(zset).starts_with("*3\r\n$1\r\nz\r\n"));
    rig.block(zset, "BZPOPMIN z2 0");
    rig.ask(other, "ZRANGESTORE z2 z 0 -1");
    assert!(rig.read(zset).starts_with("*3\r\n$2\r\nz2\r\n"));
}

#[test]
fn blocking_timeout_fires_at_exact_millisecond() {
    for (timeout, millis) in [
        ("1", 1000),
        ("0.1", 100),
        ("0.001", 1),
        ("0.0001", 1),
        ("2.0005", 2001),
    ] {
        let (mut rig, [a]) = Rig::standalone("").with_clients();
        rig.advance_ms(7);
        rig.block(a, &format!("BLPOP k {timeout}"));
        rig.advance(Duration::from_micros(millis * 1000 - 1));
        assert_eq!(rig.read(a), "", "{timeout}");
        let due = rig.now.instant + Duration::from_micros(1);
        assert_eq!(rig.plane.poll_timeout(), Some(due), "{timeout}");
        rig.advance(Duration::from_micros(1));
        assert_eq!(rig.read(a), "*-1\r\n", "{timeout}");
    }
}

#[test]
fn client_blocked_without_timeout_is_exempt_from_idle_timeout() {
    let (mut rig, [a, other]) = Rig::standalone("timeout 10").with_clients();
    rig.block(a, "BLPOP k 0");
    rig.advance(Duration::from_secs(3600));
    rig.expect_output(a, "");
    let fresh = rig.client();
    rig.ask(fresh, "RPUSH k 1");
    rig.expect_output(a, &pair("k", "1"));
    assert!(
        rig.closed.contains(&other),
        "the idle client that is not blocked should time out"
    );
}

#[test]
fn blocking_timeout_returns_null_in_resp2_and_resp3() {
    for (hello, null) in [("HELLO 2", "*-1\r\n"), ("HELLO 3", "_\r\n")] {
        for command in [
            "BLPOP k 1",
            "BLMOVE k l LEFT LEFT 1",
            "BRPOPLPUSH k l 1",
            "BLMPOP 1 1 k LEFT",
        ] {
            let (mut rig, [a]) = Rig::standalone("").with_clients();
            rig.ask(a, hello);
            rig.block(a, command);
            rig.advance_ms(1000);
            assert_eq!(rig.read(a), null, "{command}");
        }
    }
}

#[test]
fn invalid_blocking_timeout_is_rejected() {
    let (mut rig, [a]) = Rig::standalone("").with_clients();
    for (timeout, text) in [
        ("x", "timeout is not a float or out of range"),
        ("", "timeout is not a float or out of range"),
        ("nan", "timeout is not a float or out of range"),
        ("-1", "timeout is negative"),
        ("-0.002", "timeout is negative"),
        ("-inf", "timeout is negative"),
        ("inf", "timeout is out of range"),
        ("1e300", "timeout is out of range"),
        ("9223372036854775807", "timeout is out of range"),
        ("9223372036854775", "timeout is out of range"),
    ] {
        let expected = format!("-ERR {text}\r\n");
        rig.expect(a, &format!("BLPOP k {timeout}"), &expected);
    }
    rig.block(a, "BLPOP k -0.0001");
}

#[test]
fn blpop_on_expired_key_blocks() {
    let (mut rig, [a, other]) = Rig::standalone("enable-debug-command yes").with_clients();
    rig.ask(other, "DEBUG SET-ACTIVE-EXPIRE 0");
    rig.ask(other, "RPUSH k old");
    rig.ask(other, "PEXPIRE k 10");
    rig.advance_ms(20);
    rig.block(a, "BLPOP k 0");
    rig.ask(other, "RPUSH k new");
    rig.expect_output(a, &pair("k", "new"));
}

#[test]
fn key_that_expires_during_transaction_does_not_serve_blocked_client() {
    let (mut rig, [a, other]) = Rig::standalone("enable-debug-command yes").with_clients();
    rig.ask(other, "DEBUG SET-ACTIVE-EXPIRE 0");
    rig.block(a, "BLPOP k 1");
    for command in [
        "MULTI",
        "RPUSH k 1",
        "PEXPIRE k 100",
        "DEBUG SLEEP 0.2",
        "LLEN k",
    ] {
        rig.ask(other, command);
    }
    // The clock is frozen during a transaction, so `LLEN` still finds the key.
    rig.expect(other, "EXEC", "*4\r\n:1\r\n:1\r\n+OK\r\n:1\r\n");
    rig.expect_output(a, "");
    rig.advance_ms(1000);
    rig.expect_output(a, "*-1\r\n");
}

#[test]
fn client_unblock_ends_blocking_command_with_null_or_error() {
    let (mut rig, [a, other]) = Rig::standalone("").with_clients();
    rig.block(a, "BLPOP k 0");
    rig.expect(other, "CLIENT UNBLOCK 1", ":1\r\n");
    rig.expect_output(a, "*-1\r\n");
    rig.expect(other, "CLIENT UNBLOCK 1", ":0\r\n");
    rig.block(a, "BLMOVE k l LEFT LEFT 0");
    rig.expect(other, "CLIENT UNBLOCK 1 TIMEOUT", ":1\r\n");
    rig.expect_output(a, "*-1\r\n");
    rig.block(a, "BLPOP k 0");
    rig.expect(other, "CLIENT UNBLOCK 1 ERROR", ":1\r\n");
    rig.expect_output(a, "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n");
    // The client is no longer blocked on the key.
    rig.ask(other, "RPUSH k 1");
    rig.expect_output(a, "");
    rig.expect(a, "LLEN k", ":1\r\n");
}

#[test]
fn disconnected_blocked_client_consumes_no_element() {
    let (mut rig, [a, b, other]) = Rig::standalone("").with_clients();
    rig.block(a, "BLPOP k 0");
    rig.block(b, "BLPOP k 0");
    rig.disconnect(a);
    rig.ask(other, "RPUSH k 1");
    rig.expect_output(b, &pair("k", "1"));
    rig.block(b, "BLPOP k 0");
    rig.expect(other, "CLIENT KILL ID 2", ":1\r\n");
    rig.expect(other, "RPUSH k 2", ":1\r\n");
    rig.expect(other, "LLEN k", ":1\r\n");
}

#[test]
fn write_pause_delays_serving_blocked_client() {
    let (mut rig, [a, other]) = Rig::standalone("").with_clients();
    let pipeline = [encode("BLPOP k 5"), encode("PING")].concat();
    assert_eq!(rig.send(a, &pipeline), "");
    for command in ["MULTI", "RPUSH k 1", "CLIENT PAUSE 1000 WRITE", "EXEC"] {
        rig.ask(other, command);
    }
    rig.expect_output(a, "");
    rig.expect(other, "LLEN k", ":1\r\n");
    rig.advance_ms(1000);
    assert_eq!(rig.read(a), pair("k", "1") + "+PONG\r\n");
}

#[test]
fn client_pause_does_not_extend_the_timeout_of_a_blocked_client() {
    let (mut rig, [a, b, other]) = Rig::standalone("").with_clients();
    rig.block(a, "BLPOP k 0");
    rig.block(b, "BLPOP k 5");
    for command in ["MULTI", "RPUSH k 1", "CLIENT PAUSE 1000 WRITE", "EXEC"] {
        rig.ask(other, command);
    }
    rig.advance_ms(1000);
    rig.expect_output(a, &pair("k", "1"));
    rig.expect_output(b, "");
    rig.advance_ms(3999);
    rig.expect_output(b, "");
    rig.advance_ms(1);
    rig.expect_output(b, "*-1\r\n");
}

#[test]
fn blocking_timeout_fires_during_client_pause() {
    let (mut rig, [a, other]) = Rig::standalone("").with_clients();
    rig.block(a, "BLPOP k 1");
    rig.ask(other, "CLIENT PAUSE 10000 ALL");
    rig.advance_ms(1000);
    rig.expect_output(a, "*-1\r\n");
}

#[test]
fn replicaof_unblocks_and_disconnects_blocked_clients() {
    let (mut rig, [a, other]) = Rig::standalone("").with_clients();
    rig.block(a, "BLPOP k 0");
    rig.ask(other, "REPLICAOF 127.0.0.1 7001");
    let expected = "-UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)\r\n";
    rig.expect_output(a, expected);
    assert!(
        rig.closed.contains(&a),
        "the client should be disconnected so that it finds the new primary"
    );
}

#[test]
fn blocked_clients_appear_in_info_and_client_list() {
    let (mut rig, [a, b, other]) = Rig::standalone("").with_clients();
    rig.block(a, "BLPOP k l 0");
    rig.block(b, "BLPOP k 10");
    let info = rig.ask(other, "INFO clients");
    for line in [
        "blocked_clients:2\r\n",
        "clients_in_timeout_table:1\r\n",
        "total_blocking_keys:2\r\n",
        "total_blocking_keys_on_nokey:0\r\n",
    ] {
        assert_contains(&info, line);
    }
    let list = rig.ask(other, "CLIENT LIST ID 1");
    assert_contains(&list, " flags=b ");
    assert_contains(&list, " cmd=blpop ");
    rig.ask(other, "RPUSH k 1");
    rig.advance_ms(10_000);
    let info = rig.ask(other, "INFO clients");
    assert_contains(&info, "blocked_clients:0\r\n");
    assert_contains(&info, "total_blocking_keys:0\r\n");
    rig.expect_contains(other, "INFO commandstats", "cmdstat_blpop:calls=2,");
}

#[test]
fn client_reply_skip_suppresses_reply_of_blocked_command() {
    let (mut rig, [a, other]) = Rig::standalone("").with_clients();
    rig.ask(a, "CLIENT REPLY SKIP");
    let pipeline = [encode("BLPOP k 0"), encode("PING")].concat();
    assert_eq!(rig.send(a, &pipeline), "");
    rig.ask(other, "RPUSH k 1");
    rig.expect_output(a, "+PONG\r\n");
    rig.expect(other, "EXISTS k", ":0\r\n");
}

#[test]
fn served_blocking_command_propagates_as_nonblocking_equivalent() {
    let (mut rig, [a, b, replica, other]) = Rig::standalone("repl-diskless-sync no").with_clients();
    rig.ask(replica, "REPLCONF capa psync2");
    rig.ask(replica, "PSYNC ? -1");
    rig.block(a, "BRPOP k 0");
    rig.block(b, "BLMOVE j k LEFT RIGHT 0");
    rig.read_bytes(replica);
    rig.ask(other, "RPUSH j 1");
    let expected = ["SELECT 0", "RPUSH j 1", "LMOVE j k LEFT RIGHT", "RPOP k"];
    let expected: Vec<u8> = expected
        .iter()
        .flat_map(|command| encode(command))
        .collect();
    rig.expect_output(replica, &String::from_utf8_lossy(&expected));
}

#[test]
fn client_blocked_on_lost_slot_receives_moved() {
    let (mut rig, [stays, goes, follows]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.block(stays, "BLPOP bar 0");
    rig.block(goes, "BLPOP foo {foo}2 0");
    rig.send(follows, &[encode("BLPOP foo 0"), encode("PING")].concat());
    rig.set_view(half_a_cluster());
    rig.expect_output(stays, "");
    rig.expect_output(goes, "-MOVED 12182 127.0.0.1:21301\r\n");
    rig.expect_output(follows, "-MOVED 12182 127.0.0.1:21301\r\n+PONG\r\n");
    let other = rig.client();
    rig.ask(other, "RPUSH bar 1");
    rig.expect_output(stays, &pair("bar", "1"));
}

#[test]
fn blocked_client_receives_clusterdown_when_slot_is_not_served() {
    let (mut rig, [a, b]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.block(a, "BLPOP foo 0");
    let low = "0-8191".parse().expect("a range of slots");
    let uncovered = split_cluster(&low, Some(&SlotSet::new()));
    rig.set_view(uncovered);
    rig.expect_output(a, "-CLUSTERDOWN Hash slot not served\r\n");
    rig.block(b, "BLPOP bar 0");
    let mut builder = ClusterView::builder(node(0));
    let me = builder.myself();
    builder.table_mut().assign(&SlotSet::full(), me);
    builder.state(ClusterState::Fail);
    rig.set_view(builder.build());
    rig.expect_output(b, "-CLUSTERDOWN The cluster is down\r\n");
}

/// Swaps an expired key into the database in which a client is blocked on that key. Returns the
/// reply to `DBSIZE` for that database.
fn dbsize_after_swapping_in_expired_key(version: &str) -> String {
    let options = format!("enable-debug-command yes\nencoding-version {version}");
    let (mut rig, [a, other]) = Rig::standalone(&options).with_clients();
    rig.ask(other, "DEBUG SET-ACTIVE-EXPIRE 0");
    rig.ask(a, "SELECT 9");
    rig.block(a, "BRPOP k 0");
    rig.ask(other, "RPUSH k 1");
    rig.ask(other, "PEXPIRE k 100");
    rig.advance_ms(101);
    rig.expect(other, "DBSIZE", ":1\r\n");
    rig.expect(other, "SWAPDB 0 9", "+OK\r\n");
    assert_eq!(rig.read(a), "", "the client should stay blocked");
    rig.ask(other, "SELECT 9");
    let keys = rig.ask(other, "DBSIZE");
    rig.ask(other, "RPUSH k 2");
    rig.expect_output(a, &pair("k", "2"));
    keys
}

/// `SWAPDB` does not delete the expired key either.
#[test]
fn client_stays_blocked_when_swapdb_brings_in_a_list_that_has_expired() {
    assert_eq!(dbsize_after_swapping_in_expired_key("7.2"), ":1\r\n");
}

#[test]
fn swapdb_deletes_an_expired_list_that_has_blocked_clients_when_emulating_redis_7_0() {
    assert_eq!(dbsize_after_swapping_in_expired_key("7.0"), ":0\r\n");
}
