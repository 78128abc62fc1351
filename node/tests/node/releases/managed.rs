//! The files of a managed shard, and its backup and archive.

use std::fs;
use std::path::Path;

use super::{files_of, releases_from};
use crate::harness::cluster::wait_long;
use crate::harness::{
    Client, Server, copy_of, expect_success, free_port, run_shoal, shoal_command, words,
};

/// The ports of the nodes that wrote the samples, which are also the names of their directories.
const PORTS: [u16; 3] = [5101, 5102, 5103];
/// A restore sends relative TTLs, so its latency shifts the expiry times. This is the difference
/// that its own verification accepts.
const RESTORE_DRIFT_MS: u64 = 2000;

/// Starts a node on a copy of its files, in which `ports` replace those of the samples.
fn start_node(files: &Path, index: usize, ports: [u16; 3]) -> shoal_testkit::Server {
    let home = copy_of(&files.join(PORTS[index].to_string()));
    let nodes_conf = home.path().join("nodes.conf");
    let mut text = fs::read_to_string(&nodes_conf).unwrap();
    let address = |port: u16| format!(":{port}@{}", port + 10000);
    for (old, new) in PORTS.into_iter().zip(ports) {
        text = text.replace(&address(old), &address(new));
    }
    fs::write(nodes_conf, text).unwrap();
    fs::copy(files.join("redis.conf"), home.path().join("redis.conf")).unwrap();
    let port = ports[index];
    let args = format!("redis.conf --bind 127.0.0.1 --port {port} --logfile log.txt");
    let mut command = shoal_command(&words(&args));
    command.args(["--cluster-node-timeout", "2000"]);
    shoal_testkit::Server::spawn(command, port, home)
}

/// Checks the keys that were written before (`base`) and after (`incr`) the snapshots.
fn check_data(client: &mut Client, release: &str, max_drift_ms: u64) {
    for key in ["base:string", "incr:string"] {
        let drift = client
            .number(&["PEXPIRETIME", key])
            .abs_diff(4_102_444_800_000);
        assert!(
            drift <= max_drift_ms,
            "{release}: {key} is off by {drift} ms"
        );
    }
    let mut expect = |command: &str, reply: &str| {
        assert_eq!(client.text(&words(command)), reply, "{release}: {command}");
    };
    expect("DBSIZE", "6");
    expect("FCALL answer 0", "42");
    for part in ["base", "incr"] {
        expect(&format!("GET {part}:string"), "value");
        expect(
            &format!("JSON.GET {part}:json"),
            r#"{"list":[1,2.5,"three",null]}"#,
        );
        expect(&format!("BF.MEXISTS {part}:bloom member other"), "1 0");
    }
    if release != "293feb2c" {
        expect("SELECT 1", "OK");
        // In a cluster, these keys have the same slot only if the database is unsharded.
        expect("MGET base:a base:b incr:a incr:b", "1 2 1 2");
        expect("SELECT 0", "OK");
    }
    if releases_from("4e7569d1").contains(&release) {
        expect("MGET base:string incr:string", "value value");
        expect("SELECT 1", "OK");
        expect("GETRANGE large 1100000 -1", "end");
        expect("SELECT 0", "OK");
    }
}

fn check_settings(mut client: Client) {
    let maxmemory = client.text(&["CONFIG", "GET", "maxmemory"]);
    assert_eq!(maxmemory, "maxmemory 104857600");
    client.ok(&["AUTH", "app", "secret"]);
    assert_eq!(client.text(&["GET", "base:string"]), "value");
    assert_contains!(client.text(&["GET", "incr:string"]), "-NOPERM");
}

fn restore(files: &Path, options: &[&str]) -> Server {
    let server = Server::start(&[]);
    let args = [
        "restore",
        files.to_str().unwrap(),
        &server.address(),
        "--yes",
    ];
    expect_success(run_shoal(&[&args, options].concat()));
    server
}

#[test]
fn managed_shards_of_earlier_releases_resume() {
    for release in releases_from("293feb2c") {
        let (files, ports) = (
            files_of(release).join("managed"),
            PORTS.map(|_| free_port()),
        );
        let _nodes = [0, 1, 2].map(|index| start_node(&files, index, ports));
        let mut client = wait_long("a primary to serve", || {
            ports.into_iter().find_map(|port| {
                let mut client = Client::try_connect(port)?.long_timeout();
                (client.try_text(&["GET", "base:string"])? == "value").then_some(client)
            })
        });
        client.wait_until(&["INFO", "replication"], |info| {
            info.matches("state=online").count() == 2
        });
        // A partial resync needs the positions in the AOFs.
        assert_eq!(client.info("sync_full"), "0", "{release}");
        assert_eq!(client.info("sync_read_lease"), "500", "{release}");
        let identity = fs::read_to_string(files.join("5101/nodes.conf.cluster-id")).unwrap();
        let id = identity.split_whitespace().nth(2).unwrap();
        client.wait_for_text(&["CLUSTER", "INFO"], &format!("cluster_id:{id}"));
        check_data(&mut client, release, 0);
        check_settings(client);
    }
}

#[test]
fn backups_of_earlier_releases_restore_completely() {
    for release in releases_from("293feb2c") {
        let server = restore(&files_of(release).join("backup"), &["--users", "--options"]);
        check_data(&mut server.client(), release, RESTORE_DRIFT_MS);
        check_settings(server.client());
    }
}

#[test]
fn archives_of_earlier_releases_restore_completely() {
    for release in releases_from("40ea5f79") {
        let server = restore(&files_of(release).join("archive"), &["--until", "latest"]);
        check_data(&mut server.client(), release, RESTORE_DRIFT_MS);
    }
}
