//! The detection and the repair of lost objects, and of commands that cannot be replayed.

use std::time::Duration;

use shoal_archive::{
    Action, Error, Event, Extensions, Instant, Now, Request, Response, Task, UnixMillis,
};
use shoal_resp::Frame;
use shoal_sim::{HostId, Slot};

use crate::comparisons::DIFFERENCES;
use crate::support::*;

fn verify(rig: &mut Rig) -> Result<(), Error> {
    rig.spawn(|_| Task::verify(Extensions::default()));
    rig.join().map(drop)
}

/// Returns a rig that has archived a library, and keys in snapshots and in writes.
fn archived() -> Rig {
    let mut source = start(2, 2, "");
    on(&mut source, FIRST, LIBRARY);
    call(&mut source, "INCR a");
    call(&mut source, "INCR b");
    let mut rig = Rig::new(source, start(1, 1, ""));
    for _ in 0..2 {
        call(&mut rig.source, "INCR b");
        rig.checkpoint();
    }
    rig
}

fn head_name(rig: &Rig) -> String {
    let mut names = rig.store.objects.keys();
    names.find(|it| it.starts_with("index/")).unwrap().clone()
}

/// Restores the first and the last second of each listed period, and returns the number of periods.
#[track_caller]
fn restore_listed(rig: &mut Rig) -> usize {
    let periods = rig.list().periods;
    for time in periods.iter().flat_map(|it| [*it.start(), *it.end()]) {
        rig.restore(time).unwrap();
    }
    periods.len()
}

fn full_syncs(rig: &mut Rig) -> u64 {
    let info = on(&mut rig.source, FIRST, "INFO stats");
    shoal_observer::Info::from(&info)
        .number("sync_full")
        .unwrap()
}

#[test]
fn verify_names_any_single_missing_truncated_or_altered_object() {
    let mut rig = archived();
    migrate(&mut rig.source, "b", HostId(1));
    rig.archivers[0].task.request_snapshots();
    rig.run(8000);
    rig.checkpoint();
    rig.kill_archiver();
    rig.store.objects.remove("probe");
    assert_eq!(verify(&mut rig), Ok(()));
    let mut needed = rig.store.objects.clone();
    needed.retain(|name, _| !name.starts_with("commit/"));
    for (name, data) in needed {
        let mut altered = data.to_vec();
        altered[data.len() / 2] ^= 1;
        for damaged in [
            altered.into(),
            data.slice(..data.len() - 1),
            data.slice(..0),
            [&data[..], b"\n"].concat().into(),
        ] {
            rig.store.objects.insert(name.clone(), damaged);
            assert_eq!(verify(&mut rig), Err(Error::Damaged(name.clone())));
        }
        rig.store.objects.remove(&name);
        // No index says whether a snapshot has had an empty start.
        if !name.ends_with(EMPTY_START) {
            assert_eq!(verify(&mut rig), Err(Error::Missing(name.clone())));
        }
        rig.store.objects.insert(name, data);
    }
}

/// Waits until the archive has a new snapshot of each shard.
fn renew(rig: &mut Rig) {
    rig.archivers[0].task.request_snapshots();
    rig.run(8000);
    rig.checkpoint();
}

#[test]
fn verify_finds_any_difference_between_the_replay_and_the_next_snapshot() {
    for (key, create, change) in DIFFERENCES {
        let mut rig = Rig::new(start(1, 1, ""), start(1, 1, ""));
        call(&mut rig.source, create);
        renew(&mut rig);
        assert_eq!(verify(&mut rig), Ok(()), "{create}");
        // This change is not replicated.
        let words = Vec::from_iter(change.split(' '));
        rig.source.corrupt_memory(FIRST, &words);
        renew(&mut rig);
        let error = verify(&mut rig).expect_err(change).to_string();
        let slot = Slot::of_key(key.as_bytes());
        assert!(error.contains(&format!("slot {slot} then")), "{error}");
    }
}

#[test]
fn verify_finds_no_difference_in_expired_data_or_in_writes_during_a_snapshot() {
    for shards in [0, 2] {
        let mut rig = Rig::new(
            start(shards.max(1).into(), shards, "enable-debug-command yes\n"),
            start(1, 1, ""),
        );
        for host in rig.source.hosts() {
            on(&mut rig.source, host, "DEBUG SET-ACTIVE-EXPIRE 0");
        }
        rig.archivers[0].task.request_snapshots();
        for round in 0..100 {
            let writes =
                format!("INCR b; SET {{b}}{round} 1 PX 50; HSETEX {{b}}h PX 50 FIELDS 1 {round} 1");
            call(&mut rig.source, &writes);
            rig.run(100);
        }
        rig.checkpoint();
        rig.spawn(|_| Task::verify(Extensions::default()));
        rig.run_until(|rig| rig.writers[0].result.is_some());
        let count = format!("earlier writes: {}", shards.max(1));
        assert!(has_notice(&rig.writers[0], &count));
        rig.join().unwrap();
    }
}

#[test]
fn pruning_is_no_fault_for_verify_or_for_the_archiver() {
    let mut rig = Rig::idle(start(1, 1, ""), start(1, 1, ""));
    rig.config.keep_for = Some(Duration::from_secs(4));
    rig.config.commit_interval = Duration::from_millis(300);
    call(&mut rig.source, "INCR b");
    rig.start_archiver();
    rig.checkpoint();
    for _ in 0..10 {
        call(&mut rig.source, "INCR b");
        rig.spawn(|_| Task::verify(Extensions::default()))
            .store_delay = Duration::from_millis(300);
        rig.join().unwrap();
    }
    assert!(!has_notice(&rig.archivers[0], "gap"));
}

#[test]
fn emptied_store_is_not_listed_as_restorable_and_is_repaired() {
    let mut rig = archived();
    rig.run(70_000);
    rig.store.objects.clear();
    rig.run(2500);
    assert_eq!(restore_listed(&mut rig), 0);
    rig.run(35_000);
    assert!(has_notice(&rig.archivers[0], "is missing"));
    rig.assert_restores_the_present();
    assert_eq!(on(&mut rig.target, FIRST, "FCALL f 0"), Frame::Integer(7));
    assert_eq!(restore_listed(&mut rig), 1);
    assert!(matches!(verify(&mut rig), Err(Error::Missing(_))));
}

#[test]
fn restarted_archiver_repairs_any_missing_object_and_lists_the_gap() {
    for name in archived().store.objects.keys() {
        let mut rig = archived();
        rig.kill_archiver();
        rig.store.objects.remove(name).unwrap();
        rig.start_archiver();
        rig.run(8000);
        rig.assert_restores_the_present();
        assert!(restore_listed(&mut rig) > 0, "{name}");
    }
}

#[test]
#[ignore = "slow"]
fn running_archiver_repairs_a_missing_segment_of_writes_within_an_hour() {
    let mut rig = Rig::new(start(1, 0, ""), start(1, 0, ""));
    call(&mut rig.source, "INCR b");
    rig.checkpoint();
    let name = rig.segments().pop().unwrap();
    rig.store.objects.remove(&name);
    (0..60).for_each(|_| rig.run(60_000));
    assert!(has_notice(&rig.archivers[0], &name));
    rig.assert_restores_the_present();
}

#[test]
fn running_archiver_rereads_and_repairs_a_damaged_segment() {
    for position in 0..2 {
        let mut rig = Rig::idle(start(1, 1, ""), start(1, 1, ""));
        rig.config.snapshot_interval = Duration::from_secs(60);
        call(&mut rig.source, "INCR b");
        rig.start_archiver();
        rig.checkpoint();
        call(&mut rig.source, "INCR b");
        rig.checkpoint();
        // These are the snapshot and the write.
        let name = rig.segments().remove(position);
        rig.store.objects.get_mut(&name).unwrap().truncate(20);
        rig.run(35_000);
        assert!(has_notice(&rig.archivers[0], &name));
        rig.assert_restores_the_present();
    }
}

#[test]
fn running_archiver_replaces_a_chain_with_an_unreadable_segment() {
    let mut rig = Rig::idle(start(1, 1, ""), start(1, 1, ""));
    rig.config.snapshot_interval = Duration::from_secs(100);
    call(&mut rig.source, "INCR b");
    rig.start_archiver();
    rig.checkpoint();
    let name = rig.segments().remove(0);
    rig.archivers[0].unreadable.push(name.clone());
    rig.run(60_000);
    assert!(has_notice(&rig.archivers[0], "Cannot reread"));
    rig.store.objects.remove(&name);
    rig.assert_restores_the_present();
}

#[test]
fn damaged_head_affects_neither_earlier_times_nor_the_next_archiver() {
    let mut rig = archived();
    rig.kill_archiver();
    let head = head_name(&rig);
    rig.store.objects.get_mut(&head).unwrap().truncate(20);
    assert_eq!(restore_listed(&mut rig), 1);
    assert_eq!(rig.restore_with(|_| ()).unwrap_err(), Error::Damaged(head));
    rig.start_archiver();
    rig.assert_restores_the_present();
    assert_eq!(restore_listed(&mut rig), 2);
}

#[test]
fn lost_newest_indexes_are_not_taken_for_an_earlier_end() {
    for count in 1..4 {
        let mut rig = archived();
        rig.run(6000);
        rig.kill_archiver();
        let head = head_name(&rig);
        for _ in 0..count {
            rig.store.objects.remove(&head_name(&rig));
        }
        assert!(matches!(verify(&mut rig), Err(Error::Missing(_))));
        assert_eq!(rig.restore_with(|_| ()).unwrap_err(), Error::Missing(head));
        assert_eq!(restore_listed(&mut rig), 1);
        rig.start_archiver();
        rig.assert_restores_the_present();
        assert_eq!(restore_listed(&mut rig), 2);
    }
}

#[test]
fn list_ends_before_a_missing_index() {
    let mut rig = archived();
    for _ in 0..3 {
        call(&mut rig.source, "INCR b");
        rig.checkpoint();
    }
    rig.kill_archiver();
    let end = *rig.list().periods[0].end();
    let mut indexes = rig.store.objects.clone();
    indexes.retain(|name, _| name.starts_with("index/"));
    for (name, data) in indexes.into_iter().skip(1).take(3) {
        rig.store.objects.remove(&name);
        assert_eq!(restore_listed(&mut rig), 1, "{name}");
        assert!(*rig.list().periods[0].end() < end, "{name}");
        rig.store.objects.insert(name, data);
    }
}

#[test]
fn requested_snapshots_replace_altered_segments_without_a_gap() {
    let mut rig = archived();
    let name = rig.segments().pop().unwrap();
    rig.store.objects.get_mut(&name).unwrap().truncate(20);
    rig.archivers[0].task.request_snapshots();
    rig.run(10_000);
    rig.assert_restores_the_present();
    assert_eq!((full_syncs(&mut rig), restore_listed(&mut rig)), (2, 1));
}

fn renaming() -> Rig {
    Rig::new(start(1, 0, "rename-command INCR BUMP\n"), start(1, 1, ""))
}

#[test]
fn unknown_command_causes_a_gap_and_a_snapshot_even_after_a_restart() {
    for restarts in [false, true] {
        let mut rig = renaming();
        call(&mut rig.source, "BUMP b");
        rig.run(500);
        if restarts {
            rig.archivers[0].task.stop();
            rig.run_until(|it| it.archivers[0].result.is_some());
            rig.kill_archiver();
            assert!(matches!(verify(&mut rig), Err(Error::Replay(_))));
            rig.start_archiver();
        }
        rig.run(5000);
        rig.assert_restores_the_present();
        assert_eq!((restore_listed(&mut rig), verify(&mut rig)), (2, Ok(())));
    }
}

#[test]
fn frequent_unknown_commands_raise_the_lag_and_cause_few_snapshots() {
    let mut rig = renaming();
    for _ in 0..1500 {
        call(&mut rig.source, "BUMP b");
        rig.run(100);
    }
    let last = rig.archivers[0].events.last();
    assert!(
        matches!(last, Some(Event::Status(it)) if it.lag.as_secs() > 60),
        "{last:?}"
    );
    assert_eq!(full_syncs(&mut rig), 3);
    restore_listed(&mut rig);
}

#[test]
fn head_is_found_in_a_store_whose_listings_are_not_sorted() {
    let mut rig = archived();
    rig.run(50_000);
    rig.kill_archiver();
    let (mut task, now) = (
        Task::list(),
        Now {
            instant: Instant::ORIGIN,
            unix_micros: 0,
        },
    );
    let listing = loop {
        match task.poll(now) {
            Action::Store(id, Request::List { prefix, limit, .. }) => {
                let names = rig
                    .store
                    .objects
                    .keys()
                    .rev()
                    .filter(|it| it.starts_with(&prefix));
                task.handle_response(
                    id,
                    Ok(Response::Names(names.take(limit).cloned().collect())),
                );
            }
            Action::Store(id, request) => task.handle_response(id, Ok(rig.store.execute(request))),
            Action::Event(Event::Listing(listing)) => break listing,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(listing, rig.list());
    assert!(*listing.periods[0].end() > UnixMillis(rig.now().0 - 4000));
}
