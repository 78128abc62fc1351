//! `SHUTDOWN FAILOVER`: a primary hands over to a replica before it exits.

use core::time::Duration;

use crate::support::*;

#[test]
fn replica_is_promoted_with_all_writes_before_exit() {
    let mut world = cluster(&[A]);
    for n in 0..50 {
        world.cmd(A, &format!("SET {{la2}}{n} {n}"));
    }
    let (admin, writer, reader) = (world.client(A), world.client(A), world.client(A));
    assert_eq!(world.ask(admin, "SHUTDOWN FAILOVER"), "");
    assert_eq!(
        world.ask(writer, "SET {la2}0 late"),
        "",
        "writes are paused"
    );
    assert_eq!(world.ask(reader, "GET {la2}0"), "$1\r\n0\r\n");
    let took = world.wait_for(5000, |world| !world.is_running(A));
    assert!(took < Duration::from_millis(50), "{took:?}");
    assert!(world.is_primary(D));
    let conf = world.nodes_conf(A).unwrap();
    assert!(conf.contains("myself,slave"), "{conf}");
    assert_eq!(world.read(writer), "-MOVED 0 10.0.0.4:7000\r\n");
    assert_eq!(world.cmd(D, "DBSIZE"), ":50\r\n");
    assert_eq!(world.cmd(D, "SET {la2}0 1"), OK);
}

#[test]
fn node_that_is_promoted_again_during_its_final_save_accepts_no_write() {
    let mut world = cluster_with(&[A], "rdb-key-save-delay 5000000\n");
    world.cmd(A, "MSET {la2}0 1 {la2}1 1");
    world.cmd(A, "SHUTDOWN SAVE FAILOVER");
    world.wait_for(1000, |world| !world.is_primary(A));
    world.advance_ms(100);
    assert_eq!(world.cmd(A, "CLUSTER FAILOVER TAKEOVER"), OK);
    world.advance_ms(100);
    assert!(world.is_primary(A));
    let writer = world.client(A);
    assert_eq!(world.ask(writer, "SET {la2}0 late"), "");
}

#[test]
fn shutdown_failover_promotes_the_first_replica_that_catches_up() {
    let mut world = cluster_with(&[A, A], "cluster-migration-barrier 2\n");
    world.suspend_data_plane(D);
    world.cmd(A, "SET la2 1");
    world.cmd(A, "SHUTDOWN FAILOVER");
    world.wait_for(5000, |world| !world.is_running(A));
    assert!(world.is_primary(E));
    assert_eq!(world.cmd(E, "GET la2"), "$1\r\n1\r\n");
}

/// `SHUTDOWN FAILOVER` and `CLUSTER FAILOVER` are sent up to 8 ms apart, in either order. Exactly
/// one replica must be promoted, and the old primary must exit promptly.
#[test]
fn concurrent_manual_failover_does_not_delay_shutdown() {
    for asked in [D, E] {
        for lead in -8..=8i64 {
            let mut world = cluster_with(&[A, A], "cluster-migration-barrier 2\n");
            world.cmd(A, "SET la2 1");
            let steps = [
                (A, "SHUTDOWN FAILOVER", lead.max(0)),
                (asked, "CLUSTER FAILOVER", (-lead).max(0)),
            ];
            let mut passed = 0;
            let mut steps = steps.to_vec();
            steps.sort_by_key(|(_, _, at)| *at);
            for (n, command, at) in steps {
                world.advance_ms(u64::try_from(at - passed).expect("sorted"));
                passed = at;
                world.cmd(n, command);
            }
            let took = world.wait_for(5000, |world| !world.is_running(A));
            assert!(took < Duration::from_millis(200), "{lead}: {took:?}");
            world.advance_ms(1000);
            let winner = if world.is_primary(D) { D } else { E };
            for n in [B, C, D, E] {
                let owner = owner_of_slot_0(&world, n);
                assert_eq!(owner, id(winner), "{asked} {lead} {n}");
            }
            assert_eq!(world.cmd(winner, "GET la2"), "$1\r\n1\r\n");
        }
    }
}

#[test]
fn aborting_a_shutdown_keeps_the_node_running_but_lets_its_failover_finish() {
    let mut world = cluster(&[A]);
    let writer = world.client(A);
    world.cmd(A, "SHUTDOWN FAILOVER");
    assert_eq!(world.cmd(A, "SHUTDOWN ABORT"), OK);
    assert_eq!(
        world.ask(writer, "SET la2 1"),
        "",
        "writes are still paused"
    );
    world.wait_for(1000, |world| world.is_primary(D) && !world.is_primary(A));
    assert_eq!(world.read(writer), "-MOVED 0 10.0.0.4:7000\r\n");
    world.advance_ms(20_000);
    assert!(world.is_running(A));
    // Without a majority no replica is elected, so the node remains the primary.
    for n in [B, C] {
        world.kill(n);
    }
    let writer = world.client(D);
    world.cmd(D, "SHUTDOWN FAILOVER");
    world.cmd(D, "SHUTDOWN ABORT");
    world.ask(writer, "SET la2 2");
    world.advance_ms(11_000);
    assert!(world.is_running(D) && world.is_primary(D));
    assert!(!world.read(writer).is_empty());
}

#[test]
fn node_without_replica_still_exits() {
    let mut world = cluster(&[A]);
    // B has no replica, and D is a replica.
    for n in [B, D] {
        world.cmd(n, "SHUTDOWN FAILOVER");
        world.wait_for(100, |world| !world.is_running(n));
    }
    assert!(world.logged(B, "Unable to find a replica"));
    assert!(!world.logged(D, "Unable to find a replica"));
}

#[test]
fn primary_without_majority_exits_after_timeout() {
    let mut world = cluster(&[A]);
    world.kill(B);
    world.kill(C);
    let writer = world.client(A);
    world.cmd(A, "SHUTDOWN FAILOVER");
    world.ask(writer, "SET la2 1");
    world.advance_ms(4000);
    assert!(world.is_running(A));
    world.advance_ms(2000);
    assert!(!world.is_running(A));
    assert!(world.logged(A, "No replica has taken over in time"));
}

/// A refused shutdown must leave no failover command in the replication stream. The stalled replica
/// would execute it later, and its promotion would discard acknowledged writes.
#[test]
fn refused_safe_failover_loses_no_write_when_stalled_replica_resumes() {
    let mut world = cluster_with(&[A], "shutdown-timeout 1\n");
    world.suspend_data_plane(D);
    assert_eq!(world.cmd(A, "SET la2 1"), OK);
    let (admin, writer) = (world.client(A), world.client(A));
    assert_eq!(world.ask(admin, "SHUTDOWN SAFE FAILOVER"), "");
    world.wait_for(15_000, |world| world.logged(A, "Can't exit"));
    assert!(world.read(admin).starts_with("-ERR Errors trying"));

    world.resume_data_plane(D).unwrap();
    let mut acknowledged = 1;
    for _ in 0..4000 {
        acknowledged += u32::from(world.call(writer, "INCR la2").starts_with(':'));
        world.advance(Duration::from_micros(500));
    }
    world.advance_ms(6000);
    let owner = world.owner_of(b"la2").unwrap();
    let stored = world.cmd(owner, "INCRBY la2 0");
    assert_eq!(stored, format!(":{acknowledged}\r\n"));
    assert_eq!(owner, A);
}

#[test]
fn safe_failover_never_resumes_writes_after_failover_command() {
    let mut world = cluster(&[A]);
    assert_eq!(world.cmd(A, "SET la2 1"), OK);
    // Replicas acknowledge their offset once per second.
    world.advance_ms(1500);
    world.suspend_data_plane(D);
    let writer = world.client(A);
    world.cmd(A, "SHUTDOWN SAFE FAILOVER");
    assert!(world.logged(A, "Sending CLUSTER FAILOVER to"));
    assert_eq!(world.ask(writer, "SET la2 2"), "");
    world.wait_for(6000, |world| !world.is_running(A));
    assert_ne!(world.read(writer), OK);

    world.resume_data_plane(D).unwrap();
    world.wait_for(5000, |world| world.is_primary(D));
    world.advance_ms(1000);
    assert_eq!(world.cmd(D, "GET la2"), "$1\r\n1\r\n");
}

#[test]
fn failover_request_that_arrives_after_an_abort_loses_no_write() {
    let mut world = cluster(&[A]);
    // A paused replica applies nothing, but stays active on the cluster bus.
    assert_eq!(world.cmd(D, "CLIENT PAUSE 12000 WRITE"), OK);
    world.cmd(A, "SHUTDOWN NOW FAILOVER");
    assert_eq!(world.cmd(A, "SHUTDOWN ABORT"), OK);
    world.advance_ms(11_900);
    let writer = world.client(A);
    let mut acknowledged = 0;
    for _ in 0..1000 {
        acknowledged += u32::from(world.call(writer, "INCR la2").starts_with(':'));
        world.advance(Duration::from_micros(500));
    }
    assert!(acknowledged > 0 && world.is_primary(D));
    assert_eq!(world.cmd(D, "INCRBY la2 0"), format!(":{acknowledged}\r\n"));
}

#[test]
fn replica_whose_cluster_bus_connects_after_the_request_takes_over() {
    let mut world = cluster_with(&[A], "appendonly yes\n");
    world.cmd(A, "SET la2 1");
    world.cmd(D, "SHUTDOWN");
    world.wait_for(5000, |world| !world.is_running(D));
    world.restart(D).unwrap();
    world.wait_for(5000, |world| world.is_in_sync(D));
    world.cmd(A, "SHUTDOWN FAILOVER");
    world.wait_for(1000, |world| world.is_primary(D));
}
