//! `CLUSTER SLOT-STATS`. The numbers are those that Valkey 8 counts for the same bytes.

use shoal_sim::{HostId, World};

use crate::support::*;

const ON: &str = "cluster-slot-stats-enabled yes\n";

/// Returns the metrics of slot 0, the slot of `la2`, on node `n`.
fn of_slot_0(world: &mut World, n: HostId) -> Vec<u64> {
    let reply = world.cmd(n, "CLUSTER SLOT-STATS SLOTSRANGE 0 0");
    let numbers = reply.lines().filter_map(|line| line.strip_prefix(':'));
    let numbers = numbers
        .skip(1)
        .map(|number| number.parse().expect("a number"));
    numbers.collect()
}

/// Returns the key count, bytes in and bytes out. CPU time is not measured in a simulation.
fn bytes(world: &mut World, n: HostId) -> [u64; 3] {
    let [keys, _, bytes_in, bytes_out] = of_slot_0(world, n)[..] else {
        panic!("four metrics");
    };
    [keys, bytes_in, bytes_out]
}

#[test]
fn slot_stats_disabled_reports_only_key_count() {
    let mut world = cluster(&[A]);
    world.cmd(A, "SET la2 1");
    assert_eq!(of_slot_0(&mut world, A), [1]);
    let refused = "-ERR Unrecognized sort metric for ORDERBY.\r\n";
    assert_eq!(world.cmd(A, "CLUSTER SLOT-STATS ORDERBY cpu-usec"), refused);
    let most = world.cmd(A, "CLUSTER SLOT-STATS ORDERBY KEY-COUNT LIMIT 2 DESC");
    assert_eq!(
        most,
        "*2\r\n*2\r\n:0\r\n*2\r\n$9\r\nkey-count\r\n:1\r\n*2\r\n:1\r\n*2\r\n$9\r\nkey-count\r\n:0\r\n"
    );
}

#[test]
fn request_and_reply_bytes_are_counted() {
    let mut world = cluster_with(&[], ON);
    world.cmd(A, "SET la2 value");
    assert_eq!(bytes(&mut world, A), [1, 33, 5]);
    let client = world.client(A);
    world.send(client, b"SET la2 value\r\n");
    assert_eq!(bytes(&mut world, A), [1, 33 + 15, 10]);
    world.cmd(A, "INFO");
    world.cmd(A, "CONFIG RESETSTAT");
    assert_eq!(bytes(&mut world, A), [1, 0, 0]);
}

#[test]
fn slot_stats_count_bytes_of_transactions_and_of_unblocked_commands() {
    let mut world = cluster_with(&[], ON);
    let (client, other) = (world.client(A), world.client(A));
    for command in ["MULTI", "SET la2 value", "EXEC"] {
        world.ask(client, command);
    }
    assert_eq!(bytes(&mut world, A)[1], 15 + 33 + 14);
    world.cmd(A, "DEL la2");
    world.cmd(A, "CONFIG RESETSTAT");
    world.ask(client, "blpop la2 0");
    assert_eq!(bytes(&mut world, A), [0, 0, 0]);
    world.ask(other, "lpush la2 value");
    assert_eq!(bytes(&mut world, A), [0, 31 + 35, 4 + 24]);
}

#[test]
fn replication_bytes_count_on_primary_and_replica() {
    let mut world = cluster_with(&[A], ON);
    world.cmd(A, "CONFIG RESETSTAT");
    world.cmd(A, "SET la2 value");
    world.advance_ms(100);
    assert_eq!(bytes(&mut world, A), [1, 33, 5 + 33]);
    assert_eq!(bytes(&mut world, D), [1, 33, 0]);
}

#[test]
fn shard_pubsub_bytes_count_toward_slot_of_channel() {
    let mut world = cluster_with(&[], ON);
    let subscriber = world.client(A);
    world.ask(subscriber, "ssubscribe la2");
    // The request has 30 bytes, and the confirmation `["ssubscribe", "la2", 1]` has 34.
    assert_eq!(bytes(&mut world, A), [0, 30, 34]);
    world.cmd(A, "CONFIG RESETSTAT");
    world.cmd(A, "spublish la2 hello");
    assert_eq!(bytes(&mut world, A), [0, 38, 4 + 38]);
    // Commands without a slot are not counted.
    world.cmd(A, "publish la2 hello");
    assert_eq!(bytes(&mut world, A), [0, 38, 4 + 38]);
}

#[test]
fn stats_reset_when_slot_is_removed_and_added() {
    let mut world = cluster_with(&[], &format!("{ON}cluster-require-full-coverage no\n"));
    world.cmd(A, "SET la2 value");
    world.cmd(A, "CLUSTER DELSLOTS 0");
    assert!(of_slot_0(&mut world, A).is_empty());
    world.cmd(A, "CLUSTER ADDSLOTS 0");
    assert_eq!(bytes(&mut world, A), [1, 0, 0]);
}

#[test]
fn invalid_arguments_are_refused() {
    let mut world = cluster_with(&[], ON);
    for (words, text) in [
        ("SLOTSRANGE 0 16384", "Invalid or out of range slot"),
        ("SLOTSRANGE x 1", "Invalid or out of range slot"),
        (
            "SLOTSRANGE 2 1",
            "Start slot number 2 is greater than end slot number 1",
        ),
        ("ORDERBY bogus", "Unrecognized sort metric for ORDERBY."),
        ("ORDERBY key-count more", "syntax error"),
        ("ORDERBY key-count LIMIT", "syntax error"),
        (
            "ORDERBY key-count ASC DESC",
            "Multiple filters of the same type are disallowed.",
        ),
        (
            "ORDERBY key-count LIMIT 1 LIMIT 1",
            "Multiple filters of the same type are disallowed.",
        ),
        (
            "ORDERBY key-count DESC LIMIT -1",
            "Limit has to lie in between 1 and 16384 (maximum number of slots).",
        ),
    ] {
        let reply = world.cmd(A, &format!("CLUSTER SLOT-STATS {words}"));
        assert_eq!(reply, format!("-ERR {text}\r\n"), "{words}");
    }
    let reply = world.cmd(A, "CLUSTER SLOT-STATS SLOTSRANGE 0");
    assert!(
        reply.starts_with("-ERR unknown subcommand or wrong number of arguments for"),
        "{reply}"
    );
}
