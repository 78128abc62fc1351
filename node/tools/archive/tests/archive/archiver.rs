//! Resuming, fencing, pruning and listing.

use std::time::Duration;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_archive::{Error, Event, UnixMillis};
use shoal_resp::Frame;
use shoal_sim::{ArchiveProcess, HostId, Loss};

use crate::support::*;

fn snapshots(archiver: &ArchiveProcess) -> usize {
    let is_snapshot =
        |it: &&Event| matches!(it, Event::Notice(text) if text.contains("a snapshot"));
    archiver.events.iter().filter(is_snapshot).count()
}

#[test]
fn restarted_archiver_resumes_without_a_snapshot_and_its_downtime_is_a_gap() {
    let mut rig = Rig::new(start(2, 2, ""), start(1, 1, ""));
    call(&mut rig.source, "INCR b");
    rig.run(300);
    rig.kill_archiver();
    call(&mut rig.source, "INCR b");
    rig.run(3000);
    let down = rig.now();
    rig.start_archiver();
    rig.assert_restores_the_present();
    assert_eq!(snapshots(&rig.archivers[0]), 0);
    assert_eq!(rig.list().periods.len(), 2);
    assert_eq!(rig.restore(down).unwrap_err(), Error::Gap(16384));
    for time in [i64::MIN, 0, rig.now().0 + 5000, i64::MAX] {
        assert_eq!(
            rig.restore(UnixMillis(time)).unwrap_err(),
            Error::OutOfRange
        );
    }
}

#[test]
fn stopped_archiver_commits_its_last_marks() {
    let mut rig = Rig::new(start(1, 1, ""), start(1, 1, ""));
    call(&mut rig.source, "INCR b");
    rig.run(250);
    rig.archivers[0].task.stop();
    rig.run_until(|it| it.archivers[0].result == Some(Ok(())));
    assert_eq!(rig.restore_with(|_| ()).unwrap().keys, 1);
}

#[test]
fn second_archiver_supersedes_the_first() {
    let mut rig = Rig::new(start(2, 2, ""), start(1, 1, ""));
    rig.start_archiver();
    for _ in 0..10 {
        call(&mut rig.source, "INCR b");
        rig.run(300);
    }
    assert_eq!(rig.archivers[0].result, Some(Err(Error::Superseded)));
    rig.assert_restores_the_present();
}

#[test]
fn store_that_overwrites_objects_is_refused() {
    let mut rig = Rig::idle(start(1, 1, ""), start(1, 1, ""));
    rig.start_archiver();
    rig.archivers[0].store_delay = Duration::from_millis(20);
    while rig.archivers[0].result.is_none() {
        rig.run(10);
        rig.store.objects.remove("probe");
        assert!(rig.store.objects.is_empty());
    }
    assert!(matches!(
        rig.archivers[0].result,
        Some(Err(Error::Store(_)))
    ));
}

#[test]
#[ignore = "slow"]
fn snapshot_that_exceeds_the_queue_is_completed_on_a_slow_store() {
    let mut rig = Rig::idle(start(1, 1, "rdbcompression no\n"), start(1, 1, ""));
    let (client, mut value) = (rig.source.connect(FIRST).unwrap(), vec![0; 1 << 20]);
    Pcg64Mcg::seed_from_u64(1).fill_bytes(&mut value);
    for key in 0..70 {
        rig.source.request(client, &[b"SET", &[key][..], &value]);
    }
    rig.start_archiver();
    rig.archivers[0].store_delay = Duration::from_secs(8);
    rig.run(40_000);
    rig.checkpoint();
    let queued = rig.archivers[0].events.iter().map(|event| match event {
        Event::Status(status) => status.queued_bytes >> 20,
        _ => 0,
    });
    let most = queued.max().unwrap();
    assert!((48..54).contains(&most), "{most} MiB");
    assert_eq!(snapshots(&rig.archivers[0]), 1);
}

#[test]
fn archiver_that_crashes_during_uploads_leaves_no_index_without_its_segments() {
    let mut rig = Rig::idle(start(1, 1, ""), start(1, 1, ""));
    (rig.config.commit_interval, rig.config.segment_len) = (Duration::from_millis(30), 1);
    for _ in 0..30 {
        rig.start_archiver();
        rig.archivers[0].has_faults = true;
        for _ in 0..50 {
            call(&mut rig.source, "INCR b");
            rig.run(10);
        }
        rig.kill_archiver();
    }
    rig.start_archiver();
    rig.assert_restores_the_present();
}

#[test]
fn planned_failover_causes_neither_a_gap_nor_a_snapshot() {
    let mut rig = Rig::new(start(6, 3, ""), start(1, 1, ""));
    call(&mut rig.source, "INCR b");
    on(&mut rig.source, HostId(3), "CLUSTER FAILOVER");
    rig.run(2000);
    // The archiver no longer needs the node that it was given.
    rig.source.crash(FIRST, Loss::Nothing);
    on(&mut rig.source, HostId(3), "INCR b");
    rig.assert_restores_the_present();
    assert_eq!(
        (rig.list().periods.len(), snapshots(&rig.archivers[0])),
        (1, 3)
    );
}

#[test]
fn long_outage_of_the_store_raises_the_lag_and_disconnects_the_streams() {
    let mut rig = Rig::new(start(3, 3, ""), start(1, 1, ""));
    rig.archivers[0].is_store_down = true;
    assert_eq!(call(&mut rig.source, "INCR b; WAIT 1 1"), Frame::Integer(0));
    rig.run(150_000);
    let Some(Event::Status(status)) = rig.archivers[0].events.last() else {
        panic!()
    };
    assert!(status.lag.as_secs() >= 149 && status.store_errors > 0);
    assert_eq!(
        on(&mut rig.source, FIRST, "CLIENT LIST TYPE replica"),
        Frame::bulk("")
    );
    let during = rig.now();
    call(&mut rig.source, "INCR b");
    rig.archivers[0].is_store_down = false;
    rig.assert_restores_the_present();
    assert_eq!(rig.value_at(during), Frame::bulk("1"));
    assert_eq!(rig.list().periods.len(), 1);
}

fn pruning() -> Rig {
    let mut rig = Rig::idle(start(1, 1, ""), start(1, 1, ""));
    rig.config.keep_for = Some(Duration::from_secs(10));
    rig.config.commit_interval = Duration::from_secs(1);
    // Out of step with the rounds of pruning.
    rig.config.snapshot_interval = Duration::from_secs(7);
    on(&mut rig.source, FIRST, LIBRARY);
    rig.start_archiver();
    rig
}

#[test]
fn pruning_bounds_the_archive_and_keeps_every_recent_second() {
    let (mut rig, mut times) = (pruning(), Vec::new());
    for count in 1..100 {
        call(&mut rig.source, "INCR b");
        rig.run(1000);
        times.push((rig.now(), count));
        if let Some((time, count)) = times.iter().nth_back(9) {
            assert_eq!(rig.value_at(*time), Frame::bulk(format!("{count}")));
        }
    }
    rig.checkpoint();
    rig.kill_archiver();
    assert!(
        rig.store.objects.len() < 100,
        "{:?}",
        rig.store.objects.keys()
    );
    let first = *rig.list().periods[0].start();
    assert!((10..30).contains(&(rig.now().secs() - first.secs())));
    for (time, count) in times {
        match time < first {
            true => assert_eq!(rig.restore(time).unwrap_err(), Error::OutOfRange),
            false => assert_eq!(rig.value_at(time), Frame::bulk(count.to_string())),
        }
    }
    assert_eq!(on(&mut rig.target, FIRST, "FCALL f 0"), Frame::Integer(7));
}

#[test]
fn clock_that_jumps_ahead_prunes_nothing() {
    let mut rig = pruning();
    call(&mut rig.source, "INCR b");
    let time = rig.checkpoint();
    for _ in 0..4 {
        rig.archivers[0].clock_offset += 86_400_000;
        rig.run(2000);
    }
    assert_eq!(rig.value_at(time), Frame::bulk("1"));
}

#[test]
fn clock_that_steps_back_does_not_move_writes_into_the_past() {
    let mut rig = Rig::new(start(1, 1, ""), start(1, 1, ""));
    let time = rig.checkpoint();
    rig.archivers[0].clock_offset = -5000;
    call(&mut rig.source, "INCR b");
    rig.assert_restores_the_present();
    assert_eq!(rig.value_at(time), Frame::Null);
}

#[test]
fn listing_spans_the_indexes_when_there_are_many_flushes() {
    let mut rig = Rig::new(start(1, 1, ""), start(1, 1, ""));
    for _ in 0..70 {
        on(&mut rig.source, FIRST, "FLUSHDB; FLUSHALL");
        rig.run(300);
        // Counts as the same flush, even in the next second.
        on(&mut rig.source, FIRST, "FLUSHALL");
        rig.run(800);
    }
    rig.checkpoint();
    let listing = rig.list();
    assert_eq!((listing.periods.len(), listing.flushes.len()), (1, 140));
}
