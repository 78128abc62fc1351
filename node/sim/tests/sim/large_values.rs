//! Large values between whole nodes: they go in pieces, arrive as they were, and are never seen before they are complete.

use crate::support;

use support::town::{IDS, Town, town_with};

/// `{la2}` is slot 0, of node 0; node 1 is to have it.
const SOURCE: usize = 0;
const TARGET: usize = 1;
const KEYS: [&str; 5] = ["hash", "list", "set", "zset", "string"];
const OPTIONS: &str = "enable-debug-command yes\ncluster-allow-replica-migration no\n";

/// More than half a megabyte of each kind.
fn fill(town: &mut Town) {
    let client = town.client(SOURCE);
    let long = "x".repeat(200);
    for from in (0..5000).step_by(500) {
        let each = |item: &dyn Fn(usize) -> String| {
            let items: Vec<String> = (from..from + 500).map(item).collect();
            items.join(" ")
        };
        for command in [
            format!("HSET {{la2}}hash {}", each(&|n| format!("{n} {long}{n}"))),
            format!("RPUSH {{la2}}list {}", each(&|n| format!("{long}{n}"))),
            format!("SADD {{la2}}set {}", each(&|n| format!("{long}{n}"))),
            format!(
                "ZADD {{la2}}zset {}",
                each(&|n| format!("{n}.25 {long}{n}"))
            ),
            format!("APPEND {{la2}}string {}", long.repeat(500)),
        ] {
            let reply = town.ask(SOURCE, client, &command);
            assert!(reply.starts_with(':'), "{reply}");
        }
    }
    town.ask(SOURCE, client, "PEXPIRE {la2}set 100000000");
}

fn open_slot(town: &mut Town) {
    for (n, command) in [
        (TARGET, format!("IMPORTING {}", IDS[SOURCE])),
        (SOURCE, format!("MIGRATING {}", IDS[TARGET])),
    ] {
        let reply = town.command(n, &format!("CLUSTER SETSLOT 0 {command}"));
        assert_eq!(reply, "+OK\r\n");
    }
}

fn digests(town: &mut Town, n: usize) -> Vec<String> {
    let digest = |key: &&str| town.command(n, &format!("DEBUG DIGEST-VALUE {{la2}}{key}"));
    KEYS.iter().map(digest).collect()
}

/// Asks for a key that is not ours yet.
fn asking(town: &mut Town, n: usize, command: &str) -> String {
    let client = town.client(n);
    town.ask(n, client, "ASKING");
    town.ask(n, client, command)
}

#[test]
fn migrate_sends_them_in_pieces() {
    let mut town = town_with(&[], OPTIONS);
    fill(&mut town);
    open_slot(&mut town);
    let before = digests(&mut town, SOURCE);
    for key in KEYS {
        let client = town.client(SOURCE);
        let command = format!("MIGRATE 127.0.0.1 21201 {{la2}}{key} 0 5000");
        let mut reply = town.ask(SOURCE, client, &command);
        let mut incomplete = 0;
        while reply.is_empty() {
            town.advance_ms(1);
            // Should we end now, it ends, too.
            let ttl = asking(&mut town, TARGET, &format!("PTTL {{la2}}{key}"));
            incomplete += usize::from(ttl.len() == ":60000\r\n".len());
            reply = town.read(SOURCE, client);
        }
        assert_eq!(reply, "+OK\r\n", "{key}");
        assert!(incomplete > 2, "{key} came at once");
    }
    assert_eq!(digests(&mut town, TARGET), before);
    for key in KEYS {
        let ttl = asking(&mut town, TARGET, &format!("PTTL {{la2}}{key}"));
        assert_eq!(ttl == ":-1\r\n", key != "set", "{key} {ttl}");
        let left = town.command(SOURCE, &format!("EXISTS {{la2}}{key}"));
        assert!(left.starts_with("-ASK 0 "), "{left}");
    }
}

#[test]
fn what_is_there_already_is_replaced_only_if_asked_for() {
    let mut town = town_with(&[], OPTIONS);
    fill(&mut town);
    open_slot(&mut town);
    let before = digests(&mut town, SOURCE);
    asking(&mut town, TARGET, "SET {la2}hash other");
    let client = town.client(SOURCE);
    let command = "MIGRATE 127.0.0.1 21201  0 5000 KEYS {la2}hash {la2}list";
    town.ask(SOURCE, client, command);
    town.advance_ms(3000);
    let reply = town.read(SOURCE, client);
    assert!(reply.contains("BUSYKEY"), "{reply}");
    let there = asking(&mut town, TARGET, "GET {la2}hash");
    assert_eq!(there, "$5\r\nother\r\n");
    let command = "MIGRATE 127.0.0.1 21201 {la2}hash 0 5000 REPLACE";
    town.ask(SOURCE, client, command);
    town.advance_ms(3000);
    assert_eq!(town.read(SOURCE, client), "+OK\r\n");
    assert_eq!(digests(&mut town, TARGET)[..2], before[..2]);
}

/// Servers before 7.0 know `PEXPIREAT` without options only, and some allow little but RESTORE.
#[test]
fn who_refuses_a_piece_gets_the_whole() {
    let mut town = town_with(&[], &format!("{OPTIONS}rename-command PEXPIREAT \"\"\n"));
    fill(&mut town);
    open_slot(&mut town);
    let before = digests(&mut town, SOURCE);
    for key in KEYS {
        let client = town.client(SOURCE);
        let command = format!("MIGRATE 127.0.0.1 21201 {{la2}}{key} 0 5000");
        town.ask(SOURCE, client, &command);
        town.advance_ms(3000);
        assert_eq!(town.read(SOURCE, client), "+OK\r\n", "{key}");
    }
    assert_eq!(digests(&mut town, TARGET), before);
    let ttl = asking(&mut town, TARGET, "PTTL {la2}set");
    assert!(ttl.len() > ":90000000\r".len(), "{ttl}");
}

/// Whatever is left of a key that expired in the middle must not pass for the whole.
#[test]
fn a_key_that_lost_its_limit_is_not_the_one_that_was_sent() {
    let mut town = town_with(&[], OPTIONS);
    fill(&mut town);
    open_slot(&mut town);
    let before = digests(&mut town, SOURCE);
    for key in ["set", "hash"] {
        let client = town.client(SOURCE);
        let command = format!("MIGRATE 127.0.0.1 21201 {{la2}}{key} 0 5000");
        town.ask(SOURCE, client, &command);
        while asking(&mut town, TARGET, &format!("PERSIST {{la2}}{key}")) != ":1\r\n" {
            town.advance_ms(1);
        }
        town.advance_ms(3000);
        let reply = town.read(SOURCE, client);
        assert!(reply.contains("vanished"), "{reply}");
        let there = asking(&mut town, TARGET, &format!("EXISTS {{la2}}{key}"));
        assert_eq!(there, ":0\r\n");
    }
    assert_eq!(digests(&mut town, SOURCE), before);
}

/// Nobody is held back, so what was sent may be outdated before it is complete.
#[test]
fn an_atomic_migration_sends_what_changed_again() {
    let mut town = town_with(&[], OPTIONS);
    fill(&mut town);
    let client = town.client(SOURCE);
    let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 0 NODE {}", IDS[TARGET]);
    town.ask(SOURCE, client, &command);
    while town.read(SOURCE, client).is_empty() {
        town.advance_ms(1);
    }
    let mut written = 0;
    for n in 0..20_000 {
        // Often enough to meet each of them on its way, and seldom enough for them to arrive.
        if n % 20 == 0 {
            let key = ["hash", "zset"][n / 20 % 2];
            let value = if key == "hash" { "HSET" } else { "ZADD" };
            let reply = town.ask(SOURCE, client, &format!("{value} {{la2}}{key} 7 new{n}"));
            if !reply.starts_with(':') {
                break;
            }
            written += 1;
        }
        town.advance_ms(1);
    }
    town.advance_ms(3000);
    assert!(written > 1, "{written}");
    let there = town.command(TARGET, "HLEN {la2}hash");
    assert_eq!(there, ":5000\r\n");
    let added = town.command(TARGET, "ZCARD {la2}zset");
    let added: usize = added[1..].trim().parse().expect(&added);
    assert!(added >= 5000 + written / 2, "{added} {written}");
    let ttl = town.command(TARGET, "PTTL {la2}hash");
    assert_eq!(ttl, ":-1\r\n");
}
