//! Migration of large values, which are sent in chunks and must arrive intact.

use shoal_sim::{HostId, World};

use crate::support::*;

/// `{la2}` is in slot 0, which migrates from A to B.
const SOURCE: HostId = A;
const TARGET: HostId = B;
const KEYS: [&str; 5] = ["hash", "list", "set", "zset", "string"];
const OPTIONS: &str = "cluster-allow-replica-migration no\n";

/// Creates one value of more than 500 kB for each type.
fn fill(world: &mut World) {
    let client = world.client(SOURCE);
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
            let reply = world.ask(client, &command);
            assert!(reply.starts_with(':'), "{reply}");
        }
    }
    world.ask(client, "PEXPIRE {la2}set 100000000");
}

fn open_slot(world: &mut World) {
    for (n, command) in [
        (TARGET, format!("IMPORTING {}", id(SOURCE))),
        (SOURCE, format!("MIGRATING {}", id(TARGET))),
    ] {
        let reply = world.cmd(n, &format!("CLUSTER SETSLOT 0 {command}"));
        assert_eq!(reply, OK);
    }
}

fn digests(world: &mut World, n: HostId) -> Vec<String> {
    let digest = |key: &&str| world.cmd(n, &format!("DEBUG DIGEST-VALUE {{la2}}{key}"));
    KEYS.iter().map(digest).collect()
}

fn asking(world: &mut World, n: HostId, command: &str) -> String {
    let client = world.client(n);
    world.ask(client, "ASKING");
    world.ask(client, command)
}

fn cluster_with_open_slot(conf: &str) -> World {
    let mut world = cluster_with(&[], conf);
    fill(&mut world);
    open_slot(&mut world);
    world
}

#[test]
fn migrate_sends_large_values_in_chunks() {
    let mut world = cluster_with_open_slot(OPTIONS);
    let before = digests(&mut world, SOURCE);
    for key in KEYS {
        let client = world.client(SOURCE);
        let command = format!("MIGRATE 10.0.0.2 7000 {{la2}}{key} 0 5000");
        let mut reply = world.ask(client, &command);
        let mut incomplete = 0;
        while reply.is_empty() {
            world.advance_ms(1);
            // An incomplete key has a short TTL, so it expires if the source crashes.
            let ttl = asking(&mut world, TARGET, &format!("PTTL {{la2}}{key}"));
            incomplete += usize::from(ttl.len() == ":60000\r\n".len());
            reply = world.read(client);
        }
        assert_eq!(reply, OK, "{key}");
        assert!(incomplete > 2, "{key} was not sent in chunks");
    }
    assert_eq!(digests(&mut world, TARGET), before);
    for key in KEYS {
        let ttl = asking(&mut world, TARGET, &format!("PTTL {{la2}}{key}"));
        assert_eq!(ttl == ":-1\r\n", key != "set", "{key} {ttl}");
        let left = world.cmd(SOURCE, &format!("EXISTS {{la2}}{key}"));
        assert!(left.starts_with("-ASK 0 "), "{left}");
    }
}

#[test]
fn migrate_of_a_large_value_overwrites_an_existing_key_only_with_the_replace_option() {
    let mut world = cluster_with_open_slot(OPTIONS);
    let before = digests(&mut world, SOURCE);
    asking(&mut world, TARGET, "SET {la2}hash other");
    let client = world.client(SOURCE);
    let command = "MIGRATE 10.0.0.2 7000  0 5000 KEYS {la2}hash {la2}list";
    world.ask(client, command);
    world.advance_ms(3000);
    let reply = world.read(client);
    assert!(reply.contains("BUSYKEY"), "{reply}");
    let there = asking(&mut world, TARGET, "GET {la2}hash");
    assert_eq!(there, "$5\r\nother\r\n");
    let command = "MIGRATE 10.0.0.2 7000 {la2}hash 0 5000 REPLACE";
    world.ask(client, command);
    world.advance_ms(3000);
    assert_eq!(world.read(client), OK);
    assert_eq!(digests(&mut world, TARGET)[..2], before[..2]);
}

/// A target may refuse the commands of a chunked transfer: servers before 7.0 have no `PEXPIREAT`
/// options, and some permit little other than `RESTORE`. `MIGRATE` must then send the whole value
/// at once.
#[test]
fn migrate_sends_whole_value_if_target_refuses_chunks() {
    let mut world = cluster_with_open_slot(&format!("{OPTIONS}rename-command PEXPIREAT \"\"\n"));
    let before = digests(&mut world, SOURCE);
    for key in KEYS {
        let client = world.client(SOURCE);
        let command = format!("MIGRATE 10.0.0.2 7000 {{la2}}{key} 0 5000");
        world.ask(client, &command);
        world.advance_ms(3000);
        assert_eq!(world.read(client), OK, "{key}");
    }
    assert_eq!(digests(&mut world, TARGET), before);
    let ttl = asking(&mut world, TARGET, "PTTL {la2}set");
    assert!(ttl.len() > ":90000000\r".len(), "{ttl}");
}

/// A partly transferred key has a temporary TTL on the target. If that TTL is gone, the key may
/// have expired and been recreated by later chunks, so `MIGRATE` must fail instead of accepting an
/// incomplete value.
#[test]
fn migrate_of_a_large_value_fails_if_the_partial_copy_on_the_target_may_have_expired() {
    let mut world = cluster_with_open_slot(OPTIONS);
    let before = digests(&mut world, SOURCE);
    for key in ["set", "hash"] {
        let client = world.client(SOURCE);
        let command = format!("MIGRATE 10.0.0.2 7000 {{la2}}{key} 0 5000");
        world.ask(client, &command);
        while asking(&mut world, TARGET, &format!("PERSIST {{la2}}{key}")) != ":1\r\n" {
            world.advance_ms(1);
        }
        world.advance_ms(3000);
        let reply = world.read(client);
        assert!(reply.contains("expired or was deleted"), "{reply}");
        let there = asking(&mut world, TARGET, &format!("EXISTS {{la2}}{key}"));
        assert_eq!(there, ":0\r\n");
    }
    assert_eq!(digests(&mut world, SOURCE), before);
}

/// Writes continue during the transfer, so a value can change while it is being sent.
#[test]
fn atomic_migration_keeps_writes_to_values_in_transit() {
    let mut world = cluster_with(&[], OPTIONS);
    fill(&mut world);
    let client = world.client(SOURCE);
    let command = migrate_slot(0, id(TARGET));
    world.ask(client, &command);
    while world.read(client).is_empty() {
        world.advance_ms(1);
    }
    let mut written = 0;
    for n in 0..20_000 {
        let (command, key) = [("HSET", "hash"), ("ZADD", "zset")][n % 2];
        let reply = world.ask(client, &format!("{command} {{la2}}{key} 7 new{n}"));
        if !reply.starts_with(':') {
            break;
        }
        written += 1;
        world.advance(core::time::Duration::from_micros(100));
    }
    world.advance_ms(3000);
    assert!(written > 1, "{written}");
    let there = world.cmd(TARGET, "HLEN {la2}hash");
    assert_eq!(there, ":5000\r\n");
    let added = world.cmd(TARGET, "ZCARD {la2}zset");
    let added: usize = added[1..].trim().parse().expect(&added);
    assert!(added >= 5000 + written / 2, "{added} {written}");
    let ttl = world.cmd(TARGET, "PTTL {la2}hash");
    assert_eq!(ttl, ":-1\r\n");
}
