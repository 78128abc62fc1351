//! A standby keeps its good copy: when it is full, during a rebuild, and after a loss at the source.

use std::time::Duration;

use shoal_archive::{Error, Event, StandbyConfig, Task};
use shoal_resp::Frame;
use shoal_sim::{HostId, Loss, Slot, World};

use crate::standby::{following, inspect, promote};
use crate::support::*;

const CACHE: &str = "maxmemory-policy allkeys-lru\n";

/// Returns a current standby with the settings of its source.
pub(crate) fn twins(shards: u16, conf: &str) -> Rig {
    let conf = format!("repl-backlog-size 16kb\nrdbcompression no\n{conf}\n");
    following(
        start(1, shards, &conf),
        start(1, shards, &[&conf, STANDBY].concat()),
    )
}

/// Writes `count` strings of `len` bytes.
pub(crate) fn fill(rig: &mut Rig, prefix: &str, count: usize, len: usize) {
    let commands = (0..count).map(|it| format!("DEL {prefix}{it}; SETRANGE {prefix}{it} {len} x"));
    on(&mut rig.source, FIRST, &Vec::from_iter(commands).join("; "));
}

/// Stops the follower, and makes a change that reaches the archive only in a new track.
pub(crate) fn change_unseen(rig: &mut Rig, change: impl FnOnce(&mut Rig)) {
    rig.assert_standby_catches_up();
    rig.kill_writer();
    rig.kill_archiver();
    change(rig);
    for _ in 0..8 {
        call(&mut rig.source, &format!("SET b {}", "x".repeat(30_000)));
    }
    rig.start_archiver();
    rig.checkpoint();
    assert!(has_notice(&rig.archivers[0], "Archiving a snapshot"));
}

fn has(world: &World, key: &str) -> bool {
    world
        .data(FIRST)
        .unwrap()
        .keyspace()
        .key_memory(0, key.as_bytes())
        .is_some()
}

pub(crate) fn memory(world: &World) -> usize {
    let primary = world.owner_of(b"b").unwrap_or(FIRST);
    world.data(primary).unwrap().keyspace().memory_used()
}

/// Promotes by force, and returns the incomplete slots and databases.
pub(crate) fn force(rig: &mut Rig) -> (Vec<Slot>, Vec<u32>) {
    let mut config = StandbyConfig::new(node());
    config.force = true;
    rig.spawn(|seed| Task::promote(config, seed));
    match &rig.join().unwrap()[..] {
        [
            ..,
            Event::Incomplete { slots, databases },
            Event::Promoted(None),
        ] => (slots.iter().collect(), databases.clone()),
        [.., Event::Promoted(Some(_))] => Default::default(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn standby_of_a_full_cache_follows_rebuilds_and_is_promoted() {
    for (shards, limit) in [(1, "maxmemory 12mb"), (0, "maxmemory-rss 20mb")] {
        let mut rig = twins(shards, &[CACHE, limit].concat());
        fill(&mut rig, "old", 400, 50_000);
        assert!(contents(&mut rig.source).len() < 300);
        change_unseen(&mut rig, |rig| fill(rig, "new", 400, 50_000));
        rig.start_follower().has_faults = true;
        let time = rig.now();
        rig.run_until(|it| {
            assert!((5 << 20..18 << 20).contains(&memory(&it.target)));
            it.now() > time + Duration::from_secs(3)
        });
        rig.assert_standby_catches_up();
        promote(&mut rig, false).unwrap();
        call(&mut rig.target, "SET b 1");
    }
}

#[test]
fn first_load_that_is_killed_inside_a_segment_continues() {
    let mut source = start(1, 0, "");
    let script = "for i = 1, 30000 do redis.call('SET', i, i) end";
    on(&mut source, FIRST, &format!("EVAL {script:?} 0"));
    let mut rig = Rig::new(source, start(1, 0, "standby yes\nmaxmemory 300kb\n"));
    rig.start_follower();
    rig.run_until(|it| has_notice(&it.writers[0], "OOM"));
    rig.kill_writer();
    assert!((1..30_000).contains(&contents(&mut rig.target).len()));
    on(&mut rig.target, FIRST, "CONFIG SET maxmemory 0");
    rig.start_follower();
    rig.assert_standby_catches_up();
}

#[test]
fn deletion_reaches_a_standby_that_one_write_has_taken_beyond_its_margin() {
    let mut rig = twins(0, "maxmemory 4mb");
    call(&mut rig.source, "SETRANGE large 9000000 x");
    rig.assert_standby_catches_up();
    call(&mut rig.source, "DEL large; INCR b");
    rig.assert_standby_catches_up();
}

#[test]
fn cache_that_is_too_small_is_promoted_only_by_force() {
    let mut rig = twins(1, CACHE);
    on(&mut rig.target, FIRST, "CONFIG SET maxmemory 1");
    assert!(matches!(promote(&mut rig, false), Err(Error::Full(..))));
    assert_eq!(force(&mut rig), Default::default());
}

#[test]
fn rebuild_that_is_killed_at_any_point_keeps_every_key_that_the_source_has() {
    let mut rig = twins(1, "");
    fill(&mut rig, "{b}kept", 20, 10);
    call(&mut rig.source, "SET {b}gone 1");
    change_unseen(&mut rig, |rig| {
        _ = call(&mut rig.source, "RENAME {b}gone {b}new; DEL a")
    });
    for round in 0..40 {
        let mut config = StandbyConfig::new(node());
        config.partition_len = 256;
        rig.spawn(|seed| Task::follow(config, seed)).has_faults = true;
        let end = rig.now() + Duration::from_millis(round * 20);
        rig.run_until(|it| {
            assert!((0..20).all(|key| has(&it.target, &format!("{{b}}kept{key}"))));
            assert!(has(&it.target, "{b}gone") || has(&it.target, "{b}new"));
            it.now() >= end
        });
        rig.kill_writer();
    }
    rig.start_follower();
    rig.assert_standby_catches_up();
}

#[test]
fn rebuild_keeps_an_expired_key_that_a_later_write_renews_and_drops_the_others() {
    let mut rig = twins(1, "");
    call(&mut rig.source, "PEXPIRE a 8000");
    change_unseen(&mut rig, |rig| {
        _ = call(&mut rig.source, "DEL a; SET c 1 EX 20")
    });
    rig.kill_archiver();
    call(&mut rig.source, "PERSIST c");
    rig.run(21_000);
    rig.start_follower();
    rig.run(1000);
    assert!(!has(&rig.target, "a"));
    rig.start_archiver();
    rig.assert_standby_catches_up();
}

#[test]
fn rebuild_that_cannot_read_the_whole_archive_changes_nothing() {
    let mut rig = twins(1, "");
    change_unseen(&mut rig, |_| {});
    call(&mut rig.source, "INCR a");
    rig.checkpoint();
    let (before, last) = (contents(&mut rig.target), rig.segments().pop().unwrap());
    rig.store.objects.remove(&last);
    rig.start_follower();
    rig.run_until(|it| has_notice(&it.writers[0], &last));
    assert_eq!(force(&mut rig), Default::default());
    assert_eq!(contents(&mut rig.target), before);
}

#[test]
fn full_standby_is_rebuilt_if_early_values_grow_and_later_ones_shrink() {
    let mut rig = twins(0, "maxmemory 16mb");
    fill(&mut rig, "k", 100, 1);
    on(&mut rig.source, FIRST, "SWAPDB 0 1");
    fill(&mut rig, "k", 100, 120_000);
    on(&mut rig.source, FIRST, "SWAPDB 0 1");
    change_unseen(&mut rig, |rig| _ = on(&mut rig.source, FIRST, "SWAPDB 0 1"));
    rig.start_follower();
    rig.assert_standby_catches_up();
}

#[test]
fn large_value_is_replaced_whole_even_if_it_cannot_exist_twice() {
    for (limit, fits_twice) in [("", true), ("maxmemory 15mb", false)] {
        let mut rig = twins(1, limit);
        let script = "for i = 1, 1200 do redis.call('RPUSH', 'l', string.rep('x', 10000)) end";
        on(&mut rig.source, FIRST, &format!("EVAL {script:?} 1 l"));
        change_unseen(&mut rig, |rig| _ = call(&mut rig.source, "LPOP l"));
        rig.start_follower().has_faults = true;
        rig.run_until(|it| {
            let len = it
                .target
                .data(FIRST)
                .unwrap()
                .keyspace()
                .key_memory(0, b"l");
            assert!(len.map_or(!fits_twice, |it| it > 11_000_000));
            matches!(it.writers[0].events.last(), Some(Event::Applied(_)))
        });
        rig.assert_standby_catches_up();

        rig.kill_writer();
        rig.target = start(1, 1, STANDBY);
        // The transactions are those of the marker and of the first piece.
        rig.start_follower().writes_left = Some(2);
        rig.run_until(|it| memory(&it.target) > 1_000_000);
        rig.kill_writer();
        assert!(!has(&rig.target, "l"));
        if fits_twice {
            rig.start_follower();
            rig.assert_standby_catches_up();
        } else {
            assert!(force(&mut rig).0.contains(&Slot::of_key(b"l")));
            assert_eq!(on(&mut rig.target, FIRST, "KEYS shoal:*"), Frame::array([]));
        }
    }
}

/// Replaces the lists `l0`, `l1` and so on with ones of these sizes in MB.
fn set_lists(rig: &mut Rig, sizes: [usize; 3]) {
    on(&mut rig.source, FIRST, "DEL l0; DEL l1; DEL l2");
    for (key, size) in sizes.iter().enumerate() {
        let script =
            format!("for i = 1, {size}0 do redis.call('RPUSH', KEYS[1], ('x'):rep(100000)) end");
        on(&mut rig.source, FIRST, &format!("EVAL {script:?} 1 l{key}"));
    }
}

#[test]
fn rebuild_displaces_one_large_value_at_a_time() {
    // In the last case, the standby runs out of memory under two followers in a row.
    for (sizes, fits) in [([16, 4, 4], true), ([4, 4, 16], true), ([8, 8, 8], false)] {
        let mut rig = twins(0, "");
        set_lists(&mut rig, [8, 8, 8]);
        change_unseen(&mut rig, |rig| set_lists(rig, sizes));
        on(&mut rig.target, FIRST, "CONFIG SET maxmemory 25mb");
        let missing = |it: &Rig| {
            (0..3)
                .filter(|key| !has(&it.target, &format!("l{key}")))
                .count()
        };
        for _ in 0..2 {
            rig.start_follower().has_faults = true;
            if !fits {
                let before = memory(&rig.target);
                rig.run_until(|it| memory(&it.target).abs_diff(before) > 500_000);
                on(&mut rig.target, FIRST, "CONFIG SET maxmemory 1mb");
            }
            rig.run_until(|it| {
                assert!(missing(it) <= 1, "{sizes:?}");
                let follower = &it.writers[0];
                has_notice(follower, "OOM")
                    || matches!(follower.events.last(), Some(Event::Applied(_)))
            });
            assert_eq!(missing(&rig), usize::from(!fits));
            rig.kill_writer();
            on(&mut rig.target, FIRST, "CONFIG SET maxmemory 25mb");
        }
        promote(&mut rig, false).unwrap();
        assert_eq!(contents(&mut rig.target), contents(&mut rig.source));
        assert_eq!(on(&mut rig.target, FIRST, "KEYS shoal:*"), Frame::array([]));
    }
}

#[test]
fn large_values_need_no_more_rights_than_small_ones() {
    for rights in [
        "resetchannels",
        "resetkeys ~[a-r]* ~shoal:standby:*",
        "-@write -memory +restore +rpush +lrem +set +del +unlink +flushall +cluster +function",
        "-xclaim -pexpireat",
    ] {
        let mut rig = Rig::idle(
            start(1, 1, "repl-backlog-size 16kb\n"),
            start(1, 1, STANDBY),
        );
        let value = "x".repeat(200);
        for id in 1..4 {
            let commands = format!("XADD q {id} f {value}; HSET h {id} {value}; APPEND c {value}");
            call(&mut rig.source, &commands);
        }
        call(
            &mut rig.source,
            "EXPIRE h 1000; XGROUP CREATE q g 0; XREADGROUP GROUP g c STREAMS q >",
        );
        on(
            &mut rig.target,
            FIRST,
            &format!("ACL SETUSER default {rights}"),
        );
        rig.config.piece_len = 100;
        rig.start_archiver();
        rig.checkpoint();
        rig.start_follower();
        change_unseen(&mut rig, |rig| _ = call(&mut rig.source, "HDEL h 1"));
        promote(&mut rig, false).unwrap();
        assert_eq!(contents(&mut rig.target), contents(&mut rig.source));
        for query in ["XPENDING q g", "PEXPIRETIME h", "DBSIZE"] {
            assert_eq!(
                on(&mut rig.target, FIRST, query),
                on(&mut rig.source, FIRST, query)
            );
        }
    }
}

#[test]
fn large_value_that_must_be_written_whole_displaces_its_old_version() {
    // The payload must not be compressible, or it would fit into the memory of the old version.
    let extend = |rig: &mut Rig| {
        let script = "for i = 1, 2000 do local parts = {} \
            for j = 1, 100 do parts[j] = redis.sha1hex(i .. ' ' .. j) end \
            redis.call('RPUSH', 'l', table.concat(parts)) end";
        on(&mut rig.source, FIRST, &format!("EVAL {script:?} 1 l"));
    };
    let mut rig = twins(0, "");
    extend(&mut rig);
    change_unseen(&mut rig, extend);
    // The standby is then over its limit for as long as it has the old version.
    on(&mut rig.target, FIRST, "CONFIG SET maxmemory 4mb");
    let rights = "resetkeys ~[a-r]* ~shoal:standby:*";
    on(
        &mut rig.target,
        FIRST,
        &format!("ACL SETUSER default {rights}"),
    );
    let old = memory(&rig.target);
    rig.start_follower();
    rig.run_until(|it| memory(&it.target) > old * 3 / 2);
    assert_eq!(
        contents(&mut rig.target)["0/l"],
        contents(&mut rig.source)["0/l"]
    );
}

#[test]
fn moved_slot_of_a_large_standby_loses_its_last_key() {
    let mut rig = following(start(2, 2, ""), start(1, 1, STANDBY));
    let script = "for i = 1, 6000 do redis.call('SET', '{a}' .. i, 1) end";
    on(&mut rig.source, HostId(1), &format!("EVAL {script:?} 1 a"));
    call(&mut rig.source, "PEXPIRE b 6000");
    rig.assert_standby_catches_up();
    migrate(&mut rig.source, "b", HostId(1));
    rig.kill_writer();
    rig.run(9000);
    rig.start_follower();
    rig.assert_standby_catches_up();
    assert!(!has(&rig.target, "b"));
}

#[test]
fn follower_behind_a_break_waits_for_the_next_snapshot() {
    for loses_object in [true, false] {
        let mut rig = twins(1, "rename-command FLUSHDB WIPE");
        rig.kill_writer();
        on(
            &mut rig.source,
            FIRST,
            if loses_object { "INCR b" } else { "WIPE" },
        );
        if loses_object {
            rig.checkpoint();
            rig.store.objects.remove(&rig.segments().pop().unwrap());
        }
        rig.start_follower();
        rig.run(5000);
        rig.archivers[0].task.request_snapshots();
        call(&mut rig.source, "INCR a");
        rig.assert_standby_catches_up();
    }
}

#[test]
fn source_that_restarts_without_its_data_halts_the_standby_until_the_operator_decides() {
    for (shards, accepts_loss) in [(0, false), (1, false), (1, true)] {
        let mut rig = twins(shards, "");
        fill(&mut rig, "k", 10, 1);
        rig.assert_standby_catches_up();
        rig.kill_writer();
        call(&mut rig.source, "INCR b");
        let (time, good) = (rig.checkpoint(), contents(&mut rig.source));
        rig.source.crash(FIRST, Loss::Unsynced);
        rig.source.restart(FIRST).unwrap();
        rig.run(5000);
        for count in [1, 20] {
            fill(&mut rig, "new", count, 1);
            rig.checkpoint();
            rig.start_follower();
            assert!(matches!(rig.join(), Err(Error::SourceLostData(_))));
            assert!(matches!(
                promote(&mut rig, false),
                Err(Error::SourceLostData(_))
            ));
            assert_eq!(contents(&mut rig.target), good);
            assert!(inspect(&mut rig).source_loss.is_some());
        }
        if accepts_loss {
            let mut config = StandbyConfig::new(node());
            config.accepts_loss = true;
            rig.spawn(|seed| Task::follow(config, seed));
            rig.assert_standby_catches_up();
        } else {
            assert!(promote(&mut rig, true).unwrap() > Some(time));
            assert_eq!(on(&mut rig.target, FIRST, "DBSIZE"), Frame::Integer(12));
        }
    }
}

#[test]
fn keys_that_a_node_evicts_while_it_is_no_standby_are_rebuilt() {
    let mut rig = twins(0, "maxmemory-policy volatile-lru");
    call(&mut rig.source, "EXPIRE b 1000");
    rig.assert_standby_catches_up();
    let lapse = "CONFIG SET standby no maxmemory 1; PING; CONFIG SET standby yes maxmemory 0";
    on(&mut rig.target, FIRST, lapse);
    assert_eq!(rig.join().unwrap_err(), Error::Evicted(1));
    rig.start_follower();
    rig.assert_standby_catches_up();
    rig.kill_writer();
    on(&mut rig.target, FIRST, lapse);
    promote(&mut rig, false).unwrap();
    assert_eq!(contents(&mut rig.target), contents(&mut rig.source));
}

#[test]
fn forced_promotion_names_a_split_slot_that_an_interrupted_one_has_left_incomplete() {
    let mut was_missing = false;
    for writes in 1..5 {
        let mut rig = following(start(2, 2, ""), start(1, 1, STANDBY));
        rig.kill_writer();
        split_slot(&mut rig.source);
        rig.checkpoint();
        rig.spawn(|seed| Task::promote(StandbyConfig::new(node()), seed))
            .writes_left = Some(writes);
        rig.run_until(|it| it.writers[0].writes_left == Some(0));
        rig.run(100);
        rig.kill_writer();
        if !has(&rig.target, "b") {
            was_missing = true;
            assert_eq!(force(&mut rig).0, [Slot::of_key(b"b")], "{writes}");
        }
    }
    assert!(was_missing);
}

#[test]
fn string_that_arrives_in_pieces_needs_no_more_memory_than_in_the_source() {
    let mut source = start(1, 0, "rdbcompression no\n");
    call(&mut source, "SETRANGE large 1010000 x");
    let rig = following(source, start(1, 0, STANDBY));
    assert!(memory(&rig.target) < memory(&rig.source) + 10_000);
}

#[test]
fn follower_outlasts_a_promotion_that_fails() {
    let mut rig = twins(1, "");
    rig.spawn(|seed| Task::promote(StandbyConfig::new(node()), seed))
        .is_store_down = true;
    assert!(matches!(rig.join(), Err(Error::Store(_))));
    call(&mut rig.source, "INCR b");
    rig.assert_standby_catches_up();
}

#[test]
fn archiver_resumes_soon_after_a_planned_failover() {
    let mut rig = Rig::new(start(2, 1, ""), start(1, 0, ""));
    for round in 1..6 {
        let replica = HostId(round % 2);
        rig.run(3040);
        rig.archivers[0].events.clear();
        on(&mut rig.source, replica, "CLUSTER FAILOVER");
        rig.run_until(|it| it.source.owner_of(b"b") == Some(replica));
        rig.run(80);
        assert!(has_notice(&rig.archivers[0], "Continuing"), "{round}");
    }
}
