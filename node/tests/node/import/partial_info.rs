//! `shoal import` never takes information that a server omits for zero or empty.

use std::io::{self, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Command;
use std::thread;

use shoal_resp::Frame;

use super::follower::Follower;
use super::{Cluster, succeeded};
use crate::harness::{Connection, Server, free_port, output_text, serve_all_slots, shoal};

/// Starts a proxy for `port` that removes the lines of `INFO` that start with one of `omitted`.
/// Returns its address.
fn start_proxy(port: u16, omitted: &'static [&'static str]) -> String {
    let listener = TcpListener::bind(("127.0.0.1", free_port())).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let server = TcpStream::connect(("127.0.0.1", port)).unwrap();
            let [mut from, mut to] = [&client, &server].map(|it| it.try_clone().unwrap());
            thread::spawn(move || {
                let _ = io::copy(&mut from, &mut to);
                to.shutdown(Shutdown::Both)
            });
            thread::spawn(move || forward_replies(server, client, omitted));
        }
    });
    address
}

fn forward_replies(server: TcpStream, mut client: TcpStream, omitted: &[&str]) -> io::Result<()> {
    let mut server = Connection::over(server);
    loop {
        let (frame, mut reply) = server.receive_with_bytes()?;
        if let Frame::Bulk(text) = frame
            && text.starts_with(b"# ")
        {
            let lines = str::from_utf8(&text).unwrap().split_inclusive('\n');
            let text = String::from_iter(
                lines.filter(|it| !omitted.iter().any(|start| it.starts_with(start))),
            );
            reply = format!("${}\r\n{text}\r\n", text.len()).into();
        }
        client.write_all(&reply)?;
    }
}

const KEYSPACE: &[&str] = &["# Keyspace", "db"];

/// Starts a source with one key in database 0, and one in database 3.
fn start_source() -> Server {
    let source = Server::start(&["--save", ""]);
    let mut client = source.client();
    for database in ["0", "3"] {
        client.ok(&["SELECT", database]);
        client.ok(&["SET", "key", database]);
    }
    source
}

#[test]
#[ignore = "slow"]
fn databases_that_info_omits_are_checked_copied_and_verified() {
    let source = start_source();
    for omitted in [KEYSPACE, &["db"], &["db3"]] {
        let cluster = Cluster::start();
        let proxy = start_proxy(source.port, omitted);
        let run = |more: &[&str]| {
            let args = [&["--databases", "prefix"], more].concat();
            succeeded(&cluster.import(&proxy, &args))
        };
        assert_contains!(run(&["--check"]), "2 keys and 0 function libraries");
        assert_contains!(run(&[]), "2 keys verified");
        assert_eq!(cluster.text(&["GET", "key"]), "0");
        assert_eq!(cluster.text(&["GET", "db3:key"]), "3");
        assert_contains!(run(&["--replace"]), "2 keys verified");
    }
}

#[test]
fn source_without_keyspace_section_and_select_needs_databases_skip() {
    let (source, cluster) = (start_source(), Cluster::start());
    source.ok(&["ACL", "SETUSER", "default", "-select", "-dbsize"]);
    let proxy = start_proxy(source.port, &["# Keyspace", "db", "evicted_keys"]);
    for args in [&[][..], &["--check"]] {
        let output = cluster.import(&proxy, args);
        assert!(!output.status.success());
        assert_contains!(output_text(&output), "Cannot list the databases");
    }
    let output = cluster.import(&proxy, &["--databases", "skip"]);
    assert_contains!(succeeded(&output), "INFO has no evicted_keys");
    assert_eq!(cluster.size(), 1);
}

#[test]
#[ignore = "slow"]
fn cluster_whose_info_omits_cluster_enabled_is_copied_completely() {
    let (source, cluster) = (Cluster::start(), Cluster::start());
    for key in ["a", "b"] {
        assert_eq!(source.text(&["SET", key, "1"]), "OK");
    }
    let proxy = start_proxy(source.0[0].port, &["cluster_enabled"]);
    succeeded(&cluster.import(&proxy, &[]));
    assert_eq!(cluster.size(), 2);
}

#[test]
fn cluster_whose_info_omits_cluster_enabled_is_backed_up_completely() {
    let (source, home) = (Cluster::start(), tempfile::tempdir().unwrap());
    let proxy = start_proxy(source.0[0].port, &["cluster_enabled"]);
    let mut backup = Command::new(shoal());
    backup
        .args(["backup", &proxy, "--dry-run"])
        .arg(home.path());
    assert_contains!(succeeded(&backup.output().unwrap()), "shard-2.rdb");
}

#[test]
fn unsynced_replica_whose_info_omits_its_role_is_refused() {
    let source = Server::start(&["--replicaof", "127.0.0.1", &free_port().to_string()]);
    let proxy = start_proxy(source.port, &["role", "master_link"]);
    let output = Cluster::start().import(&proxy, &[]);
    assert!(!output.status.success());
    assert_contains!(output_text(&output), "is a replica that is not in sync");
}

#[test]
fn target_without_keyspace_section_is_not_taken_for_empty() {
    let source = start_source();
    let target = Server::start_node(&["--save", "", "--cluster-databases", "4"]);
    let proxy = start_proxy(target.port, KEYSPACE);
    let mut client = target.client();
    client.ok(&[
        "CONFIG",
        "SET",
        "cluster-announce-port",
        proxy.rsplit(':').next().unwrap(),
    ]);
    serve_all_slots(&mut client);
    client.wait_for_text(&["CLUSTER", "SLOTS"], proxy.rsplit(':').next().unwrap());
    client.ok(&["SELECT", "3"]);
    client.ok(&["SET", "key", "newer"]);
    let output = Follower::spawn(&["import", &source.port.to_string(), &proxy]).expect_exit(1);
    assert_contains!(output, "The cluster already has 1 key");
}

#[test]
fn follow_refuses_to_start_without_key_counts_or_the_function_list_of_the_target() {
    let (source, cluster) = (start_source(), Cluster::start_with("4"));
    cluster.0[0].ok(&["ACL", "SETUSER", "default", "-function|list"]);
    let proxy = start_proxy(source.port, KEYSPACE);
    let output =
        Follower::spawn(&["import", &proxy, &cluster.address(), "--follow"]).expect_exit(1);
    assert_contains!(output, "has no Keyspace section");
    assert_contains!(output, "Permit FUNCTION LIST");
}

#[test]
fn target_without_replication_section_and_wait_receives_a_file() {
    let source = start_source();
    let target = Server::start(&["--save", "", "--rename-command", "WAIT", ""]);
    source.ok(&["SAVE"]);
    let proxy = start_proxy(target.port, &["role", "master_", "run_id", "server_time"]);
    let [file, state] = ["dump.rdb", "state"].map(|it| source.home.path().join(it));
    let mut import = Command::new(shoal());
    import.arg("import").arg(file).arg(proxy);
    import.args(["--databases", "same", "--state"]).arg(state);
    assert_contains!(succeeded(&import.output().unwrap()), "2 keys verified");
}
