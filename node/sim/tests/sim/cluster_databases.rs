//! Clusters with several databases, as in Valkey 9. A slot spans all databases and moves as a
//! whole.

use core::time::Duration;

use shoal_sim::{HostId, World};

use crate::support::*;

/// `{a}` is in slot 15495, which migrates from C (replica E) to A (replica D).
const SOURCE: HostId = C;
const TARGET: HostId = A;
const SLOT: u16 = 15495;
const DATABASES: usize = 4;

/// Returns a cluster in which database `n` has `n + 1` keys in the slot.
fn cluster_with_keys() -> World {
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

/// Returns a node's number of keys in the slot, per database.
fn counts(world: &mut World, n: HostId) -> [usize; DATABASES] {
    let client = world.client(n);
    core::array::from_fn(|db| {
        world.ask(client, &format!("SELECT {db}"));
        let reply = world.ask(client, &format!("CLUSTER COUNTKEYSINSLOT {SLOT}"));
        reply[1..].trim().parse().expect(&reply)
    })
}

/// Returns the value of `{a}:0` in each database.
fn values(world: &mut World, n: HostId) -> [String; DATABASES] {
    let client = world.client(n);
    core::array::from_fn(|db| {
        world.ask(client, &format!("SELECT {db}"));
        world.ask(client, "GET {a}:0")
    })
}

fn initial_values() -> [String; DATABASES] {
    core::array::from_fn(|db| format!("$1\r\n{db}\r\n"))
}

#[test]
fn atomic_migration_under_writes_moves_all_databases() {
    let mut world = cluster_with_keys();
    let writer = world.client(SOURCE);
    world.ask(writer, "SET {a}:moved x");
    let asker = world.client(SOURCE);
    assert_eq!(
        world.ask(asker, &migrate_slot(SLOT, id(TARGET))),
        "",
        "the reply waits for the target"
    );
    let mut written = [0; DATABASES];
    let mut current_db = 0;
    for n in 0..2000 {
        let db = n % DATABASES;
        world.ask(writer, &format!("SELECT {db}"));
        let reply = world.ask(writer, "APPEND {a}:0 +");
        if !reply.starts_with(':') {
            break;
        }
        written[db] += 1;
        if db == current_db {
            let next = (db + 1) % DATABASES;
            let command = format!("MOVE {{a}}:moved {next}");
            if world.ask(writer, &command) != ":1\r\n" {
                break;
            }
            current_db = next;
        }
        world.advance(Duration::from_micros(50));
    }
    world.advance_ms(3000);
    assert_eq!(world.read(asker), OK);
    assert!(written.iter().all(|count| *count > 0), "{written:?}");
    let mut expected = [1, 2, 3, 4];
    expected[current_db] += 1;
    assert_eq!(counts(&mut world, TARGET), expected);
    assert_eq!(counts(&mut world, D), expected, "the replica of the target");
    assert_eq!(counts(&mut world, SOURCE), [0; DATABASES]);
    assert_eq!(
        counts(&mut world, E),
        [0; DATABASES],
        "the replica of the source"
    );
    let grown = core::array::from_fn(|db| {
        let text = format!("{db}{}", "+".repeat(written[db]));
        format!("${}\r\n{text}\r\n", text.len())
    });
    assert_eq!(values(&mut world, TARGET), grown);
}

#[test]
fn migration_to_target_with_fewer_databases_fails() {
    let mut world = cluster_with_keys();
    world.kill(TARGET);
    world.append_conf(TARGET, "cluster-databases 1\n");
    world.restart_empty(TARGET);
    world.advance_ms(5000);
    world.cmd(SOURCE, &migrate_slot(SLOT, id(TARGET)));
    world.advance_ms(15_000);
    let known = world.cmd(SOURCE, "CLUSTER GETSLOTMIGRATIONS");
    assert!(
        known.contains("Raise cluster-databases on the target"),
        "{known}"
    );
    assert_eq!(counts(&mut world, SOURCE), [1, 2, 3, 4]);
    let there = world.cmd(TARGET, &format!("CLUSTER COUNTKEYSINSLOT {SLOT}"));
    assert_eq!(there, ":0\r\n");
}

/// Follows the procedure of valkey-cli, which reads `cluster-databases` and then migrates the
/// slot's keys one database at a time.
#[test]
fn setslot_node_requires_slot_empty_in_all_databases() {
    let mut world = cluster_with_keys();
    let (source, target) = (id(SOURCE), id(TARGET));
    let importing = format!("CLUSTER SETSLOT {SLOT} IMPORTING {source}");
    let migrating = format!("CLUSTER SETSLOT {SLOT} MIGRATING {target}");
    let node = format!("CLUSTER SETSLOT {SLOT} NODE {target}");
    let (ours, theirs) = (world.client(SOURCE), world.client(TARGET));
    assert_eq!(world.call(theirs, &importing), OK);
    assert_eq!(world.call(ours, &migrating), OK);
    // Commands that involve two databases are refused during the migration, because the slot's keys
    // may already have left one of the two.
    for command in ["MOVE {a}:0 2", "MOVE {a}:none 2", "COPY {a}:0 {a}:0 DB 2"] {
        let reply = world.ask(ours, command);
        assert!(reply.starts_with("-TRYAGAIN"), "{command}: {reply}");
        world.ask(theirs, "ASKING");
        let reply = world.ask(theirs, command);
        assert!(reply.starts_with("-TRYAGAIN"), "{command}: {reply}");
    }
    // A tool that is unaware of multiple databases would migrate only database 0 and lose the other
    // keys. `GETKEYSINSLOT` therefore fails until the client has read `cluster-databases`.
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
        // The two spaces produce the empty key argument that `MIGRATE ... KEYS` requires.
        let migrate = format!("MIGRATE {TARGET} 7000  {db} 5000 KEYS {keys}");
        assert_eq!(world.call(ours, &migrate), OK);
    }
    assert_eq!(world.call(theirs, &node), OK);
    assert_eq!(world.call(ours, &node), OK);
    world.advance_ms(1000);
    for n in [TARGET, D] {
        assert_eq!(counts(&mut world, n), [1, 2, 3, 4], "node {n}");
    }
    assert_eq!(values(&mut world, TARGET), initial_values());
}

#[test]
fn node_that_loses_a_slot_deletes_the_keys_of_that_slot_from_all_databases() {
    let mut world = cluster_with_keys();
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
fn promoted_replica_has_all_databases() {
    let mut world = cluster_with_keys();
    world.kill(SOURCE);
    world.advance_ms(10_000);
    assert_eq!(values(&mut world, E), initial_values());
    assert_eq!(counts(&mut world, E), [1, 2, 3, 4]);
    let client = world.client(E);
    world.ask(client, "SELECT 3");
    assert_eq!(world.ask(client, "MOVE {a}:3 0"), ":1\r\n");
}

#[test]
fn replica_logs_an_error_if_it_has_fewer_databases_than_its_primary_uses() {
    let mut world = cluster_with_keys();
    world.kill(E);
    world.append_conf(E, "cluster-databases 1\n");
    world.restart_empty(E);
    world.advance_ms(5000);
    let reason = "uses database 1, but 'databases' is only 1";
    assert!(world.logged(E, reason), "{}", world.log());
}

/// Blocking commands and keyspace notifications apply to the selected database. When the slot
/// migrates, blocked clients are redirected and tracked keys are invalidated.
#[test]
fn blpop_and_keyspace_notifications_respect_selected_database_in_cluster_mode() {
    let mut world = cluster_with_keys();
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
    world.cmd(SOURCE, &migrate_slot(SLOT, id(TARGET)));
    world.advance_ms(3000);
    let moved = format!("-MOVED {SLOT} {TARGET}:7000\r\n");
    assert_eq!(world.read(waiting), moved);
    let pushed = world.read(reading);
    assert!(
        pushed.contains("invalidate") && pushed.contains("{a}:3"),
        "{pushed}"
    );
}
