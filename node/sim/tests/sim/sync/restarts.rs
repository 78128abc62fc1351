//! A restarted node is electable only if it can prove that it has kept its data.

use core::time::Duration;

use shoal_sim::Loss;

use super::failover::refusal;
use super::*;

pub(super) const RDB: &str = "save 3600 1\n";
pub(super) const EVERYSEC: &str = "appendonly yes\nappendfsync everysec\n";

pub(super) fn shut_down(world: &mut World, host: HostId, command: &str) {
    world.cmd(host, command);
    until(world, |world| !world.is_running(host));
}

fn clean_shutdown(world: &mut World) {
    shut_down(world, B, "SHUTDOWN");
}

fn power_loss(world: &mut World) {
    world.crash(B, Loss::Unsynced);
}

/// Returns the path and length of the file of B whose name ends with `suffix`.
fn file(world: &World, suffix: &str) -> (String, usize) {
    let mut files = world.files(B).into_iter();
    files
        .rfind(|(path, _)| path.ends_with(suffix))
        .expect(suffix)
}

/// Returns whether the replica B has the same incarnation after `stop` and a restart.
fn keeps_incarnation(conf: &str, stop: impl FnOnce(&mut World)) -> bool {
    let mut world = shard(conf);
    ok(&mut world, A, "SET key 1");
    let before = field(&mut world, B, "sync_incarnation");
    stop(&mut world);
    world.restart(B).unwrap();
    until(&mut world, |world| {
        world.is_in_sync(B) && field(world, B, "sync_state") == "member"
    });
    assert_eq!(world.digest_of(B), world.digest_of(A));
    field(&mut world, B, "sync_incarnation") == before
}

#[test]
fn clean_shutdown_keeps_the_incarnation_only_with_persistence() {
    for conf in [RDB, EVERYSEC, ALWAYS] {
        assert!(keeps_incarnation(conf, clean_shutdown), "{conf}");
    }
    assert!(!keeps_incarnation("", clean_shutdown));
    assert!(!keeps_incarnation(RDB, |world| shut_down(
        world,
        B,
        "SHUTDOWN NOSAVE"
    )));
}

#[test]
fn shutdown_between_long_read_only_scripts_keeps_the_incarnation() {
    let stop = |world: &mut World| {
        let client = world.client(B);
        world.send(client, b"CLIENT SYNC-REPLICATION OFF\r\n");
        let script = "EVAL_RO \"for _ = 1, 2e7 do end\" 0\r\n";
        world.send(client, script.repeat(5).as_bytes());
        let operator = world.client(B);
        world.send(operator, b"SHUTDOWN\r\n");
        until(world, |world| !world.is_running(B));
    };
    assert!(keeps_incarnation(EVERYSEC, stop));
}

#[test]
fn clean_shutdown_at_any_step_of_a_rewrite_keeps_the_incarnation() {
    for millis in (0..40).step_by(2) {
        let stop = |world: &mut World| {
            // The rewritten AOF is smaller than the old one.
            ok(world, A, &format!("SET key {}", "x".repeat(2000)));
            ok(world, A, "SET key 2");
            let client = world.client(B);
            world.send(client, b"BGREWRITEAOF\r\n");
            world.advance_ms(millis);
            let client = world.client(B);
            world.send(client, b"SHUTDOWN\r\n");
            until(world, |world| !world.is_running(B));
        };
        assert!(keeps_incarnation(ALWAYS, stop), "after {millis} ms");
    }
}

/// A rewrite that ends before the exit would shrink the files whose size the shutdown has recorded.
#[test]
fn no_rewrite_starts_while_a_shutdown_finishes_the_aof() {
    for command in ["CONFIG SET auto-aof-rewrite-min-size 1kb", "BGREWRITEAOF"] {
        let stop = |world: &mut World| {
            let (last_file, _) = file(world, ".incr.aof");
            world.suspend_disk(B);
            ok(world, A, &format!("SET key {}", "x".repeat(2000)));
            let operator = world.client(B);
            world.send(operator, b"SHUTDOWN\r\n");
            world.advance_ms(10);
            world.cmd(B, command);
            world.advance_ms(200);
            world.resume_disk(B).unwrap();
            until(world, |world| !world.is_running(B));
            assert_eq!(file(world, ".incr.aof").0, last_file, "{command}");
        };
        assert!(keeps_incarnation(&format!("{EVERYSEC}{RDB}"), stop));
    }
}

#[test]
fn crash_keeps_the_incarnation_only_with_appendfsync_always() {
    assert!(keeps_incarnation(ALWAYS, power_loss));
    let unsynced_rewrite = format!("{ALWAYS}no-appendfsync-on-rewrite yes\n");
    for conf in ["", RDB, EVERYSEC, &unsynced_rewrite] {
        assert!(!keeps_incarnation(conf, power_loss), "{conf}");
        assert!(!keeps_incarnation(conf, |world| world.kill(B)), "{conf}");
    }
}

#[test]
fn proof_of_a_clean_shutdown_is_valid_only_once() {
    for conf in [RDB, EVERYSEC] {
        let stop = |world: &mut World| {
            clean_shutdown(world);
            world.restart(B).unwrap();
            world.wait_for(5000, |world| world.is_in_sync(B));
            ok(world, A, "SET key 2");
            power_loss(world);
        };
        assert!(!keeps_incarnation(conf, stop), "{conf}");
    }
}

#[test]
fn shutdown_at_any_moment_of_startup_keeps_the_incarnation() {
    for conf in [RDB, EVERYSEC, ALWAYS] {
        let stop = |world: &mut World| {
            clean_shutdown(world);
            for step in 0..100 {
                world.restart(B).unwrap();
                world.run_for(Duration::from_micros(100 * step)).unwrap();
                until(world, |world| {
                    // `World::command` would complete the pending disk operations first.
                    if let Some(client) = world.connect(B) {
                        world.send(client, b"SHUTDOWN\r\n");
                    }
                    !world.is_running(B)
                });
            }
        };
        assert!(keeps_incarnation(conf, stop), "{conf}");
    }
}

#[test]
fn missing_file_loses_the_incarnation() {
    for (conf, part) in [
        (RDB, ".rdb"),
        (RDB, ".incarnation"),
        (EVERYSEC, "appendonlydir"),
    ] {
        let stop = |world: &mut World| {
            clean_shutdown(world);
            world.lose_files(B, |it| it.contains(part));
        };
        assert!(!keeps_incarnation(conf, stop), "{part}");
    }
    let stop = |world: &mut World| {
        power_loss(world);
        world.lose_files(B, |it| it.contains("appendonlydir"));
    };
    assert!(!keeps_incarnation(ALWAYS, stop));
}

#[test]
fn truncation_after_a_clean_shutdown_loses_the_incarnation() {
    for conf in [EVERYSEC, ALWAYS] {
        for suffix in [".incr.aof", ".incarnation"] {
            let stop = |world: &mut World| {
                clean_shutdown(world);
                let (path, len) = file(world, suffix);
                world.truncate_file(B, &path, len - 3);
            };
            assert!(!keeps_incarnation(conf, stop), "{conf}{suffix}");
        }
    }
}

/// Unlike a replica, a new primary still has the base file that it created at its first start.
#[test]
fn truncation_of_an_aof_that_was_never_rewritten_loses_the_incarnation() {
    for (removed, is_kept) in [(0, true), (1, false)] {
        let mut world = shard(ALWAYS);
        ok(&mut world, A, "SET key 1");
        let before = field(&mut world, A, "sync_incarnation");
        shut_down(&mut world, A, "SHUTDOWN");
        let mut files = world.files(A).into_iter();
        let (path, len) = files.find(|(it, _)| it.ends_with(".1.incr.aof")).unwrap();
        world.truncate_file(A, &path, len - removed);
        world.restart(A).unwrap();
        let primary = await_primary(&mut world, &[A, B, C]);
        assert_eq!(call(&mut world, primary, "GET key"), bulk("1"));
        assert_eq!(field(&mut world, A, "sync_incarnation") == before, is_kept);
    }
}

#[test]
fn relaxing_the_fsync_policy_gives_up_the_proof() {
    for option in [
        "appendfsync everysec",
        "appendonly no",
        "no-appendfsync-on-rewrite yes",
    ] {
        let stop = |world: &mut World| {
            assert_eq!(field(world, B, "sync_survives_crash"), "1");
            ok(world, B, &format!("CONFIG SET {option}"));
            ok(world, A, "SET key 2");
            assert_eq!(field(world, B, "sync_survives_crash"), "0");
            // The node starts with `appendfsync always` again.
            power_loss(world);
        };
        assert!(!keeps_incarnation(ALWAYS, stop), "{option}");
    }
}

#[test]
fn restarted_primary_refuses_commands_until_it_is_promoted_again() {
    let mut world = shard(ALWAYS);
    ok(&mut world, A, "SET key 1");
    let epoch = field(&mut world, A, "sync_epoch");
    shut_down(&mut world, A, "SHUTDOWN");
    world.isolate(A);
    world.restart(A).unwrap();
    world.advance_ms(100);
    assert_eq!(field(&mut world, A, "sync_state"), "awaiting-promotion");
    for command in ["GET key", "SET key 2", "FLUSHALL"] {
        assert!(
            world.cmd(A, command).starts_with("-CLUSTERDOWN "),
            "{command}"
        );
    }
    world.network_mut().heal();
    assert_eq!(await_primary(&mut world, &[A, B, C]), A);
    assert_ne!(field(&mut world, A, "sync_epoch"), epoch);
    assert_eq!(call(&mut world, A, "GET key"), bulk("1"));
}

#[test]
fn primary_that_restarts_empty_is_replaced_before_the_node_timeout() {
    let mut world = shard("");
    ok(&mut world, A, "SET key 1");
    world.reboot(A);
    world.wait_for(1500, |world| !world.is_primary(A));
    let successor = await_primary(&mut world, &[B, C]);
    assert_eq!(call(&mut world, successor, "GET key"), bulk("1"));
    until(&mut world, |world| members(world, successor) == [A, B, C]);
}

#[test]
fn power_loss_of_all_members_is_survived_with_appendfsync_always() {
    let mut world = shard(ALWAYS);
    ok(&mut world, A, "SET key 1");
    world.crash_all(&[A, B, C], Loss::Unsynced);
    // The replicas alone have enough proof.
    world.restart(B).unwrap();
    world.restart(C).unwrap();
    let primary = await_primary(&mut world, &[B, C]);
    assert_eq!(call(&mut world, primary, "GET key"), bulk("1"));
}

#[test]
fn clean_restart_of_all_members_needs_no_operator() {
    for conf in [RDB, EVERYSEC] {
        let mut world = shard(conf);
        ok(&mut world, A, "SET key 1");
        for host in [A, B, C] {
            shut_down(&mut world, host, "SHUTDOWN");
        }
        world.restart_all(&[A, B, C]);
        let primary = await_primary(&mut world, &[A, B, C]);
        assert_eq!(call(&mut world, primary, "GET key"), bulk("1"));
    }
}

#[test]
fn shard_without_a_provable_copy_stays_down_until_an_unclean_failover() {
    for chosen in [A, B] {
        let mut world = shard(EVERYSEC);
        ok(&mut world, A, "SET key 1");
        world.advance_ms(3000);
        world.crash_all(&[A, B, C], Loss::Unsynced);
        world.restart_all(&[A, B, C]);
        world.advance_ms(15_000);
        fails(&mut world, A, "GET key", "CLUSTERDOWN");
        assert!(!world.is_primary(B) && !world.is_primary(C));
        assert!(refusal(&mut world, chosen).contains("sync set"));
        ok(&mut world, chosen, "CLUSTER FAILOVER UNCLEAN");
        assert_eq!(await_primary(&mut world, &[A, B, C]), chosen);
        assert_eq!(call(&mut world, chosen, "GET key"), bulk("1"));
    }
}

#[test]
fn crashed_primary_with_a_truncated_aof_yields_to_a_replica() {
    let mut world = shard(ALWAYS);
    ok(&mut world, A, "SET key 1");
    world.kill(A);
    let mut files = world.files(A).into_iter();
    let (path, len) = files.rfind(|(it, _)| it.ends_with(".incr.aof")).unwrap();
    world.truncate_file(A, &path, len - 3);
    world.restart(A).unwrap();
    let primary = await_primary(&mut world, &[B, C]);
    assert_eq!(call(&mut world, primary, "GET key"), bulk("1"));
}

#[test]
fn crashed_primary_returns_if_no_replica_takes_over() {
    let mut world = shard(&format!("{ALWAYS}cluster-replica-no-failover yes\n"));
    ok(&mut world, A, "SET key 1");
    world.reboot(A);
    await_field(&mut world, A, "sync_state", "ok");
    until(&mut world, |world| call(world, A, "GET key") == bulk("1"));
}
