//! A node sets its data aside before it discards what may be the last copy, and only then.

mod races;

use shoal_core::ToData;
use shoal_sim::{DiskFault, HostId, Loss, World};
use shoal_slots::NodeId;

use crate::support::{A, B, D, E, OK, WorldExt, cluster_with, id, info_field};

pub const AOF: &str = "appendonly yes\nappendfsync always\n";
/// The ways to load a snapshot. `key-load-delay` makes even a small one take the path of a large one.
const LOAD_MODES: [&str; 6] = [
    "repl-diskless-load disabled\n",
    "repl-diskless-load disabled\nkey-load-delay 100\n",
    "repl-diskless-load swapdb\n",
    "repl-diskless-load swapdb\nkey-load-delay 100\n",
    "repl-diskless-load flush-before-load\nkey-load-delay 100\n",
    AOF,
];

/// Returns a cluster in which `A` and its `replicas` have 10 keys in slot 3300.
pub fn filled(replicas: usize, conf: &str) -> World {
    let conf = format!("repl-diskless-sync-delay 0\ncluster-migration-barrier 9\n{conf}");
    let mut world = cluster_with(&[A, A][..replicas], &conf);
    write(&mut world, A, 0..10);
    world.wait_for(1000, World::replicas_caught_up);
    world
}

pub fn write(world: &mut World, host: HostId, keys: core::ops::Range<usize>) {
    for key in keys {
        assert_eq!(world.run(host, &[&format!("SET {{b}}{key} value")]), OK);
    }
}

pub fn keys(world: &World, host: HostId) -> usize {
    world.data(host).unwrap().keyspace().total_keys()
}

pub fn files(world: &World, host: HostId) -> Vec<String> {
    let names = world.files(host).into_iter().map(|it| it.0);
    let is_set_aside = |it: &String| it.contains("set-aside-") || it.contains("lost-slots-");
    names.filter(is_set_aside).collect()
}

/// Returns the number of keys in a file, by starting the node with no other one.
pub fn keys_in(world: &mut World, host: HostId, path: &str) -> usize {
    world.kill(host);
    world.lose_files(host, |it| it != path);
    let name = path.rsplit('/').next().unwrap();
    world.append_conf(host, &format!("\nappendonly no\ndbfilename {name}\n"));
    world.restart(host).unwrap();
    world.advance_ms(1000);
    keys(world, host)
}

#[track_caller]
pub fn assert_set_aside(world: &mut World, host: HostId, expected: usize) {
    let files = files(world, host);
    assert_eq!(files.len(), 1, "{files:?}\n{}", world.log());
    assert_eq!(keys_in(world, host, &files[0]), expected);
}

#[track_caller]
pub fn await_copy(world: &mut World, replica: HostId, primary: HostId) {
    world.wait_for(60_000, |it| {
        it.follows(replica, primary)
            && it.is_in_sync(replica)
            && it.digest_of(replica) == it.digest_of(primary)
    });
}

/// Checks that `replica` has needed a full resync, and that no node has set data aside.
#[track_caller]
pub fn assert_ordinary_resync(world: &mut World, replica: HostId, primary: HostId) {
    await_copy(world, replica, primary);
    assert!(world.logged(replica, "Full resync"), "{}", world.log());
    for host in world.hosts() {
        assert_eq!(files(world, host), [""; 0], "{}", world.log());
    }
}

pub fn clear_log(world: &mut World, host: HostId) {
    world.trace_mut(host).unwrap().log.clear();
}

pub fn lose_data(world: &mut World, host: HostId) {
    world.kill(host);
    world.restart_empty(host);
}

fn await_error(world: &mut World, host: HostId, part: &str) {
    world.wait_for(10_000, |it| it.logged(host, part));
    let info = world.cmd(host, "INFO persistence");
    assert!(info_field(&info, "set_aside_error").contains(part));
}

#[test]
fn replica_sets_its_data_aside_before_it_follows_an_empty_primary() {
    for conf in LOAD_MODES.into_iter().chain(["save \"\"\n"]) {
        let mut world = filled(1, conf);
        lose_data(&mut world, A);
        await_copy(&mut world, D, A);
        assert_set_aside(&mut world, D, 10);
    }
}

#[test]
fn restart_after_a_resync_does_not_set_the_same_data_aside_again() {
    let with_saves = |mode| ["3600 1", "\"\""].map(|points| format!("save {points}\n{mode}"));
    for conf in LOAD_MODES[..5].iter().flat_map(with_saves) {
        let mut world = filled(1, &conf);
        assert_eq!(world.run(D, &["SAVE"]), OK);
        lose_data(&mut world, A);
        await_copy(&mut world, D, A);
        world.advance_ms(1000);
        world.reboot(D);
        await_copy(&mut world, D, A);
        assert_set_aside(&mut world, D, 10);
    }
}

#[test]
fn diskless_resync_removes_the_rdb_file_only_if_this_process_has_used_it() {
    let conf = "save \"\"\nrepl-diskless-load swapdb\nenable-protected-configs yes\n";
    let rename = |world: &mut World, name| {
        assert_eq!(
            world.run(D, &[&format!("CONFIG SET dbfilename {name}")]),
            OK
        );
    };
    for (name, is_kept) in [("old.rdb", true), ("dump.rdb", false)] {
        let mut world = filled(1, conf);
        rename(&mut world, "old.rdb");
        assert_eq!(world.run(D, &["SAVE"]), OK);
        world.reboot(D);
        await_copy(&mut world, D, A);
        for saved in ["dump.rdb", "backup.rdb"] {
            rename(&mut world, saved);
            assert_eq!(world.run(D, &["SAVE"]), OK);
        }
        rename(&mut world, name);
        lose_data(&mut world, A);
        await_copy(&mut world, D, A);
        world.advance_ms(1000);
        assert_eq!(world.files(D).iter().any(|it| it.0 == name), is_kept);
    }
}

#[test]
fn replica_sets_its_data_aside_although_an_older_primary_has_overtaken_its_offset() {
    for conf in &LOAD_MODES[..5] {
        let mut world = filled(1, conf);
        assert_eq!(world.run(A, &["SAVE"]), OK);
        write(&mut world, A, 10..12);
        world.wait_for(1000, World::replicas_caught_up);
        assert_eq!(world.run(D, &["SAVE"]), OK);
        world.kill(D);
        world.reboot(A);
        world.advance_ms(3000);
        write(&mut world, A, 20..60);
        world.restart(D).unwrap();
        await_copy(&mut world, D, A);
        assert_set_aside(&mut world, D, 12);
    }
}

#[test]
fn replica_sets_aside_writes_that_follow_the_last_position_in_its_aof() {
    let mut world = filled(1, "repl-ping-replica-period 1\n");
    world.append_conf(D, AOF);
    assert_eq!(world.run(D, &["CONFIG SET appendonly yes"]), OK);
    // These `PING`s advance the offset by more than the next write does, but not the AOF.
    world.advance_ms(20_000);
    assert_eq!(world.run(A, &["SAVE"]), OK);
    write(&mut world, A, 10..11);
    world.advance_ms(2000);
    world.kill(D);
    let mut aof = world.files(D).into_iter();
    let (path, len) = aof.find(|it| it.0.ends_with("incr.aof")).unwrap();
    world.truncate_file(D, &path, len - 3);
    world.reboot(A);
    world.advance_ms(3000);
    world.restart(D).unwrap();
    await_copy(&mut world, D, A);
    assert_set_aside(&mut world, D, 11);
}

#[test]
fn crash_at_any_step_of_setting_data_aside_leaves_a_copy() {
    for round in 0.. {
        let mut world = filled(1, AOF);
        clear_log(&mut world, D);
        world.suspend_disk(D);
        lose_data(&mut world, A);
        world.wait_for(5000, |it| it.logged(D, "Connecting to MASTER"));
        world.advance_ms(1500);
        assert_eq!(keys(&world, D), 10);
        // The file needs more room in each round.
        let room = round * 100;
        world.set_disk_fault(D, Some(DiskFault::Full { room }));
        world.resume_disk(D).unwrap();
        world.advance_ms(10);
        let is_complete = world.logged(D, "Finished with success");
        world.crash(D, Loss::Nothing);
        world.lose_power(D);
        world.set_disk_fault(D, None);
        world.restart(D).unwrap();
        await_copy(&mut world, D, A);
        let file = files(&world, D).remove(0);
        assert_eq!(keys_in(&mut world, D, &file), 10);
        if is_complete {
            break;
        }
    }
}

#[test]
fn replica_with_a_full_disk_keeps_its_data_until_there_is_room() {
    let mut world = filled(1, "repl-diskless-load swapdb\n");
    world.set_disk_fault(D, Some(DiskFault::Full { room: 0 }));
    lose_data(&mut world, A);
    await_error(&mut world, D, "No space left on device");
    world.advance_ms(5000);
    assert_eq!(keys(&world, D), 10);
    world.set_disk_fault(D, None);
    await_copy(&mut world, D, A);
    assert_set_aside(&mut world, D, 10);
}

#[test]
fn crash_loop_of_a_primary_stops_at_the_file_limit_and_destroys_no_file() {
    let mut world = filled(1, "set-aside-max-files 2\n");
    for round in 1..=2 {
        lose_data(&mut world, A);
        await_copy(&mut world, D, A);
        world.advance_ms(3000);
        write(&mut world, A, 0..round);
        world.wait_for(1000, World::replicas_caught_up);
    }
    // The limit also counts the files of an earlier process.
    assert_eq!(world.run(D, &["SAVE"]), OK);
    world.reboot(D);
    await_copy(&mut world, D, A);
    lose_data(&mut world, A);
    await_error(&mut world, D, "set-aside-max-files");
    let full = files(&world, D);
    assert_eq!((full.len(), keys(&world, D)), (2, 2));
    let info = world.cmd(D, "INFO persistence");
    assert_eq!(info_field(&info, "set_aside_file0"), full[0]);

    world.kill(D);
    world.remove_file(D, &full[1]);
    world.restart(D).unwrap();
    await_copy(&mut world, D, A);
    assert_eq!(files(&world, D).len(), 2);
    assert_eq!(keys_in(&mut world, D, &full[0]), 10);
}

#[test]
fn limit_of_zero_lets_a_replica_discard_its_data() {
    let mut world = filled(1, "set-aside-max-files 0\n");
    clear_log(&mut world, D);
    lose_data(&mut world, A);
    assert_ordinary_resync(&mut world, D, A);
}

#[test]
fn replica_that_outlasts_the_backlog_and_several_restarts_sets_nothing_aside() {
    for conf in LOAD_MODES {
        let mut world = filled(1, &format!("repl-backlog-ttl 1\n{conf}"));
        assert_eq!(world.run(D, &["SAVE"]), OK);
        world.kill(D);
        for _ in 0..2 {
            world.advance_ms(3000);
            assert_eq!(world.run(A, &["FLUSHALL", "SET {b} new", "SAVE"]), OK);
            world.reboot(A);
        }
        world.advance_ms(100);
        world.restart(D).unwrap();
        clear_log(&mut world, D);
        assert_ordinary_resync(&mut world, D, A);
    }
}

#[test]
fn old_primary_with_unacknowledged_writes_sets_nothing_aside_after_two_failovers() {
    for conf in ["", AOF] {
        let mut world = filled(2, conf);
        world.isolate(A);
        write(&mut world, A, 10..50);
        assert_eq!(world.run(A, &["SAVE"]), OK);
        world.kill(A);
        world.wait_for(10_000, |it| it.is_primary(D) || it.is_primary(E));
        let (first, second) = if world.is_primary(D) { (D, E) } else { (E, D) };
        await_copy(&mut world, second, first);
        assert_eq!(world.run(second, &["CLUSTER FAILOVER"]), OK);
        await_copy(&mut world, first, second);
        world.network_mut().heal();
        world.restart(A).unwrap();
        clear_log(&mut world, A);
        assert_ordinary_resync(&mut world, A, second);
    }
}

#[test]
fn old_primary_sets_its_data_aside_if_its_successor_has_restarted_from_an_older_file() {
    let mut world = filled(1, "");
    assert_eq!(world.run(D, &["SAVE"]), OK);
    write(&mut world, A, 10..12);
    world.wait_for(1000, World::replicas_caught_up);
    assert_eq!(world.run(A, &["SAVE"]), OK);
    world.kill(A);
    world.reboot(D);
    world.advance_ms(100);
    assert_eq!(world.run(D, &["CLUSTER FAILOVER TAKEOVER"]), OK);
    world.advance_ms(1000);
    world.restart(A).unwrap();
    await_copy(&mut world, A, D);
    assert_set_aside(&mut world, A, 12);
}

#[test]
fn old_primary_sets_aside_the_settled_writes_that_its_successor_lacks() {
    for conf in ["", AOF] {
        let mut world = filled(1, conf);
        world.suspend_replication(D);
        write(&mut world, A, 10..12);
        world.advance_ms(8000);
        assert_eq!(world.run(A, &["SAVE"]), OK);
        world.kill_and_await_promotion(A, D);
        world.restart(A).unwrap();
        await_copy(&mut world, A, D);
        assert_set_aside(&mut world, A, 12);
    }
}

#[test]
fn old_primary_that_is_demoted_while_it_loads_sets_no_recent_writes_aside() {
    let mut world = filled(1, AOF);
    world.suspend_replication(D);
    write(&mut world, A, 10..12);
    world.kill_and_await_promotion(A, D);
    world
        .restart_slowly(A, core::time::Duration::from_millis(300))
        .unwrap();
    assert_ordinary_resync(&mut world, A, D);
}

#[test]
fn restarted_replica_sets_aside_the_writes_that_the_winner_lacks() {
    let mut world = filled(2, AOF);
    world.suspend_replication(E);
    write(&mut world, A, 10..12);
    world.advance_ms(100);
    world.kill(A);
    world.reboot(D);
    await_copy(&mut world, D, E);
    assert_set_aside(&mut world, D, 12);
}

#[test]
fn restarted_primary_with_a_short_patience_gives_way_to_a_replica_that_is_ahead() {
    let mut world = filled(1, "");
    assert_eq!(world.run(A, &["SAVE"]), OK);
    write(&mut world, A, 10..12);
    world.wait_for(1000, World::replicas_caught_up);
    world.reboot_with(A, "cluster-lost-data-patience 1\n");
    await_copy(&mut world, A, D);
    assert_eq!(keys(&world, A), 12);
}

#[test]
fn replica_that_leaves_a_running_shard_sets_nothing_aside() {
    let mut world = filled(1, "");
    clear_log(&mut world, D);
    assert_eq!(world.run(D, &[&format!("CLUSTER REPLICATE {}", id(B))]), OK);
    assert_ordinary_resync(&mut world, D, B);
}

#[test]
fn shard_that_migrates_all_its_slots_sets_nothing_aside() {
    let mut world = filled(1, "");
    clear_log(&mut world, D);
    let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 5460 NODE {}", id(B));
    assert_eq!(world.run(A, &[&command]), OK);
    await_copy(&mut world, A, B);
    assert_ordinary_resync(&mut world, D, B);
}

/// Gives slots of `A` to `B` without their keys.
fn seize(world: &mut World, slots: core::ops::RangeInclusive<u16>) {
    let (first, last) = slots.into_inner();
    for name in ["DELSLOTSRANGE", "ADDSLOTSRANGE"] {
        assert_eq!(
            world.run(B, &[&format!("CLUSTER {name} {first} {last}")]),
            OK
        );
    }
    world.run(B, &["CLUSTER BUMPEPOCH"]);
}

#[test]
fn shard_that_loses_all_slots_without_a_migration_sets_its_data_aside() {
    let mut world = filled(1, "");
    seize(&mut world, 0..=5460);
    await_copy(&mut world, A, B);
    await_copy(&mut world, D, B);
    assert_set_aside(&mut world, A, 10);
    assert_set_aside(&mut world, D, 10);
}

#[test]
fn keys_of_a_slot_lost_without_a_migration_stay_until_they_are_set_aside() {
    let mut world = filled(1, "");
    world.suspend_disk(A);
    seize(&mut world, 3300..=3300);
    world.advance_ms(100);
    world.resume_disk(A).unwrap();
    world.wait_for(5000, |it| keys(it, A) + keys(it, D) == 0);
    assert_set_aside(&mut world, A, 10);

    let mut world = filled(1, "set-aside-max-files 1\n");
    assert_eq!(world.run(A, &["SET {f}1 value"]), OK);
    seize(&mut world, 3168..=3168);
    world.wait_for(5000, |it| keys(it, A) == 10);
    seize(&mut world, 3300..=3300);
    await_error(&mut world, A, "set-aside-max-files");
    assert_eq!(keys(&world, A), 10);
    assert_eq!(world.run(A, &["CONFIG SET set-aside-max-files 2"]), OK);
    world.wait_for(5000, |it| keys(it, A) == 0);
    assert_eq!(files(&world, A).len(), 2);
}

/// Returns the message that makes a node replicate `A` at a port where nothing listens.
fn unreachable_primary() -> ToData {
    ToData::BecomeReplicaOf {
        primary: NodeId::parse(id(A).as_bytes()).unwrap(),
        host: A.to_string(),
        port: 1,
    }
}

/// Returns a cluster in which `A` has died while `D` loads its snapshot, and `D` has got `message`.
fn with_interrupted_load(conf: &str, message: ToData) -> World {
    let mut world = filled(1, &format!("repl-diskless-load disabled\n{conf}"));
    assert_eq!(world.run(D, &["CONFIG SET key-load-delay 1000000"]), OK);
    assert_eq!(world.run(A, &["DEBUG CHANGE-REPL-ID"]), OK);
    world.reset_replication_link(D).unwrap();
    world.wait_for(5000, |it| keys(it, D) < 10);
    world.kill(A);
    world.with_planes(D, |_, data, now| data.handle_control(now, message));
    world.advance_ms(1800);
    world
}

#[test]
fn snapshot_that_a_replica_has_not_loaded_survives_a_save_point() {
    let mut world = with_interrupted_load("save 1 0\n", unreachable_primary());
    world.advance_ms(1000);
    assert_eq!(keys(&world, D), 0);
    world.reboot(D);
    world.wait_for(1000, |it| keys(it, D) == 10);
}

#[test]
fn snapshot_that_a_promoted_replica_has_not_loaded_is_set_aside() {
    let mut world = with_interrupted_load("", ToData::BecomePrimary);
    assert_eq!(world.run(D, &["SAVE"]), OK);
    assert_set_aside(&mut world, D, 10);
}

#[test]
fn reset_of_a_primary_leaves_no_file_with_the_keys_of_its_former_shard() {
    for conf in ["", "save \"\"\n"] {
        let mut world = filled(0, conf);
        assert_eq!(world.run(A, &["SAVE"]), OK);
        let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {}", id(B));
        assert_eq!(world.run(A, &[&command]), OK);
        world.wait_for(5000, |it| keys(it, A) == 0);
        assert_eq!(world.run(A, &["CLUSTER RESET SOFT"]), OK);
        world.advance_ms(100);
        world.reboot(A);
        world.advance_ms(100);
        assert_eq!(keys(&world, A), 0, "{conf}");
    }
}
