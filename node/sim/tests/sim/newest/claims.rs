//! The target of a migration does not outbid its own successor.

use super::*;

#[test]
fn failover_after_a_merge_keeps_the_shard_whole() {
    for has_voters in [false, true] {
        for successor in [A, D] {
            let mut world = cluster(6, NO_FILES, has_voters);
            write(&mut world, A, "b", "old", 1);
            merge(&mut world);
            await_copy(&mut world, successor, B);
            fail_over(&mut world, successor);
            ok(&mut world, successor, "SET b new");
            assert_eq!(assert_kept(&mut world, "b"), successor);
            assert!(!world.is_primary(B));
        }
    }
}

#[test]
fn shutdown_failover_after_a_merge_keeps_the_migrated_keys() {
    let mut world = cluster(3, NO_FILES, false);
    ok(&mut world, A, "SET b new");
    merge(&mut world);
    world.cmd(B, "SHUTDOWN FAILOVER");
    world.wait_for(20_000, |it| !it.is_running(B));
    world.restart(B).unwrap();
    assert_eq!(assert_kept(&mut world, "b"), A);
}

#[test]
fn takeover_after_taking_an_unassigned_slot_keeps_the_shard_whole() {
    let mut world = cluster(6, NO_FILES, false);
    let command = format!("CLUSTER SETSLOT 3300 NODE {}", id(&world, B));
    assert_eq!(world.run(B, &["CLUSTER DELSLOTS 3300", &command]), OK);
    world.wait_for(1000, World::is_healthy);
    ok(&mut world, E, "CLUSTER FAILOVER TAKEOVER");
    assert_eq!(await_promotion(&mut world, &[E]), E);
    ok(&mut world, E, "SET b new");
    assert_eq!(assert_kept(&mut world, "b"), E);
}
