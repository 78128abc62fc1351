//! The AOF of a real process: compatibility with Redis, truncation, and the AOF of a replica.

use std::path::Path;

use crate::harness::{
    Client, Server, expect_failure, expect_success, shoal, shoal_command, tool, words,
};

const AOF_OPTIONS: &[&str] = &[
    "--appendonly",
    "yes",
    "--save",
    "",
    "--enable-debug-command",
    "yes",
];

/// Writes keys of every type, in two databases.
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
    for line in [
        "SET late x PX 100000000",
        "XGROUP CREATE stream group 0",
        "XREADGROUP GROUP group me COUNT 3 STREAMS stream >",
        "HSET small a 1",
        "ZADD small:zset 1.5 a inf b",
        "SELECT 3",
        "SET elsewhere 1",
        "MULTI",
        "INCR elsewhere",
        "LPUSH other a",
        "EXEC",
        "SELECT 0",
    ] {
        client.text(&words(line));
    }
}

/// Checks that `to` loads an AOF written by `from`, both with and without a rewrite.
fn assert_aof_loads(from: &Path, to: &Path, preamble: &str) {
    let args = [AOF_OPTIONS, &["--aof-use-rdb-preamble", preamble]].concat();
    for rewritten in [false, true] {
        let mut first = Server::start_program(from, &args);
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
        first.wait_for_exit();
        let second = Server::start_on(to, &args, first.home.path());
        let mut client = second.client();
        assert_eq!(
            client.text(&["DEBUG", "DIGEST"]),
            digest,
            "{from:?} {preamble} {rewritten}"
        );
        // The loaded AOF must also accept new writes.
        client.text(&["SET", "from", "the other"]);
        client.text(&["DEBUG", "LOADAOF"]);
        assert_eq!(client.text(&["GET", "from"]), "the other");
    }
}

#[test]
#[ignore = "needs redis-server"]
fn aof_is_compatible_with_redis_in_both_directions() {
    let real = tool("redis-server");
    for preamble in ["yes", "no"] {
        assert_aof_loads(&real, &shoal(), preamble);
        assert_aof_loads(&shoal(), &real, preamble);
    }
}

#[test]
fn truncated_aof_loads_and_corrupt_aof_fails_startup() {
    let mut server = Server::start(AOF_OPTIONS);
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
    let mut refused = Server::start_on_without_waiting(&shoal(), AOF_OPTIONS, server.home.path());
    assert!(!refused.wait_for_exit().success());
    let log = refused.log();
    assert_contains!(log, "Bad file format reading the append only file");
    assert_contains!(log, &format!("at offset {}", whole.len()));
}

#[test]
#[ignore = "slow"]
fn replica_aof_contains_replicated_writes_but_not_publish() {
    let primary = Server::start(&["--save", "", "--enable-debug-command", "yes"]);
    let mut client = primary.client();
    fill(&mut client);
    let port = primary.port.to_string();
    let args = [AOF_OPTIONS, &["--replicaof", "127.0.0.1", &port]].concat();
    let mut replica = Server::start(&args);
    replica.wait_for_log("Background AOF rewrite finished successfully");
    client.text(&["SET", "during", "the stream"]);
    client.text(&["PUBLISH", "channel", "message"]);
    for args in [&["MULTI"][..], &["INCR", "a"], &["INCR", "b"], &["EXEC"]] {
        client.text(args);
    }
    let digest = client.text(&["DEBUG", "DIGEST"]);
    let mut copy = replica.client();
    copy.wait_until(&["DEBUG", "DIGEST"], |theirs| theirs == digest);
    replica.terminate();
    let log = std::fs::read(replica.file("appendonlydir/appendonly.aof.2.incr.aof"));
    let log = String::from_utf8_lossy(&log.unwrap()).into_owned();
    assert!(log.contains("MULTI") && !log.contains("PUBLISH"), "{log}");
    let alone = Server::start_on(&shoal(), AOF_OPTIONS, replica.home.path());
    assert_eq!(alone.client().text(&["DEBUG", "DIGEST"]), digest);
}

#[test]
fn edited_aof_loads_only_after_the_edit_is_accepted() {
    let mut first = Server::start(AOF_OPTIONS);
    let mut client = first.client();
    for line in ["SET kept 1", "FLUSHALL", "SET later 2"] {
        client.text(&words(line));
    }
    first.signal("TERM");
    first.wait_for_exit();
    let directory = first.home.path().join("appendonlydir");
    let manifest = directory.join("appendonly.aof.manifest");
    let edit = |path: &Path, from: &str, to: &str| {
        let text = std::fs::read_to_string(path).unwrap();
        assert_contains!(text, from);
        std::fs::write(path, text.replace(from, to)).unwrap();
    };
    let check = |flags: &[&str]| {
        let output = shoal_command(&["check-aof"])
            .args(flags)
            .arg(&manifest)
            .output()
            .unwrap();
        (
            output.status.success(),
            String::from_utf8(output.stdout).unwrap(),
        )
    };
    edit(
        &directory.join("appendonly.aof.1.incr.aof"),
        "*1\r\n$8\r\nFLUSHALL\r\n",
        "",
    );
    expect_failure(check(&[]), "--accept-edit");
    edit(&manifest, "seq 1 type i", "seq 2 type i");
    expect_failure(check(&[]), "manifest has a wrong checksum");
    for _ in 0..2 {
        expect_success(check(&["--accept-edit"]));
        expect_success(check(&[]));
    }
    let second = Server::start_on(&shoal(), AOF_OPTIONS, first.home.path());
    assert_eq!(second.client().text(&["EXISTS", "kept", "later"]), "2");
}
