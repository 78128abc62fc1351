//! The autopilot deletes a node's files only after the remaining nodes have written the data.

use core::time::Duration;

use shoal_sim::{DiskFault, HostId, Loss, World};
use shoal_slots::{Role, Slot};

use super::autopilot::*;
use super::{text, wait_for};

const ONE_SHARD: &str = "cluster-autopilot-shards 1\ncluster-autopilot-replicas 2\n";

fn save_all(world: &mut World) {
    for host in members(world) {
        assert_eq!(text(world, host, &["SAVE"]), "OK");
    }
}

/// Cuts the power of all members, restarts them, and checks that each key is served.
fn assert_survives_power_failure(world: &mut World) {
    let hosts = members(world);
    (hosts.iter()).for_each(|it| world.crash(*it, Loss::Unsynced));
    start(world, hosts.iter().map(|it| it.0));
    wait_for(world, "all keys", |world| {
        (0..KEYS).map(|it| it.to_string()).all(|key| {
            let owner = world.owner_of(key.as_bytes());
            owner.is_some_and(|owner| text(world, owner, &["GET", &key]) == key)
        })
    });
}

/// Replaces all three nodes of a shard by nodes that have `lines`.
fn replace_all_nodes(world: &mut World, lines: &str) {
    (3..6).for_each(|it| world.append_conf(HostId(it), lines));
    start(world, 3..6);
    await_target(world, |it| sizes(it) == [6]);
    let old = [0, 1, 2].map(|it| drain(world, HostId(it)));
    await_target(world, |world| old.iter().all(|it| !is_listed(world, *it)));
}

#[test]
#[ignore = "slow"]
fn drain_keeps_the_old_aofs_until_the_new_nodes_have_written_theirs() {
    let mut world = piloted(6, 3, &format!("{ONE_SHARD}appendonly yes\nsave \"\""));
    replace_all_nodes(&mut world, "\nrdb-key-save-delay 2000000\n");
    assert_survives_power_failure(&mut world);
}

#[test]
#[ignore = "slow"]
fn drain_keeps_the_old_snapshots_until_the_new_nodes_have_saved() {
    let mut world = piloted(6, 3, ONE_SHARD);
    save_all(&mut world);
    replace_all_nodes(&mut world, "");
    assert_survives_power_failure(&mut world);
}

#[test]
fn drain_keeps_a_replica_whose_primary_has_lost_its_data() {
    let conf = "cluster-autopilot-shards 1\ncluster-autopilot-replicas 1\nsave \"\"\n\
                cluster-lost-data-patience 0\ncluster-replica-no-failover yes";
    let mut world = piloted(3, 3, conf);
    let [primary, leaving, other] = shards(&world)[0][..] else {
        panic!("a shard has three nodes");
    };
    // `other` discards its data, and `leaving` has no room for a second file.
    for (host, limit) in [(other, "0"), (leaving, "1")] {
        let command = ["CONFIG", "SET", "set-aside-max-files", limit];
        assert_eq!(text(&mut world, host, &command), "OK");
    }
    let keys = |world: &mut World| [leaving, other].map(|it| text(world, it, &["DBSIZE"]));
    for expected in [["0", "0"], ["1", "0"]] {
        wait_for(&mut world, "a write", |it| {
            text(it, primary, &["SET", "0", "x"]) == "OK" && keys(it).iter().all(|it| it != "0")
        });
        world.crash(primary, Loss::Nothing);
        world.lose_files(primary, |it| !it.starts_with("nodes.conf"));
        start(&mut world, [primary.0]);
        wait_for(&mut world, "the resync", |it| keys(it) == expected);
    }
    drain(&mut world, leaving);
    wait_for(&mut world, "the refusal", |it| {
        it.log().to_string().contains("may lack. Wait")
    });
    assert_eq!(text(&mut world, leaving, &["DBSIZE"]), "1");
}

#[test]
fn replica_saves_before_the_autopilot_promotes_it() {
    let mut world = piloted(3, 3, ONE_SHARD);
    let old = shards(&world)[0][0];
    drain(&mut world, old);
    wait_for(&mut world, "the promotion", |it| {
        shards(it).iter().any(|shard| shard[0] != old)
    });
    let new = shards(&world)[0][0];
    let info = text(&mut world, new, &["INFO", "persistence"]);
    assert!(info.contains("rdb_changes_since_last_save:0"), "{info}");
}

#[test]
#[ignore = "slow"]
fn drain_waits_and_says_why_if_a_remaining_node_cannot_save() {
    let mut world = piloted(4, 4, ONE_SHARD);
    let [primary, leaving, ..] = shards(&world)[0][..] else {
        panic!("a shard has four nodes");
    };
    let command = ["CONFIG", "SET", "rdb-key-save-delay", "10000"];
    assert_eq!(text(&mut world, primary, &command), "OK");
    let old = drain(&mut world, leaving);
    // The disk is full only during the save, because a node exits if it cannot write nodes.conf.
    wait_for(&mut world, "the save", |world| {
        !text(world, primary, &["INFO"]).contains("current_save_keys_total:0")
    });
    world.set_disk_fault(primary, Some(DiskFault::Full { room: 0 }));
    for _ in 0..2000 {
        if world.log().to_string().contains("No space left") {
            break;
        }
        pass(&mut world, Duration::from_millis(1));
    }
    world.set_disk_fault(primary, None);
    await_detail(&mut world, "cannot write a snapshot", |it| sizes(it) == [4]);
    assert_eq!(text(&mut world, primary, &["SET", "new", "x"]), "OK");
    await_target(&mut world, |it| !is_listed(it, old));
}

#[test]
#[ignore = "slow"]
fn saved_keys_survive_a_power_failure_after_the_cluster_has_grown_or_shrunk() {
    for count in [1, 3] {
        let mut world = piloted(6, 4, "cluster-autopilot-shards 2");
        save_all(&mut world);
        share(&mut world, "cluster-autopilot-shards", &count.to_string());
        start(&mut world, (4..6).filter(|_| count == 3));
        await_target(&mut world, |it| sizes(it).len() == count);
        assert_survives_power_failure(&mut world);
    }
}

/// Saves two shards, and then migrates the slot of the key `0`. Returns its source and its target.
fn migrate_after_saving(nodes: usize, replicas: u32) -> (World, HostId, HostId) {
    let conf =
        format!("cluster-autopilot-shards 2\ncluster-autopilot-replicas {replicas}\nsave 3600 1");
    let mut world = piloted(nodes as u32, nodes, &conf);
    await_target(&mut world, |world| shards(world).len() == 2);
    save_all(&mut world);
    let source = world.owner_of(b"0").unwrap();
    let mut primaries = shards(&world).into_iter().map(|shard| shard[0]);
    let target = primaries.find(|host| *host != source).unwrap();
    let (slot, node) = (
        Slot::of_key(b"0").to_string(),
        id(&world, target).to_string(),
    );
    let migrate = [
        "CLUSTER",
        "MIGRATESLOTS",
        "SLOTSRANGE",
        &slot,
        &slot,
        "NODE",
        &node,
    ];
    assert_eq!(text(&mut world, source, &migrate), "OK");
    wait_for(&mut world, "the takeover", |world| {
        world.owner_of(b"0") == Some(target)
    });
    await_idle(&mut world);

    (world, source, target)
}

/// Checks that `primary` sets the migrated keys aside, and does not open their slot.
fn assert_sets_migrated_keys_aside(world: &mut World, primary: HostId, target: HostId) {
    wait_for(world, "a set-aside file", |world| {
        let mut files = world.files(primary).into_iter();
        files.any(|(path, _)| path.starts_with("lost-slots-"))
    });
    wait_for(world, "the deletion", |world| {
        let keyspace = world.data(primary).unwrap().keyspace();
        keyspace.count_keys_in_slot(Slot::of_key(b"0")) == 0
    });
    assert_eq!(world.gossip(primary).unwrap().importing().count(), 0);
    assert_eq!(text(world, target, &["GET", "0"]), "0");
}

#[test]
fn keys_of_a_migrated_slot_that_a_crash_brings_back_are_set_aside() {
    let (mut world, source, target) = migrate_after_saving(3, 0);
    for host in members(&world).into_iter().filter(|host| *host != target) {
        world.crash(host, Loss::Nothing);
        world.restart(host).unwrap();
    }
    assert_sets_migrated_keys_aside(&mut world, source, target);
    await_idle(&mut world);
}

#[test]
fn promoted_replica_sets_aside_the_migrated_keys_that_a_crash_brings_back() {
    let (mut world, source, target) = migrate_after_saving(4, 1);
    let (replica, _) = world
        .replicas()
        .find(|(_, primary)| *primary == source)
        .unwrap();
    world.crash(source, Loss::Nothing);
    world.crash(replica, Loss::Nothing);
    world.restart(replica).unwrap();
    wait_for(&mut world, "the promotion", |world| {
        world.send_commands(replica, &[&["CLUSTER", "FAILOVER", "FORCE"]]);
        world.owns_slots(replica)
    });
    assert_sets_migrated_keys_aside(&mut world, replica, target);
}

#[test]
fn new_replica_announces_the_offset_of_a_snapshot_that_outlives_its_primary() {
    let conf = "repl-diskless-load swapdb\nrepl-diskless-sync-delay 0\nkey-load-delay 5000\n\
                cluster-node-timeout 5000\ncluster-autopilot-shards 1";
    let mut world = piloted(4, 3, conf);
    let (primary, replica) = (world.owner_of(b"0").unwrap(), HostId(3));
    start(&mut world, [3]);
    let status = |world: &World, host| world.data(host).unwrap().replication_status();
    let offset = status(&world, primary).offset;
    let is_loading = |world: &World| {
        let status = status(world, replica);
        status.loading && status.role == Role::Replica
    };
    world
        .run_until(Duration::from_secs(60), is_loading)
        .unwrap();
    world.crash(primary, Loss::Nothing);
    world
        .run_until(Duration::from_secs(1), |world| !is_loading(world))
        .unwrap();

    let has_offset = |world: &World| {
        !world.gossip(replica).unwrap().has_foreign_data()
            && status(world, replica).offset >= offset
    };
    world.run_until(Duration::from_secs(2), has_offset).unwrap();
    assert!(!world.is_in_sync(replica));
}
