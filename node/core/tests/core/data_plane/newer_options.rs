//! Options of Redis 8 and Valkey 9 that change the behavior of commands.

use shoal_core::MemoryStats;

use crate::support::net::Net;
use crate::support::{Rig, assert_contains};

#[test]
fn lrm_policy_resets_the_idle_time_only_when_a_key_is_modified() {
    // Each command, and whether it resets the idle time of `k`, as in Redis 8.8.
    for (command, is_modified) in [
        ("GET k", false),
        ("TOUCH k", false),
        ("SETNX k 2", false),
        ("COPY k other", false),
        ("EVAL return(redis.call('GET','k')) 0", false),
        ("SET k 2", true),
        ("INCR k", true),
        ("EXPIRE k 100", true),
        ("EVAL return(redis.call('INCR','k')) 0", true),
    ] {
        let mut net = Net::start(2, "maxmemory-policy allkeys-lrm");
        net.ask(1, "REPLICAOF 127.0.0.1 7000");
        net.ask(0, "SET k 1");
        net.advance_ms(3000);
        net.ask(0, command);
        for server in [0, 1] {
            let idle = net.ask(server, "OBJECT IDLETIME k");
            assert!(idle.starts_with(':'), "{idle}");
            assert_eq!(
                idle == ":0\r\n",
                is_modified,
                "{command} on {server}: {idle}"
            );
        }
    }
}

#[test]
fn lrm_policy_evicts_a_key_that_is_read_before_one_that_is_written() {
    for (policy, evicted) in [
        ("allkeys-lru", "written"),
        ("allkeys-lrm", "read"),
        ("volatile-lrm", "written"),
    ] {
        let options = format!("maxmemory-policy {policy}\nmaxmemory-samples 64");
        let (mut rig, [client]) = Rig::standalone(&options).with_clients();
        let value = "v".repeat(500_000);
        rig.ask(client, &format!("SET read {value}"));
        rig.advance_ms(2000);
        rig.ask(client, &format!("SET written {value} EX 1000"));
        rig.advance_ms(2000);
        rig.ask(client, "STRLEN read");
        let stats = MemoryStats {
            allocated: 4_000_000,
            ..MemoryStats::default()
        };
        rig.plane.set_memory_stats(stats);
        rig.ask(client, "CONFIG SET maxmemory 3900000");
        rig.advance_ms(10);
        assert_eq!(rig.ask(client, "DBSIZE"), ":1\r\n", "{policy}");
        assert_eq!(
            rig.ask(client, &format!("EXISTS {evicted}")),
            ":0\r\n",
            "{policy}"
        );
    }
}

#[test]
fn getfenv_and_setfenv_exist_only_if_the_insecure_api_is_enabled() {
    let library = "#!lua name=lib\nlocal kept\nredis.register_function('f', function() \
                   kept = kept or getfenv return type(kept) end)";
    for (options, mut exists) in [("", false), ("lua-enable-deprecated-api yes", true)] {
        let options = format!("enable-protected-configs yes\n{options}");
        let (mut rig, [client]) = Rig::standalone(&options).with_clients();
        rig.call(client, &[b"FUNCTION", b"LOAD", library.as_bytes()]);
        let sha = rig.ask(client, "SCRIPT LOAD return(type(setfenv))");
        let by_sha = format!("EVALSHA {} 0", sha.lines().nth(1).unwrap());
        for _ in 0..3 {
            for command in ["FCALL f 0", &by_sha, "EVAL return(type(getfenv)) 0"] {
                let reply = rig.ask(client, command);
                let expected = if exists {
                    "$8\r\nfunction"
                } else {
                    "nonexistent global"
                };
                assert!(reply.contains(expected), "{command}: {reply}");
            }
            exists = !exists;
            let value = if exists { "yes" } else { "no" };
            let reply = rig.ask(
                client,
                &format!("CONFIG SET lua-enable-insecure-api {value}"),
            );
            assert_eq!(reply, "+OK\r\n");
        }
    }
}

#[test]
fn logged_command_is_shortened_to_the_configured_limits() {
    let options = "commandlog-request-larger-than 0\n\
                   slowlog-entry-max-argc 3\nslowlog-entry-max-string-len 4";
    let (mut rig, [client]) = Rig::standalone(options).with_clients();
    rig.ask(client, "MGET abcdefg b c d");
    let log = rig.ask(client, "COMMANDLOG GET 1 large-request");
    let args = "MGET\r\n$22\r\nabcd... (3 more bytes)\r\n$22\r\n... (3 more arguments)\r\n";
    assert_contains(&log, args);
}

#[test]
fn stream_adopts_the_idmp_options_of_the_primary_at_first_use() {
    let mut net = Net::start(2, "");
    net.ask(1, "CONFIG SET stream-idmp-duration 7 stream-idmp-maxsize 7");
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(1000);
    for command in [
        "XADD early IDMP p 1 * f v",
        "CONFIG SET stream-idmp-duration 50 stream-idmp-maxsize 2",
        "XADD early IDMP p 2 * f v",
        "XADD late IDMP p 1 * f v",
        "XADD tuned * f v",
        "XCFGSET tuned IDMP-MAXSIZE 9",
        "CONFIG SET stream-idmp-duration 60",
        "XADD late IDMP p 2 * f v",
        "XADD late IDMP p 3 * f v",
    ] {
        assert!(!net.ask(0, command).starts_with('-'), "{command}");
    }
    for (key, duration, size, tracked) in [
        ("early", 100, 100, 2),
        ("late", 50, 2, 2),
        ("tuned", 50, 9, 0),
    ] {
        for server in [0, 1] {
            let info = net.ask(server, &format!("XINFO STREAM {key}"));
            for (field, value) in [
                ("idmp-duration", duration),
                ("idmp-maxsize", size),
                ("iids-tracked", tracked),
            ] {
                assert!(
                    info.contains(&format!("{field}\r\n:{value}\r\n")),
                    "{key}: {info}"
                );
            }
        }
    }
}
