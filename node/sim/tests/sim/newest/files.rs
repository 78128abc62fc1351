//! A restarted primary ranks its files by their history, and by offset only within one history.

use super::*;

/// Promotes `replica` in place of `primary`, and restarts it at once. If `is_followed` is not set,
/// `primary` has not synchronized with it by then.
fn promote_and_restart(world: &mut World, replica: HostId, primary: HostId, is_followed: bool) {
    if !is_followed {
        block_resync(world, primary);
    }
    fail_over(world, replica);
    if is_followed {
        await_copy(world, primary, replica);
    }
    world.reboot(replica);
    allow_resync(world, primary);
}

#[test]
fn file_of_a_former_shard_does_not_replace_the_current_data() {
    for is_followed in [true, false] {
        in_each_mode(4, |world| {
            write(world, A, "b", &large(), 1);
            ok(world, D, "SAVE");
            ok(world, B, "SET c new");
            attach(world, D, B);
            promote_and_restart(world, D, B, is_followed);
            assert_kept(world, "c");
        });
    }
}

#[test]
fn flushed_file_of_a_former_shard_does_not_replace_the_current_data() {
    let mut world = cluster(4, RDB, false);
    write(&mut world, A, "b", &large(), 1);
    ok(&mut world, A, "FLUSHALL");
    ok(&mut world, B, "SET c new");
    merge(&mut world);
    promote_and_restart(&mut world, A, B, true);
    assert_kept(&mut world, "c");
}

#[test]
fn file_with_abandoned_writes_does_not_replace_a_later_history() {
    for is_followed in [true, false] {
        let mut world = cluster(4, RDB, false);
        world.isolate(A);
        ok(&mut world, A, &format!("SET b {}", large()));
        ok(&mut world, A, "SAVE");
        await_promotion(&mut world, &[D]);
        world.network_mut().heal();
        await_copy(&mut world, A, D);
        write(&mut world, D, "b", "new", 1);
        promote_and_restart(&mut world, A, D, is_followed);
        assert_eq!(assert_kept(&mut world, "b"), D);
    }
}

#[test]
fn file_without_a_position_does_not_replace_a_later_history() {
    let mut world = cluster(4, "propagation-error-behavior ignore\n", false);
    write(&mut world, A, "b", "old", 1);
    // A replica that has diverged saves no position.
    world.cmd(A, "DEBUG REPLICATE INCR b");
    world.advance_ms(100);
    ok(&mut world, D, "SAVE");
    ok(&mut world, A, "DEBUG CHANGE-REPL-ID");
    world.reset_replication_link(D).unwrap();
    write(&mut world, A, "b", "new", 1);
    fail_over(&mut world, D);
    await_copy(&mut world, A, D);
    world.reboot(D);
    assert_eq!(assert_kept(&mut world, "b"), A);
}

#[test]
fn file_of_another_shard_is_not_discarded_for_a_replica_without_keys() {
    let mut world = cluster(4, RDB, false);
    write(&mut world, A, "b", "saved", 1);
    ok(&mut world, D, "SAVE");
    attach(&mut world, D, B);
    promote_and_restart(&mut world, D, B, true);
    world.advance_ms(100);
    world.wait_for(30_000, World::is_fully_healthy);
    assert!(world.is_primary(D) && world.logged(D, "Found keys in slots 3300"));
    assert_eq!(world.run(D, &["ASKING", "GET b"]), "$5\r\nsaved\r\n");
}

#[test]
fn empty_aof_of_a_shard_without_writes_is_not_taken_for_lost_data() {
    let mut world = cluster(4, AOF, false);
    world.kill(D);
    world.reboot(A);
    world.wait_for(20_000, |it| it.logged(A, "not all replicas connected"));
    world.wait_for(20_000, World::is_healthy);
    ok(&mut world, A, "SET b 1");
}

#[test]
fn truncated_aof_is_served_if_the_files_of_the_replicas_are_removed() {
    let mut world = cluster(4, AOF, false);
    write(&mut world, A, "b", "new", 1);
    let mut files = world.files(A).into_iter();
    let (path, len) = files.rfind(|it| it.0.ends_with(".incr.aof")).unwrap();
    assert_eq!(world.run(A, &["FLUSHALL", "WAIT 1 0"]), ":1\r\n");
    world.crash_all(&[D, A], shoal_sim::Loss::Nothing);
    world.truncate_file(A, &path, len);
    world.restart(A).unwrap();
    world.restart_empty(D);
    assert_eq!(assert_kept(&mut world, "b"), A);
}

#[test]
fn stall_of_a_restarted_primary_does_not_end_its_wait_for_a_newer_replica() {
    // No other primary can replace the only one while it is stalled.
    let mut world = preconfigured(1, 2, 1, RDB);
    write(&mut world, A, "b", "old", 1);
    ok(&mut world, A, "SAVE");
    write(&mut world, A, "b", "new", 1);
    world.reboot(A);
    world.wait_for(1000, |world| world.logged(A, "Checking whether a replica"));
    world.suspend_process(A);
    world.advance_ms(30_000);
    world.resume_process(A).unwrap();
    assert_eq!(assert_kept(&mut world, "b"), B);
}
