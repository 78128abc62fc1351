//! Atomic slot migration (`CLUSTER MIGRATESLOTS`) between Shoal and Valkey processes.

mod monitoring;
mod pair;

use std::path::Path;

use crate::harness::cli::cluster_command;
use crate::harness::cluster::{Cluster, Node, wait_long};
use crate::harness::load::{Kept, Load, keys_in};
use crate::harness::netns::Host;
use crate::harness::{free_port, shoal, tool, valkey};
use crate::tls::Authority;
use pair::{CONF, Pair, hold, start_migration};

#[test]
#[ignore = "needs Valkey 9"]
fn slots_move_from_valkey_to_shoal_and_back_under_writes() {
    let valkey = valkey();
    let shoal = shoal();
    // Each primary has a replica of the other implementation.
    let mut pair = Pair::start([valkey, &shoal, &shoal, valkey], &[]);
    pair.migrate_under_writes(0, 1);
    pair.migrate_under_writes(1, 0);
}

#[test]
fn slots_move_under_writes_with_io_threads() {
    let shoal = shoal();
    let lines = ["io-threads 3", "io-threads-always-active yes"];
    let mut pair = Pair::start([&shoal; 4], &lines);
    pair.migrate_under_writes(0, 1);
}

#[test]
#[ignore = "slow"]
fn slots_move_over_tls_with_a_restricted_user() {
    let authority = Authority::new();
    let start = |_| {
        let port = free_port();
        let own = [
            format!("tls-port {}", free_port()),
            format!("cluster-port {}", port + 10_000),
            format!("tls-cert-file {}", authority.path("node", "crt")),
            format!("tls-key-file {}", authority.path("node", "key")),
            format!("tls-ca-cert-file {}", authority.path("ca", "crt")),
        ];
        let shared = [
            "tls-cluster yes",
            "tls-replication yes",
            "masteruser mover",
            "masterauth secret",
            "user mover on >secret +psync +replconf +ping +cluster|syncslots +select +@write ~*",
        ];
        let lines = [&CONF[..], &shared, &own.each_ref().map(String::as_str)].concat();
        Node::start_at(shoal(), Host::local(), port, &lines)
    };
    let mut pair = Pair::of((0..4).map(start).collect());
    pair.migrate_under_writes(0, 1);

    let (source, target) = (pair.node(1), pair.node(0));
    target.ok(&["ACL", "SETUSER", "mover", "-@write"]);
    source.migrate_slots("1", "16382", target);
    let reason = source.wait_for_migration().failure.unwrap();
    assert_contains!(reason, "NOPERM");
    pair.assert_data_is_only_on(1);
}

#[test]
#[ignore = "needs Valkey 9"]
fn shoal_replica_of_a_valkey_target_discards_the_import_when_promoted() {
    let valkey = valkey();
    promote_during_import(valkey, &shoal());
}

#[test]
#[ignore = "needs Valkey 9"]
fn valkey_replica_of_a_shoal_target_discards_the_import_when_promoted() {
    let valkey = valkey();
    promote_during_import(&shoal(), valkey);
}

/// Kills a target that runs `primary` during an import, and promotes its replica, which runs
/// `replica`. A second migration to the promoted replica must not bring back a deleted key.
fn promote_during_import(primary: &Path, replica: &Path) {
    let mut pair = Pair::start([replica, primary, replica, replica], &[]);
    hold(pair.node(0), true);
    start_migration(pair.node(0), pair.node(1));
    pair.wait_for_hidden_copies(0, 1);
    pair.cluster.nodes[1].kill();
    pair.node(3).ok(&["CLUSTER", "FAILOVER", "TAKEOVER"]);
    assert_eq!(pair.node(0).wait_for_migration().state, "failed");
    let (source, promoted) = (pair.node(0), pair.node(3));
    wait_long("the source to learn of the promotion", || {
        Some(source.view()?.of(promoted)?.is_primary()).filter(|it| *it)
    });
    let rows = ["CLUSTER", "GETSLOTMIGRATIONS"];
    promoted.client().wait_for_text(&rows, "state failed");
    assert_eq!(promoted.text(&["DBSIZE"]), "0");

    pair.write(0, "DEL text");
    hold(pair.node(0), false);
    start_migration(pair.node(0), pair.node(3));
    assert_eq!(pair.node(0).wait_for_migration().failure, None);
    pair.assert_has_data(3);
}

#[test]
#[ignore = "needs valkey-cli"]
fn valkey_cli_rebalances_a_shoal_cluster_atomically() {
    let shoal = shoal();
    rebalance([&shoal; 3]);
}

#[test]
#[ignore = "needs Valkey 9 and valkey-cli"]
fn valkey_cli_rebalances_a_mixed_cluster_atomically() {
    let valkey = valkey();
    rebalance([&shoal(), valkey, &shoal()]);
}

/// Moves slots to the second primary and back, while a client writes.
fn rebalance(primaries: [&Path; 3]) {
    let cli = tool("valkey-cli");
    let programs = primaries.iter().cycle().take(6);
    let cluster = Cluster::form(programs.map(|it| Node::start(it.into(), &CONF)).collect());
    let keys = keys_in("load", 0..=16_383, 300);
    let load = Load::start(cluster.addresses(), keys, Kept::All);
    let (address, middle) = (cluster.nodes[0].address(), &cluster.nodes[1]);
    for (weight, expected) in [(2, 8192), (1, 5461)] {
        let weight = format!("{}={weight}", middle.id());
        let atomic = "--cluster-use-atomic-slot-migration";
        cluster_command(
            &cli,
            &["rebalance", &address, atomic, "--cluster-weight", &weight],
        );
        let view = cluster.wait_until_healthy();
        let count = |range: &String| {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            last.parse::<u16>().unwrap() - first.parse::<u16>().unwrap() + 1
        };
        let owned: u16 = view.of(middle).unwrap().slots.iter().map(count).sum();
        assert!(owned.abs_diff(expected) <= 2, "{owned}");
        assert_eq!(middle.wait_for_migration().state, "success");
    }
    let report = load.stop();
    report.assert_only_expected_errors();
    let mut client = cluster.client();
    for (key, written) in &report.keys {
        assert_eq!(client.text(&["GET", key]), written.acknowledged.to_string());
    }
}
