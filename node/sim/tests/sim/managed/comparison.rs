//! Three nodes with the recommended file, of which some have a wrong value in their memory.

use core::time::Duration;

use shoal_sim::{HostId, World};

use super::autopilot::pass;
use super::broken_machine::{SYNCHRONOUS, increment, recommended};
use super::{text, wait_for};
use crate::set_aside::files;
use crate::support::{WorldExt, info_field};

const WRONG: [&str; 3] = ["SET", "n", "77"];

/// Returns a cluster whose counter is 1, and its nodes, the primary first.
fn counted(lines: &str) -> (World, [HostId; 3]) {
    let (mut world, shard) = recommended(lines);
    assert_eq!(increment(&mut world), Some(1));
    (world, shard)
}

fn status(world: &mut World, host: HostId, name: &str) -> String {
    let info = text(world, host, &["INFO", "replication"]);
    info_field(&info, name).to_owned()
}

/// Runs one cycle, and returns `comparison_difference`.
fn compare(world: &mut World, primary: HostId) -> String {
    assert_eq!(text(world, primary, &["REPLCONF", "COMPARE", "NOW"]), "OK");
    wait_for(world, "the comparison", |world| {
        status(world, primary, "comparison_in_progress") == "0"
    });
    status(world, primary, "comparison_difference")
}

fn await_repair(world: &mut World, host: HostId, digest: Option<[u8; 20]>) {
    wait_for(world, "the repair", |world| {
        world.digest_of(host) == digest && world.is_in_sync(host)
    });
    assert_eq!(files(world, host).len(), 1, "{}", world.log());
}

#[test]
fn copies_are_compared_after_a_minute_and_then_at_the_interval() {
    let (mut world, [primary, ..]) = counted("repl-compare-interval 100\n");
    for (seconds, cycles) in [(65, "1"), (60, "1"), (45, "2")] {
        pass(&mut world, Duration::from_secs(seconds));
        assert_eq!(
            status(&mut world, primary, "comparison_equal_cycles"),
            cycles
        );
    }
    assert_eq!(status(&mut world, primary, "comparison_copies"), "3");
    let age: u64 = status(&mut world, primary, "comparison_seconds_ago")
        .parse()
        .unwrap();
    assert!(age < 45);
}

#[test]
fn comparison_adds_nothing_to_the_replication_stream() {
    let lines = "repl-compare-interval 0\nrepl-ping-replica-period 3600\nrepl-timeout 7200\n";
    let (mut world, shard) = counted(lines);
    pass(&mut world, Duration::from_secs(70));
    assert_eq!(status(&mut world, shard[0], "comparison_equal_cycles"), "0");
    let offset = status(&mut world, shard[0], "master_repl_offset");
    assert_eq!(compare(&mut world, shard[0]), "none");
    assert_eq!(status(&mut world, shard[0], "comparison_equal_cycles"), "1");
    for host in shard {
        assert_eq!(status(&mut world, host, "master_repl_offset"), offset);
    }
    let reply = text(&mut world, shard[1], &["REPLCONF", "COMPARE", "NOW"]);
    assert!(reply.contains("Only a primary"), "{reply}");
}

#[test]
fn node_that_differs_from_the_majority_sets_its_data_aside_and_copies_theirs() {
    for (lines, position) in [("", 0), ("", 1), (SYNCHRONOUS, 0), (SYNCHRONOUS, 2)] {
        let (mut world, shard) = counted(lines);
        let (host, digest) = (shard[position], world.digest_of(shard[0]));
        world.corrupt_memory(host, &WRONG);
        assert_eq!(
            text(&mut world, shard[0], &["REPLCONF", "COMPARE", "NOW"]),
            "OK"
        );
        await_repair(&mut world, host, digest);
        let primary = world.owner_of(b"n").unwrap();
        assert_eq!(primary == shard[0], position != 0);
        pass(&mut world, Duration::from_secs(70));
        assert_eq!(status(&mut world, primary, "comparison_difference"), "none");
        assert_eq!(status(&mut world, primary, "comparison_copies"), "3");
        assert_eq!(increment(&mut world), Some(2));
        let mut others = shard.into_iter().filter(|other| *other != host);
        assert!(others.all(|other| files(&world, other).is_empty()));
    }
}

#[test]
fn tie_changes_no_copy_until_the_third_node_returns() {
    let (mut world, [primary, replica, absent]) = counted("");
    let digest = world.digest_of(primary);
    world.kill(absent);
    world.corrupt_memory(replica, &WRONG);
    let wrong = world.digest_of(replica);
    assert_eq!(compare(&mut world, primary), "tie");
    pass(&mut world, Duration::from_secs(10));
    assert_eq!(
        [primary, replica].map(|host| world.digest_of(host)),
        [digest, wrong]
    );
    world.restart(absent).unwrap();
    await_repair(&mut world, replica, digest);
}

#[test]
fn node_that_has_copied_a_disputed_primary_does_not_break_the_tie() {
    let (mut world, [primary, replica, absent]) = counted("");
    let digest = world.digest_of(replica);
    world.kill(absent);
    world.lose_files(absent, |path| !path.starts_with("nodes.conf"));
    world.corrupt_memory(primary, &WRONG);
    assert_eq!(compare(&mut world, primary), "tie");
    world.restart(absent).unwrap();
    pass(&mut world, Duration::from_secs(20));
    assert_eq!(world.digest_of(absent), world.digest_of(primary));
    assert_eq!(compare(&mut world, primary), "tie");
    // The two wrong copies are a majority of equal ones while the third is away.
    world.suspend_process(replica);
    text(&mut world, primary, &["CLIENT", "KILL", "TYPE", "replica"]);
    pass(&mut world, Duration::from_secs(2));
    assert_eq!(compare(&mut world, primary), "tie");
    world.resume_process(replica).unwrap();
    pass(&mut world, Duration::from_secs(5));
    assert_eq!(text(&mut world, replica, &["CLUSTER", "FAILOVER"]), "OK");
    pass(&mut world, Duration::from_secs(5));
    assert_eq!(compare(&mut world, replica), "tie");
    pass(&mut world, Duration::from_secs(5));
    assert_eq!(world.digest_of(replica), digest);
}

#[test]
fn difference_that_recurs_on_every_primary_ends_its_failovers() {
    let (mut world, _) = counted("set-aside-max-files 0\nrepl-compare-interval 1\n");
    let mut primaries = Vec::new();
    for _ in 0..5 {
        let primary = world.owner_of(b"n").unwrap();
        primaries.push(primary);
        world.corrupt_memory(primary, &WRONG);
        pass(&mut world, Duration::from_secs(30));
    }
    assert!(
        primaries[0] != primaries[1] && primaries[3] == primaries[4],
        "{primaries:?}"
    );
}

#[test]
fn disputed_replica_sets_its_data_aside_before_any_full_resync() {
    let (mut world, [primary, replica, absent]) = counted("");
    world.kill(absent);
    world.corrupt_memory(primary, &WRONG);
    assert_eq!(compare(&mut world, primary), "tie");
    text(&mut world, primary, &["DEBUG", "CHANGE-REPL-ID"]);
    text(&mut world, primary, &["CLIENT", "KILL", "TYPE", "replica"]);
    let digest = world.digest_of(primary);
    await_repair(&mut world, replica, digest);
}

#[test]
fn disputed_replica_sets_its_data_aside_after_a_restart_too() {
    let (mut world, [primary, replica, absent]) = counted("");
    let is_marked = |world: &World| {
        let files = world.files(replica);
        files.iter().any(|(path, _)| path.ends_with(".disputed"))
    };
    world.kill(absent);
    world.corrupt_memory(primary, &WRONG);
    assert_eq!(compare(&mut world, primary), "tie");
    pass(&mut world, Duration::from_secs(2));
    assert!(is_marked(&world));
    world.kill(replica);
    text(&mut world, primary, &["DEBUG", "CHANGE-REPL-ID"]);
    world.restart_all(&[replica, absent]);
    let digest = world.digest_of(primary);
    await_repair(&mut world, replica, digest);
    wait_for(&mut world, "the end of the dispute", |world| {
        !is_marked(world)
    });
}

#[test]
fn mark_of_a_dispute_covers_the_old_and_the_new_dbfilename() {
    let (mut world, [primary, replica, absent]) = counted("enable-protected-configs yes\n");
    world.kill(absent);
    world.corrupt_memory(primary, &WRONG);
    assert_eq!(compare(&mut world, primary), "tie");
    pass(&mut world, Duration::from_secs(1));
    let rename = ["CONFIG", "SET", "dbfilename", "other.rdb"];
    assert_eq!(text(&mut world, replica, &rename), "OK");
    pass(&mut world, Duration::from_secs(1));
    let paths = world.files(replica).into_iter().map(|(path, _)| path);
    let marks = Vec::from_iter(paths.filter(|path| path.contains(".disputed")));
    for name in ["dump.rdb.disputed", "other.rdb.disputed"] {
        assert!(marks.iter().any(|path| path.ends_with(name)), "{marks:?}");
    }
}

#[test]
fn replica_without_room_for_a_set_aside_file_keeps_replicating() {
    let (mut world, [primary, replica, _]) = counted("set-aside-max-files 1\n");
    let digest = world.digest_of(primary);
    world.corrupt_memory(replica, &WRONG);
    assert_eq!(compare(&mut world, primary), "replica");
    await_repair(&mut world, replica, digest);
    pass(&mut world, Duration::from_secs(2));
    world.corrupt_memory(replica, &WRONG);
    assert_eq!(compare(&mut world, primary), "replica");
    pass(&mut world, Duration::from_secs(10));
    assert!(world.is_in_sync(replica) && world.digest_of(replica) != digest);
}

#[test]
fn primary_with_an_unreplicated_write_keeps_its_role() {
    for flag in ["REPL_NONE", "REPL_AOF"] {
        let (mut world, [primary, ..]) = counted("");
        let script = format!("redis.set_repl(redis.{flag}) redis.call('INCR', KEYS[1])");
        text(&mut world, primary, &["EVAL", &script, "1", "n"]);
        assert_eq!(compare(&mut world, primary), "tie");
        pass(&mut world, Duration::from_secs(10));
        assert!(world.is_primary(primary));
    }
}

#[test]
fn writable_replica_takes_no_part() {
    let (mut world, [primary, replica, _]) = counted("");
    assert_eq!(
        text(
            &mut world,
            replica,
            &["CONFIG", "SET", "replica-read-only", "no"]
        ),
        "OK"
    );
    world.corrupt_memory(replica, &WRONG);
    assert_eq!(compare(&mut world, primary), "none");
    assert_eq!(status(&mut world, primary, "comparison_copies"), "2");
}

#[test]
fn node_that_has_copied_a_wrong_primary_before_any_comparison_outvotes_no_older_copy() {
    let (mut world, [primary, replica, late]) = counted("");
    let digest = world.digest_of(replica);
    world.corrupt_memory(primary, &WRONG);
    world.kill(late);
    world.lose_files(late, |path| !path.starts_with("nodes.conf"));
    world.restart(late).unwrap();
    pass(&mut world, Duration::from_secs(10));
    assert_eq!(world.digest_of(late), world.digest_of(primary));
    assert_eq!(compare(&mut world, primary), "tie");
    pass(&mut world, Duration::from_secs(10));
    assert_eq!(world.digest_of(replica), digest);
}
