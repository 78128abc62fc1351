//! A failover leaves no slot in the migrating or importing state.

use super::*;

/// Returns two shards: A with the replicas C and E, and B with the replicas D and F.
fn two_shards() -> World {
    let mut world = plain_cluster(6, 2, "");
    enable(&mut world, SyncMode::Yes);
    world
}

#[test]
fn refused_setslot_does_not_reach_the_replicas() {
    for change in ["0 MIGRATING", "16383 IMPORTING"] {
        let mut world = two_shards();
        world.suspend_data_plane(E);
        let command = format!("CLUSTER SETSLOT {change} {}", id(&world, B));
        let reply = world.cmd(A, &command);
        world.advance_ms(100);
        world.kill(A);
        resume(&mut world, E);
        let primary = await_primary(&mut world, &[C, E]);
        let view = world.view(primary);
        assert_eq!(view.migrating().chain(view.importing()).count(), 0);
        assert!(reply.contains("cannot move key by key"), "{reply}");
    }
}
