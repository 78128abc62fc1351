//! The manual's page on unsharded databases, with real nodes.

use std::path::Path;

use super::{ProxyProcess, check, connect, expect_closed};
use crate::harness::cluster::{Node, wait_long};
use crate::harness::{
    Client, Server, expect_success, free_port, output_text, path_of, request, run, run_shoal,
    text_of, with_each_peer, words,
};
use crate::managed::{founded, serving_node, wait_until_serving};

/// The slots of the databases 1, 2 and 3.
const SLOTS: [&str; 3] = ["8224", "4128", "12320"];
const SEEDED: &str = "cluster-unsharded-databases 1-3";

fn three_shards(lines: &[&str]) -> Vec<Node> {
    founded(3, &[lines, &["cluster-autopilot-replicas 0"]].concat())
}

fn select(port: u16, db: &str) -> Client {
    let mut client = connect(port).long_timeout();
    client.ok(&["SELECT", db]);
    client
}

/// Waits until all `nodes` have the unsharded databases `set`, and starts a proxy for them.
fn proxy_for(nodes: &[Node], set: &str) -> ProxyProcess {
    for node in nodes {
        let field = || node.info_field(&["CLUSTER", "INFO"], "cluster_unsharded_databases");
        wait_long("the setting", || field().unwrap_or_default() == set);
    }
    ProxyProcess::start(&nodes[0].address(), &[super::SPLIT_ARG])
}

/// Returns the number of keys that each node has in `slot` of database `db`, and in all of `db`.
fn counts(nodes: &[Node], db: &str, slot: &str) -> Vec<[u64; 2]> {
    let count = |node: &Node| {
        let mut client = select(node.port, db);
        // A node refuses both commands until it has learned that a change is complete.
        [&["CLUSTER", "COUNTKEYSINSLOT", slot][..], &["DBSIZE"]]
            .map(|command| wait_long("a count", || client.text(command).parse::<u64>().ok()))
    };
    let mut counts = Vec::from_iter(nodes.iter().map(count));
    counts.sort_unstable();
    counts
}

fn change(node: &Node, set: &str) -> String {
    let command = ["CLUSTER", "CONFIG-SET", "cluster-unsharded-databases", set];
    let mut client = node.client().long_timeout();
    wait_long("the voters to decide", || {
        Some(client.text(&command)).filter(|it| !it.starts_with("-TRYAGAIN"))
    })
}

#[test]
#[ignore = "slow"]
fn unsharded_database_behaves_like_one_of_a_standalone_server() {
    let nodes = three_shards(&[SEEDED]);
    let proxy = proxy_for(&nodes, "1-3");
    check(&mut select(proxy.port, "0"), &[("MSET a 0 b 0", "OK")]);
    for (db, slot) in ["1", "2", "3"].into_iter().zip(SLOTS) {
        check(
            &mut select(proxy.port, db),
            &[
                ("MSETNX a 1 b 2 c 3", "1"),
                ("WATCH a b", "OK"),
                ("MULTI", "OK"),
                ("RENAME c d", "QUEUED"),
                ("RPUSH list a b", "QUEUED"),
                ("DBSIZE", "QUEUED"),
                ("EXEC", "OK 2 4"),
                ("SORT list BY nosort GET *", "1 2"),
                ("EVAL return(#redis.call('KEYS','*')) 0", "4"),
                ("EVAL return(redis.call('INCR','d')) 1 a", "4"),
                ("EVAL return(7) 0", "7"),
                (
                    "SCRIPT EXISTS bc70ae583496ef68242126e5f723b4224435af02",
                    "1",
                ),
                ("BRPOP empty list 0", "list b"),
                ("SCAN 0 MATCH d COUNT 100", "0 d"),
                ("MOVE a 0", "-CROSSSLOT"),
                ("COPY a x DB 0", "-CROSSSLOT"),
                ("EVAL return(redis.call('FLUSHALL')) 0", "-ERR"),
            ],
        );
        assert_eq!(counts(&nodes, db, slot), [[0, 0], [0, 0], [4, 4]]);
        let mut direct = select(nodes[0].port, db);
        assert_eq!(direct.text(&words("CLUSTER KEYSLOT any")), slot);
    }
    check(
        &mut select(proxy.port, "2"),
        &[
            ("EVAL return(redis.call('FLUSHDB')) 0", "OK"),
            ("DBSIZE", "0"),
            ("SELECT 1", "OK"),
            ("DBSIZE", "4"),
            ("SELECT 0", "OK"),
            ("DBSIZE", "2"),
        ],
    );
    let refusal = select(proxy.port, "0").text(&words("RENAME a b"));
    assert_contains!(refusal, "shoal unshard");

    // A shard channel has a slot of its own, but must not make the proxy split the transaction.
    let splitting = ProxyProcess::start(&nodes[0].address(), &["--proxy-transactions", "split"]);
    check(
        &mut select(splitting.port, "1"),
        &[
            ("MULTI", "OK"),
            ("SET a 1", "QUEUED"),
            ("SPUBLISH news x", "-CROSSSLOT"),
        ],
    );
}

#[test]
#[ignore = "slow"]
fn setting_changes_only_for_empty_databases_and_survives_restarts() {
    let mut nodes = three_shards(&["cluster-databases 4", "appendonly yes"]);
    let proxy = proxy_for(&nodes, "");
    let mut client = select(proxy.port, "1");
    client.ok(&words("MSET a 1 b 2 c 3"));
    assert_contains!(change(&nodes[0], "1-2"), "keys in the databases");
    assert_contains!(change(&nodes[0], "4"), "cluster-databases is only 4");
    assert_contains!(change(&nodes[0], "256"), "-ERR Invalid");
    check(&mut client, &[("MGET a b c", "1 2 3"), ("FLUSHDB", "OK")]);

    let mut subscriber = select(proxy.port, "1");
    subscriber.ask(&words("SUBSCRIBE news"));
    assert_eq!(change(&nodes[1], "1-2"), "OK");
    // Its messages are now published on another shard than that of slot 0.
    expect_closed(&mut subscriber);
    // The client has selected the database before the change.
    client.wait_for_reply(&words("MSETNX a 1 b 2 c 3"), "1");
    assert_contains!(change(&nodes[2], "2"), "keys in the databases");
    assert_eq!(change(&nodes[2], "1"), "OK");

    nodes.iter_mut().for_each(|it| it.terminate());
    nodes.iter_mut().for_each(Node::restart);
    for node in &nodes {
        wait_until_serving(node);
        // A node refuses the command until it has learned that the change is complete.
        node.client().wait_for_reply(&["DBSIZE"], "0");
    }
    let mut client = select(proxy.port, "1");
    check(&mut client, &[("MGET a b c", "1 2 3")]);
    assert_eq!(counts(&nodes, "1", SLOTS[0]), [[0, 0], [0, 0], [3, 3]]);

    client.ok(&["FLUSHDB"]);
    assert_eq!(change(&nodes[0], ""), "OK");
    client.ok(&words("MSET a 1 b 2 c 3"));
    assert_eq!(counts(&nodes, "1", SLOTS[0]), [[0, 1]; 3]);
    for node in &nodes {
        let file = || std::fs::read_to_string(node.file("nodes.conf")).unwrap();
        wait_long("nodes.conf to allow a downgrade", || {
            !file().contains("requires")
        });
    }
}

#[test]
#[ignore = "slow"]
fn node_from_another_cluster_takes_the_setting_of_the_one_that_it_joins() {
    for (line, set) in [(SEEDED, "1-3"), ("cluster-databases 4", "")] {
        let mut nodes = three_shards(&[line]);
        let proxy = proxy_for(&nodes, set);
        for db in ["1", "2"] {
            select(proxy.port, db).ok(&words("MSET a 1 b 2 c 3"));
        }
        let other = serving_node(&["cluster-databases 4"]);
        other.ok(&words("CLUSTER ADDSLOTSRANGE 0 16383"));
        other.ok(&["CLUSTER", "ADDVOTER", &other.id()]);
        for set in ["1", "3", "2"] {
            wait_long("a higher version", || change(&other, set) == "OK");
        }
        other.ok(&words("CLUSTER RESETVOTERS"));
        other.ok(&words("CLUSTER FLUSHSLOTS"));
        nodes[0].ok(&["CLUSTER", "MEET", "127.0.0.1", &other.port.to_string()]);
        nodes.insert(0, other);
        proxy_for(&nodes, set);
        for db in ["1", "2"] {
            check(&mut select(proxy.port, db), &[("MGET a b c", "1 2 3")]);
        }
    }
}

#[test]
#[ignore = "slow"]
fn change_replaces_the_rdb_files_that_have_the_deleted_keys() {
    let nodes = three_shards(&["cluster-databases 4", "save 3600 1"]);
    let proxy = proxy_for(&nodes, "");
    let mut client = select(proxy.port, "1");
    client.ok(&words("MSET a outdated b outdated c outdated"));
    let has_key = |node: &Node| {
        let file = std::fs::read(node.file("dump.rdb")).unwrap();
        String::from_utf8_lossy(&file).contains("outdated")
    };
    nodes.iter().for_each(|it| it.ok(&["SAVE"]));
    client.ok(&["FLUSHDB"]);
    assert!(nodes.iter().all(has_key));
    assert_eq!(change(&nodes[0], "1"), "OK");
    wait_long("new RDB files", || !nodes.iter().any(has_key));
}

#[test]
#[ignore = "slow"]
fn import_and_restore_give_each_key_its_slot_in_the_target() {
    let source = Server::start(&[]);
    for db in ["0", "1"] {
        select(source.port, db).ok(&words("MSET a 1 b 2 c 3"));
    }
    let nodes = three_shards(&[SEEDED]);
    let (proxy, target) = (proxy_for(&nodes, "1-3"), nodes[0].address());
    let mut client = select(proxy.port, "1");
    check(&mut client, &[("DBSIZE", "0")]);
    let directory = tempfile::tempdir().unwrap();
    let [state, backup] = ["state", "backup"].map(|it| format!("{}/{it}", path_of(&directory)));
    let import = ["import", &source.address(), &target, "--state", &state];
    expect_success(run_shoal(&import));
    assert_eq!(counts(&nodes, "1", SLOTS[0]), [[0, 0], [0, 0], [3, 3]]);

    expect_success(run_shoal(&["backup", &target, &backup, "--yes"]));
    let restore = ["restore", &backup, &target, "--yes"];
    for (set, expected) in [("1-3", [[0, 0], [0, 0], [3, 3]]), ("2", [[0, 1]; 3])] {
        client.ok(&["FLUSHALL"]);
        assert_eq!(change(&nodes[0], set), "OK");
        expect_success(run_shoal(&restore));
        assert_eq!(counts(&nodes, "1", SLOTS[0]), expected);
        check(&mut select(proxy.port, "1"), &[("MGET a b c", "1 2 3")]);
    }
}

#[test]
#[ignore = "slow"]
fn long_script_makes_its_database_busy_until_it_is_killed() {
    let nodes = three_shards(&[SEEDED, "busy-reply-threshold 10"]);
    let proxy = proxy_for(&nodes, "1-3");
    let [mut runner, mut other] = [(); 2].map(|()| select(proxy.port, "1"));
    check(
        &mut other,
        &[("GET a", "(nil)"), ("MULTI", "OK"), ("GET", "-ERR")],
    );
    runner.send(&request(&["EVAL", "while true do end", "0"]));
    let is_busy = |node: &Node| node.text(&["PING"]).starts_with("-BUSY");
    wait_long("the script to run", || nodes.iter().any(is_busy));
    check(
        &mut other,
        &[
            ("EXEC", "-EXECABORT Transaction discarded because of: BUSY"),
            ("GET a", "-BUSY"),
            ("MULTI", "OK"),
            ("INCR a", "-BUSY"),
            ("INCR b", "-BUSY"),
            ("EXEC", "-EXECABORT Transaction discarded because of: BUSY"),
        ],
    );
    // This command skips a node that takes more than a second to accept a new link.
    wait_long("the busy node to answer", || {
        other.text(&words("FUNCTION KILL")).starts_with("-BUSY")
    });
    other.wait_for_reply(&words("SCRIPT KILL"), "OK");
    assert_contains!(text_of(&runner.receive()), "killed");
    other.wait_for_reply(&["PING"], "PONG");
}

#[test]
#[ignore = "slow"]
fn command_that_needs_memory_is_refused_when_it_is_queued() {
    let nodes = three_shards(&[SEEDED]);
    let proxy = proxy_for(&nodes, "1-3");
    let [mut client, mut other] = [(); 2].map(|()| select(proxy.port, "1"));
    check(
        &mut client,
        &[("GET a", "(nil)"), ("MULTI", "OK"), ("SET a 1", "QUEUED")],
    );
    other.ok(&words("CONFIG SET maxmemory 1"));
    wait_long("the limit", || {
        other.text(&words("SET c 1")).starts_with("-OOM")
    });
    check(&mut client, &[("DEL b", "QUEUED"), ("SET b 1", "-OOM")]);
    check(&mut client, &[("SET b 2", "-OOM")]);
    other.ok(&words("CONFIG SET maxmemory 0"));
    check(&mut client, &[("EXEC", "-EXECABORT"), ("GET a", "(nil)")]);
}

#[test]
#[ignore = "slow"]
fn key_by_key_migration_is_refused_and_the_database_keeps_serving() {
    let nodes = three_shards(&[SEEDED]);
    let proxy = proxy_for(&nodes, "1-3");
    let mut client = select(proxy.port, "1");
    client.wait_for_reply(&words("MSET a 1 b 2"), "OK");
    let has_keys = |node: &&Node| select(node.port, "1").text(&["DBSIZE"]) == "2";
    let source = nodes.iter().find(has_keys).unwrap();
    let target = nodes.iter().find(|it| !has_keys(it)).unwrap();
    for (node, state, peer) in [(target, "IMPORTING", source), (source, "MIGRATING", target)] {
        let reply = wait_long("the node to open the database", || {
            let reply = node.text(&["CLUSTER", "SETSLOT", SLOTS[0], state, &peer.id()]);
            Some(reply).filter(|it| !it.starts_with("-TRYAGAIN"))
        });
        assert_contains!(reply, "cannot move key by key");
    }
    check(&mut client, &[("SET c 3", "OK"), ("DBSIZE", "3")]);
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn other_servers_cannot_load_the_nodes_conf() {
    with_each_peer(|program: &Path| {
        let files = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/releases/unsharded");
        let directory = crate::harness::copy_of(&files);
        let port = free_port().to_string();
        let args = [
            "--port",
            &port,
            "--bind",
            "127.0.0.1",
            "--cluster-enabled",
            "yes",
        ];
        let output = run(
            program,
            &[&args[..], &["--dir", path_of(&directory)]].concat(),
        );
        assert!(!output.status.success());
        assert_contains!(output_text(&output), "corrupted cluster config file");
    });
}
