//! An unsharded database 0, and the conversion of databases that have keys.

use std::time::Duration;

use shoal_archive::{Error, Event};
use shoal_sim::{HostId, Loss, World};

use crate::rebuilds::force;
use crate::standby::{following, promote};
use crate::support::*;

const THREE_SHARDS: &str = "cluster-autopilot-replicas 0\ncluster-autopilot-shards 3\n";

fn one_shard(unsharded: &str, conf: &str) -> World {
    managed(unsharded, &format!("{conf}cluster-autopilot-shards 1\n"))
}

fn convert(world: &mut World, unsharded: &str) {
    let command = format!("CLUSTER CONFIG-SET cluster-unsharded-databases {unsharded:?} KEEPKEYS");
    on(world, FIRST, &command);
    world.run_for(Duration::from_millis(200)).unwrap();
}

/// Executes commands on the primary of a cluster with one shard.
#[track_caller]
fn write(world: &mut World, commands: &str) {
    on(world, world.owner_of(b"a").unwrap(), commands);
}

/// Checks that a promotion has left exactly the source's keys, and so no marker.
#[track_caller]
fn assert_promoted(rig: &mut Rig) {
    let (target, expected) = (&mut rig.target, contents(&mut rig.source));
    let mut primaries = target.hosts();
    primaries.retain(|it| target.replication_info(*it, "role").unwrap() == "master");
    let keys = primaries
        .iter()
        .map(|it| target.data(*it).unwrap().keyspace().total_keys());
    assert_eq!(keys.sum::<usize>(), expected.len());
    assert_eq!(contents(&mut rig.target), expected);
}

#[test]
#[ignore = "slow"]
fn unsharded_database_0_reaches_a_standby_with_three_shards() {
    // Under the first setting, one shard of the standby can have no key at all.
    for unsharded in ["0-2", "0,2"] {
        let standby = managed("1", &[STANDBY, THREE_SHARDS].concat());
        let mut rig = following(one_shard(unsharded, ""), standby);
        for commands in [
            "RENAME a c; SELECT 1; INCR a; INCR b; SELECT 2; MSET a 1 b 2",
            "FLUSHDB; INCR d; SELECT 1; FLUSHDB; INCR b; SELECT 2; FLUSHDB",
            "FLUSHALL; INCR a; SELECT 1; INCR a",
        ] {
            write(&mut rig.source, commands);
            rig.assert_standby_catches_up();
            // The markers must be found, because nothing can be rebuilt.
            for name in rig.segments() {
                rig.store.objects.remove(&name);
            }
            rig.kill_writer();
            rig.start_follower();
        }
        assert!(promote(&mut rig, true).unwrap().is_some());
        assert_promoted(&mut rig);
    }
}

#[test]
#[ignore = "slow"]
fn standby_and_restores_agree_with_the_source_around_each_conversion() {
    let mut rig = following(one_shard("0-2", ""), one_shard("0-2", STANDBY));
    let mut states = Vec::new();
    for (unsharded, before) in [
        ("1-2", "RENAME a c"),
        ("", "INCR c"),
        ("0,2", "INCR c"),
        ("0-2", "RENAME c a"),
    ] {
        write(
            &mut rig.source,
            &format!("{before}; SET gone 1; SELECT 1; SET lost 1; INCR n"),
        );
        states.push((rig.checkpoint(), contents(&mut rig.source)));
        rig.assert_standby_catches_up();
        // The new snapshot does not use the slots that these keys get in the standby.
        write(&mut rig.source, "DEL gone; SELECT 1; DEL lost");
        convert(&mut rig.source, unsharded);
        rig.kill_writer();
        states.push((rig.checkpoint(), contents(&mut rig.source)));
        for round in 0..25 {
            rig.start_follower().has_faults = true;
            rig.run(round * 30);
            rig.kill_writer();
        }
        rig.start_follower();
        rig.assert_standby_catches_up();
    }
    rig.kill_writer();
    promote(&mut rig, false).unwrap();
    assert_promoted(&mut rig);
    for (time, expected) in states {
        rig.restore(time).unwrap();
        assert_eq!(contents(&mut rig.target), expected);
    }
}

#[test]
#[ignore = "slow"]
fn large_standby_drops_deleted_keys_from_slots_without_a_marker() {
    let mut rig = following(one_shard("0-2", ""), one_shard("0-2", STANDBY));
    write(
        &mut rig.source,
        r#"EVAL "for i = 1, 17000 do redis.call('SET', '{b}' .. i, 1) end" 0"#,
    );
    rig.assert_standby_catches_up();
    write(&mut rig.source, "FLUSHDB; SET c 1");
    convert(&mut rig.source, "1-2");
    rig.assert_standby_catches_up();
}

#[test]
#[ignore = "slow"]
fn forced_promotion_during_a_rebuild_reports_no_time() {
    let source = one_shard("0-2", "rdbcompression no\n");
    let mut rig = following(source, one_shard("0-2", STANDBY));
    rig.assert_standby_catches_up();
    rig.kill_writer();
    write(
        &mut rig.source,
        r#"EVAL "for i = 1, 300 do redis.call('RPUSH', i, ('x'):rep(100000)) end" 0"#,
    );
    convert(&mut rig.source, "0-1");
    rig.checkpoint();
    // The standby has no room for the last of these keys.
    write(&mut rig.target, "CONFIG SET maxmemory 20mb");
    rig.start_follower();
    rig.run(3000);
    rig.kill_writer();
    let primary = rig.target.owner_of(b"1").unwrap();
    let keys = rig.target.data(primary).unwrap().keyspace().db_size(0);
    assert!((10..300).contains(&keys), "{keys}");
    assert_eq!(force(&mut rig).1, [0]);
}

#[test]
fn conversion_there_and_back_is_noticed_with_or_without_a_restart_of_the_archiver() {
    let mut rig = following(one_shard("1", ""), one_shard("1", STANDBY));
    for restarts in [false, true] {
        convert(&mut rig.source, "0-1");
        write(&mut rig.source, "INCR a; COPY a c REPLACE");
        convert(&mut rig.source, "1");
        if restarts {
            rig.kill_archiver();
            rig.start_archiver();
        }
        rig.assert_standby_catches_up();
    }
}

#[test]
#[ignore = "slow"]
fn latest_state_keeps_the_old_setting_until_all_shards_have_the_new_one() {
    let mut rig = Rig::new(one_shard("0-2", ""), start(1, 0, ""));
    write(&mut rig.source, "MSET a 1 {a}b 2");
    rig.checkpoint();
    rig.kill_archiver();
    convert(&mut rig.source, "1-2");
    write(
        &mut rig.source,
        "CLUSTER CONFIG-SET cluster-autopilot-replicas 0 cluster-autopilot-shards 2",
    );
    rig.run_until(|it| it.source.owner_of(b"a") != it.source.owner_of(b"b"));
    rig.run(10_000);
    let slow = rig.source.owner_of(b"a").unwrap();
    call(
        &mut rig.source,
        "INCRBY a 0; CONFIG SET rdb-key-save-delay 20000000",
    );
    rig.start_archiver();
    rig.run(10_000);
    let plan = rig.restore_with(|_| {}).unwrap();
    assert!(plan.time + Duration::from_secs(20) < rig.now());
    assert_eq!(contents(&mut rig.target), contents(&mut rig.source));
    on(
        &mut rig.source,
        slow,
        "CONFIG SET rdb-key-save-delay 0; INCR a",
    );
    rig.assert_restores_the_present();
}

#[test]
fn unsharded_standby_is_converted_for_a_sharded_source_once_all_members_are_up() {
    let mut rig = Rig::new(start(2, 2, ""), one_shard("0-2", STANDBY));
    call(&mut rig.source, "SET a 1");
    let replica = (1..3)
        .map(HostId)
        .find(|it| Some(*it) != rig.target.owner_of(b"a"))
        .unwrap();
    rig.target.crash(replica, Loss::Unsynced);
    rig.start_follower();
    rig.run_until(|it| matches!(it.writers[0].events.last(), Some(Event::Notice(it)) if it.contains("is unchanged")));
    rig.target.restart(replica).unwrap();
    rig.assert_standby_catches_up();
}

#[test]
fn standby_that_an_operator_converts_is_converted_back_or_promoted_without_markers() {
    let mut rig = following(start(1, 1, ""), one_shard("", STANDBY));
    write(&mut rig.source, "FLUSHDB; SET c 1");
    convert(&mut rig.target, "0-2");
    rig.assert_standby_catches_up();
    rig.kill_writer();
    convert(&mut rig.target, "0-2");
    assert!(promote(&mut rig, true).unwrap().is_some());
    assert_promoted(&mut rig);
}

#[test]
#[ignore = "slow"]
fn standby_with_several_shards_stays_unchanged_until_it_has_one() {
    let standby = managed("0-2", &[STANDBY, THREE_SHARDS].concat());
    let mut rig = following(one_shard("0-2", ""), standby);
    let before = contents(&mut rig.target);
    convert(&mut rig.source, "1-2");
    write(&mut rig.source, "DEL a");
    let remedy = "CLUSTER CONFIG-SET cluster-autopilot-shards 1";
    assert!(matches!(rig.join(), Err(Error::Unsuitable(it)) if it.contains(remedy)));
    assert_eq!(contents(&mut rig.target), before);
    on(&mut rig.target, FIRST, remedy);
    rig.run(30_000);
    rig.start_follower();
    rig.assert_standby_catches_up();
}
