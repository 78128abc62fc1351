//! A restore of the newest state needs consent if the source has lost its data.

use std::time::Duration;

use shoal_archive::{Error, RestoreConfig, Task, UnixMillis};
use shoal_sim::{HostId, Loss};

use crate::losses::restart;
use crate::rebuilds::fill;
use crate::support::*;

const SECOND: HostId = HostId(1);

/// Returns the times that the refusal of the newest state offers.
#[track_caller]
fn refusal(rig: &mut Rig) -> Vec<UnixMillis> {
    let result = rig.restore_with(|_| {});
    assert!(contents(&mut rig.target).is_empty(), "{result:?}");
    match result {
        Err(Error::FollowsLoss { before, .. }) => before,
        other => panic!("{other:?}"),
    }
}

#[track_caller]
fn assert_restores_the_source(rig: &mut Rig, accepts_loss: bool) {
    let result = rig.restore_with(|config| config.accepts_loss = accepts_loss);
    result.unwrap();
    assert_eq!(contents(&mut rig.target), contents(&mut rig.source));
}

#[test]
fn latest_after_a_restart_without_data_is_refused_with_the_time_before_it() {
    for shards in [0, 1] {
        let mut rig = Rig::new(start(1, shards, ""), start(1, 1, ""));
        fill(&mut rig, "k", 20, 1);
        rig.checkpoint();
        let good = contents(&mut rig.source);
        restart(&mut rig);
        fill(&mut rig, "new", 1, 1);
        rig.checkpoint();

        let before = refusal(&mut rig);
        let some_keys = rig.restore_with(|config| config.patterns = vec!["new*".into()]);
        assert!(matches!(some_keys, Err(Error::FollowsLoss { .. })));
        assert_restores_the_source(&mut rig, true);
        assert_eq!(before.len(), 1);
        rig.restore(before[0]).unwrap();
        assert_eq!(contents(&mut rig.target), good);
    }
}

#[test]
fn latest_after_a_loss_that_clients_have_refilled_unseen_is_refused() {
    for shards in [0, 1] {
        let mut rig = Rig::new(start(1, shards, ""), start(1, 1, ""));
        fill(&mut rig, "k", 20, 1);
        rig.checkpoint();
        rig.kill_archiver();
        restart(&mut rig);
        fill(&mut rig, "k", 20, 2);
        rig.start_archiver();
        rig.checkpoint();
        assert_eq!(refusal(&mut rig).len(), 1);
    }
}

#[test]
fn latest_after_a_refilled_loss_of_a_shard_that_is_drained_unseen_is_refused() {
    for is_lost in [false, true] {
        let mut rig = Rig::new(start(2, 2, ""), start(1, 1, ""));
        fill(&mut rig, "{b}", 20, 1);
        rig.checkpoint();
        rig.kill_archiver();
        if is_lost {
            restart(&mut rig);
        }
        fill(&mut rig, "{b}", 20, 2);
        let id = rig.source.id_of(SECOND).unwrap();
        let drain = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 8191 NODE {id}");
        on(&mut rig.source, FIRST, &drain);
        rig.run(5000);
        rig.start_archiver();
        rig.checkpoint();
        if is_lost {
            assert_eq!(refusal(&mut rig).len(), 1);
        }
        assert_restores_the_source(&mut rig, is_lost);
    }
}

#[test]
fn empty_start_of_a_primary_whose_replica_takes_over_needs_no_consent() {
    let mut rig = Rig::new(start(6, 3, ""), start(1, 1, ""));
    let field = |rig: &mut Rig, name| {
        let info = shoal_observer::Info::from(&on(&mut rig.source, FIRST, "INFO replication"));
        info.get(name).unwrap().to_owned()
    };
    let earlier = field(&mut rig, "empty_start_ms");
    fill(&mut rig, "{b}", 20, 1);
    rig.checkpoint();
    rig.kill_archiver();
    restart(&mut rig);
    rig.run(20_000);
    on(&mut rig.source, FIRST, "CLUSTER FAILOVER");
    rig.run(10_000);
    assert_eq!(field(&mut rig, "role"), "master");
    assert_eq!(field(&mut rig, "empty_start_ms"), earlier);
    rig.start_archiver();
    rig.checkpoint();
    assert_restores_the_source(&mut rig, false);
}

#[test]
fn earlier_empty_start_is_no_loss_at_a_restart_with_data() {
    for has_record in [true, false] {
        let source = start(1, 0, "appendonly yes\nappendfsync always\n");
        let mut rig = Rig::new(source, start(1, 1, ""));
        fill(&mut rig, "k", 20, 1);
        rig.checkpoint();
        rig.kill_archiver();
        // An earlier release has stored no such object.
        let (objects, count) = (&mut rig.store.objects, usize::from(!has_record));
        let is_record = |name: &String, _: &mut _| !has_record && name.ends_with(EMPTY_START);
        assert_eq!(objects.extract_if(.., is_record).count(), count);
        restart(&mut rig);
        // This exceeds the backlog, so that a new track begins.
        on(&mut rig.source, FIRST, "CONFIG SET repl-backlog-size 16kb");
        fill(&mut rig, "large", 5, 100_000);
        rig.start_archiver();
        rig.checkpoint();
        assert_restores_the_source(&mut rig, false);
    }
}

#[test]
fn losses_are_found_after_a_refill_and_later_snapshots_until_they_are_pruned() {
    let mut rig = Rig::idle(start(1, 1, ""), start(1, 1, ""));
    rig.config.snapshot_interval = Duration::from_secs(10);
    rig.start_archiver();
    for keys in [10, 20] {
        fill(&mut rig, "k", keys, 1);
        rig.run(60_000);
        restart(&mut rig);
    }
    fill(&mut rig, "k", 30, 1);
    rig.run(60_000);
    let before = refusal(&mut rig).into_iter();
    let keys = Vec::from_iter(before.map(|time| rig.restore(time).unwrap().keys));
    assert_eq!(keys, [10, 20]);

    rig.kill_archiver();
    rig.config.keep_for = Some(Duration::from_secs(10));
    rig.start_archiver();
    rig.run(30_000);
    assert_restores_the_source(&mut rig, false);
}

#[test]
fn latest_after_the_reassignment_of_a_lost_shard_is_refused() {
    let source = start(2, 2, "cluster-require-full-coverage no\n");
    let mut rig = Rig::new(source, start(1, 1, ""));
    call(&mut rig.source, "SET a 1");
    call(&mut rig.source, "SET b 1");
    rig.checkpoint();
    let id = rig.source.id_of(SECOND).unwrap();
    rig.source.crash(SECOND, Loss::Unsynced);
    let take_all = format!("CLUSTER FORGET {id}; CLUSTER ADDSLOTSRANGE 8192 16383");
    on(&mut rig.source, FIRST, &take_all);
    rig.run(5000);
    rig.checkpoint();
    let before = refusal(&mut rig);
    assert_eq!(rig.restore(before[0]).unwrap().keys, 2);
}

#[test]
fn latest_after_a_migration_a_restart_with_data_and_deletions_needs_no_consent() {
    let source = start(2, 2, "appendonly yes\nappendfsync always\n");
    let mut rig = Rig::new(source, start(1, 1, ""));
    call(&mut rig.source, "SET a 1");
    fill(&mut rig, "{b}", 20, 1);
    rig.checkpoint();
    migrate(&mut rig.source, "a", FIRST);
    rig.checkpoint();
    restart(&mut rig);
    rig.checkpoint();
    on(&mut rig.source, FIRST, "FLUSHALL; SET b 1");
    rig.checkpoint();
    assert_restores_the_source(&mut rig, false);
}

#[test]
fn latest_is_unverified_if_the_state_before_a_restart_is_damaged() {
    let mut rig = Rig::new(start(1, 1, ""), start(1, 1, ""));
    fill(&mut rig, "k", 20, 1);
    rig.checkpoint();
    let old = rig.store.clone();
    restart(&mut rig);
    rig.checkpoint();
    rig.kill_archiver();
    for name in old
        .objects
        .keys()
        .filter(|name| name.starts_with("segment"))
    {
        rig.store.objects.remove(name);
    }
    rig.spawn(|seed| Task::restore(RestoreConfig::new(node()), seed));
    let reasons = unverified(&rig.join().unwrap());
    assert!(reasons.iter().any(|reason| reason.contains("lost data")));
}
