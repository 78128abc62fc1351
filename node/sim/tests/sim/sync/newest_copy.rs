//! `sync-promote-newest-copy`: recovery without an operator when no copy is provably complete.

use core::time::Duration;

use shoal_sim::Loss;

use super::*;

const ALL: [HostId; 3] = [A, B, C];
const OPTION: &str = "sync-promote-newest-copy yes\n";
const CHOSEN: &str = "Promoting the newest copy";

/// Returns a shard whose key has the value `old` on all disks. Only `SAVE` changes the disks.
fn saved_shard() -> World {
    let mut world = shard(OPTION);
    ok(&mut world, A, "SET key old");
    for host in ALL {
        ok(&mut world, host, "SAVE");
    }
    ok(&mut world, A, "SET key new");
    world
}

/// Returns a shard that has lost power. Only the disk of `newest` has the value `new`.
fn crashed_shard(newest: HostId) -> World {
    let mut world = saved_shard();
    ok(&mut world, newest, "SAVE");
    world.crash_all(&ALL, Loss::Unsynced);
    world
}

#[track_caller]
fn assert_stays_down(world: &mut World) {
    world.advance_ms(10_000);
    assert_eq!(field(world, A, "sync_state"), "awaiting-promotion");
    for host in ALL {
        assert!(!world.is_running(host) || !world.logged(host, CHOSEN));
    }
}

/// Waits until all nodes are members with the value `new`, and returns the primary.
#[track_caller]
fn assert_recovers(world: &mut World) -> HostId {
    until(world, |world| {
        let is_member = |host| matches!(&*field(world, host, "sync_state"), "ok" | "member");
        ALL.into_iter().all(is_member) && world.is_fully_healthy()
    });
    let primary = await_primary(world, &ALL);
    assert_eq!(call(world, primary, "GET key"), bulk("new"));
    assert_eq!(
        ALL.map(|it| world.digest_of(it)),
        [world.digest_of(primary); 3]
    );
    primary
}

#[test]
fn power_loss_promotes_the_member_with_the_newest_files() {
    for newest in ALL {
        let mut world = crashed_shard(newest);
        world.restart_all(&ALL);
        assert_eq!(assert_recovers(&mut world), newest);
        assert_eq!(
            ALL.map(|it| world.logged(it, CHOSEN)),
            ALL.map(|it| it == newest)
        );
    }
}

#[test]
fn replica_that_had_left_the_set_is_neither_awaited_nor_promoted() {
    for (stale, member, returns) in [(B, C, true), (C, B, true), (C, B, false)] {
        let mut world = shard(&format!("{OPTION}appendonly yes\n"));
        ok(&mut world, A, "SET key old");
        world.advance_ms(3000);
        world.crash_all(&[stale], Loss::Unsynced);
        ok(&mut world, A, "SET key new");
        world.advance_ms(3000);
        world.crash_all(&[A, member], Loss::Unsynced);
        world.restart_all(&[A, member]);
        if !returns {
            await_primary(&mut world, &[A, member]);
        }
        world.restart_all(&[stale]);
        assert_ne!(assert_recovers(&mut world), stale);
    }
}

#[test]
fn promotion_waits_for_every_member() {
    let mut world = crashed_shard(C);
    world.restart_all(&[A, B]);
    assert_stays_down(&mut world);
    world.restart_all(&[C]);
    assert_eq!(assert_recovers(&mut world), C);
}

/// A node without the option sends and ignores the same messages as an earlier release.
#[test]
fn promotion_needs_the_option_on_every_node() {
    let mut world = crashed_shard(B);
    world.append_conf(C, "sync-promote-newest-copy no\n");
    world.restart_all(&ALL);
    assert_stays_down(&mut world);
    ok(&mut world, C, "CONFIG SET sync-promote-newest-copy yes");
    assert_eq!(assert_recovers(&mut world), B);
}

#[test]
fn electable_member_prevents_the_promotion_of_a_newer_copy() {
    let mut world = saved_shard();
    ok(&mut world, C, "CONFIG SET cluster-replica-no-failover yes");
    ok(&mut world, C, "CLIENT PAUSE 5000 WRITE");
    let client = opted_out(&mut world, A);
    assert_eq!(world.call(client, "SET other uncommitted"), OK);
    assert_eq!(world.call(client, "SAVE"), OK);
    world.crash_all(&[A, B], Loss::Unsynced);
    world.restart_all(&[A, B]);
    assert_stays_down(&mut world);
    ok(&mut world, C, "CONFIG SET cluster-replica-no-failover no");
    assert_eq!(assert_recovers(&mut world), C);
    assert!(!world.logged(C, CHOSEN));
}

#[test]
fn member_with_data_of_unknown_age_prevents_the_promotion() {
    let mut world = plain_cluster(3, 1, OPTION);
    ok(&mut world, A, "SET key old");
    ok(&mut world, A, "SAVE");
    enable(&mut world, SyncMode::Yes);
    ok(&mut world, B, "SAVE");
    world.crash_all(&ALL, Loss::Unsynced);
    world.restart_all(&ALL);
    assert_stays_down(&mut world);
    assert_eq!(field(&mut world, A, "copy_epoch"), "");
    world.kill(A);
    world.restart_empty(A);
    assert_eq!(await_primary(&mut world, &ALL), B);
}

#[test]
fn newer_copy_outside_the_set_is_not_overwritten() {
    let mut world = saved_shard();
    ok(&mut world, C, "CONFIG SET sync-eligible no");
    until(&mut world, |world| members(world, A) == [A, B]);
    world.crash_all(&[A, B], Loss::Unsynced);
    world.restart_all(&[A, B]);
    assert_stays_down(&mut world);
    ok(&mut world, C, "CONFIG SET sync-eligible yes");
    assert_eq!(assert_recovers(&mut world), C);
}

/// The delays cover the proposal, its commit, and the resyncs that follow.
#[test]
#[ignore = "slow"]
fn interrupted_promotion_still_ends_with_the_newest_copy() {
    let faults: [(&[HostId], bool); 5] = [
        (&[B], true),
        (&[A], true),
        (&ALL, true),
        (&[B], false),
        (&[A], false),
    ];
    for (victims, crashes) in faults {
        for delay in [0, 1, 2, 3, 4, 6, 8, 12, 16, 24, 32, 64, 256] {
            let mut world = crashed_shard(B);
            world.restart_all(&ALL);
            let deadline = world.elapsed() + Duration::from_secs(10);
            while !world.logged(B, CHOSEN) {
                assert!(world.elapsed() < deadline, "{}", world.log());
                world.advance(Duration::from_micros(250));
            }
            world.advance_ms(delay);
            if crashes {
                world.crash_all(victims, Loss::Unsynced);
                world.restart_all(victims);
            } else {
                victims.iter().for_each(|host| world.isolate(*host));
                world.advance_ms(5000);
                world.network_mut().heal();
            }
            assert_recovers(&mut world);
        }
    }
}

#[test]
fn unclean_failover_warns_only_on_a_node_that_had_left_the_set() {
    for chosen in [B, C] {
        let mut world = shard("");
        world.crash_all(&[C], Loss::Unsynced);
        until(&mut world, |world| members(world, B) == [A, B]);
        world.crash_all(&[A, B], Loss::Unsynced);
        world.restart_all(&ALL);
        assert_stays_down(&mut world);
        ok(&mut world, chosen, "CLUSTER FAILOVER UNCLEAN");
        assert_eq!(
            world.logged(chosen, "not in the last sync set"),
            chosen == C
        );
    }
}
