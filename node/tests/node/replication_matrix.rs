//! One history, carried by redis-server and by us: copies of every type while writes go on, chains of three in every
//! order, cut links, promotion, and partial resynchronisation across the two kinds.
//!
//! `SHOAL_MATRIX_KEYS=1000000` makes the datasets big; `SHOAL_PEERS=/path/a:/path/b` names further servers to stand in
//! for redis-server, such as another version of it or valkey-server.

#![allow(clippy::print_stdout, reason = "prints its progress")]

use std::path::PathBuf;

use crate::harness::dataset::{change, digest, fill};
use crate::harness::load::{Kept, Load};
use crate::harness::{Client, Server, shoal, tool, wait_for_long};
use tempfile::TempDir;

/// Keys beyond those of every type.
fn keys() -> String {
    std::env::var("SHOAL_MATRIX_KEYS").unwrap_or_else(|_| "50000".into())
}

/// redis-server, and whatever else is to be tried.
fn peers() -> Vec<PathBuf> {
    let named = std::env::var_os("SHOAL_PEERS").unwrap_or_default();
    let named: Vec<PathBuf> = std::env::split_paths(&named)
        .filter(|path| path.is_file())
        .collect();
    if named.is_empty() {
        tool("redis-server").into_iter().collect()
    } else {
        named
    }
}

/// Without pings the stream has commands only, so that whoever was idle has nothing that others lack. Nobody takes the
/// silence for a broken link.
const WORDS: [&str; 12] = [
    "--enable-debug-command",
    "yes",
    "--save",
    "",
    "--repl-diskless-sync-delay",
    "0",
    "--repl-ping-replica-period",
    "3600",
    "--repl-timeout",
    "7200",
    "--repl-backlog-size",
    "32mb",
];

/// A directory with a file that has every type and encoding, made by the peer.
fn files_of(peer: &std::path::Path) -> TempDir {
    let mut server = Server::start_program(peer, &WORDS);
    let mut client = server.client().patient();
    fill(&mut client);
    let populate = ["DEBUG", "POPULATE", &keys(), "bulk", "32"];
    client.ok(&populate);
    client.ok(&["SAVE"]);
    server.kill();
    let files = tempfile::tempdir().unwrap();
    std::fs::copy(server.file("dump.rdb"), files.path().join("dump.rdb")).unwrap();
    files
}

/// Whose data comes from whom: each follows the one before.
struct Chain {
    what: String,
    servers: Vec<Server>,
}

impl Chain {
    fn client(&self, place: usize) -> Client {
        self.servers[place].client().patient()
    }

    fn follow(&self, place: usize, primary: usize) {
        let port = self.servers[primary].port.to_string();
        let reply = self.client(place).text(&["REPLICAOF", "127.0.0.1", &port]);
        assert!(reply.starts_with("OK"), "{reply}");
    }

    /// All have the same data as the first of these places, and say that their links are up.
    fn agree(&self, places: &[usize]) {
        let mut first = self.client(places[0]);
        for place in &places[1..] {
            let mut copy = self.client(*place);
            let what = format!("{}: {place} to follow {}", self.what, places[0]);
            wait_for_long(&what, || {
                let up = copy.info("master_link_status") == "up";
                let offset = |client: &mut Client| client.info("master_repl_offset");
                up && offset(&mut copy) == offset(&mut first)
            });
            assert_eq!(digest(&mut copy), digest(&mut first), "{what}");
        }
    }

    /// How often this one sent everything, and how often only what was missing.
    fn syncs(&self, place: usize) -> (u64, u64) {
        let mut client = self.client(place);
        let mut count = |name| client.info_number(name);
        (count("sync_full"), count("sync_partial_ok"))
    }
}

/// A chain of three: the first has the data; the others come while it is written to.
fn chain(programs: [&PathBuf; 3], files: &TempDir, diskless: bool) -> Chain {
    let diskless = if diskless { "yes" } else { "no" };
    let words = [&WORDS[..], &["--repl-diskless-sync", diskless]].concat();
    let servers = vec![
        Server::start_on(programs[0], &words, files.path()),
        Server::start_program(programs[1], &words),
        Server::start_program(programs[2], &words),
    ];
    let names = programs.map(|path| path.file_name().unwrap().to_string_lossy().into_owned());
    let chain = Chain {
        what: names.join(" > "),
        servers,
    };
    let address = format!("127.0.0.1:{}", chain.servers[0].port);
    let load = Load::start(
        vec![address.clone()],
        (0..500).map(|n| format!("load:{n}")).collect(),
        Kept::All,
    );
    chain.follow(1, 0);
    chain.follow(2, 1);
    for place in [1, 2] {
        let mut client = chain.client(place);
        wait_for_long("a link to come up", || {
            client.info("master_link_status") == "up"
        });
    }
    let before = load.acknowledged_by(&address);
    wait_for_long("writes after the copies", || {
        load.acknowledged_by(&address) > before + 100
    });
    let seen = load.stop();
    assert!(seen.wrong.is_empty() && seen.strange.is_empty(), "{seen:?}");
    assert_eq!(seen.lost, 0);
    chain
}

/// Everything that a history goes through, in one chain.
fn lives_through(programs: [&PathBuf; 3], files: &TempDir, diskless: bool) {
    let chain = chain(programs, files, diskless);
    chain.agree(&[0, 1, 2]);
    // Every type, by the stream.
    change(&mut chain.client(0), "first");
    chain.agree(&[0, 1, 2]);

    // A cut link continues where it was.
    for place in [0, 1] {
        let before = chain.syncs(place);
        let killed = chain
            .client(place)
            .text(&["CLIENT", "KILL", "TYPE", "replica"]);
        assert_eq!(killed, "1", "{}", chain.what);
        change(&mut chain.client(0), &format!("cut:{place}"));
        chain.agree(&[0, 1, 2]);
        assert_eq!(
            chain.syncs(place),
            (before.0, before.1 + 1),
            "{}: {place} sent what was missing",
            chain.what
        );
    }

    // The one in the middle takes over; the old primary and the one behind it go on with what they have.
    let before = chain.syncs(1);
    chain.client(1).ok(&["REPLICAOF", "NO", "ONE"]);
    change(&mut chain.client(1), "promoted");
    chain.follow(0, 1);
    chain.agree(&[1, 0, 2]);
    let after = chain.syncs(1);
    assert_eq!(after.0, before.0, "{}: nobody was copied anew", chain.what);
    assert!(after.1 > before.1, "{}", chain.what);

    // The last of the chain takes over in turn; the others change their place behind it.
    chain.client(2).ok(&["REPLICAOF", "NO", "ONE"]);
    chain.follow(1, 2);
    change(&mut chain.client(2), "again");
    chain.agree(&[2, 1, 0]);
    let (full, partial) = chain.syncs(2);
    assert_eq!((full, partial), (0, 1), "{}", chain.what);
    assert_eq!(chain.syncs(1).0, before.0, "{}", chain.what);
    println!("{}: all are equal", chain.what);
}

/// Chains with both kinds in them; the bits of a number say who is ours.
fn chains(numbers: &[usize]) {
    for peer in peers() {
        let files = files_of(&peer);
        let ours = shoal();
        for number in numbers {
            let programs = [4, 2, 1].map(|bit| if number & bit == 0 { &peer } else { &ours });
            lives_through(programs, &files, number % 2 == 0);
        }
    }
}

#[test]
fn chains_that_begin_with_redis_server() {
    chains(&[0b001, 0b010, 0b011]);
}

#[test]
fn chains_that_begin_with_ours() {
    chains(&[0b100, 0b101, 0b110]);
}
