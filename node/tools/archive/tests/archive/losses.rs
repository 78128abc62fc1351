//! A standby tells a loss at the source from migrations and deletions, however late it learns of it.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_archive::Error;
use shoal_sim::{HostId, Loss, Slot};

use crate::rebuilds::{change_unseen, fill, twins};
use crate::standby::following;
use crate::support::*;

const SECOND: HostId = HostId(1);

#[track_caller]
fn assert_halts_with(rig: &mut Rig, good: &BTreeMap<String, [u8; 20]>) {
    if rig.writers.is_empty() {
        rig.start_follower();
    }
    rig.run(8000);
    assert_eq!(contents(&mut rig.target), *good);
    assert!(matches!(rig.join(), Err(Error::SourceLostData(_))));
}

pub(crate) fn restart(rig: &mut Rig) {
    rig.source.crash(FIRST, Loss::Unsynced);
    rig.source.restart(FIRST).unwrap();
    rig.run(5000);
}

#[test]
fn reassigned_slots_of_a_lost_shard_halt_the_standby() {
    let slot = Slot::of_key(b"a");
    for (range, is_down) in [
        (format!("{slot} {slot}"), false),
        ("8192 16383".into(), false),
        ("8192 16383".into(), true),
    ] {
        let source = start(2, 2, "cluster-require-full-coverage no\n");
        let mut rig = following(source, start(1, 1, STANDBY));
        let (good, id) = (contents(&mut rig.source), rig.source.id_of(SECOND).unwrap());
        if is_down {
            rig.kill_writer();
        }
        rig.source.crash(SECOND, Loss::Unsynced);
        on(
            &mut rig.source,
            FIRST,
            &format!("CLUSTER FORGET {id}; CLUSTER ADDSLOTSRANGE {range}"),
        );
        fill(&mut rig, "{a}new", 10, 1);
        rig.run(5000);
        assert_halts_with(&mut rig, &good);
    }
}

#[test]
fn loss_of_a_slot_that_has_left_and_returned_unseen_halts_the_standby() {
    let mut rig = following(start(2, 2, ""), start(1, 1, STANDBY));
    call(&mut rig.source, "DEL a");
    rig.assert_standby_catches_up();
    rig.kill_writer();
    let (good, id) = (contents(&mut rig.source), rig.source.id_of(SECOND).unwrap());
    migrate(&mut rig.source, "b", SECOND);
    rig.run(5000);
    rig.source.crash(SECOND, Loss::Unsynced);
    on(
        &mut rig.source,
        FIRST,
        &format!("CLUSTER FORGET {id}; CLUSTER ADDSLOTSRANGE 3300 3300 8192 16383"),
    );
    rig.checkpoint();
    assert_halts_with(&mut rig, &good);
}

#[test]
fn source_that_is_refilled_before_the_follower_returns_halts_the_standby() {
    for (shards, prefix, is_archived, keep_for) in [
        (0, "k", true, None),
        (1, "k", true, None),
        (0, "k", false, None),
        (1, "k", false, None),
        (1, "new", false, None),
        (1, "new", true, Some(4)),
    ] {
        let mut rig = twins(shards, "");
        fill(&mut rig, "k", 10, 1);
        call(&mut rig.source, &format!("SET b {}", "x".repeat(5000)));
        rig.assert_standby_catches_up();
        rig.kill_writer();
        rig.kill_archiver();
        let good = contents(&mut rig.source);
        rig.config.keep_for = keep_for.map(Duration::from_secs);
        if is_archived {
            rig.start_archiver();
            rig.checkpoint();
        }
        restart(&mut rig);
        fill(&mut rig, prefix, 20, 2);
        if !is_archived {
            rig.start_archiver();
        }
        rig.run(30_000);
        assert_halts_with(&mut rig, &good);
    }
}

#[test]
fn standby_that_needs_a_rebuild_reaches_the_last_state_before_a_loss() {
    for (shards, interrupted_after) in [(0, None), (1, None), (1, Some(1)), (1, Some(2))] {
        let mut rig = twins(shards, "");
        change_unseen(&mut rig, |rig| {
            fill(rig, "k", 10, 1);
            call(&mut rig.source, "DEL a");
        });
        let good = contents(&mut rig.source);
        restart(&mut rig);
        rig.checkpoint();
        if interrupted_after.is_some() {
            rig.start_follower().writes_left = interrupted_after;
            rig.run(3000);
            rig.kill_writer();
        }
        assert_halts_with(&mut rig, &good);
    }
}

#[test]
fn standby_that_cannot_hold_the_last_state_before_a_loss_halts_with_its_own() {
    let conf = [STANDBY, "maxmemory 3mb\n"].concat();
    let source = start(1, 1, "repl-backlog-size 16kb\nrdbcompression no\n");
    let mut rig = following(source, start(1, 1, &conf));
    let good = contents(&mut rig.source);
    change_unseen(&mut rig, |rig| fill(rig, "k", 50, 100_000));
    restart(&mut rig);
    rig.checkpoint();
    assert_halts_with(&mut rig, &good);
}

#[test]
fn standalone_standby_keeps_its_copy_if_the_source_had_two_shards_before_a_loss() {
    let mut source = start(2, 2, "");
    let all = |to| format!("CLUSTER MIGRATESLOTS SLOTSRANGE 8192 16383 NODE {to}");
    let [first, second] = [FIRST, SECOND].map(|it| source.id_of(it).unwrap());
    on(
        &mut source,
        SECOND,
        "CONFIG SET cluster-allow-replica-migration no",
    );
    on(&mut source, SECOND, &all(first));
    source.run_for(Duration::from_secs(3)).unwrap();
    let mut rig = following(source, start(1, 0, STANDBY));
    let good = contents(&mut rig.source);
    rig.kill_writer();
    on(&mut rig.source, FIRST, &all(second));
    rig.run(3000);
    rig.checkpoint();
    rig.kill_archiver();
    rig.source.crash(SECOND, Loss::Unsynced);
    restart(&mut rig);
    let take_all = format!("CLUSTER FORGET {second}; CLUSTER ADDSLOTSRANGE 8192 16383");
    on(&mut rig.source, FIRST, &take_all);
    rig.start_archiver();
    rig.run(5000);
    rig.checkpoint();
    assert_halts_with(&mut rig, &good);
}

#[test]
fn deletions_and_expiry_around_a_restart_with_data_reach_the_standby() {
    for (before, after) in [
        ("FLUSHALL", "PING"),
        ("PING", "FLUSHALL"),
        ("EXPIRE a 8; EXPIRE b 8", "PING"),
    ] {
        let mut rig = twins(1, "appendonly yes\nappendfsync always");
        rig.kill_writer();
        on(&mut rig.source, FIRST, before);
        rig.checkpoint();
        rig.kill_archiver();
        rig.run(8000);
        restart(&mut rig);
        rig.start_archiver();
        rig.checkpoint();
        on(&mut rig.source, FIRST, after);
        rig.checkpoint();
        rig.start_follower();
        rig.assert_standby_catches_up();
    }
}

#[test]
fn keys_that_are_replaced_while_their_slot_migrates_are_no_loss() {
    let mut rig = following(start(2, 2, ""), start(1, 1, STANDBY));
    call(&mut rig.source, "RENAME a {a}0");
    // The rounds fall on every part of the archiver's interval.
    for round in 0..12 {
        rig.assert_standby_catches_up();
        rig.run(u64::from(round) * 170);
        call(&mut rig.source, &format!("DEL {{a}}{round}"));
        migrate(&mut rig.source, "a", HostId(round % 2));
        rig.run(1000);
        call(&mut rig.source, &format!("SET {{a}}{} 1", round + 1));
    }
    rig.assert_standby_catches_up();
    let id = rig.source.id_of(FIRST).unwrap();
    let commands =
        format!("RENAME {{a}}12 a; CLUSTER MIGRATESLOTS SLOTSRANGE 8192 16383 NODE {id}");
    call(&mut rig.source, &commands);
    rig.run_until(|it| it.source.owner_of(b"a") == Some(FIRST));
    call(&mut rig.source, "DEL a");
    rig.assert_standby_catches_up();
}
