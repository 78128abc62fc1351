//! Restores to a point in time. In a cluster of two or three shards, node 0 has the key `b`.

use std::time::Duration;

use shoal_archive::{Error, Event, RestoreConfig, Task, UnixMillis};
use shoal_resp::Frame;
use shoal_sim::{HostId, Loss};

use crate::support::*;

#[test]
fn restore_to_just_before_a_listed_flush_has_every_earlier_write() {
    let mut rig = Rig::new(start(3, 3, ""), start(2, 2, ""));
    for number in 0..100 {
        call(
            &mut rig.source,
            &format!("RPUSH list{} {number}", number % 30),
        );
        rig.run(30);
    }
    rig.run(300);
    let before = contents(&mut rig.source);
    on(&mut rig.source, FIRST, "FLUSHALL; SET b after");
    rig.assert_restores_the_present();
    let [flush] = rig.list().flushes[..] else {
        panic!()
    };
    assert_eq!(rig.restore(UnixMillis(flush.time.0 - 1)).unwrap().keys, 30);
    assert_eq!(contents(&mut rig.target), before);
}

#[test]
fn slot_that_moves_back_and_forth_counts_once_at_every_time() {
    let (mut rig, mut times) = (Rig::new(start(2, 2, ""), start(1, 1, "")), Vec::new());
    for count in 1..5 {
        call(&mut rig.source, "INCR b");
        rig.run(300);
        migrate(&mut rig.source, "b", HostId(count % 2));
        for _ in 0..6 {
            rig.run(100);
            times.push((rig.now(), count));
        }
    }
    rig.checkpoint();
    for (time, count) in times {
        assert_eq!(rig.value_at(time), Frame::bulk(count.to_string()));
    }
}

#[test]
fn slot_that_is_split_between_two_shards_has_the_keys_of_both() {
    let mut rig = Rig::new(start(2, 2, ""), start(1, 1, ""));
    call(&mut rig.source, "MSET b 1 {b}stays 2");
    split_slot(&mut rig.source);
    on(
        &mut rig.source,
        HostId(1),
        "ASKING; INCR b; ASKING; SET {b}stays unserved",
    );
    let time = rig.checkpoint();
    assert_eq!(rig.restore(time).unwrap().keys, 2);
    assert_eq!(
        call(&mut rig.target, "MGET b {b}stays"),
        Frame::array(["2", "2"].map(Frame::bulk))
    );
}

#[test]
fn write_that_a_failover_discards_is_restored_only_for_the_time_before() {
    let mut rig = Rig::new(start(6, 3, ""), start(1, 1, ""));
    rig.source.suspend_replication(HostId(3));
    call(&mut rig.source, "APPEND b discarded");
    let before = rig.checkpoint();
    take_over(&mut rig.source, HostId(3));
    call(&mut rig.source, "APPEND b kept");
    let after = rig.checkpoint();
    assert_eq!(rig.value_at(before), Frame::bulk("discarded"));
    assert_eq!(rig.value_at(after), Frame::bulk("kept"));
}

#[test]
fn replaced_primary_that_still_answers_does_not_count() {
    let mut rig = Rig::new(start(6, 3, "cluster-node-timeout 60000\n"), start(1, 1, ""));
    rig.source.network_mut().isolate(FIRST, (1..6).map(HostId));
    take_over(&mut rig.source, HostId(3));
    on(&mut rig.source, FIRST, "SET b stale");
    on(&mut rig.source, HostId(3), "SET b served");
    rig.checkpoint();
    // The newest marks are then those of the replaced primary.
    rig.source.suspend_process(HostId(3));
    rig.run(500);
    let time = rig.now();
    rig.source.resume_process(HostId(3)).unwrap();
    rig.checkpoint();
    assert_eq!(rig.value_at(time), Frame::bulk("served"));
}

#[test]
fn latest_state_includes_a_shard_that_has_been_down_for_long() {
    let mut rig = Rig::new(
        start(3, 3, "cluster-require-full-coverage no\n"),
        start(1, 1, ""),
    );
    call(&mut rig.source, "SET b 1");
    rig.run(500);
    let crashed = rig.now();
    rig.source.crash(FIRST, Loss::Nothing);
    rig.run(20_000);
    call(&mut rig.source, "SET a 1");
    rig.run(3000);
    let plan = rig.restore_with(|_| ()).unwrap();
    assert!(plan.keys == 2 && plan.time <= crashed, "{plan:?}");
}

#[test]
fn renewed_key_survives_and_expired_keys_are_counted() {
    let mut rig = Rig::new(start(1, 1, ""), start(1, 1, ""));
    call(
        &mut rig.source,
        "SET b 1 PX 500; SET early 1 PX 500; SET since 1 EX 10; SET late 1 EX 999",
    );
    rig.run(300);
    call(&mut rig.source, "INCR b; PERSIST b");
    let time = rig.checkpoint();
    rig.run(10_000);
    let plan = rig.restore(time).unwrap();
    assert_eq!((plan.keys, plan.expired), (2, 1));
    assert_eq!(contents(&mut rig.target), contents(&mut rig.source));
    assert_eq!(
        call(&mut rig.target, "PEXPIRETIME late"),
        call(&mut rig.source, "PEXPIRETIME late")
    );
}

#[test]
fn standalone_commands_across_slots_and_databases_are_restored_into_a_cluster() {
    let mut source = start(1, 0, "");
    call(
        &mut source,
        "MSET a 1 b 2 w1 9 w2 3 idle 0; SADD s 1; SADD t 2",
    );
    let mut rig = Rig::new(source, start(3, 3, ""));
    for commands in [
        "RENAME a c; INCR c; SUNIONSTORE u s t; DEL s t",
        "MOVE b 2; COPY c d DB 1",
        "SORT u BY w* GET w* STORE sorted",
        "SWAPDB 0 1; INCR d",
        "SELECT 2; FLUSHDB; SET e 1",
        "MULTI; SET f 1; FLUSHALL; SET g 1; EXEC",
    ] {
        on(&mut rig.source, FIRST, commands);
        rig.assert_restores_the_present();
    }
}

#[test]
fn pattern_restores_derived_keys_into_a_live_cluster_and_changes_no_others() {
    let mut rig = Rig::new(start(1, 1, ""), start(2, 2, ""));
    call(
        &mut rig.source,
        "SET x 1; FLUSHALL; SET {b}tmp 4; RENAME {b}tmp b; INCR b; SET a old; SET c old",
    );
    rig.checkpoint();
    call(&mut rig.target, "SET a live");
    call(&mut rig.target, "SET c live");
    // The restore must follow `ASK` for the key `b`.
    split_slot(&mut rig.target);
    for (replace, a) in [(false, "live"), (true, "old")] {
        let plan =
            rig.restore_with(|it| (it.patterns, it.replace) = (vec!["[ab]".into()], replace));
        assert_eq!(plan.unwrap().keys, 2);
        assert_eq!(call(&mut rig.target, "GET a"), Frame::bulk(a));
        assert_eq!(
            on(&mut rig.target, HostId(1), "ASKING; GET b"),
            Frame::bulk("5")
        );
        assert_eq!(call(&mut rig.target, "GET c"), Frame::bulk("live"));
    }
}

#[test]
fn failover_of_the_target_makes_the_restore_write_the_lost_keys_again() {
    let mut rig = Rig::new(start(1, 1, ""), start(6, 3, ""));
    call(&mut rig.source, "SET b 1");
    rig.checkpoint();
    rig.target.suspend_replication(HostId(3));
    rig.spawn(|seed| Task::restore(RestoreConfig::new(node()), seed));
    rig.run_until(|it| it.target.data(FIRST).unwrap().keyspace().total_keys() > 0);
    take_over(&mut rig.target, HostId(3));
    let mut events = rig.join().unwrap();
    assert!(
        !events
            .iter()
            .any(|event| matches!(event, Event::Kept { .. }))
    );
    assert!(matches!(
        events.pop(),
        Some(Event::Restored {
            written: 1,
            kept: 0
        })
    ));
    assert_eq!(call(&mut rig.target, "GET b"), Frame::bulk("1"));
}

#[test]
fn target_without_an_archived_database_is_refused_unchanged() {
    let mut rig = Rig::new(start(1, 1, ""), start(1, 1, "cluster-databases 1\n"));
    call(&mut rig.source, "SET a 1; SELECT 2; SET b 1");
    let time = rig.checkpoint();
    assert!(matches!(rig.restore(time), Err(Error::Unsuitable(_))));
    assert_eq!(on(&mut rig.target, FIRST, "DBSIZE"), Frame::Integer(0));
}

#[test]
fn damaged_index_does_not_affect_the_times_after_the_next_snapshot() {
    let mut rig = Rig::idle(start(1, 1, ""), start(1, 1, ""));
    rig.config.snapshot_interval = Duration::from_secs(4);
    rig.start_archiver();
    call(&mut rig.source, "SET b 1");
    rig.run(20_000);
    let old = rig.store.clone();
    rig.run(8000);
    let time = rig.checkpoint();
    for (name, data) in old.objects {
        rig.store.objects.insert(name.clone(), data.slice(1..));
        assert_eq!(rig.value_at(time), Frame::bulk("1"));
        rig.store.objects.insert(name, data);
    }
}

#[test]
fn databases_are_mapped_after_the_replay_unless_two_would_collide() {
    let mut rig = Rig::new(start(1, 0, ""), start(2, 2, ""));
    on(
        &mut rig.source,
        FIRST,
        "SET b 1; COPY b b DB 2; INCR b; SWAPDB 1 2",
    );
    rig.checkpoint();
    for refused in ["0:1", "0:3"] {
        let result = rig.restore_with(|it| it.databases = refused.parse().unwrap());
        assert!(matches!(result, Err(Error::Unsuitable(_))), "{refused}");
        assert!(contents(&mut rig.target).is_empty());
    }
    rig.restore_with(|it| it.databases = "0:1,1:2".parse().unwrap())
        .unwrap();
    on(&mut rig.source, FIRST, "SWAPDB 1 2; SWAPDB 0 1");
    assert_eq!(contents(&mut rig.target), contents(&mut rig.source));
}

#[test]
#[ignore = "slow"]
fn objects_of_an_hour_are_restored_within_a_minute_from_a_distant_store() {
    let mut rig = Rig::idle(start(3, 3, ""), start(1, 1, ""));
    rig.config.commit_interval = Duration::from_millis(10);
    rig.start_archiver();
    // An hour has 1,800 indexes, each with a receipt, and a segment for each shard.
    while rig.store.objects.len() < 5 * 1800 {
        for key in ["a", "b", "c"] {
            call(&mut rig.source, &format!("INCR {key}"));
        }
        rig.run(10);
    }
    rig.checkpoint();
    rig.kill_archiver();
    let deadline = rig.now() + Duration::from_secs(60);
    rig.spawn(|seed| Task::restore(RestoreConfig::new(node()), seed))
        .store_delay = Duration::from_millis(20);
    rig.join().unwrap();
    assert!(rig.now() < deadline);
    assert_eq!(contents(&mut rig.target), contents(&mut rig.source));
}

#[test]
fn restore_retries_a_closed_connection_except_at_its_first_contact() {
    let mut source = start(1, 1, "");
    call(&mut source, "SET b 1");
    let mut rig = Rig::new(source, start(1, 1, ""));
    let mut config = RestoreConfig::new(node());
    config.until = Some(rig.checkpoint());
    let mut failures = 0;
    for lost in 1..12 {
        on(&mut rig.target, FIRST, "FLUSHALL");
        rig.spawn(|seed| Task::restore(config.clone(), seed));
        let (restore, mut replies) = (&mut rig.writers[0], 0);
        while replies < lost && restore.result.is_none() {
            restore.step_until_applied(&mut rig.target, &mut rig.store, &mut |_, _, reply| {
                replies += u32::from(!reply.is_empty());
                replies != lost
            });
            rig.target.run_for(Duration::from_millis(1)).unwrap();
        }
        let is_first = restore.is_at_first_contact();
        assert_eq!(rig.join().is_err(), is_first);
        assert_eq!(contents(&mut rig.target).is_empty(), is_first);
        failures += u32::from(is_first);
    }
    assert!((1..=3).contains(&failures));
}
