//! Keys that expire while a node loads them.

use super::restarts::{RDB, shut_down};
use super::*;

#[test]
fn key_that_expires_during_the_load_of_a_primary_is_deleted_on_its_replicas() {
    let mut world = plain_cluster(3, 1, RDB);
    for key in 0..50 {
        ok(&mut world, A, &format!("SET {key} 1 PX 1500"));
    }
    world.advance_ms(100);
    for host in [B, C, A] {
        shut_down(&mut world, host, "SHUTDOWN NOW");
    }
    // The load of A takes 2.5 s.
    world.append_conf(A, "key-load-delay 50000\n");
    world.restart_all(&[A, B, C]);
    world.wait_for(30_000, World::is_fully_healthy);
    let keys = |world: &World, host| world.data(host).unwrap().keyspace().total_keys();
    world.wait_for(5000, |world| [A, B, C].map(|it| keys(world, it)) == [0; 3]);
    assert!(world.is_primary(A));
    // A full resync would have repaired the replicas.
    assert_eq!(info_field(&world.cmd(A, "INFO stats"), "sync_full"), "0");
}
