//! A restarted primary knows every node that has a copy, and promotes the one with the newest.

use shoal_sim::Loss;

use super::*;

#[test]
fn primary_that_restarts_after_its_promotion_waits_for_its_predecessor() {
    in_each_mode(4, |world| {
        ok(world, D, "SAVE");
        write(world, A, "b", "new", 1);
        // A never learns of the failover before the restart, so D has no known replica.
        ok(world, D, "CONFIG SET appendfsync no");
        world.isolate(A);
        ok(world, D, "CLUSTER FAILOVER FORCE");
        await_promotion(world, &[D]);
        world.crash(D, Loss::Unsynced);
        world.restart(D).unwrap();
        world.advance_ms(300);
        world.network_mut().heal();
        assert_kept(world, "b");
    });
}

#[test]
fn primary_that_restarts_after_a_manual_failover_keeps_the_replicated_write() {
    in_each_mode(4, |world| {
        fail_over(world, D);
        write(world, D, "b", "new", 1);
        world.reboot(D);
        assert_kept(world, "b");
    });
}

#[test]
fn primary_that_restarts_after_an_automatic_failover_keeps_the_data() {
    in_each_mode(7, |world| {
        write(world, A, "b", "new", 2);
        world.kill(A);
        let primary = await_promotion(world, &[D, G]);
        world.reboot(primary);
        world.restart(A).unwrap();
        assert_kept(world, "b");
    });
}

#[test]
fn primary_that_restarts_after_a_merge_keeps_the_migrated_keys() {
    in_each_mode(3, |world| {
        ok(world, A, "SET b new");
        merge(world);
        world.reboot(B);
        assert_kept(world, "b");
    });
}

#[test]
fn first_replica_of_an_idle_primary_counts_as_a_copy() {
    in_each_mode(4, |world| {
        ok(world, B, "SET c new");
        attach(world, D, B);
        world.reboot(B);
        assert_kept(world, "c");
    });
}

#[test]
fn new_replica_gets_no_copy_until_nodes_conf_of_the_primary_lists_it() {
    let mut world = cluster(4, NO_FILES, false);
    ok(&mut world, B, "SET c new");
    world.suspend_disk(B);
    let command = format!("CLUSTER REPLICATE {}", id(&world, B));
    ok(&mut world, D, &command);
    world.advance_ms(500);
    assert!(!world.is_in_sync(D));
    world.resume_disk(B).unwrap();
    await_copy(&mut world, D, B);
    world.crash(B, Loss::Unsynced);
    world.restart(B).unwrap();
    assert_eq!(assert_kept(&mut world, "c"), D);
}

#[test]
fn new_replica_gets_no_copy_while_its_announcement_is_lost() {
    let mut world = cluster(4, NO_FILES, false);
    ok(&mut world, B, "SET c new");
    ok(&mut world, B, "DEBUG DROP-CLUSTER-PACKET-FILTER -2");
    let command = format!("CLUSTER REPLICATE {}", id(&world, B));
    ok(&mut world, D, &command);
    world.advance_ms(300);
    assert!(!world.is_in_sync(D));
    ok(&mut world, B, "DEBUG DROP-CLUSTER-PACKET-FILTER -1");
    await_copy(&mut world, D, B);
    world.reboot(B);
    assert_eq!(assert_kept(&mut world, "c"), D);
}

#[test]
fn replica_with_a_torn_aof_counts_as_a_copy() {
    let mut world = cluster(4, AOF, false);
    write(&mut world, A, "b", "old", 1);
    write(&mut world, A, "b", "new", 1);
    world.advance_ms(100);
    world.crash_all(&[A, D], Loss::Nothing);
    let mut files = world.files(D).into_iter();
    let (path, len) = files.rfind(|it| it.0.ends_with(".incr.aof")).unwrap();
    world.truncate_file(D, &path, len - 3);
    world.restart(D).unwrap();
    world.restart_empty(A);
    assert_eq!(assert_kept(&mut world, "b"), D);
}

#[test]
fn replica_that_restarts_from_a_file_of_its_former_shard_is_not_promoted() {
    let mut world = cluster(5, NO_FILES, false);
    write(&mut world, B, "c", &large(), 1);
    ok(&mut world, E, "SAVE");
    attach(&mut world, E, A);
    write(&mut world, A, "b", "new", 2);
    world.advance_ms(200);
    world.crash_all(&[A, E], Loss::Nothing);
    world.restart_all(&[A, E]);
    assert_eq!(assert_kept(&mut world, "b"), D);
}

#[test]
fn replica_that_restarts_from_a_file_of_its_former_shard_wins_no_election() {
    let mut world = cluster(4, "cluster-replica-validity-factor 0\n", false);
    write(&mut world, A, "b", "old", 1);
    ok(&mut world, D, "SAVE");
    ok(&mut world, B, "SET c new");
    attach(&mut world, D, B);
    ok(&mut world, B, "SAVE");
    world.advance_ms(200);
    world.crash_all(&[B, D], Loss::Nothing);
    world.restart(D).unwrap();
    world.advance_ms(10_000);
    world.restart(B).unwrap();
    assert_eq!(assert_kept(&mut world, "c"), B);
}

#[test]
fn new_replica_takes_over_from_a_primary_that_fails_while_its_snapshot_is_loaded() {
    for has_voters in [false, true] {
        let conf = "repl-diskless-load disabled\nkey-load-delay 300000\n";
        let mut world = cluster(4, conf, has_voters);
        ok(&mut world, B, "MSET c new {c}1 1 {c}2 2");
        let command = format!("CLUSTER REPLICATE {}", id(&world, B));
        ok(&mut world, D, &command);
        let is_loading = |world: &World| world.data(D).unwrap().replication_status().loading;
        world.wait_for(20_000, is_loading);
        world.crash(B, Loss::Nothing);
        world.advance_ms(100);
        assert!(is_loading(&world));
        await_promotion(&mut world, &[D]);
        world.restart(B).unwrap();
        assert_eq!(assert_kept(&mut world, "c"), D);
    }
}

#[test]
fn later_history_outranks_a_higher_offset_among_replicas() {
    let mut world = cluster(7, NO_FILES, false);
    block_resync(&mut world, A);
    world.isolate(A);
    ok(&mut world, A, &format!("SET b {}", large()));
    let first = await_promotion(&mut world, &[D, G]);
    let second = if first == D { G } else { D };
    world.network_mut().heal();
    world.wait_for(20_000, |it| it.is_healthy() && it.is_in_sync(second));
    write(&mut world, first, "b", "new", 1);
    block_resync(&mut world, first);
    fail_over(&mut world, second);
    world.reboot(second);
    for host in [A, first] {
        allow_resync(&mut world, host);
    }
    assert_eq!(assert_kept(&mut world, "b"), first);
}

#[test]
fn restart_does_not_make_the_file_of_a_former_primary_rank_as_new() {
    let mut world = cluster(7, RDB, false);
    write(&mut world, A, "b", "old", 2);
    // The file that `FLUSHALL` saves has no exact position.
    ok(&mut world, A, "FLUSHALL");
    world.wait_for(1000, |it| {
        it.files(A).iter().any(|it| it.0.ends_with("dump.rdb"))
    });
    write(&mut world, A, "b", "new", 2);
    block_resync(&mut world, G);
    ok(&mut world, G, "CONFIG SET cluster-replica-no-failover yes");
    world.kill_and_await_promotion(A, D);
    world.append_conf(A, "masteruser nobody\nmasterauth wrong\n");
    // A loads its file as a primary, and learns of the failover only then.
    world.isolate(A);
    world.restart(A).unwrap();
    world.advance_ms(300);
    world.network_mut().heal();
    world.wait_for(20_000, |it| it.is_healthy() && !it.is_primary(A));
    ok(&mut world, G, "CONFIG SET cluster-replica-no-failover no");
    world.kill(D);
    world.restart_empty(D);
    for host in [A, G] {
        allow_resync(&mut world, host);
    }
    assert_eq!(assert_kept(&mut world, "b"), G);
}

#[test]
fn primary_that_was_reset_recognizes_the_copy_of_its_new_replica() {
    let mut world = preconfigured(1, 2, 1, NO_FILES);
    for host in [B, A] {
        ok(&mut world, host, "CLUSTER RESET HARD");
    }
    ok(&mut world, A, "CLUSTER ADDSLOTSRANGE 0 16383");
    ok(&mut world, B, &format!("CLUSTER MEET {A} 7000"));
    world.wait_for(20_000, World::is_healthy);
    ok(&mut world, A, "SET b new");
    attach(&mut world, B, A);
    world.reboot(A);
    assert_eq!(assert_kept(&mut world, "b"), B);
}
