//! Data moves between ours and every peer, both ways: in files and logs, by replication, key by key, and within one cluster.

#![allow(clippy::print_stdout, reason = "prints its progress")]

mod older_replicas;

use std::path::{Path, PathBuf};

use crate::harness::cli::reshard;
use crate::harness::cluster::{Cluster, Line, Node, wait_long};
use crate::harness::dataset::{change, change_timed, contents, fill, fill_timed};
use crate::harness::load::keys_in;
use crate::harness::peers::{Peer, peers};
use crate::harness::{Server, shoal, text_of, tool, wait_for_long};

const WORDS: [&str; 8] = [
    "--enable-debug-command",
    "yes",
    "--save",
    "",
    "--repl-diskless-sync-delay",
    "0",
    "--appendfsync",
    "always",
];

/// How data gets from a server to one that runs another program.
type Way = fn(&Server, &Path);

const WAYS: [(&str, Way); 4] = [
    ("a snapshot", by_snapshot),
    ("a log", by_log),
    ("replication", by_replication),
    // Last: it leaves only one database.
    ("MIGRATE", by_migration),
];

/// Both hold the same, now or soon.
fn assert_equal(from: &Server, to: &Server) {
    let (mut from, mut to) = (from.client().patient(), to.client().patient());
    // Fields of hashes may still be about to go.
    wait_for_long("the same data", || contents(&mut to) == contents(&mut from));
}

fn by_snapshot(from: &Server, to: &Path) {
    from.client().patient().ok(&["SAVE"]);
    assert_equal(from, &Server::start_on(to, &WORDS, from.home.path()));
}

/// A base in the form of a snapshot, and commands behind it.
fn by_log(from: &Server, to: &Path) {
    let mut client = from.client().patient();
    client.ok(&["CONFIG", "SET", "appendonly", "yes"]);
    let idle = [
        "aof_enabled:1",
        "aof_rewrite_in_progress:0",
        "aof_rewrite_scheduled:0",
    ];
    wait_for_long("the base of the log", || {
        let info = client.text(&["INFO", "persistence"]);
        idle.iter().all(|line| info.contains(line))
    });
    change(&mut client, "log");
    change_timed(&mut client, "log");
    let words = [&WORDS[..], &["--appendonly", "yes"]].concat();
    assert_equal(from, &Server::start_on(to, &words, from.home.path()));
    client.ok(&["CONFIG", "SET", "appendonly", "no"]);
}

/// A copy, and the stream behind it.
fn by_replication(from: &Server, to: &Path) {
    let copy = Server::start_program(to, &WORDS);
    let (mut client, port) = (copy.client().patient(), from.port.to_string());
    client.ok(&["REPLICAOF", "127.0.0.1", &port]);
    wait_for_long("the copy", || {
        let info = client.text(&["INFO", "replication"]);
        info.contains("master_link_status:up")
    });
    change(&mut from.client().patient(), "stream");
    change_timed(&mut from.client().patient(), "stream");
    assert_equal(from, &copy);
}

fn by_migration(from: &Server, to: &Path) {
    let target = Server::start_program(to, &WORDS);
    let mut client = from.client().patient();
    for words in [&["SELECT", "3"][..], &["FLUSHDB"], &["SELECT", "0"]] {
        client.ok(words);
    }
    // Ours is to find out by itself what the other server reads.
    client.text(&["CONFIG", "SET", "encoding-version", "7.2"]);
    let keys = client.ask(&["KEYS", "*"]);
    let keys: Vec<String> = keys.as_items().unwrap().iter().map(text_of).collect();
    let port = target.port.to_string();
    let mut words = vec![
        "MIGRATE",
        "127.0.0.1",
        &port,
        "",
        "0",
        "20000",
        "COPY",
        "KEYS",
    ];
    words.extend(keys.iter().map(String::as_str));
    client.ok(&words);
    assert_equal(from, &target);
}

fn all_ways(what: &str, from: &Server, to: &Path) {
    for (way, go) in WAYS {
        println!("{what}: {way}");
        go(from, to);
    }
}

/// From the peer to ours, and what ours made of it to the peer.
fn there_and_back(peer: &Peer) {
    let ours = shoal();
    let theirs = Server::start_program(&peer.program, &WORDS);
    fill(&mut theirs.client().patient());
    fill_timed(&mut theirs.client().patient());
    theirs.client().patient().ok(&["SAVE"]);
    let copy = Server::start_on(&ours, &WORDS, theirs.home.path());
    assert_equal(&theirs, &copy);
    if is_valkey(peer) {
        // Whom files are for nobody can know.
        copy.client()
            .ok(&["CONFIG", "SET", "encoding-version", "9.0"]);
    }
    std::thread::scope(|scope| {
        scope.spawn(|| all_ways(&format!("{} to ours", peer.name), &theirs, &ours));
        all_ways(&format!("ours to {}", peer.name), &copy, &peer.program);
    });
}

fn is_valkey(peer: &Peer) -> bool {
    peer.name.starts_with("Valkey")
}

const LINES: [&str; 5] = [
    // Nobody dies here; a machine that stands still for a while must not look like it.
    "cluster-node-timeout 30000",
    "appendonly no",
    "save \"\"",
    "repl-diskless-sync-delay 0",
    "enable-debug-command yes",
];
/// How many slots move.
const SLOTS: u16 = 20;

/// Each key with a command that makes it and one that reads it.
fn still_life(peer: &Peer) -> Vec<[Vec<String>; 2]> {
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
            all.push([make, read].map(|words| {
                let mut words: Vec<String> = words.iter().map(ToString::to_string).collect();
                words.insert(1, key.clone());
                words
            }));
        }
    }
    all
}

/// Two primaries, ours and theirs, each with a replica of the other kind.
fn one_cluster(peer: &Peer, cli: &Path) {
    let programs = [shoal(), peer.program.clone(), peer.program.clone(), shoal()];
    let nodes = programs.map(|program: PathBuf| Node::start(program, &LINES));
    let mut cluster = Cluster::form(nodes.into());
    let mut client = cluster.client();
    let picture = still_life(peer);
    for [make, _] in &picture {
        assert!(!client.text(make).starts_with('-'), "{make:?}");
    }
    let mut look = || -> Vec<String> {
        let answers = picture.iter().map(|[_, read]| client.text(read));
        answers.collect()
    };
    let before = look();
    // Each kind takes over from the other.
    for (primary, replica) in [(0, 2), (1, 3)] {
        println!("one cluster with {}: {replica} takes over", peer.name);
        let [old, new] = [primary, replica].map(|index: usize| &cluster.nodes[index]);
        assert_copied(old, new);
        new.ok(&["CLUSTER", "FAILOVER"]);
        wait_long("the old primary to follow", || {
            !new.is_replica() && old.is_synced_replica()
        });
    }
    cluster.wait_until_healthy();
    // The slots with the keys go from theirs to ours, and back.
    for (from, to) in [(2, 3), (3, 2)] {
        println!("one cluster with {}: slots move to {to}", peer.name);
        let [from, to] = [from, to].map(|index: usize| &cluster.nodes[index]);
        reshard(cli, from, to, SLOTS);
        assert_ne!(to.text(&["CLUSTER", "COUNTKEYSINSLOT", "0"]), "0");
        cluster.wait_until_healthy();
        assert_eq!(look(), before);
    }
    assert_copied(&cluster.nodes[2], &cluster.nodes[0]);
    assert_copied(&cluster.nodes[3], &cluster.nodes[1]);
    if is_valkey(peer) {
        hand_over_at_the_end(&mut cluster, cli);
    }
}

/// A primary that ends names ours as its successor. The others elect it, so there have to be three primaries: the second node
/// becomes one, with a slot.
fn hand_over_at_the_end(cluster: &mut Cluster, cli: &Path) {
    let [heir, third, old, other] = &cluster.nodes[..] else {
        panic!("there are four nodes");
    };
    let port = other.port.to_string();
    third.ok(&["CLUSTER", "RESET"]);
    third.ok(&["CLUSTER", "MEET", "127.0.0.1", &port]);
    // They may differ about its epoch until it has a slot.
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
    heir.wait_until_promoted();
    cluster.nodes[2].wait_for_end();
    let log = cluster.nodes[2].log();
    assert_contains!(log, "Perform auto failover to replica");
}

fn assert_copied(primary: &Node, replica: &Node) {
    let look = |node: &Node| contents(&mut node.client());
    wait_long("the copy to be equal", || look(primary) == look(replica));
}

#[test]
fn data_moves_between_ours_and_every_peer() {
    let cli = tool("redis-cli");
    std::thread::scope(|scope| {
        for peer in peers() {
            scope.spawn(|| there_and_back(peer));
            if let Some(cli) = &cli {
                scope.spawn(|| one_cluster(peer, cli));
            }
        }
    });
}
