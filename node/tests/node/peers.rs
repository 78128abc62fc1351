//! Data transfer in both directions between Shoal and each Redis and Valkey version: by RDB file,
//! AOF, replication and `MIGRATE`, and within a mixed cluster.

#![allow(clippy::print_stdout, reason = "prints its progress")]

mod newer_primaries;
mod older_replicas;

use std::path::{Path, PathBuf};

use crate::cluster_reshard::with_key;
use crate::harness::cli::reshard;
use crate::harness::cluster::{Cluster, Line, Node, wait_long};
use crate::harness::dataset::{change, change_field_ttls, contents, fill, fill_field_ttls};
use crate::harness::load::keys_in;
use crate::harness::{Peer, Server, peers, shoal, text_of, tool, wait_for_long};

const OPTIONS: [&str; 8] = [
    "--enable-debug-command",
    "yes",
    "--save",
    "",
    "--repl-diskless-sync-delay",
    "0",
    "--appendfsync",
    "always",
];

/// A function that transfers a server's data to a new server running the given program.
type Transfer = fn(&Server, &Path);

const TRANSFERS: [(&str, Transfer); 4] = [
    ("a snapshot", by_snapshot),
    ("an AOF", by_aof),
    ("replication", by_replication),
    // `MIGRATE` must be the last method, because its test flushes database 3 of the source.
    ("MIGRATE", by_migration),
];

/// Waits until both servers have the same data.
fn assert_equal(from: &Server, to: &Server) {
    let (mut from, mut to) = (from.client().long_timeout(), to.client().long_timeout());
    // Poll instead of comparing once, because some hash fields may be about to expire.
    wait_for_long("the same data", || contents(&mut to) == contents(&mut from));
}

fn by_snapshot(from: &Server, to: &Path) {
    from.client().long_timeout().ok(&["SAVE"]);
    assert_equal(from, &Server::start_on(to, &OPTIONS, from.home.path()));
}

/// Transfers an AOF with an RDB base and incremental commands.
fn by_aof(from: &Server, to: &Path) {
    let mut client = from.client().long_timeout();
    client.ok(&["CONFIG", "SET", "appendonly", "yes"]);
    let idle = [
        "aof_enabled:1",
        "aof_rewrite_in_progress:0",
        "aof_rewrite_scheduled:0",
    ];
    wait_for_long("the AOF base file", || {
        let info = client.text(&["INFO", "persistence"]);
        idle.iter().all(|line| info.contains(line))
    });
    change(&mut client, "log");
    change_field_ttls(&mut client, "log");
    let args = [&OPTIONS[..], &["--appendonly", "yes"]].concat();
    assert_equal(from, &Server::start_on(to, &args, from.home.path()));
    client.ok(&["CONFIG", "SET", "appendonly", "no"]);
}

/// Transfers data by a full resync followed by the replication stream.
fn by_replication(from: &Server, to: &Path) {
    let copy = Server::start_program(to, &OPTIONS);
    let (mut client, port) = (copy.client().long_timeout(), from.port.to_string());
    client.ok(&["REPLICAOF", "127.0.0.1", &port]);
    wait_for_long("the copy", || {
        let info = client.text(&["INFO", "replication"]);
        info.contains("master_link_status:up")
    });
    change(&mut from.client().long_timeout(), "stream");
    change_field_ttls(&mut from.client().long_timeout(), "stream");
    assert_equal(from, &copy);
}

fn by_migration(from: &Server, to: &Path) {
    let target = Server::start_program(to, &OPTIONS);
    let mut client = from.client().long_timeout();
    for args in [&["SELECT", "3"][..], &["FLUSHDB"], &["SELECT", "0"]] {
        client.ok(args);
    }
    // `MIGRATE` must detect which payload format the target accepts, regardless of
    // `encoding-version`.
    client.text(&["CONFIG", "SET", "encoding-version", "7.2"]);
    let keys = client.ask(&["KEYS", "*"]);
    let keys: Vec<String> = keys.as_items().unwrap().iter().map(text_of).collect();
    let port = target.port.to_string();
    let mut args = vec![
        "MIGRATE",
        "127.0.0.1",
        &port,
        "",
        "0",
        "20000",
        "COPY",
        "KEYS",
    ];
    args.extend(keys.iter().map(String::as_str));
    client.ok(&args);
    assert_equal(from, &target);
}

fn run_transfers(what: &str, from: &Server, to: &Path) {
    for (method, transfer) in TRANSFERS {
        println!("{what}: {method}");
        transfer(from, to);
    }
}

/// Transfers data from the peer to Shoal, and Shoal's copy back to the peer.
fn round_trip(peer: &Peer) {
    let ours = shoal();
    let theirs = Server::start_program(&peer.program, &OPTIONS);
    fill(&mut theirs.client().long_timeout());
    fill_field_ttls(&mut theirs.client().long_timeout());
    theirs.client().long_timeout().ok(&["SAVE"]);
    let copy = Server::start_on(&ours, &OPTIONS, theirs.home.path());
    assert_equal(&theirs, &copy);
    if is_valkey(peer) {
        // Shoal cannot detect which server will read its files, so the format must be configured.
        copy.ok(&["CONFIG", "SET", "encoding-version", "9.0"]);
    }
    std::thread::scope(|scope| {
        scope.spawn(|| run_transfers(&format!("{} to ours", peer.name), &theirs, &ours));
        run_transfers(&format!("ours to {}", peer.name), &copy, &peer.program);
    });
}

fn is_valkey(peer: &Peer) -> bool {
    peer.name.starts_with("Valkey")
}

const CONF: [&str; 5] = [
    // No node fails here, so a long timeout keeps a stalled machine from causing a failover.
    "cluster-node-timeout 30000",
    "appendonly no",
    "save \"\"",
    "repl-diskless-sync-delay 0",
    "enable-debug-command yes",
];
/// Number of slots to migrate.
const SLOTS: u16 = 20;

/// Returns, for each test key, one command that creates it and one that reads it.
fn static_keys(peer: &Peer) -> Vec<[Vec<String>; 2]> {
    let timed: (&str, &[&str], &[&str]) = (
        "t",
        &["HSETEX", "PXAT", "4102444800000", "FIELDS", "1", "f", "1"],
        &["HPEXPIRETIME", "FIELDS", "1", "f"],
    );
    let forms: [(&str, &[&str], &[&str]); 5] = [
        ("s", &["SET", "value"], &["GET"]),
        ("l", &["RPUSH", "a", "b", "c"], &["LRANGE", "0", "-1"]),
        ("h", &["HSET", "f", "1", "g", "2"], &["HMGET", "f", "g"]),
        ("z", &["ZADD", "1.5", "m", "2", "n"], &["ZRANGE", "0", "-1"]),
        ("x", &["XADD", "1-1", "f", "v"], &["XRANGE", "-", "+"]),
    ];
    let mut all = Vec::new();
    let knows_timed = peer.name != "Redis 7";
    for (prefix, make, read) in forms.into_iter().chain(knows_timed.then_some(timed)) {
        for key in keys_in(prefix, 0..=SLOTS - 1, 40) {
            all.push([make, read].map(|args| with_key(args, &key)));
        }
    }
    all
}

/// Tests failover and resharding with a Shoal primary and a peer primary, each with a replica of
/// the other implementation.
fn check_mixed_cluster(peer: &Peer, cli: &Path) {
    let programs = [shoal(), peer.program.clone(), peer.program.clone(), shoal()];
    let nodes = programs.map(|program: PathBuf| Node::start(program, &CONF));
    let mut cluster = Cluster::form(nodes.into());
    let mut client = cluster.client();
    let keys = static_keys(peer);
    for [make, _] in &keys {
        assert!(!client.text(make).starts_with('-'), "{make:?}");
    }
    let mut read_all = || -> Vec<String> {
        let answers = keys.iter().map(|[_, read]| client.text(read));
        answers.collect()
    };
    let before = read_all();
    // Each implementation replaces the other as primary.
    for (primary, replica) in [(0, 2), (1, 3)] {
        println!("one cluster with {}: {replica} takes over", peer.name);
        let [old, new] = [primary, replica].map(|index: usize| &cluster.nodes[index]);
        assert_replica_matches(old, new);
        new.ok(&["CLUSTER", "FAILOVER"]);
        wait_long("the old primary to follow", || {
            !new.is_replica() && old.is_synced_replica()
        });
    }
    cluster.wait_until_healthy();
    // Migrate the slots with the keys from the peer to Shoal and back.
    for (from, to) in [(2, 3), (3, 2)] {
        println!("one cluster with {}: slots move to {to}", peer.name);
        let [from, to] = [from, to].map(|index: usize| &cluster.nodes[index]);
        reshard(cli, from, to, SLOTS);
        assert_ne!(to.text(&["CLUSTER", "COUNTKEYSINSLOT", "0"]), "0");
        cluster.wait_until_healthy();
        assert_eq!(read_all(), before);
    }
    assert_replica_matches(&cluster.nodes[2], &cluster.nodes[0]);
    assert_replica_matches(&cluster.nodes[3], &cluster.nodes[1]);
    if is_valkey(peer) {
        check_shutdown_failover(&mut cluster, cli);
    }
}

/// Checks that `SHUTDOWN FAILOVER` on a Valkey primary promotes its Shoal replica. The election
/// needs three primaries, so the second node first becomes a primary with one slot.
fn check_shutdown_failover(cluster: &mut Cluster, cli: &Path) {
    let [successor, third, old, other] = &cluster.nodes[..] else {
        panic!("there are four nodes");
    };
    let port = other.port.to_string();
    third.ok(&["CLUSTER", "RESET"]);
    third.ok(&["CLUSTER", "MEET", "127.0.0.1", &port]);
    // Compare only slots, not epochs. Nodes may disagree on the epoch of the new primary until it
    // owns a slot.
    let slots = |node: &Node| {
        let view = node.view()?;
        let known = view.0.values().all(Line::is_steady) && view.of(third)?.is_primary();
        let lines = view.0.into_iter().map(|(id, line)| (id, line.slots));
        known.then(|| lines.collect::<Vec<_>>())
    };
    wait_long("all to know the third primary", || {
        let seen = slots(third).filter(|seen| seen.len() == 4);
        let mut nodes = cluster.nodes.iter();
        seen.is_some() && nodes.all(|node| slots(node) == seen)
    });
    reshard(cli, other, third, 1);
    cluster.wait_until_healthy();
    old.client().send(b"SHUTDOWN FAILOVER\r\n");
    successor.wait_until_promoted();
    cluster.nodes[2].wait_for_exit();
    let log = cluster.nodes[2].log();
    assert_contains!(log, "Perform auto failover to replica");
}

fn assert_replica_matches(primary: &Node, replica: &Node) {
    let data = |node: &Node| contents(&mut node.client());
    wait_long("the replica to match its primary", || {
        data(primary) == data(replica)
    });
}

#[test]
#[ignore = "needs Redis 7, Redis 8, Valkey 9 and redis-cli"]
fn data_can_be_copied_to_and_from_every_redis_and_valkey_version() {
    let cli = tool("redis-cli");
    std::thread::scope(|scope| {
        for peer in peers() {
            scope.spawn(|| round_trip(peer));
            scope.spawn(|| check_mixed_cluster(peer, &cli));
        }
    });
}
