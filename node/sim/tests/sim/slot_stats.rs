//! `CLUSTER SLOT-STATS`. The numbers are those that Valkey 8 counts for the same bytes.

#![allow(clippy::panic)]

use crate::support;

use support::town::{Town, town_with};

const ON: &str = "cluster-slot-stats-enabled yes\n";

/// What node `n` says of the slot of `la2`, which is 0.
fn of_slot_0(town: &mut Town, n: usize) -> Vec<u64> {
    let reply = town.command(n, "CLUSTER SLOT-STATS SLOTSRANGE 0 0");
    let numbers = reply.lines().filter_map(|line| line.strip_prefix(':'));
    let numbers = numbers
        .skip(1)
        .map(|number| number.parse().expect("a number"));
    numbers.collect()
}

/// The same without the time, which a test without a stopwatch does not have.
fn bytes(town: &mut Town, n: usize) -> [u64; 3] {
    let [keys, _, bytes_in, bytes_out] = of_slot_0(town, n)[..] else {
        panic!("four metrics");
    };
    [keys, bytes_in, bytes_out]
}

#[test]
fn without_the_option_only_keys_are_counted() {
    let mut town = town_with(&[0], "");
    town.command(0, "SET la2 1");
    assert_eq!(of_slot_0(&mut town, 0), [1]);
    let refused = "-ERR Unrecognized sort metric for ORDERBY.\r\n";
    assert_eq!(
        town.command(0, "CLUSTER SLOT-STATS ORDERBY cpu-usec"),
        refused
    );
    let most = town.command(0, "CLUSTER SLOT-STATS ORDERBY KEY-COUNT LIMIT 2 DESC");
    assert_eq!(
        most,
        "*2\r\n*2\r\n:0\r\n*2\r\n$9\r\nkey-count\r\n:1\r\n*2\r\n:1\r\n*2\r\n$9\r\nkey-count\r\n:0\r\n"
    );
}

#[test]
fn requests_replies_and_the_stream_are_counted() {
    let mut town = town_with(&[], ON);
    town.command(0, "SET la2 value");
    assert_eq!(bytes(&mut town, 0), [1, 33, 5]);
    let client = town.client(0);
    town.send(0, client, b"SET la2 value\r\n");
    assert_eq!(bytes(&mut town, 0), [1, 33 + 15, 10]);
    town.command(0, "INFO");
    town.command(0, "CONFIG RESETSTAT");
    assert_eq!(bytes(&mut town, 0), [1, 0, 0]);
}

#[test]
fn a_transaction_counts_with_its_frame_and_a_blocked_command_when_it_is_served() {
    let mut town = town_with(&[], ON);
    let (client, other) = (town.client(0), town.client(0));
    for command in ["MULTI", "SET la2 value", "EXEC"] {
        town.ask(0, client, command);
    }
    assert_eq!(bytes(&mut town, 0)[1], 15 + 33 + 14);
    town.command(0, "DEL la2");
    town.command(0, "CONFIG RESETSTAT");
    town.ask(0, client, "blpop la2 0");
    assert_eq!(bytes(&mut town, 0), [0, 0, 0]);
    town.ask(0, other, "lpush la2 value");
    assert_eq!(bytes(&mut town, 0), [0, 31 + 35, 4 + 24]);
}

#[test]
fn replicas_count_what_they_apply_and_primaries_what_they_send_them() {
    let mut town = town_with(&[0], ON);
    town.command(0, "CONFIG RESETSTAT");
    town.command(0, "SET la2 value");
    town.advance_ms(100);
    assert_eq!(bytes(&mut town, 0), [1, 33, 5 + 33]);
    assert_eq!(bytes(&mut town, 3), [1, 33, 0]);
}

#[test]
fn shard_channels_count_for_their_slots() {
    let mut town = town_with(&[], ON);
    let subscriber = town.client(0);
    town.ask(0, subscriber, "ssubscribe la2");
    // *3 $10 ssubscribe $3 la2 :1
    assert_eq!(bytes(&mut town, 0), [0, 30, 34]);
    town.command(0, "CONFIG RESETSTAT");
    town.command(0, "spublish la2 hello");
    assert_eq!(bytes(&mut town, 0), [0, 38, 4 + 38]);
    // What concerns no slot is not counted.
    town.command(0, "publish la2 hello");
    assert_eq!(bytes(&mut town, 0), [0, 38, 4 + 38]);
}

#[test]
fn a_slot_that_was_away_begins_anew() {
    let mut town = town_with(&[], &format!("{ON}cluster-require-full-coverage no\n"));
    town.command(0, "SET la2 value");
    town.command(0, "CLUSTER DELSLOTS 0");
    assert!(of_slot_0(&mut town, 0).is_empty());
    town.command(0, "CLUSTER ADDSLOTS 0");
    assert_eq!(bytes(&mut town, 0), [1, 0, 0]);
}

#[test]
fn what_cannot_be_meant_is_refused() {
    let mut town = town_with(&[], ON);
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
        let reply = town.command(0, &format!("CLUSTER SLOT-STATS {words}"));
        assert_eq!(reply, format!("-ERR {text}\r\n"), "{words}");
    }
    let reply = town.command(0, "CLUSTER SLOT-STATS SLOTSRANGE 0");
    assert!(
        reply.starts_with("-ERR unknown subcommand or wrong number of arguments for"),
        "{reply}"
    );
}
