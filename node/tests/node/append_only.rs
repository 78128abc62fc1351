//! The append-only log of a real process: exchanged with redis-server, cut in the middle, kept by a replica.

use std::path::Path;

use crate::harness::{Client, Server, shoal, tool};

const LOGGED: &[&str] = &[
    "--appendonly",
    "yes",
    "--save",
    "",
    "--enable-debug-command",
    "yes",
];

/// A bit of everything.
fn fill(client: &mut Client) {
    let long = "x".repeat(300);
    for n in 0..200 {
        let n = n.to_string();
        client.text(&["SET", &format!("string:{n}"), &n]);
        client.text(&["RPUSH", "list", &n, &long]);
        client.text(&["SADD", "numbers", &n]);
        client.text(&["SADD", "set", &format!("member:{n}")]);
        client.text(&["HSET", "hash", &n, &long]);
        client.text(&["ZADD", "zset", &n, &format!("member:{n}")]);
        client.text(&["XADD", "stream", &format!("1-{n}1"), "field", &n]);
        client.text(&["PFADD", "hll", &n]);
    }
    for words in [
        &["SET", "late", "x", "PX", "100000000"][..],
        &["XGROUP", "CREATE", "stream", "group", "0"],
        &[
            "XREADGROUP",
            "GROUP",
            "group",
            "me",
            "COUNT",
            "3",
            "STREAMS",
            "stream",
            ">",
        ],
        &["HSET", "small", "a", "1"],
        &["ZADD", "small:zset", "1.5", "a", "inf", "b"],
        &["SELECT", "3"],
        &["SET", "elsewhere", "1"],
        &["MULTI"],
        &["INCR", "elsewhere"],
        &["LPUSH", "other", "a"],
        &["EXEC"],
        &["SELECT", "0"],
    ] {
        client.text(words);
    }
}

/// Moves a log from one program to the other, before and after a rewrite.
fn exchange(from: &Path, to: &Path, preamble: &str) {
    let words = [LOGGED, &["--aof-use-rdb-preamble", preamble]].concat();
    for rewritten in [false, true] {
        let mut first = Server::start_program(from, &words);
        let mut client = first.client();
        fill(&mut client);
        if rewritten {
            client.text(&["BGREWRITEAOF"]);
            client.wait_until(&["INFO", "persistence"], |info| {
                info.contains("aof_rewrite_in_progress:0")
                    && info.contains("aof_rewrite_scheduled:0")
            });
            client.text(&["SET", "after", "the rewrite"]);
        }
        let digest = client.text(&["DEBUG", "DIGEST"]);
        first.signal("TERM");
        first.wait_for_end();
        let second = Server::start_on(to, &words, first.home.path());
        let mut client = second.client();
        assert_eq!(
            client.text(&["DEBUG", "DIGEST"]),
            digest,
            "{from:?} {preamble} {rewritten}"
        );
        // And it goes on.
        client.text(&["SET", "from", "the other"]);
        client.text(&["DEBUG", "LOADAOF"]);
        assert_eq!(client.text(&["GET", "from"]), "the other");
    }
}

#[test]
fn redis_server_reads_our_logs_and_we_read_its() {
    let Some(real) = tool("redis-server") else {
        return;
    };
    for preamble in ["yes", "no"] {
        exchange(&real, &shoal(), preamble);
        exchange(&shoal(), &real, preamble);
    }
}

#[test]
fn a_log_that_was_cut_is_repaired_or_refused() {
    let mut server = Server::start(LOGGED);
    let mut client = server.client();
    for n in 0..50 {
        client.text(&["SET", &format!("key:{n}"), "value"]);
    }
    server.terminate();
    let file = server.file("appendonlydir/appendonly.aof.1.incr.aof");
    let whole = std::fs::read(&file).unwrap();
    for len in (0..whole.len()).step_by(whole.len() / 12) {
        std::fs::write(&file, &whole[..len]).unwrap();
        server.restart();
        let mut client = server.client();
        let keys = client.number(&["DBSIZE"]);
        assert!(keys <= 50);
        for n in 0..keys {
            assert_eq!(client.text(&["GET", &format!("key:{n}")]), "value");
        }
        server.kill();
    }
    std::fs::write(&file, [&whole[..], b"!!!\r\n"].concat()).unwrap();
    let mut refused = Server::start_silently_on(&shoal(), LOGGED, server.home.path());
    assert!(!refused.wait_for_end().success());
    let log = refused.log();
    assert_contains!(log, "Bad file format reading the append only file");
    assert_contains!(log, &format!("at offset {}", whole.len()));
}

#[test]
fn a_replica_keeps_a_log_of_what_it_copies() {
    let primary = Server::start(&["--save", "", "--enable-debug-command", "yes"]);
    let mut client = primary.client();
    fill(&mut client);
    let port = primary.port.to_string();
    let words = [LOGGED, &["--replicaof", "127.0.0.1", &port]].concat();
    let mut replica = Server::start(&words);
    replica.wait_for_log("Background AOF rewrite finished successfully");
    client.text(&["SET", "during", "the stream"]);
    client.text(&["PUBLISH", "channel", "message"]);
    for words in [&["MULTI"][..], &["INCR", "a"], &["INCR", "b"], &["EXEC"]] {
        client.text(words);
    }
    let digest = client.text(&["DEBUG", "DIGEST"]);
    let mut copy = replica.client();
    copy.wait_until(&["DEBUG", "DIGEST"], |theirs| theirs == digest);
    replica.terminate();
    let log = std::fs::read(replica.file("appendonlydir/appendonly.aof.2.incr.aof"));
    let log = String::from_utf8_lossy(&log.unwrap()).into_owned();
    assert!(log.contains("MULTI") && !log.contains("PUBLISH"), "{log}");
    let alone = Server::start_on(&shoal(), LOGGED, replica.home.path());
    assert_eq!(alone.client().text(&["DEBUG", "DIGEST"]), digest);
}
