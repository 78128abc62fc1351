//! Data files record which part of the replication stream they hold.

use shoal_sim::Loss;

use super::restarts::{EVERYSEC, RDB, shut_down};
use super::*;

fn version(world: &mut World, host: HostId) -> Option<(u64, u64)> {
    let mut number = |name| field(world, host, name).parse().ok();
    number("copy_epoch").zip(number("copy_offset"))
}

fn full_resyncs(world: &mut World, host: HostId) -> u64 {
    let info = world.cmd(host, "INFO stats");
    info_field(&info, "sync_full").parse().unwrap()
}

/// Waits until all nodes have the same data, and returns the primary.
fn converge(world: &mut World) -> HostId {
    world.advance_ms(100);
    world.wait_for(30_000, World::is_fully_healthy);
    world.advance_ms(100);
    for host in [B, C] {
        assert_eq!(world.digest_of(host), world.digest_of(A));
    }
    world.owner_of(b"key").unwrap()
}

fn restart_all(world: &mut World, loss: Loss) {
    world.crash_all(&[A, B, C], loss);
    world.restart_all(&[A, B, C]);
    world.advance_ms(5000);
}

#[test]
fn primary_that_is_demoted_while_loading_keeps_keys_with_extended_ttls() {
    let mut world = shard(RDB);
    for key in 0..50 {
        ok(&mut world, A, &format!("SET {key} 1 EX 15"));
    }
    shut_down(&mut world, A, "SHUTDOWN");
    let primary = await_primary(&mut world, &[B, C]);
    for key in 0..50 {
        assert_eq!(
            call(&mut world, primary, &format!("PERSIST {key}")),
            ":1\r\n"
        );
    }
    world.advance_ms(15_000);
    world.append_conf(A, "key-load-delay 50000\n");
    world.restart(A).unwrap();
    converge(&mut world);
    assert_eq!(full_resyncs(&mut world, primary), 0);
}

#[test]
fn rewrite_after_an_interrupted_resync_keeps_the_complete_aof() {
    let mut world = pair(&format!(
        "{ALWAYS}repl-diskless-load disabled\nenable-debug-command yes\n"
    ));
    for key in 0..50 {
        ok(&mut world, A, &format!("SET {key} {}", "x".repeat(10_000)));
    }
    let digest = world.digest_of(A);
    ok(&mut world, B, "CONFIG SET key-load-delay 100000");
    ok(
        &mut world,
        A,
        "CONFIG SET rdb-key-save-delay 100000 rdbcompression no repl-diskless-sync yes",
    );
    ok(&mut world, A, "DEBUG CHANGE-REPL-ID");
    world.cmd(A, "CLIENT KILL TYPE replica");
    until(&mut world, |world| world.digest_of(B) != digest);
    world.kill(A);
    // A change of the primary's address interrupts the load.
    let message = shoal_core::ToData::BecomeReplicaOf {
        primary: world.view(B).myself().primary.unwrap(),
        host: A.to_string(),
        port: 1,
    };
    world.with_planes(B, |_, data, now| data.handle_control(now, message));
    world.advance_ms(10_000);
    assert_eq!(version(&mut world, B), None);
    assert!(call(&mut world, B, "BGREWRITEAOF").starts_with('+'));
    world.advance_ms(1000);
    world.reboot(B);
    world.restart(A).unwrap();
    let primary = await_primary(&mut world, &[A, B]);
    assert_eq!(world.digest_of(primary), digest);
}

#[test]
fn clean_restart_from_an_aof_resyncs_partially() {
    for is_sync in [false, true] {
        for host in [A, B] {
            let conf = format!("{EVERYSEC}repl-ping-replica-period 1\ncluster-databases 2\n");
            let mut world = plain_cluster(3, 1, &conf);
            if is_sync {
                enable(&mut world, SyncMode::Yes);
            }
            world.run(A, &["SELECT 1", "INCR key"]);
            world.advance_ms(2500);
            ok(&mut world, A, "CONFIG RESETSTAT");
            shut_down(&mut world, host, "SHUTDOWN");
            world.restart(host).unwrap();
            assert_eq!(converge(&mut world), A);
            assert_eq!(world.run(A, &["SELECT 1", "INCR key"]), ":2\r\n");
            converge(&mut world);
            assert_eq!(full_resyncs(&mut world, A), 0, "{is_sync} {host:?}");
        }
    }
}

#[test]
fn copy_version_after_a_power_loss_ranks_the_outdated_replica_last() {
    for conf in [EVERYSEC, RDB] {
        let mut world = shard(conf);
        ok(&mut world, A, "SET key 1");
        ok(&mut world, C, "SAVE");
        world.advance_ms(2000);
        world.kill(C);
        world.advance_ms(5000);
        ok(&mut world, A, "SET key 2");
        ok(&mut world, A, "SAVE");
        ok(&mut world, B, "SAVE");
        world.advance_ms(2000);
        restart_all(&mut world, Loss::Unsynced);
        let [a, b, c] = [A, B, C].map(|host| version(&mut world, host));
        assert!(c.is_some() && c < a && c < b, "{conf}{a:?} {b:?} {c:?}");

        for host in [A, B, C] {
            ok(&mut world, host, "SAVE");
            call(&mut world, host, "BGREWRITEAOF");
        }
        world.advance_ms(1000);
        restart_all(&mut world, Loss::Unsynced);
        assert_eq!([A, B, C].map(|host| version(&mut world, host)), [a, b, c]);
    }
}

#[test]
fn copy_version_ranks_a_later_epoch_above_a_higher_offset() {
    let mut world = shard(EVERYSEC);
    world.isolate(A);
    let client = opted_out(&mut world, A);
    assert_eq!(
        world.ask(client, &format!("SET key {}", "x".repeat(5000))),
        OK
    );
    let primary = await_primary(&mut world, &[B, C]);
    world.advance_ms(3000);
    ok(&mut world, primary, "SET key 2");
    world.advance_ms(2000);
    restart_all(&mut world, Loss::Unsynced);
    let [a, b, c] = [A, B, C].map(|host| version(&mut world, host).unwrap());
    assert!(a.1 > b.1 && a < b && a < c, "{a:?} {b:?} {c:?}");
}

/// Returns a shard without synchronous replication, whose crashed primary A has lost `SET key new`.
fn with_outdated_primary(conf: &str) -> World {
    let mut world = plain_cluster(3, 1, conf);
    ok(&mut world, A, "SET key old PX 3000");
    ok(&mut world, A, "SAVE");
    world.advance_ms(2000);
    ok(&mut world, A, "CONFIG SET appendfsync no");
    assert_eq!(world.run(A, &["SET key new", "WAIT 2 0"]), ":2\r\n");
    world.crash(A, Loss::Unsynced);
    world
}

#[test]
fn primary_with_older_files_yields_to_a_replica() {
    for conf in [RDB, EVERYSEC] {
        let mut world = with_outdated_primary(conf);
        world.restart(A).unwrap();
        let primary = converge(&mut world);
        assert_eq!(call(&mut world, primary, "GET key"), bulk("new"), "{conf}");
    }
}

#[test]
fn primary_with_older_files_stays_if_patience_is_zero() {
    let mut world = with_outdated_primary("cluster-lost-data-patience 0\n");
    world.restart(A).unwrap();
    assert_eq!(converge(&mut world), A);
}

#[test]
fn primary_with_files_waits_one_node_timeout_for_absent_replicas() {
    let mut world = with_outdated_primary(RDB);
    world.kill(B);
    world.kill(C);
    world.restart(A).unwrap();
    world.advance_ms(3000);
    assert!(world.logged(A, "not all replicas connected"));
    ok(&mut world, A, "SET key 1");
}

/// Keeps `replica` from reconnecting to its primary, so that it keeps its data and its history.
fn block_resync(world: &mut World, replica: HostId) {
    ok(
        world,
        replica,
        "CONFIG SET masterauth wrong masteruser nobody",
    );
}

fn allow_resync(world: &mut World, replica: HostId) {
    let reply = world.command(
        replica,
        &["CONFIG", "SET", "masterauth", "", "masteruser", ""],
    );
    assert_eq!(reply.unwrap(), OK.as_bytes());
}

#[test]
fn primary_whose_file_is_several_histories_old_yields_to_a_replica() {
    let mut world = plain_cluster(3, 1, &format!("{RDB}enable-debug-command yes\n"));
    ok(&mut world, A, "SET key old");
    shut_down(&mut world, A, "SHUTDOWN");
    world.restart(A).unwrap();
    assert_eq!(converge(&mut world), A);
    assert_eq!(world.run(A, &["SET key new", "WAIT 2 0"]), ":2\r\n");
    world.reboot(A);
    let primary = converge(&mut world);
    assert_eq!(call(&mut world, primary, "GET key"), bulk("new"));
}

#[test]
fn restarted_primary_does_not_yield_to_the_data_of_another_shard() {
    // A has the key `b` and the replica C. B has the key `a` and the replica D.
    let mut world = plain_cluster(4, 2, &format!("{RDB}cluster-allow-replica-migration no\n"));
    ok(&mut world, A, "SET b 1");
    ok(&mut world, B, &format!("SET a {}", "x".repeat(5000)));
    world.advance_ms(100);
    block_resync(&mut world, D);
    let primary = id(&world, A);
    ok(&mut world, D, &format!("CLUSTER REPLICATE {primary}"));
    world.advance_ms(3000);
    shut_down(&mut world, A, "SHUTDOWN NOW");
    world.restart(A).unwrap();
    allow_resync(&mut world, D);
    world.advance_ms(5000);
    assert_eq!(call(&mut world, A, "GET b"), bulk("1"));
}

#[test]
fn restarted_primary_does_not_yield_to_an_abandoned_history() {
    let mut world = plain_cluster(3, 1, RDB);
    world.add_voters(&[A, B, C]).unwrap();
    block_resync(&mut world, A);
    world.isolate(A);
    ok(&mut world, A, &format!("SET key {}", "x".repeat(5000)));
    world.wait_for(20_000, |it| it.is_primary(B) || it.is_primary(C));
    let primary = if world.is_primary(B) { B } else { C };
    world.network_mut().heal();
    world.advance_ms(3000);
    ok(&mut world, primary, "SET key new");
    shut_down(&mut world, primary, "SHUTDOWN NOW");
    world.restart(primary).unwrap();
    allow_resync(&mut world, A);
    assert_eq!(converge(&mut world), primary);
    assert_eq!(call(&mut world, primary, "GET key"), bulk("new"));
}

#[test]
fn primary_that_restarts_twice_without_data_still_yields() {
    for conf in [RDB, EVERYSEC] {
        let mut world = with_outdated_primary(conf);
        world.lose_files(A, |path| path != "nodes.conf");
        world.restart(A).unwrap();
        world.advance_ms(100);
        shut_down(&mut world, A, "SHUTDOWN");
        world.restart(A).unwrap();
        let primary = converge(&mut world);
        assert_eq!(call(&mut world, primary, "GET key"), bulk("new"), "{conf}");
    }
}

#[test]
fn consumers_do_not_count_as_replicas_of_a_restarted_primary() {
    let mut world = with_outdated_primary(RDB);
    for replica in [B, C] {
        block_resync(&mut world, replica);
    }
    world.restart(A).unwrap();
    world.advance_ms(100);
    for port in [0, 1, 7000] {
        let port = format!("REPLCONF listening-port {port}");
        assert!(world.run(A, &[&port, "PSYNC ? -1"]).starts_with('-'));
    }
    world.advance_ms(300);
    for replica in [B, C] {
        allow_resync(&mut world, replica);
    }
    let primary = converge(&mut world);
    assert_eq!(call(&mut world, primary, "GET key"), bulk("new"));
}

#[test]
fn restarted_primary_does_not_yield_to_a_replica_without_failover() {
    let mut world = with_outdated_primary("cluster-replica-no-failover yes\n");
    world.restart(A).unwrap();
    assert_eq!(converge(&mut world), A);
}

#[test]
fn slow_final_save_does_not_put_the_replicas_ahead() {
    let mut world = plain_cluster(3, 1, &format!("{RDB}repl-ping-replica-period 1\n"));
    ok(&mut world, A, "SET key 1");
    world.suspend_disk(A);
    world.cmd(A, "SHUTDOWN");
    world.advance_ms(1500);
    world.resume_disk(A).unwrap();
    until(&mut world, |world| !world.is_running(A));
    world.restart(A).unwrap();
    assert_eq!(converge(&mut world), A);
}

#[test]
fn replica_that_ignored_a_failed_command_is_repaired_by_a_restart() {
    let conf = format!("{EVERYSEC}propagation-error-behavior ignore\nenable-debug-command yes\n");
    let mut world = plain_cluster(3, 1, &conf);
    ok(&mut world, A, "SET key text");
    world.cmd(A, "DEBUG REPLICATE INCR key");
    world.advance_ms(2000);
    ok(&mut world, A, "CONFIG RESETSTAT");
    assert!(world.is_in_sync(B));
    shut_down(&mut world, B, "SHUTDOWN");
    world.restart(B).unwrap();
    converge(&mut world);
    assert_eq!(full_resyncs(&mut world, A), 1);
}

#[test]
fn absent_replica_does_not_resume_within_the_failover_command() {
    let mut world = plain_cluster(3, 1, RDB);
    world.add_voters(&[A, B, C]).unwrap();
    ok(&mut world, A, "SAVE");
    assert_eq!(world.run(A, &["SET key 1", "WAIT 2 0"]), ":2\r\n");
    block_resync(&mut world, B);
    world.reset_replication_link(B).unwrap();
    assert_eq!(world.run(A, &["SET key 2", "WAIT 1 0"]), ":1\r\n");
    block_resync(&mut world, C);
    world.kill(A);
    allow_resync(&mut world, B);
    world.restart(A).unwrap();
    world.wait_for(20_000, |it| it.is_primary(B));
    allow_resync(&mut world, C);
    assert_eq!(converge(&mut world), B);
    assert!(!world.logged(C, "Successful partial resynchronization"));
}

#[test]
fn failover_command_has_a_new_id_although_all_replicas_have_reported() {
    let mut world = plain_cluster(3, 1, RDB);
    world.add_voters(&[A, B, C]).unwrap();
    ok(&mut world, A, "SAVE");
    assert_eq!(world.run(A, &["SET key 1", "WAIT 2 0"]), ":2\r\n");
    let info = world.run(A, &["INFO replication"]);
    let replid = &info.split_once("master_replid:").unwrap().1[..40];
    world.kill(A);
    world.restart(A).unwrap();
    world.wait_for(20_000, |it| it.is_primary(B) || it.is_primary(C));
    let primary = converge(&mut world);
    assert!(world.logged(A, "Sending CLUSTER FAILOVER FORCE"));
    // A change capture that was ahead of both replicas could otherwise resume within that command.
    assert!(!world.run(primary, &["INFO replication"]).contains(replid));
}

#[test]
fn newer_replica_takes_over_whatever_the_time_limit_of_a_failover() {
    for (limit_ms, outage_ms) in [(400, 1000), (20_000, 6000)] {
        let options = format!(
            "{RDB}\ncluster-lost-data-patience 2\ncluster-manual-failover-timeout {limit_ms}\n"
        );
        let mut world = plain_cluster(3, 1, &options);
        world.add_voters(&[A, B, C]).unwrap();
        ok(&mut world, C, "CONFIG SET cluster-replica-no-failover yes");
        ok(&mut world, A, "SAVE");
        assert_eq!(world.run(A, &["SET key new", "WAIT 2 0"]), ":2\r\n");
        world.kill(A);
        world.restart(A).unwrap();
        world.wait_for(5000, |it| {
            it.logged(A, "Checking whether a replica is ahead")
        });
        world.advance_ms(1400);
        // Only A can vote for now.
        world.suspend_process(C);
        world.suspend_disk(B);
        world.wait_for(5000, |it| it.logged(A, "Sending CLUSTER FAILOVER FORCE"));
        world.advance_ms(outage_ms);
        world.resume_disk(B).unwrap();
        world.resume_process(C).unwrap();
        let primary = converge(&mut world);
        assert!(!world.logged(A, "may be outdated"), "{}", world.log());
        assert_eq!(call(&mut world, primary, "GET key"), bulk("new"));
    }
}

#[test]
fn primary_without_a_majority_keeps_waiting_for_its_replicas() {
    let mut world = plain_cluster(3, 1, RDB);
    world.add_voters(&[A, B, C]).unwrap();
    ok(&mut world, A, "SAVE");
    assert_eq!(world.run(A, &["SET key new", "WAIT 2 0"]), ":2\r\n");
    world.kill(A);
    for replica in [B, C] {
        shut_down(&mut world, replica, "SHUTDOWN");
    }
    world.restart(A).unwrap();
    world.advance_ms(15_000);
    world.restart_all(&[B, C]);
    let primary = converge(&mut world);
    assert_eq!(call(&mut world, primary, "GET key"), bulk("new"));
}

#[test]
fn primary_whose_aof_skips_a_write_still_yields_to_a_replica() {
    let mut world = plain_cluster(3, 1, EVERYSEC);
    let script = "redis.set_repl(redis.REPL_REPLICA) redis.call('SET', KEYS[1], 1)";
    world.command(A, &["EVAL", script, "1", "skipped"]);
    ok(&mut world, A, "SET key old");
    world.advance_ms(2000);
    ok(&mut world, A, "CONFIG SET appendfsync no");
    assert_eq!(world.run(A, &["SET key new", "WAIT 2 0"]), ":2\r\n");
    world.crash(A, Loss::Unsynced);
    world.restart(A).unwrap();
    let primary = converge(&mut world);
    assert_eq!(call(&mut world, primary, "GET key"), bulk("new"));
}

#[test]
fn yielding_primary_refuses_reads_even_if_they_are_allowed_when_down() {
    let mut world = with_outdated_primary("cluster-allow-reads-when-down yes\n");
    world.restart(A).unwrap();
    world.advance_ms(100);
    fails(&mut world, A, "GET key", "CLUSTERDOWN");
}
