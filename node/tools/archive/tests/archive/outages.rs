//! The state of the source and of the store after an archiver has lost contact with them.

use std::time::Duration;

use shoal_archive::Error;
use shoal_resp::Frame;
use shoal_sim::{ArchiveProcess, HostId, Loss, World};

use crate::support::*;

/// Returns a rig that keeps ten seconds, and has archived the key `b` for longer.
fn pruning() -> Rig {
    let mut rig = Rig::idle(start(1, 1, ""), start(1, 1, ""));
    rig.config.keep_for = Some(Duration::from_secs(10));
    rig.config.snapshot_interval = Duration::from_secs(3);
    call(&mut rig.source, "INCR b");
    rig.start_archiver();
    rig.run(20_000);
    rig
}

/// Replaces a cluster of one node with an empty one at the same address.
fn recreate(world: &mut World) {
    world.crash(FIRST, Loss::Nothing);
    world.restart(FIRST).unwrap();
    world.run_for(Duration::from_secs(1)).unwrap();
    on(
        world,
        FIRST,
        "CLUSTER RESET HARD; CLUSTER ADDSLOTSRANGE 0 16383",
    );
}

#[test]
fn last_state_before_a_long_gap_is_kept_for_the_whole_period_after_it() {
    let mut rig = pruning();
    rig.kill_archiver();
    on(&mut rig.source, FIRST, "FLUSHALL");
    rig.run(30_000);
    rig.start_archiver();
    rig.run(8000);
    let last = *rig.list().periods[0].end();
    assert_eq!(rig.value_at(last), Frame::bulk("1"));
    rig.run(20_000);
    assert_eq!(rig.restore(last).unwrap_err(), Error::OutOfRange);
}

#[test]
fn archiver_that_starts_with_a_wrong_clock_during_an_outage_prunes_nothing() {
    let mut rig = pruning();
    let time = rig.checkpoint();
    rig.run(3000);
    rig.kill_archiver();
    on(&mut rig.source, FIRST, "CLUSTER DELSLOTSRANGE 0 16383");
    rig.start_archiver();
    rig.archivers[0].clock_offset = 86_400_000;
    rig.run(4500);
    assert_eq!(rig.value_at(time), Frame::bulk("1"));
}

#[test]
fn suspended_archiver_exits_although_its_next_index_has_been_pruned() {
    let mut rig = pruning();
    let suspended = rig.archivers.remove(0);
    rig.start_archiver();
    rig.run(60_000);
    rig.archivers.insert(0, suspended);
    rig.run(10_000);
    assert_eq!(rig.archivers[0].result, Some(Err(Error::Superseded)));
    rig.assert_restores_the_present();
}

#[test]
fn new_cluster_at_the_same_address_does_not_empty_the_standby() {
    let mut rig = Rig::new(start(1, 1, ""), start(1, 1, STANDBY));
    call(&mut rig.source, "INCR b");
    rig.start_follower();
    rig.assert_standby_catches_up();
    recreate(&mut rig.source);
    rig.run(20_000);
    assert_eq!(call(&mut rig.target, "GET b"), Frame::bulk("1"));
    assert!(has_notice(&rig.archivers[0], "another cluster"));
}

#[test]
fn archiver_of_another_cluster_leaves_the_archive_unchanged() {
    let mut rig = pruning();
    rig.kill_archiver();
    recreate(&mut rig.source);
    let before = rig.store.objects.clone();
    rig.start_archiver();
    rig.run(5000);
    let result = &rig.archivers[0].result;
    assert!(
        matches!(result, Some(Err(Error::Unsuitable(_)))),
        "{result:?}"
    );
    assert_eq!(rig.store.objects, before);
}

#[test]
fn archive_whose_time_is_ahead_of_the_clock_causes_a_warning() {
    let mut rig = Rig::new(start(1, 1, ""), start(1, 1, ""));
    assert!(!has_notice(&rig.archivers[0], "clock"));
    rig.archivers[0].clock_offset = -3_600_000;
    rig.run(2000);
    assert!(has_notice(&rig.archivers[0], "clock"));
}

#[test]
fn last_state_of_a_source_that_restarts_empty_ends_a_listed_period() {
    for shards in [0, 1] {
        let mut rig = Rig::new(start(1, shards, ""), start(1, 1, ""));
        call(&mut rig.source, "INCR b");
        rig.checkpoint();
        rig.source.crash(FIRST, Loss::Nothing);
        rig.source.restart(FIRST).unwrap();
        rig.run(8000);
        let ends = Vec::from_iter(rig.list().periods.iter().map(|it| *it.end()));
        let values = Vec::from_iter(ends.into_iter().map(|it| rig.value_at(it)));
        assert_eq!(
            values,
            [Frame::bulk("1"), call(&mut rig.source, "GET missing")]
        );
        assert!(has_notice(&rig.archivers[0], "If it has lost data"));
    }
}

#[test]
fn archiver_accepts_its_cluster_after_the_only_primary_was_replaced() {
    let mut rig = Rig::new(start(2, 1, ""), start(1, 1, ""));
    call(&mut rig.source, "INCR b; WAIT 1 0");
    rig.kill_archiver();
    let id = rig.source.id_of(FIRST).unwrap();
    rig.source.crash(FIRST, Loss::Nothing);
    on(&mut rig.source, HostId(1), "CLUSTER FAILOVER TAKEOVER");
    rig.run(1000);
    on(&mut rig.source, HostId(1), &format!("CLUSTER FORGET {id}"));
    // As after further failovers, the node no longer has the archived replication ID.
    on(&mut rig.source, HostId(1), "DEBUG CHANGE-REPL-ID");
    rig.config.node = ArchiveProcess::address(HostId(1));
    rig.start_archiver();
    rig.run(5000);
    let time = rig.checkpoint();
    assert_eq!(rig.value_at(time), Frame::bulk("1"));
}

#[test]
fn clock_that_differs_from_that_of_the_source_causes_a_warning() {
    for offset in [-8000, 0, 8000] {
        let mut rig = Rig::idle(start(1, 1, ""), start(1, 1, ""));
        rig.start_archiver();
        rig.archivers[0].clock_offset = offset;
        rig.run(6000);
        assert_eq!(has_notice(&rig.archivers[0], "Synchronize"), offset != 0);
    }
}

#[test]
fn relocated_archiver_ignores_a_former_primary_that_restarts_empty() {
    let mut rig = Rig::new(start(2, 0, ""), start(1, 1, ""));
    on(
        &mut rig.source,
        HostId(1),
        &format!("REPLICAOF {} {}", node().host, node().port),
    );
    on(&mut rig.source, FIRST, "INCR b; WAIT 1 0");
    rig.checkpoint();
    rig.source.crash(FIRST, Loss::Nothing);
    on(&mut rig.source, HostId(1), "REPLICAOF NO ONE; INCR b");
    rig.archivers[0]
        .task
        .relocate(ArchiveProcess::address(HostId(1)));
    rig.source.restart(FIRST).unwrap();
    let time = rig.checkpoint();
    assert_eq!(rig.value_at(time), Frame::bulk("2"));
    assert!(has_notice(&rig.archivers[0], "Continuing"));
}
