//! Sharding and unsharding a database that has keys, on the recommended file.

use std::collections::BTreeSet;

use shoal_sim::{HostId, Loss, World};
use shoal_slots::{DatabaseSet, Slot};

use super::autopilot::{await_idle, id, shards, share, start};
use super::broken_machine::{SYNCHRONOUS, recommended};
use super::{ask_on, text, wait_for};
use crate::support::{WorldExt, migrate_slot};

const KEYS: usize = 500;
const CHANGE: &str = "CLUSTER CONFIG-SET cluster-unsharded-databases";

fn ask(world: &mut World, host: HostId, command: &str) -> String {
    text(world, host, &Vec::from_iter(command.split(' ')))
}

/// Returns a cluster whose AOFs have one command that writes keys of many slots.
fn populated(lines: &str) -> (World, [HostId; 3]) {
    let (mut world, shard) = recommended(lines);
    let pairs = String::from_iter((0..KEYS).map(|it| format!(" key:{it} 1")));
    assert_eq!(ask(&mut world, shard[0], &format!("MSET{pairs}")), "OK");
    world.advance_ms(2000);
    (world, shard)
}

fn convert(world: &mut World, host: HostId, set: &str) -> String {
    ask(world, host, &format!("{CHANGE} {set} KEEPKEYS"))
}

/// Waits until each of `hosts` has every key in the slot that it has if `set` is unsharded.
fn await_placed(world: &mut World, hosts: &[HostId], set: &str) {
    let set: DatabaseSet = set.parse().unwrap();
    wait_for(world, "all keys in their slots", |world| {
        hosts.iter().all(|host| {
            let keyspace = world.data(*host).unwrap().keyspace();
            let count = |slot| {
                let keys = keyspace.keys_of(0, slot, KEYS).into_iter();
                keys.filter(|key| set.slot_of_key(0, key) == slot).count()
            };
            keyspace.db_size(0) == KEYS && Slot::all().map(count).sum::<usize>() == KEYS
        })
    });
}

#[test]
fn keys_survive_both_conversions_and_a_restart_after_each() {
    for lines in ["", SYNCHRONOUS] {
        let (mut world, shard) = populated(lines);
        for set in ["1-15", "0-15"] {
            let refusal = ask(&mut world, shard[1], &format!("{CHANGE} {set}"));
            assert!(refusal.contains("use shoal shard"), "{refusal}");
            assert_eq!(convert(&mut world, shard[1], set), "OK");
            await_placed(&mut world, &shard, set);
            world.crash_all(&shard, Loss::Unsynced);
            world.restart_all(&shard);
            world.advance_ms(15_000);
            await_placed(&mut world, &shard, set);
        }
    }
}

#[test]
fn two_shards_refuse_a_conversion_and_a_key_by_key_move_of_a_database() {
    let (mut world, _) = populated("");
    start(&mut world, 3..4);
    share(&mut world, "cluster-autopilot-shards", "2");
    wait_for(&mut world, "two shards", |it| shards(it).len() == 2);
    await_idle(&mut world);
    let owner = world.owner_of(b"key:0").unwrap();
    let mut primaries = shards(&world).into_iter().map(|it| it[0]);
    let other = primaries.find(|it| *it != owner).unwrap();
    let refusal = convert(&mut world, other, "1-15");
    assert!(refusal.contains("does not own all slots"), "{refusal}");

    for (host, state, peer) in [(other, "IMPORTING", owner), (owner, "MIGRATING", other)] {
        let command = format!("CLUSTER SETSLOT 32 {state} {}", id(&world, peer));
        let refusal = ask(&mut world, host, &command);
        assert!(refusal.contains("unsharded database 0"), "{refusal}");
    }
    await_placed(&mut world, &[owner], "0");
    assert_eq!(ask(&mut world, owner, "SET new 1"), "OK");
}

#[test]
fn slots_cannot_move_while_a_database_is_closed_or_has_unplaced_keys() {
    let (mut world, shard @ [primary, replica, _]) = populated("");
    share(&mut world, "cluster-autopilot", "no");
    start(&mut world, 3..4);
    world.advance_ms(10_000);
    let target = id(&world, HostId(3));
    let assert_refused = |world: &mut World| {
        let assign = format!("CLUSTER SETSLOT 7 NODE {target}");
        for command in [migrate_slot(7, target.as_str()), assign] {
            let reply = world.cmd(primary, &command);
            assert!(reply.starts_with("-TRYAGAIN A database"), "{reply}");
        }
    };
    // Keys stay in their former slots during this snapshot.
    world.run(primary, &["CONFIG SET rdb-key-save-delay 20000", "BGSAVE"]);
    let operator = world.client(replica);
    world.ask(operator, &format!("{CHANGE} 1-15 KEEPKEYS"));
    let is_closed = (0..1000).any(|_| {
        world.advance_ms(1);
        world.cmd(primary, "GET key:1").starts_with("-CLUSTERDOWN")
    });
    assert!(is_closed);
    assert_refused(&mut world);

    world.advance_ms(1000);
    assert_eq!(world.read(operator), "+OK\r\n");
    assert!(ask(&mut world, primary, "INFO cluster").contains("cluster_placing_keys:1"));
    assert_refused(&mut world);
    assert_eq!(ask(&mut world, primary, "INCR key:1"), "2");
    assert_eq!(world.cmd(primary, "SCAN 0"), "*2\r\n$1\r\n1\r\n*0\r\n");
    assert_refused(&mut world);
    let script = "local cursor, count = '0', 0 repeat local page = redis.call('SCAN', cursor) \
        cursor, count = page[1], count + #page[2] until cursor == '0' return count";
    let count = text(&mut world, primary, &["EVAL", script, "0"]);
    assert_eq!(count, KEYS.to_string());
    await_placed(&mut world, &shard, "");
}

#[test]
fn clusterscan_across_a_conversion_returns_every_key() {
    let (mut world, [primary, ..]) = populated("");
    let client = world.client(primary);
    for (set, calls_before) in [("1-15", 1), ("0-15", 10), ("1-15", 10)] {
        let (mut cursor, mut seen) = ("0".to_owned(), BTreeSet::new());
        for call in 1.. {
            let reply = ask_on(&mut world, client, &["CLUSTERSCAN", &cursor]).unwrap();
            let [next, keys] = reply.as_items().unwrap() else {
                panic!("{reply:?}");
            };
            let keys = keys.as_items().unwrap().iter();
            seen.extend(keys.map(|it| it.as_bytes().unwrap().to_vec()));
            cursor = String::from_utf8_lossy(next.as_bytes().unwrap()).into();
            if cursor == "0" {
                assert!(call > calls_before);
                break;
            } else if call == calls_before {
                assert_eq!(convert(&mut world, primary, set), "OK");
            }
        }
        assert_eq!(seen.len(), KEYS);
    }
}

#[test]
fn slot_deletion_of_a_former_valkey_primary_is_replayed_by_key_name() {
    let (mut world, shard @ [host, ..]) = populated("");
    world.crash_all(&shard, Loss::Nothing);
    let mut paths = world.files(host).into_iter().map(|it| it.0);
    let path = paths.rfind(|it| it.ends_with(".incr.aof")).unwrap();
    // Of all names, only this one hashes to the slot of database 0.
    let key = "key:361";
    world.edit_file(host, &path, |file| {
        for command in [["CLUSTER", "FLUSHSLOT", "32"], ["SETNX", key, "2"]] {
            let args = command.map(|it| format!("${}\r\n{it}\r\n", it.len()));
            file.extend(format!("*3\r\n{}", args.concat()).bytes());
        }
    });
    world.restart(host).unwrap();
    await_placed(&mut world, &[host], "0");
    world.restart_all(&shard[1..]);
    world.advance_ms(15_000);
    await_placed(&mut world, &shard, "0");
}
