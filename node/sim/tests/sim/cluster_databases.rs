//! A cluster whose nodes have several databases, as in Valkey 9: a slot is one thing in all of them, wherever it goes.

use core::time::Duration;

use shoal_sim::{HostId, World};

use crate::support::*;

/// `{a}` is slot 15495, of node C and its replica E; node A and its replica D are to have it.
const SOURCE: HostId = C;
const TARGET: HostId = A;
const SLOT: u16 = 15495;
const DATABASES: usize = 4;

/// A cluster with one key in the first database of the slot, two in the second, and so on.
fn filled() -> World {
    let mut world = cluster_with(&[TARGET, SOURCE], "cluster-databases 4\n");
    let client = world.client(SOURCE);
    for db in 0..DATABASES {
        world.ask(client, &format!("SELECT {db}"));
        for n in 0..=db {
            world.ask(client, &format!("SET {{a}}:{n} {db}"));
        }
    }
    world.advance_ms(100);
    world
}

/// How many keys of the slot a node has in each database.
fn counts(world: &mut World, n: HostId) -> [usize; DATABASES] {
    let client = world.client(n);
    core::array::from_fn(|db| {
        world.ask(client, &format!("SELECT {db}"));
        let reply = world.ask(client, &format!("CLUSTER COUNTKEYSINSLOT {SLOT}"));
        reply[1..].trim().parse().expect(&reply)
    })
}

/// What `{a}:0` is in each database.
fn values(world: &mut World, n: HostId) -> [String; DATABASES] {
    let client = world.client(n);
    core::array::from_fn(|db| {
        world.ask(client, &format!("SELECT {db}"));
        world.ask(client, "GET {a}:0")
    })
}

fn made() -> [String; DATABASES] {
    core::array::from_fn(|db| format!("$1\r\n{db}\r\n"))
}

fn give() -> String {
    format!(
        "CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {}",
        id(TARGET)
    )
}

#[test]
fn a_slot_goes_over_with_all_its_databases_while_they_are_written_to() {
    let mut world = filled();
    let writer = world.client(SOURCE);
    world.ask(writer, "SET {a}:moved x");
    let asker = world.client(SOURCE);
    assert_eq!(world.ask(asker, &give()), "", "the target is asked");
    let mut written = [0; DATABASES];
    let mut place = 0;
    for n in 0..2000 {
        let db = n % DATABASES;
        world.ask(writer, &format!("SELECT {db}"));
        let reply = world.ask(writer, "APPEND {a}:0 +");
        if !reply.starts_with(':') {
            break;
        }
        written[db] += 1;
        if db == place {
            let next = (db + 1) % DATABASES;
            let command = format!("MOVE {{a}}:moved {next}");
            if world.ask(writer, &command) != ":1\r\n" {
                break;
            }
            place = next;
        }
        world.advance(Duration::from_micros(50));
    }
    world.advance_ms(3000);
    assert_eq!(world.read(asker), OK);
    assert!(written.iter().all(|count| *count > 0), "{written:?}");
    let mut expected = [1, 2, 3, 4];
    expected[place] += 1;
    assert_eq!(counts(&mut world, TARGET), expected);
    assert_eq!(counts(&mut world, D), expected, "the replica of the target");
    assert_eq!(counts(&mut world, SOURCE), [0; DATABASES]);
    assert_eq!(counts(&mut world, E), [0; DATABASES], "that of the source");
    let grown = core::array::from_fn(|db| {
        let text = format!("{db}{}", "+".repeat(written[db]));
        format!("${}\r\n{text}\r\n", text.len())
    });
    assert_eq!(values(&mut world, TARGET), grown);
}

#[test]
fn a_target_with_fewer_databases_takes_nothing() {
    let mut world = filled();
    world.kill(TARGET);
    world.append_conf(TARGET, "cluster-databases 1\n");
    world.restart_empty(TARGET);
    world.advance_ms(5000);
    world.cmd(SOURCE, &give());
    world.advance_ms(15_000);
    let known = world.cmd(SOURCE, "CLUSTER GETSLOTMIGRATIONS");
    assert!(known.contains("The target answered: "), "{known}");
    assert_eq!(counts(&mut world, SOURCE), [1, 2, 3, 4]);
    let there = world.cmd(TARGET, &format!("CLUSTER COUNTKEYSINSLOT {SLOT}"));
    assert_eq!(there, ":0\r\n");
}

/// As valkey-cli reshards: database after database. It asks for `cluster-databases` before.
#[test]
fn a_slot_is_given_away_when_no_database_has_keys_of_it() {
    let mut world = filled();
    let (source, target) = (id(SOURCE), id(TARGET));
    let importing = format!("CLUSTER SETSLOT {SLOT} IMPORTING {source}");
    let migrating = format!("CLUSTER SETSLOT {SLOT} MIGRATING {target}");
    let node = format!("CLUSTER SETSLOT {SLOT} NODE {target}");
    let (ours, theirs) = (world.client(SOURCE), world.client(TARGET));
    assert_eq!(world.call(theirs, &importing), OK);
    assert_eq!(world.call(ours, &migrating), OK);
    // Of two databases, one may have gone over already.
    for command in ["MOVE {a}:0 2", "MOVE {a}:none 2", "COPY {a}:0 {a}:0 DB 2"] {
        let reply = world.ask(ours, command);
        assert!(reply.starts_with("-TRYAGAIN"), "{command}: {reply}");
        world.ask(theirs, "ASKING");
        let reply = world.ask(theirs, command);
        assert!(reply.starts_with("-TRYAGAIN"), "{command}: {reply}");
    }
    // A tool that knows of one database only would lose the others.
    let keys_here = format!("CLUSTER GETKEYSINSLOT {SLOT} 9");
    let reply = world.ask(ours, &keys_here);
    assert!(reply.contains("has keys in other databases"), "{reply}");
    world.ask(ours, "CONFIG GET cluster-databases");
    assert_eq!(world.ask(ours, &keys_here), "*1\r\n$5\r\n{a}:0\r\n");
    for db in 0..DATABASES {
        let refused = world.call(ours, &node);
        assert!(refused.contains("while I still hold keys"), "{refused}");
        assert_eq!(world.ask(ours, &format!("SELECT {db}")), OK);
        let keys = ["{a}:0", "{a}:1", "{a}:2", "{a}:3"].join(" ");
        // The key argument, between the two spaces, is empty.
        let migrate = format!("MIGRATE {TARGET} 7000  {db} 5000 KEYS {keys}");
        assert_eq!(world.call(ours, &migrate), OK);
    }
    assert_eq!(world.call(theirs, &node), OK);
    assert_eq!(world.call(ours, &node), OK);
    world.advance_ms(1000);
    for n in [TARGET, D] {
        assert_eq!(counts(&mut world, n), [1, 2, 3, 4], "node {n}");
    }
    assert_eq!(values(&mut world, TARGET), made());
}

#[test]
fn the_keys_of_a_lost_slot_go_from_all_databases_of_the_shard() {
    let mut world = filled();
    assert_eq!(counts(&mut world, E), [1, 2, 3, 4]);
    let target = world.client(TARGET);
    for words in [
        format!("IMPORTING {}", id(SOURCE)),
        format!("NODE {}", id(TARGET)),
    ] {
        let command = format!("CLUSTER SETSLOT {SLOT} {words}");
        assert_eq!(world.call(target, &command), OK);
    }
    world.advance_ms(3000);
    for n in [SOURCE, E] {
        assert_eq!(counts(&mut world, n), [0; DATABASES], "node {n}");
    }
}

#[test]
fn a_replica_takes_over_with_all_databases() {
    let mut world = filled();
    world.kill(SOURCE);
    world.advance_ms(10_000);
    assert_eq!(values(&mut world, E), made());
    assert_eq!(counts(&mut world, E), [1, 2, 3, 4]);
    let client = world.client(E);
    world.ask(client, "SELECT 3");
    assert_eq!(world.ask(client, "MOVE {a}:3 0"), ":1\r\n");
}

#[test]
fn a_replica_with_fewer_databases_says_why_it_has_no_copy() {
    let mut world = filled();
    world.kill(E);
    world.append_conf(E, "cluster-databases 1\n");
    world.restart_empty(E);
    world.advance_ms(5000);
    let reason = "keys of database 1, and there are only 1";
    assert!(world.logged(E, reason), "{}", world.log());
}

/// What clients wait for, have read and are told of is in one database, and leaves with the slot.
#[test]
fn clients_are_told_of_their_own_database() {
    let mut world = filled();
    let [waiting, listening, reading, writing] = core::array::from_fn(|_| world.client(SOURCE));
    world.ask(waiting, "SELECT 2");
    assert_eq!(world.ask(waiting, "BLPOP {a}:list 0"), "");
    world.ask(listening, "CONFIG SET notify-keyspace-events KEA");
    world.ask(listening, "PSUBSCRIBE __key*__:*");
    world.ask(writing, "RPUSH {a}:list x");
    assert_eq!(world.read(waiting), "", "it is in another database");
    world.ask(writing, "SELECT 2");
    world.ask(writing, "RPUSH {a}:list y");
    assert!(world.read(waiting).contains("\r\ny\r\n"));
    let events = world.read(listening);
    for channel in [
        "__keyevent@0__:rpush",
        "__keyevent@2__:rpush",
        "__keyspace@2__:{a}:list",
    ] {
        assert!(events.contains(channel), "{channel}: {events}");
    }
    let stats = world.cmd(
        SOURCE,
        &format!("CLUSTER SLOT-STATS SLOTSRANGE {SLOT} {SLOT}"),
    );
    assert!(stats.contains("key-count\r\n:11\r\n"), "{stats}");

    world.ask(writing, "HELLO 3");
    let script = "EVAL return{redis.call('select',3),redis.call('get',KEYS[1])} 1 {a}:0";
    assert!(world.ask(writing, script).contains("\r\n3\r\n"));
    world.ask(reading, "HELLO 3");
    world.ask(reading, "CLIENT TRACKING ON");
    world.ask(reading, "SELECT 3");
    world.ask(reading, "GET {a}:3");
    assert_eq!(world.ask(waiting, "BLPOP {a}:list 0"), "");
    world.cmd(SOURCE, &give());
    world.advance_ms(3000);
    let moved = format!("-MOVED {SLOT} {TARGET}:7000\r\n");
    assert_eq!(world.read(waiting), moved);
    let told = world.read(reading);
    assert!(
        told.contains("invalidate") && told.contains("{a}:3"),
        "{told}"
    );
}
