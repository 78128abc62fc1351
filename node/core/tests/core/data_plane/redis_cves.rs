//! Regression tests for Redis CVEs. Lua CVEs are tested in `shoal-script`, and some others with the
//! feature that they affect.

use crate::support::Rig;

/// The Lua debugger of Redis read beyond the end of a malformed request.
#[test]
fn cve_2021_32672_script_debug_is_rejected() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    for mode in ["YES", "SYNC"] {
        rig.expect_prefix(client, &format!("SCRIPT DEBUG {mode}"), "-ERR");
    }
    // The connection is not in debugger mode, so `EVAL` runs normally.
    rig.expect(client, "EVAL return(1) 0", ":1\r\n");
}

/// In Redis, glob patterns with many `*` took exponential time to match.
#[test]
fn cve_2022_36021_glob_with_many_stars_does_not_hang() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.call(client, &[b"SET", &[b'a'; 2000], b"1"]);
    let pattern = [b"a*".repeat(500), b"b".to_vec()].concat();
    assert_eq!(rig.call(client, &[b"KEYS", &pattern]), "*0\r\n");
    let scan = rig.call(client, &[b"SCAN", b"0", b"MATCH", &pattern]);
    assert!(scan.ends_with("*0\r\n"), "{scan}");
}

/// In Redis, very long glob patterns overflowed the stack.
#[test]
fn cve_2024_31228_long_glob_does_not_overflow_stack() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let name = [b'a'; 1_000];
    rig.call(client, &[b"SET", &name, b"1"]);
    for part in [&b"*?"[..], b"*", b"[a-z]*", b"\\a*"] {
        let pattern = part.repeat(100_000);
        for command in [
            &[b"KEYS", &pattern[..]][..],
            &[b"SCAN", b"0", b"MATCH", &pattern],
            &[b"CONFIG", b"GET", &pattern],
            &[b"COMMAND", b"LIST", b"FILTERBY", b"PATTERN", &pattern],
            &[b"FUNCTION", b"LIST", b"LIBRARYNAME", &pattern],
            &[b"ACL", b"SETUSER", b"u", &[b"~", &pattern[..]].concat()],
            &[b"ACL", b"DRYRUN", b"u", b"GET", &name],
        ] {
            let reply = rig.call(client, command);
            assert!(!reply.is_empty(), "{:?}", command.first());
        }
        let listener = rig.client();
        rig.call(listener, &[b"PSUBSCRIBE", &pattern]);
        rig.call(client, &[b"PUBLISH", &name, b"1"]);
    }
    rig.expect(client, "DBSIZE", ":1\r\n");
}

/// In Redis, a huge count for `HRANDFIELD` and similar commands overflowed when it was negated or
/// doubled.
#[test]
fn cve_2023_22458_and_25155_huge_random_member_count_is_rejected() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.ask_all(client, &["HSET h f v", "ZADD z 1 m", "SADD s m"]);
    for command in [
        "HRANDFIELD h -9223372036854775808 WITHVALUES",
        "HRANDFIELD h -9223372036854775808",
        "ZRANDMEMBER z -9223372036854775808 WITHSCORES",
        "ZRANDMEMBER z -9223372036854775808",
        "SRANDMEMBER s -9223372036854775808",
        "HRANDFIELD h -4611686018427387905 WITHVALUES",
        "ZRANDMEMBER z -4611686018427387905 WITHSCORES",
    ] {
        let reply = rig.ask(client, command);
        let refused = reply.starts_with("-ERR value is out of range");
        assert!(refused, "{command}: {reply}");
    }
}

/// In Redis, `MSETNX` with a repeated key crashed the server with a failed assertion.
#[test]
fn cve_2023_28425_msetnx_with_duplicate_key_succeeds() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.expect(client, "MSETNX k 1 k 2", ":1\r\n");
    rig.expect(client, "GET k", "$1\r\n2\r\n");
}

/// In Redis, extracting the keys of a malformed command returned positions outside of the argument
/// list.
#[test]
fn cve_2023_36824_key_extraction_from_malformed_command_does_not_panic() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    for command in [
        "SORT abc STORE invalid STORE stillbad STORE def",
        "EVAL x 9223372036854775807 k",
        "EVAL x -1 k",
        "ZUNIONSTORE d 2147483647 a b",
        "LMPOP 4294967297 k LEFT",
        "XREAD STREAMS a",
        "XREADGROUP GROUP a b STREAMS a b c",
        "MIGRATE h 1  0 1 KEYS",
        "GEORADIUS k 1 1 1 m STORE",
    ] {
        for about in ["GETKEYS", "GETKEYSANDFLAGS"] {
            let reply = rig.ask(client, &format!("COMMAND {about} {command}"));
            assert!(!reply.is_empty(), "{command}");
        }
        rig.ask(client, "ACL SETUSER u on ~k +@all");
        let reply = rig.ask(client, &format!("ACL DRYRUN u {command}"));
        assert!(!reply.is_empty(), "{command}");
    }
}

/// In Redis, `SORT_RO` revealed the values of keys that the user was not allowed to read.
#[test]
fn cve_2023_41053_sort_cannot_read_denied_keys() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.ask(client, "SET secret 1");
    rig.ask(client, "RPUSH own secret");
    rig.ask(client, "ACL SETUSER u on nopass ~own +@all");
    let spy = rig.client();
    rig.ask(spy, "AUTH u x");
    for command in [
        "SORT_RO own BY nosort GET *",
        "SORT_RO own BY *",
        "SORT own BY nosort GET *",
    ] {
        let reply = rig.ask(spy, command);
        assert!(
            reply.starts_with("-ERR") || reply.starts_with("-NOPERM"),
            "{command}: {reply}"
        );
    }
}

/// In Redis, a blocked client could be evicted for its memory usage while it was being unblocked.
#[test]
fn cve_2026_23479_evicting_client_while_unblocking_it_does_not_panic() {
    let (mut rig, [waiting]) = Rig::standalone("maxmemory-clients 200kb").with_clients();
    rig.ask(waiting, "BLPOP l 0");
    let client = rig.client();
    let large = vec![b'x'; 150_000];
    for _ in 0..3 {
        rig.call(client, &[b"RPUSH", b"l", &large]);
    }
    let other = rig.client();
    rig.expect(other, "PING", "+PONG\r\n");
}
