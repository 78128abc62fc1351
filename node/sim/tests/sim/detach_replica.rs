//! `CLUSTER REPLICATE NO ONE`.

use shoal_sim::World;

use crate::support::*;

const DETACH: &str = "CLUSTER REPLICATE NO ONE";

/// Returns a cluster in which `D` replicates `A` and has one key.
fn cluster_with_key(conf: &str) -> World {
    let mut world = cluster_with(&[A], conf);
    assert_eq!(world.run(A, &["SET bar 1", "WAIT 1 0"]), ":1\r\n");
    world
}

/// Asserts that `D` is empty, and that every node lists it as a primary in a shard of its own.
fn assert_detached(world: &mut World) {
    assert_eq!(world.cmd(D, "DBSIZE"), ":0\r\n");
    assert!(world.cmd(D, "INFO replication").contains("role:master"));
    let shard = world.view(D).my_shard();
    for host in world.hosts() {
        let view = world.view(host);
        let members: Vec<_> = view.nodes().filter(|node| node.shard == shard).collect();
        assert_eq!(members.len(), 1);
        assert!(members[0].id.as_str() == id(D) && members[0].is_primary());
        assert_eq!((view.nodes().len(), view.size()), (4, 3));
        assert!(view.replicas_of(id(A)).unwrap().is_empty());
    }
}

#[test]
fn detached_replica_is_empty_primary_and_can_replicate_again() {
    let mut world = cluster_with_key("");
    assert_eq!(world.run(D, &["cluster replicate no One"]), OK);
    let shard = world.view(D).my_shard();
    assert_eq!(world.run(D, &[DETACH]), OK);
    assert_eq!(world.view(D).my_shard(), shard);
    world.advance_ms(5);
    assert_eq!(world.cmd(A, "SET bar 2"), OK);
    world.advance_ms(5);
    assert_detached(&mut world);
    assert_eq!(world.run(D, &[&format!("CLUSTER REPLICATE {}", id(A))]), OK);
    world.wait_for(20_000, |world| world.digest_of(D) == world.digest_of(A));
}

#[test]
fn detached_replica_restarts_without_its_keys() {
    for (conf, save) in [("save 3600 1\n", "SAVE"), ("appendonly yes\n", "PING")] {
        let mut world = cluster_with_key(conf);
        assert!(world.run(D, &[save]).starts_with('+'));
        assert_eq!(world.run(D, &[DETACH]), OK);
        world.advance_ms(500);
        world.reboot(D);
        world.advance_ms(3000);
        assert_detached(&mut world);
    }
}

#[test]
fn detach_cancels_manual_failover() {
    let mut world = cluster_with_key("");
    assert_eq!(world.run(D, &["CLUSTER FAILOVER FORCE", DETACH]), OK);
    world.advance_ms(15_000);
    assert_eq!(world.cmd(A, "GET bar"), "$1\r\n1\r\n");
    assert_detached(&mut world);
}

#[test]
fn detach_clears_the_importing_state_copied_from_the_former_primary() {
    let mut world = cluster_with_key("");
    let import = format!("CLUSTER SETSLOT 12182 IMPORTING {}", id(C));
    assert_eq!(world.run(A, &[&import]), OK);
    assert_eq!(world.view(D).importing().count(), 1);
    assert_eq!(world.run(D, &[DETACH]), OK);
    assert_eq!(world.view(D).importing().count(), 0);
}

#[test]
fn detach_on_primary_or_with_other_arguments_changes_nothing() {
    let mut world = cluster_with_key("");
    assert_eq!(world.run(A, &[DETACH]), OK);
    for args in ["NO TWO", "NO ONE ELSE"] {
        assert_eq!(
            world.cmd(D, &format!("CLUSTER REPLICATE {args}")),
            "-ERR unknown subcommand or wrong number of arguments for 'REPLICATE'. Try CLUSTER HELP.\r\n"
        );
    }
    assert_eq!(world.cmd(A, "DBSIZE"), ":1\r\n");
    assert!(world.follows(D, A));
    assert_eq!(world.view(A).my_shard(), world.view(D).my_shard());
}
