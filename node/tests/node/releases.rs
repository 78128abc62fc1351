//! Files written by earlier releases load completely.
//!
//! Each commit in `tests/data/releases/list.txt` wrote the directory of its name. That has keys of
//! every type in both the base and the incremental AOF, the same keys in an RDB file, a function
//! library, an ACL file, `nodes.conf` and a rewritten `redis.conf`.
//!
//! `55b13e9a` also has a node with synchronous replication after a clean shutdown (`sync`), a backup of
//! that node (`backup`), and a snapshot from the middle of a slot import (`importing.rdb`).
//!
//! From `293feb2c` on, the script `write` beside the list creates the samples. They include a managed
//! shard of three nodes with read leases and the values of extensions (`managed`), and its `backup`.
//! From `40ea5f79` on, that shard has an unsharded database and an `archive`, and `set-aside` has the
//! keys of the RDB file. From `4e7569d1` on, database 0 is unsharded too, and the archive has a value
//! in pieces. From `157bf771` on, the files have checksums, and `loss` has the snapshot, the backups and
//! the archive of a server that has restarted without its data.
//!
//! `backup-with-settings` is a backup of a standalone server with ACL users and options.
//!
//! `unsharded` has the `nodes.conf` of a cluster with unsharded databases. The tests of `shoal-gossip`
//! load it.

#[cfg(all(feature = "bloom", feature = "json"))]
mod managed;

mod loss;

use std::path::{Path, PathBuf};

use crate::harness::{Server, expect_success, output_text, run, run_shoal, shoal};

/// The reply to `DEBUG DIGEST` of the first release, which lacks field expiry and databases.
const FIRST_DIGEST: &str = "66c0ec44e94465789704607b1dbdca98f9b3d99a";
/// The reply to `DEBUG DIGEST` of all later releases.
const DIGEST: &str = "03f6868d071f19382df90f97f879c86496bb9fc2";

/// Returns the release `first` and all later ones.
fn releases_from(first: &str) -> Vec<&'static str> {
    let lines = include_str!("../data/releases/list.txt").lines();
    let rows = lines.filter(|line| !line.starts_with('#'));
    let commits = rows.filter_map(|row| row.split_whitespace().next());
    let releases = Vec::from_iter(commits.skip_while(|commit| *commit != first));
    assert!(!releases.is_empty(), "{first} is not in list.txt");
    releases
}

fn files_of(release: &str) -> PathBuf {
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/releases");
    releases.join(release)
}

#[test]
fn data_and_config_files_written_by_earlier_releases_load_completely() {
    for release in releases_from("76a73b5") {
        let is_first = release == "76a73b5";
        let files = files_of(release);
        let nodes_conf = std::fs::read_to_string(files.join("nodes.conf")).unwrap();
        for appendonly in ["yes", "no"] {
            let args = ["redis.conf", "--appendonly", appendonly];
            let server = Server::start_on(&shoal(), &args, &files);
            let mut client = server.client();
            let info = client.wait_for_text(&["CLUSTER", "INFO"], "state:ok");
            assert!(info.contains("cluster_my_epoch:7"), "{release}: {info}");
            let mut expect = |command: &str, reply: &str| {
                let args: Vec<_> = command.split(' ').collect();
                let context = format!("{release}, appendonly {appendonly}: {command}");
                assert_eq!(client.text(&args), reply, "{context}");
            };
            expect("CLUSTER MYID", &nodes_conf[..40]);
            expect("CONFIG GET maxmemory", "maxmemory 104857600");
            expect("DEBUG DIGEST", if is_first { FIRST_DIGEST } else { DIGEST });
            expect("FCALL answer 0", "42");
            for tag in ["base", "incr"] {
                expect(&format!("PEXPIRETIME {{{tag}}}ttl"), "4102444800000");
                expect(&format!("XPENDING {{{tag}}}stream g"), "2 1-1 2-1 c 2");
                if !is_first {
                    let command = format!("HPEXPIRETIME {{{tag}}}hash:large FIELDS 1 m0");
                    expect(&command, "4102444800000");
                }
            }
            expect("AUTH app secret", "OK");
            expect("GET {base}string", "value");
            expect("GET {incr}string", "-NOPERM No permissions to access a key");
        }
    }
}

#[test]
fn cluster_record_incarnation_and_backup_of_an_earlier_release_load() {
    let files = files_of("55b13e9a");
    let server = Server::start_on(&shoal(), &["redis.conf"], &files.join("sync"));
    let mut client = server.client();
    client.wait_for_reply(&["GET", "key"], "value");
    assert_eq!(client.info("sync_state"), "ok");
    assert_eq!(client.info("sync_incarnation"), "1fabb2319e9080b3");

    client.ok(&["FLUSHALL"]);
    let (backup, address) = (files.join("backup"), server.address());
    let args = ["restore", backup.to_str().unwrap(), &address, "--yes"];
    let output = run(&shoal(), &args);
    assert!(output.status.success(), "{}", output_text(&output));
    assert_eq!(client.text(&["GET", "key"]), "value");
    assert_eq!(client.text(&["LRANGE", "list", "0", "-1"]), "a b c");
}

#[test]
fn backup_with_users_and_options_loads() {
    let (server, backup) = (Server::start(&[]), files_of("backup-with-settings"));
    let (backup, port) = (backup.to_str().unwrap(), server.port.to_string());
    let output = run(
        &shoal(),
        &["restore", backup, &port, "--users", "--options", "--yes"],
    );
    assert!(output.status.success(), "{}", output_text(&output));
    let mut client = server.client();
    assert_eq!(
        client.text(&["CONFIG", "GET", "maxmemory"]),
        "maxmemory 104857600"
    );
    client.ok(&["AUTH", "app", "secret"]);
    assert_eq!(client.text(&["GET", "key"]), "value");
}

#[test]
fn unfinished_import_of_an_earlier_release_loses_only_its_copies() {
    let options = "redis.conf --appendonly no --dbfilename importing.rdb";
    let args: Vec<_> = options.split(' ').collect();
    let server = Server::start_on(&shoal(), &args, &files_of("55b13e9a"));
    let mut client = server.client();
    client.wait_for_reply(&["GET", "b"], "own");
    client.wait_for_reply(&["KEYS", "*"], "b");
}

#[test]
fn set_aside_files_of_earlier_releases_are_listed_and_import_completely() {
    for release in releases_from("40ea5f79") {
        let files = files_of(release).join("set-aside");
        let server = Server::start_on(&shoal(), &["--enable-debug-command", "yes"], &files);
        let mut client = server.client();
        client.wait_for_text(&["INFO", "persistence"], "set_aside_files:1");
        let file = client.info("set_aside_file0");
        expect_success(run_shoal(&["import", &file, &server.address(), "--yes"]));
        assert_eq!(client.text(&["DEBUG", "DIGEST"]), DIGEST, "{release}");
        assert_eq!(client.text(&["FCALL", "answer", "0"]), "42", "{release}");
    }
}
