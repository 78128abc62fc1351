//! Following and promotion. In a cluster of two or three shards, node 0 has the key `b`.

use std::time::Duration;

use shoal_archive::{Error, Event, StandbyConfig, StandbyStatus, Task, UnixMillis};
use shoal_resp::Frame;
use shoal_sim::{ArchiveProcess, HostId, Loss, Slot, World};

use crate::rebuilds::{force, memory};
use crate::support::*;

pub(crate) fn following(mut source: World, target: World) -> Rig {
    call(&mut source, "SET a 1");
    call(&mut source, "SET b 1");
    let mut rig = Rig::new(source, target);
    rig.start_follower();
    rig.assert_standby_catches_up();
    rig
}

pub(crate) fn promote(rig: &mut Rig, force: bool) -> Result<Option<UnixMillis>, Error> {
    let mut config = StandbyConfig::new(node());
    config.force = force;
    rig.spawn(|seed| Task::promote(config, seed));
    match rig.join()?.pop() {
        Some(Event::Promoted(time)) => Ok(time),
        other => panic!("{other:?}"),
    }
}

#[test]
fn follower_that_is_killed_at_any_point_applies_each_write_once() {
    let mut rig = following(start(2, 2, ""), start(3, 3, STANDBY));
    for round in 0..60 {
        rig.kill_writer();
        for key in 0..10 {
            call(&mut rig.source, &format!("INCR {key}"));
        }
        rig.start_follower().has_faults = true;
        rig.run(round * 10);
    }
    rig.assert_standby_catches_up();
}

#[test]
fn follower_that_is_killed_inside_a_large_snapshot_continues_there() {
    let mut source = start(1, 1, "rdbcompression no\n");
    for key in 0..20 {
        call(
            &mut source,
            &format!("SETRANGE {{{}}}{key} 1000000 x", key % 3),
        );
    }
    let mut rig = Rig::new(source, start(1, 1, STANDBY));
    let keys = |rig: &Rig| rig.target.data(FIRST).unwrap().keyspace().total_keys();
    // The limit shortens the batches.
    on(&mut rig.target, FIRST, "CONFIG SET maxmemory 40mb");
    rig.start_follower().writes_left = Some(4);
    rig.run_until(|it| keys(it) > 0);
    assert!((1..20).contains(&keys(&rig)), "{}", keys(&rig));
    rig.kill_writer();
    on(&mut rig.target, FIRST, "CONFIG SET maxmemory 0");
    rig.start_follower();
    rig.assert_standby_catches_up();
}

#[test]
fn writes_that_a_failover_of_the_standby_loses_are_applied_again() {
    let mut rig = following(start(1, 1, ""), start(6, 3, STANDBY));
    rig.target.suspend_replication(HostId(3));
    call(&mut rig.source, "INCR b");
    rig.assert_standby_catches_up();
    take_over(&mut rig.target, HostId(3));
    rig.assert_standby_catches_up();
    call(&mut rig.source, "INCR b");
    migrate(&mut rig.target, "b", HostId(1));
    rig.assert_standby_catches_up();
}

#[test]
fn writes_that_a_failover_of_the_source_discards_leave_the_standby() {
    let mut rig = following(start(6, 3, ""), start(2, 2, STANDBY));
    rig.source.suspend_replication(HostId(3));
    call(&mut rig.source, "INCR b; SET f discarded");
    rig.assert_standby_catches_up();
    take_over(&mut rig.source, HostId(3));
    // The new history passes the offset of the old one.
    call(
        &mut rig.source,
        &format!("SET {{b}}new {}", "x".repeat(500)),
    );
    rig.assert_standby_catches_up();
}

#[test]
fn slot_that_moves_in_the_source_is_rebuilt_without_the_snapshots() {
    let mut rig = following(start(2, 2, ""), start(1, 1, STANDBY));
    for name in rig.segments() {
        rig.store.objects.remove(&name);
    }
    call(&mut rig.source, "INCR b");
    migrate(&mut rig.source, "b", HostId(1));
    rig.run(1000);
    call(&mut rig.source, "INCR b");
    rig.assert_standby_catches_up();
}

fn move_away_and_back(rig: &mut Rig) {
    for host in [HostId(1), FIRST] {
        migrate(&mut rig.source, "b", host);
        rig.run(1000);
    }
    rig.checkpoint();
}

fn has_b(standby: &World) -> bool {
    let keyspace = standby.data(FIRST).unwrap().keyspace();
    keyspace.contains(0, b"b", UnixMillis(0))
}

/// Lets the last follower catch up, and checks after each transfer that `b` has not disappeared.
fn assert_keeps_b(rig: &mut Rig) {
    let mut had_b = has_b(&rig.target);
    let mut tap = |standby: &World, _, _: &[u8]| {
        assert!(has_b(standby) || !had_b);
        had_b = has_b(standby);
        true
    };
    step_until_applied(rig, &mut tap);
    rig.assert_standby_catches_up();
}

fn step_until_applied(rig: &mut Rig, tap: &mut dyn FnMut(&World, HostId, &[u8]) -> bool) {
    let follower = rig.writers.last_mut().unwrap();
    assert!((0..1000).any(|_| {
        rig.target.run_for(Duration::from_millis(1)).unwrap();
        let applied = follower.step_until_applied(&mut rig.target, &mut rig.store, tap);
        applied.is_some()
    }));
}

#[test]
fn slot_that_moves_away_and_back_keeps_its_keys_on_the_standby() {
    for has_new_snapshots in [false, true] {
        let mut rig = following(start(2, 2, ""), start(1, 1, STANDBY));
        rig.kill_writer();
        move_away_and_back(&mut rig);
        if has_new_snapshots {
            rig.kill_archiver();
            rig.config.snapshot_interval = Duration::from_secs(3);
            rig.start_archiver();
            rig.run(10_000);
        }
        rig.start_follower();
        assert_keeps_b(&mut rig);
    }
}

#[test]
fn slot_that_visits_a_shard_without_a_track_keeps_its_keys_on_the_standby() {
    let mut rig = following(
        start(2, 2, "repl-backlog-size 16kb\n"),
        start(1, 1, STANDBY),
    );
    rig.kill_writer();
    rig.kill_archiver();
    migrate(&mut rig.source, "b", HostId(1));
    rig.run(1000);
    migrate(&mut rig.source, "b", FIRST);
    rig.run(1000);
    // The other shard's track ends before the visit.
    for _ in 0..8 {
        call(&mut rig.source, &format!("SET a {}", "x".repeat(30_000)));
    }
    rig.start_archiver();
    rig.checkpoint();
    rig.start_follower();
    assert_keeps_b(&mut rig);
}

#[test]
fn slot_that_moves_away_and_back_keeps_its_keys_during_the_first_load() {
    for is_interrupted in [false, true] {
        let mut source = start(2, 2, "");
        for key in ["b", "{b}1", "{b}2"] {
            call(&mut source, &format!("SET {key} 1"));
        }
        let mut rig = Rig::new(source, start(1, 1, STANDBY));
        // Each deletion ends a batch.
        call(&mut rig.source, "DEL {b}1; INCR b; DEL {b}2; INCR b");
        rig.checkpoint();
        if is_interrupted {
            rig.start_follower().writes_left = Some(1);
            rig.run_until(|it| has_b(&it.target));
            rig.kill_writer();
        }
        move_away_and_back(&mut rig);
        rig.start_follower();
        assert_keeps_b(&mut rig);
    }
}

#[test]
fn standby_is_at_the_reported_mark_although_a_later_index_is_ready() {
    let mut rig = following(start(1, 1, ""), start(1, 1, STANDBY));
    rig.kill_writer();
    call(&mut rig.source, "INCR b");
    rig.checkpoint();
    let expected = contents(&mut rig.source);
    rig.start_follower().writes_left = Some(1);
    rig.run(200);
    call(&mut rig.source, "DEL b; SET b 3");
    rig.checkpoint();
    rig.writers[0].writes_left = None;
    step_until_applied(&mut rig, &mut |_, _, _| true);
    assert_eq!(contents(&mut rig.target), expected);
    rig.assert_standby_catches_up();
}

#[test]
fn slot_whose_marker_has_disappeared_is_rebuilt() {
    let mut rig = following(start(1, 1, ""), start(1, 1, STANDBY));
    on(
        &mut rig.target,
        FIRST,
        "CLIENT IMPORT-SOURCE ON; CLUSTER FLUSHSLOT 3300",
    );
    call(&mut rig.source, "INCR b");
    rig.assert_standby_catches_up();
}

#[test]
fn follower_reports_no_time_while_an_interrupted_rebuild_has_to_wait() {
    for is_interrupted in [false, true] {
        let mut rig = following(start(2, 2, ""), start(1, 1, STANDBY));
        rig.kill_writer();
        if is_interrupted {
            let tag = Slot::of_key(b"b").tag();
            let marker = format!("shoal:standby:{{{}}}", String::from_utf8_lossy(&tag));
            let edit = format!("CLIENT IMPORT-SOURCE ON; RPUSHX {marker} token");
            assert_eq!(on(&mut rig.target, FIRST, &edit), Frame::Integer(3));
        }
        split_slot(&mut rig.source);
        rig.run(3000);
        rig.start_follower();
        rig.run(3000);
        let events = &rig.writers[0].events;
        let has_reported = events.iter().any(|it| matches!(it, Event::Applied(_)));
        assert_eq!(has_reported, !is_interrupted);

        let id = rig.source.id_of(HostId(1)).unwrap();
        for host in [HostId(1), FIRST] {
            on(
                &mut rig.source,
                host,
                &format!("CLUSTER SETSLOT 3300 NODE {id}"),
            );
        }
        rig.assert_standby_catches_up();
    }
}

#[test]
fn follower_that_pruning_has_overtaken_rebuilds_the_standby() {
    let mut rig = following(start(1, 1, ""), start(1, 1, STANDBY));
    rig.kill_writer();
    rig.config.keep_for = Some(Duration::from_secs(4));
    rig.start_archiver();
    call(&mut rig.source, "INCR b; DEL a");
    rig.run(30_000);
    rig.start_follower();
    rig.assert_standby_catches_up();
}

#[test]
fn flushes_expiry_and_libraries_reach_the_standby() {
    for (nodes, shards) in [(2, 2), (1, 0)] {
        let mut rig = following(start(nodes, shards, ""), start(1, shards.min(1), STANDBY));
        let swap = if shards == 0 { "SWAPDB 2 0" } else { "PING" };
        for commands in [
            "SET c 1 PX 1; INCR c; PERSIST c; XADD f IDMP p i * f v",
            "PFADD {b}h 1; PFCOUNT {b}h",
            "COPY b b DB 1; MOVE c 2",
            swap,
            "MULTI; INCR b; FLUSHDB; INCR b; EXEC",
            "SELECT 1; FLUSHDB",
            "FLUSHALL; INCR b",
            LIBRARY,
        ] {
            on(&mut rig.source, FIRST, commands);
            rig.assert_standby_catches_up();
        }
        assert_eq!(
            on(&mut rig.target, FIRST, "FCALL_RO f 0"),
            Frame::Integer(7)
        );
        on(&mut rig.source, FIRST, "FUNCTION DELETE l");
        rig.assert_standby_catches_up();
        assert_eq!(
            on(&mut rig.target, FIRST, "FUNCTION LIST"),
            Frame::array([])
        );
        assert!(
            rig.writers[0]
                .events
                .iter()
                .all(|it| matches!(it, Event::Applied(_)))
        );
    }
}

#[test]
fn commands_across_the_slots_of_a_cluster_need_a_standalone_standby() {
    let source = start(1, 1, "sentinel-port 26379\n");
    let mut rig = following(source, start(1, 0, STANDBY));
    on(
        &mut rig.source,
        FIRST,
        "RENAME a c; INCR c; COPY c d; INCR d; SWAPDB 0 1",
    );
    rig.assert_standby_catches_up();
    rig.kill_writer();
    rig.target = start(2, 2, STANDBY);
    rig.start_follower();
    assert!(matches!(rig.join(), Err(Error::Replay(_))));
    rig.target = start(2, 2, "");
    rig.assert_restores_the_present();
}

#[test]
fn standby_accepts_the_trim_that_redis_replicates() {
    let commands = "CLIENT IMPORT-SOURCE ON; XADD s 1 f v; XADD s MAXLEN = 0 LIMIT 1 2 f v; XLEN s";
    assert_eq!(
        on(&mut start(1, 1, STANDBY), FIRST, commands),
        Frame::Integer(0)
    );
}

#[test]
fn unsharded_database_reaches_a_managed_standby_which_is_then_promoted() {
    let mut rig = following(managed("1-2", ""), managed("1-2", STANDBY));
    let owner = rig
        .source
        .owner_of(&Slot::of_database(1).unwrap().tag())
        .unwrap();
    for commands in [
        "SELECT 1; MSET a 1 b 2; RENAME a c",
        "SELECT 1; FLUSHDB; SET d 1",
        LIBRARY,
    ] {
        on(&mut rig.source, owner, commands);
        rig.assert_standby_catches_up();
    }
    promote(&mut rig, false).unwrap();
    assert_eq!(
        call(&mut rig.target, "INCR b; FCALL f 0"),
        Frame::Integer(7)
    );
    rig.assert_restores_the_present();
}

#[test]
fn promotion_applies_the_rest_and_fences_the_follower() {
    let mut rig = following(start(2, 2, ""), start(4, 2, STANDBY));
    rig.writers[0].is_store_down = true;
    call(&mut rig.source, "INCR b; SET {b}stays 1");
    split_slot(&mut rig.source);
    let time = rig.checkpoint();
    assert!(promote(&mut rig, false).unwrap() > Some(time));
    let promoted = contents(&mut rig.source);
    call(&mut rig.source, "INCR a");
    rig.checkpoint();
    rig.writers[0].is_store_down = false;
    assert!(matches!(rig.join(), Err(Error::NotStandby(_))));
    assert_eq!(contents(&mut rig.target), promoted);
    assert_eq!(call(&mut rig.target, "INCR b; DBSIZE"), Frame::Integer(2));
    assert_eq!(rig.target.replication_info(HostId(3), "standby"), None);
}

#[test]
fn promotion_leaves_a_stranger_at_the_address_of_a_member_closed() {
    let mut rig = following(start(2, 2, ""), start(4, 2, STANDBY));
    let stranger = HostId(3);
    rig.target.crash(stranger, Loss::Nothing);
    rig.target.replace_disk(stranger, None);
    rig.target.restart(stranger).unwrap();
    promote(&mut rig, true).unwrap();
    assert_eq!(rig.target.replication_info(HostId(2), "standby"), None);
    assert!(rig.target.replication_info(stranger, "standby").is_some());
}

#[test]
fn promotion_that_is_interrupted_at_any_point_can_be_repeated() {
    for ticks in (1..).step_by(2) {
        let mut rig = following(start(1, 1, ""), start(2, 2, STANDBY));
        rig.spawn(|seed| Task::promote(StandbyConfig::new(node()), seed))
            .has_faults = true;
        rig.run(ticks * 10);
        if rig.writers[1].result == Some(Ok(())) {
            return assert!(ticks > 5);
        }
        rig.kill_writer();
        let is_open = try_on(&mut rig.target, FIRST, "INCR b")
            .as_error()
            .is_none();
        rig.start_follower();
        rig.run(100);
        promote(&mut rig, false).unwrap();
        assert_eq!(
            call(&mut rig.target, "INCR b"),
            Frame::Integer(2 + i64::from(is_open))
        );
        assert_eq!(call(&mut rig.target, "INCR a; DBSIZE"), Frame::Integer(1));
    }
}

/// Starts a promotion, and runs it until just after the decision.
fn decide(rig: &mut Rig) {
    rig.kill_writer();
    rig.spawn(|seed| Task::promote(StandbyConfig::new(node()), seed));
    // The promotion deletes this marker once it has stored its decision.
    let marker = [b"shoal:standby:{", &Slot::of_key(b"b").tag()[..], b"}"].concat();
    let has_marker = |world: &World| {
        let keyspace = world.data(FIRST).unwrap().keyspace();
        keyspace.contains(0, &marker, UnixMillis(0))
    };
    while has_marker(&rig.target) {
        rig.target.run_for(Duration::from_millis(1)).unwrap();
        let tap = &mut |world: &World, _, _: &[u8]| has_marker(world);
        rig.writers[0].step_until_applied(&mut rig.target, &mut rig.store, tap);
        assert_eq!(rig.writers[0].result, None);
    }
}

/// Starts a promotion, and restarts the last node of the standby just after the decision.
fn restart_after_the_decision(rig: &mut Rig) {
    decide(rig);
    rig.target.run_for(Duration::from_millis(50)).unwrap();
    let last = *rig.target.hosts().last().unwrap();
    rig.target.crash(last, Loss::Nothing);
    rig.target.restart(last).unwrap();
}

#[test]
fn promotion_reports_no_time_if_a_primary_restarts_empty_or_outdated() {
    for (shards, is_saved, is_killed) in [
        (1, false, false),
        (1, true, false),
        (2, false, false),
        (2, true, true),
    ] {
        let mut rig = following(start(1, 1, ""), start(shards.into(), shards, STANDBY));
        for host in rig.target.hosts().into_iter().filter(|_| is_saved) {
            on(&mut rig.target, host, "SAVE");
        }
        call(&mut rig.source, "SET a 2");
        rig.assert_standby_catches_up();
        restart_after_the_decision(&mut rig);
        if is_killed {
            rig.kill_writer();
            rig.run(5000);
            rig.spawn(|seed| Task::promote(StandbyConfig::new(node()), seed));
        }
        let error = rig.join().unwrap_err().to_string();
        assert!(error.contains("has lost data"), "{error}");
        if shards == 1 {
            assert!(promote(&mut rig, false).unwrap().is_some());
            assert_eq!(contents(&mut rig.target), contents(&mut rig.source));
        } else {
            assert_eq!(promote(&mut rig, true), Ok(None));
        }
    }
}

#[test]
fn promotion_fails_if_it_has_switched_off_a_primary_that_has_restarted_empty() {
    let mut rig = following(start(1, 1, ""), start(2, 2, STANDBY));
    restart_after_the_decision(&mut rig);
    for host in rig.target.hosts() {
        on(&mut rig.target, host, "CONFIG SET standby no");
    }
    let error = rig.join().unwrap_err().to_string();
    assert!(error.contains("has lost data"), "{error}");
}

#[test]
fn promotion_resumes_if_the_source_was_moving_the_first_slot() {
    let mut rig = following(start(2, 2, ""), start(1, 1, STANDBY));
    let [from, to] = [0, 1].map(|it| rig.source.id_of(HostId(it)).unwrap());
    on(
        &mut rig.source,
        HostId(1),
        &format!("CLUSTER SETSLOT 0 IMPORTING {from}"),
    );
    on(
        &mut rig.source,
        FIRST,
        &format!("CLUSTER SETSLOT 0 MIGRATING {to}"),
    );
    rig.run(3000);
    decide(&mut rig);
    rig.kill_writer();
    assert!(promote(&mut rig, false).unwrap().is_some());
}

/// Returns a standby whose promotion was interrupted, and whose second shard has lost a write since.
fn outdated_after_the_decision() -> Rig {
    let mut rig = following(start(1, 1, ""), start(2, 2, STANDBY));
    on(&mut rig.target, HostId(1), "SAVE");
    call(&mut rig.source, "SET a 2");
    rig.assert_standby_catches_up();
    restart_after_the_decision(&mut rig);
    rig.kill_writer();
    rig.run(5000);
    rig
}

#[test]
fn forced_promotion_after_a_loss_needs_no_free_memory() {
    let mut rig = outdated_after_the_decision();
    for host in rig.target.hosts() {
        on(&mut rig.target, host, "CONFIG SET maxmemory 1");
    }
    assert_eq!(promote(&mut rig, true), Ok(None));
}

#[test]
fn forced_promotion_after_a_loss_reports_no_time_if_it_is_repeated() {
    let count = |world: &World| {
        let keys = |host| world.data(host).unwrap().keyspace().total_keys();
        world.hosts().into_iter().map(keys).sum::<usize>()
    };
    for deletions in 1.. {
        let mut rig = outdated_after_the_decision();
        let mut config = StandbyConfig::new(node());
        config.force = true;
        rig.spawn(|seed| Task::promote(config, seed));
        let goal = count(&rig.target).saturating_sub(deletions);
        while count(&rig.target) > goal {
            rig.target.run_for(Duration::from_millis(1)).unwrap();
            let tap = &mut |world: &World, _, _: &[u8]| count(world) > goal;
            rig.writers[0].step_until_applied(&mut rig.target, &mut rig.store, tap);
            if let Some(result) = &rig.writers[0].result {
                return assert_eq!((result, deletions > 2), (&Ok(()), true));
            }
        }
        rig.kill_writer();
        assert_eq!(promote(&mut rig, false).ok().flatten(), None, "{deletions}");
    }
}

#[test]
fn promotion_continues_if_a_primary_restarts_with_its_data() {
    let conf = [STANDBY, "appendonly yes\nappendfsync always\n"].concat();
    let mut rig = following(start(1, 1, ""), start(2, 2, &conf));
    restart_after_the_decision(&mut rig);
    assert!(matches!(
        rig.join().unwrap().pop(),
        Some(Event::Promoted(Some(_)))
    ));
    assert_eq!(contents(&mut rig.target), contents(&mut rig.source));
}

#[test]
fn promotion_fails_if_the_archive_has_lost_its_newest_index() {
    let mut rig = following(start(1, 1, ""), start(1, 1, STANDBY));
    rig.kill_writer();
    call(&mut rig.source, "SET b 2");
    rig.checkpoint();
    rig.kill_archiver();
    let mut names = rig.store.objects.keys();
    let head = names.find(|it| it.starts_with("index/")).unwrap().clone();
    rig.store.objects.remove(&head);
    assert_eq!(promote(&mut rig, false), Err(Error::Missing(head)));
}

#[test]
fn forced_promotion_needs_no_archive() {
    let mut rig = following(start(1, 1, ""), start(1, 1, STANDBY));
    let Some(Event::Applied(time)) = rig.writers[0].events.pop() else {
        panic!()
    };
    rig.kill_archiver();
    rig.store.objects.clear();
    assert_eq!(promote(&mut rig, false), Err(Error::NoArchive));
    assert_eq!(promote(&mut rig, true), Ok(Some(time)));
    assert_eq!(call(&mut rig.target, "INCR b"), Frame::Integer(2));
}

#[test]
fn forced_promotion_while_a_moved_slot_is_rebuilt_reports_no_time() {
    for is_interrupted in [true, false] {
        let source = start(2, 2, "rdbcompression no\n");
        let mut rig = following(source, start(1, 1, STANDBY));
        rig.kill_writer();
        let script = "for i = 1, 200 do redis.call('RPUSH', '{b}' .. i, ('x'):rep(100000)) end";
        on(&mut rig.source, FIRST, &format!("EVAL {script:?} 1 b"));
        migrate(&mut rig.source, "b", HostId(1));
        rig.run(1000);
        rig.checkpoint();
        // The node has no room for the last keys.
        on(&mut rig.target, FIRST, "CONFIG SET maxmemory 13mb");
        rig.start_follower();
        rig.run(100);
        let bytes = memory(&rig.target);
        assert!((8_000_000..20_000_000).contains(&bytes), "{bytes}");
        rig.kill_writer();
        if !is_interrupted {
            on(&mut rig.target, FIRST, "CONFIG SET maxmemory 0");
            rig.start_follower();
            rig.assert_standby_catches_up();
            rig.kill_writer();
        }
        let slots = Vec::from_iter(is_interrupted.then(|| Slot::of_key(b"b")));
        assert_eq!(force(&mut rig), (slots, Vec::new()));
    }
}

#[test]
fn follower_and_promotion_start_from_another_node_while_the_first_is_down() {
    let mut rig = following(start(1, 1, ""), start(2, 1, STANDBY));
    rig.kill_writer();
    let mut config = StandbyConfig::new(ArchiveProcess::address(HostId(9)));
    rig.spawn(|seed| Task::follow(config.clone(), seed));
    assert!(matches!(rig.join(), Err(Error::Unavailable(..))));

    config.other_nodes = Vec::from([8, 1].map(|host| ArchiveProcess::address(HostId(host))));
    call(&mut rig.source, "INCR b");
    rig.spawn(|seed| Task::follow(config.clone(), seed));
    rig.assert_standby_catches_up();
    rig.spawn(|seed| Task::promote(config, seed));
    rig.join().unwrap();
    assert_eq!(call(&mut rig.target, "INCR b"), Frame::Integer(3));
}

pub(crate) fn inspect(rig: &mut Rig) -> StandbyStatus {
    rig.spawn(|_| Task::inspect_standby(node()));
    match rig.join().unwrap().pop() {
        Some(Event::Standby(status)) => status,
        other => panic!("{other:?}"),
    }
}

#[test]
fn inspection_reports_the_position_and_the_follower() {
    for shards in [0, 2] {
        let mut rig = Rig::new(
            start(1, 1, ""),
            start(shards.max(1).into(), shards, STANDBY),
        );
        let empty = inspect(&mut rig);
        assert!(empty.incomplete.is_full() && empty.applied.is_none() && !empty.has_follower);

        call(&mut rig.source, "SET b 1");
        let written = rig.now();
        rig.start_follower();
        rig.assert_standby_catches_up();
        let current = inspect(&mut rig);
        assert!(current.incomplete.is_empty() && current.has_follower);
        assert!(current.applied > Some(written));
        assert!(!current.is_promoting && current.source_loss.is_none());

        rig.kill_archiver();
        let stopped = rig.now();
        rig.run(10_000);
        let stalled = inspect(&mut rig);
        assert!(stalled.has_follower && stalled.applied <= Some(stopped));
        rig.kill_writer();
        let abandoned = inspect(&mut rig);
        assert!(!abandoned.has_follower && abandoned.applied == stalled.applied);
    }
}

#[test]
fn inspection_reports_an_interrupted_promotion() {
    assert!(inspect(&mut outdated_after_the_decision()).is_promoting);
}

#[test]
fn second_follower_supersedes_the_first() {
    let mut rig = following(start(1, 1, ""), start(2, 2, STANDBY));
    rig.start_follower();
    call(&mut rig.source, "INCR b");
    rig.run_until(|it| it.writers[0].result == Some(Err(Error::Superseded)));
    rig.assert_standby_catches_up();
}

#[test]
fn target_with_other_data_or_another_mode_is_refused_unchanged() {
    let mut other = following(start(2, 2, ""), start(1, 1, STANDBY));
    other.kill_writer();
    other.kill_archiver();
    other.store.objects.clear();
    let mut with_keys = start(1, 1, "");
    call(&mut with_keys, "SET b mine; CONFIG SET standby yes");
    let of_other_archive = std::mem::replace(&mut other.target, start(1, 1, ""));
    let mut rig = other;
    call(&mut rig.source, "INCR b");
    rig.start_archiver();
    rig.checkpoint();
    rig.start_follower();
    assert_eq!(rig.join().unwrap_err(), Error::NotStandby(node()));
    for target in [of_other_archive, with_keys, start(1, 0, STANDBY)] {
        rig.target = target;
        let before = contents(&mut rig.target);
        rig.start_follower();
        assert!(matches!(rig.join(), Err(Error::Unsuitable(_))));
        assert_eq!(contents(&mut rig.target), before);
    }
}

#[test]
fn standby_accepts_commands_that_only_a_primary_may_send() {
    let mut rig = following(start(1, 1, ""), start(2, 1, STANDBY));
    rig.kill_writer();
    // The record of the idempotent ID names an entry that is already trimmed.
    call(&mut rig.source, "XADD s IDMP p i MAXLEN 0 * f v");
    rig.checkpoint();
    promote(&mut rig, false).unwrap();
    take_over(&mut rig.target, HostId(1));
    rig.run(1000);
    assert_eq!(contents(&mut rig.target), contents(&mut rig.source));
}

#[test]
fn late_replay_keeps_renewed_keys_and_flushes_expired_ones() {
    let mut rig = following(start(1, 1, ""), start(1, 1, STANDBY));
    rig.kill_writer();
    call(
        &mut rig.source,
        "SET c 5 PX 500; FLUSHDB; INCR c; SET d 1; PEXPIRE d 500; INCR d; PERSIST d; \
         HSET h f 1; HPEXPIRE h 500 FIELDS 1 f; HINCRBY h f 1; HPERSIST h FIELDS 1 f",
    );
    rig.checkpoint();
    rig.start_follower();
    rig.assert_standby_catches_up();
}

#[test]
fn write_to_a_database_that_the_standby_lacks_changes_no_other_database() {
    let conf = format!("{STANDBY}cluster-databases 1\n");
    let mut rig = following(start(1, 1, ""), start(1, 1, &conf));
    on(&mut rig.source, FIRST, "SELECT 2; SET c 1; FLUSHDB");
    let result = rig.join();
    assert_eq!(call(&mut rig.target, "GET b"), Frame::bulk("1"));
    assert!(matches!(result, Err(Error::Unsuitable(_))), "{result:?}");
}

#[test]
fn flush_reaches_a_standalone_standby_with_one_database() {
    let conf = format!("{STANDBY}databases 1\n");
    let mut rig = following(start(1, 0, "databases 1\n"), start(1, 0, &conf));
    on(&mut rig.source, FIRST, "FLUSHDB; SET c 1");
    rig.checkpoint();
    promote(&mut rig, false).unwrap();
    assert_eq!(contents(&mut rig.target), contents(&mut rig.source));
}

#[test]
fn outdated_copy_of_the_archive_does_not_take_the_standby_back() {
    let mut rig = following(start(1, 1, ""), start(1, 1, STANDBY));
    let copy = rig.store.clone();
    call(&mut rig.source, "INCR b");
    rig.assert_standby_catches_up();
    rig.kill_archiver();
    rig.kill_writer();
    rig.store = copy;
    let result = promote(&mut rig, false);
    assert_eq!(call(&mut rig.target, "GET b"), Frame::bulk("2"));
    assert!(matches!(result, Err(Error::Unsuitable(_))), "{result:?}");
}

#[test]
fn forced_promotion_reports_the_time_of_a_shard_that_has_lost_writes() {
    let mut rig = following(start(1, 1, ""), start(6, 3, STANDBY));
    rig.run(100);
    rig.target.suspend_replication(HostId(5));
    call(&mut rig.source, "INCR a");
    let written = rig.now();
    rig.assert_standby_catches_up();
    rig.kill_writer();
    take_over(&mut rig.target, HostId(5));
    rig.run(1000);
    let time = promote(&mut rig, true).unwrap().unwrap();
    assert_eq!(call(&mut rig.target, "GET a"), Frame::bulk("1"));
    assert!(time < written, "{time:?} is after the lost write");
}

#[test]
fn command_that_names_a_missing_database_is_refused_before_its_transaction() {
    for command in ["MOVE b 2", "COPY b b DB 2 REPLACE", "SWAPDB 1 2"] {
        let conf = format!("{STANDBY}databases 2\n");
        let mut rig = following(start(1, 0, ""), start(1, 0, &conf));
        on(
            &mut rig.source,
            FIRST,
            &format!("MULTI; INCR b; {command}; EXEC"),
        );
        assert!(matches!(rig.join(), Err(Error::Unsuitable(_))), "{command}");
        assert_eq!(call(&mut rig.target, "GET b"), Frame::bulk("1"));
    }
}

#[test]
fn snapshot_that_takes_longer_than_the_idle_timeout_reaches_the_standby() {
    let conf = format!("{STANDBY}timeout 2\n");
    let mut rig = Rig::idle(start(1, 1, ""), start(2, 2, &conf));
    for key in 0..200 {
        call(&mut rig.source, &format!("SET {key} 1"));
    }
    rig.config.segment_len = 1;
    rig.start_archiver();
    rig.checkpoint();
    rig.start_follower().store_delay = Duration::from_millis(300);
    rig.assert_standby_catches_up();
}

#[test]
fn follower_of_a_full_standby_retries_rarely_and_then_catches_up() {
    let mut rig = Rig::new(start(1, 1, ""), start(1, 1, STANDBY));
    call(&mut rig.source, "SET b 1");
    let id = on(&mut rig.target, FIRST, "CONFIG SET maxmemory 1; CLIENT ID");
    rig.start_follower();
    rig.run(20_000);
    let later_id = on(&mut rig.target, FIRST, "CONFIG SET maxmemory 0; CLIENT ID");
    let connections = later_id.as_integer().unwrap() - id.as_integer().unwrap();
    assert!((5..30).contains(&connections), "{connections}");
    rig.assert_standby_catches_up();
}

#[test]
fn restore_into_a_standby_is_refused() {
    let mut rig = following(start(1, 1, ""), start(1, 1, STANDBY));
    assert!(matches!(
        rig.restore_with(|_| {}),
        Err(Error::Unsuitable(_))
    ));
}
