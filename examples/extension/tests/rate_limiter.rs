//! The example as a program, and in a cluster that restarts, fails over and migrates.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::process::Command;

use rate_limiter::RATE_LIMITER;
use shoal_keyspace::{Extensions, Slot};
use shoal_test_cluster::TestCluster;
use shoal_testkit::{Client, Server, run, succeeded};

const PROGRAM: &str = env!("CARGO_BIN_EXE_shoal-rate-limiter");

fn output(args: &[&str]) -> String {
    succeeded(&run(PROGRAM.as_ref(), args))
}

#[test]
fn program_has_the_help_and_the_version_of_shoal() {
    assert!(output(&["--help"]).contains("shoal backup"));
    assert!(output(&["help", "backup"]).contains("Usage:"));
    assert!(output(&["--version"]).starts_with("Redis server v="));
}

#[test]
fn program_limits_requests_and_its_subcommands_know_the_type() {
    let mut server = Server::launch(Command::new(PROGRAM), &[]);
    server.wait_until_ready();
    let mut client = server.client();
    let take = ["RATE.TAKE", "hour", "2", "3600000"];
    assert_eq!(client.text(&take), "1 3600000");
    assert!(client.text(&take).starts_with("1 "));
    assert!(client.text(&take).starts_with("0 "));
    assert_eq!(client.text(&["RATE.COUNT", "hour"]), "2");
    assert!(
        client
            .text(&["RATE.TAKE", "k", "0", "1"])
            .starts_with("-ERR")
    );

    let take = ["RATE.TAKE", "short", "1", "20"];
    assert_eq!(client.text(&take), "1 20");
    client.wait_for_reply(&take, "1 20");

    assert!(client.info("mem_allocator").starts_with("jemalloc"));
    assert!(client.info_number("allocator_allocated") > 0);
    client.ok(&["JSON.SET", "document", "$", "{}"]);
    client.ok(&["SAVE"]);
    let report = output(&["check-rdb", server.file("dump.rdb").to_str().unwrap()]);
    assert!(report.contains("of type ratelimit\n"), "{report}");
}

/// Sends a command to the primary of the keys with the hash tag `t`.
fn send(cluster: &TestCluster, command: &str) -> String {
    let port = cluster.primary_of("t").unwrap().address().port();
    Client::try_connect(port)
        .unwrap()
        .text(&Vec::from_iter(command.split(' ')))
}

#[test]
fn window_and_its_end_survive_a_restart_a_failover_and_both_kinds_of_migration() {
    let cluster = TestCluster::builder(3, 1)
        .extensions(Extensions::new([&RATE_LIMITER]).unwrap())
        .config("appendonly yes\nappendfsync always")
        .start()
        .unwrap();
    let take = "RATE.TAKE {t}a 100 3600000";
    assert_eq!(send(&cluster, take), "1 3600000");
    assert_eq!(send(&cluster, "TYPE {t}a"), "ratelimit");
    let end = send(&cluster, "PEXPIRETIME {t}a");
    let mut count = 1;
    let mut check_and_add = |stage: &str| {
        let state = ["RATE.COUNT {t}a", "PEXPIRETIME {t}a"].map(|it| send(&cluster, it));
        assert_eq!(state, [count.to_string(), end.clone()], "after {stage}");
        assert!(send(&cluster, take).starts_with("1 "));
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
