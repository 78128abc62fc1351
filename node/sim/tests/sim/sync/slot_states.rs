//! A failover leaves no slot in the migrating or importing state.

use super::*;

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

#[test]
fn promoted_replica_deletes_the_keys_of_a_slot_that_has_moved() {
    let mut only_voters = plain_cluster(6, 2, "");
    only_voters.add_voters(&[A, B, C]).unwrap();
    for mut world in [two_shards(), only_voters] {
        ok(&mut world, A, "SET la2 old");
        world.advance_ms(100);
        world.suspend_replication(C);
        world.suspend_replication(E);
        let command = format!("CLUSTER SETSLOT 0 NODE {}", id(&world, B));
        ok(&mut world, B, &command);
        world.advance_ms(100);
        world.kill(A);
        world.wait_for(20_000, |world| world.is_primary(C) || world.is_primary(E));
        world.advance_ms(100);
        let primary = if world.is_primary(C) { C } else { E };
        assert_eq!(world.view(primary).importing().count(), 0);
        assert_eq!(world.data(primary).unwrap().keyspace().total_keys(), 0);
    }
}
