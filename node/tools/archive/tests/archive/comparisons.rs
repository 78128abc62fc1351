//! Comparisons of a standby with its archive.

use std::time::Duration;

use shoal_archive::{Error, Event, StandbyConfig, Task};
use shoal_resp::Frame;
use shoal_sim::{ArchiveProcess, HostId, Slot, World};

use crate::rebuilds::force;
use crate::standby::{following, inspect, promote};
use crate::support::*;

/// The name of a key, the commands that create it, and one that changes it slightly.
pub(crate) const DIFFERENCES: &[(&str, &str, &str)] = &[
    ("extra", "DEL extra", "SET extra 1"),
    ("missing", "SET missing 1", "DEL missing"),
    ("empty", "SET empty \"\"", "DEL empty"),
    ("text", "SET text 1", "SET text 2"),
    ("moved", "SET moved 1", "MOVE moved 1"),
    ("list", "RPUSH list a b", "LMOVE list list LEFT RIGHT"),
    ("set", "SADD set 1 2", "SADD set 3"),
    ("field", "HSET field f 1 g 1", "HSET field g 2"),
    ("score", "ZADD score 1 a 2 b", "ZADD score 2.0000001 b"),
    (
        "entry",
        "XADD entry 1 f v; XADD entry 2 f v",
        "XDEL entry 1",
    ),
    (
        "group",
        "XADD group 1 f v; XGROUP CREATE group g 0; XREADGROUP GROUP g c STREAMS group >",
        "XACK group g 1",
    ),
    ("hll", "PFADD hll a b", "PFADD hll c"),
    ("lasting", "SET lasting 1 EX 1000", "PERSIST lasting"),
    (
        "expiry",
        "SET expiry 1 PXAT 9000000000000",
        "PEXPIREAT expiry 9000000000001",
    ),
    (
        "timed",
        "HSET timed f 1; HPEXPIREAT timed 9000000000000 FIELDS 1 f",
        "HPEXPIREAT timed 9000000000001 FIELDS 1 f",
    ),
    ("long", "SETRANGE long 1500000 x", "SETRANGE long 1400000 x"),
];

fn config() -> StandbyConfig {
    let mut config = StandbyConfig::new(node());
    config.compare_interval = Duration::from_secs(1);
    config
}

/// Replaces the follower.
fn follow_with(rig: &mut Rig, config: StandbyConfig) {
    rig.kill_writer();
    rig.spawn(|seed| Task::follow(config, seed));
}

/// Changes the standby without the follower's knowledge.
fn plant(standby: &mut World, key: &str, command: &str) {
    let owner = standby.owner_of(key.as_bytes()).unwrap_or(FIRST);
    let commands = format!("CLIENT IMPORT-SOURCE ON; {command}");
    on(standby, owner, &commands);
}

fn differing(events: &[Event]) -> Vec<Slot> {
    let sets = events.iter().filter_map(|event| match event {
        Event::Differing { slots, .. } => Some(slots.iter()),
        _ => None,
    });
    let mut slots = Vec::from_iter(sets.flatten());
    slots.sort();
    slots
}

fn comparisons(follower: &ArchiveProcess) -> usize {
    let events = follower.events.iter();
    events
        .filter(|event| matches!(event, Event::Compared(_)))
        .count()
}

/// Waits for a comparison that starts from now on, and returns all slots that have differed.
#[track_caller]
fn compare(rig: &mut Rig) -> Vec<Slot> {
    let now = rig.now();
    let is_later = |event: &Event| matches!(event, Event::Compared(began) if *began > now);
    rig.run_until(|rig| rig.writers[0].events.iter().any(is_later));
    differing(&core::mem::take(&mut rig.writers[0].events))
}

/// Returns a standby whose key `b` is wrong, and whose follower has not noticed that.
fn damaged() -> Rig {
    let mut rig = following(start(1, 1, ""), start(1, 1, STANDBY));
    plant(&mut rig.target, "b", "SET b wrong");
    rig
}

fn promote_with(rig: &mut Rig, must_compare: bool) -> Result<Vec<Event>, Error> {
    let mut config = StandbyConfig::new(node());
    config.must_compare = must_compare;
    rig.spawn(|seed| Task::promote(config, seed));
    rig.join()
}

#[test]
fn planted_differences_are_found_in_one_comparison_and_repaired() {
    let mut rig = following(start(2, 2, ""), start(3, 3, STANDBY));
    for (_, create, _) in DIFFERENCES {
        call(&mut rig.source, create);
    }
    follow_with(&mut rig, config());
    rig.assert_standby_catches_up();
    assert_eq!(compare(&mut rig), []);

    for (key, _, change) in DIFFERENCES {
        plant(&mut rig.target, key, change);
    }
    let mut slots =
        Vec::from_iter((DIFFERENCES.iter()).map(|(key, ..)| Slot::of_key(key.as_bytes())));
    slots.sort();
    assert_eq!(compare(&mut rig), slots);
    rig.assert_standby_catches_up();
    assert_eq!(compare(&mut rig), []);
}

#[test]
fn difference_is_found_in_a_standalone_standby_and_an_unsharded_database() {
    for (source, standby, db) in [
        (start(1, 0, ""), start(1, 0, STANDBY), 0),
        (start(1, 1, ""), start(1, 0, STANDBY), 0),
        (managed("1-2", ""), managed("1-2", STANDBY), 1),
    ] {
        let mut rig = following(source, standby);
        follow_with(&mut rig, config());
        rig.assert_standby_catches_up();
        assert_eq!(compare(&mut rig), []);
        plant(&mut rig.target, "b", &format!("SELECT {db}; SET b wrong"));
        assert_eq!(compare(&mut rig).len(), if db == 0 { 16384 } else { 1 });
        rig.assert_standby_catches_up();
    }
}

/// The follower applies writes between the slices, so each slot is compared at its own offset.
#[test]
fn comparison_under_load_finds_only_the_difference_in_a_key_that_keeps_changing() {
    let mut rig = following(start(2, 2, ""), start(4, 2, STANDBY));
    let mut config = config();
    config.partition_len = 1 << 14;
    follow_with(&mut rig, config);
    let mut round = 0;
    let mut run_load = |rig: &mut Rig, count| {
        while comparisons(&rig.writers[0]) < count {
            round += 1;
            assert!(round < 400, "{:?}", rig.writers[0].events.last());
            for tag in 0..12 {
                let commands = format!(
                    "INCR {{{tag}}}n; SET {{{tag}}}t {round} PX 300; RPUSH {{{tag}}}l {round}; \
                     RENAME {{{tag}}}l {{{tag}}}m; HSET {{{tag}}}h {round} 1; \
                     HPEXPIRE {{{tag}}}h {} FIELDS 1 {round}; SELECT 2; INCR {{{tag}}}n",
                    round * 500
                );
                call(&mut rig.source, &commands);
            }
            match round {
                12 => drop(on(&mut rig.source, FIRST, "SELECT 2; FLUSHDB")),
                20 => rig.archivers[0].task.request_snapshots(),
                30 => migrate(&mut rig.source, "3", HostId(1)),
                40 => drop(on(&mut rig.target, HostId(2), "CLUSTER FAILOVER")),
                _ => {}
            }
            rig.run(500);
        }
    };
    run_load(&mut rig, 6);
    assert_eq!(differing(&rig.writers[0].events), []);

    plant(&mut rig.target, "7", "INCR {7}n");
    run_load(&mut rig, 8);
    assert_eq!(differing(&rig.writers[0].events), [Slot::of_key(b"7")]);
    rig.assert_standby_catches_up();
}

#[test]
fn encodings_pieces_and_expired_data_are_no_difference() {
    let conf = format!(
        "{STANDBY}hll-sparse-max-bytes 0\nhash-max-listpack-entries 0\nset-max-intset-entries 0\n\
         zset-max-listpack-entries 0\nstream-node-max-entries 1\n"
    );
    let mut rig = Rig::idle(start(1, 1, ""), start(1, 1, &conf));
    rig.config.piece_len = 16;
    rig.start_archiver();
    rig.checkpoint();
    rig.spawn(|seed| Task::follow(config(), seed));
    for (_, create, _) in DIFFERENCES.iter().filter(|(key, ..)| *key != "long") {
        call(&mut rig.source, create);
    }
    let script = "for i = 1, 400 do local x = ('x'):rep(1000) .. i redis.call('SADD', '{l}s', x) \
                  redis.call('RPUSH', '{l}l', x) redis.call('ZADD', '{l}z', i / 3, x) \
                  redis.call('HSET', '{l}h', i, x) redis.call('XADD', '{l}x', i, 'f', x) end";
    on(&mut rig.source, FIRST, &format!("EVAL {script:?} 1 l"));
    on(
        &mut rig.source,
        FIRST,
        "XGROUP CREATE {l}x g 0; XREADGROUP GROUP g c COUNT 3 STREAMS {l}x >; XDEL {l}x 2; \
         HEXPIRE {l}h 1000 FIELDS 1 7; HPEXPIRE {l}h 1 FIELDS 1 8; PFCOUNT hll; SET brief 1 PX 1",
    );
    rig.checkpoint();
    assert_eq!(compare(&mut rig), []);
    rig.archivers[0].task.request_snapshots();
    rig.checkpoint();
    // A standby keeps expired data until its source deletes it, which a snapshot can precede.
    let expired = "SET {l}gone 1 PXAT 1; HSET {l}h gone 1; HPEXPIREAT {l}h 1 FIELDS 1 gone";
    plant(&mut rig.target, "l", expired);
    assert_eq!(compare(&mut rig), []);

    for change in ["ZADD {l}z 0 new", "HSET {l}h 400 x", "LSET {l}l 300 x"] {
        plant(&mut rig.target, "l", change);
        assert_eq!(compare(&mut rig), [Slot::of_key(b"l")], "{change}");
        assert_eq!(compare(&mut rig), [], "{change}");
    }
}

#[test]
fn follower_keeps_applying_writes_while_it_evaluates_the_archive() {
    let mut rig = following(start(1, 1, ""), start(1, 1, STANDBY));
    rig.run(100_000);
    follow_with(&mut rig, config());
    rig.writers[0].store_delay = Duration::from_millis(300);
    rig.assert_standby_catches_up();
    compare(&mut rig);
    let is_applied = |event: &&Event| matches!(event, Event::Applied(_));
    rig.run_until(|rig| comparisons(&rig.writers[0]) > 0);
    assert!(rig.writers[0].events.iter().filter(is_applied).count() > 2);
}

#[test]
fn default_follower_compares_once_and_its_successor_knows_that() {
    let mut rig = damaged();
    assert_eq!(inspect(&mut rig).compared, None);
    assert_eq!(compare(&mut rig), [Slot::of_key(b"b")]);
    on(&mut rig.source, FIRST, "FLUSHALL; SET b 1");
    rig.checkpoint();
    rig.assert_standby_catches_up();
    let status = inspect(&mut rig);
    assert!(status.compared.is_some() && status.has_differed);

    follow_with(&mut rig, StandbyConfig::new(node()));
    rig.run(100_000);
    assert_eq!(comparisons(&rig.writers[0]), 1);
    assert_eq!(inspect(&mut rig).compared, status.compared);
    promote(&mut rig, true).unwrap();
    assert_eq!(on(&mut rig.target, FIRST, "DBSIZE"), Frame::Integer(1));
}

#[test]
fn interval_of_zero_turns_the_comparisons_off() {
    let (mut rig, mut config) = (damaged(), config());
    config.compare_interval = Duration::ZERO;
    follow_with(&mut rig, config);
    rig.run(70_000);
    assert_eq!(comparisons(&rig.writers[0]), 0);
}

#[test]
fn follower_that_cannot_compare_keeps_following_and_tries_again() {
    for is_denied in [false, true] {
        let mut rig = damaged();
        let objects = rig.store.objects.clone();
        if is_denied {
            on(&mut rig.target, FIRST, "ACL SETUSER default -dump");
        } else {
            // The archiver would replace the snapshot.
            rig.kill_archiver();
            for name in rig.segments() {
                rig.store.objects.remove(&name);
            }
        }
        follow_with(&mut rig, config());
        rig.run_until(|rig| has_notice(&rig.writers[0], "Cannot compare"));
        assert_eq!(differing(&rig.writers[0].events), []);
        on(&mut rig.target, FIRST, "ACL SETUSER default +dump");
        rig.store.objects.extend(objects);
        rig.run_until(|rig| comparisons(&rig.writers[0]) > 0);
        assert_eq!(differing(&rig.writers[0].events), [Slot::of_key(b"b")]);
    }
}

#[test]
fn follower_reports_a_comparison_whose_reads_the_store_refuses() {
    let mut rig = damaged();
    follow_with(&mut rig, config());
    rig.writers[0].unreadable = rig.segments();
    rig.run_until(|rig| has_notice(&rig.writers[0], "Cannot compare"));
    rig.writers[0].unreadable.clear();
    rig.run_until(|rig| comparisons(&rig.writers[0]) > 0);
}

#[test]
fn follower_frees_the_space_of_its_comparison_during_a_promotion() {
    let mut rig = following(start(1, 1, ""), start(1, 1, STANDBY));
    for _ in 0..30 {
        call(&mut rig.source, &format!("SET b {}", "x".repeat(1000)));
        rig.checkpoint();
    }
    let mut config = config();
    config.partition_len = 1 << 12;
    follow_with(&mut rig, config);
    rig.writers[0].store_delay = Duration::from_millis(500);
    rig.run_until(|rig| rig.writers[0].scratch_objects() > 0);
    let promotion = rig.target.connect(FIRST).unwrap();
    let fence = b"CLIENT SETNAME shoal-standby-promote-1\r\nCLIENT KILL TYPE normal\r\n";
    rig.target.send(promotion, fence);
    rig.run_until(|rig| has_notice(&rig.writers[0], "a promotion is running"));
    assert_eq!(rig.writers[0].scratch_objects(), 0);
}

#[test]
fn comparison_reports_and_restores_the_functions() {
    let mut rig = following(start(1, 1, ""), start(1, 1, STANDBY));
    on(&mut rig.source, FIRST, LIBRARY);
    follow_with(&mut rig, config());
    rig.assert_standby_catches_up();
    let is_report = |event: &Event| matches!(event, Event::DifferingFunctions);
    compare(&mut rig);
    assert!(!rig.writers[0].events.iter().any(is_report));
    plant(&mut rig.target, "b", "FUNCTION FLUSH");
    rig.run_until(|rig| rig.writers[0].events.iter().any(is_report));
    rig.assert_standby_catches_up();
    assert_eq!(on(&mut rig.target, FIRST, "FCALL f 0"), Frame::Integer(7));
}

#[test]
fn slot_that_the_source_moves_key_by_key_does_not_hide_the_others() {
    let mut rig = following(start(2, 2, ""), start(1, 1, STANDBY));
    split_slot(&mut rig.source);
    rig.run(5000);
    follow_with(&mut rig, config());
    rig.run(10_000);
    plant(&mut rig.target, "a", "SET a wrong");
    rig.run_until(|rig| !differing(&rig.writers[0].events).is_empty());
    assert_eq!(differing(&rig.writers[0].events), [Slot::of_key(b"a")]);
    assert_eq!(comparisons(&rig.writers[0]), 0);
}

#[test]
fn forced_promotion_names_a_slot_that_is_known_to_differ() {
    let mut rig = damaged();
    follow_with(&mut rig, config());
    rig.run_until(|rig| !differing(&rig.writers[0].events).is_empty());
    rig.kill_writer();
    assert_eq!(force(&mut rig).0, [Slot::of_key(b"b")]);
}

#[test]
fn promotion_of_a_small_standby_repairs_an_unknown_difference() {
    let mut rig = damaged();
    let events = promote_with(&mut rig, false).unwrap();
    assert_eq!(differing(&events), [Slot::of_key(b"b")]);
    assert_eq!(contents(&mut rig.target), contents(&mut rig.source));
}

#[test]
fn promotion_omits_a_slow_comparison_unless_it_is_required() {
    for must_compare in [false, true] {
        let mut rig = damaged();
        follow_with(&mut rig, StandbyConfig::new(node()));
        rig.run(40_000);
        for _ in 0..60 {
            call(&mut rig.source, "INCR a");
            rig.run(200);
        }
        rig.checkpoint();
        rig.kill_writer();
        rig.kill_archiver();
        let mut config = StandbyConfig::new(node());
        config.must_compare = must_compare;
        rig.spawn(|seed| Task::promote(config, seed)).store_delay = Duration::from_secs(3);
        let events = rig.join().unwrap();
        let is_omitted = |event: &Event| matches!(event, Event::Uncompared { last: None, .. });
        assert_eq!(events.iter().any(is_omitted), !must_compare);
        assert_eq!(unverified(&events).is_empty(), must_compare);
        assert_eq!(differing(&events).len(), usize::from(must_compare));
    }
}

#[test]
#[ignore = "slow"]
fn promotion_starts_no_comparison_with_a_large_archive() {
    let mut rig = damaged();
    for _ in 0..70 {
        let write = r#"EVAL "redis.call('SET', 'a', ('x'):rep(1000000))" 1 a"#;
        on(&mut rig.source, FIRST, write);
        rig.run(50);
    }
    rig.checkpoint();
    let events = promote_with(&mut rig, false).unwrap();
    let is_omitted = |event: &Event| matches!(event, Event::Uncompared { .. });
    assert!(events.iter().any(is_omitted), "{events:?}");
}

#[test]
fn promotion_that_cannot_compare_fails_only_if_that_is_required() {
    let mut rig = damaged();
    rig.kill_writer();
    rig.kill_archiver();
    for name in rig.segments() {
        rig.store.objects.remove(&name);
    }
    let result = promote_with(&mut rig, true);
    assert!(matches!(result, Err(Error::Missing(_))), "{result:?}");
    let events = promote_with(&mut rig, false).unwrap();
    let is_omitted = |event: &Event| matches!(event, Event::Uncompared { .. });
    assert!(events.iter().any(is_omitted), "{events:?}");
    assert!(matches!(events.last(), Some(Event::Promoted(Some(_)))));
}
