//! Replication chains of three servers, in every mix of Shoal and Redis: full resync under load,
//! broken links, promotion and partial resync.
//!
//! `SHOAL_MATRIX_KEYS=1000000` enlarges the dataset. `SHOAL_PEERS=/path/a:/path/b` replaces
//! redis-server with other programs, such as another version or valkey-server.

#![allow(clippy::print_stdout, reason = "prints its progress")]

use std::path::PathBuf;

use crate::harness::dataset::{change, digest, fill};
use crate::harness::load::{Kept, Load};
use crate::harness::{Client, Server, shoal, tool, wait_for_long};
use tempfile::TempDir;

/// Returns the number of filler keys to add to the dataset.
fn keys() -> String {
    std::env::var("SHOAL_MATRIX_KEYS").unwrap_or_else(|_| "50000".into())
}

/// Returns the programs in `SHOAL_PEERS`, or else redis-server.
fn peers() -> Vec<PathBuf> {
    let named = std::env::var("SHOAL_PEERS").unwrap_or_else(|_| "redis-server".into());
    named.split(':').map(tool).collect()
}

/// Server options. Replication pings are effectively disabled so that an idle primary's offset does
/// not run ahead of a promoted replica's. The timeout is raised to match.
const OPTIONS: [&str; 12] = [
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

/// Returns a directory with an RDB file, written by `peer`, that has every type and encoding.
fn files_of(peer: &std::path::Path) -> TempDir {
    let mut server = Server::start_program(peer, &OPTIONS);
    let mut client = server.client().long_timeout();
    fill(&mut client);
    let populate = ["DEBUG", "POPULATE", &keys(), "bulk", "32"];
    client.ok(&populate);
    client.ok(&["SAVE"]);
    server.kill();
    let files = tempfile::tempdir().unwrap();
    std::fs::copy(server.file("dump.rdb"), files.path().join("dump.rdb")).unwrap();
    files
}

/// Servers that initially each replicate the previous one.
struct Chain {
    what: String,
    servers: Vec<Server>,
}

impl Chain {
    fn client(&self, index: usize) -> Client {
        self.servers[index].client().long_timeout()
    }

    fn follow(&self, index: usize, primary: usize) {
        let port = self.servers[primary].port.to_string();
        let reply = self.client(index).text(&["REPLICAOF", "127.0.0.1", &port]);
        assert!(reply.starts_with("OK"), "{reply}");
    }

    /// Waits until these servers have caught up with the first of them, and compares their data.
    fn assert_in_sync(&self, indices: &[usize]) {
        let mut first = self.client(indices[0]);
        for index in &indices[1..] {
            let mut copy = self.client(*index);
            let what = format!("{}: {index} to follow {}", self.what, indices[0]);
            wait_for_long(&what, || {
                let up = copy.info("master_link_status") == "up";
                let offset = |client: &mut Client| client.info("master_repl_offset");
                up && offset(&mut copy) == offset(&mut first)
            });
            assert_eq!(digest(&mut copy), digest(&mut first), "{what}");
        }
    }

    /// Returns the numbers of full and partial resyncs that a server has served.
    fn syncs(&self, index: usize) -> (u64, u64) {
        let mut client = self.client(index);
        let mut count = |name| client.info_number(name);
        (count("sync_full"), count("sync_partial_ok"))
    }
}

/// Starts a chain of three, attaching the replicas while the primary is under write load.
fn chain(programs: [&PathBuf; 3], files: &TempDir, diskless: bool) -> Chain {
    let diskless = if diskless { "yes" } else { "no" };
    let args = [&OPTIONS[..], &["--repl-diskless-sync", diskless]].concat();
    let servers = vec![
        Server::start_on(programs[0], &args, files.path()),
        Server::start_program(programs[1], &args),
        Server::start_program(programs[2], &args),
    ];
    let names = programs.map(|path| path.file_name().unwrap().to_string_lossy().into_owned());
    let chain = Chain {
        what: names.join(" > "),
        servers,
    };
    let address = chain.servers[0].address();
    let load = Load::start(
        vec![address.clone()],
        (0..500).map(|n| format!("load:{n}")).collect(),
        Kept::All,
    );
    chain.follow(1, 0);
    chain.follow(2, 1);
    for index in [1, 2] {
        let mut client = chain.client(index);
        wait_for_long("a link to come up", || {
            client.info("master_link_status") == "up"
        });
    }
    let before = load.acknowledged_by(&address);
    wait_for_long("writes after the full resyncs", || {
        load.acknowledged_by(&address) > before + 100
    });
    let report = load.stop();
    report.assert_only_expected_errors();
    assert_eq!(report.lost, 0);
    chain
}

/// Takes one chain through streaming, broken links and two promotions.
fn check_chain(programs: [&PathBuf; 3], files: &TempDir, diskless: bool) {
    let chain = chain(programs, files, diskless);
    chain.assert_in_sync(&[0, 1, 2]);
    // Changes to every type propagate through the replication stream.
    change(&mut chain.client(0), "first");
    chain.assert_in_sync(&[0, 1, 2]);

    // A broken link recovers with a partial resync.
    for index in [0, 1] {
        let before = chain.syncs(index);
        let killed = chain
            .client(index)
            .text(&["CLIENT", "KILL", "TYPE", "replica"]);
        assert_eq!(killed, "1", "{}", chain.what);
        change(&mut chain.client(0), &format!("cut:{index}"));
        chain.assert_in_sync(&[0, 1, 2]);
        assert_eq!(
            chain.syncs(index),
            (before.0, before.1 + 1),
            "{}: server {index} should serve a partial resync",
            chain.what
        );
    }

    // Promote the middle server. The other two follow it without a full resync.
    let before = chain.syncs(1);
    chain.client(1).ok(&["REPLICAOF", "NO", "ONE"]);
    change(&mut chain.client(1), "promoted");
    chain.follow(0, 1);
    chain.assert_in_sync(&[1, 0, 2]);
    let after = chain.syncs(1);
    assert_eq!(
        after.0, before.0,
        "{}: no full resync should be needed",
        chain.what
    );
    assert!(after.1 > before.1, "{}", chain.what);

    // Promote the last server, which reverses the chain, again without a full resync.
    chain.client(2).ok(&["REPLICAOF", "NO", "ONE"]);
    chain.follow(1, 2);
    change(&mut chain.client(2), "again");
    chain.assert_in_sync(&[2, 1, 0]);
    let (full, partial) = chain.syncs(2);
    assert_eq!((full, partial), (0, 1), "{}", chain.what);
    assert_eq!(chain.syncs(1).0, before.0, "{}", chain.what);
    println!("{}: all are equal", chain.what);
}

/// Tests one chain per bit mask. A set bit selects Shoal, and the highest bit is the primary.
fn chains(masks: &[usize]) {
    for peer in peers() {
        let files = files_of(&peer);
        let ours = shoal();
        for mask in masks {
            let programs = [4, 2, 1].map(|bit| if mask & bit == 0 { &peer } else { &ours });
            check_chain(programs, &files, mask % 2 == 0);
        }
    }
}

#[test]
#[ignore = "needs redis-server"]
fn replica_chains_under_a_redis_primary_stay_consistent_across_partial_resyncs() {
    chains(&[0b001, 0b010, 0b011]);
}

#[test]
#[ignore = "needs redis-server"]
fn replica_chains_under_a_shoal_primary_stay_consistent_across_partial_resyncs() {
    chains(&[0b100, 0b101, 0b110]);
}
