//! Failovers with voters.

use core::time::Duration;

use shoal_sim::{HostId, Slot, World};
use shoal_slots::ClusterState;

use super::{A, B, C, D, call, cluster, cluster_with_voters, id, make_arbiter, ok, voter_counts};
use crate::support::{WorldExt, migrate_slot};

fn serves(world: &World, host: HostId) -> bool {
    let gossip = world.view(host);
    let is_ready = world
        .data(host)
        .is_some_and(|data| data.replication_status().primary.is_none());
    is_ready && gossip.state() == ClusterState::Ok && gossip.slot_count_of(&gossip.my_id()) > 0
}

fn replicates(world: &World, replica: HostId, primary: HostId) -> bool {
    world.view(replica).myself().primary == world.id_of(primary) && world.is_in_sync(replica)
}

#[test]
fn single_shard_fails_over_and_the_old_primary_rejoins_as_a_replica() {
    let mut world = cluster(3, 1);
    make_arbiter(&mut world, C);
    world.add_voters(&[A, B, C]).unwrap();
    ok(&mut world, A, "SET key value");
    world.wait_for(1000, World::replicas_caught_up);
    world.kill(A);
    world.wait_for(3000, |world| serves(world, B));
    assert_eq!(call(&mut world, B, "GET key"), "$5\r\nvalue\r\n");
    world.restart(A).unwrap();
    world.wait_for(10_000, |world| replicates(world, A, B));
    assert!(world.is_primary(C));
}

#[test]
fn replica_that_never_synced_is_promoted_only_by_takeover() {
    let mut world = cluster(3, 1);
    make_arbiter(&mut world, C);
    world.add_voters(&[A, B, C]).unwrap();
    world.kill(A);
    world.reboot(B);
    world.wait_for(10_000, |world| world.view(B).failed_ids().count() == 1);
    ok(&mut world, B, "CLUSTER FAILOVER FORCE");
    world.advance_ms(6000);
    assert!(!world.is_primary(B));
    ok(&mut world, B, "CLUSTER FAILOVER TAKEOVER");
    world.wait_for(10_000, |world| serves(world, B));
}

#[test]
fn replica_emptied_during_its_election_yields_to_a_node_with_the_data() {
    let mut world = cluster_with_voters(3, 1);
    for number in 0..10 {
        ok(&mut world, A, &format!("SET key{number} value"));
    }
    world.wait_for(1000, World::replicas_caught_up);
    let digest = world.digest_of(A);
    ok(
        &mut world,
        B,
        "CONFIG SET repl-diskless-load flush-before-load key-load-delay 1000000",
    );
    ok(&mut world, A, "CONFIG SET repl-diskless-sync-delay 2");
    ok(&mut world, A, "DEBUG CHANGE-REPL-ID");
    world.reset_replication_link(B).unwrap();
    world.advance_ms(1200);
    ok(&mut world, B, "CLUSTER FAILOVER FORCE");
    // The control plane wins the election before it learns of the resync.
    world.suspend_control_inbox(B);
    world.suspend_data_inbox(B);
    world.suspend_data_inbox(A);

    world.wait_for(3000, |world| {
        world.digest_of(B) != digest && world.is_primary(B)
    });
    world.resume_data_inbox(A).unwrap();
    world.resume_data_inbox(B).unwrap();
    world.resume_control_inbox(B).unwrap();
    world.wait_for(60_000, World::is_fully_healthy);
    world.advance_ms(30_000);
    assert_eq!([A, B, C].map(|host| world.digest_of(host)), [digest; 3]);
}

#[test]
fn failed_arbiter_does_not_stop_the_cluster() {
    let mut world = cluster(3, 1);
    make_arbiter(&mut world, C);
    world.add_voters(&[A, B, C]).unwrap();
    world.kill(C);
    world.wait_for(5000, |world| world.view(A).failed_ids().count() == 1);
    ok(&mut world, A, "SET key value");
}

#[test]
fn primary_without_a_majority_of_voters_refuses_writes() {
    let mut world = cluster_with_voters(3, 1);
    world.isolate(A);
    world.wait_for(3000, |world| !serves(world, A));
    assert!(call(&mut world, A, "SET key value").starts_with("-CLUSTERDOWN"));
}

#[test]
fn manual_failover_swaps_the_roles() {
    for command in [
        "CLUSTER FAILOVER",
        "CLUSTER FAILOVER FORCE",
        "CLUSTER FAILOVER TAKEOVER",
    ] {
        let mut world = cluster_with_voters(3, 1);
        ok(&mut world, C, command);
        world.wait_for(500, |world| serves(world, C) && !world.is_primary(A));
        world.wait_for(10_000, |it| replicates(it, A, C) && replicates(it, B, C));
    }
}

#[test]
fn takeover_needs_a_majority_until_the_voters_are_reset() {
    let mut world = cluster_with_voters(3, 1);
    let lost = [A, B].map(|host| id(&world, host));
    world.kill(A);
    world.kill(B);
    ok(&mut world, C, "CLUSTER FAILOVER TAKEOVER");
    world.advance_ms(10_000);
    assert!(!world.is_primary(C));

    ok(&mut world, C, "CLUSTER RESETVOTERS");
    ok(&mut world, C, "CLUSTER FAILOVER TAKEOVER");
    for node in lost {
        ok(&mut world, C, &format!("CLUSTER FORGET {node}"));
    }
    world.add_voters(&[C]).unwrap();
    world.wait_for(5000, |world| serves(world, C));
    assert_eq!(voter_counts(&world), [1]);
}

#[test]
fn replica_with_the_lowest_priority_value_wins_a_tie() {
    for has_voters in [true, false] {
        for (winner, loser) in [(D, HostId(6)), (HostId(6), D)] {
            let mut world = cluster(9, 3);
            if has_voters {
                world.add_voters(&[A, B, C]).unwrap();
            }
            ok(&mut world, winner, "CONFIG SET cluster-replica-priority 1");
            ok(&mut world, loser, "CONFIG SET cluster-replica-priority 2");
            world.kill(A);
            world.wait_for(5000, |it| it.is_primary(winner) || it.is_primary(loser));
            assert!(world.is_primary(winner));
        }
    }
}

#[test]
fn replica_with_more_data_wins_despite_its_priority() {
    let mut world = cluster_with_voters(3, 1);
    ok(&mut world, B, "CONFIG SET cluster-replica-priority 9");
    world.network_mut().cut(A, C);
    ok(&mut world, A, "SET key value");
    world.advance_ms(100);
    world.kill(A);
    world.wait_for(5000, |world| serves(world, B) || serves(world, C));
    assert_eq!(call(&mut world, B, "GET key"), "$5\r\nvalue\r\n");
}

#[test]
fn former_primary_rejoins_its_own_shard_after_missing_a_failover_and_a_migration() {
    let mut world = cluster_with_voters(4, 2);
    world.kill(A);
    world.wait_for(5000, |world| serves(world, C));
    let command = format!("CLUSTER SETSLOT 0 NODE {}", id(&world, B));
    ok(&mut world, B, &command);
    world.restart(A).unwrap();
    world.wait_for(10_000, |world| replicates(world, A, C));
    assert_eq!(
        world.view(A).slot_owner(Slot::new(0).unwrap()),
        world.id_of(B)
    );
}

/// The source deletes its keys after the commit, so the target has the only primary copy.
#[test]
fn target_that_restarts_before_it_learns_of_its_takeover_keeps_the_imported_keys() {
    let mut world = cluster(4, 2);
    world.append_conf(B, "appendonly yes\nappendfsync always\n");
    ok(
        &mut world,
        B,
        "CONFIG SET appendonly yes appendfsync always",
    );
    world.add_voters(&[A, C, D]).unwrap();
    ok(&mut world, A, "SET b value");
    let (slot, target) = (Slot::of_key(b"b"), world.id_of(B));
    let command = migrate_slot(slot, &id(&world, B));
    ok(&mut world, A, &command);
    let has_moved = |world: &World| {
        let mut voters = [A, C, D].into_iter();
        voters.any(|host| world.view(host).slot_owner(slot) == target)
    };
    let deadline = world.elapsed() + Duration::from_secs(5);
    while !has_moved(&world) && world.elapsed() < deadline {
        world.advance(Duration::from_micros(100));
    }
    assert_ne!(world.view(B).slot_owner(slot), target);

    world.kill(B);
    world.isolate(B);
    world.restart(B).unwrap();
    world.advance_ms(500);
    let reply = world.run(B, &["CLIENT PROXY SHARED", "DBSIZE"]);
    assert!(reply.contains("about to take over slots"), "{reply}");
    world.network_mut().heal();
    world.wait_for(10_000, World::is_fully_healthy);
    world.advance_ms(100);
    assert_eq!(call(&mut world, B, "GET b"), "$5\r\nvalue\r\n");
}

/// The other node of the target's shard deletes the imported keys while it is the primary.
#[test]
fn target_that_is_demoted_and_promoted_again_does_not_resume_its_takeover() {
    let mut world = cluster(4, 2);
    world.add_voters(&[C]).unwrap();
    for host in world.hosts() {
        ok(&mut world, host, "CONFIG SET cluster-node-timeout 15000");
    }
    ok(&mut world, A, "SET b value");
    let delay = Duration::from_millis(300);
    world.network_mut().slow_down(B, C, delay);
    let command = migrate_slot(Slot::of_key(b"b"), &id(&world, B));
    ok(&mut world, A, &command);
    world.advance_ms(100);
    assert!(call(&mut world, B, "CLUSTER GETSLOTMIGRATIONS").contains("failover-granted"));

    for (new, old) in [(D, B), (B, D)] {
        ok(&mut world, new, "CLUSTER FAILOVER FORCE");
        world.wait_for(5000, |world| replicates(world, old, new));
    }
    world.advance_ms(3000);
    let owner = world.owner_of(b"b").unwrap();
    assert_eq!(call(&mut world, owner, "GET b"), "$5\r\nvalue\r\n");
}

#[test]
fn failover_completes_when_an_election_outlasts_the_first_retry() {
    for millis in [200, 500] {
        let text = format!(
            "nodes 9\nprimaries 3\nquiet 1s\nvoters 1-3\nsync {millis}ms\nkill 1\nwait 40s"
        );
        let scenario: shoal_sim::Scenario = text.parse().unwrap();
        let report = scenario.run(&mut |_| {});
        assert_eq!(report.outcome.result, Ok(()));
        assert!(report.outage < Some(Duration::from_secs(40)), "{millis} ms");
    }
}
