//! The configuration text, and combinations of settings.

use std::io::Write;
use std::net::TcpStream;

use shoal_test_cluster::ErrorKind::InvalidInput;
use shoal_test_cluster::{Builder, TestCluster};

use crate::support::*;

fn shard() -> Builder {
    TestCluster::builder(1, 2)
}

#[test]
fn invalid_line_is_reported_with_its_number_in_the_users_text() {
    for (config, expected) in [
        ("maxmemroy 1mb", "at line 1: 'maxmemroy ...': Bad directive"),
        (
            "# limit\r\n\r\nmaxmemory lots",
            "at line 3: 'maxmemory lots'",
        ),
        ("hz 20\ninclude other.conf", "at line 2: no such file"),
        ("hz 20\naclfile users.acl", "at line 2: no such file"),
        ("sentinel-aclfile users.acl", "at line 1: no such file"),
        ("hz 20\nuser app on +@nothing", "at line 2: 'user ...'"),
    ] {
        assert_error(shard().config(config).start(), InvalidInput, expected);
    }
    let builder = shard().config("hz 20\nhz 30\n").config("hz 40\nhz");
    assert_error(builder.start(), InvalidInput, "at line 2 of config call 2");
}

#[test]
fn settings_that_cannot_work_together_fail_the_start_with_a_remedy() {
    let (standalone, sync) = (|| shard().standalone(), || shard().sync_replication());
    let sharded = || TestCluster::builder(3, 0);
    for (builder, expected) in [
        (sharded().standalone(), "builder(1, replicas)"),
        (
            sharded().config("cluster-enabled no"),
            "builder(1, replicas)",
        ),
        (sharded().sentinel(), "builder(1, 2)"),
        (sharded().sync_replication(), "add replicas"),
        (
            sharded().voters(3).config("sync-replication yes"),
            "add replicas",
        ),
        (standalone().voters(3), "need cluster mode"),
        (standalone().sentinel(), "need cluster mode"),
        (standalone().sync_replication(), "need cluster mode"),
        (
            standalone().config("sentinel-port 26379"),
            "needs cluster-enabled yes",
        ),
        (
            standalone().config("sync-replication yes"),
            "needs cluster-enabled yes",
        ),
        (
            standalone().config("cluster-enabled yes"),
            "line 1: cluster-enabled yes contradicts",
        ),
        (
            standalone().config("slaveof 127.0.0.1 22000"),
            "line 1: replicaof cannot",
        ),
        (shard().voters(4), "at most 3 voters"),
        (TestCluster::builder(8, 1).voters(16), "at most 15 voters"),
        (sync().voters(0), "needs voters"),
        (
            sync().config("sync-replication no"),
            "line 1: sync-replication no contradicts",
        ),
        (sync().config("min-sync-replicas 3"), "add replicas"),
        (sync().config("sync-eligible no"), "CONFIG SET"),
    ] {
        assert_error(builder.start(), InvalidInput, expected);
    }
}

#[test]
fn sync_replica_timeout_is_half_the_node_timeout_unless_it_is_set() {
    for (config, expected) in [
        ("", 250),
        ("cluster-node-timeout 800", 400),
        ("cluster-node-timeout 15000", 1000),
        ("sync-replica-timeout 70", 70),
    ] {
        let cluster = TestCluster::builder(1, 0).config(config).start().unwrap();
        let reply = try_send(cluster.nodes()[0], "CONFIG GET sync-replica-timeout");
        assert_eq!(reply, Ok(("sync-replica-timeout".to_owned(), expected)));
    }
}

#[test]
fn cluster_enabled_no_starts_a_standalone_server() {
    let cluster = shard().config("cluster-enabled no").start().unwrap();
    assert_eq!(send(cluster.nodes()[0], "MSET a 1 b 2"), "OK");
    assert_eq!(send(cluster.nodes()[2], "GET b"), "2");
}

#[test]
fn sync_replication_option_takes_effect_with_the_voters_of_the_builder_or_the_test() {
    let passwords = "requirepass secret\nmasterauth secret\nsync-replication yes";
    let cluster = shard().voters(3).config(passwords).start().unwrap();
    expect(
        &mut socket(cluster.nodes()[0], "AUTH secret\r\nSET a 1\r\n"),
        "+OK\r\n+OK\r\n",
    );
    for (mode, voters) in [("yes", 3), ("optin", 3), ("yes", 0)] {
        let builder = shard().config(&format!("sync-replication {mode}"));
        let cluster = builder.voters(voters).start().unwrap();
        let primary = cluster.nodes()[0];
        assert_eq!(send(primary, "INFO").contains("sync_state:ok"), voters > 0);
        let ids: Vec<String> = cluster.nodes().iter().map(|it| it.id().unwrap()).collect();
        assert_eq!(
            send(primary, &format!("CLUSTER ADDVOTER {}", ids.join(" "))),
            "OK"
        );
        wait_until(|| send(primary, "INFO").contains("sync_state:ok"));
        assert_eq!(field(primary, "INFO", "sync_replication"), mode);
        let log = cluster.log().unwrap();
        assert!(!log.contains("shoal-test-cluster: warning"), "{log}");
    }
}

#[test]
fn sync_replication_option_alone_warns_and_leaves_the_voters_to_the_test() {
    let cluster = shard().config("sync-replication yes").start().unwrap();
    let log = cluster.log().unwrap();
    assert!(
        log.contains("warning: sync-replication at line 1 has no effect"),
        "{log}"
    );
    let primary = cluster.nodes()[0];
    let command = format!("CLUSTER ADDVOTER {}", primary.id().unwrap());
    assert_eq!(send(primary, &command), "OK");
    wait_until(|| send(primary, "INFO").contains("sync_state:ok"));
    assert_eq!(field(primary, "CLUSTER INFO", "cluster_voters"), "1");
}

#[test]
fn sentinel_port_option_opens_a_free_port_with_a_warning() {
    for (shards, advice) in [(1, "call Builder::sentinel"), (2, "supports one shard")] {
        let builder = TestCluster::builder(shards, 0).config("sentinel-port 26379");
        let cluster = builder.start().unwrap();
        let mut stream =
            TcpStream::connect(cluster.nodes()[0].sentinel_address().unwrap()).unwrap();
        stream.write_all(b"ROLE\r\n").unwrap();
        expect(&mut stream, "*2\r\n$8\r\nsentinel\r\n");
        let log = cluster.log().unwrap();
        assert!(log.contains("warning: sentinel-port at line 1") && log.contains(advice));
    }
}

#[test]
fn listener_that_is_not_served_causes_a_warning() {
    let builder = TestCluster::builder(1, 0).config("hz 20\nmetrics-port 9121");
    let log = builder.start().unwrap().log().unwrap();
    assert!(
        log.contains("the listener at line 2 is not opened"),
        "{log}"
    );
}
