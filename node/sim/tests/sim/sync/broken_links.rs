//! Replication stalls while the cluster bus works.

use super::*;

/// Stalls the links of `replicas`, and gives the primary A a write that it cannot commit.
fn cut(world: &mut World, replicas: &[HostId]) {
    for replica in replicas {
        world.suspend_replication(*replica);
    }
    held(world, A, "SET other v");
}

#[track_caller]
fn assert_no_failover(world: &mut World) {
    let epoch = field(world, A, "sync_epoch");
    world.advance_ms(15_000);
    assert_eq!(field(world, A, "sync_epoch"), epoch);
}

#[test]
fn shard_fails_over_when_only_the_replication_links_are_cut() {
    let mut world = shard("");
    ok(&mut world, A, "SET k v");
    cut(&mut world, &[A, B, C]);
    world.wait_for(10_000, |world| !world.is_primary(A));
    world.resume_replication(B).unwrap();
    world.resume_replication(C).unwrap();
    let primary = await_primary(&mut world, &[B, C]);
    until(&mut world, |world| members(world, primary) == [B, C]);
    assert_eq!(call(&mut world, primary, "GET k"), bulk("v"));
    assert_no_failover(&mut world);
}

#[test]
fn cut_between_all_nodes_causes_only_one_failover() {
    let mut world = shard("");
    cut(&mut world, &[A, B, C]);
    world.wait_for(10_000, |world| !world.is_primary(A));
    world.advance_ms(100);
    assert_no_failover(&mut world);
}

#[test]
fn cut_link_causes_no_failover_that_would_not_help() {
    for mut world in [shard("sync-replica-timeout 8000\n"), pair("")] {
        cut(&mut world, &[B]);
        assert_no_failover(&mut world);
    }
}

#[test]
fn busy_replicas_do_not_replace_their_primary() {
    let mut world = shard("");
    for replica in [B, C] {
        ok(&mut world, replica, "CLIENT PAUSE 60000 WRITE");
    }
    held(&mut world, A, "SET k v");
    assert_no_failover(&mut world);
}
