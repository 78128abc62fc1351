//! A cluster whose nodes have several databases, as in Valkey 9: a slot is one thing in all of them, wherever it goes.

use core::time::Duration;

use shoal_core::ClientId;

use crate::support;

use support::town::{IDS, Town, town_with};

/// `{a}` is slot 15495, of node 2 and its replica 4; node 0 and its replica 3 are to have it.
const SOURCE: usize = 2;
const TARGET: usize = 0;
const SLOT: u16 = 15495;
const DATABASES: usize = 4;

/// A cluster with one key in the first database of the slot, two in the second, and so on.
fn town() -> Town {
    let mut town = town_with(&[TARGET, SOURCE], "cluster-databases 4\n");
    let client = town.client(SOURCE);
    for db in 0..DATABASES {
        town.ask(SOURCE, client, &format!("SELECT {db}"));
        for n in 0..=db {
            town.ask(SOURCE, client, &format!("SET {{a}}:{n} {db}"));
        }
    }
    town.advance_ms(100);
    town
}

/// How many keys of the slot a node has in each database.
fn counts(town: &mut Town, n: usize) -> [usize; DATABASES] {
    let client = town.client(n);
    core::array::from_fn(|db| {
        town.ask(n, client, &format!("SELECT {db}"));
        let reply = town.ask(n, client, &format!("CLUSTER COUNTKEYSINSLOT {SLOT}"));
        reply[1..].trim().parse().expect(&reply)
    })
}

/// What `{a}:0` is in each database.
fn values(town: &mut Town, n: usize) -> [String; DATABASES] {
    let client = town.client(n);
    core::array::from_fn(|db| {
        town.ask(n, client, &format!("SELECT {db}"));
        town.ask(n, client, "GET {a}:0")
    })
}

fn made() -> [String; DATABASES] {
    core::array::from_fn(|db| format!("$1\r\n{db}\r\n"))
}

/// Sends a command that others have to answer, too.
fn run(town: &mut Town, n: usize, client: ClientId, command: &str) -> String {
    let mut reply = town.ask(n, client, command);
    for _ in 0..100_000 {
        if !reply.is_empty() {
            break;
        }
        town.advance(Duration::from_micros(50));
        reply = town.read(n, client);
    }
    reply
}

fn give() -> String {
    format!(
        "CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {}",
        IDS[TARGET]
    )
}

#[test]
fn a_slot_goes_over_with_all_its_databases_while_they_are_written_to() {
    let mut town = town();
    let writer = town.client(SOURCE);
    town.ask(SOURCE, writer, "SET {a}:moved x");
    let asker = town.client(SOURCE);
    assert_eq!(town.ask(SOURCE, asker, &give()), "", "the target is asked");
    let mut written = [0; DATABASES];
    let mut place = 0;
    for n in 0..2000 {
        let db = n % DATABASES;
        town.ask(SOURCE, writer, &format!("SELECT {db}"));
        let reply = town.ask(SOURCE, writer, "APPEND {a}:0 +");
        if !reply.starts_with(':') {
            break;
        }
        written[db] += 1;
        if db == place {
            let next = (db + 1) % DATABASES;
            let command = format!("MOVE {{a}}:moved {next}");
            if town.ask(SOURCE, writer, &command) != ":1\r\n" {
                break;
            }
            place = next;
        }
        town.advance(Duration::from_micros(50));
    }
    town.advance_ms(3000);
    assert_eq!(town.read(SOURCE, asker), "+OK\r\n");
    assert!(written.iter().all(|count| *count > 0), "{written:?}");
    let mut expected = [1, 2, 3, 4];
    expected[place] += 1;
    assert_eq!(counts(&mut town, TARGET), expected);
    assert_eq!(counts(&mut town, 3), expected, "the replica of the target");
    assert_eq!(counts(&mut town, SOURCE), [0; DATABASES]);
    assert_eq!(counts(&mut town, 4), [0; DATABASES], "that of the source");
    let grown = core::array::from_fn(|db| {
        let text = format!("{db}{}", "+".repeat(written[db]));
        format!("${}\r\n{text}\r\n", text.len())
    });
    assert_eq!(values(&mut town, TARGET), grown);
}

#[test]
fn a_target_with_fewer_databases_takes_nothing() {
    let mut town = town();
    town.crash(TARGET);
    // From a configuration without `cluster-databases`.
    town.restart(TARGET);
    town.advance_ms(5000);
    town.command(SOURCE, &give());
    town.advance_ms(15_000);
    let known = town.command(SOURCE, "CLUSTER GETSLOTMIGRATIONS");
    assert!(known.contains("The target answered: "), "{known}");
    assert_eq!(counts(&mut town, SOURCE), [1, 2, 3, 4]);
    let there = town.command(TARGET, &format!("CLUSTER COUNTKEYSINSLOT {SLOT}"));
    assert_eq!(there, ":0\r\n");
}

/// As valkey-cli reshards: database after database. It asks for `cluster-databases` before.
#[test]
fn a_slot_is_given_away_when_no_database_has_keys_of_it() {
    let mut town = town();
    let (source, target) = (IDS[SOURCE], IDS[TARGET]);
    let importing = format!("CLUSTER SETSLOT {SLOT} IMPORTING {source}");
    let migrating = format!("CLUSTER SETSLOT {SLOT} MIGRATING {target}");
    let node = format!("CLUSTER SETSLOT {SLOT} NODE {target}");
    let (ours, theirs) = (town.client(SOURCE), town.client(TARGET));
    assert_eq!(run(&mut town, TARGET, theirs, &importing), "+OK\r\n");
    assert_eq!(run(&mut town, SOURCE, ours, &migrating), "+OK\r\n");
    // Of two databases, one may have gone over already.
    for command in ["MOVE {a}:0 2", "MOVE {a}:none 2", "COPY {a}:0 {a}:0 DB 2"] {
        let reply = town.ask(SOURCE, ours, command);
        assert!(reply.starts_with("-TRYAGAIN"), "{command}: {reply}");
        town.ask(TARGET, theirs, "ASKING");
        let reply = town.ask(TARGET, theirs, command);
        assert!(reply.starts_with("-TRYAGAIN"), "{command}: {reply}");
    }
    // A tool that knows of one database only would lose the others.
    let keys_here = format!("CLUSTER GETKEYSINSLOT {SLOT} 9");
    let reply = town.ask(SOURCE, ours, &keys_here);
    assert!(reply.contains("has keys in other databases"), "{reply}");
    town.ask(SOURCE, ours, "CONFIG GET cluster-databases");
    assert_eq!(town.ask(SOURCE, ours, &keys_here), "*1\r\n$5\r\n{a}:0\r\n");
    for db in 0..DATABASES {
        let refused = run(&mut town, SOURCE, ours, &node);
        assert!(refused.contains("while I still hold keys"), "{refused}");
        assert_eq!(town.ask(SOURCE, ours, &format!("SELECT {db}")), "+OK\r\n");
        let keys = ["{a}:0", "{a}:1", "{a}:2", "{a}:3"].join(" ");
        let port = 21200 + TARGET;
        let migrate = format!("MIGRATE 127.0.0.1 {port} \"\" {db} 5000 KEYS {keys}");
        let words: Vec<&str> = migrate.split(' ').collect();
        let mut bytes = format!("*{}\r\n", words.len());
        for word in words {
            let word = word.trim_matches('"');
            bytes += &format!("${}\r\n{word}\r\n", word.len());
        }
        let mut reply = town.send(SOURCE, ours, bytes.as_bytes());
        while reply.is_empty() {
            town.advance_ms(1);
            reply = town.read(SOURCE, ours);
        }
        assert_eq!(reply, "+OK\r\n");
    }
    assert_eq!(run(&mut town, TARGET, theirs, &node), "+OK\r\n");
    assert_eq!(run(&mut town, SOURCE, ours, &node), "+OK\r\n");
    town.advance_ms(1000);
    for n in [TARGET, 3] {
        assert_eq!(counts(&mut town, n), [1, 2, 3, 4], "node {n}");
    }
    assert_eq!(values(&mut town, TARGET), made());
}

#[test]
fn the_keys_of_a_lost_slot_go_from_all_databases_of_the_shard() {
    let mut town = town();
    assert_eq!(counts(&mut town, 4), [1, 2, 3, 4]);
    let target = town.client(TARGET);
    for words in [
        format!("IMPORTING {}", IDS[SOURCE]),
        format!("NODE {}", IDS[TARGET]),
    ] {
        let command = format!("CLUSTER SETSLOT {SLOT} {words}");
        assert_eq!(run(&mut town, TARGET, target, &command), "+OK\r\n");
    }
    town.advance_ms(3000);
    for n in [SOURCE, 4] {
        assert_eq!(counts(&mut town, n), [0; DATABASES], "node {n}");
    }
}

#[test]
fn a_replica_takes_over_with_all_databases() {
    let mut town = town();
    town.crash(SOURCE);
    town.advance_ms(10_000);
    assert_eq!(values(&mut town, 4), made());
    assert_eq!(counts(&mut town, 4), [1, 2, 3, 4]);
    let client = town.client(4);
    town.ask(4, client, "SELECT 3");
    assert_eq!(town.ask(4, client, "MOVE {a}:3 0"), ":1\r\n");
}

#[test]
fn a_replica_with_fewer_databases_says_why_it_has_no_copy() {
    let mut town = town();
    town.crash(4);
    town.restart(4);
    town.advance_ms(5000);
    let log = town.members[4].log.join("\n");
    assert!(
        log.contains("keys of database 1, and there are only 1"),
        "{log}"
    );
}

/// What clients wait for, have read and are told of is in one database, and leaves with the slot.
#[test]
fn clients_are_told_of_their_own_database() {
    let mut town = town();
    let [waiting, listening, reading, writing] = core::array::from_fn(|_| town.client(SOURCE));
    town.ask(SOURCE, waiting, "SELECT 2");
    assert_eq!(town.ask(SOURCE, waiting, "BLPOP {a}:list 0"), "");
    town.ask(SOURCE, listening, "CONFIG SET notify-keyspace-events KEA");
    town.ask(SOURCE, listening, "PSUBSCRIBE __key*__:*");
    town.ask(SOURCE, writing, "RPUSH {a}:list x");
    assert_eq!(town.read(SOURCE, waiting), "", "it is in another database");
    town.ask(SOURCE, writing, "SELECT 2");
    town.ask(SOURCE, writing, "RPUSH {a}:list y");
    assert!(town.read(SOURCE, waiting).contains("\r\ny\r\n"));
    let events = town.read(SOURCE, listening);
    for channel in [
        "__keyevent@0__:rpush",
        "__keyevent@2__:rpush",
        "__keyspace@2__:{a}:list",
    ] {
        assert!(events.contains(channel), "{channel}: {events}");
    }
    let stats = town.command(
        SOURCE,
        &format!("CLUSTER SLOT-STATS SLOTSRANGE {SLOT} {SLOT}"),
    );
    assert!(stats.contains("key-count\r\n:11\r\n"), "{stats}");

    town.ask(SOURCE, writing, "HELLO 3");
    let script = "EVAL return{redis.call('select',3),redis.call('get',KEYS[1])} 1 {a}:0";
    assert!(town.ask(SOURCE, writing, script).contains("\r\n3\r\n"));
    town.ask(SOURCE, reading, "HELLO 3");
    town.ask(SOURCE, reading, "CLIENT TRACKING ON");
    town.ask(SOURCE, reading, "SELECT 3");
    town.ask(SOURCE, reading, "GET {a}:3");
    assert_eq!(town.ask(SOURCE, waiting, "BLPOP {a}:list 0"), "");
    town.command(SOURCE, &give());
    town.advance_ms(3000);
    let moved = format!("-MOVED {SLOT} 127.0.0.1:{}\r\n", 21200 + TARGET);
    assert_eq!(town.read(SOURCE, waiting), moved);
    let told = town.read(SOURCE, reading);
    assert!(
        told.contains("invalidate") && told.contains("{a}:3"),
        "{told}"
    );
}
