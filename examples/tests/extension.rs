//! The example extension in a cluster that restarts, fails over and migrates.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

#[path = "../extension/src/lib.rs"]
#[allow(unreachable_pub, reason = "the example is a library")]
mod series;

use shoal_keyspace::{Extensions, Slot};
use shoal_test_cluster::TestCluster;
use shoal_testkit::Client;

/// Sends a command to the primary of the keys with the hash tag `t`.
fn send(cluster: &TestCluster, command: &str) -> String {
    let port = cluster.primary_of("t").unwrap().address().port();
    Client::try_connect(port)
        .unwrap()
        .text(&Vec::from_iter(command.split(' ')))
}

#[test]
fn example_type_survives_a_restart_a_failover_and_both_kinds_of_migration() {
    let cluster = TestCluster::builder(3, 1)
        .extensions(Extensions::new([&series::SERIES]).unwrap())
        .config("appendonly yes\nappendfsync always")
        .start()
        .unwrap();
    assert_eq!(send(&cluster, "SERIES.ADD {t}a 12"), "OK");
    assert_eq!(send(&cluster, "SERIES.ADD {t}b 30"), "OK");
    assert_eq!(send(&cluster, "SERIES.MERGE {t}a {t}b"), "OK");
    let overflow = send(&cluster, &format!("SERIES.ADD {{t}}a {}", i64::MAX));
    assert_eq!(overflow, "-ERR the series would overflow");
    assert_eq!(send(&cluster, "TYPE {t}a"), "my-series");
    assert!(send(&cluster, "SERIES.MERGE {t}a other").starts_with("-CROSSSLOT"));
    let mut count = 2;
    let mut check_and_add = |stage: &str| {
        let expected = format!("{count} {}", 40 + count);
        assert_eq!(send(&cluster, "SERIES.GET {t}a"), expected, "after {stage}");
        assert_eq!(send(&cluster, "SERIES.ADD {t}a 1"), "OK");
        count += 1;
    };
    check_and_add("the start");

    // With its replica down too, only the primary's own files have the data.
    let primary = cluster.primary_of("t").unwrap();
    let replica = cluster.replicas_of(primary).unwrap()[0];
    for node in [replica, primary] {
        cluster.kill(node).unwrap();
    }
    for node in [primary, replica] {
        cluster.restart(node).unwrap();
    }
    check_and_add("a restart");

    assert_eq!(cluster.failover(primary).unwrap(), replica);
    check_and_add("a failover");

    let mut others = cluster.primaries().unwrap();
    others.retain(|node| *node != replica);
    let slot = Slot::of_key(b"t").index() as u16;
    cluster.move_slots(slot..=slot, others[0]).unwrap();
    assert_eq!(cluster.primary_of("t").unwrap(), others[0]);
    check_and_add("an atomic slot migration");

    cluster.start_migration(slot, others[1]).unwrap();
    cluster.finish_migration(slot).unwrap();
    assert_eq!(cluster.primary_of("t").unwrap(), others[1]);
    check_and_add("a key-by-key migration");
}

#[test]
fn example_has_at_most_80_lines() {
    let files = [
        include_str!("../extension/src/lib.rs"),
        include_str!("../extension/src/main.rs"),
    ];
    assert!(files.concat().lines().count() <= 80);
}
