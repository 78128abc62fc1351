//! A replica outside the sync set records the primary epoch that its data has reached.

use shoal_sim::Loss;

use super::*;

/// Returns a shard whose primary is B after one failover, and in which C is not eligible.
fn failed_over(prepare: impl FnOnce(&mut World)) -> World {
    let mut world = shard("sync-promote-newest-copy yes\n");
    world.append_conf(C, "sync-eligible no\n");
    ok(&mut world, C, "CONFIG SET sync-eligible no");
    until(&mut world, |world| members(world, A) == [A, B]);
    prepare(&mut world);
    ok(&mut world, B, "CLUSTER FAILOVER");
    await_primary(&mut world, &[B]);
    world
}

#[test]
fn newest_copy_on_an_ineligible_replica_is_not_replaced_after_a_failover() {
    let mut world = failed_over(|_| {});
    ok(&mut world, B, "SET key old");
    ok(&mut world, B, "SAVE");
    ok(&mut world, B, "SET key new");
    world.wait_for(20_000, |it| it.digest_of(C) == it.digest_of(B));
    ok(&mut world, C, "SAVE");
    let digest = world.digest_of(C);
    world.crash_all(&[A, B, C], Loss::Unsynced);
    world.restart_all(&[A, B, C]);
    world.advance_ms(10_000);
    assert_eq!(world.digest_of(C), digest);
    ok(&mut world, C, "CLUSTER FAILOVER UNCLEAN");
    await_primary(&mut world, &[C]);
    assert_eq!(call(&mut world, C, "GET key"), bulk("new"));
}

#[test]
fn replica_outside_the_set_keeps_its_epoch_until_it_has_applied_the_earlier_writes() {
    let mut world = failed_over(|world| {
        ok(world, C, "CLIENT PAUSE 3000 WRITE");
        ok(world, A, "SET key new");
    });
    let old = field(&mut world, C, "copy_epoch");
    let new = field(&mut world, B, "copy_epoch");
    until(&mut world, |world| {
        let epoch = field(world, C, "copy_epoch");
        assert!(epoch == old || world.digest_of(C) == world.digest_of(B));
        epoch == new
    });
    assert_ne!(old, new);
}
